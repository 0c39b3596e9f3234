//! Gives the records of a batch their offsets, before the leader proposes it. Pure.
//!
//! Holds: a batch continues the applied ends and the batches in flight. The offsets of a batch that was refused are given
//! again, unless a later batch has continued them meanwhile.

use std::collections::BTreeMap;

use bytes::Bytes;
use thalweg_catalog::TopicShard;
use thalweg_types::{BatchError, BatchOffsets, HashRange, Partition, RecordBatch, Run, UnixMillis};

use super::ends::{End, PartitionEnds};

/// A table follows after this many batches at the latest.
const TABLE_AFTER_BATCHES: usize = 256;
/// Or after this many bytes, unless that would make tables more than one part in [`BYTES_PER_TABLE_BYTE`] of the log.
const TABLE_AFTER_BYTES: usize = 256 * 1024;
const BYTES_PER_TABLE_BYTE: usize = 64;

/// The partitions of the records of a batch.
#[derive(Debug, Default)]
pub(crate) struct Tally {
    parts: BTreeMap<Partition, Part>,
    /// That of each record; empty if all are of one.
    partitions: Vec<Partition>,
}

#[derive(Debug, Default)]
struct Part {
    records: u32,
    latest_given_ms: Option<i64>,
    /// Whether a record has its arrival as its time.
    has_untimed: bool,
}

impl Tally {
    /// Fails with the hash key of a record that belongs to another shard.
    pub(crate) fn of(batch: &RecordBatch, shard: &TopicShard) -> Result<Tally, HashRange> {
        let within = shard.partitions.within(batch.hash_range());
        let mut tally = Tally::default();
        for record in batch.refs() {
            // Most batches of Kafka's producers are of one partition, and need no hashing.
            let partition = if within.len() == 1 { within.first() } else { shard.partitions.of(record.hash_key()) };
            if !shard.own.contains(&partition) {
                return Err(shard.partitions.range(partition));
            }
            tally.partitions.extend((within.len() > 1).then_some(partition));
            let (part, time) = (tally.parts.entry(partition).or_default(), record.attributes.marks().producer_time_ms);
            part.records += 1;
            part.latest_given_ms = part.latest_given_ms.max(time);
            part.has_untimed |= time.is_none();
        }
        Ok(tally)
    }
}

/// A batch with its offsets.
#[derive(Debug)]
pub(crate) struct Stamped {
    pub(crate) batch: Bytes,
    /// The lowest of its partitions, and its first offset there.
    pub(crate) first_offset: (Partition, u64),
    /// Names it for [`Stamper::settle`].
    pub(crate) number: u64,
}

/// What a leader knows of offsets beyond the applied state, in one term.
#[derive(Debug, Default)]
pub(crate) struct Stamper {
    /// Where the batches in flight end. Empty if that has to be computed again.
    proposed: BTreeMap<Partition, End>,
    /// The runs of each batch, by its number.
    in_flight: BTreeMap<u64, Vec<Run>>,
    next_number: u64,
    /// How many batches and bytes may follow before the next table. A term begins with one.
    batches_left: usize,
    bytes_left: usize,
}

impl Stamper {
    /// Counts the batch as in flight, until [`Stamper::settle`].
    pub(crate) fn stamp(
        &mut self,
        (batch, tally): (&RecordBatch, &Tally),
        arrived: UnixMillis,
        shard: &TopicShard,
        applied: &PartitionEnds,
    ) -> Result<Stamped, BatchError> {
        if self.proposed.is_empty() {
            self.proposed.extend(self.in_flight.values().flatten().map(|run| (run.partition, End::of(*run))));
        }
        let run = |partition| {
            let end = applied.get(shard, partition);
            let end = self.proposed.get(&partition).map_or(end, |proposed| end.max(*proposed));
            let Some(part) = tally.parts.get(&partition) else {
                return Run { partition, records: 0, first: end.offset, latest_ms: end.latest_ms };
            };
            let latest_ms = part.latest_given_ms.max(part.has_untimed.then_some(arrived.0 as i64));
            let latest_ms = latest_ms.map_or(end.latest_ms, |latest| latest.max(end.latest_ms));
            Run { partition, records: part.records, first: end.offset.max(shard.offset_floor(partition)), latest_ms }
        };
        let runs = Vec::from_iter(tally.parts.keys().copied().map(run));
        let is_due = self.batches_left == 0 || self.bytes_left < batch.bytes().len();
        // The largest batches have no room for a table.
        let table = is_due.then(|| {
            let mut runs = Vec::from_iter(shard.own.clone().map(run));
            runs.sort_unstable_by_key(|run| run.partition);
            batch.with_offsets(&runs, &tally.partitions)
        });
        let stamped = match table {
            Some(Ok(table)) => {
                self.batches_left = TABLE_AFTER_BATCHES;
                self.bytes_left = TABLE_AFTER_BYTES.max(BYTES_PER_TABLE_BYTE * BatchOffsets::bytes_of(shard.own.len()));
                table
            }
            _ => batch.with_offsets(&runs, &tally.partitions)?,
        };
        self.batches_left = self.batches_left.saturating_sub(1);
        self.bytes_left = self.bytes_left.saturating_sub(batch.bytes().len());
        self.proposed.extend(runs.iter().map(|run| (run.partition, End::of(*run))));
        let number = self.next_number;
        let first_offset = runs.first().map_or((0, 0), |run| (run.partition, run.first));
        self.next_number += 1;
        self.in_flight.insert(number, runs);
        Ok(Stamped { batch: stamped, first_offset, number })
    }

