//! The objects that describe backups: one for each backup, which is written last, and one for each stream.
//!
//! Both are text: a line of JSON, and a line with the SHA-256 of the first in hexadecimal digits. Files that
//! an editor has saved with other line ends or a byte order mark read alike.

pub(crate) mod patch;
mod shard_content;
mod stream_object;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};
use object_store::path::Path;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use thalweg_catalog::{FeatureLevel, Quota};
use thalweg_client::StreamDefinition;
use thalweg_client::backup::{JobResource, SavedJob};
use thalweg_types::{ShardId, StreamId, StreamName, UnixMillis, trim_invisible, visible};

use crate::consistency::Consistency;
use crate::keys::NeededKey;
use crate::layout::{self, RecordObject};
use crate::location::Store;
use crate::{BackupError, ReplicaWarning, Stale, TableInBackup};
pub use patch::stream_json;
pub(crate) use shard_content::{FIRST_INDEX, Horizon, ShardContent};
pub use stream_object::read_jobs;
pub(crate) use stream_object::{entry, read_stream, read_stream_object, write_patched, write_stream};

/// The version of the format.
pub(crate) const FORMAT: u32 = 1;
/// That of backups which earlier versions would misread: those of a schedule, and streams that name tiered objects.
const SECOND_FORMAT: u32 = 2;
/// That of topics. Earlier versions would restore them without their partitions and commits.
const THIRD_FORMAT: u32 = 3;
/// That of [patches](patch), and of backups that name one. Earlier versions would delete the bases.
const PATCH_FORMAT: u32 = 4;
/// That of streams whose deliveries have a mapping or a predecessor, and of topics with changed partitions or Kafka's
/// settings, deleted records or large headers. Earlier versions would restore them without these.
const FIFTH_FORMAT: u32 = 5;
/// That of streams that are or were encrypted, and of backups that need a key. Earlier versions would report encrypted
/// batches as damaged, and restore the stream without encryption.
pub(crate) const ENCRYPTED_FORMAT: u32 = 6;
/// The newest one that this program reads.
const NEWEST_FORMAT: u32 = ENCRYPTED_FORMAT;
/// Backup objects that are read at the same time.
const READS_MAX: usize = 16;

/// A backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backup {
    /// The version of the format.
    pub format: u32,
    /// The id of the backup.
    pub id: String,
    /// When it began by the clock of its writer, in milliseconds since the epoch.
    pub created_ms: u64,
    /// The time that [orders](crate::order) it, which is not before `created_ms`. Earlier versions have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub order_ms: Option<u64>,
    /// The cluster.
    pub cluster: String,
    /// Whether no majority had to confirm the records: the backup has what the nodes had that answered, and may lack
    /// records that were acknowledged.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub without_majority: bool,
    /// Whether it was made of all streams, and not of those that the caller has named. Earlier versions do not say so,
    /// and neither does a partial backup.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub all_streams: bool,
    /// Its streams by name.
    pub streams: Vec<StreamInBackup>,
    /// Its lease tables by name. Only a backup of all streams has them, and only if a majority answered.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tables: Vec<TableInBackup>,
    /// The groups of its deliveries, triggers and queues, such as `queue:crm`. The objects of the streams describe them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub jobs: Vec<String>,
    /// All places, functions and schemas; in a backup of named streams, those that their jobs and KMS keys use.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub resources: Vec<JobResource>,
    /// All quotas, in a backup of all streams.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub quotas: Vec<Quota>,
    /// Whether it has all jobs of its streams. Earlier versions of the program and of the nodes save none.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_all_jobs: bool,
    /// Streams that it should have, and that did not answer.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing_streams: Vec<StreamName>,
    /// Whether it should have the lease tables, and they did not answer.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub missing_tables: bool,
    /// Set if `tables` are carried over from an earlier backup. `missing_tables` is set as well.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tables_stale: Option<Stale>,
    /// The interval of the schedule, if the cluster has made it by itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schedule_secs: Option<u32>,
    /// Backups of the cluster from before this time may have other records under the same log indexes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub set_back_ms: Option<u64>,
    /// Identifies the owner that wrote this scheduled backup. It changes when the cluster moves or takes the location over.
    /// Manual backups and earlier versions have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub writer: Option<u64>,
    /// Whether its positions match its records. Earlier versions read positions last, and have no such field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consistency: Option<Consistency>,
}

