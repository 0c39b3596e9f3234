//! The cipher together with the envelope, for every kind of batch.

use proptest::collection::vec;
use proptest::prelude::*;
use thalweg_types::compression::uncompressed_len;
use thalweg_types::limits::{BATCH_BYTES_MAX, RECORD_BYTES_MAX, STORED_BATCH_BYTES_MAX};
use thalweg_types::{
    Attributes, BaseBuilder, BaseClosing, BaseCut, BasePositions, BaseSummary, BatchBuilder, BatchFormat, BatchOffsets,
    BatchSummary, HashKey, Header, Marks, Record, RecordBatch, RecordRef, Run, TopicBatch, TopicRecord, UnixMillis,
    crc32c, is_base, is_encrypted,
};

use super::*;

const MARKER: &str = "confidential";

fn file_key() -> Key {
    Key::from_file("orders".parse().unwrap(), &[1; 32])
}

fn kms_key() -> Key {
    Key::from_kms("orders".parse().unwrap(), &[2; 32], Bytes::from_static(b"wrapped")).unwrap()
}

fn encrypted(key: &Key, batch: &[u8]) -> Bytes {
    key.encrypt(batch, HashRange::FULL, &[3; 16]).unwrap()
}

fn packed(records: &[Record], attributes: &Attributes) -> RecordBatch {
    let mut builder = BatchBuilder::with_capacity(0);
    for record in records {
        builder.push_ref(RecordRef::of(record, attributes.view()), record.hash_key()).unwrap();
    }
    builder.finish().unwrap()
}

fn base(records: &[Record], attributes: &Attributes) -> BaseBuilder {
    let mut builder = BaseBuilder::new(BaseCut::default(), 0, BasePositions::new());
    for (offset, record) in (0..).zip(records) {
        let record = RecordRef::of(record, attributes.view());
        builder.push(TopicRecord { partition: 0, offset, arrived: UnixMillis(5), record }).unwrap();
    }
    builder
}

/// Puts each record into a separate partition.
fn with_offsets(batch: &RecordBatch) -> Bytes {
    let partitions = Vec::from_iter(0..batch.record_count() as u16);
    let runs = partitions.iter().map(|partition| Run { partition: *partition, records: 1, first: 7, latest_ms: 5 });
    batch.with_offsets(&Vec::from_iter(runs), &partitions).unwrap()
}

fn all_kinds(records: &[Record]) -> Vec<Bytes> {
    let one_header = Attributes::new(Marks::default(), [Header::new(MARKER, MARKER)]).unwrap();
    let many_headers = Attributes::new(Marks::default(), [Header::new("n", ""); 129]).unwrap();
    vec![
        packed(records, &Attributes::NONE).bytes().clone(),
        packed(records, &Attributes::NONE).into_compressed().bytes().clone(),
        packed(records, &one_header).bytes().clone(),
        with_offsets(&packed(records, &one_header)),
        with_offsets(&packed(records, &many_headers).into_compressed()),
        base(records, &one_header).take_plain().unwrap(),
        base(records, &many_headers).take().unwrap(),
        BaseClosing::default().to_batch(BaseCut::default(), 1),
    ]
}

fn marked_batches() -> Vec<Bytes> {
    all_kinds(&[Record::new(MARKER, MARKER), Record::new(MARKER, MARKER.repeat(5))])
}

fn recompute_checksum(envelope: &mut [u8]) {
    let checksum = crc32c(&envelope[8..]);
    envelope[4..8].copy_from_slice(&checksum.to_le_bytes());
}

/// Calls everything that accepts stored bytes, and returns whether any call yields records.
fn yields_records(key: &Key, stored: &[u8]) -> bool {
    let _ = (Envelope::checked(stored), BatchSummary::of(stored), BaseSummary::of(stored), uncompressed_len(stored));
    let _ = BatchOffsets::of(stored).map(|offsets| offsets.runs().last());
    key.decrypt(stored).is_ok()
        || RecordBatch::parse(Bytes::copy_from_slice(stored)).is_ok()
        || TopicBatch::parse(Bytes::copy_from_slice(stored), UnixMillis(0)).is_ok()
}

