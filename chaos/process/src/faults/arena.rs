//! Shared state of the faults, and locks on what they affect.
//!
//! Holds: at most one fault at a time affects a node. The same applies to the network, to the placement
//! of shards, and to the disks that may lose data (the cluster survives only one such disk at a time).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use thalweg_client::{Client, NodeId, StreamName};
use tokio::sync::{Mutex, OwnedMutexGuard};

use crate::cluster::{Cluster, READY_TIMEOUT};
use crate::node::{self, Node};
use crate::observe::{Observer, View};
use crate::record::Recorder;

/// Maximum time until a node with a damaged disk has all data again.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(90);
/// Polling interval.
const PAUSE: Duration = Duration::from_millis(100);

pub(super) const NO_NODE: FaultOutcome = FaultOutcome::NotNow("no node is free");

/// Outcome of a fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum FaultOutcome {
    /// It happened. The text names what it affected.
    Happened(String),
    /// It could not happen at the moment, and nothing was done. The text says why.
    NotNow(&'static str),
}

/// Things that at most one fault may use at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Hold {
    /// The rules of the network.
    Network,
    /// Disks that lose acknowledged data.
    Damage,
    /// Shards and nodes in the catalog.
    Catalog,
    /// Clocks that are wrong by years. Only one may be, because the nodes follow the majority.
    Clocks,
}

/// What faults need to act on a cluster.
pub(crate) struct Arena {
    /// The nodes.
    pub(crate) cluster: Arc<Cluster>,
    /// Current state of the cluster, as the nodes report it.
    pub(crate) observer: Arc<Observer>,
    /// Records operations and violations.
    pub(crate) recorder: Arc<Recorder>,
    /// The stream under load.
    pub(crate) stream: StreamName,
    /// Client for administration.
    pub(crate) client: Client,
    /// If set, faults of one node affect this node instead of a random one.
    pub(crate) victim: Option<NodeId>,
    holds: [Arc<Mutex<()>>; 4],
}

impl Arena {
    /// The arena of one run.
    pub(crate) fn new(
        cluster: Arc<Cluster>,
        observer: Arc<Observer>,
        recorder: Arc<Recorder>,
        stream: StreamName,
        client: Client,
    ) -> Arena {
        Arena { cluster, observer, recorder, stream, client, victim: None, holds: Default::default() }
    }

    /// Locks one of these things, unless another fault holds it.
    pub(crate) fn try_hold(&self, hold: Hold) -> Option<OwnedMutexGuard<()>> {
        self.holds[hold as usize].clone().try_lock_owned().ok()
    }

    /// The newest known state of the cluster.
    pub(crate) fn view(&self) -> View {
        self.observer.view()
    }

    /// Locks a random running node for which `wanted` is true. Skips nodes that are already locked.
    pub(crate) fn any_node(
        &self,
        random: &mut StdRng,
        wanted: impl Fn(NodeId) -> bool,
    ) -> Option<OwnedMutexGuard<Node>> {
        let mut ids: Vec<NodeId> = self.cluster.active().into_iter().filter(|id| wanted(*id)).collect();
        ids.retain(|id| self.victim.is_none_or(|victim| victim == *id));
        ids.shuffle(random);
        ids.into_iter().find_map(|id| self.cluster.try_hold(id).filter(|node| node.has_process()))
    }

    /// The second node of a fault that affects two. It has the next id, and is therefore in another zone.
    pub(crate) fn neighbour(&self, of: NodeId) -> NodeId {
        let active = self.cluster.active();
        active.iter().copied().find(|id| *id > of).unwrap_or(active[0])
    }

    /// Nodes that lead shards.
    pub(crate) fn leading(&self) -> BTreeSet<NodeId> {
        self.view().leaders().into_keys().collect()
    }

    /// Locks all active nodes. Returns `None` if any is locked already or has no process.
    pub(crate) fn all_nodes(&self) -> Option<Vec<OwnedMutexGuard<Node>>> {
        let held = self.cluster.active().into_iter().map(|id| self.cluster.try_hold(id));
        held.collect::<Option<Vec<_>>>().filter(|nodes| nodes.iter().all(|node| node.has_process()))
    }

    /// Starts a node and waits until it is ready.
    pub(crate) async fn restart(&self, node: &mut Node) -> anyhow::Result<()> {
        node.start()?;
        node.wait_ready(READY_TIMEOUT).await
    }

    /// Starts nodes and waits until all are ready.
    pub(crate) async fn restart_all(&self, nodes: &mut [OwnedMutexGuard<Node>]) -> anyhow::Result<()> {
        nodes.iter_mut().try_for_each(|node| node.start())?;
        let waits = nodes.iter_mut().map(|node| node.wait_ready(READY_TIMEOUT));
        futures::future::try_join_all(waits).await.map(drop)
    }

    /// Waits until a node has all data again that its disk lost.
    pub(crate) async fn wait_repaired(&self, id: NodeId) -> anyhow::Result<()> {
        let is_repaired = || async { node::metric(id, "thalweg_groups_damaged").await == Some(0.0) };
        wait_until(REPAIR_TIMEOUT, &format!("node {id} is repaired"), is_repaired).await
    }
}

/// Polls a condition, which `what` describes.
pub(super) async fn wait_until<F>(within: Duration, what: &str, holds: impl Fn() -> F) -> anyhow::Result<()>
where
    F: Future<Output = bool>,
{
    let deadline = tokio::time::Instant::now() + within;
    while !holds().await {
        anyhow::ensure!(tokio::time::Instant::now() < deadline, "not within {within:?}: {what}");
        tokio::time::sleep(PAUSE).await;
    }
    Ok(())
}

/// The ids as text, such as "node 3" or "nodes 1, 2".
pub(super) fn named(ids: &[NodeId]) -> String {
    let numbers: Vec<String> = ids.iter().map(ToString::to_string).collect();
    format!("{} {}", if ids.len() == 1 { "node" } else { "nodes" }, numbers.join(", "))
}