/// One stream of a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamInBackup {
    /// The name of the stream.
    pub name: StreamName,
    /// Its incarnation.
    pub stream_id: StreamId,
    /// The SHA-256 of the object that describes it.
    pub sha256: String,
    /// Shards, closed ones too.
    pub shards: u32,
    /// Records in all shards.
    pub records: u64,
    /// Bytes of their record objects.
    pub bytes: u64,
    /// Shards that could not be copied completely. Each is empty, or has the records that could be saved.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing_shards: Vec<ShardId>,
    /// Set if the entry lacks records or positions that the stream had when the backup began. `missing_shards` is then not
    /// empty, so that earlier versions treat the backup as partial.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stale: Option<Stale>,
    /// Records of lost tiered objects that an operator had abandoned. The backup has them only if an earlier backup at its
    /// location had copied them.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub abandoned_records: u64,
    /// The keys that a cluster needs to read and write the restored stream.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub encryption_keys: Vec<NeededKey>,
    /// The shards whose copies may lack records because of the state of their replicas, by cause.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub replica_warnings: BTreeMap<ReplicaWarning, Vec<ShardId>>,
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// How a backup was made, and what it has beside streams and tables.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Made {
    /// See [`Backup::order_ms`].
    pub order_ms: Option<u64>,
    /// See [`Backup::without_majority`].
    pub without_majority: bool,
    /// See [`Backup::all_streams`].
    pub all_streams: bool,
    /// See [`Backup::jobs`].
    pub jobs: Vec<String>,
    /// See [`Backup::resources`].
    pub resources: Vec<JobResource>,
    /// See [`Backup::quotas`].
    pub quotas: Vec<Quota>,
    /// See [`Backup::has_all_jobs`].
    pub has_all_jobs: bool,
    /// See [`Backup::missing_streams`].
    pub missing_streams: Vec<StreamName>,
    /// See [`Backup::missing_tables`].
    pub missing_tables: bool,
    /// See [`Backup::tables_stale`].
    pub tables_stale: Option<Stale>,
    /// See [`Backup::schedule_secs`].
    pub schedule_secs: Option<u32>,
    /// See [`Backup::set_back_ms`].
    pub set_back_ms: Option<u64>,
    /// See [`Backup::writer`].
    pub writer: Option<u64>,
    /// Whether the object of one of its streams is a patch.
    pub has_patches: bool,
    /// See [`Backup::consistency`].
    pub consistency: Option<Consistency>,
}

/// Everything that a backup knows of one stream.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StreamContent {
    pub(crate) format: u32,
    pub(crate) cluster: String,
    pub(crate) stream_id: StreamId,
    pub(crate) definition: StreamDefinition,
    pub(crate) shards: Vec<ShardContent>,
    /// `None` if they were not saved.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) jobs: Option<Vec<SavedJob>>,
    /// Whether it is of a scheduled backup. That gives it a name which no other backup uses.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) scheduled: bool,
    /// The SHA-256 of its base, if it is stored as a [patch].
    #[serde(skip)]
    pub(crate) base: Option<String>,
}

