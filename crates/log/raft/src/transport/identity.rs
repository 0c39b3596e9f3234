//! The names that nodes give at both ends of a connection, and the rule by which a node accepts another one.
//!
//! Addresses and names are reused: the one that a catalog holds may lead to a node of another cluster, and a copied
//! data directory has the name of its original. So each stream begins with the caller's cluster, node id and [`Run`],
//! and with the node that it means. The callee answers with its own.
//!
//! ```text
//!   answer from the address of node 2 ──► node 2 is this run: it is saved, and its calls are accepted
//!   call that names node 2 ─────────────► waits for that answer, up to ANSWER_WAIT
//!                                          the same run: its requests are handled
//!                                          another run, or no answer: refused
//! ```
//! A node is the process that answers at the address that its cluster has for it. A caller proves nothing: a copy
//! can call, but it cannot answer at the original's address.
//!
//! Each end also names the last run of the other one that it has worked with. A node that never had that run has an old
//! disk, and works with no other node before that is settled.
//!
//! Holds: this node has saved the run of each node whose requests it handles. A majority that acknowledges a record
//! therefore knows the runs of its members, also after a restart.

#[cfg(test)]
mod identity_test;
mod refusal;

use std::collections::HashMap;
use std::fmt;
use std::str::FromStr;
#[cfg(test)]
use std::sync::Arc;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use http::{HeaderMap, HeaderValue};
use parking_lot::Mutex;
use thalweg_types::NodeId;
use tokio::sync::watch;
use tokio::time::timeout;

pub(crate) use refusal::PeerRefusal;

/// Header with the id of the cluster of the node that sends it. Absent if it has none yet.
const CLUSTER: &str = "thalweg-cluster";
/// Header with the id of the node that sends it.
const NODE: &str = "thalweg-node";
/// Header with the run of the node that sends it. Absent from versions that do not name themselves.
const RUN: &str = "thalweg-run";
/// Header with the id of the node that a request is meant for.
const MEANT: &str = "thalweg-to";
/// Header with the last run of the other node that the sender has worked with.
const REMEMBERED: &str = "thalweg-remembers";

/// How long a call waits until its caller has answered at its own address. A refused caller pauses for a second, so a
/// short wait is cheaper when two nodes connect to each other at the same time.
const ANSWER_WAIT: Duration = Duration::from_millis(500);

/// One run of a node, from its start to its end.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Run {
    /// How often the data directory was started, including this run.
    pub starts: u64,
    /// Random. Tells a run from that of a copied directory, which counts the same starts.
    pub nonce: u64,
}

impl Run {
    /// Whether both are the same process. A node may raise its count of starts before it joins.
    pub fn is_same(self, other: Run) -> bool {
        self.nonce == other.nonce
    }
}

impl fmt::Display for Run {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{:x}", self.starts, self.nonce)
    }
}

impl FromStr for Run {
    type Err = std::num::ParseIntError;

    fn from_str(text: &str) -> Result<Run, Self::Err> {
        let (starts, nonce) = text.split_once('-').unwrap_or((text, ""));
        Ok(Run { starts: starts.parse()?, nonce: u64::from_str_radix(nonce, 16)? })
    }
}

/// What one end of a stream says about itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PeerIdentity {
    pub(crate) node: NodeId,
    pub(crate) cluster: Option<String>,
    /// `None` from a version that names only its node.
    pub(crate) run: Option<Run>,
    /// The last run of this node that the other one has worked with.
    remembered: Option<Run>,
}

impl PeerIdentity {
    fn unnamed(node: NodeId) -> PeerIdentity {
        PeerIdentity { node, cluster: None, run: None, remembered: None }
    }

    fn read(headers: &HeaderMap) -> Option<PeerIdentity> {
        let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
        Some(PeerIdentity {
            node: NodeId(text(NODE)?.parse().ok()?),
            cluster: text(CLUSTER).map(str::to_owned),
            run: text(RUN).and_then(|run| run.parse().ok()),
            remembered: text(REMEMBERED).and_then(|run| run.parse().ok()),
        })
    }
}

/// The node that a request on the peer port names as its sender. The name is not verified.
pub fn named_sender(headers: &HeaderMap) -> Option<NodeId> {
    PeerIdentity::read(headers).map(|sender| sender.node)
}

