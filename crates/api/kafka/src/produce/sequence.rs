//! Decides whether a batch of an idempotent producer is the next one, or a retry. Pure.
//!
//! Kafka's sequence counts the records of a producer in a partition, and begins again after 2^31. Each part of a batch is
//! tagged with the sequence after the batch and with its number of records. So the parts that the shards remember add up to
//! that number if the batch is whole.
//!
//! Holds: a batch is refused as out of order only if a predecessor is certain to be missing. If the shards may have
//! forgotten the producer, it goes on with any sequence, as in Kafka. An open shard knows only its own parts, so a batch is
//! written without asking only if no closed shard can have a part of it. A shard's batches are newer than those of its
//! ancestors. Other shards are compared by arrival times, so a trim can still cause a refusal if their leaders' clocks differ.

use std::hash::{DefaultHasher, Hash, Hasher};

use thalweg_catalog::Stream;
use thalweg_proto::v1::{DescribeProducerResponse, ProducerBatch};
use thalweg_types::{HashRange, ShardId, UnixMillis};

use crate::failure::{Code, Result};

const COUNT_BITS: u32 = 20;
const LAP: u64 = 1 << 31;
/// How many batches of a producer a shard remembers.
pub(super) const WINDOW_BATCHES: usize = 16;
/// A producer's clock may be ahead by so much.
const CLOCK_SKEW_MS: u64 = 3_600_000;
/// Apache Kafka recognises retries for so long. A closed shard remembers its producers for longer.
const RETRIES_WITHIN_MS: u64 = 24 * 3_600_000;
/// The parts of a batch arrive at different moments, and by different clocks. So a trim can delete only some of them.
const PARTS_APART_MS: u64 = 60_000;

/// A shard that closed earlier is not asked about a batch with this timestamp. Only a late retry has to ask many shards.
pub(super) fn first_attempt_since(batch_time_ms: i64, now: UnixMillis) -> UnixMillis {
    let created = u64::try_from(batch_time_ms).map_or(now, UnixMillis).min(now);
    created.minus_ms(CLOCK_SKEW_MS).max(now.minus_ms(RETRIES_WITHIN_MS))
}

/// The place of a batch among the records of its producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Numbered {
    /// The sequence after it. It does not begin again.
    end: u64,
    count: u32,
}

impl Numbered {
    pub(super) fn at(first: u64, count: u32) -> Numbered {
        Numbered { end: first.wrapping_add(count.into()), count }
    }

    /// The batch with Kafka's sequence `first` that is nearest to the sequence `near`.
    fn near(near: u64, first: i32, count: u32) -> Numbered {
        let laps = (near + LAP / 2).saturating_sub(first as u64) / LAP;
        Numbered::at(laps * LAP + first as u64, count)
    }

    fn of(tag: u64) -> Numbered {
        Numbered { end: tag >> COUNT_BITS, count: (tag % (1 << COUNT_BITS)) as u32 }
    }

    /// The sequence of its parts in the shards.
    pub(super) fn tag(self) -> u64 {
        self.end << COUNT_BITS | u64::from(self.count)
    }

    fn first(self) -> u64 {
        self.end.wrapping_sub(self.count.into())
    }

    pub(super) fn is_followed_by(self, first: i32) -> bool {
        self.end % LAP == first as u64
    }

    pub(super) fn next(self, count: u32) -> Numbered {
        Numbered::at(self.end, count)
    }
}

/// Stands for the open shards to which a batch may go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct OpenShards(u64);

impl OpenShards {
    /// `shard` is the open shard of the partition, if the stream is a topic.
    pub(super) fn of(stream: &Stream, shard: Option<ShardId>) -> OpenShards {
        let mut hasher = DefaultHasher::new();
        stream.id.hash(&mut hasher);
        match stream.settings.partitions {
            Some(_) => shard.hash(&mut hasher),
            None => stream.shards.open().for_each(|shard| shard.id.hash(&mut hasher)),
        }
        OpenShards(hasher.finish())
    }
}

/// What a connection has seen of a producer in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Known {
    /// Its last batch, which is whole. The parents of these shards have no later one.
    Written(Numbered, OpenShards),
    /// Its last batch was a retry, and the following ones may be too.
    Repeated,
    /// The first batch that has failed since then.
    Failed(Numbered),
}

