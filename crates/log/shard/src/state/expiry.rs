//! Expires what a shard remembers of idle producers. Pure: the leader chooses a log index by the arrival times, and
//! replicas apply its command.
//!
//! | after | the shard keeps | a retry of another batch |
//! |---|---|---|
//! | an hour without a batch | the last [`IDLE_BATCHES`] batches | is `Forgotten` |
//! | 36 hours since the seal | a fingerprint of the producer's id | is `Forgotten` |
//!
//! Holds: expiry never makes a retry look new, and never changes the answer to a new batch in an open shard. An open
//! shard cannot drop the producer altogether, because Kafka's batches do not show whether they are retries.

use std::sync::Arc;

use thalweg_types::{ProducerId, UnixMillis};

use super::window::Window;
use super::{ReplicatedState, SequenceCheck};
use crate::command::{Numbering, ProducerTag};

/// An idempotent Kafka producer has at most so many batches in flight, and may retry them at any time.
const IDLE_BATCHES: usize = 5;
const IDLE_MS: u64 = 3_600_000;
/// The Kafka front queries a closed shard for a day.
const SEALED_MS: u64 = 36 * IDLE_MS;
/// Fewer producers take too little memory to be worth a log entry.
const PRODUCERS_MIN: usize = 8;

/// What has expired. A snapshot contains it, because the commands may be trimmed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Expired {
    /// A window that begins at or before this index may have lost older batches.
    pub(super) through: u64,
    /// Of the producers that a sealed shard has dropped, sorted.
    pub(super) fingerprints: Arc<[u32]>,
    /// Whether it may have evicted other producers before.
    pub(super) was_full: bool,
}

/// Part of the stored format. A collision only refuses a batch that is sent to a long closed shard.
fn fingerprint(ProducerId(id): ProducerId) -> u32 {
    (id.wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835) >> 96) as u32
}

/// The first index that an idle producer keeps. A merged entry stays whole, because offsets are counted from its start.
fn first_kept(window: &Window) -> u64 {
    window.newest_first().nth(IDLE_BATCHES - 1).map_or(0, |(_, facts)| facts.index)
}

impl ReplicatedState {
    /// What becomes of a batch with this tag, as far as the applied entries show.
    pub fn check_sequence(&self, tag: ProducerTag) -> SequenceCheck {
        match self.producers.check_sequence(tag) {
            SequenceCheck::Gap { .. } if self.precedes_expired_window(tag) => SequenceCheck::Forgotten,
            SequenceCheck::Next if self.sealed.is_some() && self.may_have_dropped(tag) => SequenceCheck::Forgotten,
            check => check,
        }
    }

    fn precedes_expired_window(&self, tag: ProducerTag) -> bool {
        let oldest = self.producers.batches(tag.producer).next();
        oldest.is_some_and(|(sequence, facts)| tag.sequence < sequence && facts.index <= self.expired.through)
    }

    fn may_have_dropped(&self, tag: ProducerTag) -> bool {
        let may_be_evicted = self.expired.was_full && tag.numbering == Numbering::Rising { is_retry: true };
        may_be_evicted || self.expired.fingerprints.binary_search(&fingerprint(tag.producer)).is_ok()
    }

    /// The index through which a leader should expire producers now, if that frees memory.
    pub(crate) fn producer_expiry_due(&self, now: UnixMillis) -> Option<u64> {
        let windows = self.producers.windows();
        if windows.len() < PRODUCERS_MIN {
            return None;
        }
        if let Some(seal) = self.sealed.filter(|seal| seal.at < now.minus_ms(SEALED_MS)) {
            return Some(seal.index);
        }
        // Rounded, so that a shard receives at most one command per hour.
        let idle_before = now.minus_ms(IDLE_MS + now.0 % IDLE_MS);
        let is_idle = |window: &&Window| window.newest_first().take(1).all(|(_, facts)| facts.arrived < idle_before);
        let is_long = |window: &&Window| window.newest_first().nth(IDLE_BATCHES).is_some();
        let newest = windows.values().filter(is_idle).filter(is_long).map(Window::last_index).max();
        newest.filter(|index| *index > self.expired.through)
    }