/// The rule for both ends: the clusters must not differ. If all nodes name themselves, `strict` refuses those that do
/// not.
fn check(me: &PeerIdentity, other: &PeerIdentity, strict: bool) -> Result<(), PeerRefusal> {
    if let (Some(mine), Some(theirs)) = (&me.cluster, &other.cluster)
        && mine != theirs
    {
        let (mine, theirs) = (mine.clone(), theirs.clone());
        return Err(PeerRefusal::OtherCluster { me: me.node, mine, other: other.node, theirs });
    }
    if other.run.is_none() && strict { Err(PeerRefusal::Unnamed) } else { Ok(()) }
}

/// Keeps which runs of other nodes this one has worked with, and which runs it has had itself.
pub trait RunKeeper: Send + Sync {
    /// Saves that this node works with a run of another one. Returns once that is on stable storage.
    fn save(&self, node: NodeId, run: Run) -> Result<(), String>;

    /// Called when a node remembers a run of this one. Returns whether this node has had it; if not, its data may be
    /// older than what it has acknowledged, and the keeper has to see to that.
    fn has_had(&self, run: Run, remembered_by: NodeId) -> bool;
}

/// What this node knows of the runs of another one.
#[derive(Clone, Copy, Debug, Default)]
struct PeerRuns {
    /// The last run that this node has worked with, perhaps in an earlier run of its own.
    saved: Option<Run>,
    /// The run that has answered at the node's address.
    answering: Option<Run>,
    /// Whether a stream to that run is open.
    is_connected: bool,
}

/// This node's name, and the other nodes' runs.
pub(crate) struct Identities {
    node: NodeId,
    own: Mutex<LocalIdentity>,
    /// Notified when this node gets another cluster.
    renamed: watch::Sender<()>,
    peers: Mutex<HashMap<NodeId, PeerRuns>>,
    /// Notified when a node has answered with another run than before.
    answered: watch::Sender<()>,
    keeper: OnceLock<Box<dyn RunKeeper>>,
    /// The last refusal in each direction, so that it is logged once and not with each attempt.
    refused: Mutex<HashMap<(NodeId, Refuser), String>>,
    refusals: AtomicU64,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Refuser {
    ThisNode,
    OtherNode,
}

#[derive(Default)]
struct LocalIdentity {
    cluster: Option<String>,
    run: Run,
    strict: bool,
    /// Whether this process may turn out to be a copy, so that its answers must not count yet.
    is_starting: bool,
}

impl Identities {
    pub(crate) fn new(node: NodeId) -> Identities {
        let (own, peers, refused, refusals, keeper) = Default::default();
        let (renamed, answered) = (watch::Sender::new(()), watch::Sender::new(()));
        Identities { node, own, renamed, peers, answered, keeper, refused, refusals }
    }

    /// Of a node that has not named itself.
    #[cfg(test)]
    pub(crate) fn unnamed(node: NodeId) -> Arc<Identities> {
        Arc::new(Identities::new(node))
    }

    /// This node.
    pub(crate) fn node(&self) -> NodeId {
        self.node
    }

    /// Sets the run of this node.
    pub(crate) fn set_run(&self, run: Run) {
        self.own.lock().run = run;
    }

    /// The run of this node.
    pub(crate) fn run(&self) -> Run {
        self.own.lock().run
    }

    /// Sets whether this process may still turn out to be a copy. It answers no other node until then.
    pub(crate) fn set_starting(&self, is_starting: bool) {
        self.own.lock().is_starting = is_starting;
    }

    /// Sets the keeper of runs. Without one, none are saved.
    pub(crate) fn keep_runs(&self, keeper: Box<dyn RunKeeper>) {
        let _ = self.keeper.set(keeper);
    }

    /// Sets the cluster of this node, and whether all of its nodes name themselves.
    pub(crate) fn set_cluster(&self, cluster: Option<String>, strict: bool) {
        let mut own = self.own.lock();
        let is_renamed = own.cluster != cluster;
        own.cluster = cluster;
        own.strict = strict;
        drop(own);
        if is_renamed {
            self.renamed.send_replace(());
        }
    }

    /// Notified when this node gets another cluster.
    pub(crate) fn renamed(&self) -> watch::Receiver<()> {
        self.renamed.subscribe()
    }

