//! How many replicas the memory of a node holds, and how many a command adds.
//!
//! Memory is not part of the catalog, so the controller's leader applies these rules before it proposes a command.
//! The unit is the replica of an open shard. A closed one runs until it expires, but it is idle, and counts as a fraction.
//!
//! Holds: commands that keep the cluster running, such as replacing a lost replica, are never refused.

use std::collections::BTreeMap;

use thalweg_types::NodeId;

use crate::{Catalog, Command, FeatureLevel, Refusal, scale};

const MIB: u64 = 1024 * 1024;
/// The allowance for the tasks, queues and state of a replica that receives records.
const REPLICA_BYTES: u64 = MIB / 2;
/// So many closed replicas count as one open replica.
pub const CLOSED_PER_OPEN: u64 = 4;
/// The measured memory of a closed replica: its idle Raft group, its reports and its part of the catalog.
pub const CLOSED_REPLICA_BYTES: u64 = 72 * 1024;
/// What remains in memory of a deleted replica: its last vote.
pub const DELETED_REPLICA_BYTES: u64 = 1024;
/// Automatic merges may fill this much of a node's capacity with closed replicas.
const AUTOMATIC_MERGES_PERCENT: u64 = 85;

/// The replicas of a node, as they count towards [`replicas_max`].
pub fn replicas_counted(catalog: &Catalog, node: NodeId) -> u64 {
    open_on(catalog, node) + closed_counted(catalog, node)
}

fn open_on(catalog: &Catalog, node: NodeId) -> u64 {
    let load = catalog.summary.load(node);
    load.hosted.saturating_sub(load.closed).into()
}

fn closed_counted(catalog: &Catalog, node: NodeId) -> u64 {
    let closed = u64::from(catalog.summary.load(node).closed);
    // A node of an earlier version would not open the additional replicas.
    if catalog.feature_level() >= FeatureLevel::AGEING { closed.div_ceil(CLOSED_PER_OPEN) } else { closed }
}

/// The number of replicas up to which a node accepts additional shards.
pub fn replicas_max(memory_bytes: u64) -> u64 {
    memory_bytes / REPLICA_BYTES
}

/// The number of replicas that a node opens. The margin is for merges, restores and the replicas of lost nodes.
pub fn running_replicas_max(memory_bytes: u64) -> u64 {
    2 * replicas_max(memory_bytes)
}

/// The memory with which a node accepts so many replicas.
pub fn needed_mib(replicas: u64) -> u64 {
    (replicas * REPLICA_BYTES).div_ceil(MIB)
}

/// Which limit applies to a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ShardDemand {
    /// [`replicas_max`].
    Additional,
    /// [`running_replicas_max`], for a command that reduces the open shards, or brings back shards that have existed.
    Replacing,
    /// A merge that no user has asked for. A stream that stops merging also stops splitting, and closes no more shards.
    AutomaticMerge,
}

/// Returns the replicas that `command` adds to each node, or refuses it. `in_flight` is the sum of these results for the
/// commands that are not applied yet. A command that the catalog refuses adds nothing, so that its caller gets that refusal.
pub fn admit(
    catalog: &Catalog,
    command: &Command,
    in_flight: &BTreeMap<NodeId, u64>,
    memory_bytes: impl Fn(NodeId) -> u64,
) -> Result<BTreeMap<NodeId, u64>, Refusal> {
    let mut added = BTreeMap::new();
    let Some(demand) = command.shard_demand(catalog) else { return Ok(added) };
    let mut after = catalog.clone();
    if after.apply(command).is_err() {
        return Ok(added);
    }
    let planned_before = planned_per_node(catalog);
    let planned_after = planned_per_node(&after);
    for node in catalog.active_nodes().map(|node| node.id) {
        let before = replicas_counted(catalog, node) + planned_before;
        let more = (replicas_counted(&after, node) + planned_after).saturating_sub(before);
        let replicas = before + more + in_flight.get(&node).copied().unwrap_or(0);
        let memory_bytes = memory_bytes(node);
        let limit = match demand {
            ShardDemand::Additional => replicas_max(memory_bytes),
            ShardDemand::AutomaticMerge if closed_counted(catalog, node) > open_on(catalog, node) => {
                replicas_max(memory_bytes) * AUTOMATIC_MERGES_PERCENT / 100
            }
            ShardDemand::Replacing | ShardDemand::AutomaticMerge => running_replicas_max(memory_bytes),
        };
        if more > 0 && replicas > limit {
            return Err(Refusal::NodeMemory { node, replicas, limit, memory_mib: memory_bytes / MIB });
        }
        added.insert(node, more);
    }
    Ok(added)
}

/// The replicas that running scalings have yet to place, if they are spread evenly.
fn planned_per_node(catalog: &Catalog) -> u64 {
    let nodes = catalog.active_nodes().count().max(1) as u64;
    let planned = catalog.summary.scaling().filter_map(|name| {
        let stream = catalog.stream(name)?;
        let shards = scale::shards_to_come(stream, stream.scaling?.target) as u64;
        Some(shards * u64::from(stream.replication).min(nodes))
    });
    planned.sum::<u64>().div_ceil(nodes)
}
