//! Sizes the answers to fetches by the memory that is left.
//!
//! An answer stays in memory until its client has read it, which the node cannot speed up. So each answer may take only
//! a part of what the unread answers have left, and slow consumers receive small answers instead of making others wait.
//!
//! Holds: apart from answers of the least size, the unread answers fill at most half of the share, and those of one tenant
//! at most a quarter.

use thalweg_memory::{Reservation, Share};

use crate::wire::batch::WRITTEN_BYTES_MAX;

/// Records are in memory as they are stored, as Kafka has them, and in the frame.
pub(super) const COPIES: usize = 3;
/// An answer is cut between batches, and has at least one. The buffer of a socket usually takes that much at once.
pub(super) const ANSWER_BYTES_MIN: usize = WRITTEN_BYTES_MAX;

/// The memory of all fetches of a node, or a tenant's view of it.
#[derive(Clone)]
pub(crate) struct FetchMemory {
    pub(super) answers: Share,
    /// Counts the part of `answers` that slow reads hold.
    pub(super) slow: Share,
    /// Counts the part that waits for clients. It has no limit of its own.
    unread: Share,
}

/// The memory of the records in one answer.
pub(crate) struct AnswerMemory {
    pub(crate) records: Reservation,
    _unread: Reservation,
}

impl FetchMemory {
    pub(crate) fn new(answers: &Share) -> FetchMemory {
        FetchMemory { answers: answers.clone(), slow: Share::new(answers.limit_bytes() / 4), unread: Share::new(0) }
    }

    pub(crate) fn for_tenant(&self, tenant: &str) -> FetchMemory {
        FetchMemory {
            answers: self.answers.for_tenant(tenant),
            slow: self.slow.for_tenant(tenant),
            unread: self.unread.for_tenant(tenant),
        }
    }

    /// The most records that one answer ever reads.
    pub(super) fn answer_bytes_max(&self) -> usize {
        (self.answers.limit_bytes() / (2 * COPIES)).max(1)
    }

    /// The most records of an answer that is sent now.
    pub(super) fn sendable_bytes(&self) -> usize {
        let taken = self.unread.used_bytes() + self.unread.tenant_bytes();
        ((self.answers.limit_bytes() / 2).saturating_sub(taken) / 2).max(ANSWER_BYTES_MIN)
    }

    /// The most records that are worth reading now. A tenant that holds nothing reads less rather than waiting for others.
    pub(super) fn readable_bytes(&self) -> usize {
        let free = if self.answers.tenant_bytes() == 0 { self.answers.free_bytes() / COPIES } else { usize::MAX };
        self.sendable_bytes().min(free).max(ANSWER_BYTES_MIN)
    }

    /// Counts so many bytes of records as unread, until the result is dropped.
    pub(super) fn send(&self, records: Reservation, bytes: usize) -> AnswerMemory {
        let mut unread = self.unread.empty();
        unread.resize(bytes);
        AnswerMemory { records, _unread: unread }
    }
}
