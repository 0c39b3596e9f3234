//! Values derived from a whole catalog: its encoded size, its digest, the number of its shards, the load
//! of each node, and the shard of each group.
//!
//! Each command adds the values of new entries and subtracts those of replaced ones, so that limits,
//! placement and workflows need no walk over all streams.
//!
//! Holds: the summary depends only on the catalog's content, not on the order of commands that led to
//! it. It is derived, never stored.

use crc_fast::{CrcAlgorithm, checksum};
use imbl::{OrdMap, OrdSet};
use serde::{Serialize, Serializer};
use thalweg_types::{GroupId, NodeId, ShardId, StreamName};

use crate::changed;
use crate::revisions::encoding::to_bytes;
use crate::settings::fan_out::Retired;
use crate::streams::index::Streams;
use crate::streams::shards::ById;
use crate::{Catalog, Shard, Shards, Stream, StreamStatus};

/// The JSON around the entries of `places`. Without entries, the field is left out.
const PLACES_SHELL: &str = r#","places":{}"#;
/// The same for `schemas`.
const SCHEMAS_SHELL: &str = r#","schemas":{}"#;
/// The same for `functions`.
const FUNCTIONS_SHELL: &str = r#","functions":{}"#;
const QUOTAS_SHELL: &str = r#","quotas":{}"#;
const ENCRYPTION_KEYS_SHELL: &str = r#","encryption_keys":{}"#;
/// The same for `standby_streams`.
const STANDBY_STREAMS_SHELL: &str = r#","standby_streams":{}"#;
const ASSIGNED_GROUPS_SHELL: &str = r#","assigned_groups":{}"#;
/// The JSON around the entries of `retired_consumers`, if the field contains nothing else.
const RETIRED_SHELL: &str = r#","retired_consumers":{"last":{},"forgotten":0}"#;

/// The values derived from all entries of a catalog.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Summary {
    entries: Weight,
    counted_shards: u32,
    on_demand_streams: u32,
    scaling: OrdMap<StreamName, ()>,
    loads: OrdMap<NodeId, NodeLoad>,
    groups: OrdMap<GroupId, ShardPlace>,
    unsettled: OrdSet<GroupId>,
}

/// A shard's stream and id.
pub type ShardPlace = (StreamName, ShardId);

/// The number of bytes of encoded entries, and the sum of their checksums.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Weight {
    bytes: u64,
    digest: u64,
}

/// The load of a node, without streams that are being deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct NodeLoad {
    /// Shards that have the node in their wanted replicas.
    pub(crate) replicas: u32,
    /// Shards that it should lead, without closed ones.
    pub(crate) leaders: u32,
    /// Replicas that it has to run, including those that are not released yet.
    pub(crate) hosted: u32,
    /// The hosted replicas whose shards are closed, or were closed in the backup that is being loaded.
    pub(crate) closed: u32,
}

/// Whether a value is added or subtracted.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Sign {
    Plus,
    Minus,
}

impl Sign {
    fn apply(self, sum: &mut u32, change: u32) {
        *sum = match self {
            Sign::Plus => sum.wrapping_add(change),
            Sign::Minus => sum.wrapping_sub(change),
        };
    }
}

/// One entry of a map, encoded as a map with a single entry.
struct Entry<'a, K, V>(&'a K, &'a V);

impl<K: Serialize, V: Serialize> Serialize for Entry<'_, K, V> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map([(self.0, self.1)])
    }
}

impl Weight {
    /// The weight of an entry and the comma after it.
    fn of(key: &impl Serialize, value: &impl Serialize) -> Weight {
        let encoded = to_bytes(&Entry(key, value));
        Weight { bytes: encoded.len() as u64 - 1, digest: digest(&encoded) }
    }

    fn count(&mut self, sign: Sign, other: Weight) {
        let signed = |value: u64| if sign == Sign::Plus { value } else { value.wrapping_neg() };
        self.bytes = self.bytes.wrapping_add(signed(other.bytes));
        self.digest = self.digest.wrapping_add(signed(other.digest));
    }
}

fn digest(bytes: &[u8]) -> u64 {
    checksum(CrcAlgorithm::Crc64Nvme, bytes)
}

