//! One round of the control loops: compares what is observed with what the catalog wants, and returns
//! the commands that reduce the difference. Pure, so any leader decides alike.
//!
//! Commands that clients wait for come first: node liveness, streams being created, reshards. Placement
//! comes last. Most rounds look at a few streams only: see [`Scope`].

use std::collections::BTreeSet;
use std::time::Duration;

use thalweg_catalog::on_demand::NextStep;
use thalweg_catalog::{
    Catalog, Command, Node, NodeChange, NodeState, Reshard, ReshardPhase, Shard, Step, Stream, StreamStatus, create,
    placement, recovery, reshard, rollback, scale,
};
use thalweg_raft::Fitness;
use thalweg_types::{GroupId, NodeId, UnixMillis};

use super::hub::ClusterView;
use super::placement::history::MoveHistory;
use super::placement::new_groups::creates_groups;
use super::placement::status::Findings;
use super::placement::{FitnessOf, Snapshot};
use super::scope::Scope;

/// Most commands of one round. The rest follows in the next round.
pub(super) const COMMANDS_MAX: usize = 256;
/// Most reshards of one scaling that run at the same time.
const SCALING_STEPS_MAX: usize = 8;
/// How long a new leader waits for the reports of all nodes before it moves replicas or records that some are missing.
pub(super) const FIRST_REPORTS_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a node must have been out of contact before it counts as replaced by one at the same address. Two nodes
/// that exchange their addresses are back sooner.
const REPLACED_AFTER: Duration = Duration::from_secs(30);
/// From this many nodes on the controller has five voters; smaller clusters have three.
const LARGE_CLUSTER: usize = 7;

/// The inputs of one round.
pub(crate) struct RoundInput<'a> {
    pub(crate) catalog: &'a Catalog,
    pub(crate) view: &'a ClusterView,
    /// The voters of the controller's group. They differ from those of the catalog until a change is complete.
    pub(crate) present_voters: &'a BTreeSet<NodeId>,
    /// The number of nodes that have formed the cluster, and were its first voters.
    pub(crate) founders: usize,
    pub(crate) fitness: FitnessOf<'a>,
    /// How long the disk of a node has been stalled or unreadable.
    pub(crate) disk_failure: &'a dyn Fn(NodeId) -> Option<Duration>,
    pub(crate) moves: &'a MoveHistory,
    pub(crate) scope: &'a Scope,
    pub(crate) now: UnixMillis,
    /// The time by which expired shards are deleted, and with them all older records of the stream.
    /// `None` while the cluster has not agreed on the time.
    pub(crate) agreed_time: Option<UnixMillis>,
    pub(crate) seed: u64,
    pub(crate) node_dead_after: Duration,
    /// Whether this round may change preferred leaders to balance the load.
    pub(crate) balance: bool,
    /// Splits and merges of on-demand streams that are due.
    pub(crate) on_demand: &'a [NextStep],
}

/// Returns the commands that are due, and the findings of placement if the round has planned it.
pub(crate) fn plan(input: &RoundInput<'_>) -> (Vec<Command>, Option<Findings>) {
    let catalog = input.catalog;
    let mut commands = liveness(input);
    match input.scope {
        Scope::Everything => commands.extend(catalog.streams().flat_map(|stream| stream_steps(input, stream))),
        Scope::Streams(names) => {
            let streams = names.iter().filter_map(|name| catalog.stream(name));
            commands.extend(streams.flat_map(|stream| stream_steps(input, stream)));
        }
    }
    commands.extend(reshard_steps(input));
    commands.extend(rollback_steps(input));
    commands.extend(on_demand_steps(input));
    let snapshot = || Snapshot::new(catalog, input.view, input.fitness);
    if commands.iter_mut().any(creates_groups) {
        snapshot().place(&mut commands, input.seed);
    }
    let settled = settled(input);
    let has_reports = input.view.listening >= FIRST_REPORTS_TIMEOUT.min(input.node_dead_after);
    let mut findings = None;
    if settled.is_empty() && *input.scope == Scope::Everything && has_reports {
        let (moves, found) = snapshot().pausing_repairs(input.now).plan(input.moves, input.balance, input.seed);
        commands.extend(moves);
        findings = Some(found);
    }
    // A round that releases replicas plans no placement. Otherwise the plan could assign a shard to a node
    // whose replica of it has just been released, and which therefore deletes it.
    commands.extend(settled);
    commands.extend(controller_voters(input));
    commands.truncate(COMMANDS_MAX);
    (commands, findings)
}