/// Why a backup cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum ManifestError {
    /// There is no backup at all.
    #[error("there is no backup here")]
    None,
    /// There is no backup with this id.
    #[error("there is no backup `{}` here; `backup ls` lists them", visible(.id))]
    Unknown {
        /// The id.
        id: String,
    },
    /// The newest backup cannot be read. An older one must not take its place unnoticed.
    #[error("{unreadable}; this is the newest backup: copy the file again, or name another backup{}", such_as(.older))]
    Newest {
        /// What is wrong with it.
        unreadable: Box<ManifestError>,
        /// The id of the newest one that can be read.
        older: Option<String>,
    },
    /// Backups of several clusters could be meant.
    #[error("this location has backups of more than one cluster; specify a backup id, such as {}", .candidates.join(" or "))]
    Ambiguous {
        /// The newest one of each cluster.
        candidates: Vec<String>,
    },
    /// All backups that could be meant are partial.
    #[error("no complete backup matches; to restore a partial backup, specify its id, such as {id}")]
    OnlyPartial {
        /// The newest one.
        id: String,
    },
    /// The backup has no such stream.
    #[error("backup {id} has no stream `{stream}`")]
    NoStream {
        /// The backup.
        id: String,
        /// The stream.
        stream: StreamName,
    },
    /// Each of several streams is in a backup, but none has them all.
    #[error("no single backup here has all of these streams: restore them separately")]
    NeverTogether,
    /// No backup has this stream.
    #[error("no backup here has a stream `{stream}`; `backup ls` lists them")]
    NowhereStream {
        /// The stream.
        stream: StreamName,
    },
    /// An object that describes the backup is missing or damaged.
    #[error("{object}: {what}")]
    Damaged {
        /// The object.
        object: String,
        /// What is wrong.
        what: String,
    },
    /// Written by a later version.
    #[error("{object} has format {found}; this program reads formats up to {NEWEST_FORMAT}: use a newer version")]
    Format {
        /// The object.
        object: String,
        /// Its format.
        found: u32,
    },
}

fn such_as(older: &Option<String>) -> String {
    older.as_ref().map(|id| format!(", such as {id}")).unwrap_or_default()
}

/// The backups at a location, oldest first, and what is there but cannot be read.
#[derive(Debug, Default)]
pub struct Listed {
    /// The backups.
    pub backups: Vec<Backup>,
    /// Backup objects that are damaged or from a later version, with their ids.
    pub unreadable: Vec<(String, ManifestError)>,
    /// When each backup was written, by the storage's clock.
    pub(crate) written: BTreeMap<String, UnixMillis>,
}

impl Backup {
    /// Whether it lacks anything that could not be copied. A backup without a majority is expected to lack shards.
    pub fn is_partial(&self) -> bool {
        let lacks_shards =
            !self.without_majority && self.streams.iter().any(|stream| !stream.missing_shards.is_empty());
        let is_stale = self.stale_streams().next().is_some();
        lacks_shards || is_stale || self.missing_tables || !self.missing_streams.is_empty()
    }

    /// What it has of a stream.
    pub fn stream(&self, name: &StreamName) -> Option<&StreamInBackup> {
        self.streams.iter().find(|stream| stream.name == *name)
    }
}

impl StreamInBackup {
    /// The object that describes it.
    pub(crate) fn object(&self) -> Path {
        layout::stream_object(&self.name, &self.sha256)
    }
}

impl Listed {
    /// The newest backup, or the newest one that has this stream. Fails if a newer one cannot be read.
    pub fn newest(mut self, stream: Option<&StreamName>) -> Result<Backup, ManifestError> {
        let none = match stream {
            Some(stream) if !self.backups.is_empty() => ManifestError::NowhereStream { stream: stream.clone() },
            _ => ManifestError::None,
        };
        let newest = self.backups.into_iter().rfind(|backup| stream.is_none_or(|name| backup.stream(name).is_some()));
        // People leave other files here too, and programs their own, such as `._20270115T080000Z-3f9a1c2b.json`.
        let is_newer = |id: &str| {
            layout::time_of_backup(id).is_some_and(|time| {
                newest.as_ref().and_then(|newest| layout::time_of_backup(&newest.id)).is_none_or(|known| known <= time)
            })
        };
        self.unreadable.sort_by(|(a, _), (b, _)| a.cmp(b));
        match (self.unreadable.into_iter().rfind(|(id, _)| is_newer(id)), newest) {
            (Some((_, unreadable)), newest) => {
                let older = newest.map(|newest| newest.id);
                Err(ManifestError::Newest { unreadable: Box::new(unreadable), older })
            }
            (None, newest) => newest.ok_or(none),
        }
    }
}

