//! Flips every bit of every kind of record batch. Each flip is detected, or the batch reads as before.
//! `base/base_test.rs` does the same for base batches, and the `encryption` crate for envelopes.

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::UnixMillis;

fn packed(records: &[Record], headers: usize) -> RecordBatch {
    let attributes = Attributes::new(Marks::default(), vec![Header::new("n", ""); headers]).unwrap();
    let mut builder = BatchBuilder::with_capacity(0);
    for record in records {
        builder.push_ref(RecordRef::of(record, attributes.view()), record.hash_key()).unwrap();
    }
    builder.finish().unwrap()
}

/// The batch with and without compression, and each of them with and without offsets.
fn forms(batch: RecordBatch) -> Vec<Bytes> {
    let run = Run { partition: 1, records: batch.record_count() as u32, first: 7, latest_ms: 0 };
    let with_and_without = |batch: RecordBatch| [batch.with_offsets(&[run], &[]).unwrap(), batch.bytes().clone()];
    [batch.clone(), batch.into_compressed()].into_iter().flat_map(with_and_without).collect()
}

fn record_batches() -> Vec<Bytes> {
    let records = [Record::new("k", vec![7; 100])];
    [0, 1, 129].into_iter().flat_map(|headers| forms(packed(&records, headers))).collect()
}

/// The parsers that accept these bytes.
fn accepted_by(bytes: &Bytes) -> Vec<&'static str> {
    let verdicts = [
        ("RecordBatch::parse", RecordBatch::parse(bytes.clone()).is_ok()),
        ("TopicBatch::parse", TopicBatch::parse(bytes.clone(), UnixMillis(0)).is_ok()),
        ("BatchSummary::of", BatchSummary::of(bytes).is_ok()),
        ("BaseSummary::of", BaseSummary::of(bytes).is_ok()),
        ("Envelope::checked", Envelope::checked(bytes).is_ok()),
    ];
    verdicts.into_iter().filter_map(|(parser, accepts)| accepts.then_some(parser)).collect()
}

fn check_flips(intact: &Bytes, bytes: usize) {
    assert!(!accepted_by(intact).is_empty());
    for bit in 0..bytes * 8 {
        let mut flipped = intact.to_vec();
        flipped[bit / 8] ^= 1 << (bit % 8);
        let flipped = Bytes::from(flipped);
        if intact.starts_with(b"TWB1") && flipped.starts_with(b"TWB3") {
            assert_reads_the_same(intact, flipped);
        } else {
            let parsers = accepted_by(&flipped);
            assert!(parsers.is_empty(), "{parsers:?} missed bit {bit} of {:?}", intact.slice(..4));
        }
    }
}

/// Released nodes store extended batches that have neither attributes nor offsets, so such a batch cannot be refused.
fn assert_reads_the_same(basic: &Bytes, extended: Bytes) {
    let summary = BatchSummary { is_extended: true, ..BatchSummary::of(basic).unwrap() };
    assert_eq!(BatchSummary::of(&extended), Ok(summary));
    assert_eq!(BatchOffsets::of(&extended), BatchOffsets::of(basic));
    let basic = RecordBatch::parse(basic.clone()).unwrap();
    let extended = RecordBatch::parse(extended).unwrap();
    assert!(extended.records().with_attributes().eq(basic.records().with_attributes()));
    assert_eq!(extended.downgraded(BatchFormat::Basic), Ok(basic));
}

#[test]
fn every_flipped_bit_of_a_record_batch_is_detected_or_changes_no_record() {
    let batches = record_batches();
    for magic in BatchFormat::ALL.into_iter().flat_map(|format| [format.magic(), format.compressed_magic()]) {
        assert!(batches.iter().any(|batch| batch.starts_with(&magic)), "no sample of {}", magic.escape_ascii());
    }
    batches.iter().for_each(|batch| check_flips(batch, batch.len()));
}

proptest! {
    /// The checksum covers all other bytes, whatever the records are.
    #[test]
    fn no_records_hide_a_flipped_bit_of_the_magic_number(
        records in vec(tests::any_record(), 1..5),
        repeated in 0usize..500,
        headers in 0usize..2,
    ) {
        let records = [records, vec![Record::new("k", vec![7; repeated])]].concat();
        forms(packed(&records, headers)).iter().for_each(|batch| check_flips(batch, 4));
    }
}