/// Marks nodes dead that have been out of contact or without a working disk for too long, or were replaced, and alive again
/// when they have returned. Removes replaced nodes that have nothing left.
fn liveness(input: &RoundInput<'_>) -> Vec<Command> {
    // If most disks seem to fail, the cause is not the disks, and no node is better than another.
    let members = || input.catalog.nodes().filter(|node| !node.is_gone());
    let are_few = 2 * members().filter(|node| (input.disk_failure)(node.id).is_some()).count() < members().count();
    let change = |node: &Node| {
        let away = input.view.absence(node.id);
        let disk_failure = (input.disk_failure)(node.id);
        match node.state {
            NodeState::Active | NodeState::Draining => {
                let lost = away.max(disk_failure.filter(|_| are_few).unwrap_or_default()) >= input.node_dead_after
                    || (away >= REPLACED_AFTER && is_replaced(input, node));
                lost.then_some(NodeChange::MarkDead)
            }
            NodeState::Dead { .. } => {
                (away.is_zero() && disk_failure.is_none() && !node.is_excluded).then_some(NodeChange::MarkAlive)
            }
            NodeState::Removed => None,
        }
    };
    let now = input.now;
    let command = |node: &Node| match change(node) {
        Some(change) => Some(Command::ChangeNode { node: node.id, change, now }),
        None => is_left_behind(input, node).then_some(Command::RemoveNode { node: node.id }),
    };
    input.catalog.nodes().filter_map(command).collect()
}

/// Whether a node that came later runs at the address of this one, as when a machine gets a new disk. The node
/// cannot return there.
fn is_replaced(input: &RoundInput<'_>, node: &Node) -> bool {
    let took_over = |other: &Node| {
        other.peer_address == node.peer_address
            && other.registered_at > node.registered_at
            && input.view.connected.contains(&other.id)
    };
    input.catalog.nodes().any(took_over)
}

/// Whether a replaced node has been dead for long enough, and its replicas and its vote are with other nodes.
fn is_left_behind(input: &RoundInput<'_>, node: &Node) -> bool {
    let NodeState::Dead { since, .. } = node.state else { return false };
    input.now.0 >= since.0 + REPLACED_AFTER.as_millis() as u64
        && input.catalog.replicas_on(node.id) == 0
        && !input.catalog.controller_voters().contains(&node.id)
        && !input.view.connected.contains(&node.id)
        && is_replaced(input, node)
}

/// The next steps of one stream: opening it, replacing recovered shards, deleting expired shards, finishing its deletion,
/// continuing its scaling, or confirming its encryption key.
fn stream_steps(input: &RoundInput<'_>, stream: &Stream) -> Vec<Command> {
    match stream.status {
        StreamStatus::Creating => match create::next_step(stream, &input.view.observed) {
            Some(Step::Propose(command)) => vec![command],
            Some(Step::Wait(_)) | None => Vec::new(),
        },
        StreamStatus::Deleting => finish_delete(input, stream).into_iter().collect(),
        StreamStatus::Active | StreamStatus::Updating => {
            let mut commands =
                recovery::next_commands(input.catalog, stream, &input.view.observed, input.seed, input.now);
            commands.extend(expire(input, stream));
            commands.extend(scaling_steps(input, stream));
            commands.extend(input.catalog.encryption_step(stream, &input.view.observed).map(Command::ChangeEncryption));
            commands
        }
    }
}

fn scaling_steps(input: &RoundInput<'_>, stream: &Stream) -> Vec<Command> {
    if stream.scaling.is_none() {
        return Vec::new();
    }
    scale::next_commands(input.catalog, &stream.name, SCALING_STEPS_MAX, input.seed, input.now)
}

/// Removes a deleted stream from the catalog. This waits until every live node that may hold a replica
/// has reported that it holds none.
fn finish_delete(input: &RoundInput<'_>, stream: &Stream) -> Option<Command> {
    let heard = |id: NodeId| {
        let alive = input.catalog.node(id).is_some_and(|node| node.is_alive());
        !alive || input.view.connected.contains(&id)
    };
    let empty = |shard: &Shard| !input.view.holders.contains_key(&shard.group) && shard.hosts().all(heard);
    let done = stream.shards.iter().all(empty);
    done.then(|| Command::FinishDelete { stream: stream.name.clone(), id: stream.id })
}

/// Deletes closed shards that are past retention both by the catalog's rules and by the report of the
/// shard's leader. A shard stays as long as a parent does, because only it links that parent to its own children.
fn expire(input: &RoundInput<'_>, stream: &Stream) -> Option<Command> {
    let seen = |id: &thalweg_types::ShardId| {
        stream.shards.get(*id).is_some_and(|shard| input.view.expired.contains(&shard.group))
    };
    let now = input.agreed_time?;
    let mut shards = BTreeSet::new();
    // Parents have lower numbers, and so come first.
    for id in stream.expired_shards(now).into_iter().filter(seen) {
        if stream.parents_of(id).iter().all(|parent| shards.contains(&parent.id)) {
            shards.insert(id);
        }
    }
    let shards = Vec::from_iter(shards);
    (!shards.is_empty()).then(|| Command::ExpireShards { stream: stream.name.clone(), shards, now })
}

