//! Full disks and full logs: what is refused, what continues, and how a node recovers.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use thalweg_raft::{GroupOptions, Options, ProposeError, RaftGroups, TcpConnector};
use thalweg_storage::{Driver, Health, MemoryStore, NodeLog};
use thalweg_types::{GroupId, NodeId};
use thalweg_wal::SimDisk;

use crate::support::{Cluster, Node, PATIENCE, Recorder, bodies, command, leader_of, put, trim};

const ALL: [u64; 3] = [1, 2, 3];

pub(crate) async fn in_time<T>(what: impl Future<Output = T>) -> T {
    tokio::time::timeout(PATIENCE, what).await.expect("in time")
}

/// Leaves a node's disk a little less than the reserve, and waits until the node has noticed.
pub(crate) async fn fill(node: &Node) {
    node.disk.leave(thalweg_storage::Options::new("").reserve_bytes - 1);
    in_time(node.log.health().wait_for(|health| *health != Health::Ok)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn what_makes_room_is_committed_while_all_disks_are_full() {
    let cluster = Cluster::start(3).await;
    let shard = cluster.open_all(1, &ALL).await;
    let controller = cluster.open_all(GroupId::CONTROLLER.0, &ALL).await;
    let last = put(&leader_of(&shard).await, "record").await;
    put(&leader_of(&controller).await, "create a stream").await;
    for id in ALL {
        fill(cluster.node(id)).await;
    }
    let refused = leader_of(&shard).await.propose(command("another")).await;
    assert_eq!(refused.err(), Some(ProposeError::DiskFull));
    in_time(trim(&shard, last)).await;
    in_time(put(&leader_of(&controller).await, "delete the stream")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_with_room_takes_no_records_that_full_disks_would_keep_from_being_committed() {
    let cluster = Cluster::start(3).await;
    let groups = cluster.open_all(1, &ALL).await;
    let leader = leader_of(&groups).await;
    let mut last = put(&leader, "record").await;
    for id in ALL.into_iter().filter(|id| leader.status().borrow().leader != Some(NodeId(*id))) {
        fill(cluster.node(id)).await;
    }
    // Commands that the leader accepts before it knows of the full disks may use the reserve.
    let refused = async {
        loop {
            match leader.propose(command("another")).await {
                Ok(proposal) => last = proposal.outcome().await.unwrap().index,
                Err(refused) => return refused,
            }
        }
    };
    assert_eq!(in_time(refused).await, ProposeError::DiskFull);
    in_time(trim(&groups, last)).await;
}

/// The other nodes have room and continue. When they have trimmed the entries that the full node could
/// not take, it gets a snapshot.
#[tokio::test(flavor = "multi_thread")]
async fn a_replica_with_a_full_disk_lags_and_comes_back_by_what_the_others_trim() {
    let cluster = Cluster::start(3).await;
    let groups = cluster.open_all(1, &ALL).await;
    let leader = leader_of(&groups).await;
    let before = put(&leader, "record").await;
    let full = ALL.into_iter().find(|id| leader.status().borrow().leader != Some(NodeId(*id))).unwrap();
    let lagging = groups.iter().zip(ALL).find_map(|(group, id)| (id == full).then_some(group)).unwrap();
    in_time(async { lagging.applied().wait_for(|applied| *applied >= before).await.map(drop) }).await.unwrap();
    fill(cluster.node(full)).await;
    cluster.node(full).disk.leave(thalweg_storage::Options::new("").reserve_bytes / 2);
    let last = put(&leader, "another").await;
    assert_eq!(lagging.log().state().last.map(|(index, _)| index), Some(before), "it keeps the rest for trims");
    in_time(trim(&groups, last)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_follower_trims_within_and_beyond_its_log_under_a_new_leader() {
    let cluster = Cluster::start(3).await;
    let groups = cluster.open_all(1, &ALL).await;
    let leader = leader_of(&groups).await;
    let old = put(&leader, "old").await;
    let kept = put(&leader, "kept").await;
    let others = Vec::from_iter(ALL.into_iter().filter(|id| leader.status().borrow().leader != Some(NodeId(*id))));
    let [lagging, successor] = [0, 1].map(|place| &groups[others[place] as usize - 1]);
    in_time(bodies(lagging, kept)).await;
    fill(cluster.node(others[0])).await;
    cluster.node(others[0]).disk.leave(thalweg_storage::Options::new("").reserve_bytes / 2);
    let missed = put(&leader, "missed").await;
    for _ in 0..40 {
        put(&leader, "later").await;
    }
    leader.transfer_leader(NodeId(others[1])).await.unwrap();
    leader_of([successor]).await;
    in_time(trim(&groups, old)).await;
    assert_eq!(in_time(bodies(lagging, kept)).await, ["kept"]);
    in_time(trim(&groups, missed)).await;
    cluster.node(others[0]).disk.leave(1 << 40);
    let last = put(&leader_of(&groups).await, "last").await;
    assert_eq!(in_time(bodies(lagging, last)).await, in_time(bodies(successor, last)).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn records_that_a_full_majority_has_not_stored_do_not_block_a_trim() {
    let cluster = Cluster::start(3).await;
    let groups = cluster.open_all(1, &ALL).await;
    let leader = leader_of(&groups).await;
    let old = put(&leader, "old").await;
    let followers = ALL.into_iter().filter(|id| leader.status().borrow().leader != Some(NodeId(*id)));
    let followers = Vec::from_iter(followers.map(|id| cluster.node(id)));
    followers.iter().for_each(|node| node.disk.leave(thalweg_storage::Options::new("").reserve_bytes / 8 * 5));
    let write_until_refused = async {
        while leader.propose(command("in flight")).await.is_ok() {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    in_time(write_until_refused).await;
    in_time(trim(&groups, old)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_knows_the_follower_with_the_least_room_until_that_one_is_full() {
    let cluster = Cluster::start(3).await;
    let leader = leader_of(&cluster.open_all(1, &ALL).await).await;
    let short = ALL.into_iter().find(|id| leader.status().borrow().leader != Some(NodeId(*id))).unwrap();
    let until_named = async |is_named| {
        while leader.least_room().is_some_and(|(node, room)| node.0 == short && room <= 1_000) != is_named {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    cluster.node(short).disk.leave(thalweg_storage::Options::new("").reserve_bytes + 1_000);
    in_time(until_named(true)).await;
    fill(cluster.node(short)).await;
    in_time(until_named(false)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_that_waits_for_room_can_be_closed() {
    const MIB: usize = 1024 * 1024;
    // The log takes four segments, and records up to 14 MiB.
    let sizes = thalweg_storage::Options::new("/wal");
    let options =
        thalweg_storage::Options { segment_bytes: 4 * MIB as u64, hot_tail_bytes: 0, wal_bytes_max: 0, ..sizes };
    let (disk, store) = (Arc::new(SimDisk::new(1)), Arc::new(MemoryStore::default()));
    let (log, _) = NodeLog::open(options, disk, store, Driver::Threads).unwrap();
    // No entry of the other group is committed, so all of them stay in the log.
    for index in 0..13 {
        let body = vec![0; MIB].into();
        let entry = thalweg_storage::LogEntry { index, term: 1, head: Default::default(), body };
        let (sender, answer) = std::sync::mpsc::channel();
        log.group(GroupId(9)).append(vec![entry], true, Box::new(move |result| drop(sender.send(result))));
        answer.recv().unwrap().unwrap();
    }
    let groups = RaftGroups::start(NodeId(1), Options::default(), log, Arc::new(TcpConnector));
    let options = GroupOptions { initial_members: vec![NodeId(1)], preferred_leader: None, sync: true };
    let group = groups.open(GroupId(1), options, Box::new(Recorder::default())).await.unwrap();
    let proposal = leader_of([&group]).await.propose(command(vec![0; 3 * MIB + MIB / 2])).await.unwrap();
    let mut outcome = pin!(proposal.outcome());
    assert!(tokio::time::timeout(Duration::from_millis(200), &mut outcome).await.is_err(), "it has no room");
    in_time(groups.destroy(GroupId(1))).await.unwrap();
    assert!(in_time(outcome).await.is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_whose_end_found_no_space_has_ended_before_it_begins_anew() {
    let options = thalweg_storage::Options { segment_bytes: 64 * 1024, ..thalweg_storage::Options::new("/wal") };
    let (disk, store) = (SimDisk::new(1), Arc::new(MemoryStore::default()));
    let (log, _) = NodeLog::open(options, Arc::new(disk.clone()), store, Driver::Threads).unwrap();
    let groups = RaftGroups::start(NodeId(1), Options::default(), log.clone(), Arc::new(TcpConnector));
    let open = || {
        let options = GroupOptions { initial_members: vec![NodeId(1)], preferred_leader: None, sync: true };
        in_time(groups.open(GroupId(1), options, Box::new(Recorder::default())))
    };
    put(&leader_of([&open().await.unwrap()]).await, "record").await;
    disk.set_capacity(Some(0));
    let votes = async || {
        let (sender, saved) = tokio::sync::oneshot::channel();
        log.group(GroupId(2)).save_vote(vec![7].into(), Box::new(|result| drop(sender.send(result))));
        in_time(saved).await.unwrap()
    };
    while votes().await.is_ok() {}
    assert!(in_time(groups.destroy(GroupId(1))).await.is_err(), "there is no space to record it");
    assert!(open().await.is_err());
    disk.set_capacity(None);
    let group = open().await.unwrap();
    assert!(!group.log().is_ending());
    assert_eq!(group.log().state().last, None, "nothing of its earlier life");
}
