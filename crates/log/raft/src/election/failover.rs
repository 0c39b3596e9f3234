//! When a replica campaigns: after it was opened, and when its leader is dead.
//!
//! Nodes detect failures, not groups: a control stream breaks, or pings stay unanswered. For every group
//! that the dead node led, the survivors [campaign](crate::election), in a different order in each group.
//! All of them treat the dead node's leader lease as handed over. This is safe because no read relies on a
//! leader lease, and a replica still votes only for a log that is up to date.
//!
//! Two replicas do not wait for their turn: one that has refused a candidate because it has more entries
//! itself, and a leader that was deposed without a successor.
//!
//! As a safety net, a periodic check of each awake group finds leaders that are silent although their node
//! is up. openraft's own election timers are off, because each sees only its own group.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use openraft::async_runtime::WatchReceiver;
use thalweg_types::NodeId;
use tokio::sync::broadcast;
use tokio::time::Instant;

use super::elections::Elections;
use super::hand_over::{self, HandOver};
use crate::election;
use crate::group::Group;
use crate::group::replica::GroupReplica;
use crate::groups::Registry;
use crate::read::read_index;
use crate::timing::TAKEOVER_STAGGER;
use crate::transport::PeerEvent;

/// A replica campaigns only after this many earlier checks in a row have found no leader, because its
/// status may lag.
const LEADERLESS_CHECKS: u64 = 2;

/// Runs after this leader was deposed. Usually a candidate has deposed it, and wins a moment later. But a
/// replica that may have lost its vote
/// [assumes one in a higher term](crate::recovery::fence::assumed_vote), which deposes the leader and
/// elects no other. The other voters would then wait for the old leader until their timers end. So the
/// old leader releases them and campaigns again.
pub(crate) async fn campaign_after_deposal(hand_over: Arc<HandOver>, elections: Arc<Elections>, term: u64) {
    if hand_over.has_begun_in(term) {
        return;
    }
    let mut status = elections.core.status.subscribe();
    let followed = status.wait_for(|status| status.leader.is_some());
    if tokio::time::timeout(TAKEOVER_STAGGER, followed).await.is_ok() {
        return;
    }
    hand_over::release_voters(&elections.core, term).await;
    election::campaign(&elections, None, true).await;
}

/// Reacts to peers that come up or go down.
pub(crate) async fn watch_peers(registry: Weak<Registry>, mut events: broadcast::Receiver<PeerEvent>) {
    loop {
        let event = match events.recv().await {
            Ok(event) => event,
            Err(broadcast::error::RecvError::Lagged(_)) => {
                // Some events were missed. A peer that went down meanwhile may have led groups that
                // sleep. Wake all groups, because only awake ones are checked for a leader.
                let groups = registry.upgrade().map(|registry| registry.all()).unwrap_or_default();
                groups.iter().for_each(|group| group.replica().activity.wake());
                continue;
            }
            Err(broadcast::error::RecvError::Closed) => return,
        };
        let Some(registry) = registry.upgrade() else { return };
        for group in registry.all() {
            match event {
                PeerEvent::Up(peer) => on_peer_up(&group, peer),
                PeerEvent::Down(peer) => on_peer_down(&group, peer),
            }
        }
    }
}

/// Called when a peer is up. If this replica leads, it wakes, and its heartbeat tells the peer which node
/// leads.
fn on_peer_up(group: &Group, peer: NodeId) {
    let status = group.replica().core.status.borrow().clone();
    if group.replica().core.leads() && (status.voters.contains(&peer) || status.learners.contains(&peer)) {
        group.replica().activity.wake();
    }
}

/// Called when a peer is down. If the peer led the group, this replica campaigns. If this replica leads
/// and the peer is a voter, it wakes to notice the loss.
pub(crate) fn on_peer_down(group: &Group, peer: NodeId) {
    let replica = group.replica();
    replica.majority.note_peer_down();
    let status = replica.core.status.borrow().clone();
    // The status lags a moment behind the vote, so a leader may die before the status names it.
    let voted_for = replica.core.raft().server_metrics().borrow_watched().vote.leader_id.voted_for;
    if status.leader.is_none_or(|leader| leader == peer) || voted_for == peer.0 {
        *replica.leader.down_at.lock() = Some(Instant::now());
        let elections = replica.elections.clone();
        let task = tokio::spawn(async move { election::campaign(&elections, Some(peer), false).await });
        drop(task);
    } else if replica.core.leads() && status.voters.contains(&peer) {
        replica.activity.wake();
    }
}

/// Checks a replica that is awake. If it had no live leader in several checks in a row, it campaigns. The
/// events above are faster, and this catches what they miss. If this replica leads, and reaches a
/// majority again after it had lost contact, it asks that majority whether it still leads.
pub(crate) fn check_leader(replica: &Arc<GroupReplica>) {
    let leads = replica.core.leads();
    if leads && replica.majority.is_unconfirmed() {
        let voters = replica.core.status.borrow().voters.clone();
        if !replica.core.lacks_majority(&voters) {
            let (majority, applier) = (replica.majority.clone(), replica.applier.clone());
            tokio::spawn(async move { read_index::wait_until_applied(&majority, &applier).await.is_ok() });
        }
    }
    let (leader, may_campaign) = {
        let status = replica.core.status.borrow();
        (status.leader, status.may_campaign)
    };
    if leads || !may_campaign || replica.leader.has_live_leader(leader) {
        return replica.leader.leaderless_checks.store(0, Ordering::Relaxed);
    }
    if replica.leader.leaderless_checks.fetch_add(1, Ordering::Relaxed) >= LEADERLESS_CHECKS {
        let elections = replica.elections.clone();
        tokio::spawn(async move { election::campaign(&elections, leader, false).await });
    }
}
