//! The bytes of a replica's batches, in a bounded number of spans. Pure: no clock, no I/O.
//!
//! ```text
//!   trimmed ░░░░│ span │ span │ span │·│·│·│ newest batch
//! ```
//! Each batch begins as a span of its own, and neighbours are joined when there are too many. A trim inside a span leaves
//! an estimate of its rest. If that matters for the sum, the leader reads the span from the log again.
//!
//! Holds: when nothing is left to count, the sum is wrong by a sixteenth at most, and exact if nothing was trimmed. The
//! ledger is no part of the replicated state, so those of two replicas may differ.

use std::ops::Range;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use thalweg_catalog::ByteSpan;
use thalweg_types::UnixMillis;

use super::ShardBytes;
use crate::command::EntryFacts;

const SPANS_MAX: usize = 63;
/// Joined spans have at most this fraction of all bytes. About twice as many spans are left at most.
const JOINED_FRACTION: u64 = 24;
/// The oldest span is read again if its doubt exceeds this fraction of all bytes.
const DOUBT_FRACTION: u64 = 16;
/// The doubt of a span that has to be read. Its bytes are a guess, or 0 if there is none.
const UNREAD: u64 = u64::MAX;
/// The first byte of a checkpoint with a ledger. It is no version of the shard's own state.
const SAVED_WITH_LEDGER: u8 = 0x82;

/// The entries after the previous span.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Span {
    /// The index of its last batch.
    last: u64,
    /// No batch of it arrived earlier.
    since: UnixMillis,
    bytes: u64,
    /// By how much `bytes` may be wrong after a trim inside the span; 0 for a single batch.
    doubt: u64,
}

impl Span {
    fn of_batch(facts: EntryFacts, bytes: u64) -> Span {
        Span { last: facts.index, since: facts.arrived, bytes, doubt: 0 }
    }

    fn bytes_max(self) -> u64 {
        self.bytes.max(self.doubt)
    }
}

/// The sizes of the retained batches.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Ledger {
    /// The index before the first span.
    trimmed: u64,
    spans: Vec<Span>,
}

impl Ledger {
    /// The ledger of a log whose batches after `trimmed`, up to `last`, have unknown sizes.
    pub(crate) fn unread(trimmed: u64, last: u64) -> Ledger {
        let span = Span { last, since: UnixMillis(0), bytes: 0, doubt: UNREAD };
        Ledger { trimmed, spans: (last > trimmed).then_some(span).into_iter().collect() }
    }

    pub(crate) fn size(&self) -> ShardBytes {
        let is_partial = self.spans.iter().any(|span| span.doubt == UNREAD && span.bytes == 0);
        ShardBytes { bytes: self.bytes(), is_partial }
    }

    fn bytes(&self) -> u64 {
        self.spans.iter().map(|span| span.bytes).sum()
    }

    /// The spans without guesses, by which no record may be dropped.
    pub(crate) fn byte_spans(&self) -> Vec<ByteSpan> {
        let known = |span: &Span| if span.doubt > span.bytes { 0 } else { span.bytes };
        self.spans.iter().map(|span| ByteSpan { since: span.since, bytes: known(span) }).collect()
    }

    pub(crate) fn append(&mut self, facts: EntryFacts, bytes: u64) {
        self.spans.push(Span::of_batch(facts, bytes));
        self.join();
    }

    /// Removes the batches up to and including `last`.
    pub(crate) fn trim(&mut self, last: EntryFacts) {
        if last.index <= self.trimmed {
            return;
        }
        let whole = self.spans.partition_point(|span| span.last <= last.index);
        let before = self.index_before(whole);
        self.spans.drain(..whole);
        self.trimmed = last.index;
        if let Some(cut) = self.spans.first_mut() {
            let left = u128::from(cut.bytes) * u128::from(cut.last - last.index) / u128::from(cut.last - before);
            cut.bytes = left as u64;
            cut.since = cut.since.max(last.arrived);
        }
    }

    /// The index from which the log has to be read for [`Self::counted`].
    pub(crate) fn next_to_count(&self) -> Option<u64> {
        self.span_to_count().map(|place| self.index_before(place) + 1)
    }

    /// Takes all batches in a range of the log. Does nothing if a trim or another count came first.
    pub(crate) fn counted(&mut self, read: Range<u64>, batches: impl Iterator<Item = (EntryFacts, u64)>) {
        let Some(place) = self.span_to_count().filter(|place| self.index_before(*place) + 1 == read.start) else {
            return;
        };
        let old = self.spans[place];
        let within = batches.filter(|(facts, _)| facts.index <= old.last);
        let mut spans: Vec<Span> = within.map(|(facts, bytes)| Span::of_batch(facts, bytes)).collect();
        if read.end <= old.last {
            if spans.is_empty() {
                spans.push(Span { last: read.end - 1, since: old.since, bytes: 0, doubt: 0 });
            }
            let bytes = old.bytes.saturating_sub(spans.iter().map(|span| span.bytes).sum());
            spans.push(Span { bytes, doubt: UNREAD, ..old });
        }
        self.spans.splice(place..=place, spans);
        self.join();
        self.spans.shrink_to(SPANS_MAX + 1);
    }