prop_compose! {
    fn any_batch()(records in vec((".{1,20}", vec(0u8..4, 0..200)), 1..8), kind: prop::sample::Index) -> Bytes {
        let records = Vec::from_iter(records.into_iter().map(|(key, data)| Record::new(key, data)));
        kind.get(&all_kinds(&records)).clone()
    }
}

proptest! {
    #[test]
    fn a_batch_decrypts_byte_for_byte_and_only_with_its_key(batch in any_batch(), salt: [u8; 16], is_kms: bool) {
        let key = if is_kms { kms_key() } else { file_key() };
        let range = HashRange::FULL.part(1, 3);
        let stored = key.encrypt(&batch, range, &salt).unwrap();
        let envelope = Envelope::checked(&stored).unwrap();
        prop_assert_eq!((envelope.key(), envelope.hash_range()), (key.reference(), range));
        prop_assert_eq!(key.decrypt(&stored), Ok(batch));
        let other = Key::from_file("orders".parse().unwrap(), &[9; 32]);
        prop_assert_eq!(other.decrypt(&stored), Err(KeyError::Authentication { key: Some(key.version()) }));
    }

    #[test]
    fn an_envelope_has_the_summaries_of_its_batch(batch in any_batch()) {
        let stored = encrypted(&file_key(), &batch);
        prop_assert!(is_encrypted(&stored) && !is_encrypted(&batch));
        prop_assert_eq!(is_base(&stored), is_base(&batch));
        prop_assert_eq!(BatchFormat::of(&stored), BatchFormat::of(&batch));
        prop_assert_eq!(uncompressed_len(&stored), uncompressed_len(&batch));
        prop_assert_eq!(BatchSummary::of(&stored), BatchSummary::of(&batch));
        prop_assert_eq!(BatchOffsets::of(&stored), BatchOffsets::of(&batch));
        prop_assert_eq!(BaseSummary::of(&stored), BaseSummary::of(&batch));
    }

    #[test]
    fn arbitrary_bytes_after_any_part_of_an_envelope_never_panic(
        batch in any_batch(),
        kept in 0usize..200,
        noise in vec(any::<u8>(), 0..200),
    ) {
        let original = encrypted(&file_key(), &batch);
        let mut stored = [&original[..kept.min(original.len())], &noise[..]].concat();
        if stored.len() >= 12 {
            let length = stored.len() as u32;
            stored[8..12].copy_from_slice(&length.to_le_bytes());
            recompute_checksum(&mut stored);
        }
        prop_assert_eq!(yields_records(&file_key(), &stored), original == stored);
    }
}

#[test]
fn every_flipped_bit_and_byte_is_detected_even_with_a_recomputed_checksum() {
    for (batch, key) in marked_batches().iter().zip([file_key(), kms_key()].iter().cycle()) {
        let original = encrypted(key, batch);
        for at in 0..original.len() {
            for flipped in [1_u8, 2, 4, 8, 16, 32, 64, 128, 255] {
                let mut stored = original.to_vec();
                stored[at] ^= flipped;
                assert!(Envelope::checked(&stored).is_err() && !yields_records(key, &stored), "byte {at}");
                recompute_checksum(&mut stored);
                assert_eq!(yields_records(key, &stored), original == stored, "byte {at}");
            }
        }
    }
}

#[test]
fn an_envelope_reveals_neither_content_nor_hashes_of_content() {
    let hash_key = HashKey::of_partition_key(MARKER).0.to_le_bytes();
    for batch in marked_batches() {
        let stored = encrypted(&file_key(), &batch);
        let checksum = &batch[4..8];
        for secret in [MARKER.as_bytes(), &hash_key[..], checksum] {
            assert!(!stored.windows(secret.len()).any(|part| part == secret));
        }
    }
}