    /// Expires the producers that have written nothing after the index `through`.
    pub(super) fn expire_producers(&mut self, through: u64) {
        self.expired.through = self.expired.through.max(through);
        if self.sealed.is_none_or(|seal| through < seal.index) {
            return self
                .producers
                .keep_from(|window| if window.last_index() <= through { first_kept(window) } else { 0 });
        }
        // A replica that started from a snapshot has them already, including those of batches that were trimmed since.
        if self.expired.fingerprints.is_empty() {
            let mut fingerprints = Vec::from_iter(self.producers.windows().keys().copied().map(fingerprint));
            fingerprints.sort_unstable();
            self.expired.fingerprints = fingerprints.into();
            self.expired.was_full = self.producers.is_full();
        }
        self.producers.forget_through(through);
    }

    /// An estimate of the memory for producers, including the copy in the last checkpoint.
    pub(crate) fn producers_memory_bytes(&self) -> usize {
        self.producers.memory_bytes() + 2 * size_of_val(&*self.expired.fingerprints)
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;
    use thalweg_catalog::FeatureLevel;

    use super::*;
    use crate::command::ShardCommand;

    const START: UnixMillis = UnixMillis(500_000 * IDLE_MS);
    const NUMBERINGS: [Numbering; 3] =
        [Numbering::Consecutive, Numbering::Rising { is_retry: false }, Numbering::Rising { is_retry: true }];

    fn tag(producer: usize, sequence: u64) -> ProducerTag {
        ProducerTag { producer: ProducerId(producer as u128), sequence, numbering: NUMBERINGS[producer % 3] }
    }

    fn append(state: &mut ReplicatedState, tag: ProducerTag) {
        let index = state.last_stored_index() + 1;
        state.apply(
            index,
            &ShardCommand::Append { arrived: UnixMillis(START.0 + index), record_count: 1, tag: Some(tag) },
        );
    }

    /// Sweeps as a leader does after so many hours, and restarts the replica.
    fn aged(mut state: ReplicatedState, hours: u64) -> ReplicatedState {
        let at = UnixMillis(START.0 + hours * IDLE_MS);
        if let Some(through) = state.producer_expiry_due(at) {
            state.apply(1 << 30, &ShardCommand::ExpireProducers { through, at });
        }
        assert_eq!(state.producer_expiry_due(at), None);
        ReplicatedState::decode(&state.encode_at(FeatureLevel::AGEING)).unwrap()
    }

    fn sealed(mut state: ReplicatedState) -> ReplicatedState {
        state.apply(1 << 20, &ShardCommand::Seal { reshard: 1, at: START });
        state
    }

    proptest! {
        #[test]
        fn no_retry_looks_new_or_unwritten_and_idle_producers_continue(counts in vec(1..20_u64, PRODUCERS_MIN..12)) {
            let mut fresh = ReplicatedState::default();
            for (producer, count) in counts.iter().enumerate() {
                (1..=*count).for_each(|sequence| append(&mut fresh, tag(producer, sequence)));
            }
            prop_assert_eq!(&aged(fresh.clone(), 1), &fresh);
            let open = aged(fresh.clone(), 9_000);
            let closed = aged(sealed(open.clone()), 9_000);
            for (producer, count) in counts.iter().enumerate() {
                for retry in (1..=*count).map(|sequence| tag(producer, sequence)) {
                    let is_kept = count - retry.sequence < IDLE_BATCHES as u64;
                    let expected = if is_kept { fresh.check_sequence(retry) } else { SequenceCheck::Forgotten };
                    prop_assert_eq!(open.check_sequence(retry), expected);
                    prop_assert_eq!(closed.check_sequence(retry), SequenceCheck::Forgotten);
                }
                for (state, new) in [(&open, tag(producer, count + 1)), (&closed, tag(producer + 99, 1))] {
                    prop_assert_eq!(state.check_sequence(new), SequenceCheck::Next);
                }
            }
        }
    }

    #[test]
    fn ninety_starts_of_a_kafka_producer_with_48_partitions_take_little_memory() {
        let mut state = ReplicatedState::default();
        for pair in 0..90 * 48 {
            (1..=16).for_each(|end| append(&mut state, tag(3 * pair + 1, end << 20 | 1)));
        }
        assert_eq!(state.encode_at(FeatureLevel::OWNERSHIP)[0], 1, "earlier versions can read it");
        let sizes = [state.clone(), aged(state.clone(), 2), aged(sealed(state), 37)]
            .map(|state| (state.producers_memory_bytes() >> 10, state.encode_at(FeatureLevel::AGEING).len() >> 10));
        assert_eq!(sizes, [(1_406, 487), (878, 223), (32, 16)], "KiB of memory and of a checkpoint");
    }
}
