//! The remainder: records that the source of an open standby has, and that the standby never got.
//!
//! The standby knows for each shard of its source the log index from which on it lacks records. Putting them moves that
//! index, so what is listed is always what is still to be put. `history` checks that both sites mean the same log, `walk`
//! reads one shard, and `offsets` selects the records of a compacted topic.
//!
//! Holds: a record is put once, also if the call is interrupted or repeated. The records of a key are put in their order.
//! The records get new shards and offsets, so the source decrypts them and the standby encrypts them again. The records of
//! an encrypted stream are put only into an encrypted stream.

mod appender;
mod history;
mod offsets;
mod walk;

use futures::{StreamExt, TryStreamExt};
use thalweg_catalog::{EncryptionMode, EncryptionState};
use thalweg_client::standby::SourceStream;
use thalweg_client::{
    CallError, Client, CreateStream, Durability, Reason, SequenceNumber, ShardId, StreamDefinition, StreamId,
    StreamName, UnixMillis, WireError,
};

use crate::follow::generations;
use crate::source::StreamSource;
use crate::{BackupError, Progress};
use history::{History, Start};
use offsets::SharedReceived;
use walk::ShardWalk;

/// Shards that are read at the same time.
const SHARDS_MAX: usize = 8;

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

    /// Whether the standby's stream is a compacted topic with records from after the promotion. The remainder would then
    /// replace the values of their keys by older ones.
    pub async fn may_overwrite(&self) -> Result<bool, BackupError> {
        let copy = history::namesake(self.standby, &self.definition().name).await?;
        let Some(copy) = copy.filter(|copy| copy.definition().settings.kafka.is_compacted()) else { return Ok(false) };
        let first_own = self.first_own_shard(copy.stream_id());
        let own = Vec::from_iter(copy.definition().shards.iter().filter(|shard| shard.id >= first_own));
        let is_deleted = |id: &ShardId| *id >= first_own && own.iter().all(|shard| shard.id != *id);
        if own.iter().flat_map(|shard| &shard.parents).any(is_deleted) {
            return Ok(true);
        }
        for shard in own.iter().filter(|shard| copy.definition().has_offsets(shard.id)) {
            let ends = copy.shard(shard.id).await.end_offsets().await?.unwrap_or_default();
            let inherited = shard.offsets.inherited.iter().chain(std::iter::repeat(&shard.offsets.floor));
            if ends.iter().zip(inherited).any(|(end, inherited)| end > inherited) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The first shard of the standby's stream with this id that was not loaded from backups.
    fn first_own_shard(&self, id: StreamId) -> ShardId {
        ShardId(self.known.filter(|known| known.stream_id == id.0).map_or(0, |known| known.first_own_shard))
    }

    /// Counts the records.
    pub async fn list(&self, progress: &Progress) -> Result<Vec<ShardRemainder>, BackupError> {
        self.walk(None, progress).await
    }

    /// Appends the records to the standby's stream of the same name, which is created if it is missing.
    pub async fn put(&self, progress: &Progress) -> Result<Vec<ShardRemainder>, BackupError> {
        if let Some(conflict) = self.conflict() {
            return Err(refused(conflict));
        }
        let definition = self.definition();
        let target = match self.standby.streams().describe(&definition.name).await {
            Err(error) if error.reason() == Some(Reason::StreamNotFound) => {
                self.check_can_encrypt().await?;
                self.standby.streams().create(&definition.name, like(definition)).await?
            }
            described => described?,
        };
        if let Some(key) = &definition.encryption.key
            && target.encryption.state != EncryptionState::Encrypted
        {
            if self.list(progress).await?.is_empty() {
                return Ok(Vec::new());
            }
            let name = &definition.name;
            return Err(refused(format!(
                "`{name}` is encrypted in the source cluster, but not here; run `thalweg admin encryption enable` and \
                 `thalweg stream change {name} --encryption-key {}` in this cluster first",
                key.name
            )));
        }
        self.walk(Some(self.first_own_shard(target.id)), progress).await
    }

    /// Fails if the source's stream is encrypted, and a new stream of the standby would not get a key of the same name.
    async fn check_can_encrypt(&self) -> Result<(), BackupError> {
        let Some(key) = &self.definition().encryption.key else { return Ok(()) };
        let standby = self.standby.describe_encryption().await?;
        let has_key = standby.keys.iter().any(|own| own.is_current && own.key.name == key.name);
        let remedy = match (has_key, standby.mode) {
            (false, _) => "add a key with that name to this cluster",
            (true, EncryptionMode::Off) => "run `thalweg admin encryption enable` in this cluster",
            (true, _) => return Ok(()),
        };
        let name = &self.definition().name;
        Err(refused(format!("`{name}` is encrypted with the key `{}` in the source cluster; {remedy} first", key.name)))
    }

    /// Reads the remainder. With the standby's first shard that takes records, it also puts it.
    async fn walk(&self, put: Option<ShardId>, progress: &Progress) -> Result<Vec<ShardRemainder>, BackupError> {
        let received = SharedReceived::new(self.history.received.clone());
        let mut all = Vec::new();
        for shards in generations(self.definition()) {
            let walks = futures::stream::iter(shards).map(|shard| self.walk_shard(shard, put, &received, progress));
            let found: Vec<Option<ShardRemainder>> = walks.buffered(SHARDS_MAX).try_collect().await?;
            all.extend(found.into_iter().flatten());
        }
        Ok(all)
    }

    async fn walk_shard(
        &self,
        id: ShardId,
        put: Option<ShardId>,
        received: &SharedReceived,
        progress: &Progress,
    ) -> Result<Option<ShardRemainder>, BackupError> {
        let Start { noted_as, index } = self.history.starts[&id];
        let shard = &self.source.shard(id).await;
        ShardWalk { shard, standby: self.standby, noted_as, put, received, progress }.run(index.unwrap_or(0)).await
    }
}

fn refused(why: String) -> BackupError {
    CallError::Refused(WireError::new(Reason::InUse, why)).into()
}

/// A new stream with the settings of another.
fn like(definition: &StreamDefinition) -> CreateStream {
    let mut settings = definition.settings.clone();
    // The source may encrypt all streams, while the standby encrypts only the marked ones.
    if let Some(key) = &definition.encryption.key {
        settings.encryption_key.get_or_insert_with(|| key.name.to_string());
    }
    CreateStream {
        shard_count: Some(definition.leaves().count() as u32),
        replication: Some(definition.replication),
        retention_hours: Some(definition.retention_hours),
        durability: Some(match definition.durability {
            thalweg_catalog::Durability::Fsync => Durability::Fsync,
            thalweg_catalog::Durability::Os => Durability::Os,
        }),
        record_bytes_max: Some(definition.record_bytes_max),
        settings,
    }
}
