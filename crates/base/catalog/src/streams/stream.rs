//! One stream: its settings, its shards and its status.
//!
//! ```text
//!   Creating ──► Active ◄──► Updating          while a reshard or a scaling runs, reads and writes
//!       │           │           │              continue and other structural changes wait
//!       └───────────┴───────────┴──► Deleting ──► removed (the name can be used again)
//! ```

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use thalweg_types::limits::RETENTION_HOURS_UNLIMITED;
use thalweg_types::{HashKey, PartitionLayout, ShardId, StreamId, StreamName, UnixMillis};

use crate::{
    ConsumerGroup, ConsumerRef, FanOutConsumer, ReshardId, Shard, ShardClosing, Shards, StreamEncryption, StreamMode,
    StreamSettings, StreamTiering, TopicOrigin,
};

/// After skipped ids, the next shard has a multiple of this as its id. No stream gets as many shards.
const SHARD_IDS_STEP: u32 = 1_000_000;

/// Milliseconds in an hour.
pub(crate) const HOUR_MS: u64 = 3_600_000;

/// A stream as the catalog holds it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stream {
    /// Distinguishes this stream from earlier ones of the same name.
    pub id: StreamId,
    /// The name that clients use.
    pub name: StreamName,
    /// Its status.
    pub status: StreamStatus,
    /// All its shards that have not been deleted yet.
    pub shards: Shards,
    /// The id that the next shard gets.
    pub next_shard: ShardId,
    /// How long records stay readable: 24 to 8,760, or longer in a topic, up to [`RETENTION_HOURS_UNLIMITED`].
    pub retention_hours: u32,
    /// Replicas a shard should have; fewer while the cluster has fewer nodes.
    pub replication: u32,
    /// When a write counts as durable and is acknowledged.
    pub durability: Durability,
    /// Largest record, data and partition key together.
    pub record_bytes_max: u32,
    /// When it was created; never changes.
    pub created_at: UnixMillis,
    /// Records older than this are deleted, even if the current retention would keep them. Only moves forward.
    pub trimmed_until: UnixMillis,
    /// Records older than this are deleted by a trim or by the size limit, even if a job holds them. Closed shards stay
    /// until retention ends, so that their readers find the children. Only moves forward.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dropped_until: Option<UnixMillis>,
    /// No record expires before this time, because a recovery may have lost an increase of the retention or of the size
    /// limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expiry_resumes_at: Option<UnixMillis>,
    /// What is known about its tiered records.
    #[serde(default, skip_serializing_if = "StreamTiering::is_default")]
    pub tiering: StreamTiering,
    /// The keys with which its records are encrypted.
    #[serde(default, skip_serializing_if = "StreamEncryption::is_default")]
    pub encryption: StreamEncryption,
    /// Running reshards.
    pub reshards: Vec<ReshardId>,
    /// The running change of the shard count.
    pub scaling: Option<Scaling>,
    /// All other settings.
    #[serde(default)]
    pub settings: StreamSettings,
    /// Its fan-out consumers by name.
    #[serde(default)]
    pub consumers: BTreeMap<String, FanOutConsumer>,
    /// Its consumer groups by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub groups: BTreeMap<String, ConsumerGroup>,
    /// When changes of the shard count started, rising. At most as many as the rules of Kinesis count
    /// within a day.
    #[serde(default)]
    pub scalings: Vec<UnixMillis>,
    /// Set while the records of a backup are written into its shards.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub loading: Option<Loading>,
    /// Where a restored stream was first created. See [`crate::Catalog::origin_of`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<TopicOrigin>,
}

/// What is known of a stream whose records are being restored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loading {
    /// Names the backup. An interrupted restore continues only from the same one.
    pub source: String,
    /// The consumers that the stream gets when all records are there.
    pub consumers: Vec<FanOutConsumer>,
    /// The consumer groups that the stream gets then, by name. Their generation is that of the restored positions.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub groups: BTreeMap<String, ConsumerGroup>,
    /// The ends of the shards that were closed in the backup.
    pub closed: BTreeMap<ShardId, ShardClosing>,
}

/// See [`Stream::expired_until`].
pub(super) fn expired_until(retention_hours: u32, trimmed_until: UnixMillis, now: UnixMillis) -> UnixMillis {
    now.minus_ms(u64::from(retention_hours) * HOUR_MS).max(trimmed_until)
}

/// The time by which records expire. It is the start of the epoch while a recovery has paused the expiry.
pub(super) fn expiry_time(resumes_at: Option<UnixMillis>, now: UnixMillis) -> UnixMillis {
    if resumes_at.is_some_and(|resumes_at| now < resumes_at) { UnixMillis(0) } else { now }
}

/// The status of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StreamStatus {
    /// The groups of its first shards are being started.
    Creating,
    /// All operations are allowed.
    Active,
    /// Its shards or its encryption key change; reads and writes continue.
    Updating,
    /// Its data is being deleted.
    Deleting,
}

impl StreamStatus {
    /// The name that clients of the Kinesis API see.
    pub fn as_str(self) -> &'static str {
        match self {
            StreamStatus::Creating => "CREATING",
            StreamStatus::Active => "ACTIVE",
            StreamStatus::Updating => "UPDATING",
            StreamStatus::Deleting => "DELETING",
        }
    }
}

/// The condition that a majority of replicas must meet before a write is acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Durability {
    /// The record is on stable storage.
    #[default]
    Fsync,
    /// The record is in the operating system's memory; a power failure on a majority may lose it.
    Os,
}

