//! Moves existing replicas: off dead and draining nodes, onto new nodes, and changes preferred leaders
//! to balance the load.
//!
//! Holds: a plan changes each shard at most once, and moves no more replicas than necessary. A shard
//! whose last move is not settled is left alone, unless one of its wanted nodes is lost. At most
//! `moving_max` moves run at the same time. A shard without a leader cannot change its voters, perhaps
//! never again, so it is not moved, and its unfinished move does not count against this limit. Every
//! result is a [`Command::SetReplicas`].
//!
//! The catalog does not know which nodes are connected. The caller's `may_receive` decides whether a
//! node can get a replica of a shard at the moment. It is called during planning: if the caller only
//! filtered finished plans, a disconnected node that is the best target for all shards would block every
//! move.

use thalweg_types::NodeId;

use crate::placement::{NodeLoads, best_of, mix, should_be_left, zone_use};
use crate::{Catalog, Command, Node, Observations, Observed, Shard, ShardState, Stream, StreamStatus};

/// Replaces replicas on dead and draining nodes, adds missing ones, and releases those that a stream does not want any
/// more. Shards with dead replicas come first.
pub fn repair(
    catalog: &Catalog,
    observed: &Observations,
    moving_max: usize,
    may_receive: impl Fn(&Shard, NodeId) -> bool,
) -> Vec<Command> {
    let mut load = NodeLoads::of(catalog);
    let mut ailing: Vec<(u8, &Stream, &Shard)> = movable(catalog, observed)
        .filter_map(|(stream, shard)| Some((urgency(catalog, stream, shard)?, stream, shard)))
        .filter(|(urgency, _, shard)| shard.settled || *urgency == 0)
        .collect();
    ailing.sort_by_key(|(urgency, _, shard)| (*urgency, shard.group));
    // A move that has lost a node does not count against the limit, because its new plan replaces it.
    // Otherwise such moves would block their own repair.
    let stuck = ailing.iter().filter(|(_, _, shard)| !shard.settled).count();
    let room = (moving_max + stuck).saturating_sub(moving(catalog, observed));
    let moves = ailing
        .iter()
        .filter_map(|(_, stream, shard)| replace_lost_replicas(catalog, stream, shard, &mut load, &may_receive));
    moves.take(room).collect()
}

/// Moves replicas from the nodes with the most replicas to those with the fewest, so that new nodes get
/// a share. Replicas of a shard that share a zone are separated if possible. A shard never gets fewer
/// zones than it has.
pub fn spread(
    catalog: &Catalog,
    observed: &Observations,
    moving_max: usize,
    may_receive: impl Fn(&Shard, NodeId) -> bool,
) -> Vec<Command> {
    let mut load = NodeLoads::of(catalog);
    let room = moving_max.saturating_sub(moving(catalog, observed));
    let settled = movable(catalog, observed).filter(|(_, shard)| shard.settled);
    let moves = settled.filter_map(|(stream, shard)| move_one_replica(catalog, stream, shard, &mut load, &may_receive));
    moves.take(room).collect()
}

/// Balances the number of preferred leaders. Each command only reorders a shard's replicas.
pub fn balance_leaders(catalog: &Catalog, changes_max: usize) -> Vec<Command> {
    let mut load = NodeLoads::of(catalog);
    let open = formed(catalog).filter(|(_, shard)| shard.is_open());
    open.filter_map(|(stream, shard)| hand_over(catalog, stream, shard, &mut load)).take(changes_max).collect()
}

/// Number of shards whose last move is not settled and whose groups have a leader.
pub fn moving(catalog: &Catalog, observed: &Observations) -> usize {
    movable(catalog, observed).filter(|(_, shard)| !shard.settled).count()
}

/// Shards whose groups have a leader that can change the voters.
fn movable<'a>(catalog: &'a Catalog, observed: &Observations) -> impl Iterator<Item = (&'a Stream, &'a Shard)> {
    formed(catalog).filter(|(_, shard)| observed.get(&shard.group).is_some_and(Observed::can_serve))
}

/// Shards whose groups exist and are not being deleted.
fn formed(catalog: &Catalog) -> impl Iterator<Item = (&Stream, &Shard)> {
    let formed = |shard: &Shard| shard.state != ShardState::Opening;
    catalog.shards().filter(move |(stream, shard)| stream.status != StreamStatus::Deleting && formed(shard))
}

/// How urgent a repair is: 0 if a replica is lost, 1 if one has to move, 2 if there are too few or too many; `None`
/// if no repair is needed.
fn urgency(catalog: &Catalog, stream: &Stream, shard: &Shard) -> Option<u8> {
    if !shard.replicas.iter().all(|id| is_alive(catalog, *id)) {
        Some(0)
    } else if shard.replicas.iter().any(|id| should_be_left(catalog, *id)) {
        Some(1)
    } else if shard.replicas.len() < catalog.replicas_possible(stream.replication)
        || shard.replicas.len() > stream.replication as usize
    {
        Some(2)
    } else {
        None
    }
}

fn is_alive(catalog: &Catalog, id: NodeId) -> bool {
    catalog.node(id).is_some_and(|node| node.is_alive())
}