impl Summary {
    /// The summary of `after`, updated from that of `before`. The cost depends only on the number of
    /// changes between them.
    pub(crate) fn after(before: &Catalog, after: &Catalog) -> Summary {
        let mut summary = before.summary.clone();
        summary.count_entries(&before.nodes, &after.nodes);
        summary.count_entries(&before.reshards, &after.reshards);
        summary.count_entries(&before.access_keys, &after.access_keys);
        summary.count_entries(&before.places, &after.places);
        summary.count_entries(&before.schemas, &after.schemas);
        summary.count_entries(&before.functions, &after.functions);
        summary.count_entries(&before.quotas, &after.quotas);
        summary.count_entries(&before.encryption_keys, &after.encryption_keys);
        summary.count_entries(&before.standby_streams, &after.standby_streams);
        summary.count_entries(&before.assigned_groups, &after.assigned_groups);
        summary.count_entries(&before.retired_consumers.last, &after.retired_consumers.last);
        for (_, old, new) in changed(before.streams.by_name(), after.streams.by_name()) {
            let (old, new) = (old.map(AsRef::as_ref), new.map(AsRef::as_ref));
            old.into_iter().for_each(|old| summary.count_stream(Sign::Minus, old));
            new.into_iter().for_each(|new| summary.count_stream(Sign::Plus, new));
            summary.count_shards(old, new);
        }
        summary
    }

    /// The summary of a catalog that was not derived from another one.
    pub(crate) fn of(catalog: &Catalog) -> Summary {
        Summary::after(&Catalog::default(), catalog)
    }

    fn count_entries<K: Ord + Serialize, V: PartialEq + Serialize>(
        &mut self,
        before: &OrdMap<K, V>,
        after: &OrdMap<K, V>,
    ) {
        for (key, old, new) in changed(before, after) {
            old.into_iter().for_each(|old| self.entries.count(Sign::Minus, Weight::of(key, old)));
            new.into_iter().for_each(|new| self.entries.count(Sign::Plus, Weight::of(key, new)));
        }
    }

    /// Counts everything of a stream except its shards.
    fn count_stream(&mut self, sign: Sign, stream: &Stream) {
        let mut weight = Weight::of(&stream.name, &Stream { shards: Shards::default(), ..stream.clone() });
        // The last shard has no comma after it.
        weight.bytes -= u64::from(!stream.shards.is_empty());
        self.entries.count(sign, weight);
        sign.apply(&mut self.counted_shards, stream.counted_shards() as u32);
        let on_demand = stream.is_on_demand() && stream.status != StreamStatus::Deleting;
        sign.apply(&mut self.on_demand_streams, on_demand.into());
        if let Some(loading) = stream.loading.as_ref().filter(|_| stream.status != StreamStatus::Deleting) {
            for node in loading.closed.keys().filter_map(|id| stream.shards.get(*id)).flat_map(Shard::hosts) {
                self.change_load(node, |load| sign.apply(&mut load.closed, 1));
            }
        }
        match sign {
            Sign::Plus if stream.scaling.is_some() => drop(self.scaling.insert(stream.name.clone(), ())),
            _ => drop(self.scaling.remove(&stream.name)),
        }
    }

    fn count_shards(&mut self, old_stream: Option<&Stream>, new_stream: Option<&Stream>) {
        let none = ById::new();
        let shards = |stream: Option<&'_ Stream>| stream.map_or(none.clone(), |stream| stream.shards.by_id().clone());
        let (before, after) = (shards(old_stream), shards(new_stream));
        self.count_entries(&before, &after);
        for (id, old, new) in changed(&before, &after) {
            if let Some(old) = old {
                self.groups.remove(&old.group);
                self.unsettled.remove(&old.group);
            }
            if let (Some(stream), Some(shard)) = (new_stream, new) {
                self.groups.insert(shard.group, (stream.name.clone(), *id));
                if !shard.settled {
                    self.unsettled.insert(shard.group);
                }
            }
        }
        // The load of a stream is removed as a whole when its deletion starts.
        let loads = |stream: Option<&Stream>| stream.is_some_and(|stream| stream.status != StreamStatus::Deleting);
        let before = if loads(old_stream) { before } else { none.clone() };
        let after = if loads(new_stream) { after } else { none };
        for (_, old, new) in changed(&before, &after) {
            old.into_iter().for_each(|shard| self.count_load(Sign::Minus, shard));
            new.into_iter().for_each(|shard| self.count_load(Sign::Plus, shard));
        }
    }

    fn count_load(&mut self, sign: Sign, shard: &Shard) {
        let leader = shard.preferred_leader().filter(|_| shard.closed_at().is_none());
        for node in shard.hosts() {
            self.change_load(node, |load| {
                sign.apply(&mut load.hosted, 1);
                sign.apply(&mut load.closed, shard.closed_at().is_some().into());
                sign.apply(&mut load.replicas, shard.replicas.contains(&node).into());
                sign.apply(&mut load.leaders, (leader == Some(node)).into());
            });
        }
    }

