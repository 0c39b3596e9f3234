//! The remainder: records that the source of an open standby has, and that the standby never got.
//!
//! The standby knows for each shard of its source the log index from which on it lacks records. Putting them moves that
//! index, so what is listed is always what is still to be put. `history` checks that both sites mean the same log.
//!
//! Holds: a record is put once, also if the call is interrupted or repeated. The records of a key are put in their order.

mod appender;
mod history;

use futures::{StreamExt, TryStreamExt};
use thalweg_client::backup::StoredBatch;
use thalweg_client::internal::{ReadPlan, ShardReader};
use thalweg_client::standby::SourceStream;
use thalweg_client::{
    CallError, Client, CreateStream, Durability, Reason, SequenceNumber, ShardId, StreamDefinition, StreamName,
    UnixMillis, WireError,
};
use thalweg_types::RecordBatch;

use crate::follow::generations;
use crate::source::StreamSource;
use crate::{BackupError, Progress};
use appender::Appender;
use history::{History, Start};

/// Shards that are read at the same time.
const SHARDS_MAX: usize = 8;
const PAGE_BYTES: u32 = 1024 * 1024;
/// Batches that are put before the standby notes how far they are. A shard recognises this many if they come again.
const UNNOTED_MAX: usize = 16;

/// The remainder of one shard of the source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardRemainder {
    /// The shard.
    pub shard: ShardId,
    /// At least one.
    pub records: u64,
    /// Their data and partition keys.
    pub bytes: u64,
    /// The number and the arrival of the first record.
    pub first: (SequenceNumber, UnixMillis),
    /// The same of the last one.
    pub last: (SequenceNumber, UnixMillis),
}

/// One stream of the source, beside what the standby has of it.
pub struct Remainder<'a> {
    source: StreamSource<'a>,
    standby: &'a Client,
    known: Option<&'a SourceStream>,
    history: History,
}

impl<'a> Remainder<'a> {
    /// Finds a stream of the source. `known` is what the standby says of all.
    pub async fn of(
        source: &'a Client,
        standby: &'a Client,
        name: &'a StreamName,
        known: &'a [SourceStream],
    ) -> Result<Remainder<'a>, BackupError> {
        let source = StreamSource::open(source, name, false).await?;
        let history = History::compare(&source, standby, known).await?;
        let known = known.iter().find(|known| known.source_stream_id == source.stream_id().0);
        Ok(Remainder { source, standby, known, history })
    }

    /// The stream as the source has it.
    pub fn definition(&self) -> &StreamDefinition {
        self.source.definition()
    }

    /// Why the records cannot be put, if the standby's stream of this name is the copy of another stream.
    pub fn conflict(&self) -> Option<String> {
        let name = &self.definition().name;
        self.history.is_recreated.then(|| {
            format!(
                "`{name}` was deleted and recreated in the source cluster, and this cluster still has the old stream. To \
                 replace the old stream, run `thalweg stream delete {name}` here and then use --put. To keep both, back \
                 up the new stream and restore it here with --as"
            )
        })
    }

    /// The shards in which a rollback of the source would go unnoticed, each with the error of its comparison.
    pub fn uncompared(&self) -> &[(ShardId, BackupError)] {
        &self.history.uncompared
    }

    /// Counts the records.
    pub async fn list(&self, progress: &Progress) -> Result<Vec<ShardRemainder>, BackupError> {
        self.walk(None, progress).await
    }

    /// Appends the records to the standby's stream of the same name, which is created if it is missing.
    pub async fn put(&self, progress: &Progress) -> Result<Vec<ShardRemainder>, BackupError> {
        if let Some(conflict) = self.conflict() {
            return Err(CallError::Refused(WireError::new(Reason::InUse, conflict)).into());
        }
        let definition = self.definition();
        let id = match self.standby.streams().describe(&definition.name).await {
            Err(error) if error.reason() == Some(Reason::StreamNotFound) => {
                self.standby.streams().create(&definition.name, like(definition)).await?.id
            }
            described => described?.id,
        };
        let first_shard = self.known.filter(|known| known.stream_id == id.0).map_or(0, |known| known.first_own_shard);
        self.walk(Some(ShardId(first_shard)), progress).await
    }

    /// Reads the remainder. With the standby's first shard that takes records, it also puts it.
    async fn walk(&self, put: Option<ShardId>, progress: &Progress) -> Result<Vec<ShardRemainder>, BackupError> {
        let mut all = Vec::new();
        for shards in generations(self.definition()) {
            let walks = futures::stream::iter(shards).map(|shard| self.walk_shard(shard, put, progress));
            let found: Vec<Option<ShardRemainder>> = walks.buffered(SHARDS_MAX).try_collect().await?;
            all.extend(found.into_iter().flatten());
        }
        Ok(all)
    }

    async fn walk_shard(
        &self,
        id: ShardId,
        put: Option<ShardId>,
        progress: &Progress,
    ) -> Result<Option<ShardRemainder>, BackupError> {
        let name = &self.definition().name;
        let Start { noted_as, index } = self.history.starts[&id];
        let shard = self.source.shard(id).await;
        let origin = format!("{}/{}/{id}", self.source.cluster(), noted_as.0);
        let mut appender = put.map(|first_shard| Appender::new(self.standby, name, origin, first_shard));
        let from = index.unwrap_or(0);
        let plan = ReadPlan::indexes(from..shard.end().await?.index, shard.wait_for_replicas());
        let mut reader = ShardReader::new(&shard, id, plan);
        let mut found = None;
        while let Some(page) = reader.next(PAGE_BYTES).await?.page() {
            for batches in page.batches.chunks(UNNOTED_MAX) {
                for stored in batches {
                    let damaged = |error| BackupError::Damaged { object: shard.to_string(), what: format!("{error}") };
                    let batch = RecordBatch::parse(stored.batch.clone()).map_err(damaged)?;
                    if let Some(appender) = &mut appender {
                        appender.append(stored.index, &batch).await?;
                    }
                    progress.add(batch.record_count() as u64, batch.counted_bytes() as u64);
                    found = Some(self.counted(found, id, stored, &batch));
                }
                if let Some(last) = batches.last().filter(|_| put.is_some()) {
                    self.standby.standby().note_remainder(noted_as, name, id, last.index + 1).await?;
                }
            }
        }
        Ok(found)
    }

    fn counted(
        &self,
        before: Option<ShardRemainder>,
        shard: ShardId,
        stored: &StoredBatch,
        batch: &RecordBatch,
    ) -> ShardRemainder {
        let shards = &self.definition().shards;
        let created = shards.iter().find(|found| found.id == shard).map(|found| found.created_at).unwrap_or_default();
        let at = |record| (SequenceNumber::new(created, shard, stored.index, record, stored.arrived), stored.arrived);
        let before = before.unwrap_or(ShardRemainder { shard, records: 0, bytes: 0, first: at(0), last: at(0) });
        ShardRemainder {
            records: before.records + batch.record_count() as u64,
            bytes: before.bytes + batch.counted_bytes() as u64,
            last: at(batch.record_count() as u32 - 1),
            ..before
        }
    }
}

/// A new stream with the settings of another.
fn like(definition: &StreamDefinition) -> CreateStream {
    CreateStream {
        shard_count: Some(definition.leaves().count() as u32),
        replication: Some(definition.replication),
        retention_hours: Some(definition.retention_hours),
        durability: Some(match definition.durability {
            thalweg_catalog::Durability::Fsync => Durability::Fsync,
            thalweg_catalog::Durability::Os => Durability::Os,
        }),
        record_bytes_max: Some(definition.record_bytes_max),
        settings: definition.settings.clone(),
    }
}
