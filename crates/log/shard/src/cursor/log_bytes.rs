//! How many bytes of batches, before compression, follow an index of a shard's log, for the lag of consumer groups.
//!
//! ```text
//!   ├── sampled ──┼── counted by the leader since the first question ──┤ newest batch
//!   └ span │ span ┴ span │ span │ span                               end
//! ```
//! The log has no sums of its sizes. The first time that a group is behind, some pages of what it has to read are read,
//! and their average stands for the rest. From then on the leader's own count of what is written is exact, and within a
//! span all entries count alike.
//!
//! Holds: nothing is kept for a shard that no group reads, and nothing is read twice in a term.

use std::collections::VecDeque;

use thalweg_types::compression::uncompressed_len;
use thalweg_types::is_base;

use crate::replica::Replica;

/// Most spans. Neighbours are joined beyond this, so that the oldest become the longest.
const SPANS_MAX: usize = 256;
/// Pages that are read of a part of the log.
const SAMPLES: u64 = 16;
const SAMPLE_BYTES: usize = 64 * 1024;

/// Consecutive entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Span {
    /// Index of the last one.
    last: u64,
    bytes: u64,
}

/// What one leader knows of the sizes in its log.
#[derive(Debug)]
pub(crate) struct LogBytes {
    term: u64,
    /// What the leader had written in its term when the last span ended.
    written: u64,
    /// The index before the first span.
    before: u64,
    spans: VecDeque<Span>,
}

impl LogBytes {
    fn new(term: u64, written: u64, last: u64) -> LogBytes {
        LogBytes { term, written, before: last, spans: VecDeque::new() }
    }

    fn end(&self) -> u64 {
        self.spans.back().map_or(self.before, |span| span.last)
    }

    /// Adds what was written since the last call, up to the batch at `last`.
    fn extend(&mut self, last: u64, written: u64) {
        if last > self.end() {
            self.spans.push_back(Span { last, bytes: written.saturating_sub(self.written) });
            self.written = written;
        }
        if self.spans.len() > SPANS_MAX {
            let spans: Vec<Span> = self.spans.drain(..).collect();
            let joined =
                |pair: &[Span]| Span { last: pair[pair.len() - 1].last, bytes: pair.iter().map(|s| s.bytes).sum() };
            self.spans = spans.chunks(2).map(joined).collect();
        }
    }

    /// Adds older entries: those after `before`.
    fn prepend(&mut self, before: u64, spans: Vec<Span>) {
        let is_next = spans.last().is_some_and(|span| span.last == self.before);
        if is_next {
            spans.into_iter().rev().for_each(|span| self.spans.push_front(span));
            self.before = before;
        }
    }

    /// The bytes of all entries after `index`.
    fn after(&self, index: u64) -> u64 {
        let (mut first, mut bytes) = (self.before, 0);
        for span in &self.spans {
            let (entries, left) = (span.last - first, span.last.saturating_sub(index.max(first)));
            bytes += (u128::from(span.bytes) * u128::from(left) / u128::from(entries.max(1))) as u64;
            first = span.last;
        }
        bytes
    }
}

impl Replica {
    /// About how many bytes of batches follow `index`, if this replica leads.
    pub(crate) async fn bytes_after(&self, index: u64) -> u64 {
        let (term, written) = (self.status().term, self.written_bytes());
        let (last, horizon) = self.state().with(|state| (state.last().map_or(0, |last| last.index), state.horizon()));
        let index = index.max(horizon.saturating_sub(1));
        let known_from = self.with_log_bytes(|known| {
            if known.as_ref().is_none_or(|known| known.term != term) {
                *known = Some(Box::new(LogBytes::new(term, written, last)));
            }
            let known = known.as_mut().expect("set above");
            known.extend(last, written);
            known.before
        });
        let sampled = if index < known_from { self.sample(index, known_from).await } else { Vec::new() };
        self.with_log_bytes(|known| {
            known.as_mut().map_or(0, |known| {
                known.prepend(index, sampled);
                known.after(index)
            })
        })
    }

    fn with_log_bytes<T>(&self, change: impl FnOnce(&mut Option<Box<LogBytes>>) -> T) -> T {
        change(&mut self.cursor_keeper().log_bytes.lock())
    }

    /// Reads some of the entries after `before`, up to and including `last`.
    async fn sample(&self, before: u64, last: u64) -> Vec<Span> {
        let (all, mut first, mut spans) = (last - before, before + 1, Vec::new());
        for part in 1..=SAMPLES.min(all) {
            let end = before + (u128::from(all) * u128::from(part) / u128::from(SAMPLES.min(all))) as u64;
            let entries = end + 1 - first;
            let (read, next_index) = self.read_sample(first, end).await;
            let entries_read = next_index.min(end + 1).saturating_sub(first).max(1);
            spans.push(Span { last: end, bytes: read * entries / entries_read });
            first = end + 1;
        }
        spans
    }

    /// The bytes of one page from `first` up to `last`, and where the page ends. One that cannot be read counts as empty.
    async fn read_sample(&self, first: u64, last: u64) -> (u64, u64) {
        if self.is_cold_from(first) {
            let page = self.glance_from(first, SAMPLE_BYTES).await.unwrap_or_default();
            let in_part = page.entries.iter().filter(|entry| entry.facts.index <= last);
            return (in_part.map(|entry| uncompressed_len(&entry.batch) as u64).sum(), page.next_index);
        }
        // A page of the log is bounded by its stored size, so it is a larger sample of compressed batches.
        let page = self.group().read(first, SAMPLE_BYTES).await.unwrap_or_default();
        let in_part = page.entries.iter().filter(|entry| entry.index <= last && !is_base(&entry.payload.body));
        (in_part.map(|entry| uncompressed_len(&entry.payload.body) as u64).sum(), page.next_index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_follows_an_index_is_the_sum_of_the_spans_and_a_part_of_one() {
        let mut known = LogBytes::new(1, 500, 100);
        assert_eq!((known.after(100), known.after(7)), (0, 0), "nothing is known of older entries");
        known.extend(110, 1_500);
        known.extend(110, 1_500);
        known.extend(120, 1_600);
        assert_eq!((known.after(100), known.after(105), known.after(110), known.after(120)), (1_100, 600, 100, 0));
        known.prepend(90, vec![Span { last: 95, bytes: 50 }, Span { last: 100, bytes: 10 }]);
        assert_eq!((known.after(90), known.after(95)), (1_160, 1_110));
        known.prepend(80, vec![Span { last: 85, bytes: 7 }]);
        assert_eq!(known.after(80), 1_160, "another question has added them meanwhile");
    }

    #[test]
    fn a_long_history_takes_little_memory_and_its_newest_part_stays_exact() {
        let mut known = LogBytes::new(1, 0, 0);
        (1..=10_000).for_each(|index| known.extend(index, index * 10));
        assert!(known.spans.len() <= SPANS_MAX);
        assert_eq!((known.after(0), known.after(9_990), known.after(4_000)), (100_000, 100, 60_000));
    }
}