/// The text of an object, and the SHA-256 of its first line.
pub(crate) fn encode(value: &impl Serialize) -> (Bytes, String) {
    let json = serde_json::to_string(value).expect("it has a JSON form with text keys");
    let sha256 = base16ct::lower::encode_string(&Sha256::digest(&json));
    (format!("{json}\n{sha256}\n").into(), sha256)
}

#[derive(Deserialize)]
struct Format {
    format: u32,
}

/// The value in an object. `expected` is its SHA-256 if another object names it.
pub(crate) fn decode<T: DeserializeOwned>(
    object: &str,
    content: &[u8],
    expected: Option<&str>,
) -> Result<T, ManifestError> {
    let damaged = |what: &str| ManifestError::Damaged { object: object.to_owned(), what: what.to_owned() };
    let text = std::str::from_utf8(content).map_err(|_| damaged("it is not valid UTF-8"))?;
    let mut lines = text.lines().map(trim_invisible).filter(|line| !line.is_empty());
    let (Some(json), Some(sha256), None) = (lines.next(), lines.next(), lines.next()) else {
        return Err(damaged("it is truncated"));
    };
    let found = base16ct::lower::encode_string(&Sha256::digest(json));
    if found != sha256 || expected.is_some_and(|expected| found != expected) {
        return Err(damaged("its content does not match its SHA-256"));
    }
    let error = |error: serde_json::Error| damaged(&error.to_string());
    let Format { format } = serde_json::from_str(json).map_err(error)?;
    if !(FORMAT..=NEWEST_FORMAT).contains(&format) {
        return Err(ManifestError::Format { object: object.to_owned(), found: format });
    }
    serde_json::from_str(json).map_err(error)
}

/// Lists the backups at a location.
pub async fn list(store: &Store) -> Result<Listed, BackupError> {
    let mut listed = Listed::default();
    let found = store.list(&layout::backups_folder()).await?;
    // People and tools leave other files here.
    let written = BTreeMap::from_iter(found.iter().filter_map(|it| Some((layout::backup_id(&it.name)?, it.written))));
    listed.written = written.iter().map(|(id, at)| ((*id).to_owned(), *at)).collect();
    let reads: Vec<_> = written.into_keys().map(|id| async move { (id, read_backup(store, id).await) }).collect();
    let mut reads = futures::stream::iter(reads).buffered(READS_MAX);
    while let Some((id, read)) = reads.next().await {
        match read {
            Ok(backup) => listed.backups.push(backup),
            // It was deleted meanwhile.
            Err(BackupError::Manifest(ManifestError::Unknown { .. })) => {}
            Err(BackupError::Manifest(error)) => listed.unreadable.push((id.to_owned(), error)),
            Err(error) => return Err(error),
        }
    }
    listed.backups.sort_by(|a, b| (a.order(), &a.id).cmp(&(b.order(), &b.id)));
    Ok(listed)
}

/// The ids of the backups at a location, readable or not. They sort in [order](crate::order), to the second.
pub(crate) async fn ids(store: &Store) -> Result<BTreeSet<String>, BackupError> {
    let found = store.list(&layout::backups_folder()).await?;
    let ids = found.iter().filter_map(|found| layout::backup_id(&found.name));
    Ok(ids.filter(|id| layout::time_of_backup(id).is_some()).map(str::to_owned).collect())
}

