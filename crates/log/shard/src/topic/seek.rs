//! From log indexes to offsets, and back.
//!
//! Holds: a probe reads up to the next table only. Probes are at the same indexes for all searches, so that the readers of
//! many partitions share them. Object storage is asked only for what is not in the local log.

use std::sync::Arc;

use thalweg_catalog::TopicShard;
use thalweg_types::compression::uncompressed_len;
use thalweg_types::{BatchOffsets, Partition};

use super::cache::LogId;
use super::ends::End;
use crate::read::{DataEntry, Memo, ReadError, data_from};
use crate::replica::Replica;
use crate::replica::spec::ReplicaRules;
use crate::state::{Bases, Extent};

pub(super) const PROBE_PAGE_BYTES: usize = 64 * 1024;
/// How often a read is attempted while compaction rounds keep replacing the base.
const VIEW_ATTEMPTS_MAX: usize = 4;

/// The last probes of a replica. The offsets at an index change only if a snapshot replaces the state.
pub(crate) type Probes = Memo<u64, Arc<Probe>, 64>;

/// Where all partitions stand before an index. The latest times may include that of the next batch of each.
#[derive(Debug)]
pub(crate) struct Probe {
    ends: Vec<End>,
    /// The index of the last batch that was needed for it.
    until: u64,
}

/// A shard of a topic at one moment.
pub(crate) struct TopicView<'r> {
    pub(super) replica: &'r Replica,
    pub(crate) shard: TopicShard,
    pub(crate) extent: Extent,
    pub(crate) ends: Vec<End>,
    /// For each partition, the offset below which its records were deleted; otherwise 0.
    pub(super) starts: Vec<u64>,
    pub(super) bases: Bases,
    pub(super) log: LogId,
}

impl Replica {
    /// The partitions of this shard as of now. All batches that they include can be read.
    pub(crate) async fn topic(&self) -> Result<TopicView<'_>, ReadError> {
        let spec = self.spec();
        let shard = spec.topic.clone().ok_or(ReadError::NoPartition)?;
        // The caller's catalog may be newer than this node's.
        if !spec.was_opened() {
            return Err(ReadError::Unavailable {
                reason: "this node has not yet learned that the shard is open".to_owned(),
            });
        }
        let view = self.state().with(|state| {
            let ends = state.partitions().all(&shard);
            let starts = shard.own.clone().map(|partition| state.start_offsets().get(partition)).collect();
            let bases = state.bases().clone();
            (!state.awaits_base()).then(|| TopicView {
                replica: self,
                shard,
                extent: state.extent(),
                ends,
                starts,
                bases,
                log: *self.state().topic_readers().log.lock().get_or_insert_with(|| self.node().batches.new_log()),
            })
        });
        self.check_complete()?;
        let view = view.ok_or_else(ReadError::base_awaited)?;
        self.applied_changes()
            .wait_for(|applied| *applied + 1 >= view.end_index() && *applied >= view.bases.last_index())
            .await
            .map_err(|_| ReadError::Gone)?;
        Ok(view)
    }

    /// Runs `read` on a view, and repeats it if a base was closed meanwhile. The records that the closing has trimmed would
    /// otherwise appear to have expired.
    pub(crate) async fn with_topic<'r, T, F>(&'r self, read: impl Fn(TopicView<'r>) -> F) -> Result<T, ReadError>
    where
        F: Future<Output = Result<T, ReadError>>,
    {
        for _ in 0..VIEW_ATTEMPTS_MAX {
            let view = self.topic().await?;
            let cut = view.bases.cut;
            let result = read(view).await;
            if self.state().with(|state| state.bases().cut) == cut {
                return result;
            }
        }
        Err(ReadError::base_replaced())
    }
}

pub(super) fn offsets_of(entry: &DataEntry) -> Result<BatchOffsets<'_>, ReadError> {
    BatchOffsets::of(&entry.batch).map_err(|error| ReadError::damaged(entry.facts.index, &error))
}

