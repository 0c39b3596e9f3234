//! openraft's network on top of the streams between nodes. Each group has one for each follower, and all
//! groups share the streams.

use std::collections::BTreeSet;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use futures::{Stream, StreamExt};
use openraft::async_runtime::WatchReceiver;
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::metrics::{RaftMetrics, RaftServerMetrics};
use openraft::network::{RPCOption, RaftNetworkFactory};
use openraft::raft::{
    AppendEntriesRequest, AppendError, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse, VoteRequest,
    VoteResponse,
};
use openraft::type_config::alias::WatchReceiverOf;
use openraft::{AnyError, OptionalSend, RaftNetworkV2, ServerState};
use thalweg_storage::GroupLog;
use thalweg_types::{GroupId, NodeId};
use tokio::sync::oneshot;

use crate::adapter::backlog::{Backlog, CatchUp, Interruption};
use crate::adapter::codec::{Snapshot, TypeConfig, Vote};
use crate::adapter::commit_coalescing::divert_commits;
use crate::adapter::learner_gate;
use crate::election::ballot::{Ballots, VoteRound};
use crate::group::requests::FENCED;
use crate::recovery::fence;
use crate::recovery::peer_log_probe::{LogProbe, warn_of_doubt};
use crate::transport::{AppendResult, CallError, Peers, Reply, Request, StreamKind};

type RpcResult<T> = Result<T, RPCError<TypeConfig>>;
type Appends = BoxStream<'static, AppendEntriesRequest<TypeConfig>>;
type AppendOutcome = openraft::raft::AppendResult<TypeConfig>;

/// openraft's metrics of one group.
pub(crate) struct MetricsWatches {
    pub(crate) all: WatchReceiverOf<TypeConfig, RaftMetrics<TypeConfig>>,
    /// On a leader, these change only with its role or the membership.
    pub(crate) server: WatchReceiverOf<TypeConfig, RaftServerMetrics<TypeConfig>>,
}

/// Set as soon as the group runs.
pub(crate) type RaftMetricsCell = Arc<OnceLock<MetricsWatches>>;

/// How long to wait until openraft's metrics show the state in which it has sent a request.
const METRICS_LAG: Duration = Duration::from_millis(100);

/// How long the request to a replica that refused its vote waits for the votes of the witnesses.
const WITNESS_TIMEOUT: Duration = Duration::from_millis(300);

/// How long entries may wait behind those of other groups, including the time for their reply. After a
/// shorter timeout they would be sent again behind the first copy, and a stream that is merely slow
/// would stay full. A broken connection ends much sooner, by its keep-alive.
const APPEND_TIMEOUT: Duration = Duration::from_secs(30);

/// The same for a paced page. A full window takes a minute at the lowest pace.
const PACED_APPEND_TIMEOUT: Duration = Duration::from_secs(120);

/// Unanswered appends to one follower of one group.
const APPEND_WINDOW: usize = 8;

/// Makes the network of one group.
pub(crate) struct GroupNetwork {
    pub(crate) group: GroupId,
    pub(crate) log: GroupLog,
    pub(crate) peers: Arc<Peers>,
    pub(crate) metrics: RaftMetricsCell,
    pub(crate) ballots: Ballots,
    pub(crate) appended_bytes: Arc<AtomicU64>,
}

impl GroupNetwork {
    fn to(&self, target: u64, kind: StreamKind) -> PeerNetwork {
        let (peers, metrics, ballots) = (self.peers.clone(), self.metrics.clone(), self.ballots.clone());
        let (group, log) = (self.group, self.log.clone());
        let target = NodeId(target);
        let backlog = Backlog {
            group,
            target,
            peers: peers.clone(),
            metrics: metrics.clone(),
            appended_bytes: self.appended_bytes.clone(),
            state: Default::default(),
        };
        PeerNetwork { group, log, peers, target, kind, metrics, ballots, backlog }
    }
}

impl RaftNetworkFactory<TypeConfig> for GroupNetwork {
    type Network = PeerNetwork;

