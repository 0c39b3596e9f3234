//! Identifies records, including the parts of one stream record. Pure.

use thalweg_client::UserRecord;
use thalweg_types::HashKey;

/// Unique in the stream. Records that were packed together share their sequence number.
pub(crate) fn record_id(record: &UserRecord) -> String {
    format!("{}.{}", record.sequence_number, record.sub_sequence_number.unwrap_or_default())
}

/// A record may leave one of its parts behind, so the count of an object's records does not show each change.
pub(crate) fn hash_of_ids<'r>(records: impl IntoIterator<Item = &'r UserRecord>) -> u64 {
    records.into_iter().fold(0, |hash, record| hash ^ HashKey::of_partition_key(&record_id(record)).0 as u64)
}
