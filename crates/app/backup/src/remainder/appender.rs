//! Appends the batches of one shard of the source to a stream of the standby, so that a repetition writes nothing twice.
//!
//! The sequence of a batch is its log index in the source, and its producer follows from the shard. Records go to the
//! oldest shard for their key, and on to its children if that is closed: a closed shard refuses a batch only if it does not
//! have it. Each way through the shards is a producer of its own, because two ways join after a merge.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use sha2::{Digest, Sha256};
use thalweg_client::{CallError, Client, HashRange, Reason, Record, ShardId, StreamName, WireError};
use thalweg_proto::v1::ProducerTag;
use thalweg_types::{Attributes, BatchBuilder, RecordBatch, RecordRef};
use tokio::time::Instant;

use crate::BackupError;

/// Pause until a shard that is sealed has its children.
const RESHARD_PAUSE: Duration = Duration::from_millis(100);

/// The shards that records have passed, and the one that gets them.
type Way = Vec<ShardId>;
/// A record with its attributes.
type Whole = (Record, Attributes);

pub(super) struct Appender<'a> {
    client: &'a Client,
    stream: &'a StreamName,
    /// Names the shard of the source.
    origin: String,
    first_shard: ShardId,
    /// The shards from `first_shard` on, by rising id.
    shards: Vec<(ShardId, HashRange)>,
    /// Ways that have refused a batch, and so have no later one.
    closed: BTreeSet<Way>,
}

impl<'a> Appender<'a> {
    pub(super) fn new(
        client: &'a Client,
        stream: &'a StreamName,
        origin: String,
        first_shard: ShardId,
    ) -> Appender<'a> {
        Appender { client, stream, origin, first_shard, shards: Vec::new(), closed: BTreeSet::new() }
    }

    /// Appends the batch that has this index in the source.
    pub(super) async fn append(&mut self, index: u64, batch: &RecordBatch) -> Result<(), BackupError> {
        let mut waiting = self.divide(&[], batch.records().with_attributes().collect()).await?;
        while let Some((way, records)) = waiting.pop_first() {
            if self.closed.contains(&way) || !self.send(index, &way, &records).await? {
                waiting.extend(self.divide(&way, records).await?);
                self.closed.insert(way);
            }
        }
        Ok(())
    }

    /// Returns false if the shard is closed, and does not have the records.
    async fn send(&self, index: u64, way: &[ShardId], records: &[Whole]) -> Result<bool, BackupError> {
        let mut batch = BatchBuilder::with_capacity(0);
        let damaged = |error| BackupError::Damaged { object: self.origin.clone(), what: format!("{error}") };
        records
            .iter()
            .try_for_each(|(record, attributes)| {
                batch.push_ref(RecordRef::of(record, attributes.view()), record.hash_key())
            })
            .map_err(damaged)?;
        let (Some(batch), Some(shard)) = (batch.finish(), way.last()) else { return Ok(true) };
        let producer =
            way.iter().fold(Sha256::new_with_prefix(&self.origin), |hash, id| hash.chain_update(id.0.to_le_bytes()));
        let producer_id = producer.finalize()[..16].to_vec().into();
        let tag = ProducerTag { producer_id, sequence: index, has_gaps: true, is_retry: false, follows: None };
        match self.client.append_numbered(self.stream, *shard, &batch, &tag, self.client.request_timeout()).await {
            Ok(_) => Ok(true),
            Err(failed) if failed.error.reason() == Some(Reason::ShardClosed) => Ok(false),
            Err(failed) => Err(failed.error.into()),
        }
    }

    /// The records by their next step after `way`. Waits for shards that are not known yet.
    async fn divide(&mut self, way: &[ShardId], records: Vec<Whole>) -> Result<BTreeMap<Way, Vec<Whole>>, BackupError> {
        let deadline = Instant::now() + self.client.request_timeout();
        loop {
            if let Some(divided) = divided(&self.shards, way, &records) {
                return Ok(divided);
            }
            if Instant::now() >= deadline {
                let text = format!("timed out waiting for a split or merge of stream {}", self.stream);
                return Err(CallError::Refused(WireError::new(Reason::Unavailable, text)).into());
            }
            if !self.shards.is_empty() {
                tokio::time::sleep(RESHARD_PAUSE).await;
            }
            let shards = self.client.backups().source(self.stream).await?.definition.shards;
            self.shards = shards
                .iter()
                .filter(|shard| shard.id >= self.first_shard)
                .map(|shard| (shard.id, shard.range))
                .collect();
        }
    }
}

/// The records by the first shard after `way` that has their key; `None` if one has no such shard.
fn divided(shards: &[(ShardId, HashRange)], way: &[ShardId], records: &[Whole]) -> Option<BTreeMap<Way, Vec<Whole>>> {
    let mut divided = BTreeMap::<Way, Vec<Whole>>::new();
    for record in records {
        let key = record.0.hash_key();
        let (shard, _) = shards.iter().find(|(id, range)| Some(id) > way.last() && range.contains(key))?;
        divided.entry([way, &[*shard]].concat()).or_default().push(record.clone());
    }
    Some(divided)
}

#[cfg(test)]
mod tests {
    use thalweg_types::HashKey;

    use super::*;

    #[test]
    fn records_pass_the_shards_of_their_key_from_the_oldest_on() {
        let halves = HashRange::tile(2);
        let shards = [(ShardId(5), halves[0]), (ShardId(6), halves[1]), (ShardId(7), HashRange::FULL)];
        let records = [0, u128::MAX]
            .map(|key| (Record { explicit_hash_key: Some(HashKey(key)), ..Record::new("k", "v") }, Attributes::NONE));
        let ways =
            |way: &[ShardId], records| divided(&shards, way, records).map(|ways| ways.into_keys().collect::<Vec<_>>());
        assert_eq!(ways(&[], &records), Some(vec![vec![ShardId(5)], vec![ShardId(6)]]));
        assert_eq!(ways(&[ShardId(6)], &records[1..]), Some(vec![vec![ShardId(6), ShardId(7)]]));
        assert_eq!(ways(&[ShardId(6), ShardId(7)], &records[1..]), None);
    }
}
