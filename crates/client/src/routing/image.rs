//! One stream at one revision: shards, leaders and replicas. Pure.
//!
//! Holds: `open` lists the open shards by rising start key, and their ranges tile the hash space, because the
//! catalog closes and opens shards in one step.

use std::collections::BTreeMap;

use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::v1;
use thalweg_types::{HashKey, NodeId, ShardId, StreamId};

use crate::admin::describe::{ShardDescription, StreamDescription};
use crate::routing::ShardRoute;

/// The routing of one stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Image {
    revision: u64,
    stream: StreamDescription,
    shards: BTreeMap<ShardId, ShardDescription>,
    open: Vec<(HashKey, ShardId)>,
    nodes: BTreeMap<NodeId, String>,
    /// The zones of the nodes that are connected to the controller.
    zones: BTreeMap<NodeId, String>,
    accepts_compressed: bool,
    // Leaders that refusals have named since, by shard.
    hints: BTreeMap<ShardId, String>,
}

impl TryFrom<v1::WatchRoutingResponse> for Image {
    type Error = WireError;

    fn try_from(wire: v1::WatchRoutingResponse) -> Result<Image, WireError> {
        let image = ImageParts::default().add(wire)?;
        image.ok_or_else(|| WireError::new(Reason::Internal, "the routing information is incomplete"))
    }
}

/// The shards that one call of `WatchRouting` has received so far.
#[derive(Default)]
pub(super) struct ImageParts(BTreeMap<ShardId, ShardDescription>);

impl ImageParts {
    /// Adds a response, and returns the image that it completes.
    pub(super) fn add(&mut self, wire: v1::WatchRoutingResponse) -> Result<Option<Image>, WireError> {
        if !wire.is_partial {
            self.0.clear();
        }
        for removed in wire.removed_shards {
            self.0.remove(&ShardId(removed));
        }
        for shard in wire.shards {
            let shard = ShardDescription::try_from(shard)?;
            self.0.insert(shard.id, shard);
        }
        if wire.has_more {
            return Ok(None);
        }
        let stream = wire
            .stream
            .ok_or_else(|| WireError::new(Reason::Internal, "the routing information contains no stream"))?;
        let connected = wire.nodes.iter().filter(|node| node.connected);
        let zones = connected.map(|node| (NodeId(node.node_id), node.zone.clone())).collect();
        let nodes = wire.nodes.into_iter().map(|node| (NodeId(node.node_id), node.public_address)).collect();
        let image = Image::new(wire.revision, stream.try_into()?, self.0.values().cloned().collect(), nodes);
        Ok(Some(Image { accepts_compressed: wire.accepts_compressed, zones, ..image }))
    }
}

impl Image {
    /// The image of these shards and nodes.
    pub(crate) fn new(
        revision: u64,
        stream: StreamDescription,
        shards: Vec<ShardDescription>,
        nodes: BTreeMap<NodeId, String>,
    ) -> Image {
        let shards: BTreeMap<_, _> = shards.into_iter().map(|shard| (shard.id, shard)).collect();
        let mut open: Vec<_> =
            shards.values().filter(|shard| shard.is_open()).map(|shard| (shard.range.start(), shard.id)).collect();
        open.sort_unstable();
        Image {
            revision,
            stream,
            shards,
            open,
            nodes,
            zones: BTreeMap::new(),
            accepts_compressed: false,
            hints: BTreeMap::new(),
        }
    }

    /// The revision of the catalog; it rises with every change.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Whether all nodes can read compressed batches.
    pub fn accepts_compressed(&self) -> bool {
        self.accepts_compressed
    }

    /// The stream and its settings.
    pub fn stream(&self) -> &StreamDescription {
        &self.stream
    }

    /// The incarnation of the stream.
    pub fn stream_id(&self) -> StreamId {
        self.stream.id
    }

    /// A shard by id, open or closed.
    pub fn shard(&self, id: ShardId) -> Option<&ShardDescription> {
        self.shards.get(&id)
    }

    /// All shards within retention, by id.
    pub fn shards(&self) -> impl Iterator<Item = &ShardDescription> {
        self.shards.values()
    }

    /// The shards that take records, by rising hash keys.
    pub fn open_shards(&self) -> impl Iterator<Item = &ShardDescription> {
        self.open.iter().map(|(_, id)| &self.shards[id])
    }

    /// The open shard that takes `key`; `None` while the stream is being created.
    pub fn shard_for(&self, key: HashKey) -> Option<&ShardDescription> {
        let above = self.open.partition_point(|(start, _)| *start <= key);
        let (_, id) = self.open.get(above.checked_sub(1)?)?;
        self.shards.get(id).filter(|shard| shard.range.contains(key))
    }

    /// The place for records with `key`.
    pub fn route(&self, key: HashKey) -> Option<ShardRoute> {
        let shard = self.shard_for(key)?.id;
        let leader = self.leader_address(shard).map(str::to_owned);
        Some(ShardRoute { stream_id: self.stream.id, shard, leader })
    }