/// Whether there is any backup at a location, readable or not.
pub async fn exist(store: &Store) -> Result<bool, BackupError> {
    let folder = layout::backups_folder();
    let mut found = std::pin::pin!(store.found(&folder));
    while let Some(found) = found.try_next().await? {
        if layout::backup_id(&found.name).is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

pub(crate) async fn read_backup(store: &Store, id: &str) -> Result<Backup, BackupError> {
    let object = layout::backup_object(id);
    let content = store.get(&object).await?.ok_or_else(|| ManifestError::Unknown { id: id.to_owned() })?;
    Ok(decode(object.as_ref(), &content, None)?)
}

/// A backup by id, or the newest one.
pub async fn find(store: &Store, id: Option<&str>) -> Result<Backup, BackupError> {
    match id {
        Some(id) => read_backup(store, trim_invisible(id)).await,
        None => Ok(list(store).await?.newest(None)?),
    }
}

/// Writes the object that makes the backup exist.
pub async fn write_backup(
    store: &Store,
    created: UnixMillis,
    cluster: String,
    made: Made,
    streams: Vec<StreamInBackup>,
    tables: Vec<TableInBackup>,
) -> Result<Backup, BackupError> {
    let order = made.order_ms.map_or(created, UnixMillis);
    let (_, sha256) = encode(&(order, &streams));
    let id = format!("{}-{}", layout::time(order), &sha256[..8]);
    let Made {
        order_ms,
        without_majority,
        all_streams,
        jobs,
        resources,
        quotas,
        has_all_jobs,
        missing_streams,
        missing_tables,
        tables_stale,
        schedule_secs,
        set_back_ms,
        writer,
        consistency,
        has_patches,
    } = made;
    let format = match schedule_secs {
        _ if streams.iter().any(|stream| !stream.encryption_keys.is_empty()) => ENCRYPTED_FORMAT,
        _ if has_patches => PATCH_FORMAT,
        Some(_) => SECOND_FORMAT,
        None => FORMAT,
    };
    let backup = Backup {
        format,
        id,
        created_ms: created.0,
        order_ms,
        cluster,
        without_majority,
        all_streams,
        streams,
        tables,
        jobs,
        resources,
        quotas,
        has_all_jobs,
        missing_streams,
        missing_tables,
        tables_stale,
        schedule_secs,
        set_back_ms,
        writer,
        consistency,
    };
    store.put(&layout::backup_object(&backup.id), vec![encode(&backup).0]).await?;
    Ok(backup)
}

impl StreamContent {
    /// The content of a stream, in the oldest format that can say it.
    pub(crate) fn new(
        cluster: String,
        stream_id: StreamId,
        definition: StreamDefinition,
        shards: Vec<ShardContent>,
    ) -> StreamContent {
        let mut content = StreamContent {
            format: FORMAT,
            cluster,
            stream_id,
            definition,
            shards,
            jobs: None,
            scheduled: false,
            base: None,
        };
        content.set_format();
        content
    }

    /// Chooses the format again, after the shards or the jobs have changed.
    pub(crate) fn set_format(&mut self) {
        let StreamContent { shards, definition, .. } = &*self;
        let mut objects = shards.iter().flat_map(|shard| &shard.objects).flat_map(|name| name.parse::<RecordObject>());
        let mut jobs = self.jobs.iter().flatten().filter_map(|saved| saved.group.job.as_ref());
        self.format = match definition.settings.partitions {
            // Even if the stream no longer needs a key, its first objects may begin with expired, encrypted batches.
            _ if definition.encryption.epoch > 0 => ENCRYPTED_FORMAT,
            _ if jobs.any(|job| job.feature_level() >= FeatureLevel::OWNERSHIP) => FIFTH_FORMAT,
            _ if definition.needs_level_5_reader() => FIFTH_FORMAT,
            _ if shards.iter().any(|shard| !shard.start_offsets.is_empty() || shard.has_large_headers) => FIFTH_FORMAT,
            Some(_) => THIRD_FORMAT,
            None if objects.any(|object| object.keeps_headers) => THIRD_FORMAT,
            None if shards.iter().any(|shard| shard.tiered.is_some()) => SECOND_FORMAT,
            None => FORMAT,
        };
    }

    /// The object with its base, if it is stored as a patch.
    pub(crate) fn base_object(&self) -> Option<Path> {
        self.base.as_ref().map(|sha256| layout::stream_object(&self.definition.name, sha256))
    }

    /// The names of its record objects.
    pub(crate) fn record_objects(&self) -> impl Iterator<Item = Path> {
        self.shards.iter().flat_map(|shard| {
            let folder = layout::shard_folder(&self.cluster, self.stream_id, shard.shard);
            shard.objects.iter().map(move |name| folder.clone().join(name.as_str()))
        })
    }
}

#[cfg(test)]
#[path = "manifest_test.rs"]
mod manifest_test;