/// Replaces the dead and draining nodes of a shard as far as there are replacements. A lost node without
/// a replacement stays in the set: removing it would not help, and it may return. But if a previous host
/// is alive and still has its replica, because a move away from it is not settled, that host is kept
/// instead.
fn replace_lost_replicas(
    catalog: &Catalog,
    stream: &Stream,
    shard: &Shard,
    load: &mut NodeLoads,
    may_receive: &impl Fn(&Shard, NodeId) -> bool,
) -> Option<Command> {
    let (mut members, mut bad): (Vec<NodeId>, Vec<NodeId>) =
        shard.replicas.iter().partition(|id| !should_be_left(catalog, **id));
    let kept = shard.replicas.len().min(stream.replication as usize);
    let size = kept.max(catalog.replicas_possible(stream.replication));
    while members.len() > size {
        let Some(surplus) = surplus_of(catalog, shard, &members, load) else { break };
        load.remove_replica(surplus);
        members.retain(|member| *member != surplus);
    }
    let fit: Vec<&Node> = catalog.active_nodes().filter(|node| may_receive(shard, node.id)).collect();
    while members.len() < size {
        let Some(node) = best_of(fit.iter().copied(), catalog, &members, load, shard.group.0) else { break };
        load.add_replica(node);
        members.push(node);
    }
    let alive = |id: &NodeId| is_alive(catalog, *id);
    bad.extend(shard.previous.iter().filter(|id| !shard.replicas.contains(id) && !members.contains(id) && alive(id)));
    bad.sort_by_key(|id| !alive(id));
    let staying = size.saturating_sub(members.len());
    bad.iter().skip(staying).filter(|id| shard.replicas.contains(id)).for_each(|id| load.remove_replica(*id));
    members.extend(bad.iter().take(staying));
    changed(stream, shard, members)
}

/// The member to release if a shard has too many: one that shares its zone with others, or else one on the fullest
/// node. The preferred leader stays, so that writes go on without an election.
fn surplus_of(catalog: &Catalog, shard: &Shard, members: &[NodeId], load: &NodeLoads) -> Option<NodeId> {
    let crowding = |id: &NodeId| catalog.node(*id).map(|node| zone_use(catalog, members, &node.zone));
    let cost = |id: &&NodeId| (crowding(id), load.replicas(**id), mix(shard.group.0 ^ id.0));
    members.iter().skip(1).max_by_key(cost).copied()
}

/// Moves one replica of the shard to a node that suits it better.
fn move_one_replica(
    catalog: &Catalog,
    stream: &Stream,
    shard: &Shard,
    load: &mut NodeLoads,
    may_receive: &impl Fn(&Shard, NodeId) -> bool,
) -> Option<Command> {
    let others = catalog.active_nodes().map(|node| node.id).filter(|id| !shard.replicas.contains(id));
    let candidates: Vec<NodeId> = others.filter(|id| may_receive(shard, *id)).collect();
    let (from, to) = exchange(catalog, shard, load, &candidates)?;
    load.remove_replica(from);
    load.add_replica(to);
    let members = shard.replicas.iter().map(|id| if *id == from { to } else { *id });
    changed(stream, shard, members.collect())
}

/// Selects a replica to move, and its target. The first choice is a zone with fewer replicas of the
/// shard: replicas may share a zone since a node was away. Otherwise a replica leaves its fullest host
/// if a candidate has at least two fewer replicas.
fn exchange(catalog: &Catalog, shard: &Shard, load: &NodeLoads, candidates: &[NodeId]) -> Option<(NodeId, NodeId)> {
    let zone = |id: NodeId| catalog.node(id).map(|node| &node.zone);
    // Number of other replicas in the zone of `id`, if the replica on `from` moved there.
    let beside = |id: NodeId, from: NodeId| {
        shard.replicas.iter().filter(|other| **other != from && zone(**other) == zone(id)).count()
    };
    let fullness = |id: NodeId| (load.replicas(id), mix(shard.group.0 ^ id.0));
    let replicas = || shard.replicas.iter().copied();

    let crowded = replicas().max_by_key(|id| (beside(*id, *id), fullness(*id)))?;
    let roomiest = candidates.iter().copied().min_by_key(|id| (beside(*id, crowded), fullness(*id)))?;
    if beside(roomiest, crowded) < beside(crowded, crowded) {
        return Some((crowded, roomiest));
    }
    let fullest = replicas().max_by_key(|id| fullness(*id))?;
    let no_worse = candidates.iter().copied().filter(|id| beside(*id, fullest) <= beside(fullest, fullest));
    let emptiest = no_worse.min_by_key(|id| fullness(*id))?;
    (load.replicas(emptiest) + 1 < load.replicas(fullest)).then_some((fullest, emptiest))
}

/// Makes another replica the preferred leader if the current one leads too many shards or should not lead.
fn hand_over(catalog: &Catalog, stream: &Stream, shard: &Shard, load: &mut NodeLoads) -> Option<Command> {
    let from = shard.preferred_leader()?;
    let fit = shard.replicas.iter().copied().filter(|id| !should_be_left(catalog, *id) && *id != from);
    let to = fit.min_by_key(|id| (load.leaders(*id), mix(shard.group.0 ^ id.0)))?;
    if !should_be_left(catalog, from) && load.leaders(to) + 1 >= load.leaders(from) {
        return None;
    }
    load.remove_leader(from);
    load.add_leader(to);
    let rest = shard.replicas.iter().copied().filter(|id| *id != to);
    changed(stream, shard, std::iter::once(to).chain(rest).collect())
}

fn changed(stream: &Stream, shard: &Shard, replicas: Vec<NodeId>) -> Option<Command> {
    (replicas != shard.replicas).then(|| Command::SetReplicas {
        stream: stream.name.clone(),
        shard: shard.id,
        replicas,
    })
}