    /// A batch was written, or refused.
    pub(crate) fn settle(&mut self, number: u64, is_written: bool) {
        if let Some(runs) = self.in_flight.remove(&number).filter(|_| !is_written) {
            runs.iter().for_each(log_unconfirmed);
        }
        if !is_written || self.in_flight.is_empty() {
            self.proposed.clear();
        }
    }
}

impl Drop for Stamper {
    fn drop(&mut self) {
        self.in_flight.values().flatten().for_each(log_unconfirmed);
    }
}

/// Explains a possible gap. The simulation accepts only the gaps that are logged here.
fn log_unconfirmed(run: &Run) {
    tracing::debug!(
        partition = run.partition,
        first = run.first,
        end = run.end(),
        "offsets may stay unused, because their batch was refused or its outcome is unknown"
    );
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use thalweg_catalog::ShardOffsets;
    use thalweg_types::{BatchBuilder, Partitions, Record};

    use super::*;
    use crate::command::ShardCommand;
    use crate::state::{ApplyOutcome, ReplicatedState};

    fn shard(floor: u64) -> TopicShard {
        let offsets = ShardOffsets { inherited: vec![5, 0, 9], floor, ..ShardOffsets::default() };
        TopicShard::new(Partitions(3).into(), HashRange::FULL, offsets)
    }

    fn stamp(stamper: &mut Stamper, shard: &TopicShard, state: &ReplicatedState, partitions: &[Partition]) -> Bytes {
        let mut batch = BatchBuilder::with_capacity(0);
        for partition in partitions {
            let explicit_hash_key = Some(shard.partitions.range(*partition).end());
            batch.push(&Record { explicit_hash_key, ..Record::new("k", "") }).unwrap();
        }
        let batch = batch.finish().unwrap();
        let tally = Tally::of(&batch, shard).unwrap();
        stamper.stamp((&batch, &tally), UnixMillis(1), shard, state.partitions()).unwrap().batch
    }

    fn apply(state: &mut ReplicatedState, index: u64, batch: &Bytes) -> ApplyOutcome {
        let record_count = RecordBatch::parse(batch.clone()).unwrap().record_count() as u32;
        let append = ShardCommand::Append { arrived: UnixMillis(1), record_count, tag: None };
        state.apply_counted(index, &append, BatchOffsets::of(batch).unwrap())
    }

    proptest! {
        #[test]
        fn offsets_are_counted_however_many_batches_are_in_flight_and_a_snapshot_leads_to_the_same_state(
            rounds in prop::collection::vec(prop::collection::vec(prop::collection::vec(0u16..3, 1..5), 1..4), 1..6),
            floor in prop_oneof![Just(0), Just(1_000)],
        ) {
            let (shard, mut stamper, mut state) = (shard(floor), Stamper::default(), ReplicatedState::default());
            let mut next = [5, 0, 9].map(|inherited: u64| inherited.max(floor));
            let mut log = Vec::new();
            for round in rounds {
                for batch in Vec::from_iter(round.iter().map(|it| stamp(&mut stamper, &shard, &state, it))) {
                    for run in BatchOffsets::of(&batch).unwrap().runs().filter(|run| run.records > 0) {
                        prop_assert_eq!(run.first, next[usize::from(run.partition)]);
                        next[usize::from(run.partition)] = run.end();
                    }
                    prop_assert_eq!(apply(&mut state, log.len() as u64 + 1, &batch), ApplyOutcome::Done);
                    stamper.settle(log.len() as u64, true);
                    log.push(batch);
                }
            }
            let mut replica = ReplicatedState::decode(&state.as_of_trim().encode()).unwrap();
            (1..).zip(&log).for_each(|(index, batch)| assert_eq!(apply(&mut replica, index, batch), ApplyOutcome::Done));
            prop_assert_eq!(replica, state);
        }
    }

    #[test]
    fn batches_that_are_refused_while_another_waits_for_a_quorum_leave_no_gap() {
        let (shard, state, mut stamper) = (shard(0), ReplicatedState::default(), Stamper::default());
        stamp(&mut stamper, &shard, &state, &[0]);
        stamp(&mut stamper, &shard, &state, &[0, 0]);
        stamper.settle(1, false);
        let next = stamp(&mut stamper, &shard, &state, &[0]);
        assert_eq!(BatchOffsets::of(&next).unwrap().runs().next().unwrap().offsets(), 6..7);
    }

    #[test]
    fn the_batch_of_a_leader_that_has_missed_another_is_rejected_and_a_refused_one_leaves_no_gap() {
        let (shard, mut state, mut stamper) = (shard(0), ReplicatedState::default(), Stamper::default());
        let refused = stamp(&mut stamper, &shard, &state, &[0, 0]);
        stamper.settle(0, false);
        let next = stamp(&mut stamper, &shard, &state, &[0]);
        assert_eq!(BatchOffsets::of(&next).unwrap().runs().next().unwrap().offsets(), 5..6);
        assert_eq!(
            [apply(&mut state, 1, &next), apply(&mut state, 2, &refused)],
            [ApplyOutcome::Done, ApplyOutcome::Stale]
        );
        assert!(!state.is_data(2));
    }
}
