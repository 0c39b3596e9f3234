//! `thalweg admin`: nodes, leaders, events and access keys.
//!
//! Access keys are in [`access_key`], drains in [`drain`], and the events of the cluster in [`events`]. [`recover`]
//! continues a cluster after the loss of most nodes, and [`rolled_back`] after a rollback of all disks. [`extract`] reads
//! the records that a recovery could not use.

mod balancing;
mod drain;
pub(crate) mod encryption;
mod events;
mod extract;
mod recover;
mod remove;
mod repairs;
pub(crate) mod replicas;
mod rolled_back;
pub(crate) mod take_over;

use clap::{Args, Subcommand};
use serde_json::json;
use thalweg_client::internal::ClusterView;
use thalweg_client::internal::balancing::{Balancing, describe_if_available, used_share};
use thalweg_client::{ClusterDescription, NodeDescription, NodeId, NodeState, ShardId};
use thalweg_definitions::ADMINISTER;
use thalweg_input::{duration, size};
use thalweg_server::OPERATOR_FILE;

use super::{access_key, connection, schema};
use crate::cli::{ConnectArgs, Format, OutputArgs};
use crate::human;
use crate::names::{self, StreamArg};
use crate::output::{Listing, tell};

/// The command that shows the state of the nodes, for error messages.
const NODES_COMMAND: &str = "thalweg admin nodes";

/// The command that shows what has happened, for error messages.
const EVENTS_COMMAND: &str = "thalweg admin events";

/// What to do with nodes, leaders and access keys.
#[derive(Debug, Subcommand)]
pub(crate) enum AdminCommand {
    /// List the nodes with their state, leaders, replicas and disk use, and the progress of moves
    Nodes(NodesArgs),
    /// Show, pause or slow down the movement of replicas between nodes
    #[command(subcommand, aliases = ["balance", "rebalance"])]
    Balancing(balancing::BalancingCommand),
    /// Pause the rebuilding of dead nodes' replicas for a planned outage, or resume it
    #[command(subcommand)]
    Repairs(repairs::RepairsCommand),
    /// Move all leaders and replicas off nodes without failed writes, and wait until that is done
    Drain(drain::DrainArgs),
    /// Remove a node permanently; its replicas are rebuilt on other nodes
    Remove(remove::RemoveArgs),
    /// List and reconcile replicas that disagree, and acknowledge repaired gaps
    #[command(subcommand)]
    Replicas(replicas::ReplicasCommand),
    /// Recover the cluster, or single shards, after the permanent loss of a majority of their nodes
    Recover(recover::RecoverArgs),
    /// List the replicas in the data directory of a stopped node, or print the records of one
    Extract(extract::ExtractArgs),
    /// Delete the replicas that a recovery has set aside, with their records
    DiscardSetAside(recover::DiscardArgs),
    /// Replace all open shards after the disks of all nodes were rolled back to a snapshot
    RolledBack(rolled_back::RolledBackArgs),
    /// Resume the deliveries and triggers that the cluster has suspended (held), for example after the whole cluster
    /// has moved to other addresses
    ConfirmMove(ConfirmMoveArgs),
    /// Make this cluster the owner of its jobs and its backup and tiering locations, displacing any other owner
    #[command(alias = "takeover")]
    TakeOver(take_over::TakeOverArgs),
    /// Make another replica the leader of a shard
    TransferLeader(TransferArgs),
    /// Show what happened to nodes, streams and shards, and why
    Events(events::EventsArgs),
    /// Encrypt stored records, and show which keys they need
    #[command(subcommand)]
    Encryption(encryption::EncryptionCommand),
    /// The same as `thalweg access-key`
    #[command(subcommand)]
    AccessKey(access_key::AccessKeyCommand),
    /// The same as `thalweg connection`
    #[command(subcommand)]
    Place(connection::ConnectionCommand),
    /// The same as `thalweg schema`
    #[command(subcommand)]
    Schema(schema::SchemaCommand),
    /// Rotate the cluster secret and the operator's access key, for example after a leak
    #[command(alias = "rotate-secret")]
    ReplaceSecret(ReplaceSecretArgs),
}

