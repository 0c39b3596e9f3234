//! `thalweg admin drain`: moves leaders and replicas off nodes, so that these can be stopped.
//!
//! Holds: a node that is out of contact may delay a drain, or make `--entirely` refuse, but never makes it succeed.

use std::cell::{Cell, RefCell};

use clap::Args;
use serde_json::json;
use thalweg_client::internal::balancing::{self, VOTERS_MIN};
use thalweg_client::{Client, DrainProgress, NodeDescription, NodeId, NodeState, Reason};
use thalweg_input::duration;
use tokio::time::{Duration, sleep, timeout};

use super::NODES_COMMAND;
use crate::cli::{ConnectArgs, OutputArgs};
use crate::connection::Connection;
use crate::exit::{Exit, Failure};
use crate::names::NodeArg;
use crate::output::{print_facts, tell};

/// Interval between two checks of a drain's progress.
pub(super) const DRAIN_POLL: Duration = Duration::from_millis(500);
/// How long `drain` waits if neither `--wait` nor `--timeout` is given.
pub(super) const DRAIN_WAIT_DEFAULT: Duration = Duration::from_secs(600);

/// Arguments of `thalweg admin drain`.
#[derive(Args, Debug)]
pub(crate) struct DrainArgs {
    /// A node ID, or a host name to select all nodes on that host; multiple nodes are drained together
    #[arg(value_name = "NODE", required = true)]
    nodes: Vec<NodeArg>,
    /// Cancel the drain and return the nodes to service
    #[arg(long)]
    cancel: bool,
    /// Drain only if the remaining nodes can take over all replicas, so that the drained nodes can be removed
    #[arg(long, conflicts_with_all = ["cancel", "no_wait"])]
    entirely: bool,
    /// Ignore nodes that are not part of the cluster
    #[arg(long)]
    ignore_not_found: bool,
    /// Return immediately; run the command again to see the progress
    #[arg(long, conflicts_with = "cancel")]
    no_wait: bool,
    /// How long to wait until the nodes are drained; falls back to --timeout if that is set [default: 10m]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    wait: Option<Duration>,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// When a drain is complete.
#[derive(Clone, Copy, Debug)]
enum Goal {
    /// The node leads no shard. It has no replica either, unless too few nodes remain for the stream with the most replicas.
    Relieved { replication_max: usize },
    /// The node has neither a replica nor a vote in the controller.
    Removable,
}

impl Goal {
    /// Whether the replicas have to leave `node`. An active node can take some even if it is out of contact at the moment.
    fn moves_replicas(self, nodes: &[NodeDescription], node: NodeId) -> bool {
        let others = nodes.iter().filter(|other| other.id != node && other.state == NodeState::Active);
        match self {
            Goal::Relieved { replication_max } => replication_max <= others.count(),
            Goal::Removable => true,
        }
    }