impl Known {
    pub(super) fn after_failure(before: Option<Known>, batch: Numbered) -> Known {
        match before {
            Some(Known::Failed(first)) if first.first() < batch.first() => Known::Failed(first),
            _ => Known::Failed(batch),
        }
    }
}

/// A batch that may be written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Start {
    pub(super) numbered: Numbered,
    /// The shards that have their part, each with its range and the log index of the part.
    pub(super) written: Vec<(ShardId, HashRange, u64)>,
    /// The records of these parts.
    written_records: u32,
    /// Whether a later batch is written. Then this one is whole, even if some shards have forgotten their parts.
    pub(super) has_successor: bool,
}

impl Start {
    pub(super) fn new(numbered: Numbered) -> Start {
        Start { numbered, written: Vec::new(), written_records: 0, has_successor: false }
    }

    /// Whether earlier attempts have written all records.
    pub(super) fn is_whole(&self) -> bool {
        self.has_successor || self.written_records >= self.numbered.count
    }
}

/// What the shards know of a producer in a partition.
pub(super) struct Windows {
    pub(super) shards: Vec<(ShardId, HashRange, DescribeProducerResponse)>,
    /// Shards that were not asked may have batches that arrived until then.
    pub(super) unasked_until: UnixMillis,
}

impl Windows {
    fn parts(&self) -> impl Iterator<Item = &ProducerBatch> {
        self.shards.iter().flat_map(|(.., window)| &window.batches)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.parts().next().is_none()
    }

    /// How many records the shards have of the batch with this tag.
    fn records_of(&self, tag: u64) -> u32 {
        self.parts().filter(|part| part.sequence == tag).map(|part| part.record_count).sum()
    }

    /// Whether a part of the newest batch may be forgotten although `newest`, another of its parts, is not. A shard forgets
    /// its oldest batches first, so one that remembers an earlier batch proves that its range has lost nothing.
    fn may_lack_part_of(&self, newest: &ProducerBatch) -> bool {
        let forgotten_until = |window: &DescribeProducerResponse| match window.batches.first() {
            None => window.forgotten_until_ms.max(self.unasked_until.0),
            Some(oldest) if oldest.sequence == newest.sequence => self.unasked_until.0,
            Some(_) => 0,
        };
        let mut times = self.shards.iter().map(|(.., window)| forgotten_until(window));
        times.any(|until| until > 0 && until.saturating_add(PARTS_APART_MS) >= newest.arrived_ms)
    }

    /// Whether a descendant of a shard with a part of this batch has forgotten any batch. That batch was written later,
    /// even if a wrong clock has given it an earlier arrival time.
    fn has_descendant_forgotten(&self, tag: u64) -> bool {
        let has_part = |window: &DescribeProducerResponse| window.batches.iter().any(|part| part.sequence == tag);
        let mut sealed = self.shards.iter().filter(|(.., window)| window.is_sealed && has_part(window));
        sealed.any(|(ancestor, keys, _)| {
            let mut descendants = self.shards.iter().filter(|(id, range, _)| id > ancestor && range.overlaps(keys));
            descendants.any(|(.., window)| window.forgotten_until_ms > 0)
        })
    }

    /// Where a batch stands that is in order.
    pub(super) fn start(&self, numbered: Numbered) -> Result<Start> {
        let written = self.shards.iter().filter_map(|(shard, range, window)| {
            window.batches.iter().find(|part| part.sequence == numbered.tag()).map(|part| (*shard, *range, part.index))
        });
        let has_successor = self.parts().any(|part| part.sequence > numbered.tag());
        let written_records = self.records_of(numbered.tag());
        let start = Start { numbered, written: written.collect(), written_records, has_successor };
        if has_successor && start.written.is_empty() { Err(Code::OutOfOrder.into()) } else { Ok(start) }
    }
}

/// How many records of its producer precede a batch in its log entry. `window` is what the shard remembers of the
/// producer. Returns `None` if the shard may have forgotten some of them.
pub(super) fn records_before(batch: Numbered, window: &[ProducerBatch]) -> Option<u64> {
    let index = window.iter().find(|part| part.sequence == batch.tag())?.index;
    if window.len() >= WINDOW_BATCHES && window[0].index == index {
        return None;
    }
    let earlier = window.iter().filter(|part| part.index == index && part.sequence < batch.tag());
    Some(earlier.map(|part| u64::from(part.record_count)).sum())
}

