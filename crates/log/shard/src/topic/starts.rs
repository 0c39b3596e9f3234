//! The offsets below which the records of partitions were deleted. Part of the replicated state. Pure.
//!
//! ```text
//! count u16: [partition u16 │ start offset u64] …
//! ```
//! Holds: start offsets only rise, so a snapshot has the newest ones, and applying an entry again changes nothing.

use std::collections::BTreeMap;

use bytes::{Buf, BufMut, BytesMut};
use thalweg_types::{Partition, UnixMillis};

use crate::command::ShardCommand;

/// The most start offsets in one entry, whose head has at most 64 KiB.
const STARTS_PER_ENTRY_MAX: usize = 4_096;

/// The start offsets of those partitions of a shard that have one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StartOffsets(BTreeMap<Partition, u64>);

impl StartOffsets {
    /// The start offset of a partition; 0 if it has none.
    pub fn get(&self, partition: Partition) -> u64 {
        self.0.get(&partition).copied().unwrap_or(0)
    }

    /// All start offsets, by rising partition.
    pub fn iter(&self) -> impl Iterator<Item = (Partition, u64)> {
        self.0.iter().map(|(partition, offset)| (*partition, *offset))
    }

    /// Whether no partition has a start offset.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn raise(&mut self, partition: Partition, offset: u64) {
        let start = self.0.entry(partition).or_default();
        *start = offset.max(*start);
    }

    /// The commands that raise the start offsets of a shard to these.
    pub(crate) fn commands(&self, at: UnixMillis) -> Vec<ShardCommand> {
        let all = Vec::from_iter(self.iter());
        let parts = all.chunks(STARTS_PER_ENTRY_MAX).map(|part| part.iter().copied().collect());
        parts.map(|starts| ShardCommand::DeleteRecords { starts, at }).collect()
    }

    pub(crate) fn encode(&self, to: &mut BytesMut) {
        to.put_u16_le(self.0.len() as u16);
        for (partition, offset) in self.iter() {
            to.put_u16_le(partition);
            to.put_u64_le(offset);
        }
    }

    pub(crate) fn decode(from: &mut &[u8]) -> Option<StartOffsets> {
        let count = from.try_get_u16_le().ok()?;
        (0..count).map(|_| Some((from.try_get_u16_le().ok()?, from.try_get_u64_le().ok()?))).collect()
    }
}

/// If a partition occurs more than once, its highest offset applies.
impl FromIterator<(Partition, u64)> for StartOffsets {
    fn from_iter<I: IntoIterator<Item = (Partition, u64)>>(starts: I) -> StartOffsets {
        let mut all = StartOffsets::default();
        starts.into_iter().for_each(|(partition, offset)| all.raise(partition, offset));
        all
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use proptest::prelude::*;
    use thalweg_catalog::FeatureLevel;
    use thalweg_types::limits::PARTITIONS_MAX;

    use super::*;
    use crate::state::ReplicatedState;

    proptest! {
        #[test]
        fn start_offsets_never_fall_and_a_snapshot_leads_to_the_same_state(
            requests in prop::collection::vec(prop::collection::vec((0u16..4, 1u64..50), 1..4), 1..8),
        ) {
            let command = |starts: &Vec<(Partition, u64)>| ShardCommand::DeleteRecords {
                starts: starts.iter().copied().collect(),
                at: UnixMillis(1),
            };
            let apply_all = |mut state: ReplicatedState| {
                for (index, starts) in (1..).zip(&requests) {
                    state.apply(index, &command(starts));
                }
                state
            };
            let state = apply_all(ReplicatedState::default());
            for partition in 0..4 {
                let asked = requests.iter().flatten().filter(|(of, _)| *of == partition).map(|(_, offset)| *offset);
                prop_assert_eq!(state.start_offsets().get(partition), asked.max().unwrap_or(0));
            }
            let installed = ReplicatedState::decode(&state.as_of_trim().encode()).unwrap();
            prop_assert_eq!(installed.start_offsets(), state.start_offsets());
            prop_assert_eq!(apply_all(installed), state);
        }
    }

    #[test]
    fn the_start_offsets_of_the_largest_topic_fit_into_log_entries() {
        let starts = StartOffsets::from_iter((0..PARTITIONS_MAX as Partition).map(|partition| (partition, 7)));
        let mut state = ReplicatedState::default();
        for (index, command) in (1..).zip(starts.commands(UnixMillis(1))) {
            let head = command.to_payload(Bytes::new(), FeatureLevel::CURRENT).unwrap().head;
            assert!(head.len() <= thalweg_storage::HEAD_BYTES_MAX);
            state.apply(index, &ShardCommand::decode(&head).unwrap());
        }
        assert_eq!(state.start_offsets(), &starts);
    }
}
