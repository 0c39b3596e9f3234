//! A group finds a leader after a change of its voters was interrupted. All replicas are real, and the test decides
//! which requests reach them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use openraft::EntryPayload;
use openraft::async_runtime::WatchReceiver;
use parking_lot::Mutex;
use thalweg_storage::{Driver, MemoryStore, NodeLog};
use thalweg_types::{GroupId, NodeId};
use thalweg_wal::SimDisk;

use crate::adapter::codec::{Members, Vote};
use crate::testing::{EmptyMachine, start_node};
use crate::timing::ELECTION_TIMEOUT;
use crate::transport::{AppendResult, Callee, Reply, Request};
use crate::{Group, GroupOptions, Payload, RaftGroups};

const SHARD: GroupId = GroupId(1);
const LATENCY: Duration = Duration::from_millis(5);
/// Far longer than all timers of a group.
const PATIENCE: Duration = Duration::from_secs(120);
const RECORD: &[u8] = b"acknowledged";

/// Answers a request from one node to another in place of the receiver; `None` delivers it.
type Interceptor = Box<dyn Fn(u64, u64, &Request) -> Option<Reply> + Send>;

struct Cluster {
    group: GroupId,
    first_voters: Vec<NodeId>,
    nodes: BTreeMap<u64, RaftGroups>,
    interceptor: Arc<Mutex<Interceptor>>,
}

impl Cluster {
    /// Nodes 1 to `count`. Node 1 leads `voters`, and has committed [`RECORD`].
    async fn start(group: GroupId, count: u64, voters: &[u64]) -> Cluster {
        let start = |id| {
            let (options, store) = (thalweg_storage::Options::new("wal"), Arc::new(MemoryStore::new()));
            let log = NodeLog::open(options, Arc::new(SimDisk::new(id)), store, Driver::Manual).unwrap().0;
            (id, start_node(NodeId(id), log))
        };
        let cluster = Cluster {
            group,
            first_voters: voters.iter().copied().map(NodeId).collect(),
            nodes: (1..=count).map(start).collect(),
            interceptor: Arc::new(Mutex::new(Box::new(|_, _, _| None))),
        };
        for id in 1..=count {
            (1..id).for_each(|other| cluster.connect(id, other));
            cluster.open(id).await;
        }
        until("node 1 leads", || cluster.replica(1).status().borrow().leading).await;
        put(&cluster.replica(1), RECORD).await;
        cluster
    }

    async fn open(&self, id: u64) {
        let options = GroupOptions { initial_members: self.first_voters.clone(), preferred_leader: None, sync: true };
        self.nodes[&id].open(self.group, options, Box::new(EmptyMachine)).await.unwrap();
    }

    fn replica(&self, id: u64) -> Group {
        self.nodes[&id].get(self.group).expect("the replica is open")
    }

    fn connect(&self, one: u64, other: u64) {
        for (from, to) in [(one, other), (other, one)] {
            let (data, control) = self.nodes[&from].peers().set_callee(NodeId(to));
            self.serve(from, to, data);
            self.serve(from, to, control);
        }
    }

    fn serve(&self, from: u64, to: u64, mut callee: Callee) {
        let (group, receiver, interceptor) = (self.group, self.nodes[&to].clone(), self.interceptor.clone());
        tokio::spawn(async move {
            while let Some((number, request)) = callee.next().await {
                let intercepted = interceptor.lock()(from, to, &request);
                let (replica, answers) = (receiver.get(group), callee.answers());
                tokio::spawn(async move {
                    let reply = match (intercepted, replica) {
                        (Some(reply), _) => reply,
                        (None, Some(group)) => group.replica().handle_request(NodeId(from), request).await,
                        (None, None) => lost(),
                    };
                    tokio::time::sleep(LATENCY).await;
                    answers(number, reply);
                });
            }
        });
    }

    fn intercept(&self, interceptor: impl Fn(u64, u64, &Request) -> Option<Reply> + Send + 'static) {
        *self.interceptor.lock() = Box::new(interceptor);
    }

    fn deliver_all(&self) {
        self.intercept(|_, _, _| None);
    }

    fn cut_off(&self, id: u64) {
        for (other, node) in self.nodes.iter().filter(|(other, _)| **other != id) {
            node.remove_peer(NodeId(id));
            self.nodes[&id].remove_peer(NodeId(*other));
        }
    }

    async fn lose(&mut self, id: u64) {
        self.cut_off(id);
        self.nodes.remove(&id).expect("it runs").shutdown().await;
    }

    /// Node 1 changes the voters until its log has a membership for which `is_held` is true. No other replica
    /// gets that entry.
    async fn change_until(&self, voters: &[u64], is_held: fn(&Members) -> bool) {
        self.intercept(move |_, _, request| carries(request, is_held).then(lost));
        let (leader, voters) = (self.replica(1), nodes(voters));
        let metrics = leader.replica().core.raft().metrics();
        tokio::spawn(async move { leader.change_voters(voters).await.is_ok() });
        until("the membership is logged", || is_held(metrics.borrow_watched().membership_config.membership())).await;
    }