    fn change_load(&mut self, node: NodeId, change: impl FnOnce(&mut NodeLoad)) {
        let mut load = self.load(node);
        change(&mut load);
        if load == NodeLoad::default() {
            self.loads.remove(&node);
        } else {
            self.loads.insert(node, load);
        }
    }

    /// The load of one node.
    pub(crate) fn load(&self, node: NodeId) -> NodeLoad {
        self.loads.get(&node).copied().unwrap_or_default()
    }

    /// The load of each node that has any.
    pub(crate) fn loads(&self) -> impl Iterator<Item = (NodeId, NodeLoad)> {
        self.loads.iter().map(|(node, load)| (*node, *load))
    }

    /// The shard of each group.
    pub(crate) fn groups(&self) -> &OrdMap<GroupId, ShardPlace> {
        &self.groups
    }

    /// Groups that are not yet known to have the wanted voters.
    pub(crate) fn unsettled(&self) -> impl Iterator<Item = &GroupId> {
        self.unsettled.iter()
    }

    /// Number of shards that count towards the limit.
    pub(crate) fn counted_shards(&self) -> u32 {
        self.counted_shards
    }

    /// Number of on-demand streams that are not being deleted.
    pub(crate) fn on_demand_streams(&self) -> u32 {
        self.on_demand_streams
    }

    /// Streams whose number of shards is being changed.
    pub(crate) fn scaling(&self) -> impl Iterator<Item = &StreamName> {
        self.scaling.keys()
    }
}

impl Catalog {
    /// A checksum of the content. The cost does not depend on the size of the catalog.
    pub fn digest(&self) -> u64 {
        self.summary.entries.digest.wrapping_add(digest(&self.without_entries().encode()))
    }

    /// The length of [`Catalog::encode`], computed without encoding all entries.
    pub(crate) fn encoded_len(&self) -> u64 {
        let rest = self.without_entries();
        let retired = &self.retired_consumers;
        let shell = if rest.retired_consumers.is_empty() && !retired.is_empty() { RETIRED_SHELL.len() } else { 0 };
        let shell = shell + if self.places.is_empty() { 0 } else { PLACES_SHELL.len() };
        let shell = shell + if self.schemas.is_empty() { 0 } else { SCHEMAS_SHELL.len() };
        let shell = shell + if self.functions.is_empty() { 0 } else { FUNCTIONS_SHELL.len() };
        let shell = shell + if self.quotas.is_empty() { 0 } else { QUOTAS_SHELL.len() };
        let shell = shell + if self.encryption_keys.is_empty() { 0 } else { ENCRYPTION_KEYS_SHELL.len() };
        let shell = shell + if self.standby_streams.is_empty() { 0 } else { STANDBY_STREAMS_SHELL.len() };
        let shell = shell + if self.assigned_groups.is_empty() { 0 } else { ASSIGNED_GROUPS_SHELL.len() };
        // The last entry of a map has no comma after it.
        let maps = [
            self.nodes.is_empty(),
            self.reshards.is_empty(),
            self.access_keys.is_empty(),
            self.places.is_empty(),
            self.schemas.is_empty(),
            self.functions.is_empty(),
            self.quotas.is_empty(),
            self.encryption_keys.is_empty(),
            self.standby_streams.is_empty(),
            self.assigned_groups.is_empty(),
            retired.last.is_empty(),
            self.streams.by_name().is_empty(),
        ];
        let commas = maps.iter().filter(|empty| !**empty).count() as u64;
        (rest.encode().len() + shell) as u64 + self.summary.entries.bytes - commas
    }

    /// The catalog without the entries of its maps.
    pub(crate) fn without_entries(&self) -> Catalog {
        Catalog {
            nodes: OrdMap::new(),
            streams: Streams::default(),
            reshards: OrdMap::new(),
            access_keys: OrdMap::new(),
            places: OrdMap::new(),
            schemas: OrdMap::new(),
            functions: OrdMap::new(),
            quotas: OrdMap::new(),
            encryption_keys: OrdMap::new(),
            standby_streams: OrdMap::new(),
            assigned_groups: OrdMap::new(),
            retired_consumers: Retired { last: OrdMap::new(), forgotten: self.retired_consumers.forgotten },
            summary: Summary::default(),
            ..self.clone()
        }
    }
}