    /// The last run of a node that this node has worked with.
    pub(crate) fn known_run(&self, node: NodeId) -> Option<Run> {
        self.peers.lock().get(&node).and_then(|known| known.answering.or(known.saved))
    }

    /// Notes a run that an earlier run of this node has worked with.
    pub(crate) fn remember(&self, node: NodeId, run: Run) {
        self.peers.lock().entry(node).or_default().saved.get_or_insert(run);
    }

    /// Called when a stream to a node has ended.
    pub(crate) fn on_disconnect(&self, node: NodeId) {
        if let Some(known) = self.peers.lock().get_mut(&node) {
            known.is_connected = false;
        }
    }

    /// How often this node has refused another one, or was refused.
    pub(crate) fn refusals(&self) -> u64 {
        self.refusals.load(Relaxed)
    }

    /// Adds this node's name to a request, and the node that it is meant for. Returns whether this node has a cluster to
    /// name.
    pub(crate) fn write_request(&self, headers: &mut HeaderMap, meant: Option<NodeId>) -> bool {
        if let Some(meant) = meant {
            headers.insert(MEANT, HeaderValue::from(meant.0));
        }
        self.write(headers, meant)
    }

    /// Adds this node's name to the answer to a caller.
    pub(crate) fn write_answer(&self, headers: &mut HeaderMap, caller: NodeId) {
        self.write(headers, Some(caller));
    }

    fn write(&self, headers: &mut HeaderMap, other: Option<NodeId>) -> bool {
        let remembered = other.and_then(|other| self.peers.lock().get(&other)?.saved);
        let own = self.own.lock();
        headers.insert(NODE, HeaderValue::from(self.node.0));
        headers.extend(text(own.run.to_string()).map(|run| (http::HeaderName::from_static(RUN), run)));
        let cluster = own.cluster.clone().and_then(text);
        headers.extend(cluster.map(|cluster| (http::HeaderName::from_static(CLUSTER), cluster)));
        let remembered = remembered.and_then(|run| text(run.to_string()));
        headers.extend(remembered.map(|run| (http::HeaderName::from_static(REMEMBERED), run)));
        own.cluster.is_some()
    }

    /// Checks the name of a caller. Its requests may be handled once it is [verified](Self::verify) too.
    pub(crate) fn recognise(&self, headers: &HeaderMap) -> Result<PeerIdentity, PeerRefusal> {
        let Some(caller) = PeerIdentity::read(headers) else {
            return Err(self.note(NodeId(0), PeerRefusal::Unnamed));
        };
        if self.own.lock().is_starting {
            return Err(PeerRefusal::Starting { node: self.node });
        }
        // A node without a cluster has nothing to ask. It may be asked: the cluster may be about to be formed.
        if caller.run.is_some() && caller.cluster.is_none() && self.own.lock().cluster.is_some() {
            // Nodes that form a cluster learn of it one after the other, so this is no fault to report.
            tracing::debug!(other = %caller.node, "a node without a cluster was refused");
            return Err(PeerRefusal::Unnamed);
        }
        let meant = headers.get(MEANT).and_then(|meant| meant.to_str().ok()?.parse().ok()).map(NodeId);
        self.judge(&caller)?;
        match meant.filter(|meant| *meant != self.node) {
            Some(meant) => Err(self.note(caller.node, PeerRefusal::OtherNode { meant, reached: self.node })),
            None => Ok(caller),
        }
    }

    /// Refuses a node that remembers a run of this one that this one never had. The other one must have answered at its
    /// address, because a copy remembers the runs of other copies.
    fn compare_pasts(&self, other: &PeerIdentity) -> Result<(), PeerRefusal> {
        let lacks = |run: &Run| self.keeper.get().is_some_and(|keeper| !keeper.has_had(*run, other.node));
        other.remembered.filter(lacks).map_or(Ok(()), |run| Err(PeerRefusal::Outdated { node: other.node, run }))
    }

