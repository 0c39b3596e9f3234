//! The record in which the Kinesis Producer Library packs many user records.
//!
//! ```text
//!   F3 89 9A C2 │ protobuf message: tables of keys, records │ MD5 of the message
//! ```
//! Holds: a record that does not match this form completely is not treated as an aggregate.

use std::sync::Arc;

use bytes::Bytes;
use md5::{Digest, Md5};
use prost::Message;
use thalweg_types::{HashKey, PACKED_MAGIC};

const DIGEST_BYTES: usize = 16;
/// Characters of a partition key at most. Bounds what a table of long keys could grow to.
const PARTITION_KEY_CHARS_MAX: usize = 256;

#[derive(Clone, PartialEq, Message)]
struct AggregatedRecord {
    #[prost(string, repeated, tag = "1")]
    partition_key_table: Vec<String>,
    #[prost(string, repeated, tag = "2")]
    explicit_hash_key_table: Vec<String>,
    #[prost(message, repeated, tag = "3")]
    records: Vec<Entry>,
}

/// The format requires index and data; here they are optional so that a missing one is noticed.
#[derive(Clone, PartialEq, Message)]
struct Entry {
    #[prost(uint64, optional, tag = "1")]
    partition_key_index: Option<u64>,
    #[prost(uint64, optional, tag = "2")]
    explicit_hash_key_index: Option<u64>,
    #[prost(bytes = "bytes", optional, tag = "3")]
    data: Option<Bytes>,
}

/// A user record as its writer gave it to the library.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PackedRecord {
    /// Its partition key, shared with the others that have it.
    pub partition_key: Arc<str>,
    /// The hash key that it was written with, where one was given.
    pub explicit_hash_key: Option<HashKey>,
    /// Its payload, a part of the aggregate's.
    pub data: Bytes,
}

impl PackedRecord {
    /// Where in the hash space it belongs.
    pub fn hash_key(&self) -> HashKey {
        self.explicit_hash_key.unwrap_or_else(|| HashKey::of_partition_key(&self.partition_key))
    }
}

/// The user records in `data`; nothing if it is no aggregate.
pub fn unpack(data: &Bytes) -> Option<Vec<PackedRecord>> {
    let rest = data.strip_prefix(&PACKED_MAGIC)?;
    let (message, digest) = rest.split_at_checked(rest.len().checked_sub(DIGEST_BYTES)?)?;
    if message.is_empty() || Md5::digest(message).as_slice() != digest {
        return None;
    }
    // From the shared buffer, so that payloads are parts of it and not copies.
    let aggregate = AggregatedRecord::decode(data.slice_ref(message)).ok()?;
    let short = |key: &String| key.chars().nth(PARTITION_KEY_CHARS_MAX).is_none();
    let keys: Option<Vec<Arc<str>>> =
        aggregate.partition_key_table.into_iter().map(|key| short(&key).then(|| key.into())).collect();
    let hash_keys: Result<Vec<HashKey>, _> =
        aggregate.explicit_hash_key_table.iter().map(|key| key.parse::<HashKey>()).collect();
    let (keys, hash_keys) = (keys?, hash_keys.ok()?);
    let packed = |entry: Entry| {
        let explicit_hash_key = match entry.explicit_hash_key_index {
            Some(index) => Some(*hash_keys.get(usize::try_from(index).ok()?)?),
            None => None,
        };
        let partition_key = keys.get(usize::try_from(entry.partition_key_index?).ok()?)?.clone();
        Some(PackedRecord { partition_key, explicit_hash_key, data: entry.data? })
    };
    aggregate.records.into_iter().map(packed).collect()
}

/// Packs user records as the library does, keys that are alike once.
pub fn pack(records: &[PackedRecord]) -> Bytes {
    let mut aggregate = AggregatedRecord::default();
    for record in records {
        let key = index_of(&mut aggregate.partition_key_table, &record.partition_key);
        let hash_key = record.explicit_hash_key.map(|key| key.to_string());
        aggregate.records.push(Entry {
            partition_key_index: Some(key),
            explicit_hash_key_index: hash_key.map(|key| index_of(&mut aggregate.explicit_hash_key_table, &key)),
            data: Some(record.data.clone()),
        });
    }
    let message = aggregate.encode_to_vec();
    let digest = Md5::digest(&message);
    [&PACKED_MAGIC[..], &message, digest.as_slice()].concat().into()
}

