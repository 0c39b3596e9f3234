//! A standby: a cluster that loads the backups of another one, its *source*, until an operator opens it.
//!
//! ```text
//!   Following ──open──► Opening ──────► Sealing ─────────────► Open
//!   loads each          loads the last  seals the logs, and    remembers where each shard of the source ends here,
//!   new backup          backup          opens the streams      for the remainder
//! ```
//! Its streams are loading, like those of a restore. The positions of their readers cannot enter the logs before the last
//! batch has, so the catalog keeps them. That lets a standby open when the storage is gone.
//!
//! Holds: a standby that is not open has no streams but those of its source, and that of the lease tables. From `Sealing`
//! on, no definition changes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use thalweg_types::{GroupId, NodeId, ShardId, StreamId, StreamName, UnixMillis};

use crate::{
    BackupMark, BackupTrouble, Catalog, FeatureLevel, Shard, StaleStreams, StorageAddress, Stream, StreamDefinition,
    StreamStatus, placement,
};

/// The state of a standby.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Standby {
    /// Where the backups are.
    pub from: StorageAddress,
    /// The id of the source, once it is known.
    pub cluster: Option<String>,
    /// When it began to follow.
    pub since: UnixMillis,
    /// How far it is.
    pub phase: StandbyPhase,
    /// Whether it opens even if it [is not complete](Standby::is_complete).
    pub is_forced: bool,
    /// The newest backup that was loaded as a whole.
    pub loaded: Option<BackupMark>,
    /// The time of the newest backup of which anything was loaded.
    pub begun: UnixMillis,
    /// Shards with this group or a later one may have lost their records with a node, and are loaded again.
    pub reloading_from: Option<GroupId>,
    /// How often shards were given to other nodes.
    pub moves: u64,
    /// The lease tables that it has loaded.
    pub tables: BTreeSet<String>,
    /// Ids below the next one that no stream has had. Streams of the source may appear out of order, and keep their ids.
    pub unused_ids: BTreeSet<StreamId>,
    /// Why the last attempt failed.
    pub trouble: Option<BackupTrouble>,
    /// Why it was opened without a last look at the backups.
    pub unread: Option<BackupTrouble>,
    /// When its last stream was opened.
    pub opened_at: Option<UnixMillis>,
    /// How many Kafka offsets stay unused when it opens. Without it, offsets jump to a number that follows from the clock.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offset_gap: Option<u64>,
    /// The streams that are behind the others, because the source cannot back them up or the standby cannot load them.
    #[serde(default, skip_serializing_if = "StaleStreams::is_empty")]
    pub stale: StaleStreams,
    /// The stamps of the scheduled backups that it has loaded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub writer: Option<SourceWriter>,
    /// What an operator must know about the positions in the loaded backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub position_warning: Option<String>,
    /// Why it had no room for a backup that is newer than the loaded one. Until it loads one, it opens only by force.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refusal: Option<BackupTrouble>,
}

/// The [stamps](crate::Ownership::writer) with which the source has written its backups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceWriter {
    /// The newest one.
    pub current: u64,
    /// The one before it. If that returns, two clusters are writing.
    pub former: Option<u64>,
}

/// The phases of a standby, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StandbyPhase {
    /// It loads each new backup.
    Following,
    /// It loads the newest backup for the last time.
    Opening,
    /// It ends the logs of its shards, and opens its streams.
    Sealing,
    /// It is a cluster like any other.
    Open,
}

/// What a standby knows of one stream of its source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StandbyStream {
    /// Its name at both sites.
    pub name: StreamName,
    /// Its incarnation in this cluster.
    pub id: StreamId,
    /// The SHA-256 of the object that describes it in the newest backup that was begun.
    pub sha256: String,
    /// The positions of its readers in that backup. The catalog does not read them. Empty once the stream is opened.
    pub positions: String,
    /// Once the stream is opened: for each shard of the source, the log index from which on this cluster lacks its records.
    pub ends: BTreeMap<ShardId, u64>,
    /// Once the stream is opened: the first shard that the source never had.
    pub first_own_shard: ShardId,
    /// Records that arrived before this time were not loaded, because a lower retention was hiding them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hidden_until: Option<UnixMillis>,
}

/// A change of the standby. `source` is the id that a stream has in the source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the fields are those of `Standby` and `StandbyStream`")]
pub enum StandbyChange {
    /// Makes the cluster a standby, or lets it read the backups of its source at another address.
    Follow { from: StorageAddress, cluster: Option<String> },
    /// Ends following, and deletes the loading streams. An open standby only forgets its source.
    Stop,
    /// Begins to open. A repetition forgets the last failure, so that its caller sees only newer ones.
    Open { force: bool },
    /// Sets the gap in Kafka offsets, before the streams are opened.
    SetOffsetGap { offset_gap: u64 },
    /// Begins to load a backup.
    Begin { cluster: String, backup: UnixMillis },
    /// Creates a loading stream as this backup has it, or brings it up to date.
    Define { backup: UnixMillis, definition: Box<StreamDefinition>, sha256: String, positions: String },
    /// Deletes a stream that this backup does not have.
    Forget { backup: UnixMillis, source: StreamId },
    /// Gives the [stranded shards](Catalog::stranded_shards) of a stream to other nodes, without their records.
    Move { source: StreamId },
    /// A backup is loaded, into the shards as they were after so many moves.
    Loaded { backup: BackupMark, tables: BTreeSet<String>, moves: u64 },
    /// Notes why the work fails, or that it does not any more.
    Note { trouble: Option<BackupTrouble> },
    /// Notes the streams that are behind the others, as of this backup.
    NoteStale { backup: UnixMillis, stale: StaleStreams },
    /// Notes the stamp of the backup that is being loaded.
    NoteWriter { backup: UnixMillis, writer: u64 },
    /// Notes the warning about the positions in this backup, or that it has none.
    NotePositions { backup: UnixMillis, warning: Option<String> },
    /// Notes that the standby has no room for this backup, unless it has loaded the backup since.
    NoteRefusal { backup: UnixMillis, why: BackupTrouble },
    /// Nothing more is loaded.
    Seal { unread: Option<BackupTrouble> },
    /// All logs of a stream are sealed: creates the shards for new records.
    OpenStream { source: StreamId, ends: BTreeMap<ShardId, u64> },
    /// All streams are open.
    Opened,
    /// The records of a shard of the source below this index were put into the stream of this name.
    Put { source: StreamId, name: StreamName, shard: ShardId, end: u64 },
}

