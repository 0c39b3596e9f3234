//! Finds the index that must be applied before a fresh read: the last one that was committed while a
//! majority still followed this leader.
//!
//! openraft's own confirmation fails during a handover, and does not repeat a heartbeat that was lost. So the leader
//! queries its voters here. Each reply belongs to its own request: a heartbeat that was sent after the read arrived.
//!
//! Holds: a voter that follows this leader after the read arrived has not helped to elect a later leader
//! before. If a majority of each configuration in force does so, this leader knew everything that was
//! committed by then. It has applied what its predecessors committed as soon as it has applied an entry
//! of its own term.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use openraft::raft::AppendEntriesRequest;
use openraft::{ReadPolicy, ServerState};
use thalweg_types::NodeId;
use tokio::time::Instant;

use crate::adapter::applier::Applier;
use crate::adapter::codec::{LogId, TypeConfig, Vote};
use crate::group::core::RaftCore;
use crate::group::majority_contact::MajorityContact;
use crate::read::{ReadBarrierError, ReadIndex};
use crate::timing::RPC_TIMEOUT;
use crate::transport::{AppendResult, Reply, Request};

/// How soon a voter that did not answer is asked again.
const ASK_AGAIN: Duration = Duration::from_millis(50);

/// The state of a leader, read from its openraft core.
struct LeaderState {
    vote: Vote,
    committed: Option<LogId>,
    /// A majority of each must agree; there are two during a change.
    configs: Vec<BTreeSet<u64>>,
}

/// Waits until everything that was acknowledged before the call is applied here. Returns the index up to
/// which entries are applied. Fails after the timeout of one request.
pub(crate) async fn wait_until_applied(
    majority: &Arc<MajorityContact>,
    applier: &Applier,
) -> Result<u64, ReadBarrierError> {
    let reached = async {
        let read = majority.read_confirmations.join(confirm_in_time(majority.clone())).await?;
        let (mut term, mut applied) = (applier.applied_term(), applier.applied());
        let closed = |_| ReadBarrierError("the group is closed".to_owned());
        term.wait_for(|term| *term >= read.term).await.map_err(closed)?;
        applied.wait_for(|applied| *applied >= read.index).await.map(|applied| *applied).map_err(closed)
    };
    within_rpc_timeout(reached).await
}

/// Confirms the leader once for all reads that wait.
async fn confirm_in_time(majority: Arc<MajorityContact>) -> Result<ReadIndex, ReadBarrierError> {
    within_rpc_timeout(confirm(&majority)).await
}

async fn within_rpc_timeout<T>(
    work: impl Future<Output = Result<T, ReadBarrierError>> + Send,
) -> Result<T, ReadBarrierError> {
    let late = |_| Err(ReadBarrierError(format!("no response within {RPC_TIMEOUT:?}")));
    tokio::time::timeout(RPC_TIMEOUT, work.boxed()).await.unwrap_or_else(late)
}

/// Asks the voters until a majority has replied that it follows this leader.
async fn confirm(majority: &MajorityContact) -> Result<ReadIndex, ReadBarrierError> {
    let core = &majority.core;
    let (me, asked_at) = (core.node.id.0, Instant::now());
    let LeaderState { vote, committed, configs } = leader_state(core).await?;
    let others: BTreeSet<u64> = configs.iter().flatten().copied().filter(|voter| *voter != me).collect();
    let ask = |voter| async move { (voter, follows(core, NodeId(voter), heartbeat(vote, committed)).await) };
    let mut answers: FuturesUnordered<_> = others.into_iter().map(ask).collect();
    let mut agreed = BTreeSet::from([me]);
    while !is_majority(&configs, &agreed) {
        match answers.next().await {
            Some((voter, true)) => _ = agreed.insert(voter),
            Some((_, false)) if is_still_leader(core).await => {}
            _ => return Err(ReadBarrierError("the voters follow another leader".to_owned())),
        }
    }
    majority.note_confirmation(asked_at);
    Ok(ReadIndex { term: vote.leader_id.term, index: committed.map_or(0, |id| id.index) })
}

/// Checks with openraft after a voter has denied this leader. openraft sends the same question, gets the
/// same answer and steps down, so that the caller can learn the new leader.
async fn is_still_leader(core: &RaftCore) -> bool {
    core.raft().ensure_linearizable(ReadPolicy::ReadIndex).boxed().await.is_ok()
}

/// Asks openraft's core itself, because its published metrics lag behind what it has sent to followers.
async fn leader_state(core: &RaftCore) -> Result<LeaderState, ReadBarrierError> {
    let read = core.raft().with_raft_state(|state| {
        let configs = state.membership_state.effective().membership().get_joint_config().clone();
        let leading = LeaderState { vote: *state.vote_ref(), committed: state.cluster_committed().copied(), configs };
        (state.server_state == ServerState::Leader).then_some(leading)
    });
    let leading = read.await.map_err(|fatal| ReadBarrierError(fatal.to_string()))?;
    leading.ok_or_else(|| ReadBarrierError("this replica is not the leader".to_owned()))
}

/// Whether a voter follows the leader that sends this heartbeat. Repeats the request until the voter
/// confirms or denies it, or this replica does not lead any more.
async fn follows(core: &RaftCore, voter: NodeId, heartbeat: AppendEntriesRequest<TypeConfig>) -> bool {
    loop {
        match core.node.peers.ask(voter, Request::Append(core.id, heartbeat.clone())).await {
            Ok(Reply::Append(AppendResult::HigherVote(_))) => return false,
            // A voter that lacks the entry follows this leader all the same.
            Ok(Reply::Append(AppendResult::Matched(_) | AppendResult::Conflict(_))) => return true,
            _ if core.leads() => tokio::time::sleep(ASK_AGAIN).await,
            _ => return false,
        }
    }
}

/// An append without entries, of a leader that knows `committed` to be committed.
pub(crate) fn heartbeat(vote: Vote, committed: Option<LogId>) -> AppendEntriesRequest<TypeConfig> {
    AppendEntriesRequest { vote, prev_log_id: committed, entries: Vec::new(), leader_commit: committed }
}

/// Whether `agreed` are a majority of each configuration.
fn is_majority(configs: &[BTreeSet<u64>], agreed: &BTreeSet<u64>) -> bool {
    configs.iter().all(|config| config.intersection(agreed).count() * 2 > config.len())
}

#[cfg(test)]
#[path = "read_index_test.rs"]
mod read_index_test;
