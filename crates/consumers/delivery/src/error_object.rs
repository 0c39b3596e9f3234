//! Parses the objects of the error output back into records.

use thalweg_client::{ConsumedRecord, UserRecord};
use thalweg_formats::FailedRecord;
use thalweg_types::{SequenceNumber, ShardId, UnixMillis};

use crate::error::TargetError;

pub(crate) fn failed_records(name: &str, lines: &[u8]) -> Result<Vec<FailedRecord>, TargetError> {
    let lines = lines.split(|byte| *byte == b'\n').filter(|line| !line.trim_ascii().is_empty());
    let records: Result<_, _> = lines.map(FailedRecord::from_line).collect();
    records.map_err(|error| TargetError::Damaged(name.to_owned(), error.to_string()))
}

pub(crate) fn number_of(failed: &FailedRecord) -> Option<SequenceNumber> {
    failed.sequence_number.as_ref()?.parse().ok()
}

pub(crate) fn record(failed: FailedRecord) -> UserRecord {
    let number = number_of(&failed).unwrap_or_else(|| SequenceNumber::shard_start(UnixMillis(0), ShardId(0)));
    let whole = ConsumedRecord {
        shard: number.shard(),
        sequence_number: number,
        arrived: failed.arrived,
        partition_key: failed.partition_key.unwrap_or_default(),
        explicit_hash_key: None,
        data: failed.data,
    };
    let mut record = UserRecord::from(whole);
    record.sub_sequence_number = failed.sub_sequence_number;
    record.attributes = failed.attributes;
    record
}