/// Arguments of `thalweg admin nodes`.
#[derive(Args, Debug)]
pub(crate) struct NodesArgs {
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Arguments of `thalweg admin confirm-move`.
#[derive(Args, Debug)]
#[command(after_help = "\
A cluster that starts at different addresses might be a copy, so it holds its deliveries and triggers. After this \
command, they write to the same buckets and call the same webhooks as before. If this cluster is a copy, delete or \
change them first.

Backups and tiering resume within about two minutes, unless another cluster is using their location. This command \
never takes a location from a running owner; use `thalweg admin take-over` for that.")]
pub(crate) struct ConfirmMoveArgs {
    /// Do not ask for confirmation if another cluster has displaced this one
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Arguments of `thalweg admin transfer-leader`.
#[derive(Args, Debug)]
pub(crate) struct TransferArgs {
    /// The stream
    stream: StreamArg,
    /// The shard
    #[arg(value_parser = names::shard)]
    shard: ShardId,
    /// ID of the node that becomes the leader
    #[arg(long, value_name = "NODE", value_parser = names::node)]
    to: u64,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Arguments of `thalweg admin replace-secret`.
#[derive(Args, Debug)]
#[command(after_help = "\
Nodes use the cluster secret to authenticate each other and the operator's access key. The secret is stored in each \
node's data directory, so replace it if a copy of a data directory has leaked. The cluster stays available. Each node \
writes the operator's new access key to `operator-credentials` in its data directory. Other access keys are not \
affected.")]
pub(crate) struct ReplaceSecretArgs {
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Runs the command.
pub(crate) async fn run(command: AdminCommand) -> anyhow::Result<()> {
    match command {
        AdminCommand::Nodes(args) => nodes(args).await,
        AdminCommand::Balancing(command) => balancing::run(command).await,
        AdminCommand::Repairs(command) => repairs::run(command).await,
        AdminCommand::Drain(args) => drain::run(args).await,
        AdminCommand::Remove(args) => remove::run(args).await,
        AdminCommand::Replicas(command) => replicas::run(command).await,
        AdminCommand::Recover(args) => recover::run(args).await,
        AdminCommand::Extract(args) => extract::run(args).await,
        AdminCommand::DiscardSetAside(args) => recover::discard_set_aside(args).await,
        AdminCommand::RolledBack(args) => rolled_back::run(args).await,
        AdminCommand::ConfirmMove(args) => confirm_move(args).await,
        AdminCommand::TakeOver(args) => take_over::run(args).await,
        AdminCommand::TransferLeader(args) => transfer(args).await,
        AdminCommand::Events(args) => events::run(args).await,
        AdminCommand::Encryption(command) => encryption::run(command).await,
        AdminCommand::Place(command) => connection::run(command).await,
        AdminCommand::Schema(command) => schema::run(command).await,
        AdminCommand::AccessKey(command) => access_key::run(command).await,
        AdminCommand::ReplaceSecret(args) => replace_secret(args).await,
    }
}

async fn nodes(args: NodesArgs) -> anyhow::Result<()> {
    let connection = args.connect.open()?;
    let client = connection.client();
    let cluster = connection.wait("listing the nodes", ClusterView::read(&client)).await?.cluster;
    // Asking first keeps a denial out of the audit log.
    let is_available = cluster.controller_leader.is_some()
        && matches!(client.cluster().would_deny(&[ADMINISTER], None).await, Ok(false));
    let usage = if is_available { describe_if_available(&client).await } else { Balancing::default() };
    let mut listing = Listing::new(&[
        "NODE",
        "STATE",
        "ZONE",
        "LEADERS",
        "REPLICAS",
        "CONTROLLER",
        "DATA",
        "DISK USED",
        "PUBLIC",
        "PEER",
        "ADMIN",
    ]);
    // Programs get removed nodes too, as their ids are never free again.
    let is_shown = |node: &&NodeDescription| node.state != NodeState::Removed || args.output.format() == Format::Json;
    for node in cluster.nodes.iter().filter(is_shown) {
        listing.push(cells(node, &cluster, &usage), object(node, &cluster, &usage));
    }
    listing.print(args.output.format())?;
    if args.output.format() == Format::Table {
        usage.moves.iter().for_each(|moving| tell(&format!("moving {}", balancing::move_text(moving))));
    }
    match &*cluster.no_leader {
        [] => lost_majority(&cluster).iter().for_each(|text| eprintln!("{text}")),
        texts => texts.iter().for_each(|text| eprintln!("no leader: {text}")),
    }
    for node in &cluster.nodes {
        node.problems.iter().for_each(|problem| eprintln!("node {}: {problem}", node.id));
    }
    if let Some(shards) = cluster.under_replicated_shards.filter(|shards| *shards > 0) {
        eprintln!("under-replicated shards: {shards}; `thalweg stream ls` shows their streams");
    }
    Ok(())
}

/// What it means if most voters of the controller are silent.
fn lost_majority(cluster: &ClusterDescription) -> Option<String> {
    let voters: Vec<_> = cluster.nodes.iter().filter(|node| node.controller_voter).collect();
    let answering = voters.iter().filter(|node| node.connected).count();
    (!voters.is_empty() && 2 * answering <= voters.len()).then(|| {
        format!(
            "only {answering} of {} controller voters are reachable: without a majority, streams and nodes cannot be \
             changed and records do not expire; if the other nodes are permanently lost, see `thalweg admin recover \
             --help`",
            voters.len()
        )
    })
}

fn cells(node: &NodeDescription, cluster: &ClusterDescription, usage: &Balancing) -> Vec<String> {
    let disk = usage.disks.iter().find(|disk| disk.node_id == node.id.0);
    let is_drained = node.state == NodeState::Draining && node.replica_count == 0 && !node.controller_voter;
    let remark = match (node.connected, is_drained) {
        (false, _) => ", silent",
        (true, true) => ", done",
        (true, false) => "",
    };
    let is_excluded = node.is_excluded && node.state != NodeState::Removed;
    let state = if is_excluded { "excluded".to_owned() } else { format!("{}{remark}", state(node.state)) };
    vec![
        node.id.to_string(),
        state,
        node.zone.clone(),
        node.leader_count.to_string(),
        human::part(node.present_replica_count.unwrap_or(node.replica_count), node.replica_count),
        controller_role(node, cluster).unwrap_or("").to_owned(),
        disk.map(|disk| size::format(disk.replica_bytes)).unwrap_or_default(),
        disk.map(|disk| format!("{:.0}% of {}", used_share(disk) * 100.0, size::format(disk.total_bytes)))
            .unwrap_or_default(),
        node.public_address.clone(),
        node.peer_address.clone(),
        node.admin_address.clone(),
    ]
}

fn object(node: &NodeDescription, cluster: &ClusterDescription, usage: &Balancing) -> serde_json::Value {
    let disk = usage.disks.iter().find(|disk| disk.node_id == node.id.0);
    let incoming = usage.moves.iter().filter(|moving| moving.to_node_id == node.id.0);
    json!({
        "node": node.id.0,
        "state": state(node.state),
        "connected": node.connected,
        "excluded": node.is_excluded,
        "dependent_shards": node.dependent_shards,
        "zone": node.zone,
        "leaders": node.leader_count,
        "replicas": node.replica_count,
        "replicas_present": node.present_replica_count,
        "controller": controller_role(node, cluster),
        "public_address": node.public_address,
        "peer_address": node.peer_address,
        "admin_address": node.admin_address,
        "problems": node.problems,
        "replica_bytes": disk.map(|disk| disk.replica_bytes),
        "disk_bytes": disk.map(|disk| disk.total_bytes),
        "disk_free_bytes": disk.map(|disk| disk.free_bytes),
        "incoming_moves": Vec::from_iter(incoming.map(balancing::move_object)),
    })
}

fn controller_role(node: &NodeDescription, cluster: &ClusterDescription) -> Option<&'static str> {
    match (cluster.controller_leader == Some(node.id), node.controller_voter) {
        (true, _) => Some("leader"),
        (false, true) => Some("voter"),
        (false, false) => None,
    }
}

fn state(state: NodeState) -> &'static str {
    match state {
        NodeState::Unspecified => "unknown",
        NodeState::Active => "active",
        NodeState::Draining => "draining",
        NodeState::Dead => "dead",
        NodeState::Removed => "removed",
    }
}

async fn confirm_move(args: ConfirmMoveArgs) -> anyhow::Result<()> {
    take_over::confirm_release(&args.connect.open()?, args.yes).await?;
    let connection = args.connect.open()?;
    tell(match connection.change("confirming the move", NODES_COMMAND, connection.cluster().confirm_move()).await? {
        true => {
            "the move is confirmed, and deliveries and triggers resume; `thalweg status` shows whether this cluster also \
             owns its backup and tiering locations"
        }
        false => "no jobs are held, so there is nothing to confirm",
    });
    Ok(())
}

async fn transfer(args: TransferArgs) -> anyhow::Result<()> {
    let TransferArgs { stream, shard, to, connect } = args;
    let connection = connect.open_for(&stream).await?;
    let doing = format!("making node {to} the leader of {shard} of `{stream}`");
    let look = format!("thalweg stream shards {stream}");
    connection.change(doing, &look, connection.cluster().transfer_leader(&stream, shard, NodeId(to))).await?;
    tell(&format!("requested that node {to} become the leader of {shard} of `{stream}`"));
    Ok(())
}

async fn replace_secret(args: ReplaceSecretArgs) -> anyhow::Result<()> {
    let connection = args.connect.open()?;
    let doing = "replacing the cluster secret";
    let former = connection.change(doing, EVENTS_COMMAND, connection.cluster().replace_secret()).await?;
    tell(&format!(
        "replaced the cluster secret; each node writes the operator's new access key to its `{OPERATOR_FILE}` file. \
         The old secret and access key remain valid for {}",
        duration::format(former)
    ));
    Ok(())
}

#[cfg(test)]
mod tests {
    use thalweg_client::AccountSettings;