    fn is_reached(self, nodes: &[NodeDescription], node: NodeId, left: DrainProgress) -> bool {
        let votes = nodes.iter().any(|known| known.id == node && known.controller_voter);
        left.leaders_left == 0
            && !is_needed(nodes, node)
            && (left.replicas_left == 0 || !self.moves_replicas(nodes, node))
            && !(votes && matches!(self, Goal::Removable))
    }
}

/// Whether a shard or the controller would lose its quorum if the node stopped now.
fn is_needed(nodes: &[NodeDescription], node: NodeId) -> bool {
    nodes.iter().any(|known| known.id == node && known.dependent_shards > 0)
}

/// Runs the command.
pub(super) async fn run(args: DrainArgs) -> anyhow::Result<()> {
    let connection = args.connect.open()?;
    let nodes = find(&connection, &args).await?;
    if args.cancel {
        for node in nodes {
            let doing = format!("returning node {node} to service");
            let left = connection.change(doing, NODES_COMMAND, connection.cluster().cancel_drain(node)).await?;
            show(&args, node, "in service", left, &[])?;
        }
        return Ok(());
    }
    if args.entirely {
        let client = connection.client();
        connection.wait("checking that enough nodes would remain", refuse_without_room(&client, &nodes)).await?;
    }
    let mut begun = Vec::new();
    for node in &nodes {
        let doing = format!("draining node {node}");
        begun.push(connection.change(&doing, NODES_COMMAND, connection.cluster().drain(*node)).await?);
    }
    let client = connection.client();
    let goal = match args.entirely {
        true => Goal::Removable,
        false => Goal::Relieved { replication_max: connection.wait("draining", replication_max(&client)).await? },
    };
    for (node, mut left) in nodes.into_iter().zip(begun) {
        if !args.no_wait {
            left = wait_until_drained(&connection, &args, (node, left), goal).await?;
        }
        let replicas_fit = left.replicas_left == 0
            || goal.moves_replicas(&connection.wait("draining", connection.cluster().describe()).await?.nodes, node);
        if !replicas_fit && left.replicas_left > 0 && left.leaders_left == 0 {
            tell(&format!(
                "too few other nodes to hold every replica: node {node} keeps its replicas, but is no longer the \
                 leader of any shard"
            ));
        }
        let state = match (left.leaders_left, left.replicas_left) {
            (0, 0) => "drained",
            (0, _) if !replicas_fit => "leads nothing",
            _ => "draining",
        };
        let blocked = if state == "draining" { obstacles(&connection.client(), node).await } else { Vec::new() };
        show(&args, node, state, left, &blocked)?;
    }
    Ok(())
}

/// The nodes that are meant, without repetition. The cluster itself refuses an unknown id.
async fn find(connection: &Connection, args: &DrainArgs) -> anyhow::Result<Vec<NodeId>> {
    let mut found = Vec::new();
    let only_ids = args.nodes.iter().all(|node| matches!(node, NodeArg::Id(_)));
    let known = match only_ids && !args.ignore_not_found {
        true => Vec::new(),
        false => connection.wait("listing the nodes", connection.cluster().describe()).await?.nodes,
    };
    for given in &args.nodes {
        let meant = match (given, given.among(&known)) {
            (_, meant) if !meant.is_empty() || args.ignore_not_found => meant,
            (NodeArg::Id(id), _) => vec![*id],
            (NodeArg::Host(host), _) => {
                let text = format!("the cluster has no node on host `{host}`; `{NODES_COMMAND}` lists the nodes");
                return Err(Failure::new(Exit::NotFound, text).into());
            }
        };
        let news: Vec<NodeId> = meant.into_iter().filter(|node| !found.contains(node)).collect();
        found.extend(news);
    }
    Ok(found)
}

/// Why the drain of a node cannot proceed.
pub(super) async fn obstacles(client: &Client, node: NodeId) -> Vec<String> {
    let all = balancing::describe_if_available(client).await.obstacles;
    all.into_iter().filter(|obstacle| obstacle.node_id == Some(node.0)).map(|obstacle| obstacle.text).collect()
}

fn show(args: &DrainArgs, node: NodeId, state: &str, left: DrainProgress, blocked: &[String]) -> anyhow::Result<()> {
    let mut facts = vec![
        ("node", node.to_string()),
        ("state", state.to_owned()),
        ("replicas left", left.replicas_left.to_string()),
        ("leaders left", left.leaders_left.to_string()),
    ];
    facts.extend(blocked.iter().map(|text| ("blocked", text.clone())));
    let object = json!({
        "node": node.0, "state": state,
        "replicas_left": left.replicas_left, "leaders_left": left.leaders_left, "obstacles": blocked,
    });
    Ok(print_facts(args.output.format(), &facts, &object)?)
}

/// The most replicas that any stream wants.
async fn replication_max(client: &Client) -> anyhow::Result<usize> {
    Ok(client.streams().list().await?.iter().map(|stream| stream.replication as usize).max().unwrap_or(0))
}

/// Refuses if the other nodes are too few for the replicas of a stream or for the votes of the controller.
async fn refuse_without_room(client: &Client, nodes: &[NodeId]) -> anyhow::Result<()> {
    let cluster = client.cluster().describe().await?;
    let serves =
        |other: &&NodeDescription| !nodes.contains(&other.id) && other.connected && other.state == NodeState::Active;
    let others = cluster.nodes.iter().filter(serves).count();
    let streams = client.streams().list().await?;
    let too_wide = streams.iter().find(|stream| stream.replication as usize > others);
    let voters = cluster.nodes.iter().filter(|node| node.controller_voter).count().min(VOTERS_MIN);
    let why = match too_wide {
        Some(stream) => format!("stream `{}` has {} replicas", stream.name, stream.replication),
        None if voters > others && !nodes.is_empty() => format!("the controller needs {voters} voters"),
        None => return Ok(()),
    };
    let text = format!("cannot drain: only {others} nodes would be left, but {why}");
    Err(Failure::new(Exit::Conflict, text).into())
}

/// Whether the controller's leader confirms that nothing holds up the drain. Only the leader knows whether a vote that the
/// catalog has moved is still counted. A release that does not report on balancing cannot tell.
async fn is_released(client: &Client, node: NodeId) -> anyhow::Result<bool> {
    match balancing::describe(client).await {
        Ok(found) => Ok(found.obstacles.iter().all(|obstacle| obstacle.node_id != Some(node.0))),
        Err(error) if error.reason() == Some(Reason::InUse) => Ok(true),
        Err(error) => Err(error.into()),
    }
}

/// Waits until the drain of a node has reached its goal.
async fn wait_until_drained(
    connection: &Connection,
    args: &DrainArgs,
    (node, begun): (NodeId, DrainProgress),
    goal: Goal,
) -> anyhow::Result<DrainProgress> {
    let left = Cell::new(begun);
    let blocked = RefCell::new(String::new());
    let is_drained = async || -> anyhow::Result<bool> {
        let nodes = connection.watcher().cluster().describe().await?.nodes;
        if is_needed(&nodes, node) && blocked.borrow().is_empty() {
            blocked.replace("; a quorum depends on it, because other replicas are missing".to_owned());
        }
        Ok(goal.is_reached(&nodes, node, left.get())
            && (!args.entirely || is_released(connection.watcher(), node).await?))
    };
    let drained = async {
        while !is_drained().await? {
            sleep(DRAIN_POLL).await;
            left.set(connection.watcher().cluster().drain(node).await?);
            let found = obstacles(&connection.client(), node).await;
            blocked.replace(found.iter().flat_map(|text| ["; ", text.as_str()]).collect());
        }
        anyhow::Ok(left.get())
    };
    let now = || {
        let DrainProgress { replicas_left, leaders_left } = left.get();
        format!("node {node} has {replicas_left} replicas and {leaders_left} leaders left")
    };
    let patience = args.connect.patience(args.wait, DRAIN_WAIT_DEFAULT);
    match timeout(patience, connection.watch(|| format!("draining: {}{}", now(), blocked.borrow()), drained)).await {
        Ok(drained) => drained,
        Err(_) => {
            let waited = duration::format(patience);
            let text = format!(
                "{} after {waited}; the drain continues, `{NODES_COMMAND}` shows its progress{}",
                now(),
                blocked.borrow()
            );
            Err(Failure::new(Exit::Unavailable, text).into())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DRAINED: NodeId = NodeId(4);
    const LEADS_NOTHING: DrainProgress = DrainProgress { replicas_left: 6, leaders_left: 0 };
    const EMPTY: DrainProgress = DrainProgress { replicas_left: 0, leaders_left: 0 };

    /// Four nodes. The third is out of contact and has this state, and the fourth is draining.
    fn nodes(third: NodeState) -> Vec<NodeDescription> {
        let node = |(id, state)| NodeDescription {
            id: NodeId(id),
            public_address: String::new(),
            peer_address: String::new(),
            admin_address: String::new(),
            zone: String::new(),
            state,
            connected: id != 3,
            replica_count: 6,
            leader_count: 0,
            controller_voter: id != 4,
            present_replica_count: None,
            problems: Vec::new(),
            is_excluded: false,
            dependent_shards: 0,
        };
        (1..).zip([NodeState::Active, NodeState::Active, third, NodeState::Draining]).map(node).collect()
    }

    #[test]
    fn a_node_keeps_its_replicas_only_if_the_catalog_has_too_few_other_nodes() {
        let goal = Goal::Relieved { replication_max: 3 };
        assert!(!goal.is_reached(&nodes(NodeState::Active), DRAINED, LEADS_NOTHING), "node 3 is only restarting");
        assert!(goal.is_reached(&nodes(NodeState::Dead), DRAINED, LEADS_NOTHING));
    }

    #[test]
    fn a_node_is_removable_only_without_replicas_and_without_a_vote_whatever_the_others_do() {
        for third in [NodeState::Active, NodeState::Draining, NodeState::Dead] {
            let mut nodes = nodes(third);
            assert!(!Goal::Removable.is_reached(&nodes, DRAINED, LEADS_NOTHING), "{third:?}");
            assert!(Goal::Removable.is_reached(&nodes, DRAINED, EMPTY), "{third:?}");
            nodes[3].controller_voter = true;
            assert!(!Goal::Removable.is_reached(&nodes, DRAINED, EMPTY), "{third:?}");
        }
    }
}
