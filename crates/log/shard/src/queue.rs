//! The part of each queue that is in this shard: which records were handed out, and what has become of them.
//!
//! ```text
//!   log    ░░░░░ ✓ ✓ o ✓ ✓ ✓ † ✓ o o ✓ │ · · · · · · · ·
//!                    └── open ───┴─┘   next    fresh: never handed out
//! ```
//! A queue stores only its open records: those that were handed out and are not acknowledged (`o`), or are dead letters
//! (`†`). All others before `next` are done, so neither a backlog nor a long history costs memory.
//!
//! [`state`] is replicated, and [`change`] is what an entry does to it. The leader decides with [`rules`], in
//! [`turns`], and counts with [`count`]. [`saved`] is a queue in a backup.
//!
//! Holds: a call is answered after its change is applied, and a change is applied only to the version of the queue for
//! which it was decided. So a new leader knows all that any receiver was told.

pub(crate) mod change;
pub(crate) mod codec;
pub(crate) mod count;
pub(crate) mod offers;
pub(crate) mod rules;
pub(crate) mod saved;
pub(crate) mod state;
pub(crate) mod turns;
mod window;

pub use change::QueueChange;
pub use count::QueueTally;
pub use state::QueueTable;

use thalweg_types::{SequenceNumber, UnixMillis};

use crate::command::EntryFacts;
use crate::cursor::lag::CursorStart;

/// Bits of a [`Place`] for the record in its batch, as in a sequence number.
const RECORD_BITS: u32 = 20;

/// Where a record is in the shard: the log index of its batch, and its number in there.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Place(pub(crate) u64);

impl Place {
    pub(crate) fn new(index: u64, record: u32) -> Place {
        Place((index << RECORD_BITS) + u64::from(record))
    }

    /// The place after the last record of a batch.
    pub(crate) fn after_batch(batch: EntryFacts) -> Place {
        Place::new(batch.index, batch.record_count)
    }

    /// The place after this record.
    pub(crate) fn after_record(number: SequenceNumber) -> Place {
        Place::new(number.raft_index(), number.record()).plus(1)
    }

    pub(crate) fn index(self) -> u64 {
        self.0 >> RECORD_BITS
    }

    pub(crate) fn record(self) -> u32 {
        (self.0 & ((1 << RECORD_BITS) - 1)) as u32
    }

    pub(crate) fn plus(self, records: u32) -> Place {
        Place(self.0.saturating_add(u64::from(records)))
    }
}

/// A queue as the catalog of a calling node has it.
#[derive(Clone, Debug, Default)]
pub(crate) struct QueueSpec {
    /// Names the queue among those of the stream.
    pub(crate) generation: u64,
    pub(crate) start: CursorStart,
    /// A record that was received this often becomes a dead letter; 0 for never.
    pub(crate) max_receives: u32,
    /// The open shards of the stream, which share the queue's bounds.
    pub(crate) open_shards: u32,
    /// How long after its arrival a record is first handed out.
    pub(crate) delay_ms: u64,
}

impl QueueSpec {
    /// Until when a record is still delayed, if it is.
    pub(crate) fn delays(&self, arrived: UnixMillis, now: UnixMillis) -> Option<UnixMillis> {
        // Without a delay, an arrival time from a clock that was ahead holds no record back.
        Some(UnixMillis(arrived.0.saturating_add(self.delay_ms))).filter(|due| self.delay_ms > 0 && *due > now)
    }
}

/// The generations of all queues of the stream at a revision of the catalog.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KnownQueues {
    pub(crate) generations: Vec<u64>,
    pub(crate) revision: u64,
}

#[cfg(test)]
pub(crate) mod queue_test;
