//! Base batches read back, and damaged ones are refused.

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::batch::attributes::tests::any_attributes;
use crate::limits::{PARTITIONS_MAX, RECORD_BYTES_MAX};
use crate::{AttributeView, BatchBuilder, HashKey, Partition, Record, RecordBatch, RecordRef, Run, TopicBatch};

const CUT: BaseCut = BaseCut { index: 9, batch_index: 8, batch_records: 7, arrived: UnixMillis(6) };

fn survivor(partition: Partition, offset: u64, data: &[u8]) -> TopicRecord<'_> {
    let record = RecordRef { partition_key: "k", explicit_hash_key: None, attributes: AttributeView::default(), data };
    TopicRecord { partition, offset, arrived: UnixMillis(5), record }
}

fn builder() -> BaseBuilder {
    BaseBuilder::new(CUT, 0, BasePositions::new())
}

fn parse(batch: impl Into<Bytes>) -> Result<TopicBatch, BatchError> {
    TopicBatch::parse(batch.into(), UnixMillis(0))
}

fn closing() -> BaseClosing {
    BaseClosing {
        at: UnixMillis(4),
        first_at: UnixMillis(3),
        mark: Some(TombstoneMark { arrived: UnixMillis(1), set_at: UnixMillis(2) }),
        bounds: [(2, BaseBounds { start: 1, end: 30, latest_ms: 5 })].into(),
    }
}

/// A plain batch, a compressed batch and a closing batch.
fn samples() -> [Bytes; 3] {
    let mut builder = builder();
    builder.push(survivor(2, 3, b"v")).unwrap();
    let plain = builder.take_plain().unwrap();
    (10..30).for_each(|offset| builder.push(survivor(2, offset, &[7; 50])).unwrap());
    [plain, builder.take().unwrap(), closing().to_batch(CUT, 2)]
}

proptest! {
    #[test]
    fn records_keep_their_offsets_arrivals_and_attributes(
        given in vec((0..4_u16, 1..1_u64 << 40, any::<u64>(), any::<Option<u128>>(), any_attributes(), any::<Vec<u8>>()), 1..20),
        per_batch in 1..8_usize,
    ) {
        let mut offsets = [0; 4];
        let mut survivors = Vec::new();
        for (partition, gap, arrived, hash_key, attributes, data) in &given {
            let offset = &mut offsets[usize::from(*partition)];
            *offset += gap;
            let explicit_hash_key = hash_key.map(HashKey);
            let record = RecordRef { partition_key: "k", explicit_hash_key, attributes: attributes.view(), data };
            survivors.push(TopicRecord { partition: *partition, offset: *offset, arrived: UnixMillis(*arrived), record });
        }
        let mut builder = builder();
        let mut positions = BasePositions::new();
        for (number, part) in (0..).zip(survivors.chunks(per_batch)) {
            let mut resumed = BaseBuilder::new(CUT, number, positions);
            for record in part {
                builder.push(*record).unwrap();
                resumed.push(*record).unwrap();
            }
            let batch = builder.take().unwrap();
            prop_assert_eq!(&resumed.take().unwrap(), &batch);
            let parsed = parse(batch.clone()).unwrap();
            prop_assert_eq!(Vec::from_iter(parsed.records()), part.to_vec());
            let summary = BaseSummary::of(&batch).unwrap();
            prop_assert_eq!((summary.cut, summary.number), (CUT, number));
            prop_assert_eq!(summary.oldest, part.iter().map(|record| record.arrived).min());
            positions = summary.positions;
        }
        prop_assert_eq!(positions.values().map(|position| position.records).sum::<u64>(), given.len() as u64);
    }

    #[test]
    fn arbitrary_changes_under_a_valid_checksum_never_panic(kind in 0..3_usize, changes in vec(any::<(usize, u8)>(), 1..4)) {
        let mut batch = samples()[kind].to_vec();
        let length = batch.len();
        changes.into_iter().for_each(|(at, byte)| batch[at % length] = byte);
        finish_header(&mut batch, MAGIC);
        if let Ok(parsed) = parse(batch.clone()) {
            prop_assert_eq!(parsed.records().count(), BaseSummary::of(&batch).unwrap().record_count as usize);
        }
    }
}

