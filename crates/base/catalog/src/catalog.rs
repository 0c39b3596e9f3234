//! The catalog: one value with everything that the cluster has agreed on.
//!
//! The controller's replicas change it by [`Catalog::apply`]. Every other node holds an immutable image
//! (`Arc<Catalog>`) of some revision. Clones share their equal parts, so the cost of an image does not
//! depend on its size. [`crate::Changes`] describes the difference between two images.
//!
//! Holds: `revision` rises by one with each change and only then. A command that is refused, or that
//! changes nothing, leaves the catalog as it was. Two catalogs that applied the same commands are equal.

use std::fmt;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};
use thalweg_types::{GroupId, KeyName, NodeId, ShardId, StreamId, StreamName, UnixMillis};

use crate::changed;
use crate::encryption::keys::{EncryptionMode, NamedKey};
use crate::revisions::summary::{ShardPlace, Summary};
use crate::settings::fan_out::Retired;
use crate::settings::key_files::KeyFiles;
use crate::settings::logouts::Logouts;
use crate::streams::index::Streams;
use crate::{
    AccessKey, AccountSettings, BackupSchedule, Demands, FeatureLevel, FormerSecret, Function, Movement, Node,
    Ownership, Place, Quota, Reshard, ReshardId, Rollback, SetAsideReplica, Shard, Standby, StandbyStream,
    StorageAddress, Stream, TableSchema, Tiering,
};

/// Default limit of open shards in all streams together.
const SHARD_LIMIT_DEFAULT: u32 = 20_000;

/// Everything the cluster has agreed on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Catalog {
    pub(crate) revision: u64,
    pub(crate) cluster: Option<Cluster>,
    pub(crate) controller_voters: Vec<NodeId>,
    pub(crate) shard_limit: u32,
    pub(crate) nodes: OrdMap<NodeId, Node>,
    pub(crate) streams: Streams,
    pub(crate) reshards: OrdMap<ReshardId, Reshard>,
    pub(crate) next_stream: StreamId,
    pub(crate) next_group: GroupId,
    pub(crate) next_reshard: ReshardId,
    #[serde(default)]
    pub(crate) account: AccountSettings,
    #[serde(default)]
    pub(crate) access_keys: OrdMap<String, Arc<AccessKey>>,
    #[serde(default, skip_serializing_if = "KeyFiles::is_empty")]
    pub(crate) key_files: Arc<KeyFiles>,
    #[serde(default, skip_serializing_if = "Logouts::is_empty")]
    pub(crate) logouts: Arc<Logouts>,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub(crate) places: OrdMap<String, Arc<Place>>,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub(crate) schemas: OrdMap<String, Arc<TableSchema>>,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub(crate) functions: OrdMap<String, Arc<Function>>,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub(crate) quotas: OrdMap<String, Arc<Quota>>,
    #[serde(default, skip_serializing_if = "EncryptionMode::is_off")]
    pub(crate) encryption_mode: EncryptionMode,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub(crate) encryption_keys: OrdMap<KeyName, Arc<NamedKey>>,
    #[serde(default, skip_serializing_if = "Retired::is_empty")]
    pub(crate) retired_consumers: Retired,
    #[serde(default, skip_serializing_if = "FeatureLevel::is_first")]
    pub(crate) feature_level: FeatureLevel,
    #[serde(default, skip_serializing_if = "Demands::is_empty")]
    pub(crate) demands: Demands,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) tiering: Option<Arc<Tiering>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) backup_schedule: Option<Arc<BackupSchedule>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) standby: Option<Arc<Standby>>,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub(crate) standby_streams: OrdMap<StreamId, Arc<StandbyStream>>,
    #[serde(default, skip_serializing_if = "Ownership::is_default")]
    pub(crate) ownership: Arc<Ownership>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) rollback: Option<Rollback>,
    #[serde(default, skip_serializing_if = "Movement::is_default")]
    pub(crate) movement: Movement,
    #[serde(default, skip_serializing_if = "OrdSet::is_empty")]
    pub(crate) set_aside: OrdSet<SetAsideReplica>,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub(crate) assigned_groups: OrdMap<String, u64>,
    /// Derived from the other fields, never stored.
    #[serde(skip)]
    pub(crate) summary: Summary,
}