/// Replaces the shards that a rollback of all disks has made stale.
fn rollback_steps(input: &RoundInput<'_>) -> Vec<Command> {
    if input.catalog.rollback().is_none_or(|rollback| rollback.is_complete) {
        return Vec::new();
    }
    rollback::next_commands(input.catalog, input.seed, input.now)
}

/// Starts the splits and merges that the traffic of on-demand streams requires.
fn on_demand_steps(input: &RoundInput<'_>) -> Vec<Command> {
    input.on_demand.iter().map(|step| step.command(input.catalog, input.seed, input.now)).collect()
}

/// The next steps of running reshards. While a reshard can still be aborted, it continues only if its
/// groups have a majority. Once a parent is sealed, only the sequence number of its seal matters, even
/// if nodes are out of contact.
fn reshard_steps(input: &RoundInput<'_>) -> Vec<Command> {
    let step = |running: &Reshard| {
        let observed = match running.phase {
            ReshardPhase::Opening => {
                let shards = running.parents.iter().chain(&running.children);
                let shards = shards.filter_map(|shard| input.catalog.shard(&running.stream, *shard));
                shards.filter_map(|shard| Some((shard.group, input.view.with_majority(shard)?.clone()))).collect()
            }
            ReshardPhase::Sealing => input.view.observed.clone(),
        };
        reshard::next_step(input.catalog, running, &observed, input.now)
    };
    let due = |step| match step {
        Step::Propose(command) => Some(command),
        Step::Wait(_) => None,
    };
    input.catalog.reshards().map(step).filter_map(due).collect()
}

/// Releases the previous replicas of shards whose groups have the wanted voters. The leader's report
/// counts only if its log contains the current placement. Otherwise the same set of voters may stem from
/// an older placement, and may be about to change to another. Once the current placement is in the log,
/// no later leader can return to an older one.
fn settled(input: &RoundInput<'_>) -> Vec<Command> {
    let command = |(stream, shard): (&Stream, &Shard)| {
        let observed = input.view.observed.get(&shard.group)?;
        let voters = &observed.voters;
        let (are, wanted): (BTreeSet<_>, BTreeSet<_>) = (voters.iter().collect(), shard.replicas.iter().collect());
        (are == wanted && observed.placed == Some(shard.placement)).then(|| Command::ReplicasSettled {
            stream: stream.name.clone(),
            shard: shard.id,
            voters: voters.clone(),
            placement: observed.placed,
        })
    };
    input.catalog.unsettled_shards().filter_map(command).collect()
}

/// Adds only connected nodes to the controller's voters: a voter that is out of contact delays every
/// later change of the voters.
fn controller_voters(input: &RoundInput<'_>) -> Option<Command> {
    let catalog = input.catalog;
    catalog.cluster()?;
    let wanted = if catalog.active_nodes().count() >= LARGE_CLUSTER { 5 } else { 3 };
    let wanted = wanted.max(input.founders).max(catalog.controller_voters().len());
    let may_join = |node| input.view.connected.contains(&node) && (input.disk_failure)(node).is_none();
    let voters = placement::controller_voters(catalog, wanted, may_join);
    let voters = without_dead_newcomers(input, voters);
    let known = voters.iter().all(|voter| catalog.node(*voter).is_some());
    let is_healthy =
        |node| input.view.connected.contains(&node) && (input.fitness)(node, GroupId::CONTROLLER) == Fitness::Fit;
    let needs_change = voters != catalog.controller_voters();
    let voters = if needs_change { voters } else { super::zones::spread_voters(catalog, is_healthy)? };
    (known && !voters.is_empty()).then_some(Command::SetControllerVoters { voters })
}

/// A node that dies before it votes would hold up the change for good, so the voter that it was to replace stays.
fn without_dead_newcomers(input: &RoundInput<'_>, mut voters: Vec<NodeId>) -> Vec<NodeId> {
    let is_alive = |id: &NodeId| input.catalog.node(*id).is_none_or(Node::is_alive);
    let mut leaving = Vec::from_iter(input.present_voters.iter().filter(|id| is_alive(id) && !voters.contains(id)));
    for newcomer in voters.iter_mut().filter(|id| !is_alive(id) && !input.present_voters.contains(id)) {
        *newcomer = leaving.pop().copied().unwrap_or(*newcomer);
    }
    voters
}

#[cfg(test)]
mod round_test;