    /// Node 1 learns of a higher term, as from a replica that has lost its vote.
    async fn depose(&self) {
        let higher = Vote::new(self.replica(1).status().borrow().term + 1, 3);
        self.intercept(move |from, _, request| match request {
            Request::Append(..) if from == 1 => Some(Reply::Append(AppendResult::HigherVote(higher))),
            _ => Some(lost()),
        });
        until("node 1 is deposed", || !self.replica(1).replica().core.leads()).await;
    }

    /// Waits until one of `ids` leads, and checks that it has [`RECORD`] and commits a command.
    async fn assert_led_by_one_of(&self, ids: &[u64]) -> Group {
        let leader = || ids.iter().map(|id| self.replica(*id)).find(|group| group.status().borrow().leading);
        until("the group has a leader", || leader().is_some()).await;
        let leader = leader().expect("it leads");
        put(&leader, b"later").await;
        let page = leader.read(0, 1 << 20).await.unwrap();
        assert_eq!(page.entries.iter().map(|entry| &entry.payload.head[..]).collect::<Vec<_>>(), [RECORD, b"later"]);
        leader
    }
}

fn nodes(ids: &[u64]) -> BTreeSet<NodeId> {
    ids.iter().copied().map(NodeId).collect()
}

fn lost() -> Reply {
    Reply::Refused("lost".to_owned())
}

fn leaves_out_node_1(members: &Members) -> bool {
    members.voter_ids().all(|voter| voter != 1)
}

fn is_joint(members: &Members) -> bool {
    members.get_joint_config().len() > 1
}

/// Whether `request` carries a membership for which `is_meant` is true.
fn carries(request: &Request, is_meant: fn(&Members) -> bool) -> bool {
    let Request::Append(_, append) = request else { return false };
    append.entries.iter().any(|entry| matches!(&entry.payload, EntryPayload::Membership(members) if is_meant(members)))
}

async fn put(group: &Group, head: &'static [u8]) {
    let command = Payload { head: Bytes::from_static(head), body: Bytes::new() };
    group.propose(command).await.unwrap().outcome().await.unwrap();
}

async fn until(what: &str, holds: impl Fn() -> bool) {
    let held = async {
        while !holds() {
            tokio::time::sleep(LATENCY).await;
        }
    };
    tokio::time::timeout(PATIENCE, held).await.unwrap_or_else(|_| panic!("not within {PATIENCE:?}: {what}"));
}

/// Nodes 2 and 4 are in the joint membership. They need the vote of node 1, whose log is longer.
#[tokio::test(start_paused = true)]
async fn a_leader_that_is_deposed_before_its_removal_is_committed_campaigns() {
    for group in [SHARD, GroupId::CONTROLLER] {
        let mut cluster = Cluster::start(group, 4, &[1, 2, 3]).await;
        cluster.change_until(&[2, 3, 4], leaves_out_node_1).await;
        cluster.depose().await;
        cluster.lose(3).await;
        cluster.deliver_all();
        let leader = cluster.assert_led_by_one_of(&[2, 4]).await;
        assert_eq!(leader.status().borrow().voters, nodes(&[2, 3, 4]));

        let removed = cluster.replica(1);
        let requests = || removed.replica().elections.ballots.borrow().requests;
        let before = requests();
        tokio::time::sleep(PATIENCE).await;
        assert_eq!(requests(), before, "it knows that its removal is committed");
    }
}

#[tokio::test(start_paused = true)]
async fn an_only_voter_that_restarts_before_its_removal_is_committed_campaigns() {
    let cluster = Cluster::start(SHARD, 2, &[1]).await;
    cluster.change_until(&[2], leaves_out_node_1).await;
    cluster.nodes[&1].close(SHARD).await;
    cluster.open(1).await;
    cluster.deliver_all();
    let leader = cluster.assert_led_by_one_of(&[2]).await;
    assert_eq!(leader.status().borrow().voters, nodes(&[2]));
}

/// Node 2 cannot be elected with the vote of a fenced replica that has more entries.
#[tokio::test(start_paused = true)]
async fn a_fenced_replica_whose_removal_is_not_committed_finds_that_it_lacks_nothing() {
    let cluster = Cluster::start(SHARD, 2, &[1]).await;
    cluster.change_until(&[2], leaves_out_node_1).await;
    cluster.nodes[&1].close(SHARD).await;
    cluster.nodes[&1].fence_all(1_000_000).await.unwrap();
    cluster.open(1).await;
    assert!(cluster.replica(1).status().borrow().fenced);
    cluster.deliver_all();
    cluster.assert_led_by_one_of(&[2]).await;
}

