//! Holds back the entries for a learner until their leader has committed an entry of its own term.
//!
//! A learner cannot campaign. But it is a voter for a replica whose log ends with the joint membership of a deposed
//! leader. If the next leader reached only the learner and then died, the learner would refuse that replica's shorter
//! log, that replica would refuse the shorter logs of the other voters, and the group would stay without a leader.
//!
//! Holds: a learner gets entries only of terms up to one in which an entry is committed. So each majority of the voters
//! has a replica with an entry of that term or a later one. No commit waits for a learner, so the gate delays none.

use openraft::async_runtime::WatchReceiver;
use openraft::metrics::RaftMetrics;
use openraft::raft::AppendEntriesRequest;
use thalweg_types::NodeId;

use crate::adapter::codec::{LogId, TypeConfig, term_of};
use crate::adapter::network::RaftMetricsCell;
use crate::timing::RPC_TIMEOUT;
use crate::transport::CallError;

/// Waits until `append` may be sent to `target`. Fails if that takes too long; openraft then sends the entries again.
pub(crate) async fn pass(
    metrics: &RaftMetricsCell,
    target: NodeId,
    append: &AppendEntriesRequest<TypeConfig>,
) -> Result<(), CallError> {
    let term = append.vote.leader_id.term;
    let is_of_term = |committed: Option<LogId>| committed.is_some_and(|id| term_of(&id) >= term);
    if append.entries.is_empty() || is_of_term(append.leader_commit) {
        return Ok(());
    }
    let may_pass = |metrics: &RaftMetrics<TypeConfig>| {
        let is_learner = metrics.membership_config.membership().non_write_voter_ids().any(|node| node == target.0);
        !is_learner || is_of_term(metrics.local_committed)
    };
    let metrics = metrics.get().map(|watches| &watches.all);
    let Some(mut metrics) = metrics.filter(|metrics| !may_pass(&metrics.borrow_watched())).cloned() else {
        return Ok(());
    };
    // Boxed, because each stream of appends keeps the memory of its largest step.
    match Box::pin(tokio::time::timeout(RPC_TIMEOUT, metrics.wait_until(may_pass))).await {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(_)) | Err(_) => Err(CallError::NoReply),
    }
}
