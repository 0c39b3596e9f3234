//! Idle groups sleep: they send no heartbeats until something happens.
//!
//! A leader that has been idle for a while asks its followers to sleep at exactly its term and last
//! index. It sleeps as well when all followers that are up agree. A write, a vote, an append, or a peer
//! that comes up or goes down wakes a group.
//!
//! One task per node checks the groups that are awake. It sends the heartbeats of those that this node
//! leads, and looks for a live leader of the others. A leader that lost contact with its majority stays
//! awake until a majority has confirmed it. A leader that hands over, or has removed itself, stays awake
//! until another replica leads.
//!
//! Holds: openraft's timers are off, because they cost five ticks a second for each group. However many
//! groups are awake, a check visits a bounded number of them, so that heartbeats and falling asleep take a
//! bounded share of the node's time: with more groups, or on a busy node, each group has its turn less
//! often.

use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::StreamExt;
use openraft::async_runtime::WatchReceiver;
use thalweg_types::{GroupId, NodeId};
use tokio::time::Instant;

use super::Registry;
use crate::adapter::applier::Applier;
use crate::election::failover;
use crate::group::activity::Activity;
use crate::group::core::RaftCore;
use crate::group::replica::GroupReplica;
use crate::timing::{BUSY_TIMER_DELAY, HEARTBEAT_INTERVAL};
use crate::transport::{Reply, Request};

/// A group without writes for this long falls asleep.
const HIBERNATE_AFTER: Duration = Duration::from_secs(2);
/// Between two checks of the groups that are awake.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Groups that one check visits; the next check goes on with those after them. If all nodes are restarted at
/// once, all groups are awake until the last one has a leader. A check of all of them would then make each
/// election dearer, the more groups there are.
const VISITS_MAX: usize = 2048;
/// Groups that fall asleep at the same time.
const FALLING_ASLEEP_MAX: usize = 32;
/// Groups that send heartbeats after one check, on an idle node and on a busy one.
const HEARTBEATS_MAX: usize = 512;
const HEARTBEATS_MIN: usize = 8;

pub(crate) async fn run(registry: Weak<Registry>) {
    let (mut heartbeats, mut last_visited) = (HEARTBEATS_MAX, None);
    loop {
        let began = Instant::now();
        tokio::time::sleep(CHECK_INTERVAL).await;
        let is_late = began.elapsed() > CHECK_INTERVAL + BUSY_TIMER_DELAY;
        heartbeats = if is_late { heartbeats / 2 } else { heartbeats * 2 }.clamp(HEARTBEATS_MIN, HEARTBEATS_MAX);
        let Some(registry) = registry.upgrade() else { return };
        if is_late {
            registry.node.elections.note_busy();
        }
        let turn = next_in_turn(&registry.node.awake.lock(), last_visited, VISITS_MAX);
        last_visited = turn.last().copied();
        let visited = replicas_to_check(&registry, turn);
        let (mut idle, mut leading) = (Vec::new(), Vec::new());
        for replica in &visited {
            let leads = replica.core.leads();
            let may_sleep = leads && !replica.majority.is_unconfirmed() && !replica.hand_over.is_under_way();
            if may_sleep && replica.activity.idle_for() >= HIBERNATE_AFTER {
                idle.push(replica);
            } else {
                failover::check_leader(replica);
            }
            let silent_for = replica.core.heartbeat_at.lock().elapsed();
            if leads && silent_for >= HEARTBEAT_INTERVAL && !entries_replace_heartbeat(replica) {
                leading.push((silent_for, replica));
            }
        }
        // A group that has just fallen asleep needs no heartbeat.
        let falling_asleep = futures::stream::iter(idle).for_each_concurrent(FALLING_ASLEEP_MAX, |replica| {
            put_to_sleep(&replica.core, &replica.activity, &replica.applier)
        });
        falling_asleep.await;
        leading.sort_by_key(|(silent_for, _)| std::cmp::Reverse(*silent_for));
        for (_, replica) in leading.into_iter().filter(|(_, replica)| replica.activity.is_awake()).take(heartbeats) {
            replica.core.send_heartbeat().await;
        }
    }
}

/// Whether all followers have answered recent entries. The group then gets further ones or falls asleep long before its
/// leader lease ends. With a record a second, it would otherwise send about as many heartbeats as entries.
fn entries_replace_heartbeat(replica: &GroupReplica) -> bool {
    replica.activity.has_proposed() && replica.core.is_answered_within(HIBERNATE_AFTER)
}

/// The groups that are visited after `last`, in the order of their ids. Each of them has its turn before the
/// first is visited again.
fn next_in_turn(awake: &BTreeSet<GroupId>, last: Option<GroupId>, visits_max: usize) -> Vec<GroupId> {
    let after = awake.range((last.map_or(Unbounded, Excluded), Unbounded));
    let from_start = last.into_iter().flat_map(|last| awake.range(..=last));
    after.chain(from_start).take(visits_max).copied().collect()
}