impl StandbyPhase {
    /// The phase as one word. Operators see two of them as one.
    pub fn name(self) -> &'static str {
        match self {
            StandbyPhase::Following => "following",
            StandbyPhase::Opening | StandbyPhase::Sealing => "opening",
            StandbyPhase::Open => "open",
        }
    }
}

impl Standby {
    /// Whether it has every record of the backup that it loaded last.
    pub fn is_complete(&self) -> bool {
        self.loaded.is_some() && self.reloading_from.is_none()
    }

    /// The time from which on it may lack records of its source. Before the first backup, that of its own beginning.
    pub fn loaded_until(&self) -> UnixMillis {
        self.stale.complete_until(self.loaded.as_ref().map_or(self.since, |loaded| loaded.created_at))
    }
}

impl StandbyChange {
    /// The level from which on all nodes understand the change.
    pub(crate) fn feature_level(&self) -> FeatureLevel {
        match self {
            StandbyChange::SetOffsetGap { .. } | StandbyChange::NoteStale { .. } | StandbyChange::NoteWriter { .. } => {
                FeatureLevel::OWNERSHIP
            }
            StandbyChange::NotePositions { .. } => FeatureLevel::POSITION_WARNINGS,
            StandbyChange::NoteRefusal { .. } => FeatureLevel::STANDBY_REFUSALS,
            _ => FeatureLevel::MANAGED_JOBS,
        }
    }

    /// The nodes of each shard that the change creates.
    pub(crate) fn placement(&self, catalog: &Catalog, seed: u64) -> Vec<Vec<NodeId>> {
        let (shards, replication) = match self {
            StandbyChange::Define { definition, .. } => {
                let known = catalog.followed_stream(definition.id);
                let is_new = |id| known.is_none_or(|stream| stream.shards.get(id).is_none());
                (definition.shards.iter().filter(|shard| is_new(shard.id)).count(), 1)
            }
            StandbyChange::Move { source } => (catalog.stranded_shards(*source).count(), 1),
            StandbyChange::OpenStream { source, .. } => {
                catalog.followed_stream(*source).map_or((0, 1), |stream| (stream.leaves().len(), stream.replication))
            }
            _ => return Vec::new(),
        };
        placement::place(catalog, shards, replication, seed)
    }
}

impl Catalog {
    /// The standby, also after it was opened.
    pub fn standby(&self) -> Option<&Standby> {
        self.standby.as_deref()
    }

    /// The standby, until it is open.
    pub fn closed_standby(&self) -> Option<&Standby> {
        self.standby().filter(|standby| standby.phase != StandbyPhase::Open)
    }

    /// The streams of the source, by the ids that they have there.
    pub fn standby_streams(&self) -> impl Iterator<Item = (StreamId, &Arc<StandbyStream>)> {
        self.standby_streams.iter().map(|(source, stream)| (*source, stream))
    }

    /// One of them.
    pub fn standby_stream(&self, source: StreamId) -> Option<&Arc<StandbyStream>> {
        self.standby_streams.get(&source)
    }

    /// The stream into which a stream of the source is being loaded.
    pub fn followed_stream(&self, source: StreamId) -> Option<&Arc<Stream>> {
        let stream = self.stream_by_id(self.standby_stream(source)?.id)?;
        (stream.loading.is_some() && stream.status == StreamStatus::Creating).then_some(stream)
    }

    /// The streams whose source has raised its retention again, and has thereby brought back records that the standby lacks.
    pub fn streams_lacking_recalled(&self) -> impl Iterator<Item = &Arc<Stream>> {
        self.standby_streams().filter_map(|(source, followed)| {
            let stream = self.followed_stream(source)?;
            (stream.trim_horizon(self.standby()?.begun) < followed.hidden_until?).then_some(stream)
        })
    }

    /// Its shards on nodes that are dead or draining, if another node can take them.
    pub fn stranded_shards(&self, source: StreamId) -> impl Iterator<Item = &Shard> {
        let stream = self.followed_stream(source).filter(|_| self.active_nodes().next().is_some());
        let is_active = |node: &NodeId| self.node(*node).is_some_and(|node| node.may_receive());
        stream
            .into_iter()
            .flat_map(|stream| stream.shards.iter())
            .filter(move |shard| !shard.replicas.iter().any(is_active))
    }
}