/// A running change of the shard count.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scaling {
    /// Number of open shards at the end.
    pub target: u32,
    /// Number of open shards at the start.
    pub from: u32,
    /// When it started.
    pub started_at: UnixMillis,
    /// The partitions that all shards receive first, if the stream's partitions are being changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub layout: Option<PartitionLayout>,
}

impl Stream {
    /// Skips ids that a cluster with a newer state may have given. A consumer that has read such a shard would take a new
    /// one with the same id for it.
    pub(crate) fn skip_shard_ids(&mut self) {
        self.next_shard = ShardId((self.next_shard.0 / SHARD_IDS_STEP + 1) * SHARD_IDS_STEP);
    }

    /// The open shard for `key`; `None` while the stream is being created.
    pub fn shard_for(&self, key: HashKey) -> Option<&Shard> {
        self.shards.for_key(key)
    }

    /// The open shards by rising start key. Their ranges tile the hash space.
    pub fn open_shards(&self) -> impl DoubleEndedIterator<Item = &Shard> {
        self.shards.open()
    }

    /// A shard by id; `None` if it is unknown or still opening.
    pub fn visible_shard(&self, id: ShardId) -> Option<&Shard> {
        self.shards.get(id).filter(|shard| shard.is_visible())
    }

    /// Deletes closed shards, and everything that refers to them.
    pub(crate) fn remove_shards(&mut self, ids: &[ShardId]) {
        self.shards.edit(|by_id| ids.iter().for_each(|id| drop(by_id.remove(id))));
        self.tiering.lost.retain(|lost| !ids.contains(&lost.shard));
        for group in self.groups.values_mut() {
            group.shard_starts.retain(|shard, _| !ids.contains(shard));
        }
    }

    /// The shards without children, whatever their state.
    pub(crate) fn leaves(&self) -> Vec<&Shard> {
        let parents: BTreeSet<ShardId> = self.shards.iter().flat_map(|shard| shard.parents.iter().copied()).collect();
        self.shards.iter().filter(|shard| !parents.contains(&shard.id)).collect()
    }

    /// Whether reads and writes are served.
    pub fn serves(&self) -> bool {
        matches!(self.status, StreamStatus::Active | StreamStatus::Updating)
    }

    /// Whether the cluster chooses the number of shards.
    pub fn is_on_demand(&self) -> bool {
        self.settings.mode == StreamMode::OnDemand
    }

    /// A fan-out consumer, if its current registration is the wanted one.
    pub fn consumer(&self, wanted: &ConsumerRef) -> Option<&FanOutConsumer> {
        self.consumers.get(&wanted.name).filter(|consumer| wanted.names(consumer))
    }

    /// Whether its records never expire.
    pub fn has_unlimited_retention(&self) -> bool {
        self.retention_hours == RETENTION_HOURS_UNLIMITED
    }

    /// Retention in milliseconds. Unlimited retention is about 490,000 years, which fits into an `i64`.
    pub fn retention_ms(&self) -> u64 {
        u64::from(self.retention_hours) * HOUR_MS
    }

    /// The oldest arrival time that may still be readable at `now`, as clients see it: never before the
    /// creation of the stream.
    pub fn trim_horizon(&self, now: UnixMillis) -> UnixMillis {
        self.expired_until(now).max(self.created_at)
    }

    /// Records that arrived before this time are past retention at `now`. The creation time is no lower
    /// bound here, because a record's arrival time may come from a clock that is behind the one that set
    /// the creation time.
    pub(crate) fn expired_until(&self, now: UnixMillis) -> UnixMillis {
        expired_until(self.retention_hours, self.trimmed_until, expiry_time(self.expiry_resumes_at, now))
    }

    /// Until when a recovery has paused the expiry and the size limit, if the pause lasts at `now`.
    pub fn expiry_paused_until(&self, now: UnixMillis) -> Option<UnixMillis> {
        self.expiry_resumes_at.filter(|resumes_at| now < *resumes_at)
    }

    /// Records that arrived before this time are deleted, even if the retention would keep them.
    pub fn deleted_until(&self) -> UnixMillis {
        self.trimmed_until.max(self.dropped_until.unwrap_or_default())
    }

    /// Records that arrived before this time have expired at `now`, or were deleted.
    pub fn removed_until(&self, now: UnixMillis) -> UnixMillis {
        expired_until(self.retention_hours, self.deleted_until(), expiry_time(self.expiry_resumes_at, now))
    }

    /// Changes the retention. Records that have expired by `now` stay deleted, even if the new one is longer.
    pub(crate) fn retain_for(&mut self, hours: u32, now: UnixMillis) {
        self.end_retention_of(self.retention_hours, now);
        self.retention_hours = hours;
        self.tiering.grace = None;
    }

    /// Makes the expiry by a retention that is being replaced final. A recovery's pause of the expiry ends instead.
    pub(super) fn end_retention_of(&mut self, hours: u32, now: UnixMillis) {
        self.trimmed_until = expired_until(hours, self.trimmed_until, expiry_time(self.expiry_resumes_at.take(), now));
    }

    /// Number of shards that count towards limits: the open ones, and those that a stream that is being
    /// created will open.
    pub(crate) fn counted_shards(&self) -> usize {
        match self.status {
            StreamStatus::Creating => self.leaves().len(),
            StreamStatus::Active | StreamStatus::Updating => self.shards.open_count(),
            StreamStatus::Deleting => 0,
        }
    }

    /// Sets the status to Active if neither the shards nor the key are changing, and otherwise to Updating.
    pub(crate) fn refresh_status(&mut self) {
        if self.serves() {
            let idle = self.reshards.is_empty() && self.scaling.is_none() && !self.encryption.is_changing;
            self.status = if idle { StreamStatus::Active } else { StreamStatus::Updating };
        }
    }
}
