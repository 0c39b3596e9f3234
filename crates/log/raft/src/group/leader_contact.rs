//! What a replica knows of its leader, and of the candidate that may become the next one.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use parking_lot::Mutex;
use thalweg_types::NodeId;
use tokio::sync::watch;
use tokio::time::Instant;

use super::activity::Activity;
use super::core::RaftCore;
use crate::timing::ELECTION_TIMEOUT;

/// The contact of one replica with its leader.
pub(crate) struct LeaderContact {
    pub(crate) core: Arc<RaftCore>,
    activity: Arc<Activity>,
    /// The newest term whose leader has sent something since this replica was opened.
    pub(super) newest_term: watch::Sender<u64>,
    /// When a leader last sent something, and in which term.
    last_message: Mutex<(u64, Instant)>,
    /// When the leader's node was last found to be down.
    pub(crate) down_at: Mutex<Option<Instant>>,
    /// The candidate that has this replica's vote or pre-vote, and since when.
    pub(super) granted_vote: Mutex<Option<(NodeId, Instant)>>,
    /// How many checks in a row have found this replica without a live leader.
    pub(crate) leaderless_checks: AtomicU64,
}

impl LeaderContact {
    pub(super) fn new(core: Arc<RaftCore>, activity: Arc<Activity>) -> LeaderContact {
        LeaderContact {
            core,
            activity,
            newest_term: watch::Sender::new(0),
            last_message: Mutex::new((0, Instant::now())),
            down_at: Mutex::default(),
            granted_vote: Mutex::default(),
            leaderless_checks: AtomicU64::new(0),
        }
    }

    /// Notes a message from the leader of `term`.
    pub(super) fn note_message(&self, term: u64) {
        if !self.activity.is_awake() {
            self.activity.wake();
        }
        let mut last_message = self.last_message.lock();
        *last_message = (*last_message).max((term, Instant::now()));
        drop(last_message);
        self.newest_term.send_if_modified(|newest| {
            let is_newer = term > *newest;
            *newest = term.max(*newest);
            is_newer
        });
    }

    /// Whether this replica leads, or has a live leader. A leader is live if its node is up and has been
    /// since the leader's last message. While the group is awake, that message must also be recent.
    pub(crate) fn has_live_leader(&self, leader: Option<NodeId>) -> bool {
        // Election timeout and leader lease, as openraft counts them.
        let silence_max = ELECTION_TIMEOUT * 5 / 2;
        let last_message = self.last_message.lock().1;
        let is_in_contact = || !self.was_down() && (!self.activity.is_awake() || last_message.elapsed() < silence_max);
        leader.is_some_and(|leader| leader == self.core.node.id || (self.core.is_up(leader) && is_in_contact()))
    }

    /// Whether the leader's node has been down since the last message. If it is up again, it may not have the group open.
    pub(super) fn was_down(&self) -> bool {
        let last_message = self.last_message.lock().1;
        self.down_at.lock().is_some_and(|down_at| down_at >= last_message)
    }

    /// Whether the leader of `term` has sent something after `since`.
    pub(crate) fn has_contact_since(&self, term: u64, since: Instant) -> bool {
        let (contact_term, at) = *self.last_message.lock();
        contact_term == term && at > since
    }

    /// The candidate that has this replica's vote or pre-vote, and until when it may win.
    pub(crate) fn granted_vote(&self) -> Option<(NodeId, Instant)> {
        let (candidate, at) = (*self.granted_vote.lock())?;
        let no_leader_since = self.last_message.lock().1 <= at;
        no_leader_since.then(|| (candidate, at + ELECTION_TIMEOUT))
    }
}
