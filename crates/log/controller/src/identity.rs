//! The identity of this node and of the cluster it belongs to. Besides the Raft logs and the copy of the
//! catalog, this is the only state of the controller on the node's own disk.
//!
//! ```text
//!   Fresh ──► Forming ──► Member       the seed with the lowest id draws the cluster's id
//!     │                     ▲
//!     └─────────────────────┘          every other node accepts an invitation (Form) or joins (Join)
//! ```
//! Holds: once a node has a cluster id, it keeps it until an operator recovers the cluster. Every change is on disk
//! before any other component can see it. The server owns the file and passes an [`IdentityStore`].

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use thalweg_raft::{PeerRecord, Run};
use thalweg_types::{GroupId, Incarnation, NodeId};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::watch;

use crate::membership::moves::Moves;
use crate::membership::past::OwnRun;

/// What a node stores about itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// Chosen by the operator.
    pub node: NodeId,
    /// Drawn at random when the data directory was created.
    pub incarnation: Incarnation,
    /// The cluster it belongs to; `None` for a fresh node.
    pub cluster: Option<Belonging>,
    /// How often the data directory was started. A copy of it counts on from there, so a count that others
    /// know already shows that this directory is older than they know.
    #[serde(default)]
    pub starts: u64,
    /// The last runs of the directory, by which the loss of a part of it is noticed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub runs: Vec<OwnRun>,
    /// What another node has revealed of this directory, until the replicas have been fenced for it. That node forgets it
    /// as soon as it hears from the present run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub due_fence: Option<KnownPeer>,
    /// The blocks that other nodes had seen when the replicas were fenced, while the node restarts with that fence. The next
    /// run removes them, because a snapshot of the disk would excuse a second loss of a block with the same number.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub fenced_blocks: Vec<u64>,
    /// The peer address at which the cluster accepted the node last.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub home: Option<String>,
    /// The moves of the whole cluster.
    #[serde(default, skip_serializing_if = "Moves::is_none")]
    pub moves: Moves,
    /// What the node knows of the others.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub peers: Vec<KnownPeer>,
    /// True in a new directory, until the shards of the cluster have all their replicas for the first time. Then the node is
    /// ready, and never waits for them again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unfilled: bool,
    /// What the next start has to do, after most nodes of the cluster were lost.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery: Option<PendingRecovery>,
    /// The peer addresses of nodes that have called while the controller had no leader, and that this node's catalog lacks.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub contacts: BTreeSet<String>,
}

/// How a survivor continues without the lost nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingRecovery {
    /// The id under which the cluster continues.
    pub cluster_id: String,
    /// The nodes at which the controller is found.
    pub controllers: Vec<Member>,
    /// The groups that continue with this node's replica alone. From feature level 7 on, the catalog says so instead.
    pub groups: Vec<GroupId>,
    /// The catalog with its events, encoded, if this node founds the controller anew.
    pub catalog: Option<String>,
}

/// What a node remembers of another one, to recognise it when it starts again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownPeer {
    /// The other node.
    pub node: NodeId,
    /// How often its data directory was started.
    pub starts: u64,
    /// The random token of its last run.
    pub token: u64,
    /// The newest block of its log that it has reported as durable.
    pub durable_block: u64,
}

impl From<PeerRecord> for KnownPeer {
    fn from(record: PeerRecord) -> KnownPeer {
        let PeerRecord { node, run: Run { starts, nonce: token }, durable_block } = record;
        KnownPeer { node, starts, token, durable_block }
    }
}

impl From<KnownPeer> for PeerRecord {
    fn from(known: KnownPeer) -> PeerRecord {
        let KnownPeer { node, starts, token, durable_block } = known;
        PeerRecord { node, run: Run { starts, nonce: token }, durable_block }
    }
}

impl Identity {
    /// The identity of a fresh node.
    pub fn fresh(node: NodeId, incarnation: Incarnation) -> Identity {
        let (runs, peers) = (Vec::new(), Vec::new());
        let (cluster, home, recovery) = (None, None, None);
        Identity {
            node,
            incarnation,
            cluster,
            starts: 0,
            runs,
            due_fence: None,
            fenced_blocks: Vec::new(),
            home,
            moves: Moves::default(),
            peers,
            unfilled: true,
            recovery,
            contacts: BTreeSet::new(),
        }
    }

