//! `thalweg admin remove`: removes a node for good, after its replicas have been rebuilt elsewhere.

use std::cell::Cell;

use clap::Args;
use thalweg_cli::exit::of_call;
use thalweg_client::{Client, NodeId, NodeState};
use tokio::time::{Duration, Instant, sleep, timeout};

use super::NODES_COMMAND;
use super::drain::{DRAIN_POLL, DRAIN_WAIT_DEFAULT, obstacles};
use crate::cli::ConnectArgs;
use crate::exit::{Exit, Failure};
use crate::names;
use crate::output::tell;

/// Limits the search for the cause of a timeout, which may be an unreachable cluster.
const CHECK_TIMEOUT: Duration = Duration::from_secs(1);

/// Arguments of `thalweg admin remove`.
#[derive(Args, Debug)]
pub(crate) struct RemoveArgs {
    /// The node ID, which cannot be reused afterwards
    #[arg(value_parser = names::node)]
    node: u64,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Runs the command.
pub(super) async fn run(args: RemoveArgs) -> anyhow::Result<()> {
    thalweg_cli::confirm::by_name("remove node", &args.node.to_string(), args.yes)?;
    let node = NodeId(args.node);
    let connection = args.connect.open()?;
    let deadline = Instant::now() + args.connect.patience(None, DRAIN_WAIT_DEFAULT);
    let doing = format!("removing node {node} and rebuilding its replicas on other nodes");
    if let Err(error) = connection.change(&doing, NODES_COMMAND, connection.cluster().remove(node)).await {
        let client = connection.watcher();
        if error.downcast_ref().is_none_or(|error| of_call(error).exit != Exit::Unavailable) {
            return Err(error);
        }
        let Ok(Ok(Some(left))) = timeout(CHECK_TIMEOUT, replicas_to_rebuild(client, node)).await else {
            return Err(error);
        };
        let left = Cell::new(left);
        let progress = || format!("{doing}: {} left", left.get());
        connection.watch(progress, wait_until_rebuilt(client, node, &left, deadline)).await?;
        connection.change(&doing, NODES_COMMAND, client.cluster().remove(node)).await?;
    }
    tell(&format!("removed node {node}"));
    Ok(())
}

/// `None` unless the node is marked dead.
async fn replicas_to_rebuild(client: &Client, node: NodeId) -> anyhow::Result<Option<u32>> {
    let nodes = client.cluster().describe().await?.nodes;
    Ok(nodes.iter().find(|known| known.id == node && known.state == NodeState::Dead).map(|known| known.replica_count))
}

async fn wait_until_rebuilt(client: &Client, node: NodeId, left: &Cell<u32>, deadline: Instant) -> Result<(), Failure> {
    while left.get() > 0 {
        let blocked = obstacles(client, node).await;
        if !blocked.is_empty() || Instant::now() >= deadline {
            let why = if blocked.is_empty() { "the rebuild continues".to_owned() } else { blocked.join("; ") };
            let text = format!(
                "node {node} still has {} replicas: {why}. Repeat the removal when `{NODES_COMMAND}` shows none",
                left.get()
            );
            return Err(Failure::new(Exit::Unavailable, text));
        }
        sleep(DRAIN_POLL).await;
        if let Ok(replicas) = replicas_to_rebuild(client, node).await {
            // If the node has returned, the next removal says so.
            left.set(replicas.unwrap_or(0));
        }
    }
    Ok(())
}
