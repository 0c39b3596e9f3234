//! Which replies confirm a leader, and when a replica can tell what the newest entry is.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use openraft::EntryPayload;
use openraft::async_runtime::WatchReceiver;
use openraft::entry::RaftEntry;

use super::*;
use crate::adapter::codec::{Entry, log_id, term_of};
use crate::election::failover;
use crate::testing::{DELAY, OTHERS, connect, follow_until, leader};
use crate::{Group, Payload, RaftGroups, Timing};

async fn put(group: &Group) -> crate::Proposal {
    group.propose(Payload { head: Bytes::new(), body: Bytes::from_static(b"x") }).await.unwrap()
}

/// After the reply to the first entry, the leader sends its new commit index in an append that ends at
/// the second entry. The late reply to the second entry must not count as a reply to that append.
#[tokio::test(start_paused = true)]
async fn late_answers_do_not_confirm_a_leader_whose_voters_have_elected_another() {
    let (_groups, group, elected) = leader().await;
    let first = put(&group).await;
    tokio::time::sleep(Duration::from_millis(2)).await;
    let second = put(&group).await;
    tokio::time::sleep(DELAY + Duration::from_millis(3)).await;
    elected.store(true, Ordering::Relaxed);
    tokio::time::sleep(Duration::from_millis(15)).await;
    let read = group.read_barrier().await;
    assert!(read.is_err(), "another leader may have committed more by then: {read:?}");
    assert!(first.outcome().await.is_ok() && second.outcome().await.is_ok(), "what was answered late counts");
    assert!(!group.replica().core.leads(), "it has stepped down");
}

#[tokio::test(start_paused = true)]
async fn reads_that_wait_together_are_confirmed_by_one_question_to_each_voter() {
    let (_groups, group, _) = leader().await;
    let last = put(&group).await.outcome().await.unwrap().index;
    let asked_at = Instant::now();
    let reads = futures::future::join_all((0..100).map(|_| group.read_barrier())).await;
    assert!(reads.into_iter().all(|read| read.unwrap() >= last));
    assert!(asked_at.elapsed() <= 4 * DELAY + Duration::from_millis(10), "two rounds: {:?}", asked_at.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_deposed_leader_reports_it_at_once_though_a_voter_is_down() {
    let (groups, group, elected) = leader().await;
    groups.remove_peer(OTHERS[1]);
    elected.store(true, Ordering::Relaxed);
    let asked_at = Instant::now();
    assert!(group.read_barrier().await.is_err());
    assert!(asked_at.elapsed() < Duration::from_secs(1), "{:?}", asked_at.elapsed());
    assert!(!group.replica().core.leads());
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_lost_its_majority_claims_no_newest_entry_until_a_majority_confirms_it() {
    let (groups, group, elected) = leader().await;
    assert_eq!(group.entries_behind(), Some(0));
    OTHERS.into_iter().for_each(|node| groups.remove_peer(node));
    tokio::time::sleep(DELAY).await;
    assert_eq!(group.entries_behind(), None);
    connect(&group, follow_until(elected));
    assert_eq!(group.entries_behind(), None, "they may have elected another one meanwhile");
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(group.entries_behind(), Some(0));
}

/// A replica that has applied everything that its leader, the first of the others, has reported.
async fn follower() -> (RaftGroups, Group) {
    let (groups, group, _) = leader().await;
    let before = group.replica().core.raft().metrics().borrow_watched().last_applied.unwrap();
    let next = log_id(term_of(&before) + 1, before.index + 1);
    let append = AppendEntriesRequest {
        vote: Vote::new_committed(term_of(&next), OTHERS[0].0),
        prev_log_id: Some(before),
        entries: vec![Entry::new(next, EntryPayload::Blank)],
        leader_commit: Some(next),
    };
    let followed = group.replica().handle_request(OTHERS[0], Request::Append(group.id(), append)).await;
    assert!(matches!(followed, Reply::Append(AppendResult::Matched(_))), "{followed:?}");
    group.applied().wait_for(|applied| *applied == next.index).await.unwrap();
    group.status().wait_for(|status| status.leader == Some(OTHERS[0])).await.unwrap();
    group.replica().core.node.peers.note_ping(OTHERS[0]);
    assert_eq!(group.entries_behind(), Some(0));
    (groups, group)
}

/// The follower's own connection to the leader may still work.
#[tokio::test(start_paused = true)]
async fn a_follower_that_its_leader_does_not_reach_claims_no_newest_entry() {
    let (_groups, group) = follower().await;
    tokio::time::sleep(2 * Timing::default().ping_timeout + Duration::from_millis(1)).await;
    assert_eq!(group.entries_behind(), None, "there may be more entries");
}

#[tokio::test(start_paused = true)]
async fn a_sleeping_follower_lags_once_its_leader_reports_a_commit_that_it_lacks() {
    let (groups, group) = follower().await;
    assert_eq!(groups.lagging(), []);
    group.replica().activity.sleep();
    let (term, applied) = (group.status().borrow().term, *group.applied().borrow());
    let news = heartbeat(Vote::new_committed(term, OTHERS[0].0), Some(log_id(term, applied + 1)));
    group.replica().handle_request(OTHERS[0], Request::Append(group.id(), news)).await;
    assert_eq!(groups.lagging(), [group.id()]);
}

/// A node that has restarted sends pings before it has opened its replicas.
#[tokio::test(start_paused = true)]
async fn a_follower_claims_no_newest_entry_if_only_the_node_of_its_leader_is_back() {
    let (_groups, group) = follower().await;
    failover::on_peer_down(&group, OTHERS[0]);
    group.replica().core.node.peers.note_ping(OTHERS[0]);
    assert_eq!(group.entries_behind(), None, "the leader may have committed more than it has reported");
}

#[test]
fn during_a_change_both_configurations_must_agree() {
    let set = |ids: &[u64]| ids.iter().copied().collect::<BTreeSet<u64>>();
    let joint = [set(&[1, 2, 3]), set(&[1, 4, 5])];
    assert!(!is_majority(&joint, &set(&[1, 2, 3])));
    assert!(is_majority(&joint, &set(&[1, 2, 4])));
    assert!(!is_majority(&[set(&[1, 2])], &set(&[1])), "half is no majority");
    assert!(is_majority(&[set(&[1])], &set(&[1])));
}
