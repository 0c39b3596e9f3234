//! Decides whether a batch of an idempotent producer is the next one, or a retry. Pure.
//!
//! Kafka's sequence counts the records of a producer in a partition, and begins again after 2^31. Each part of a batch is
//! tagged with the sequence after the batch and with its number of records. So the parts that the shards remember add up to
//! that number if the batch is whole.
//!
//! Holds: a batch is refused as out of order only if a predecessor is certain to be missing. If the shards may have
//! forgotten the producer, it goes on with any sequence, as in Kafka.

use thalweg_proto::v1::{DescribeProducerResponse, ProducerBatch};
use thalweg_types::{HashRange, ShardId, UnixMillis};

use crate::failure::{Code, Result};

const COUNT_BITS: u32 = 20;
const LAP: u64 = 1 << 31;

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

/// What a connection has seen of a producer in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Known {
    /// Its last batch, which is whole.
    Written(Numbered),
    /// The first batch that has failed since then.
    Failed(Numbered),
}

impl Known {
    pub(super) fn after(before: Option<Known>, batch: Numbered, is_written: bool) -> Known {
        match before {
            _ if is_written => Known::Written(batch),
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
}

impl Start {
    pub(super) fn new(numbered: Numbered) -> Start {
        Start { numbered, written: Vec::new() }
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

    /// Where a batch stands that is in order.
    pub(super) fn start(&self, numbered: Numbered) -> Start {
        let written = self.shards.iter().filter_map(|(shard, range, window)| {
            window.batches.iter().find(|part| part.sequence == numbered.tag()).map(|part| (*shard, *range, part.index))
        });
        Start { numbered, written: written.collect() }
    }
}

/// Decides about a batch that does not simply follow the last one of its connection.
pub(super) fn judge(first: i32, count: u32, known: Option<Known>, windows: &Windows) -> Result<Start> {
    // Clients get this for each batch behind one that has failed, and send them again.
    let out_of_order = || Err(Code::OutOfOrder.into());
    let newest = windows.parts().max_by_key(|part| (part.sequence, !part.arrived_ms));
    let last = newest.map(|part| Numbered::of(part.sequence));
    let start = windows.start(Numbered::near(last.map_or(0, |last| last.end), first, count));
    let first = start.numbered.first();
    let has_overtaken = matches!(known, Some(Known::Failed(failed)) if failed.first() < first);
    let Some((newest, last)) = newest.zip(last) else { return if has_overtaken { out_of_order() } else { Ok(start) } };
    let records: u32 =
        windows.parts().filter(|part| part.sequence == newest.sequence).map(|part| part.record_count).sum();
    let forgotten =
        windows.shards.iter().map(|(.., window)| window.forgotten_until_ms).fold(windows.unasked_until.0, u64::max);
    let follows = first == last.end && records == last.count;
    let may_follow = first >= last.end && forgotten >= newest.arrived_ms && !has_overtaken;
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
                DescribeProducerResponse { batches: parts.iter().map(part).collect(), forgotten_until_ms },
            )
        };
        Windows { shards: (0..).zip(shards).map(shard).collect(), unasked_until: UnixMillis(0) }
    }

    fn holders(first: i32, known: Option<Known>, windows: &Windows) -> Option<Vec<u32>> {
        judge(first, 5, known, windows).ok().map(|start| start.written.iter().map(|(shard, ..)| shard.0).collect())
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
        let failed = Some(Known::after(None, Numbered::at(10, 5), false));
        for forgetful in [windows(&[&[]], 0), windows(&[&[(0, 5, 2)]], 100)] {
            assert_eq!(holders(15, None, &forgetful), Some(vec![]));
            assert_eq!(holders(15, failed, &forgetful), None);
            assert_eq!(holders(10, Some(Known::after(failed, Numbered::at(15, 5), false)), &forgetful), Some(vec![]));
        }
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
