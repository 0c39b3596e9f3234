//! Compares the records of the error output with the stream. This tells the error objects of a delivery from those of a
//! deleted delivery with the same name, and finds the records that the stream has lost in a rollback.
//!
//! Holds: an object counts as the delivery's own only if its records are from the delivery's stream.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_catalog::Stream;
use thalweg_client::{Client, ConsumedRecord, Position, ReadError, ReadOptions, Reason, UserRecord};
use thalweg_types::{SequenceNumber, ShardId, UnixMillis};

use crate::compacted;
use crate::error::TargetError;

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
        // A compacted record cannot be read by the number that its load gave it, and its shard may have been absorbed.
        if self.stream.settings.kafka.is_compacted() && compacted::is_loaded(number) {
            return Ok(shard.is_some() || number.created_secs() >= self.stream.created_at.secs());
        }
        if shard.is_none() { Ok(false) } else { self.still_has(newest).await }
    }

    /// Those records of one error object that the stream has lost in a rollback or a restore. A record that arrived by
    /// `expired_until` may have expired instead, and is never among them.
    pub(super) async fn lost(
        &self,
        records: BTreeSet<SequenceNumber>,
        expired_until: UnixMillis,
    ) -> Result<BTreeSet<SequenceNumber>, TargetError> {
        let mut by_shard: BTreeMap<ShardId, Vec<SequenceNumber>> = BTreeMap::new();
        for number in records.into_iter().filter(|number| number.record_secs() > expired_until.secs()) {
            by_shard.entry(number.shard()).or_default().push(number);
        }
        let mut lost = BTreeSet::new();
        for numbers in by_shard.into_values() {
            // A shard loses only its newest records, so this is a binary search. It begins at the end, because usually no
            // record is lost.
            let mut unknown = 0..numbers.len();
            let mut probe = numbers.len() - 1;
            while !unknown.is_empty() {
                match self.stored(numbers[probe]).await? {
                    Some(_) => unknown.start = probe + 1,
                    None => unknown.end = probe,
                }
                probe = unknown.start.midpoint(unknown.end);
            }
            lost.extend(&numbers[unknown.start..]);
        }
        Ok(lost)
    }

    /// The record with this number, if the stream contains it.
    async fn stored(&self, number: SequenceNumber) -> Result<Option<ConsumedRecord>, TargetError> {
        let options = ReadOptions { incarnation: Some(self.stream.id), max_bytes: 1, ..ReadOptions::default() };
        match self.client.read_page(&self.stream.name, number.shard(), Position::At(number), options).await {
            Ok(page) => Ok(page.records.into_iter().find(|record| record.sequence_number == number)),
            Err(ReadError::Refused { error, .. }) if error.reason == Reason::InvalidArgument => Ok(None),
            Err(error) => Err(TargetError::Service(error.to_string())),
        }
    }

    async fn still_has(&self, failed: &UserRecord) -> Result<bool, TargetError> {
        let stored = self.stored(failed.sequence_number).await?;
        // An aggregated record of the KPL contains the data of its parts as they are.
        let contains = |data: &[u8]| match failed.sub_sequence_number {
            Some(_) => failed.data.is_empty() || data.windows(failed.data.len()).any(|part| part == failed.data),
            None => data == failed.data,
        };
        Ok(stored.is_some_and(|record| record.arrived == failed.arrived && contains(&record.data)))
    }
}
