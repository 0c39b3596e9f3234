//! Tells the error objects of a delivery from those of a deleted one with the same name, which have the same names.
//!
//! Holds: an object counts as the delivery's own only if its records are from the delivery's stream.

use thalweg_catalog::Stream;
use thalweg_client::{Client, Position, ReadError, ReadOptions, Reason, UserRecord};
use thalweg_types::UnixMillis;

use crate::target::TargetError;

/// Where the records of a delivery come from.
pub(crate) struct Source<'a> {
    pub(crate) client: &'a Client,
    pub(crate) stream: &'a Stream,
    /// When the delivery was created.
    pub(crate) created_at: UnixMillis,
}

impl Source<'_> {
    /// Whether the records of one error object are known to be from this stream. All of them are from the same one.
    pub(super) async fn has_produced(&self, records: &[UserRecord]) -> Result<bool, TargetError> {
        let Some(newest) = records.iter().max_by_key(|record| record.arrived) else { return Ok(true) };
        let number = newest.sequence_number;
        // The catalog forgets a closed shard when its records have expired.
        let shard = self.stream.shards.get(number.shard());
        if shard.is_some_and(|shard| shard.created_at.secs() != number.created_secs()) {
            return Ok(false);
        }
        // Two deliveries of one name never exist at the same time.
        if newest.arrived > self.created_at {
            return Ok(true);
        }
        if shard.is_none() { Ok(false) } else { self.still_has(newest).await }
    }

    async fn still_has(&self, failed: &UserRecord) -> Result<bool, TargetError> {
        let number = failed.sequence_number;
        let options = ReadOptions { incarnation: Some(self.stream.id), max_bytes: 1, ..ReadOptions::default() };
        let page = match self.client.read_page(&self.stream.name, number.shard(), Position::At(number), options).await {
            Ok(page) => page,
            Err(ReadError::Refused { error, .. }) if error.reason == Reason::InvalidArgument => return Ok(false),
            Err(error) => return Err(TargetError::Service(error.to_string())),
        };
        // An aggregated record of the KPL contains the data of its parts as they are.
        let contains = |data: &[u8]| match failed.sub_sequence_number {
            Some(_) => failed.data.is_empty() || data.windows(failed.data.len()).any(|part| part == failed.data),
            None => data == failed.data,
        };
        let mut stored = page.records.iter().filter(|record| record.sequence_number == number);
        Ok(stored.any(|record| record.arrived == failed.arrived && contains(&record.data)))
    }
}
