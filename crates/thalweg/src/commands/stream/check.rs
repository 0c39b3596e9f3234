//! `thalweg stream check`: whether another node may stop now, because all nodes run and no shard lacks a replica.

mod rollout;

use clap::Args;
use thalweg_client::internal::ClusterView;
use thalweg_client::{NodeDescription, NodeState, StreamDescription};
use thalweg_input::duration;
use tokio::time::{Duration, Instant, sleep};

use crate::cli::ConnectArgs;
use crate::commands::admin::replicas::compare_all;
use crate::connection::Connection;
use crate::exit::{Exit, Failure};
use crate::human;
use crate::names::NodeArg;
use crate::output::tell;

/// Between two looks at the cluster.
const POLL: Duration = Duration::from_secs(1);

/// Arguments of `thalweg stream check`.
#[derive(Args, Debug)]
#[command(after_help = "\
The exit code is 4 while a node or replica is missing, a link is broken, or a node has an encryption key only in \
memory. Replicas that cannot be placed because the cluster has too few \
nodes do not count as missing, so a single-node cluster passes.

If nothing is missing and you name no nodes, the command then compares the replicas of all shards and of the catalog, \
for at most two minutes or --timeout. The exit code is 4 if any disagree. Replicas that could not be compared are \
listed, and do not change the exit code.")]
pub(crate) struct CheckArgs {
    /// Nodes that must be running, by node ID or host name
    #[arg(value_name = "NODE")]
    nodes: Vec<NodeArg>,
    /// How long to wait until nothing is missing
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, default_value = "0s")]
    wait: Duration,
    /// Additional advice to append to the error message, for programs that run this command
    #[arg(long, value_name = "TEXT", hide = true)]
    hint: Option<String>,
    #[command(flatten)]
    rollout: rollout::RolloutArgs,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Runs the command.
pub(super) async fn run(args: CheckArgs) -> anyhow::Result<()> {
    if let Some(revision) = &args.rollout.revision {
        return rollout::wait(&args, revision).await;
    }
    let connection = args.connect.open()?;
    let deadline = Instant::now() + args.wait;
    let waiting = async {
        loop {
            // A node that stops may end a call. What counts is the state at the end.
            let missing = look(&connection, &args.nodes).await;
            if Instant::now() >= deadline || missing.as_ref().is_ok_and(Vec::is_empty) {
                return missing;
            }
            sleep(POLL).await;
        }
    };
    let missing = connection.wait("waiting for all replicas", waiting).await?;
    if missing.is_empty() {
        tell(match args.nodes.is_empty() {
            true => "all nodes are running, and no replicas are missing",
            false => "the named nodes are running, and no running node lacks replicas",
        });
        // A script that names nodes asks only whether another one may stop, as the chart does before an upgrade.
        return if args.nodes.is_empty() { compare_all(&args.connect, &connection).await } else { Ok(()) };
    }
    let hint = args.hint.map(|hint| format!("; {hint}")).unwrap_or_default();
    let text = format!("stopping another node now could make shards unavailable: {}{hint}", missing.join("; "));
    Err(Failure::new(Exit::Conflict, text).into())
}

async fn look(connection: &Connection, nodes: &[NodeArg]) -> anyhow::Result<Vec<String>> {
    let view = ClusterView::read(&connection.client()).await?;
    let missing = missing(nodes, &view.cluster.nodes, &connection.streams().list().await?);
    let stopped = if nodes.is_empty() { stopped(&view.cluster.nodes) } else { Vec::new() };
    // Without a leader, a node repeats the last reports that it has received.
    let outdated = view.cluster.controller_leader.is_none().then(|| "the controller has no leader".to_owned());
    // The replicas at both ends of a broken link are up to date, but could not form a quorum with each other.
    let found = [Vec::from_iter(outdated), stopped, missing, view.link_problems(), view.keys_in_memory()].concat();
    Ok(if found.is_empty() { needed(nodes, &view.cluster.nodes) } else { found })
}

/// The nodes that a quorum cannot do without. The caller can excuse that by not naming a node that is out of contact.
fn needed(expected: &[NodeArg], nodes: &[NodeDescription]) -> Vec<String> {
    let is_excused = !expected.is_empty() && !stopped(nodes).is_empty();
    let needed = nodes.iter().filter(|node| node.dependent_shards > 0 && !is_excused);
    needed.map(|node| format!("a quorum depends on node {}; see `thalweg status`", node.id)).collect()
}

/// The nodes that are not running although a quorum still counts them.
fn stopped(nodes: &[NodeDescription]) -> Vec<String> {
    let is_counted = |node: &NodeDescription| node.replica_count > 0 || node.controller_voter;
    nodes
        .iter()
        .filter(|node| !node.connected && node.state != NodeState::Removed && is_counted(node))
        .map(|node| format!("node {} at {} is not running", node.id, node.public_address))
        .collect()
}