/// Decides about a batch that does not simply follow the last one of its connection.
pub(super) fn judge(first: i32, count: u32, known: Option<Known>, windows: &Windows) -> Result<Start> {
    // Clients get this for each batch behind one that has failed, and send them again.
    let out_of_order = || Err(Code::OutOfOrder.into());
    let newest = windows.parts().max_by_key(|part| (part.sequence, !part.arrived_ms));
    let last = newest.map(|part| Numbered::of(part.sequence));
    let start = windows.start(Numbered::near(last.map_or(0, |last| last.end), first, count))?;
    let first = start.numbered.first();
    let has_overtaken = matches!(known, Some(Known::Failed(failed)) if failed.first() < first);
    let Some((newest, last)) = newest.zip(last) else { return if has_overtaken { out_of_order() } else { Ok(start) } };
    let records = windows.records_of(newest.sequence);
    let forgotten =
        windows.shards.iter().map(|(.., window)| window.forgotten_until_ms).fold(windows.unasked_until.0, u64::max);
    let follows = first == last.end && records == last.count;
    let may_be_forgotten = forgotten >= newest.arrived_ms
        || windows.has_descendant_forgotten(newest.sequence)
        || first == last.end && windows.may_lack_part_of(newest);
    let may_follow = first >= last.end && may_be_forgotten && !has_overtaken;
    if !start.written.is_empty() || follows || may_follow { Ok(start) } else { out_of_order() }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Each shard has parts of the form (first sequence, records of the batch, records of the part).
    fn windows(shards: &[&[(u64, u32, u32)]], forgotten_until_ms: u64) -> Windows {
        let part = |(first, count, record_count): &(u64, u32, u32)| ProducerBatch {
            sequence: Numbered::at(*first, *count).tag(),
            index: 9,
            record_count: *record_count,
            arrived_ms: 100,
        };
        let shard = |(id, parts): (u32, &&[(u64, u32, u32)])| {
            (
                ShardId(id),
                HashRange::FULL,
                DescribeProducerResponse {
                    batches: parts.iter().map(part).collect(),
                    forgotten_until_ms,
                    is_sealed: false,
                },
            )
        };
        Windows { shards: (0..).zip(shards).map(shard).collect(), unasked_until: UnixMillis(0) }
    }

    fn holders(first: i32, known: Option<Known>, windows: &Windows) -> Option<Vec<u32>> {
        judge(first, 5, known, windows).ok().map(|start| start.written.iter().map(|(shard, ..)| shard.0).collect())
    }

    #[test]
    fn a_late_retry_asks_the_shards_that_closed_since_its_creation_for_up_to_a_day() {
        const HOUR: i64 = 3_600_000;
        let since = |hour| first_attempt_since(hour * HOUR, UnixMillis(100 * HOUR as u64)).0 as i64 / HOUR;
        assert_eq!([500, 100, 90, 1, -1].map(since), [99, 99, 89, 76, 99]);
    }

    #[test]
    fn a_batch_waits_until_all_parts_of_its_predecessor_are_written() {
        let half = windows(&[&[(0, 5, 5)], &[(5, 5, 2)]], 0);
        assert_eq!(holders(10, None, &half), None);
        assert_eq!(holders(5, None, &half), Some(vec![1]), "the retry writes the other part");
        let whole = windows(&[&[(0, 5, 5), (5, 5, 3)], &[(5, 5, 2)]], 0);
        assert_eq!(holders(10, None, &whole), Some(vec![]));
        assert_eq!(holders(0, None, &whole), Some(vec![0]));
        assert_eq!([holders(15, None, &whole), holders(3, None, &whole)], [None, None]);
    }

    #[test]
    fn a_producer_that_may_be_forgotten_goes_on_unless_its_connection_has_seen_a_failure() {
        let failed = Some(Known::after_failure(None, Numbered::at(10, 5)));
        for forgetful in [windows(&[&[]], 0), windows(&[&[(0, 5, 2)]], 100)] {
            assert_eq!(holders(15, None, &forgetful), Some(vec![]));
            assert_eq!(holders(15, failed, &forgetful), None);
            assert_eq!(holders(10, Some(Known::after_failure(failed, Numbered::at(15, 5))), &forgetful), Some(vec![]));
        }
    }

    #[test]
    fn a_batch_may_follow_one_of_which_a_trim_has_deleted_the_earlier_part() {
        let mut half = windows(&[&[(0, 5, 2)], &[]], 99);
        assert_eq!(holders(5, None, &half), Some(vec![]));
        half.shards[0].2.batches[0].arrived_ms += PARTS_APART_MS;
        assert_eq!(holders(5, None, &half), None, "no part can be that much older");
    }

    #[test]
    fn a_recent_trim_does_not_excuse_a_predecessor_that_it_cannot_have_deleted() {
        let recently_trimmed = |shards| Windows { unasked_until: UnixMillis(99), ..windows(shards, 99) };
        assert_eq!(holders(10, None, &recently_trimmed(&[&[(0, 5, 5)], &[]])), None, "a whole batch is missing");
        let half = recently_trimmed(&[&[(0, 5, 3), (5, 5, 2)], &[(0, 5, 2)]]);
        assert_eq!(holders(10, None, &half), None, "the second shard remembers an earlier batch");
    }

    #[test]
    fn a_batch_may_follow_one_that_a_child_has_trimmed_although_the_clock_of_the_parent_was_ahead() {
        // The parent's batch has the arrival time 100, and the child has forgotten its batches until 50.
        let mut lineage = windows(&[&[(0, 5, 5)], &[]], 50);
        lineage.shards[0].2.is_sealed = true;
        assert_eq!(holders(10, None, &lineage), Some(vec![]));
        assert_eq!(holders(0, None, &lineage), Some(vec![0]), "a retry is still recognised");
        assert_eq!(holders(10, Some(Known::Failed(Numbered::at(5, 5))), &lineage), None, "its predecessor has failed");

        lineage.shards[1].2.forgotten_until_ms = 0;
        assert_eq!(holders(10, None, &lineage), None, "only the parent has forgotten batches");

        lineage.shards[1].2.forgotten_until_ms = 50;
        for (shard, range) in lineage.shards.iter_mut().zip(HashRange::tile(2)) {
            shard.1 = range;
        }
        assert_eq!(holders(10, None, &lineage), None, "the second shard is not a descendant");
    }

    #[test]
    fn a_batch_with_a_successor_is_not_written_again_where_it_is_forgotten() {
        let later = windows(&[&[(0, 5, 2)], &[(80, 5, 5)]], 0);
        assert!(later.start(Numbered::at(0, 5)).unwrap().has_successor);
        assert_eq!(later.start(Numbered::at(5, 5)), Err(Code::OutOfOrder.into()));
        assert!(!later.start(Numbered::at(80, 5)).unwrap().has_successor);
    }

    /// A node that takes the stream for a topic writes one part, and a node that does not yet would divide it by key.
    #[test]
    fn a_batch_is_whole_when_its_records_are_written_however_they_were_divided() {
        let is_whole = |shards: &[&[(u64, u32, u32)]]| windows(shards, 0).start(Numbered::at(0, 5)).unwrap().is_whole();
        assert!(is_whole(&[&[(0, 5, 5)], &[]]) && is_whole(&[&[(0, 5, 2)], &[(0, 5, 3)]]));
        assert!(!is_whole(&[&[(0, 5, 2)], &[]]) && !is_whole(&[&[], &[]]));
    }

    #[test]
    fn a_merged_batch_follows_the_earlier_records_of_its_entry() {
        let batch = |nth: u64| Numbered::at(nth * 5, 5);
        // Three batches share each entry.
        let part =
            |nth: u64| ProducerBatch { sequence: batch(nth).tag(), index: nth / 3, record_count: 5, arrived_ms: 1 };
        let window = Vec::from_iter((0..6).map(part));
        let before = [0, 2, 3, 4, 6].map(|nth| records_before(batch(nth), &window));
        assert_eq!(before, [Some(0), Some(10), Some(0), Some(5), None]);
        let full = Vec::from_iter((1..=WINDOW_BATCHES as u64).map(part));
        assert_eq!([2, 5].map(|nth| records_before(batch(nth), &full)), [None, Some(10)]);
    }

    proptest! {
        #[test]
        fn tags_keep_rising_when_the_sequence_begins_again(laps in 1u64..4, before in 0u64..12) {
            let last = Numbered::at(laps * LAP - before, 5);
            let (shards, first) = (windows(&[&[(last.first(), 5, 5)]], 0), (last.end % LAP) as i32);
            prop_assert!(last.is_followed_by(first));
            prop_assert_eq!(judge(first, 5, None, &shards), Ok(Start::new(last.next(5))));
            prop_assert_eq!(holders((last.first() % LAP) as i32, None, &shards), Some(vec![0]));
        }
    }
}