    fn span_to_count(&self) -> Option<usize> {
        let is_coarse = self.spans.first()?.doubt > self.bytes() / DOUBT_FRACTION;
        self.spans.iter().position(|span| span.doubt == UNREAD).or(is_coarse.then_some(0))
    }

    fn index_before(&self, place: usize) -> u64 {
        place.checked_sub(1).map_or(self.trimmed, |previous| self.spans[previous].last)
    }

    fn join(&mut self) {
        if self.spans.len() <= SPANS_MAX {
            return;
        }
        let joined_max = self.bytes() / JOINED_FRACTION;
        self.spans.dedup_by(|next, span| {
            let doubt = span.bytes_max().saturating_add(next.bytes_max());
            if doubt <= joined_max {
                *span = Span { last: next.last, since: span.since, bytes: span.bytes + next.bytes, doubt };
            }
            doubt <= joined_max
        });
    }

    /// A checkpoint together with the ledger, if that has any spans. Little endian:
    ///
    /// ```text
    /// 0x82 │ trimmed u64 │ count u64: [last u64 │ since u64 │ bytes u64 │ doubt u64] … │ the rest of the checkpoint
    /// ```
    pub(crate) fn save_with(&self, rest: Bytes) -> Bytes {
        if self.spans.is_empty() {
            return rest;
        }
        let mut to = BytesMut::with_capacity(17 + size_of_val(&self.spans[..]) + rest.len());
        to.put_u8(SAVED_WITH_LEDGER);
        let spans = self.spans.iter().flat_map(|span| [span.last, span.since.0, span.bytes, span.doubt]);
        [self.trimmed, self.spans.len() as u64].into_iter().chain(spans).for_each(|number| to.put_u64_le(number));
        to.put_slice(&rest);
        to.freeze()
    }

    /// The ledger in the result of [`Self::save_with`], and the rest of the checkpoint.
    pub(crate) fn split(saved: &[u8]) -> Result<(Option<Ledger>, &[u8]), String> {
        let Some((&SAVED_WITH_LEDGER, mut rest)) = saved.split_first() else { return Ok((None, saved)) };
        let mut number = || rest.try_get_u64_le().map_err(|_| "the saved sizes of a shard are truncated".to_owned());
        let mut ledger = Ledger { trimmed: number()?, spans: Vec::new() };
        for _ in 0..number()? {
            ledger.spans.push(Span {
                last: number()?,
                since: UnixMillis(number()?),
                bytes: number()?,
                doubt: number()?,
            });
        }
        Ok((Some(ledger), rest))
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::sample::Index;

    use super::*;

    type Batch = (EntryFacts, u64);

    /// Batches of very different sizes, with other entries between them.
    fn log() -> impl Strategy<Value = Vec<Batch>> {
        vec((1..50u64, prop_oneof![9 => 40..100u64, 1 => 40..1_000_000u64]), 1..300).prop_map(|steps| {
            let batch = |index: &mut u64, (gap, bytes): (u64, u64)| {
                *index += gap;
                Some((EntryFacts { index: *index, arrived: UnixMillis(*index), record_count: 1 }, bytes))
            };
            steps.into_iter().scan(0, batch).collect()
        })
    }

    fn count(ledger: &mut Ledger, log: &[Batch]) {
        while let Some(from) = ledger.next_to_count() {
            let read = from..from + 90;
            ledger.counted(read.clone(), log.iter().copied().filter(|(facts, _)| read.contains(&facts.index)));
        }
    }

    fn sum(log: &[Batch]) -> u64 {
        log.iter().map(|(_, bytes)| bytes).sum()
    }

    proptest! {
        #[test]
        fn the_sum_is_exact_until_a_trim_and_within_a_sixteenth_after_it(log in log(), trims: [Index; 3]) {
            let mut ledger = Ledger::default();
            log.iter().for_each(|(facts, bytes)| ledger.append(*facts, *bytes));
            prop_assert_eq!((ledger.bytes(), ledger.next_to_count()), (sum(&log), None));
            let mut first = 0;
            for place in trims.map(|trim| trim.index(log.len())) {
                first = first.max(place + 1);
                ledger.trim(log[place].0);
                count(&mut ledger, &log);
                prop_assert!(ledger.bytes().abs_diff(sum(&log[first..])) <= ledger.bytes() / 16);
                prop_assert!(ledger.spans.len() <= SPANS_MAX);
            }
        }

        #[test]
        fn a_log_without_a_ledger_is_counted_exactly_and_the_count_is_saved(log in log()) {
            let mut ledger = Ledger::unread(0, log[log.len() - 1].0.index);
            prop_assert!(ledger.size().is_partial);
            count(&mut ledger, &log);
            prop_assert_eq!(ledger.size(), ShardBytes { bytes: sum(&log), is_partial: false });
            let saved = ledger.save_with(Bytes::from_static(b"rest"));
            prop_assert_eq!(Ledger::split(&saved), Ok((Some(ledger), &b"rest"[..])));
            prop_assert!(Ledger::split(&saved[..saved.len() - 5]).is_err());
        }
    }
}