/// The higher of two offsets, for each partition.
pub(super) fn higher(offsets: Vec<u64>, others: &[u64]) -> Vec<u64> {
    offsets.into_iter().zip(others).map(|(offset, other)| offset.max(*other)).collect()
}

impl TopicView<'_> {
    /// The index after the newest batch, or after the cut if that is later.
    pub(crate) fn end_index(&self) -> u64 {
        self.extent.last.map_or(1, |last| last.index + 1).max(self.extent.horizon())
    }

    /// Counts batches that were read from the log or from an object.
    pub(super) fn count_loaded(&self, entries: &[DataEntry]) {
        let bytes = entries.iter().map(|entry| uncompressed_len(&entry.batch) as u64).sum();
        self.replica.node().metrics.partition_loaded_bytes.add(bytes);
    }

    /// The place of a partition in the lists of this shard.
    pub(crate) fn place(&self, partition: u32) -> Result<usize, ReadError> {
        Partition::try_from(partition)
            .ok()
            .and_then(|partition| self.shard.own.place(partition))
            .ok_or(ReadError::NoPartition)
    }

    /// For each partition, the offset of its first record from `index` on that is retained and not deleted, or its end.
    /// An index that a base has replaced yields the start of each partition.
    pub(crate) async fn offsets_at(&self, index: u64) -> Result<Vec<u64>, ReadError> {
        if self.is_compacted_at(index) {
            return Ok(self.starts.clone());
        }
        Ok(higher(self.stored_offsets_at(index).await?, &self.starts))
    }

    /// The same, with the deleted records that the log still has.
    pub(crate) async fn stored_offsets_at(&self, index: u64) -> Result<Vec<u64>, ReadError> {
        let probe = self.probe(index.max(self.extent.horizon())).await?;
        let floors = self.shard.own.clone().map(|partition| self.shard.offset_floor(partition));
        let offset = |((at, end), floor): ((&End, &End), u64)| at.offset.max(floor).min(end.offset);
        Ok(probe.ends.iter().zip(&self.ends).zip(floors).map(offset).collect())
    }

    /// Whether a base has replaced a batch from this index on. The records of ancestors count as index 0.
    pub(crate) fn is_compacted_at(&self, index: u64) -> bool {
        self.base().is_some_and(|base| index <= base.closed.base.cut.batch_index)
    }

    /// Whether records from `offset` on have expired, in a partition whose retained records begin at `start`.
    pub(super) fn has_expired(&self, partition: Partition, offset: u64, start: u64) -> bool {
        offset.max(self.shard.inherited_offset(partition)).max(self.shard.offset_floor(partition)) < start
    }

    fn known_probe(&self, index: u64) -> Option<Arc<Probe>> {
        let known = self.replica.probes().get(&index)?;
        self.replica.probes().set(index, known.clone());
        Some(known)
    }

    async fn probe(&self, index: u64) -> Result<Arc<Probe>, ReadError> {
        if let Some(known) = self.known_probe(index) {
            return Ok(known);
        }
        // Object storage may hang, and its reader has a cache of its own.
        let _only_scan = match index >= self.extent.local_first() {
            true => Some(self.replica.state().topic_readers().lock_scan(index).await),
            false => None,
        };
        if let Some(known) = self.known_probe(index) {
            return Ok(known);
        }
        let (mut found, mut missing) = (vec![None; self.ends.len()], self.ends.len());
        let mut next = index;
        while next < self.end_index() {
            let page = data_from(self.replica, next, PROBE_PAGE_BYTES).await?;
            for entry in page.entries.iter().take_while(|entry| entry.facts.index < self.end_index()) {
                for run in offsets_of(entry)?.runs() {
                    let slot = &mut found[self.place(run.partition.into())?];
                    missing -= usize::from(slot.is_none());
                    slot.get_or_insert(End { offset: run.first, latest_ms: run.latest_ms });
                }
                if missing == 0 {
                    let probe =
                        Arc::new(Probe { ends: found.into_iter().flatten().collect(), until: entry.facts.index });
                    self.replica.probes().set(index, probe.clone());
                    return Ok(probe);
                }
            }
            next = page.next_index.max(next + 1);
        }
        let ends = found.into_iter().zip(&self.ends).map(|(found, end)| found.unwrap_or(*end));
        Ok(Arc::new(Probe { ends: ends.collect(), until: self.end_index() }))
    }

    /// An index shortly before the first batch that a reader needs. `is_past` says whether it needs nothing that precedes
    /// these ends. `None` if it may need records that have expired.
    pub(super) async fn search(&self, is_past: impl Fn(&[End]) -> bool) -> Result<Option<u64>, ReadError> {
        let (horizon, local) = (self.extent.horizon(), self.extent.local_first());
        let (mut low, mut high) = (local, self.end_index());
        let mut at_low = self.probe(low).await?;
        if !is_past(&at_low.ends) && horizon < local {
            (low, high, at_low) = (horizon, local, self.probe(horizon).await?);
        }
        if !is_past(&at_low.ends) {
            return Ok(None);
        }
        while low + 1 < high {
            let middle = roundest_between(low, high);
            let probe = self.probe(middle).await?;
            if is_past(&probe.ends) {
                (low, at_low) = (middle, probe);
            } else if probe.until <= at_low.until {
                // No table is between the two.
                break;
            } else {
                high = middle;
            }
        }
        Ok(Some(low))
    }
}