    /// Resolves when the caller has answered at its own address, or with the reason why it is refused. The calling node
    /// waits for the same answer from this one, so this must not delay an answer.
    pub(crate) async fn verify(&self, caller: &PeerIdentity) -> Result<(), PeerRefusal> {
        // Versions without runs cannot be told from their copies.
        let Some(this) = caller.run else { return Ok(()) };
        let (node, mut answered) = (caller.node, self.answered.subscribe());
        let answering = || {
            let own = (node == self.node).then(|| PeerRuns { answering: Some(self.run()), ..PeerRuns::default() });
            own.or(self.peers.lock().get(&node).copied()).unwrap_or_default()
        };
        let is_verified = async {
            while !answering().answering.is_some_and(|answering| answering.is_same(this)) {
                if answered.changed().await.is_err() {
                    return;
                }
            }
        };
        if timeout(ANSWER_WAIT, is_verified).await.is_ok() {
            return self.compare_pasts(caller);
        }
        Err(match answering() {
            PeerRuns { answering: Some(answering), is_connected: true, .. } => {
                self.note(node, PeerRefusal::Elsewhere { node, this, answering })
            }
            _ => PeerRefusal::Unreached { node },
        })
    }

    /// Checks a single call, whose caller names itself only if its version does so.
    pub(crate) async fn verify_call(&self, headers: &HeaderMap) -> Result<(), PeerRefusal> {
        if PeerIdentity::read(headers).is_none() && !self.own.lock().strict {
            return Ok(());
        }
        self.verify(&self.recognise(headers)?).await
    }

    /// Checks the answer of the node that was meant to be `meant`, and saves its run before the stream is used.
    pub(crate) fn confirm(&self, headers: &HeaderMap, meant: NodeId) -> Result<(), PeerRefusal> {
        // A version that does not name itself answers without these headers.
        let callee = PeerIdentity::read(headers).unwrap_or(PeerIdentity::unnamed(meant));
        self.judge(&callee)?;
        if callee.node != meant {
            return Err(self.note(callee.node, PeerRefusal::OtherNode { meant, reached: callee.node }));
        }
        self.compare_pasts(&callee)?;
        let Some(run) = callee.run else { return Ok(()) };
        let known = self.peers.lock().get(&meant).copied().unwrap_or_default();
        if known.saved != Some(run)
            && let Some(keeper) = self.keeper.get()
        {
            let saved = keeper.save(meant, run);
            saved.map_err(|reason| self.note(meant, PeerRefusal::Unsaved { node: meant, reason }))?;
        }
        let now = PeerRuns { saved: Some(run), answering: Some(run), is_connected: true };
        self.peers.lock().insert(meant, now);
        self.refused.lock().retain(|(node, _), _| *node != meant);
        if known.answering != Some(run) {
            self.answered.send_replace(());
        }
        Ok(())
    }

    fn judge(&self, other: &PeerIdentity) -> Result<(), PeerRefusal> {
        let (me, strict) = {
            let own = self.own.lock();
            let me =
                PeerIdentity { cluster: own.cluster.clone(), run: Some(own.run), ..PeerIdentity::unnamed(self.node) };
            (me, own.strict)
        };
        check(&me, other, strict).map_err(|refusal| self.note(other.node, refusal))
    }

    /// Counts and logs a refusal, and returns it.
    fn note(&self, other: NodeId, refusal: PeerRefusal) -> PeerRefusal {
        self.log_once((other, Refuser::ThisNode), &refusal.to_string());
        refusal
    }

    /// Counts a refusal, and logs it if it is not the last one repeated.
    fn log_once(&self, between: (NodeId, Refuser), refusal: &str) {
        self.refusals.fetch_add(1, Relaxed);
        let before = self.refused.lock().insert(between, refusal.to_owned());
        if before.as_deref() != Some(refusal) {
            tracing::warn!(other = %between.0, refusal, "refused a connection between nodes");
        }
    }

    /// Called when `by` has refused a request of this node for the reason in `message`. `named_cluster` tells whether the
    /// request [named](Self::write) this node's cluster; it may have got one since.
    ///
    /// A refusal never ends this node. The other one may be a copy, or may have an outdated address.
    pub(crate) fn on_refused(&self, by: NodeId, named_cluster: bool, message: &str) {
        if named_cluster {
            self.log_once((by, Refuser::OtherNode), message);
        } else {
            tracing::debug!(%by, message, "refused while this node had no cluster");
        }
    }
}

fn text(value: String) -> Option<HeaderValue> {
    HeaderValue::try_from(value).ok()
}