    /// `host:port` of a shard's leader, if one is known.
    pub fn leader_address(&self, shard: ShardId) -> Option<&str> {
        let named = || self.address(self.shards.get(&shard)?.leader?);
        self.hints.get(&shard).map(String::as_str).or_else(named)
    }

    /// The term of the newest election that is known for a shard.
    pub(crate) fn leader_term(&self, shard: ShardId) -> u64 {
        self.shards.get(&shard).map_or(0, |shard| shard.leader_term)
    }

    fn address(&self, node: NodeId) -> Option<&str> {
        self.nodes.get(&node).map(String::as_str).filter(|address| !address.is_empty())
    }

    /// Whether the node at this address has a replica of a shard.
    pub(crate) fn has_replica_at(&self, shard: ShardId, address: &str) -> bool {
        self.shard(shard).is_some_and(|shard| shard.replicas.iter().any(|node| self.address(*node) == Some(address)))
    }

    /// The address and the zone of each replica of a shard whose node is connected.
    pub(super) fn live_replicas(&self, shard: ShardId) -> impl Iterator<Item = (&str, &str)> {
        let replicas = self.shard(shard).into_iter().flat_map(|shard| &shard.replicas);
        replicas.filter_map(|node| Some((self.address(*node)?, self.zones.get(node)?.as_str())))
    }

    /// Whether at most half of the replicas of a shard are connected.
    pub(crate) fn lacks_quorum(&self, shard: ShardId) -> bool {
        self.shard(shard).is_some_and(|known| 2 * self.live_replicas(shard).count() <= known.replicas.len())
    }

    /// The nodes to ask about a shard, in this order: its leader, its replicas, all others. Nodes that are out of contact
    /// come last, because a call to a silent machine ends only with its timeout.
    pub fn candidates(&self, shard: ShardId) -> Vec<String> {
        let replicas = self.shards.get(&shard).map_or(&[][..], |shard| &shard.replicas);
        let replicas = replicas.iter().filter_map(|node| self.address(*node));
        let all = self.leader_address(shard).into_iter().chain(replicas).chain(self.addresses());
        let mut candidates: Vec<String> = Vec::new();
        for address in all {
            if !candidates.iter().any(|known| known == address) {
                candidates.push(address.to_owned());
            }
        }
        let is_connected = |address: &str| self.zones.keys().any(|node| self.address(*node) == Some(address));
        candidates.sort_by_cached_key(|address| self.hints.get(&shard) != Some(address) && !is_connected(address));
        candidates
    }

    /// The node to ask about a shard after `attempts` failed ones; empty if no node is known.
    pub fn candidate(&self, shard: ShardId, attempts: u32) -> String {
        let mut candidates = self.candidates(shard);
        if candidates.is_empty() { String::new() } else { candidates.swap_remove(attempts as usize % candidates.len()) }
    }

    /// Addresses of all nodes.
    pub fn addresses(&self) -> impl Iterator<Item = &str> {
        self.nodes.values().map(String::as_str).filter(|address| !address.is_empty())
    }

    /// The image, with the leader that a refusal named.
    pub(crate) fn with_leader(&self, shard: ShardId, address: &str) -> Image {
        let mut image = self.clone();
        image.hints.insert(shard, address.to_owned());
        image
    }

    /// Whether this image, which arrived after `old`, is as new as `old` or newer.
    pub(crate) fn succeeds(&self, old: &Image) -> bool {
        if self.stream.id != old.stream.id {
            return self.stream.id > old.stream.id;
        }
        // A rollback of all disks lowers the revision, but the shards that it creates have higher ids than any before.
        let newest_shards = self.newest_open_shard().zip(old.newest_open_shard());
        self.revision >= old.revision || newest_shards.is_some_and(|(new, old)| new > old)
    }

    fn newest_open_shard(&self) -> Option<ShardId> {
        self.open.iter().map(|(_, id)| *id).max()
    }

    /// This image with what is newer in `old`: leaders of later terms, and leaders that refusals named if no
    /// election is known since. The previous leader may be elected again, so terms are compared, not nodes.
    pub(crate) fn with_newer_leaders_of(mut self, old: &Image) -> Image {
        if self.stream.id == old.stream.id && self.revision >= old.revision {
            for (id, shard) in &mut self.shards {
                if let Some(old) = old.shards.get(id).filter(|old| old.leader_term > shard.leader_term)
                    && shard.leader.is_some()
                {
                    (shard.leader, shard.leader_term) = (old.leader, old.leader_term);
                }
            }
            let elected =
                |image: &Image, shard: &ShardId| image.shards.get(shard).map(|shard| (shard.leader, shard.leader_term));
            let unchanged = |shard: &ShardId| elected(&self, shard) == elected(old, shard);
            self.hints = old.hints.iter().filter(|(shard, _)| unchanged(shard)).map(|(s, a)| (*s, a.clone())).collect();
        }
        self
    }
}

#[cfg(test)]
#[path = "image_test.rs"]
mod image_test;