    async fn new_client(&mut self, target: u64, _node: &()) -> PeerNetwork {
        self.to(target, StreamKind::Data)
    }

    async fn new_heartbeat_client(&mut self, target: u64, _node: &()) -> PeerNetwork {
        self.to(target, StreamKind::Control)
    }
}

/// The connection of one group to one node.
pub(crate) struct PeerNetwork {
    group: GroupId,
    log: GroupLog,
    peers: Arc<Peers>,
    target: NodeId,
    kind: StreamKind,
    metrics: RaftMetricsCell,
    ballots: Ballots,
    backlog: Backlog,
}

fn failed(error: CallError) -> RPCError<TypeConfig> {
    match error {
        CallError::NotConnected => RPCError::Unreachable(Unreachable::new(&AnyError::new(&error))),
        CallError::NoReply => RPCError::Network(NetworkError::new(&AnyError::new(&error))),
    }
}

fn unexpected(reply: Reply) -> RPCError<TypeConfig> {
    let why = match reply {
        Reply::Refused(why) => why,
        other => format!("unexpected reply {other:?}"),
    };
    RPCError::Unreachable(Unreachable::new(&AnyError::error(why)))
}

fn append_outcome(reply: Reply) -> RpcResult<AppendOutcome> {
    match reply {
        Reply::Append(AppendResult::Matched(id)) => Ok(Ok(id)),
        Reply::Append(AppendResult::Conflict(id)) => Ok(Err(AppendError::Conflict { log_id: id, hint: None })),
        Reply::Append(AppendResult::HigherVote(vote)) => Ok(Err(AppendError::HigherVote(vote))),
        other => Err(unexpected(other)),
    }
}

async fn outcome_within(
    timeout: Duration,
    sent: Result<oneshot::Receiver<Reply>, CallError>,
) -> RpcResult<AppendOutcome> {
    let reply = tokio::time::timeout(timeout, sent.map_err(failed)?).await;
    append_outcome(reply.map_err(|_| failed(CallError::NoReply))?.map_err(|_| failed(CallError::NoReply))?)
}

impl PeerNetwork {
    async fn send_append(
        &self,
        kind: StreamKind,
        append: AppendEntriesRequest<TypeConfig>,
    ) -> Result<oneshot::Receiver<Reply>, CallError> {
        learner_gate::pass(&self.metrics, self.target, &append).await?;
        self.peers.send(self.target, kind, Request::Append(self.group, append)).await
    }