#[test]
fn every_flipped_bit_and_every_truncation_is_detected() {
    for batch in samples() {
        for bit in 0..batch.len() * 8 {
            let mut damaged = batch.to_vec();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(BatchFormat::named_by(&damaged), None);
            assert!(parse(damaged).is_err() && parse(batch.slice(..bit / 8)).is_err(), "bit {bit}");
        }
    }
}

#[test]
fn the_layout_is_fixed() {
    let numbers = |fields: &[(u64, usize)]| {
        Vec::from_iter(fields.iter().flat_map(|(value, bytes)| value.to_le_bytes().into_iter().take(*bytes)))
    };
    let [plain, _, closed] = samples();
    let cut = numbers(&[(9, 8), (8, 8), (7, 4), (6, 8)]);
    let expected = [
        numbers(&[(132, 4), (27, 4), (27, 4), (1, 1)]),
        cut.clone(),
        numbers(&[(0, 4), (1, 4), (0, 4), (5, 8)]),
        numbers(&[(1, 2), (2, 2), (4, 8), (1, 8), (5, 8), (5, 8)]),
        numbers(&[(2, 2), (3, 8), (5, 8), (1, 4), (1, 2), (0, 1)]),
        b"kv".to_vec(),
    ];
    assert!(plain.starts_with(b"TWK1"));
    assert_eq!(plain[8..], expected.concat());
    assert_eq!(body_start(&plain), summary::header_bytes(1));
    let expected = [
        numbers(&[(132, 4), (0, 4), (0, 4), (2, 1)]),
        cut,
        numbers(&[(2, 4), (0, 4), (0, 4), (0, 8), (0, 2)]),
        numbers(&[(4, 8), (3, 8), (1, 1), (1, 8), (2, 8)]),
        numbers(&[(1, 2), (2, 2), (1, 8), (30, 8), (5, 8)]),
    ];
    assert_eq!(closed[8..], expected.concat());
    assert_eq!(BaseSummary::of(&closed).unwrap().closing, Some(closing()));
}

#[test]
fn the_largest_record_fits_into_a_base_with_the_most_partitions() {
    let mut builder = builder();
    (0..PARTITIONS_MAX).for_each(|partition| builder.push(survivor(partition as Partition, 0, b"")).unwrap());
    let data = vec![0; RECORD_BYTES_MAX - 1];
    assert!(matches!(builder.push(survivor(3, 1, &data)), Err(BatchError::Full { .. })));
    assert!(BaseSummary::of(&builder.take().unwrap()).unwrap().has_all_positions);
    builder.push(survivor(3, 1, &data)).unwrap();
    let batch = builder.take().unwrap();
    assert!(batch.len() < 4_096 && compression::uncompressed_len(&batch) > RECORD_BYTES_MAX);
    assert!(!BaseSummary::of(&batch).unwrap().has_all_positions);
    assert!(parse(batch).unwrap().records().eq([survivor(3, 1, &data)]));
}

#[test]
fn an_offset_is_not_accepted_twice() {
    let mut builder = builder();
    builder.push(survivor(0, 4, b"")).unwrap();
    builder.take().unwrap();
    assert!(builder.push(survivor(0, 4, b"")).is_err());
    assert_eq!(builder.take(), None);
}

#[test]
fn a_base_batch_is_not_an_ordinary_batch() {
    assert!(samples().into_iter().all(|batch| RecordBatch::parse(batch).is_err()));
}

#[test]
fn the_records_of_an_ordinary_batch_count_up_from_their_runs() {
    let mut builder = BatchBuilder::with_capacity(0);
    (0..3).for_each(|_| builder.push(&Record::new("k", "")).unwrap());
    let batch = builder.finish().unwrap();
    assert!(parse(batch.bytes().clone()).is_err());
    let run = |partition, records, first| Run { partition, records, first, latest_ms: 0 };
    let stamped = batch.with_offsets(&[run(0, 0, 1), run(1, 2, 7), run(4, 1, 2)], &[1, 4, 1]).unwrap();
    let parsed = TopicBatch::parse(stamped, UnixMillis(5)).unwrap();
    assert!(parsed.records().eq([survivor(1, 7, b""), survivor(4, 2, b""), survivor(1, 8, b"")]));
}
