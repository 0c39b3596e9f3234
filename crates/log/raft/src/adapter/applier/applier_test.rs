//! The order in which entries and snapshots reach the state machine.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use openraft::raft::AppendEntriesRequest;
use tokio::time::timeout;

use super::*;
use crate::GroupOptions;
use crate::adapter::codec::{Members, Vote, log_id};
use crate::testing::{EmptyMachine, OTHERS, first_member};
use crate::transport::{AppendResult, Reply, Request};

#[test]
#[should_panic(expected = "every entry is applied once")]
fn a_skipped_entry_stops_the_group() {
    let mut state = ApplierState { applied: Some(log_id(1, 4)), ..ApplierState::new(Box::new(EmptyMachine)) };
    let _ = state.apply_next(Entry::new_blank(log_id(1, 6)));
}

/// The simulation cannot cover this case, because it runs with a debug assertion of openraft that rejects it.
#[tokio::test(start_paused = true)]
async fn a_snapshot_replaces_uncommitted_entries_of_a_later_term() {
    let (_groups, group) = first_member().await;
    let members = Members::new(vec![BTreeSet::from([1, 2, 3])], BTreeMap::from([(1, ()), (2, ()), (3, ())])).unwrap();
    let append = async |vote, prev_log_id, entries, leader_commit| {
        let append = AppendEntriesRequest { vote, prev_log_id, entries, leader_commit };
        let reply = group.replica().handle_request(OTHERS[0], Request::Append(group.id(), append)).await;
        assert!(matches!(reply, Reply::Append(AppendResult::Matched(Some(_)))), "{reply:?}");
    };
    let first = Entry::new(log_id(0, 0), EntryPayload::Membership(members.clone()));
    append(Vote::new_committed(5, 2), None, vec![first, Entry::new_blank(log_id(5, 1))], None).await;

    let vote = Vote::new_committed(7, 2);
    let members = StoredMembers::new(Some(log_id(0, 0)), members);
    let snapshot = Request::Snapshot(group.id(), vote, Some(log_id(4, 9)), members, Bytes::new());
    let reply = group.replica().handle_request(OTHERS[0], snapshot).await;
    assert!(matches!(reply, Reply::Snapshot(_)), "{reply:?}");
    append(vote, Some(log_id(4, 9)), vec![Entry::new_blank(log_id(7, 10))], Some(log_id(7, 10))).await;

    let mut applied = group.applied();
    let caught_up = applied.wait_for(|applied| *applied == 10);
    tokio::time::timeout(std::time::Duration::from_secs(1), caught_up).await.unwrap().unwrap();
    let state = group.log().state();
    assert_eq!((state.trimmed, state.last), (Some((9, 4)), Some((10, 7))));
}

#[tokio::test(start_paused = true)]
async fn a_late_snapshot_does_not_bring_a_deleted_group_back() {
    let (groups, group) = first_member().await;
    let applier = group.replica().applier.clone();
    let meta = SnapshotMeta { last_log_id: Some(log_id(4, 9)), last_membership: StoredMembers::default() };
    let running = applier.begin_step().unwrap();
    let mut destroying = std::pin::pin!(groups.destroy(group.id()));
    assert!(timeout(Duration::from_secs(60), &mut destroying).await.is_err());
    drop(running);
    destroying.await.unwrap();

    assert!(applier.install_snapshot_and_trim(&meta, Bytes::new()).await.is_err());
    assert!(!groups.holds(group.id()));
}

#[tokio::test(start_paused = true)]
async fn a_group_that_is_still_closing_is_neither_deleted_nor_opened_again() {
    let (groups, group) = first_member().await;
    let (id, long) = (group.id(), Duration::from_secs(60));
    let running = group.replica().applier.begin_step().unwrap();
    assert!(timeout(long, groups.close(id)).await.is_err());

    assert!(timeout(long, groups.destroy(id)).await.is_err());
    let options = GroupOptions { initial_members: [groups.node_id()].into(), preferred_leader: None, sync: true };
    let mut opening = groups.open(id, options, Box::new(EmptyMachine));
    assert!(timeout(long, &mut opening).await.is_err());
    drop(running);
    opening.await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn closing_all_groups_waits_for_one_that_is_still_closing() {
    let (groups, group) = first_member().await;
    let long = Duration::from_secs(60);
    let _running = group.replica().applier.begin_step().unwrap();
    assert!(timeout(long, groups.close(group.id())).await.is_err());
    assert!(timeout(long, groups.close_all()).await.is_err());
}