    fn live_session(&self, input: Appends, option: RPCOption) -> BoxStream<'_, RpcResult<AppendOutcome>> {
        let reply_timeout = if self.kind == StreamKind::Data { APPEND_TIMEOUT } else { option.soft_ttl() };
        let send_later = move |commit| self.peers.send_commit(self.target, self.group, commit);
        let sent = divert_commits(self.backlog.live_appends(input), send_later).then(move |append| async move {
            let send = self.send_append(self.kind, append);
            if self.kind == StreamKind::Data {
                return send.await;
            }
            // An outdated heartbeat must not wait for room ahead of votes and pings.
            tokio::time::timeout(reply_timeout, send).await.unwrap_or(Err(CallError::NoReply))
        });
        Box::pin(sent.map(move |sent| outcome_within(reply_timeout, sent)).buffered(APPEND_WINDOW))
    }

    /// An interruption does not wait for the pages under way. They arrive later as duplicates, which Raft ignores.
    fn paced_session(&self, catch_up: Arc<CatchUp>, input: Appends) -> BoxStream<'_, RpcResult<AppendOutcome>> {
        let pages = self.backlog.paced_appends(catch_up.clone(), input);
        let sent = pages
            .then(move |(append, turn)| async move { (self.send_append(StreamKind::CatchUp, append).await, turn) });
        let replies = sent.map(|(sent, turn)| async move {
            let _until_answered = turn;
            outcome_within(PACED_APPEND_TIMEOUT, sent).await
        });
        let mut results =
            replies.buffered(APPEND_WINDOW).boxed().take_until(Box::pin(self.backlog.supervise(catch_up)));
        Box::pin(futures::stream::poll_fn(move |context| match results.poll_next_unpin(context) {
            Poll::Ready(None) if results.take_result() == Some(Interruption::Trimmed) => {
                let why = AnyError::error("the entries that the follower lacks were trimmed");
                Poll::Ready(Some(Err(RPCError::Network(NetworkError::new(&why)))))
            }
            polled => polled,
        }))
    }

    async fn ask(&self, request: Request) -> RpcResult<Reply> {
        self.peers.ask(self.target, request).await.map_err(failed)
    }

    /// openraft's metrics of the election for which it asks with `rpc`. They contain the configuration of the
    /// candidate's log.
    async fn election_metrics(&self, rpc: &VoteRequest<TypeConfig>, pre_vote: bool) -> Option<RaftMetrics<TypeConfig>> {
        // openraft publishes its metrics before it does anything else. So metrics with this vote and this
        // end of the log contain the configuration of that log. A pre-vote is no vote yet, and does not
        // show in them.
        let last = rpc.last_log_id.map(|last| last.index);
        let mut metrics = self.metrics.get()?.all.clone();
        let published =
            metrics.wait_until(|metrics| (pre_vote || metrics.vote == rpc.vote) && metrics.last_log_index == last);
        tokio::time::timeout(METRICS_LAG, published).await.ok()?.ok()
    }

    /// Whether the target may vote for this candidate although it is fenced, given the log with which the candidate
    /// asks. See [`fence`] and [`complete_log`](crate::recovery::complete_log).
    async fn may_ask_fenced(&self, rpc: &VoteRequest<TypeConfig>, pre_vote: bool) -> bool {
        let Some(metrics) = self.election_metrics(rpc, pre_vote).await else { return false };
        let configs = metrics.membership_config.membership().get_joint_config();
        if fence::is_one_of_two(configs, self.target) && metrics.id != self.target.0 {
            let witnesses = fence::witnesses(configs, metrics.id, self.target);
            if self.has_all_votes(VoteRound { vote: rpc.vote, is_pre_vote: pre_vote }, witnesses).await {
                return true;
            }
        }
        let me = NodeId(metrics.id);
        let probe = LogProbe { group: self.group, me, term: rpc.vote.leader_id.term, peers: &self.peers };
        let Some(in_doubt) = probe.compare(&self.log, configs).await else { return false };
        if !pre_vote {
            warn_of_doubt(self.group, &self.peers, in_doubt);
        }
        true
    }

    /// Whether all of these voters agree in time.
    async fn has_all_votes(&self, round: VoteRound, voters: BTreeSet<u64>) -> bool {
        let mut ballots = self.ballots.subscribe();
        let all = ballots.wait_for(|ballot| voters.is_empty() || ballot.is_granted_by(round, &voters));
        matches!(tokio::time::timeout(WITNESS_TIMEOUT, all).await, Ok(Ok(_)))
    }

    /// Completes when this replica no longer replicates to the target in the present term.
    ///
    /// openraft polls a stream of appends to its end even after that. A read of the stream may be waiting for a damaged
    /// entry, which would keep this replica fenced, and block the group at its next trim.
    async fn replication_ended(&self) {
        let Some(mut metrics) = self.metrics.get().map(|watches| watches.server.clone()) else {
            return std::future::pending().await;
        };
        let term = metrics.borrow_and_update().vote.leader_id.term;
        let replicates = |now: &RaftServerMetrics<TypeConfig>| {
            let is_member = now.membership_config.get_node(&self.target.0).is_some();
            now.state == ServerState::Leader && now.vote.leader_id.term == term && is_member
        };
        // The present metrics may be older than the stream.
        if !replicates(&metrics.borrow_watched()) {
            let _ = Box::pin(tokio::time::timeout(METRICS_LAG, metrics.changed())).await;
        }
        while replicates(&metrics.borrow_and_update()) && metrics.changed().await.is_ok() {}
    }

    /// Waits for the answer until the election times out. On a busy node, a repeated request would only
    /// queue behind the first one.
    async fn request_vote(
        &self,
        rpc: VoteRequest<TypeConfig>,
        pre_vote: bool,
        timeout: Duration,
    ) -> RpcResult<VoteResponse<TypeConfig>> {
        let mut pending = PendingVoteRequest::begin(self, VoteRound { vote: rpc.vote, is_pre_vote: pre_vote });
        let request = if pre_vote { Request::PreVote } else { Request::Vote };
        let ask = |witnessed| self.peers.ask_within(self.target, request(self.group, rpc.clone(), witnessed), timeout);
        let exchange = async {
            let reply = ask(false).await?;
            // Only a target that refused waits for witnesses. If all did, two targets could wait for each
            // other's vote for ever.
            let is_fenced = matches!(&reply, Reply::Refused(why) if why == FENCED);
            if is_fenced && Box::pin(self.may_ask_fenced(&rpc, pre_vote)).await { ask(true).await } else { Ok(reply) }
        };
        let reply = tokio::time::timeout(timeout, exchange).await.unwrap_or(Err(CallError::NoReply));
        let response = match reply.map_err(failed)? {
            Reply::Vote(response) => response,
            other => return Err(unexpected(other)),
        };
        pending.granted = response.vote_granted;
        Ok(response)
    }
}