#[test]
fn an_envelope_is_refused_where_a_plain_batch_is_required() {
    for batch in marked_batches() {
        let stored = encrypted(&file_key(), &batch);
        assert_eq!(file_key().encrypt(&stored, HashRange::FULL, &[4; 16]), Err(BatchError::Encrypted));
        assert_eq!(RecordBatch::parse(stored.clone()), Err(BatchError::Encrypted));
        assert_eq!(TopicBatch::parse(stored, UnixMillis(0)).unwrap_err(), BatchError::Encrypted);
    }
}

#[test]
fn the_largest_batches_fit_with_the_longest_key_reference() {
    let key = Key::from_kms("n".repeat(255).parse().unwrap(), &[2; 32], vec![7; WRAPPED_KEY_BYTES_MAX].into()).unwrap();
    let encoders: [fn(&[Record]) -> Bytes; 2] = [
        |records| with_offsets(&packed(records, &Attributes::NONE)),
        |records| base(records, &Attributes::NONE).take_plain().unwrap(),
    ];
    let records = |filler: usize| [Record::new("k", vec![0; RECORD_BYTES_MAX - 1]), Record::new("k", vec![0; filler])];
    for encode in encoders {
        let batch = encode(&records(BATCH_BYTES_MAX - encode(&records(0)).len()));
        let stored = encrypted(&key, &batch);
        assert!(batch.len() == BATCH_BYTES_MAX && stored.len() <= STORED_BATCH_BYTES_MAX);
        assert!(Envelope::checked(&stored).is_ok());
        assert!(key.decrypt(&stored).is_ok_and(|decrypted| decrypted == batch));
    }
}

/// These bytes must decrypt in every later release. A separate implementation on top of OpenSSL produced them.
#[test]
fn stored_envelopes_keep_their_format() {
    let of_records = "\
        5457454e2a8e367ed60000000100000000000000000000000000000000000000ffffffffffffffffffffffffffffffff4c000000\
        010110001a00000000000000066f7264657273006617e632d1e37e28030303030303030303030303030303030100000001000000\
        070000000000000005000000000000000000e3a648faa9e004ec8f631e61c6c0e8d9cb4a59b7193f217f550720b7f813e6ee90a9\
        12f5707c848d009fc6479f07921eb177b349e1a579dc9dd284e18224b34a9d279e4c603ebddbb1804d05c2560ae5e96474e61472\
        9c74f305b208";
    let of_base = "\
        5457454eb2fc58ecf60000000100000000000000000000000000000000000000ffffffffffffffffffffffffffffffff87000000\
        00030f005500000000000000066f7264657273017772617070656403030303030303030303030303030303010000000000000000\
        00000000000000000000000000000000000000000000000001000000000000000500000000000000010000000100000000000000\
        01000000000000000500000000000000050000000000000074e93af8f7fdb725673ed32bf857c2c5308e1b8786e3afb207d84a92\
        7ac8891077bf423a68e531d0e12f737f1a1f730058b6ad46cedbc3cde6ececf34040045e94ee";
    let records = [Record::new("k", "data")];
    for (stored, key, batch) in [
        (of_records, file_key(), with_offsets(&packed(&records, &Attributes::NONE))),
        (of_base, kms_key(), base(&records, &Attributes::NONE).take_plain().unwrap()),
    ] {
        let stored = base16ct::lower::decode_vec(stored).unwrap();
        assert_eq!(encrypted(&key, &batch), stored);
        assert_eq!(key.decrypt(&stored), Ok(batch));
    }
}

#[test]
fn debug_output_has_only_the_name_and_the_fingerprint() {
    assert_eq!(format!("{:?}", file_key()), "Key(`orders` (fingerprint 6617e632d1e37e28))");
    assert_eq!(format!("{:?}", kms_key()), "Key(`orders` (AWS KMS))");
}

#[test]
fn a_data_key_of_the_wrong_size_is_refused() {
    for (plain, wrapped) in [(16, 200), (32, 0), (32, WRAPPED_KEY_BYTES_MAX + 1)] {
        let key = Key::from_kms(KeyName::default(), &vec![0; plain], vec![0; wrapped].into());
        assert!(matches!(key, Err(KeyError::Refused { .. })));
    }
}