    /// Whether the cluster has other nodes, as far as this node knows.
    pub fn has_peers(&self) -> bool {
        self.members().any(|member| member.node != self.node)
    }

    /// The controller's voters as this node last knew them. The founders' addresses count only until the voters are known:
    /// later they may lead to another cluster.
    pub(crate) fn members(&self) -> impl Iterator<Item = &Member> {
        self.cluster.iter().flat_map(|cluster| match &*cluster.controllers {
            [] => &cluster.founders,
            _ => &cluster.controllers,
        })
    }
}

/// A node's membership of its cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Belonging {
    /// 128 random bits in hexadecimal.
    pub cluster_id: String,
    /// The first members of the controller's group, lowest id first. Empty on nodes that joined later.
    pub founders: Vec<Member>,
    /// False while the founder with the lowest id waits for the other founders to accept.
    pub formed: bool,
    /// The controller's voters as last received. After a restart of the whole cluster the nodes find
    /// each other by them.
    pub controllers: Vec<Member>,
}

/// A node and the address of its peer port.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Member {
    /// The node.
    pub node: NodeId,
    /// `host:port` that other nodes dial.
    pub peer_address: String,
}

/// Keeps an [`Identity`] across restarts.
pub trait IdentityStore: Send + Sync + 'static {
    /// The identity as last saved, or a fresh one.
    fn load(&self) -> io::Result<Identity>;

    /// Replaces the identity. Returns once it is on stable storage.
    fn save(&self, identity: &Identity) -> io::Result<()>;
}

/// The identity could not be saved.
#[derive(Debug, thiserror::Error)]
#[error("cannot save the node's identity: {0}")]
pub struct SaveError(#[from] io::Error);

/// Runs `write` so that the runtime can run other tasks meanwhile. Otherwise a slow disk would keep the node from
/// answering any request.
pub fn beside_other_tasks<T>(write: impl FnOnce() -> T) -> T {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(write),
        _ => write(),
    }
}

/// The identity in memory, always equal to the one on disk.
pub(crate) struct Keeper {
    store: Arc<dyn IdentityStore>,
    changing: Mutex<()>,
    current: watch::Sender<Identity>,
}

impl Keeper {
    pub(crate) fn load(store: Arc<dyn IdentityStore>) -> io::Result<Keeper> {
        let current = watch::channel(store.load()?).0;
        Ok(Keeper { store, changing: Mutex::new(()), current })
    }

    pub(crate) fn get(&self) -> Identity {
        self.current.borrow().clone()
    }

    /// The id of this node's cluster; empty while it has none.
    pub(crate) fn cluster_id(&self) -> String {
        self.get().cluster.map(|belonging| belonging.cluster_id).unwrap_or_default()
    }

    pub(crate) fn watch(&self) -> watch::Receiver<Identity> {
        self.current.subscribe()
    }

    /// Passes the identity to `change`, and saves it if it was modified. Returns the result of `change`.
    pub(crate) fn update<T>(&self, change: impl FnOnce(&mut Identity) -> T) -> Result<T, SaveError> {
        // The holder of the lock may be waiting for a stalled disk.
        let _one_at_a_time = self.changing.try_lock().unwrap_or_else(|| beside_other_tasks(|| self.changing.lock()));
        let mut next = self.get();
        let said = change(&mut next);
        if next != *self.current.borrow() {
            self.store.save(&next)?;
            self.current.send_replace(next);
        }
        Ok(said)
    }
}

/// Keeps an identity in memory only, for tests and for disposable clusters.
#[derive(Debug)]
pub struct MemoryIdentity(Mutex<Identity>);

impl MemoryIdentity {
    /// A fresh node.
    pub fn fresh(node: NodeId, incarnation: Incarnation) -> MemoryIdentity {
        MemoryIdentity(Mutex::new(Identity::fresh(node, incarnation)))
    }
}

impl IdentityStore for MemoryIdentity {
    fn load(&self) -> io::Result<Identity> {
        Ok(self.0.lock().clone())
    }

    fn save(&self, identity: &Identity) -> io::Result<()> {
        *self.0.lock() = identity.clone();
        Ok(())
    }
}