#[tokio::test(start_paused = true)]
async fn a_removed_replica_that_missed_the_commit_of_its_removal_deposes_no_leader() {
    let cluster = Cluster::start(SHARD, 4, &[1, 2, 3]).await;
    cluster.change_until(&[2, 3, 4], leaves_out_node_1).await;
    cluster.cut_off(1);
    cluster.deliver_all();
    let leader = cluster.assert_led_by_one_of(&[2, 3, 4]).await;
    let term = leader.status().borrow().term;
    leader.change_voters(nodes(&[2, 3, 4])).await.unwrap();
    (2..=4).for_each(|other| cluster.connect(1, other));
    tokio::time::sleep(PATIENCE).await;
    assert!(leader.status().borrow().leading);
    assert_eq!(leader.status().borrow().term, term);
}

/// Followers that sleep take their leader for alive as long as its node is up.
#[tokio::test(start_paused = true)]
async fn a_removed_leader_whose_hand_over_is_lost_leaves_its_followers_awake() {
    let cluster = Cluster::start(SHARD, 4, &[1, 2, 3]).await;
    cluster.change_until(&[2, 3, 4], leaves_out_node_1).await;
    // Long enough for the leader to count as idle.
    tokio::time::sleep(Duration::from_secs(3)).await;
    cluster.intercept(|from, _, request| (from == 1 && matches!(request, Request::Transfer(..))).then(lost));
    cluster.assert_led_by_one_of(&[2, 3, 4]).await;
}

/// Node 3 needs the vote of node 1, whose log is longer. Node 1 is in the joint membership and needs the vote of
/// node 4, which is a learner by its own log and cannot campaign.
#[tokio::test(start_paused = true)]
async fn a_learner_does_not_get_ahead_of_all_voters_that_outlive_a_new_leader() {
    let mut cluster = Cluster::start(SHARD, 4, &[1, 2, 3]).await;
    cluster.change_until(&[1, 2, 4], is_joint).await;
    cluster.intercept(|from, to, request| match request {
        Request::Vote(..) | Request::PreVote(..) if from == 3 => Some(lost()),
        Request::Append(..) if from == 1 || to == 3 => Some(lost()),
        _ => None,
    });
    cluster.cut_off(1);
    until("node 2 is elected", || cluster.replica(2).replica().core.leads()).await;
    // Long enough for its first entry to reach the learner.
    tokio::time::sleep(Duration::from_secs(3)).await;
    cluster.lose(2).await;
    cluster.deliver_all();
    (3..=4).for_each(|other| cluster.connect(1, other));
    until("node 1 learns of the later term", || cluster.replica(1).status().borrow().term > 1).await;
    cluster.assert_led_by_one_of(&[1, 3, 4]).await;
}

#[tokio::test(start_paused = true)]
async fn a_learner_gets_the_entries_of_a_new_leader_that_has_committed_one() {
    let mut cluster = Cluster::start(SHARD, 4, &[1, 2, 3]).await;
    cluster.change_until(&[1, 2, 4], is_joint).await;
    cluster.lose(1).await;
    let leader = cluster.assert_led_by_one_of(&[2, 3]).await;
    assert_eq!(leader.status().borrow().learners, nodes(&[4]));
    until("the learner has the log", || cluster.replica(4).log().state().last == leader.log().state().last).await;
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_change_can_be_continued_towards_other_voters() {
    let cluster = Cluster::start(SHARD, 5, &[1, 2, 3]).await;
    let leader = cluster.replica(1);
    cluster.intercept(|_, _, request| carries(request, is_joint).then(lost));
    assert!(leader.change_voters(nodes(&[1, 2, 4])).await.is_err());
    cluster.deliver_all();
    let metrics = leader.replica().core.raft().metrics();
    let is_committed = || is_joint(metrics.borrow_watched().committed_membership_config.membership());
    until("the joint membership is committed", is_committed).await;

    leader.change_voters(nodes(&[1, 4, 5])).await.unwrap();
    let leader = cluster.assert_led_by_one_of(&[1]).await;
    assert_eq!(leader.status().borrow().voters, nodes(&[1, 4, 5]));
}

#[tokio::test(start_paused = true)]
async fn reopened_replicas_do_not_wait_for_the_lease_of_their_former_leader() {
    let mut cluster = Cluster::start(SHARD, 3, &[1, 2, 3]).await;
    for node in cluster.nodes.values() {
        node.close(SHARD).await;
    }
    cluster.lose(1).await;
    tokio::time::sleep(PATIENCE).await;
    cluster.open(2).await;
    cluster.open(3).await;
    let led = tokio::time::timeout(ELECTION_TIMEOUT, cluster.assert_led_by_one_of(&[2, 3]));
    assert!(led.await.is_ok(), "the election waited for a lease");
}