    use super::*;

    /// A node with 8 replicas.
    fn node(id: u64, connected: bool, present: u32) -> NodeDescription {
        NodeDescription {
            id: NodeId(id),
            public_address: format!("node-{id}:4567"),
            peer_address: format!("node-{id}:4568"),
            admin_address: format!("node-{id}:4569"),
            zone: "a".to_owned(),
            state: NodeState::Active,
            connected,
            replica_count: 8,
            leader_count: 3,
            controller_voter: true,
            present_replica_count: Some(present),
            problems: Vec::new(),
            is_excluded: false,
            dependent_shards: 0,
        }
    }

    #[test]
    fn the_nodes_tell_which_are_silent_and_how_many_of_their_replicas_are_present() {
        let nodes = vec![node(1, true, 8), node(2, true, 5), node(3, false, 0)];
        let mut cluster = ClusterDescription {
            cluster_id: "c".to_owned(),
            nodes,
            controller_leader: Some(NodeId(1)),
            revision: 9,
            account: AccountSettings::default(),
            shards_max: 100,
            under_replicated_shards: Some(8),
            last_loss_ms: 0,
            no_leader: Vec::new(),
        };
        let rows: Vec<String> =
            cluster.nodes.iter().map(|node| cells(node, &cluster, &Balancing::default())[..6].join("|")).collect();
        assert_eq!(rows, ["1|active|a|3|8|leader", "2|active|a|3|5 of 8|voter", "3|active, silent|a|3|0 of 8|voter"]);
        assert_eq!(lost_majority(&cluster), None);
        cluster.nodes[1].connected = false;
        assert!(lost_majority(&cluster).unwrap().starts_with("only 1 of 3 controller voters are reachable"));
    }
}
