//! Which log entries contain records of which partitions, so that a read loads only the batches that it needs. Pure.
//!
//! The index is a cache, and is never stored. It consists of *spans*, each of which describes a range of log indexes. A
//! replica adds each batch that it applies, and a read adds the batches that it had to scan.
//!
//! Holds: a span lists every run with records in its range, and spans do not overlap. Nothing is known about the indexes
//! between spans, so any span may be dropped at any time.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::Range;

use parking_lot::Mutex;
use thalweg_memory::{Reservation, Share};
use thalweg_types::{BatchOffsets, Partition};

/// The capacity of a span, unless a single batch has more runs.
const SPAN_RUNS: usize = 1024;
/// The most log indexes in a span, so that the distance from its start fits into 16 bits.
const SPAN_INDEXES_MAX: u64 = 1 << 16;
/// The memory of a span apart from its runs.
const SPAN_OVERHEAD_BYTES: usize = 128;
/// A lookup returns at most this many batches.
const LISTED_BATCHES_MAX: usize = 256;
/// A lookup examines at most this many spans, because applying waits for it.
const LISTED_SPANS_MAX: usize = 16;

/// The index of one replica.
#[derive(Debug, Default)]
pub(crate) struct PartitionIndex {
    /// By their first log index.
    spans: BTreeMap<u64, Span>,
    /// Without a share, the index stays empty.
    memory: Option<Share>,
    /// The number of the node's last sweep. It serves as the clock for eviction.
    sweep: u64,
}

#[derive(Debug)]
struct Span {
    end: u64,
    /// In the order of the log: the distance of the batch from the start of the span, and the partition.
    runs: Vec<(u16, Partition)>,
    used_in_sweep: u64,
    _memory: Reservation,
}

/// The result of a lookup.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Listed {
    /// The log indexes of the wanted batches, in rising order.
    pub(crate) indexes: Vec<u64>,
    /// The list is complete below this log index.
    pub(crate) until: u64,
}

impl PartitionIndex {
    /// Lets the index grow within this share.
    pub(crate) fn enable(&mut self, memory: Share) {
        self.memory = Some(memory);
    }

    /// Adds the batch at `index`, which must be the first batch from `from` on. Does nothing if the share is full.
    pub(crate) fn add(&mut self, from: u64, index: u64, offsets: BatchOffsets<'_>) {
        let from = self.spans.range(..=from).next_back().map_or(from, |(_, span)| span.end.max(from));
        let end = self.spans.range(from..).next().map_or(index + 1, |(start, _)| (*start).min(index + 1));
        if from >= end {
            return;
        }
        // If a later span begins at or before the batch, only the gap before that span is filled.
        let runs = || offsets.runs().filter(move |run| run.records > 0 && index < end);
        let count = runs().count();
        let continued = self.spans.range(..from).next_back().filter(|(start, span)| {
            span.end == from && end - **start <= SPAN_INDEXES_MAX && span.runs.len() + count <= span.runs.capacity()
        });
        let start = continued.map_or(from.max(end.saturating_sub(SPAN_INDEXES_MAX)), |(start, _)| *start);
        let span = match self.spans.entry(start) {
            Entry::Occupied(span) => span.into_mut(),
            Entry::Vacant(vacant) => {
                let capacity = count.max(SPAN_RUNS);
                let bytes = SPAN_OVERHEAD_BYTES + capacity * size_of::<(u16, Partition)>();
                let Some(memory) = self.memory.as_ref().and_then(|share| share.try_reserve(bytes)) else { return };
                vacant.insert(Span { end, runs: Vec::with_capacity(capacity), used_in_sweep: 0, _memory: memory })
            }
        };
        span.end = end;
        span.used_in_sweep = self.sweep;
        span.runs.extend(runs().map(|run| ((index - start) as u16, run.partition)));
    }

    /// Lists the first batches in `range` that have a wanted run. `is_wanted` receives the partition and the log index.
    /// Returns `None` if no span covers the start of the range.
    pub(crate) fn list(&mut self, range: Range<u64>, is_wanted: impl Fn(Partition, u64) -> bool) -> Option<Listed> {
        let (&first, _) = self.spans.range(..=range.start).next_back().filter(|(_, span)| span.end > range.start)?;
        let mut listed = Listed { indexes: Vec::new(), until: range.start };
        for (&start, span) in self.spans.range_mut(first..).take(LISTED_SPANS_MAX) {
            if start > listed.until || listed.until >= range.end {
                break;
            }
            span.used_in_sweep = self.sweep;
            let skipped = span.runs.partition_point(|(distance, _)| start + u64::from(*distance) < range.start);
            for &(distance, partition) in &span.runs[skipped..] {
                let index = start + u64::from(distance);
                if index < range.end && is_wanted(partition, index) && listed.indexes.last() != Some(&index) {
                    if listed.indexes.len() == LISTED_BATCHES_MAX {
                        listed.until = index;
                        return Some(listed);
                    }
                    listed.indexes.push(index);
                }
            }
            listed.until = span.end.min(range.end);
        }
        Some(listed)
    }

    /// Drops all spans. The index can grow again afterwards.
    pub(super) fn clear(&mut self) {
        self.spans.clear();
    }

    /// Advances the clock for eviction, and drops the spans before `first_index`, where the local log begins.
    pub(crate) fn sweep(&mut self, number: u64, first_index: u64) {
        self.sweep = number;
        while let Some(oldest) = self.spans.first_entry().filter(|oldest| oldest.get().end <= first_index) {
            oldest.remove();
        }
    }
}

/// Whether the share of the indexes is nearly full.
pub(crate) fn is_crowded(memory: &Share) -> bool {
    memory.used_bytes() > memory.limit_bytes() / 4 * 3
}

