//! The group's openraft on this node, and whether this replica leads according to it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::FutureExt;
use openraft::async_runtime::WatchReceiver;
use openraft::{ReadPolicy, ServerState};
use parking_lot::Mutex;
use thalweg_types::{GroupId, NodeId};
use tokio::sync::watch;
use tokio::time::Instant;

use super::propose::ProposeError;
use super::status::GroupStatus;
use crate::Payload;
use crate::adapter::Raft;
use crate::groups::node::NodeContext;

/// How long a proposal may wait until a majority has confirmed a leader that was asleep.
const WAKE_TIMEOUT: Duration = Duration::from_secs(2);

/// The core of a group: openraft, the published status, and the node through which both reach the other replicas.
pub(crate) struct RaftCore {
    pub(crate) id: GroupId,
    pub(crate) node: Arc<NodeContext>,
    pub(crate) status: watch::Sender<GroupStatus>,
    /// When this replica last sent heartbeats as a leader.
    pub(crate) heartbeat_at: Mutex<Instant>,
    /// See [`Group::set_background`](crate::Group::set_background).
    pub(crate) is_background: AtomicBool,
    /// Set before the group is closed on purpose.
    pub(crate) is_closing: AtomicBool,
    raft: Raft,
    /// Whether the group's core has ended. After a panic, openraft's metrics stay as they were.
    stopped: AtomicBool,
}

impl RaftCore {
    pub(super) fn new(id: GroupId, node: Arc<NodeContext>, raft: Raft, fenced: bool) -> RaftCore {
        RaftCore {
            id,
            node,
            status: watch::Sender::new(GroupStatus { fenced, ..GroupStatus::default() }),
            heartbeat_at: Mutex::new(Instant::now()),
            is_background: AtomicBool::new(false),
            is_closing: AtomicBool::new(false),
            raft,
            stopped: AtomicBool::new(false),
        }
    }

    pub(crate) fn raft(&self) -> &Raft {
        &self.raft
    }

    /// Called when the group's core has ended by itself. The node must be restarted, because it cannot
    /// serve this group. A replica that led does not lead any more.
    pub(crate) fn report_stopped(&self) {
        // Aborting a task does not stop a thread that is polling it, so the caller may have seen an orderly shutdown.
        if self.is_closing.load(Ordering::Acquire) {
            return;
        }
        self.stopped.store(true, Ordering::Release);
        self.status.send_modify(|status| {
            status.leading = false;
            status.leader = status.leader.filter(|leader| *leader != self.node.id);
        });
        let state = self.raft.metrics().borrow_watched().running_state.clone();
        let why = state.err().map_or_else(|| "it ended".to_owned(), |fatal| fatal.to_string());
        tracing::error!(group = %self.id, why, "a raft group stopped; this node must be restarted");
        self.node.failure.send_replace(Some(format!("raft group {} stopped: {why}", self.id)));
    }

    /// Whether this replica leads right now, according to openraft.
    pub(crate) fn leads(&self) -> bool {
        self.leading_term().is_some()
    }

    /// The term in which this replica leads; `None` if it does not.
    pub(crate) fn leading_term(&self) -> Option<u64> {
        if self.is_suspended() {
            return None;
        }
        let metrics = self.raft.server_metrics();
        let now = metrics.borrow_watched();
        let leads = now.state == ServerState::Leader && !self.stopped.load(Ordering::Acquire);
        leads.then_some(now.vote.leader_id.term)
    }

    /// Whether this node does not reach a majority of the voters.
    pub(crate) fn lacks_majority(&self, voters: &BTreeSet<NodeId>) -> bool {
        let up = |voter: &&NodeId| **voter == self.node.id || self.is_up(**voter);
        voters.iter().filter(up).count() * 2 <= voters.len()
    }

    /// Whether full disks leave no majority that stores records. A leader then accepts none, because they would precede
    /// the trims that free those disks.
    pub(super) fn is_blocked_by_full_disks(&self) -> bool {
        let status = self.status.borrow();
        let NodeContext { id, peers, .. } = &*self.node;
        let is_full = |voter: &NodeId| if voter == id { self.node.is_full() } else { peers.is_full(*voter) };
        // Fast path: this runs for every batch, and a disk is rarely full.
        if !status.voters.iter().any(is_full) {
            return false;
        }
        let has_space = |voter: &&NodeId| (*voter == id || peers.is_up(**voter)) && !is_full(voter);
        status.voters.iter().filter(has_space).count() * 2 <= status.voters.len()
    }

    /// Whether a command of this group contains records of clients.
    pub(super) fn contains_records(&self, command: &Payload) -> bool {
        self.id != GroupId::CONTROLLER && !command.body.is_empty()
    }

    /// Asks a majority to confirm this leader.
    pub(super) async fn confirm_leadership(&self) -> Result<(), ProposeError> {
        let confirmed = self.raft.ensure_linearizable(ReadPolicy::ReadIndex).boxed();
        match tokio::time::timeout(WAKE_TIMEOUT, confirmed).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) => Err(ProposeError::NotLeader { leader: None }),
            Err(_) => Err(ProposeError::Unavailable { reason: "a quorum is not responding".to_owned() }),
        }
    }

    /// Whether this replica leads, and each follower has answered an append that is younger than `age`.
    pub(crate) fn is_answered_within(&self, age: Duration) -> bool {
        let metrics = self.raft.data_metrics();
        let now = metrics.borrow_watched();
        now.heartbeat.as_ref().is_some_and(|answered| {
            let mut followers = answered.iter().filter(|(node, _)| **node != self.node.id.0);
            followers.all(|(_, sent)| sent.is_some_and(|sent| openraft::Instant::elapsed(&*sent) < age))
        })
    }

    /// Sends a heartbeat to all followers.
    pub(crate) async fn send_heartbeat(&self) {
        *self.heartbeat_at.lock() = Instant::now();
        let _ = self.raft.trigger().heartbeat().await;
    }
}
