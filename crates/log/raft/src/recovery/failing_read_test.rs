//! What happens to a group while its record store fails reads.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;
use thalweg_storage::MemoryStore;
use thalweg_types::NodeId;

use super::*;
use crate::adapter::codec::Vote;
use crate::read::read_index::heartbeat;
use crate::testing::{OTHERS, answer, connect, first_member_on};
use crate::transport::{Reply, Request};
use crate::{Group, Payload, RaftGroups};

/// A leader whose log is in a record store that fails all reads, while one follower lacks entries.
struct Outage {
    groups: RaftGroups,
    group: Group,
    store: MemoryStore,
    /// The entries that the late follower has received.
    received: Arc<Mutex<BTreeSet<u64>>>,
    stored: u64,
}

async fn put(group: &Group) -> u64 {
    let command = Payload { head: Bytes::from_static(b"command"), body: Bytes::new() };
    group.propose(command).await.unwrap().outcome().await.unwrap().index
}

async fn outage() -> Outage {
    let store = MemoryStore::new();
    let options = thalweg_storage::Options { cache_bytes: 0, ..thalweg_storage::Options::new("wal") };
    let (groups, group) = first_member_on(options, Arc::new(store.clone())).await;
    let (is_late, received) = (Arc::new(AtomicBool::new(true)), Arc::new(Mutex::new(BTreeSet::new())));
    connect(&group, {
        let (is_late, received) = (is_late.clone(), received.clone());
        move |node: NodeId, request| {
            if node != OTHERS[1] {
                return answer(request, false);
            }
            if is_late.load(Ordering::Relaxed) {
                return Reply::Refused("not yet".to_owned());
            }
            if let Request::Append(_, append) = &request {
                received.lock().extend(append.entries.iter().map(|entry| entry.log_id.index));
            }
            answer(request, false)
        }
    });
    group.status().wait_for(|status| status.leading).await.unwrap();
    let mut stored = 0;
    for _ in 0..20 {
        stored = put(&group).await;
    }
    groups.node_log().flush().unwrap();
    // This keeps the node from handing over because of its fitness, as if no voter were fitter.
    groups.announce_stop();
    store.fail_reads(true);
    is_late.store(false, Ordering::Relaxed);
    Outage { groups, group, store, received, stored }
}

#[tokio::test(start_paused = true)]
async fn a_group_goes_on_however_long_its_store_fails_reads() {
    let Outage { groups, group, store, received, stored } = outage().await;
    for _ in 0..10 {
        tokio::time::sleep(OPEN_TIMEOUT).await;
        assert!(put(&group).await > stored, "the log takes commands");
    }
    assert_eq!(*groups.failure().borrow(), None);
    assert!(!received.lock().contains(&stored) && group.status().borrow().leading);
    assert_eq!(*group.replica().core.node.repairs.failing_reads.lock(), 1, "the failure is logged once");
    store.fail_reads(false);
    tokio::time::sleep(2 * PAUSE_MAX).await;
    assert!(received.lock().contains(&stored), "the late follower gets what it lacks");
    assert_eq!(*group.replica().core.node.repairs.failing_reads.lock(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_group_whose_store_fails_reads_can_be_closed() {
    let Outage { groups, group, .. } = outage().await;
    tokio::time::sleep(OPEN_TIMEOUT).await;
    tokio::time::timeout(PAUSE_MAX, groups.close(group.id())).await.expect("no read keeps it open");
    assert_eq!(*groups.failure().borrow(), None);
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_can_send_nothing_and_commits_nothing_leaves_the_lead_to_others() {
    let Outage { group, store, .. } = outage().await;
    store.fail_reads(false);
    tokio::time::sleep(2 * PAUSE_MAX).await;
    let repairer = &group.replica().repairer;
    let is_fenced_after = async |applied: fn(u64) -> u64| {
        let mut read = FailingRead::new(repairer, Need::Send);
        for second in 0..2 * STEP_ASIDE_AFTER.as_secs() {
            let progress = LogProgress { applied: Some(applied(second)), last: Some(100) };
            read.wait(io::Error::other("simulated"), progress).await.unwrap();
        }
        repairer.missing().borrow().blocks_leading()
    };
    assert!(!is_fenced_after(|second| second).await, "it commits");
    assert!(!is_fenced_after(|_| 100).await, "it has nothing to commit");
    assert!(is_fenced_after(|_| 7).await);
    assert!(!repairer.missing().borrow().blocks_leading(), "the read has ended");
}

#[tokio::test(start_paused = true)]
async fn a_deposed_leader_stops_reading_for_its_followers() {
    let Outage { groups: _groups, group, .. } = outage().await;
    let failing_reads = || *group.replica().core.node.repairs.failing_reads.lock();
    tokio::time::sleep(OPEN_TIMEOUT).await;
    assert_eq!(failing_reads(), 1);
    let successor = Vote::new_committed(group.status().borrow().term + 1, OTHERS[0].0);
    group.replica().handle_request(OTHERS[0], Request::Append(group.id(), heartbeat(successor, None))).await;
    tokio::time::sleep(PAUSE_MAX).await;
    assert_eq!(failing_reads(), 0);
}
