//! The places in a shard's log at which the stream's encryption key changed. Pure.
//!
//! The catalog numbers these changes with a *key epoch*, and the leader commits a *key fence* for the newest one. A later
//! leader finds the fence in its log, and refuses batches while its own image of the catalog has an earlier epoch.
//!
//! Holds: every batch after a fence was written under that epoch or a later one. Applying a fence again changes nothing,
//! so a snapshot can contain all fences.

use std::collections::BTreeMap;

use bytes::{Buf, BufMut, BytesMut};
use thalweg_catalog::KeyEpochs;

use super::ReplicatedState;

/// Forgetting a fence only delays the report that an earlier key is no longer needed.
const FENCES_MAX: usize = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Fence {
    epoch: u64,
    /// The index of the last batch before the fence, including base batches; 0 if there is none.
    last_batch: u64,
}

/// The fences of one shard, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct KeyFences(Vec<Fence>);

impl KeyFences {
    /// The highest epoch; 0 if there is no fence.
    pub(crate) fn newest(&self) -> u64 {
        self.0.last().map_or(0, |fence| fence.epoch)
    }

    /// A lower bound for the epochs of the batches after this index.
    fn oldest_after(&self, index: u64) -> u64 {
        self.0.iter().rfind(|fence| fence.last_batch <= index).map_or(0, |fence| fence.epoch)
    }

    pub(super) fn add(&mut self, epoch: u64, last_batch: u64) {
        if epoch <= self.newest() {
            return;
        }
        if self.0.len() >= FENCES_MAX {
            // The first fence stays, because it marks the end of the unencrypted records.
            self.0.remove(1);
        }
        self.0.push(Fence { epoch, last_batch });
    }

    /// Moves the fences of these epochs behind the given batches, unless they are there already.
    pub(super) fn raise(&mut self, last_batches: &BTreeMap<u64, u64>) {
        for fence in &mut self.0 {
            fence.last_batch = fence.last_batch.max(last_batches.get(&fence.epoch).copied().unwrap_or(0));
        }
    }

    /// Moves the fences that followed lost batches to the end of the log.
    pub(super) fn rewind(&mut self, last_batch: u64) {
        self.0.iter_mut().for_each(|fence| fence.last_batch = fence.last_batch.min(last_batch));
    }

    pub(super) fn encode(&self, to: &mut BytesMut) {
        to.put_u8(self.0.len() as u8);
        for fence in &self.0 {
            to.put_u64_le(fence.epoch);
            to.put_u64_le(fence.last_batch);
        }
    }

    pub(super) fn decode(from: &mut &[u8]) -> Option<KeyFences> {
        let count = from.try_get_u8().ok()?;
        let fence = |_| Some(Fence { epoch: from.try_get_u64_le().ok()?, last_batch: from.try_get_u64_le().ok()? });
        (0..count).map(fence).collect::<Option<_>>().map(KeyFences)
    }
}

impl ReplicatedState {
    pub(crate) fn key_fences(&self) -> &KeyFences {
        &self.key_fences
    }

    /// The newest fence, and the oldest epoch that a retained batch may have. Tiered and hidden batches are retained.
    pub(crate) fn key_epochs(&self) -> KeyEpochs {
        let deleted = self.extent().deleted.map_or(0, |last| last.index);
        let stays_empty = self.sealed.is_some() && self.last_stored_index() <= deleted;
        let oldest = if stays_empty { u64::MAX } else { self.key_fences.oldest_after(deleted) };
        KeyEpochs { fenced: self.key_fences.newest(), oldest }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use thalweg_types::UnixMillis;

    use super::*;
    use crate::command::{EntryFacts, ShardCommand};

    proptest! {
        #[test]
        fn no_retained_batch_is_older_than_the_reported_epoch(
            are_fences in proptest::collection::vec(any::<bool>(), 0..200),
            trimmed in 0..200_u64,
        ) {
            let at = UnixMillis(1);
            let mut log = Vec::new();
            let mut epoch = 0;
            let mut last = None;
            let mut first_retained = None;
            for (index, is_fence) in (1..).zip(are_fences) {
                if is_fence {
                    epoch += 1;
                    log.push(ShardCommand::KeyFence { epoch, at });
                    continue;
                }
                log.push(ShardCommand::Append { arrived: at, record_count: 1, tag: None });
                if index <= trimmed {
                    last = Some(EntryFacts { index, arrived: at, record_count: 1 });
                } else {
                    first_retained.get_or_insert(epoch);
                }
            }
            log.extend(last.map(|last| ShardCommand::Trim { last, at }));
            let replayed = |mut state: ReplicatedState, from: u64| {
                for (index, command) in (1..).zip(&log).filter(|(index, _)| *index >= from) {
                    state.apply(index, command);
                }
                state
            };
            let state = replayed(ReplicatedState::default(), 1);
            let KeyEpochs { fenced, oldest } = state.key_epochs();
            let exact = first_retained.unwrap_or(epoch);
            prop_assert_eq!(fenced, epoch);
            prop_assert!(oldest == exact || (oldest < exact && epoch > FENCES_MAX as u64));
            let snapshot = ReplicatedState::decode(&state.as_of_trim().encode()).unwrap();
            prop_assert_eq!(replayed(snapshot, state.horizon()), state);
        }
    }
}