/// The cluster's identity.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cluster {
    /// Random text that distinguishes this cluster from others.
    pub id: String,
    /// The random key with which nodes authenticate the tokens that they give to clients. See
    /// [`secrets`](Cluster::secrets) for the valid ones.
    pub token_secret: String,
    /// The secret before it, while that is still valid.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub former_secret: Option<FormerSecret>,
    /// When the cluster was formed.
    pub formed_at: UnixMillis,
    /// What it was before it was recovered from the loss of most nodes, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub former: Vec<FormerCluster>,
    /// The time of the last recovery that may have lost records, or 0. It rises with each one, whatever the clocks show.
    #[serde(default, skip_serializing_if = "crate::jobs::is_zero")]
    pub last_loss_ms: u64,
}

/// A cluster before a recovery.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerCluster {
    /// The id that it had.
    pub id: String,
    /// The nodes that were given up. They cannot return.
    pub lost_nodes: Vec<NodeId>,
    /// The first id that those nodes may have given to a stream. Recoveries below feature level 7 did not record it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_unknown_stream: Option<StreamId>,
}

impl fmt::Debug for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Cluster { id, token_secret: _, former_secret: _, formed_at, former: _, last_loss_ms: _ } = self;
        f.debug_struct("Cluster").field("id", id).field("formed_at", formed_at).finish_non_exhaustive()
    }
}

impl Default for Catalog {
    fn default() -> Catalog {
        Catalog {
            revision: 0,
            cluster: None,
            controller_voters: Vec::new(),
            shard_limit: SHARD_LIMIT_DEFAULT,
            nodes: OrdMap::new(),
            streams: Streams::default(),
            reshards: OrdMap::new(),
            next_stream: StreamId(1),
            next_group: GroupId(GroupId::CONTROLLER.0 + 1),
            next_reshard: ReshardId(1),
            account: AccountSettings::default(),
            access_keys: OrdMap::new(),
            key_files: Arc::default(),
            logouts: Arc::default(),
            places: OrdMap::new(),
            schemas: OrdMap::new(),
            functions: OrdMap::new(),
            quotas: OrdMap::new(),
            encryption_mode: EncryptionMode::Off,
            encryption_keys: OrdMap::new(),
            retired_consumers: Retired::default(),
            feature_level: FeatureLevel::FIRST,
            demands: Demands::default(),
            tiering: None,
            backup_schedule: None,
            standby: None,
            standby_streams: OrdMap::new(),
            assigned_groups: OrdMap::new(),
            ownership: Arc::default(),
            rollback: None,
            movement: Movement::default(),
            set_aside: OrdSet::new(),
            summary: Summary::default(),
        }
    }
}

impl Catalog {
    /// The catalog of a new cluster.
    pub fn new() -> Catalog {
        Catalog::default()
    }

    /// The revision, which rises by one with each change.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// The cluster's identity, once it is formed.
    pub fn cluster(&self) -> Option<&Cluster> {
        self.cluster.as_ref()
    }

    /// The level that every node of the cluster has. Commands of a higher level must not be proposed.
    pub fn feature_level(&self) -> FeatureLevel {
        self.feature_level
    }

    /// What the cluster demands of its clients. Every node does, unless its own settings waive it.
    pub fn demands(&self) -> &Demands {
        &self.demands
    }

    /// The id that the next group gets. No group has ever had this id or a higher one.
    pub fn next_group(&self) -> GroupId {
        self.next_group
    }

    /// Nodes that should vote in the controller's group.
    pub fn controller_voters(&self) -> &[NodeId] {
        &self.controller_voters
    }

    /// Limit of open shards in all streams together.
    pub fn shard_limit(&self) -> u32 {
        self.shard_limit
    }

    /// The settings that apply to all streams together.
    pub fn account(&self) -> &AccountSettings {
        &self.account
    }

    /// All access keys by id.
    pub fn access_keys(&self) -> impl Iterator<Item = &Arc<AccessKey>> {
        self.access_keys.values()
    }

    /// An access key by id.
    pub fn access_key(&self, id: &str) -> Option<&Arc<AccessKey>> {
        self.access_keys.get(id)
    }

    /// All places outside the cluster, by name.
    pub fn places(&self) -> impl Iterator<Item = &Arc<Place>> {
        self.places.values()
    }

    /// A place outside the cluster by name.
    pub fn place(&self, name: &str) -> Option<&Arc<Place>> {
        self.places.get(name)
    }

    /// The storage for tiered records.
    pub fn tiering(&self) -> Option<&Tiering> {
        self.tiering.as_deref()
    }

    /// The storage that the cluster itself needs, and for what.
    pub fn storage_addresses(&self) -> Vec<(&'static str, &StorageAddress)> {
        let uses = [
            ("tiered records", self.tiering().map(|tiering| &tiering.storage)),
            ("tiered records that are being moved", self.tiering().and_then(|tiering| tiering.moving_from.as_ref())),
            ("scheduled backups", self.backup_schedule().map(|schedule| &schedule.settings.to)),
            ("the backups that this standby follows", self.closed_standby().map(|standby| &standby.from)),
        ];
        uses.into_iter().filter_map(|(purpose, address)| Some((purpose, address?))).collect()
    }

