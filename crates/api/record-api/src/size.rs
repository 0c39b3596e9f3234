//! How large a request may be, and how large it should be. Pure.
//!
//! A request becomes one batch a shard, and consensus costs by batch and not by byte. So a stream with many shards takes
//! records faster in larger requests. Only the node knows the shards, so it advises its clients.
//!
//! Holds: every node of the cluster accepts a request of the advised size, and its records fit into one batch.

use std::time::Duration;

use thalweg_catalog::{FeatureLevel, ShardLimits};
use thalweg_proto::v1::PutSize;
use thalweg_types::limits::RECORD_BYTES_MAX;

/// What client libraries send without advice.
const USUAL: PutSize = PutSize { records: 2_000, bytes: 4 * 1024 * 1024 };
/// The smallest advice. A quota charges at least 1 KiB per request.
const REDUCED_BYTES_MIN: u32 = 2 * 1024;
/// Leaves room in a batch for the frames of its records.
const LARGEST: PutSize = PutSize { records: 10_000, bytes: 8 * 1024 * 1024 };
/// Larger batches save little, and a member of a consumer group gets them unopened only up to 1 MiB.
const FOR_A_SHARD: PutSize = PutSize { records: 500, bytes: 512 * 1024 };
/// A node advises larger requests only if it has room for so many of the largest.
const REQUESTS_IN_ROOM: usize = 16;
/// A second's bytes of a fast call. Its largest request takes 4 s, and client libraries leave a node after 10 s of silence.
const FAST_BYTES: f64 = 2.0 * 1024.0 * 1024.0;

/// Why a request with so many records and bytes is refused, if it is.
pub(crate) fn refusal(records: usize, bytes: usize) -> Option<String> {
    let bytes_max = if records <= USUAL.records as usize { RECORD_BYTES_MAX } else { LARGEST.bytes as usize };
    if !(1..=LARGEST.records as usize).contains(&records) {
        Some(format!("the request has {records} records; it must have 1 to {}", LARGEST.records))
    } else if bytes > bytes_max && records > 1 {
        Some(format!(
            "the request contains {bytes} bytes of records, which exceeds the maximum of {bytes_max}: send fewer \
             records per request"
        ))
    } else {
        None
    }
}

/// The size of requests for a stream, if it is above the usual one. `room_bytes` is that of this node.
pub(crate) fn advice(shards: usize, limits: ShardLimits, level: FeatureLevel, room_bytes: usize) -> Option<PutSize> {
    // A throttled shard would take so long for a large batch that the client gives up on the node.
    let is_throttled = limits.write_bytes_per_second.is_some() || limits.write_records_per_second.is_some();
    let has_room = room_bytes >= REQUESTS_IN_ROOM * LARGEST.bytes as usize;
    let shards = u32::try_from(shards).unwrap_or(u32::MAX);
    let size = PutSize {
        records: shards.saturating_mul(FOR_A_SHARD.records).clamp(USUAL.records, LARGEST.records),
        bytes: shards.saturating_mul(FOR_A_SHARD.bytes).clamp(USUAL.bytes, LARGEST.bytes),
    };
    (level >= FeatureLevel::LARGE_REQUESTS && has_room && !is_throttled && size != USUAL).then_some(size)
}

/// The size of requests under a quota, if `bytes` is below the usual size. After a larger request the next one would wait
/// so long that the client gives up on the node.
pub(crate) fn reduced(bytes: usize) -> Option<PutSize> {
    let bytes = u32::try_from(bytes).ok()?.max(REDUCED_BYTES_MIN);
    Some(PutSize { bytes, ..USUAL }).filter(is_reduced)
}

pub(crate) fn is_reduced(size: &PutSize) -> bool {
    size.bytes < USUAL.bytes
}

/// Whether a call brings its requests fast enough for larger ones. A slow network or cluster must get small ones.
#[derive(Default)]
pub(crate) struct Pace {
    /// The bytes by which the call is ahead of a fast one. Bounded, so that a call that slows down is soon noticed.
    lead: f64,
}

impl Pace {
    /// Notes a request that has come so long after the one before.
    pub(crate) fn is_fast_with(&mut self, bytes: usize, after: Duration) -> bool {
        self.lead = (self.lead + bytes as f64 - FAST_BYTES * after.as_secs_f64()).clamp(0.0, 2.0 * FAST_BYTES);
        self.lead >= FAST_BYTES
    }
}

#[cfg(test)]
mod tests {
    use thalweg_types::{BatchBuilder, HashKey, Record};

    use super::*;

    const ROOM_BYTES: usize = 256 * 1024 * 1024;

    const MIB: u32 = 1024 * 1024;

    #[test]
    fn the_advice_grows_with_the_shards_up_to_what_is_accepted() {
        let advised = |shards| advice(shards, ShardLimits::NONE, FeatureLevel::CURRENT, ROOM_BYTES);
        assert_eq!(advised(4), None);
        assert_eq!(advised(6), Some(PutSize { records: 3_000, bytes: 4 * MIB }));
        assert_eq!(advised(16), Some(PutSize { records: 8_000, bytes: 8 * MIB }));
        for size in (0..=10_000).filter_map(advised) {
            assert_eq!(refusal(size.records as usize, size.bytes as usize), None);
        }
    }

    #[test]
    fn there_is_no_advice_beside_an_older_node_for_a_throttled_stream_or_from_a_small_node() {
        assert_eq!(advice(16, ShardLimits::NONE, FeatureLevel::NAMED_PEERS, ROOM_BYTES), None);
        assert_eq!(advice(16, ShardLimits::KINESIS, FeatureLevel::CURRENT, ROOM_BYTES), None);
        assert_eq!(advice(16, ShardLimits::NONE, FeatureLevel::CURRENT, 64 * MIB as usize), None);
    }

    #[test]
    fn a_call_is_fast_while_it_keeps_bringing_much_in_little_time() {
        let mut pace = Pace::default();
        let mut after = |mib: usize, ms| pace.is_fast_with(mib * MIB as usize, Duration::from_millis(ms));
        assert!(!after(1, 0), "one burst may come from a buffer");
        assert!(!(0..100).any(|_| after(4, 3_000)));
        assert!((0..100).all(|_| after(4, 100)));
        assert!(after(0, 500), "a short pause changes nothing");
        assert!(!after(8, 6_000));
    }

    #[test]
    fn the_largest_requests_fit_into_one_batch() {
        for (records, bytes) in [(2_000, RECORD_BYTES_MAX), (10_000, 8 * MIB as usize)] {
            assert_eq!(refusal(records, bytes), None);
            assert!(refusal(records + 1, bytes).is_some() && refusal(records, bytes + 1).is_some());
            let data = vec![0; bytes / records];
            let record = Record { explicit_hash_key: Some(HashKey::MIN), ..Record::new("k", data) };
            let mut batch = BatchBuilder::with_capacity(0);
            (0..records).for_each(|_| batch.push(&record).unwrap());
        }
    }
}