/// The replicas of these groups that need a check. One that campaigns needs none, because its task finds a leader
/// by itself.
fn replicas_to_check(registry: &Registry, turn: Vec<GroupId>) -> Vec<Arc<GroupReplica>> {
    let open = turn.into_iter().filter_map(|id| registry.get(id)).map(|group| group.replica().clone());
    open.filter(|replica| !replica.elections.campaigning.load(Ordering::Acquire)).collect()
}

/// Puts the group to sleep on this node and its followers, if all have the same last index and nothing
/// happens meanwhile.
async fn put_to_sleep(core: &RaftCore, activity: &Activity, applier: &Applier) {
    let wake_count = activity.wake_count();
    let metrics = core.raft().metrics().borrow_watched().clone();
    let last = metrics.last_log_index.unwrap_or(0);
    if applier.last_applied() != last {
        return;
    }
    let members = metrics.membership_config.membership();
    // A leader that has removed itself steps down soon. If its handover is lost, only followers that are awake notice.
    if !members.voter_ids().any(|voter| voter == core.node.id.0) {
        return;
    }
    let followers = members.nodes().map(|(node, ())| NodeId(*node)).filter(|node| *node != core.node.id);
    let up: Vec<NodeId> = followers.filter(|node| core.is_up(*node)).collect();
    let ask = |node| core.node.peers.ask(node, Request::Hibernate(core.id, metrics.current_term, last));
    let answers = futures::future::join_all(up.iter().map(|node| ask(*node))).await;
    let agreed = answers.iter().all(|answer| matches!(answer, Ok(Reply::Yes)));
    let majority = (up.len() + 1) * 2 > members.voter_ids().count();
    if agreed && majority && activity.wake_count() == wake_count && applier.last_applied() == last {
        activity.sleep_as_leader();
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::Payload;
    use crate::testing::{DELAY, answer, connect, first_member, leader};

    /// Whether the leader sends a heartbeat while it proposes commands for 15 s. `between` runs after each of them.
    async fn sends_heartbeats(group: &crate::Group, between: impl Fn()) -> bool {
        let began = Instant::now();
        for _ in 0..10 {
            drop(group.propose(Payload::default()).await.unwrap());
            between();
            tokio::time::sleep(HEARTBEAT_INTERVAL + 5 * DELAY).await;
        }
        *group.replica().core.heartbeat_at.lock() > began + HIBERNATE_AFTER
    }

    #[tokio::test(start_paused = true)]
    async fn rare_entries_replace_heartbeats_unless_something_else_wakes_the_group() {
        let (_groups, group, _) = leader().await;
        assert!(!sends_heartbeats(&group, || ()).await);
        assert!(sends_heartbeats(&group, || group.replica().activity.wake()).await);
    }

    #[tokio::test(start_paused = true)]
    async fn a_follower_that_takes_no_entries_gets_heartbeats() {
        let (_groups, group) = first_member().await;
        connect(&group, |node, request| match request {
            Request::Append(_, append) if node == NodeId(3) && !append.entries.is_empty() => {
                Reply::Refused("full".into())
            }
            other => answer(other, false),
        });
        group.status().wait_for(|status| status.leading).await.unwrap();
        assert!(sends_heartbeats(&group, || ()).await);
    }

    /// After a restart of all nodes, thousands of replicas campaign until their turn comes. If each check
    /// started another task for each of them, the checks would take more time than the elections.
    #[tokio::test(start_paused = true)]
    async fn a_replica_that_campaigns_is_not_checked() {
        let (groups, group) = first_member().await;
        connect(&group, |_, _| Reply::Refused("not yet".to_owned()));
        let to_check = || replicas_to_check(&groups.0, vec![group.id()]).len();
        assert_eq!(to_check(), 1);
        let campaigns = async {
            while !group.replica().elections.campaigning.load(Ordering::Acquire) {
                tokio::time::sleep(CHECK_INTERVAL).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(60), campaigns).await.expect("it has lost its first election");
        assert_eq!((to_check(), group.replica().activity.is_awake()), (0, true));
    }

    proptest! {
        #[test]
        fn a_check_visits_a_bounded_number_of_groups_and_each_group_in_its_turn(
            awake in proptest::collection::btree_set(0u64..500, 1..200),
            visits_max in 1usize..50,
            last in proptest::option::of(0u64..500),
        ) {
            let awake: BTreeSet<GroupId> = awake.into_iter().map(GroupId).collect();
            let (mut last, mut visited) = (last.map(GroupId), Vec::new());
            for _ in 0..awake.len().div_ceil(visits_max) {
                let turn = next_in_turn(&awake, last, visits_max);
                prop_assert_eq!(turn.len(), visits_max.min(awake.len()));
                last = turn.last().copied();
                visited.extend(turn);
            }
            let first_round: BTreeSet<GroupId> = visited[..awake.len()].iter().copied().collect();
            prop_assert_eq!(first_round, awake);
        }
    }
}