/// An unanswered request for a vote. When this is dropped, its end is noted on the ballot, whatever
/// the outcome.
struct PendingVoteRequest<'a> {
    network: &'a PeerNetwork,
    round: VoteRound,
    granted: bool,
}

impl PendingVoteRequest<'_> {
    fn begin(network: &PeerNetwork, round: VoteRound) -> PendingVoteRequest<'_> {
        network.ballots.send_modify(|ballot| ballot.ask(round, network.target.0));
        PendingVoteRequest { network, round, granted: false }
    }
}

impl Drop for PendingVoteRequest<'_> {
    fn drop(&mut self) {
        let (round, voter, granted) = (self.round, self.network.target.0, self.granted);
        self.network.ballots.send_modify(|ballot| ballot.close(round, voter, granted));
    }
}

impl RaftNetworkV2<TypeConfig> for PeerNetwork {
    type SnapshotData = Bytes;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        _option: RPCOption,
    ) -> RpcResult<AppendOutcome> {
        append_outcome(self.ask(Request::Append(self.group, rpc)).await?)
    }

    /// Sends appends in order and returns the results in order. At most [`APPEND_WINDOW`] appends are unanswered.
    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, RpcResult<BoxStream<'s, RpcResult<AppendOutcome>>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        let this = &*self;
        let results = match this.backlog.catch_up() {
            Some(catch_up) => this.paced_session(catch_up, input.boxed()),
            None => this.live_session(input.boxed(), option),
        };
        let results = results.inspect(move |result| match result {
            Ok(Ok(matched)) => this.backlog.note_match(*matched),
            _ => this.backlog.forget(),
        });
        let results: BoxStream<'s, _> = Box::pin(results.take_until(this.replication_ended()));
        Box::pin(async move { Ok(results) })
    }

    async fn vote(&mut self, rpc: VoteRequest<TypeConfig>, option: RPCOption) -> RpcResult<VoteResponse<TypeConfig>> {
        self.request_vote(rpc, false, option.hard_ttl()).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> RpcResult<VoteResponse<TypeConfig>> {
        self.request_vote(rpc, true, option.hard_ttl()).await
    }

    /// Waits for the reply as long as the connection is open, however slow it is. After a timeout the
    /// first snapshot would still be under way, and a second copy would queue behind it.
    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        self.backlog.forget();
        let meta = snapshot.meta;
        let request = Request::Snapshot(self.group, vote, meta.last_log_id, meta.last_membership, snapshot.snapshot);
        let exchange = async {
            self.peers.send(self.target, StreamKind::Data, request).await?.await.map_err(|_| CallError::NoReply)
        };
        let reply = tokio::select! {
            reply = exchange => reply,
            closed = cancel => return Err(StreamingError::Closed(closed)),
        };
        match reply {
            Ok(Reply::Snapshot(vote)) => Ok(SnapshotResponse::new(vote)),
            Ok(other) => Err(StreamingError::Unreachable(Unreachable::new(&AnyError::error(format!("{other:?}"))))),
            Err(error) => Err(StreamingError::Unreachable(Unreachable::new(&AnyError::new(&error)))),
        }
    }

    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<TypeConfig>,
        _option: RPCOption,
    ) -> RpcResult<TransferLeaderResponse<TypeConfig>> {
        let last = req.last_log_id().copied();
        match self.ask(Request::Transfer(self.group, *req.from_leader(), *req.to_node_id(), last)).await? {
            Reply::Yes | Reply::No => Ok(Ok(())),
            other => Err(unexpected(other)),
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::poll;
    use thalweg_storage::{Driver, MemoryStore, NodeLog};
    use thalweg_wal::SimDisk;

    use super::*;
    use crate::Options;
    use crate::adapter::codec::{self, SnapshotMeta};
    use crate::transport::{Identities, TcpConnector};

    fn network(peers: Arc<Peers>) -> PeerNetwork {
        let (metrics, ballots, store) = (RaftMetricsCell::default(), Ballots::default(), Arc::new(MemoryStore::new()));
        let options = thalweg_storage::Options::new("wal");
        let log = NodeLog::open(options, Arc::new(SimDisk::new(1)), store, Driver::Manual).unwrap().0;
        let (group, log) = (GroupId(7), log.group(GroupId(7)));
        GroupNetwork { group, log, peers, metrics, ballots, appended_bytes: Arc::default() }.to(2, StreamKind::Data)
    }

    #[tokio::test(start_paused = true)]
    async fn entries_that_wait_behind_those_of_others_are_sent_once() {
        let peers = Peers::new(Identities::unnamed(NodeId(1)), Options::default(), Arc::new(TcpConnector));
        let (mut data, _control) = peers.set_callee(NodeId(2));
        let mut network = network(peers);
        let (vote, entries) = (Vote::new_committed(3, 1), Default::default());
        let append = AppendEntriesRequest { vote, prev_log_id: None, leader_commit: None, entries };
        let option = RPCOption::new(Duration::from_millis(1000));
        let input = futures::stream::iter([append]);
        let mut results = network.stream_append(input, option).await.unwrap();
        let mut answered = results.next();
        assert!(poll!(&mut answered).is_pending());
        tokio::time::advance(Duration::from_secs(5)).await;
        assert!(poll!(&mut answered).is_pending(), "the link is slow");
        let (number, request) = data.next().await.unwrap();
        assert!(matches!(request, Request::Append(GroupId(7), _)) && data.waiting() == 0);
        data.answers()(number, Reply::Append(AppendResult::Matched(Some(codec::log_id(3, 1)))));
        assert!(matches!(answered.await, Some(Ok(Ok(_)))));
    }

    #[tokio::test(start_paused = true)]
    async fn a_snapshot_that_takes_its_time_is_sent_once_and_beside_the_heartbeats() {
        let peers = Peers::new(Identities::unnamed(NodeId(1)), Options::default(), Arc::new(TcpConnector));
        let (mut data, control) = peers.set_callee(NodeId(2));
        let mut network = network(peers);
        let vote = Vote::new_committed(3, 1);
        let snapshot = Snapshot { meta: SnapshotMeta::default(), snapshot: Bytes::from(vec![7; 24 << 20]) };
        let option = RPCOption::new(Duration::from_millis(200));
        let mut installed = Box::pin(network.full_snapshot(vote, snapshot, std::future::pending(), option));
        assert!(poll!(&mut installed).is_pending());
        tokio::time::advance(Duration::from_secs(60)).await;
        assert!(poll!(&mut installed).is_pending(), "it is on its way");
        assert_eq!((data.waiting(), control.waiting()), (1, 0));
        let (number, request) = data.next().await.unwrap();
        assert!(matches!(request, Request::Snapshot(GroupId(7), ..)));
        data.answers()(number, Reply::Snapshot(vote));
        assert_eq!(installed.await.unwrap().vote, vote);
    }
}