/// What is missing: nodes of those `expected`, and replicas for which there are nodes.
fn missing(expected: &[NodeArg], nodes: &[NodeDescription], streams: &[StreamDescription]) -> Vec<String> {
    let runs = |wanted: &NodeArg| {
        let meant = wanted.among(nodes);
        nodes.iter().any(|node| node.connected && meant.contains(&node.id))
    };
    let away = expected.iter().filter(|node| !runs(node)).map(|node| format!("node {node} is not running"));
    // Only the caller can excuse a node that is out of contact, by naming the others.
    let is_expected = |node: &&NodeDescription| node.connected || expected.is_empty();
    let in_state = |state| nodes.iter().filter(is_expected).filter(|node| node.state == state).count() as u32;
    let (active, draining) = (in_state(NodeState::Active), in_state(NodeState::Draining));
    let lacking = streams.iter().filter_map(|stream| {
        let counts = stream.replicas?;
        // A draining node receives no replicas, but keeps those that no other node can take.
        let wanted = stream.replication.min(counts.placed.clamp(active, active + draining));
        let lacks = counts.under_replicated_shards > 0 && counts.present < wanted;
        lacks.then(|| format!("stream `{}` has {} replicas", stream.name, human::part(counts.present, wanted)))
    });
    away.chain(lacking).collect()
}

#[cfg(test)]
mod tests {
    use thalweg_client::{Durability, NodeId, ReplicaCounts, StreamId, StreamSettings, StreamStatus, UnixMillis};

    use super::*;

    fn node(id: u64, connected: bool) -> NodeDescription {
        NodeDescription {
            id: NodeId(id),
            public_address: format!("pod-{id}.nodes:4567"),
            peer_address: format!("pod-{id}.nodes:4568"),
            admin_address: String::new(),
            zone: String::new(),
            state: NodeState::Active,
            connected,
            replica_count: 0,
            leader_count: 0,
            controller_voter: true,
            present_replica_count: None,
            problems: Vec::new(),
            is_excluded: false,
            dependent_shards: 0,
        }
    }

    fn stream(present: u32) -> StreamDescription {
        let under_replicated_shards = if present < 3 { 4 } else { 0 };
        StreamDescription {
            name: "orders".parse().unwrap(),
            id: StreamId(1),
            status: StreamStatus::Active,
            open_shard_count: 4,
            retention_hours: 24,
            replication: 3,
            durability: Durability::Fsync,
            record_bytes_max: 1,
            created: UnixMillis(0),
            settings: StreamSettings::default(),
            consumer_count: 0,
            replicas: Some(ReplicaCounts { placed: 3, present, under_replicated_shards }),
            encryption: Default::default(),
            trimmed_until: None,
            retention_grace: None,
        }
    }

    #[test]
    fn what_another_stop_would_endanger_is_missing() {
        let wanted: [NodeArg; 2] = ["pod-1", "pod-2"].map(|host| host.parse().unwrap());
        let renewed = NodeDescription { id: NodeId(4), ..node(2, true) };
        let states = [
            ("all run", vec![node(1, true), node(2, true), node(3, true)], 3, ""),
            (
                "a replica catches up",
                vec![node(1, true), node(2, true), node(3, true)],
                2,
                "`orders` has 2 of 3 replicas",
            ),
            (
                "an expected node is away",
                vec![node(1, true), node(2, false), node(3, true)],
                2,
                "node pod-2 is not running",
            ),
            ("a node is away that may be", vec![node(1, true), node(2, true), node(3, false)], 2, ""),
            ("it came back as a new node", vec![node(1, true), node(2, false), node(3, true), renewed], 3, ""),
        ];
        for (state, nodes, present, expected) in states {
            let told = missing(&wanted, &nodes, &[stream(present)]).join("; ");
            assert!(told.contains(expected) && told.is_empty() == expected.is_empty(), "{state}: {told}");
        }
    }

    #[test]
    fn a_stopped_node_is_missing_until_others_have_taken_over() {
        let dead =
            NodeDescription { state: NodeState::Dead, controller_voter: false, replica_count: 4, ..node(3, false) };
        for away in [node(3, false), dead.clone()] {
            assert_eq!(stopped(&[node(1, true), away]), ["node 3 at pod-3.nodes:4567 is not running"]);
        }
        let removed = NodeDescription { state: NodeState::Removed, ..node(2, false) };
        assert_eq!(stopped(&[node(1, true), removed, NodeDescription { replica_count: 0, ..dead }]), [""; 0]);
    }

    #[test]
    fn neither_a_restart_nor_a_drain_lowers_the_number_of_replicas_that_a_stream_needs() {
        let restarting = NodeDescription { controller_voter: false, ..node(3, false) };
        let draining = NodeDescription { state: NodeState::Draining, ..node(3, true) };
        for third in [restarting, draining] {
            let nodes = [node(1, true), node(2, true), third];
            assert_eq!(missing(&[], &nodes, &[stream(2)]), ["stream `orders` has 2 of 3 replicas"]);
        }
    }

    #[test]
    fn a_single_node_lacks_no_replica() {
        assert_eq!(missing(&[], &[node(1, true)], &[stream(1)]), [""; 0]);
    }
}
