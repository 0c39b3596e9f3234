//! Records and names for the tests of this crate.

use thalweg_client::{ConsumedRecord, UserRecord};
use thalweg_types::{SequenceNumber, ShardId, UnixMillis};

use crate::definition::{Definition, Parsed};
use crate::naming::Naming;

/// The record of this log index, which arrived so many milliseconds after 1970 began.
pub(crate) fn record(index: u64, arrived_ms: u64, data: &str) -> UserRecord {
    let (shard, arrived) = (ShardId(0), UnixMillis(arrived_ms));
    ConsumedRecord {
        shard,
        sequence_number: SequenceNumber::new(UnixMillis(0), shard, index, 0, arrived),
        arrived,
        partition_key: "k".to_owned(),
        explicit_hash_key: None,
        data: data.to_owned().into(),
    }
    .into()
}

/// The settings of the delivery `archive`.
pub(crate) fn parsed(definition: &Definition) -> Parsed {
    definition.parse("archive").unwrap()
}

/// The names of the first plan of the delivery `archive`.
pub(crate) fn naming(definition: &Definition) -> Naming {
    let names = parsed(definition).names;
    Naming { names, delivery: "archive".to_owned(), version: 1, number: 7, time: UnixMillis(0) }
}