/// If the share of these indexes is nearly full, drops the least recently used quarter of their spans.
pub(crate) fn evict(indexes: &[&Mutex<PartitionIndex>], memory: &Share) {
    if !is_crowded(memory) {
        return;
    }
    let mut uses = Vec::new();
    for index in indexes {
        uses.extend(index.lock().spans.iter().map(|(start, span)| (span.used_in_sweep, *start)));
    }
    uses.sort_unstable();
    let Some(&last_evicted) = uses.get(uses.len() / 4) else { return };
    for index in indexes {
        let is_evicted = |start: &u64, span: &mut Span| (span.used_in_sweep, *start) <= last_evicted;
        let evicted = Vec::from_iter(index.lock().spans.extract_if(.., is_evicted));
        // Freeing a reservation resizes all shares, so it happens without the lock.
        drop(evicted);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use bytes::Bytes;
    use proptest::prelude::*;
    use thalweg_types::{BatchBuilder, Record, Run};

    use super::*;

    const SPAN_BYTES: usize = SPAN_OVERHEAD_BYTES + 4 * SPAN_RUNS;

    /// A batch whose offsets have records of these partitions, and an empty run of partition 9.
    fn batch(partitions: impl IntoIterator<Item = Partition>) -> Bytes {
        let run = |partition, records| Run { partition, records, first: 0, latest_ms: 0 };
        let runs = Vec::from_iter(partitions.into_iter().map(|partition| run(partition, 1)).chain([run(9, 0)]));
        let mut builder = BatchBuilder::with_capacity(0);
        builder.push(&Record::new("k", "")).unwrap();
        builder.finish().unwrap().with_offsets(&runs, &[]).unwrap()
    }

    fn within(memory: &Share) -> PartitionIndex {
        let mut index = PartitionIndex::default();
        index.enable(memory.clone());
        index
    }

    /// Adds a batch of partition 0 at each of these log indexes.
    fn fill(index: &mut PartitionIndex, range: Range<u64>) {
        let batch = batch([0]);
        range.for_each(|at| index.add(at, at, BatchOffsets::of(&batch).unwrap()));
    }

    proptest! {
        #[test]
        fn a_list_has_exactly_the_wanted_batches_in_whatever_order_they_were_added(
            batches in prop::collection::vec(
                (prop_oneof![9 => 1u64..4, 1 => Just(70_000u64)], prop::collection::btree_set(0u16..4, 1..3)),
                1..30,
            ),
            added in prop::collection::vec((any::<prop::sample::Index>(), 0u64..3), 0..90),
            spans_max in 1usize..40,
            wanted in prop_oneof![0u16..4, Just(9u16)],
        ) {
            // For each batch: the index after the previous batch, its own index, and its partitions.
            let mut log: Vec<(u64, u64, BTreeSet<Partition>)> = Vec::new();
            for (distance, partitions) in batches {
                let previous = log.last().map_or(0, |(_, at, _)| *at);
                log.push((previous + 1, previous + distance, partitions));
            }
            let memory = Share::new(spans_max * SPAN_BYTES);
            let mut index = within(&memory);
            for (which, later) in added {
                let (from, at, partitions) = which.get(&log);
                let batch = batch(partitions.iter().copied());
                index.add((from + later).min(*at), *at, BatchOffsets::of(&batch).unwrap());
            }
            prop_assert!(memory.used_bytes() <= memory.limit_bytes());
            let end = log[log.len() - 1].1 + 1;
            for start in log.iter().flat_map(|(from, at, _)| [*from, *at]) {
                let Some(listed) = index.list(start..end, |partition, _| partition == wanted) else { continue };
                prop_assert!(start < listed.until && listed.until <= end);
                let covered = log.iter().filter(|(_, at, _)| (start..listed.until).contains(at));
                let expected = covered.filter(|(_, _, partitions)| partitions.contains(&wanted)).map(|(_, at, _)| *at);
                prop_assert_eq!(listed.indexes, Vec::from_iter(expected));
            }
        }
    }

    #[test]
    fn a_long_list_is_continued_by_the_next_lookup() {
        let mut index = within(&Share::new(usize::MAX));
        fill(&mut index, 1..3_000);
        let mut found = Vec::new();
        let mut next = 5;
        while next < 2_500 {
            let listed = index.list(next..2_500, |_, _| true).unwrap();
            assert!(listed.indexes.len() <= LISTED_BATCHES_MAX);
            found.extend(listed.indexes);
            next = listed.until;
        }
        assert_eq!(found, Vec::from_iter(5..2_500));
    }

    #[test]
    fn trimmed_and_unused_spans_free_their_memory() {
        let memory = Share::new(4 * SPAN_BYTES);
        let (read, unread) = (Mutex::new(within(&memory)), Mutex::new(within(&memory)));
        fill(&mut read.lock(), 0..2_048);
        fill(&mut unread.lock(), 0..3_000);
        let is_known = |index: &Mutex<PartitionIndex>, at: u64| index.lock().list(at..at + 1, |_, _| true).is_some();
        assert!(!is_known(&unread, 2_048), "the share is full");

        read.lock().sweep(1, 0);
        assert!(is_known(&read, 0) && is_known(&read, 1_024));
        evict(&[&read, &unread], &memory);
        assert!(is_known(&read, 0) && !is_known(&unread, 0));
        assert_eq!(memory.used_bytes(), 2 * SPAN_BYTES);

        read.lock().sweep(2, 1_500);
        assert!(is_known(&read, 1_500));
        assert_eq!(memory.used_bytes(), SPAN_BYTES);
    }
}