fn index_of(table: &mut Vec<String>, text: &str) -> u64 {
    let at = table.iter().position(|known| known == text).unwrap_or_else(|| {
        table.push(text.to_owned());
        table.len() - 1
    });
    at as u64
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// What `aws-kinesis-agg` 1.2.3 (Python) makes of the three records of [`example`].
    const BY_ANOTHER_LIBRARY: &str = "f3899ac20a0a637573746f6d65722d370a0a637573746f6d65722d391201371a0b08001a077b226e\
         223a317d1a09080110001a0374776f1a0408001a00ce88a4ea38ecfd0e17c4849ad0a4e8eb";

    fn record(key: &str, hash_key: Option<u128>, data: &'static str) -> PackedRecord {
        PackedRecord { partition_key: key.into(), explicit_hash_key: hash_key.map(HashKey), data: data.into() }
    }

    fn example() -> Vec<PackedRecord> {
        vec![
            record("customer-7", None, "{\"n\":1}"),
            record("customer-9", Some(7), "two"),
            record("customer-7", None, ""),
        ]
    }

    fn sealed(message: &[u8]) -> Bytes {
        [&PACKED_MAGIC[..], message, Md5::digest(message).as_slice()].concat().into()
    }

    #[test]
    fn what_other_libraries_pack_is_unpacked_and_packed_alike() {
        let hex = |at: usize| u8::from_str_radix(&BY_ANOTHER_LIBRARY[at..at + 2], 16).unwrap();
        let theirs: Bytes = (0..BY_ANOTHER_LIBRARY.len()).step_by(2).map(hex).collect();
        assert_eq!(unpack(&theirs), Some(example()));
        assert_eq!(pack(&example()), theirs);
        assert_eq!(example()[1].hash_key(), HashKey(7));
        assert_eq!(example()[0].hash_key(), HashKey::of_partition_key("customer-7"));
    }

    #[test]
    fn what_only_looks_like_an_aggregate_is_none() {
        let whole = pack(&example());
        for end in 0..whole.len() {
            assert_eq!(unpack(&whole.slice(..end)), None, "cut after {end} bytes");
        }
        let entry = |key: Option<u64>, hash_key: Option<u64>, data: Option<&'static str>| {
            let entry =
                Entry { partition_key_index: key, explicit_hash_key_index: hash_key, data: data.map(Bytes::from) };
            let table = |text: &str| vec![text.to_owned()];
            let aggregate = AggregatedRecord {
                partition_key_table: table("k"),
                explicit_hash_key_table: table("7"),
                records: vec![entry],
            };
            unpack(&sealed(&aggregate.encode_to_vec()))
        };
        assert_eq!(entry(Some(0), Some(0), Some("x")).unwrap().len(), 1);
        for (key, hash_key, data) in
            [(Some(1), None, Some("x")), (None, None, Some("x")), (Some(0), Some(1), Some("x")), (Some(0), None, None)]
        {
            assert_eq!(entry(key, hash_key, data), None, "{key:?} {hash_key:?} {data:?}");
        }
        assert_eq!(unpack(&sealed(b"")), None, "no message");
        assert_eq!(unpack(&sealed(b"\xff\xff\xff")), None, "no protobuf");
        let long = AggregatedRecord { partition_key_table: vec!["k".repeat(257)], ..AggregatedRecord::default() };
        assert_eq!(unpack(&sealed(&long.encode_to_vec())), None, "no partition key is so long");
    }

    fn any_record() -> impl Strategy<Value = PackedRecord> {
        let data = prop::collection::vec(any::<u8>(), 0..40);
        ("\\PC{1,20}", proptest::option::of(any::<u128>()), data).prop_map(|(key, hash_key, data)| PackedRecord {
            partition_key: key.as_str().into(),
            explicit_hash_key: hash_key.map(HashKey),
            data: data.into(),
        })
    }

    proptest! {
        #[test]
        fn what_is_packed_is_unpacked_as_it_was(records in prop::collection::vec(any_record(), 1..20)) {
            prop_assert_eq!(unpack(&pack(&records)), Some(records));
        }

        #[test]
        fn one_changed_byte_makes_it_no_aggregate(
            records in prop::collection::vec(any_record(), 1..8), at: prop::sample::Index, change in 1u8..,
        ) {
            let mut bytes = pack(&records).to_vec();
            let at = at.index(bytes.len());
            bytes[at] ^= change;
            prop_assert_eq!(unpack(&bytes.into()), None);
        }

        #[test]
        fn no_message_makes_the_parser_panic(message in prop::collection::vec(any::<u8>(), 0..200)) {
            // A right digest over anything: only the message itself is left to refuse it.
            let _ = unpack(&sealed(&message));
            let _ = unpack(&message.into());
        }

        #[test]
        fn a_damaged_message_with_a_right_digest_never_panics(
            records in prop::collection::vec(any_record(), 1..8), at: prop::sample::Index, byte: u8,
        ) {
            let whole = pack(&records);
            let mut message = whole[PACKED_MAGIC.len()..whole.len() - DIGEST_BYTES].to_vec();
            let at = at.index(message.len());
            message[at] = byte;
            if let Some(unpacked) = unpack(&sealed(&message)) {
                prop_assert!(unpacked.iter().all(|record| record.data.len() <= message.len()));
            }
        }
    }
}