/// The number with the most trailing zeros that is above `low` and below `high`.
fn roundest_between(low: u64, high: u64) -> u64 {
    let bit = (low ^ (high - 1)).ilog2();
    (high - 1) >> bit << bit
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use thalweg_memory::Share;
    use thalweg_raft::StateMachine;
    use thalweg_types::{BatchBuilder, Record, Run};

    use super::*;
    use crate::replica::machine::{ShardMachine, SharedState};

    proptest! {
        #[test]
        fn a_search_takes_at_most_two_probes_for_each_bit_of_its_range(low in 0u64..1 << 40, width in 2u64..1 << 30, at: u64) {
            let (mut range, wanted, mut probes) = (low..low + width, low + at % width, 0);
            while range.start + 1 < range.end {
                let middle = roundest_between(range.start, range.end);
                prop_assert!(range.start < middle && middle < range.end);
                range = if middle <= wanted { middle..range.end } else { range.start..middle };
                probes += 1;
            }
            prop_assert_eq!(range.start, wanted);
            prop_assert!(probes <= 2 * (width.ilog2() + 1));
        }
    }

    #[test]
    fn the_index_and_the_probes_are_cleared_when_the_state_is_replaced() {
        let memory = Share::new(usize::MAX);
        let state = SharedState::new();
        let readers = state.topic_readers();
        let mut builder = BatchBuilder::with_capacity(0);
        builder.push(&Record::new("k", "")).unwrap();
        let runs = [Run { partition: 0, records: 1, first: 0, latest_ms: 0 }];
        let batch = builder.finish().unwrap().with_offsets(&runs, &[]).unwrap();
        let append = |index: u64| readers.on_append(index, index, BatchOffsets::of(&batch).unwrap());
        let is_indexed = |index: u64| readers.index.lock().list(index..index + 1, |_, _| true).is_some();
        readers.index.lock().enable(memory.clone());
        append(1);
        readers.probes.set(1, Arc::new(Probe { ends: Vec::new(), until: 1 }));
        assert!(is_indexed(1));

        let mut machine = ShardMachine(state.clone());
        let saved = machine.checkpoint();
        machine.restore(&saved).unwrap();
        assert!(!is_indexed(1));
        assert!(readers.probes.get(&1).is_none());
        assert_eq!(memory.used_bytes(), 0);
        append(2);
        assert!(is_indexed(2), "the index keeps its share");
    }
}
