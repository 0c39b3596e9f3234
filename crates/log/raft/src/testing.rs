//! A leader whose voters are simulated: the test decides what they answer, and when.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use openraft::entry::RaftEntry;
use openraft::raft::{AppendEntriesRequest, VoteResponse};
use thalweg_storage::{Driver, MemoryStore, NodeLog, RecordStore};
use thalweg_types::{GroupId, NodeId};
use thalweg_wal::SimDisk;

use crate::adapter::codec::{Entry, TypeConfig, Vote, log_id};
use crate::transport::{AppendResult, Callee, Reply, Request, TcpConnector};
use crate::{Group, GroupOptions, Options, Payload, RaftGroups, RestoreError, StateMachine, UnknownCommand};

/// How long a message takes from one node to another.
pub(crate) const DELAY: Duration = Duration::from_millis(100);
/// The voters besides the leader, which is node 1.
pub(crate) const OTHERS: [NodeId; 2] = [NodeId(2), NodeId(3)];

pub(crate) struct EmptyMachine;

impl StateMachine for EmptyMachine {
    fn apply(&mut self, _: u64, _: &Payload) -> Result<Bytes, UnknownCommand> {
        Ok(Bytes::new())
    }

    fn checkpoint(&self) -> Bytes {
        Bytes::new()
    }

    fn restore(&mut self, _: &[u8]) -> Result<(), RestoreError> {
        Ok(())
    }

    fn snapshot_index(&self) -> Option<u64> {
        None
    }

    fn snapshot(&self) -> Bytes {
        Bytes::new()
    }

    fn install(&mut self, _: u64, _: &[u8]) -> Result<(), RestoreError> {
        Ok(())
    }
}

/// An append of node 1 in term 1, with blank entries at these indexes.
pub(crate) fn append(commit: u64, entries: impl IntoIterator<Item = u64>) -> AppendEntriesRequest<TypeConfig> {
    AppendEntriesRequest {
        vote: Vote::new_committed(1, 1),
        prev_log_id: None,
        entries: entries.into_iter().map(|index| Entry::new_blank(log_id(1, index))).collect(),
        leader_commit: Some(log_id(1, commit)),
    }
}

/// The answer of a voter that follows every leader until it has `elected` another one.
pub(crate) fn answer(request: Request, elected: bool) -> Reply {
    match request {
        Request::Vote(_, request, _) | Request::PreVote(_, request, _) => {
            Reply::Vote(VoteResponse::new(request.vote, None, !elected))
        }
        Request::Append(_, append) if elected => {
            let term = append.vote.leader_id.term + 1;
            Reply::Append(AppendResult::HigherVote(Vote::new_committed(term, 3)))
        }
        Request::Append(_, append) => {
            let last = append.entries.last().map(|entry| entry.log_id()).or(append.prev_log_id);
            Reply::Append(AppendResult::Matched(last))
        }
        _ => Reply::No,
    }
}

/// Voters that follow every leader until they have elected another one.
pub(crate) fn follow_until(elected: Arc<AtomicBool>) -> impl Fn(NodeId, Request) -> Reply + Clone + Send + 'static {
    move |_, request| answer(request, elected.load(Ordering::Relaxed))
}

/// Answers each request by the state at its arrival. The request takes `delay`, and so does the reply.
async fn vote(
    node: NodeId,
    mut callee: Callee,
    delay: Duration,
    voter: impl Fn(NodeId, Request) -> Reply + Clone + Send + 'static,
) {
    let answers = callee.answers();
    while let Some((number, request)) = callee.next().await {
        let (answers, voter) = (answers.clone(), voter.clone());
        tokio::spawn(async move {
            tokio::time::sleep(delay).await;
            let reply = voter(node, request);
            tokio::time::sleep(delay).await;
            answers(number, reply);
        });
    }
}

/// Connects simulated voters; `voter` answers for each of them.
pub(crate) fn connect(group: &Group, voter: impl Fn(NodeId, Request) -> Reply + Clone + Send + 'static) {
    connect_with_delay(group, DELAY, voter);
}

/// As [`connect`], with another delay.
pub(crate) fn connect_with_delay(
    group: &Group,
    delay: Duration,
    voter: impl Fn(NodeId, Request) -> Reply + Clone + Send + 'static,
) {
    for node in OTHERS {
        let (data, control) = group.replica().core.node.peers.set_callee(node);
        tokio::spawn(vote(node, data, delay, voter.clone()));
        tokio::spawn(vote(node, control, delay, voter.clone()));
    }
}

/// A leader, and the flag that makes its voters elect another one.
pub(crate) async fn leader() -> (RaftGroups, Group, Arc<AtomicBool>) {
    let (groups, group) = first_member().await;
    let elected = Arc::new(AtomicBool::new(false));
    connect(&group, follow_until(elected.clone()));
    group.status().wait_for(|status| status.leading).await.unwrap();
    // Let the remaining messages of the election arrive.
    tokio::time::sleep(10 * DELAY).await;
    (groups, group, elected)
}

/// The first member of a new group, which is not connected to the others yet.
pub(crate) async fn first_member() -> (RaftGroups, Group) {
    first_member_on(thalweg_storage::Options::new("wal"), Arc::new(MemoryStore::new())).await
}

/// As [`first_member`], with a record store of the test's own.
pub(crate) async fn first_member_on(
    options: thalweg_storage::Options,
    store: Arc<dyn RecordStore>,
) -> (RaftGroups, Group) {
    first_member_of(NodeLog::open(options, Arc::new(SimDisk::new(1)), store, Driver::Manual).unwrap().0).await
}

/// A node without groups and peers, and a task that writes its log.
pub(crate) fn start_node(id: NodeId, log: NodeLog) -> RaftGroups {
    let written = log.clone();
    tokio::spawn(async move {
        loop {
            written.write_queued().await;
            written.run_writer_once();
        }
    });
    RaftGroups::start(id, Options::default(), log, Arc::new(TcpConnector))
}

/// As [`first_member`], with a log that may have entries.
pub(crate) async fn first_member_of(log: NodeLog) -> (RaftGroups, Group) {
    let groups = start_node(NodeId(1), log);
    let initial_members = [NodeId(1)].into_iter().chain(OTHERS).collect();
    let options = GroupOptions { initial_members, preferred_leader: Some(NodeId(1)), sync: true };
    let group = groups.open(GroupId(1), options, Box::new(EmptyMachine)).await.unwrap();
    (groups, group)
}