    /// On-demand streams that are not being deleted.
    pub fn on_demand_stream_count(&self) -> u32 {
        self.summary.on_demand_streams()
    }

    /// All nodes that ever registered, by id, including removed ones.
    pub fn nodes(&self) -> impl Iterator<Item = &Node> {
        self.nodes.values()
    }

    /// A node by id.
    pub fn node(&self, id: NodeId) -> Option<&Node> {
        self.nodes.get(&id)
    }

    /// Names of the streams that differ from those in `older`, including those that only exist there. If
    /// this catalog was derived from `older`, the cost depends only on the number of changes.
    pub fn streams_changed_since(&self, older: &Catalog) -> Vec<StreamName> {
        let changed = changed(older.streams.by_name(), self.streams.by_name());
        changed.map(|(name, _, _)| name.clone()).collect()
    }

    /// Number of streams, whatever their status.
    pub fn stream_count(&self) -> usize {
        self.streams.by_name().len()
    }

    /// All streams by name.
    pub fn streams(&self) -> impl Iterator<Item = &Arc<Stream>> {
        self.streams.values()
    }

    /// The streams whose names come after `name`, in order.
    pub fn streams_after(&self, name: &StreamName) -> impl Iterator<Item = &Arc<Stream>> {
        self.streams.after(name)
    }

    /// A stream by name, whatever its status.
    pub fn stream(&self, name: &StreamName) -> Option<&Arc<Stream>> {
        self.streams.get(name)
    }

    /// A stream by the id of its incarnation, whatever its status.
    pub fn stream_by_id(&self, id: StreamId) -> Option<&Arc<Stream>> {
        self.streams.by_id(id)
    }

    /// A shard by stream and id, visible or not.
    pub fn shard(&self, stream: &StreamName, shard: ShardId) -> Option<&Shard> {
        self.streams.get(stream)?.shards.get(shard)
    }

    /// The stream and shard that a group serves.
    pub fn shard_of_group(&self, group: GroupId) -> Option<(&Stream, &Shard)> {
        let (stream, shard) = self.summary.groups().get(&group)?;
        let stream = self.streams.get(stream)?;
        Some((stream, stream.shards.get(*shard)?))
    }

    /// The shard of each group.
    pub fn groups(&self) -> &OrdMap<GroupId, ShardPlace> {
        self.summary.groups()
    }

    /// Shards whose groups are not yet known to have the wanted voters, with their stream.
    pub fn unsettled_shards(&self) -> impl Iterator<Item = (&Stream, &Shard)> {
        self.summary.unsettled().filter_map(|group| self.shard_of_group(*group))
    }

    /// All shards of all streams, with their stream.
    pub fn shards(&self) -> impl Iterator<Item = (&Stream, &Shard)> {
        self.streams.values().flat_map(|stream| stream.shards.iter().map(move |shard| (stream.as_ref(), shard)))
    }

    /// Running reshards by id.
    pub fn reshards(&self) -> impl Iterator<Item = &Reshard> {
        self.reshards.values()
    }

    /// A running reshard by id.
    pub fn reshard(&self, id: ReshardId) -> Option<&Reshard> {
        self.reshards.get(&id)
    }

    /// The running reshard that closes or opens a shard.
    pub fn reshard_of(&self, stream: &Stream, shard: ShardId) -> Option<ReshardId> {
        let running = stream.reshards.iter().filter_map(|id| self.reshards.get(id));
        running.filter(|reshard| reshard.touches(shard)).map(|reshard| reshard.id).next()
    }

    /// Open shards of all streams together, including the shards of streams that are being created.
    pub fn open_shard_count(&self) -> u32 {
        self.summary.counted_shards()
    }

    /// Nodes that may receive replicas.
    pub fn active_nodes(&self) -> impl Iterator<Item = &Node> {
        self.nodes.values().filter(|node| node.may_receive())
    }

    /// Replicas that a new shard of a stream with this replication gets at the moment. Draining nodes
    /// take part if there are too few others.
    pub fn replicas_of_new_shards(&self, replication: u32) -> usize {
        self.nodes.values().filter(|node| node.is_alive()).count().min(replication as usize)
    }

    /// Replicas that a shard of a stream with this replication can have at the moment.
    pub fn replicas_possible(&self, replication: u32) -> usize {
        self.active_nodes().count().min(replication as usize)
    }
}
