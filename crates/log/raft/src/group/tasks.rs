//! What runs beside an open replica: tasks that publish its status, trim its log, repair it, lift its
//! fence, and find its first leader.
//!
//! A task keeps the memory of its largest step for as long as the replica is open, even after it has ended. So the steps
//! that are large and rare are boxed.

use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::FutureExt;
use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;
use openraft::metrics::RaftServerMetrics;

use super::Group;
use super::fencing::ReplicaFence;
use super::replica::GroupReplica;
use super::status::GroupStatus;
use crate::adapter::codec::TypeConfig;
use crate::election::failover::campaign_after_deposal;
use crate::election::founding::find_leader;
use crate::election::hand_over;
use crate::recovery::repair::Need;

/// How soon a leader that lacks an entry asks the other voters again to take over.
const YIELD_INTERVAL: Duration = Duration::from_secs(1);

/// Starts the tasks that an open group needs, among them those for its status, snapshots and first
/// leader.
pub(crate) fn start(group: &Group) {
    let replica = group.replica();
    let tasks = vec![
        tokio::spawn(publish_status(Arc::downgrade(replica))),
        tokio::spawn(take_snapshots(Arc::downgrade(replica))),
        tokio::spawn(find_leader(Arc::downgrade(&replica.elections)).boxed()),
        tokio::spawn(yield_while_an_entry_is_missing(Arc::downgrade(&replica.fence))),
        tokio::spawn(repair_for_mover(Arc::downgrade(replica))),
        tokio::spawn(lift_fence(Arc::downgrade(&replica.fence))),
    ];
    replica.tasks.lock().extend(tasks);
}

/// Publishes the group's status whenever leader, term or membership change.
async fn publish_status(group: Weak<GroupReplica>) {
    let Some(replica) = group.upgrade() else { return };
    let mut metrics = replica.core.raft().server_metrics();
    let mut applied_term = replica.applier.applied_term();
    let mut contact_term = replica.leader.newest_term.subscribe();
    let mut missing = replica.repairer.missing();
    let mut stall = replica.core.node.fitness.stall.subscribe();
    drop(replica);
    loop {
        let published = without_contact_time(&metrics.borrow_and_update());
        {
            let Some(replica) = group.upgrade() else { return };
            let (contact, applied) = (*contact_term.borrow_and_update(), *applied_term.borrow_and_update());
            let mut status = GroupStatus::new(&published, contact, applied, replica.fence.is_fenced());
            if replica.core.is_suspended() {
                // openraft cannot save a newer vote, so its metrics may name a leader that has been replaced.
                status = GroupStatus { leader: None, leading: false, may_campaign: false, ..status };
            }
            // A reply with a higher term may depose a leader that sleeps. Its followers sleep as well, so
            // no other replica would notice.
            let is_leaderless = status.leader.is_none() && status.may_campaign;
            let mut before = None;
            replica.core.status.send_if_modified(|current| {
                let changed = *current != status;
                before = changed.then(|| std::mem::replace(current, status));
                changed
            });
            if let Some(before) = before.filter(|_| is_leaderless) {
                replica.activity.wake();
                if before.leader == Some(replica.core.node.id) {
                    tokio::spawn(campaign_after_deposal(
                        replica.hand_over.clone(),
                        replica.elections.clone(),
                        before.term,
                    ));
                }
            }
        }
        // A core that shuts down closes its metrics next, and is not mistaken for a deposed leader.
        let differs = |now: &RaftServerMetrics<TypeConfig>| {
            now.state != ServerState::Shutdown && without_contact_time(now) != published
        };
        tokio::select! {
            changed = metrics.wait_until(differs) => if changed.is_err() {
                return group.upgrade().map(|replica| replica.core.report_stopped()).unwrap_or_default();
            },
            changed = applied_term.changed() => if changed.is_err() { return },
            changed = contact_term.changed() => if changed.is_err() { return },
            changed = missing.changed() => if changed.is_err() { return },
            changed = stall.changed() => if changed.is_err() { return },
        }
    }
}

/// The metrics on which the status depends. The time of the leader's last message changes with every append.
fn without_contact_time(metrics: &RaftServerMetrics<TypeConfig>) -> RaftServerMetrics<TypeConfig> {
    RaftServerMetrics { last_leader_contact: None, ..metrics.clone() }
}

/// Keeps a replica that lacks an entry out of elections. If it leads, it asks the other voters to take
/// over.
async fn yield_while_an_entry_is_missing(fence: Weak<ReplicaFence>) {
    let Some(mut missing) = fence.upgrade().map(|fence| fence.repairer.missing()) else { return };
    while missing.changed().await.is_ok() {
        let Some(fence) = fence.upgrade() else { return };
        fence.refresh();
        // This is repeated, because the other voters may not be up yet, or may not have caught up.
        while fence.is_fenced() && fence.core.leads() {
            hand_over::ask_others_to_lead(&fence).boxed().await;
            let _ = tokio::time::timeout(YIELD_INTERVAL, missing.changed()).await.is_ok();
            fence.refresh();
        }
    }
}

/// Lifts the fence of a replica when no acknowledged entry is missing any more.
async fn lift_fence(fence: Weak<ReplicaFence>) {
    let Some(liftable) = fence.upgrade().map(|fence| fence.liftable.clone()) else { return };
    loop {
        liftable.notified().await;
        let Some(fence) = fence.upgrade() else { return };
        fence.persist_lift().boxed().await;
    }
}

/// Makes a snapshot when the state machine's snapshot index has moved, and then trims the log up to it.
async fn take_snapshots(group: Weak<GroupReplica>) {
    let Some(mut due) = group.upgrade().map(|replica| replica.applier.snapshot_due()) else { return };
    while due.changed().await.is_ok() {
        let index = *due.borrow_and_update();
        let Some(replica) = group.upgrade() else { return };
        if replica.core.raft().trigger().snapshot().boxed().await.is_err() {
            return;
        }
        let wait = replica.core.raft().wait(Some(Duration::from_secs(10)));
        let made = wait
            .metrics(|m| m.snapshot.is_some_and(|id| id.index >= index), "snapshot at the trim point")
            .boxed()
            .await;
        if made.is_err() || replica.core.raft().trigger().purge_log(index).boxed().await.is_err() {
            tracing::warn!(group = %replica.core.id, index, "snapshot timed out; retrying at the next trim");
        }
    }
}

/// Repairs entries that the group cannot move out of the write-ahead log, which all groups of the node
/// share.
async fn repair_for_mover(group: Weak<GroupReplica>) {
    let Some(mut unreadable) = group.upgrade().map(|replica| replica.log.unreadable()) else { return };
    unreadable.mark_changed();
    while unreadable.changed().await.is_ok() {
        let Some(index) = *unreadable.borrow_and_update() else { continue };
        let Some(repairer) = group.upgrade().map(|replica| replica.repairer.clone()) else { return };
        // Fails only when the group is closed.
        let _ = repairer.repair(index, Need::Move).boxed().await;
    }
}
