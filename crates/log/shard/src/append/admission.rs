//! Checks a batch against the rules of its shard, before anything else happens to it. Pure.
//!
//! Hashing every key again would cost more than the append. So for hashed keys, the range in the batch's
//! header is trusted, which the checksum covers. Explicit hash keys are compared one by one.

use thalweg_catalog::ReplicaSpec;
use thalweg_types::{BatchError, BatchOffsets, HashKey, HashRange, RecordBatch};

use super::AppendError;

/// Whether the shard takes the batch, judged by the batch alone.
pub(crate) fn admit(batch: &RecordBatch, spec: &ReplicaSpec) -> Result<(), AppendError> {
    if spec.stream.is_internal() {
        return Err(AppendError::Internal);
    }
    if BatchOffsets::of(batch.bytes())?.runs().len() > 0 {
        return Err(BatchError::Malformed("it contains offsets, which only a shard can assign").into());
    }
    let wrong = |keys| AppendError::WrongShard { keys, range: spec.range };
    if !spec.range.covers(&batch.hash_range()) {
        return Err(wrong(batch.hash_range()));
    }
    if let Some(key) = explicit_key_outside(batch, &spec.range) {
        return Err(wrong(HashRange::new(key, key).expect("one key is a range")));
    }
    let (bytes, limit) = (batch.largest_record_bytes(), spec.record_bytes_max as usize);
    if bytes > limit { Err(AppendError::RecordTooLarge { bytes, limit }) } else { Ok(()) }
}

fn explicit_key_outside(batch: &RecordBatch, range: &HashRange) -> Option<HashKey> {
    if *range == HashRange::FULL {
        return None;
    }
    batch.refs().filter_map(|record| record.explicit_hash_key).find(|key| !range.contains(*key))
}

#[cfg(test)]
mod tests {
    use thalweg_types::{BatchBuilder, Record, StreamName};

    use super::*;
    use crate::testing::spec;

    fn refusal(record: Record, change: impl FnOnce(&mut ReplicaSpec)) -> String {
        let mut builder = BatchBuilder::with_capacity(0);
        builder.push(&record).unwrap();
        let mut spec = spec(1);
        change(&mut spec);
        match admit(&builder.finish().unwrap(), &spec) {
            Ok(()) => "taken".to_owned(),
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn a_batch_within_range_and_limit_is_taken() {
        assert_eq!(refusal(Record::new("a", "data"), |_| {}), "taken");
        let at_limit = Record::new("key", vec![0; 7]);
        assert_eq!(refusal(at_limit, |spec| spec.record_bytes_max = 10), "taken");
    }

    #[test]
    fn refusals_say_what_is_wrong_and_what_is_allowed() {
        let outside = Record { explicit_hash_key: Some(HashKey(5)), ..Record::new("a", "data") };
        let narrow = |spec: &mut ReplicaSpec| spec.range = HashRange::new(HashKey(6), HashKey(9)).unwrap();
        assert_eq!(
            refusal(outside, narrow),
            "hash keys 5..=5 lie outside the shard's range 6..=9: refresh the routing"
        );
        let internal = refusal(Record::new("a", "data"), |spec| spec.stream = StreamName::of_lease_tables());
        assert_eq!(internal, "this stream is internal to the cluster, and does not accept records");
        let large = Record::new("key", vec![0; 8]);
        assert_eq!(
            refusal(large, |spec| spec.record_bytes_max = 10),
            "record size of 11 bytes (data and partition key) exceeds the stream's maximum of 10 bytes"
        );
    }

    #[test]
    fn an_explicit_key_is_compared_even_if_the_header_hides_it() {
        let record = Record { explicit_hash_key: Some(HashKey(50)), ..Record::new("a", "data") };
        let mut builder = BatchBuilder::with_capacity(0);
        builder.push_hashed(&record, HashKey(7)).unwrap();
        let batch = builder.finish().unwrap();
        let mut spec = spec(1);
        spec.range = HashRange::new(HashKey(6), HashKey(9)).unwrap();
        assert!(matches!(admit(&batch, &spec), Err(AppendError::WrongShard { .. })));
    }
}
