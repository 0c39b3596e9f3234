//! What a node reports of its disk for a recovery, and what the reports of all survivors add up to.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use thalweg_catalog::{Catalog, FeatureLevel, LogIntegrity, SurvivingReplica, Survivors};
use thalweg_proto::peer::{
    LogEnd, SurveyFence, SurveyPeer, SurveyRequest, SurveyResponse, SurveyRun, SurveyTerm, Voters,
};
use thalweg_raft::{Fence, Run};
use thalweg_types::{GroupId, NodeId};
use tokio::time::timeout;
use tracing::warn;

use super::{contacts, newest, plan};
use crate::controller_replica::ControllerReplica;
use crate::membership::{Refused, join};
use crate::node::Node;

/// How long a majority has to confirm that this node leads the controller.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(1);
/// So many terms of the controller's log are compared. Each election begins one.
const TERMS_MAX: usize = 256;

/// What this node has of its cluster. A node whose log of the controller cannot be read still has its shards.
pub(crate) async fn survey(node: &Node, request: SurveyRequest) -> SurveyResponse {
    contacts::remember(node, request.caller.as_ref());
    let ends = log_ends(node);
    let shards = ends.iter().filter(|(group, _)| **group != GroupId::CONTROLLER);
    let fenced_shards = shards.filter(|(_, end)| end.fence != Fence::None).count() as u32;
    let is_told = |group: GroupId| !request.brief || group == GroupId::CONTROLLER;
    let history = node.groups.log_history(GroupId::CONTROLLER, TERMS_MAX);
    let mut answer = SurveyResponse {
        node_id: node.id().0,
        cluster_id: node.keeper.cluster_id(),
        logs: ends.into_iter().filter(|(group, _)| is_told(*group)).map(|(group, end)| log_end(group, end)).collect(),
        run: Some(survey_run(node.id(), node.groups.run())),
        known_runs: known_runs(node),
        terms: history.terms.into_iter().map(|(term, first_index)| SurveyTerm { term, first_index }).collect(),
        committed: history.committed,
        leads_controller: leads_with_majority(&node.replica).await,
        fenced_shards,
        ..SurveyResponse::default()
    };
    if request.brief {
        return answer;
    }
    for end in &mut answer.logs {
        add_voters(node, end).await;
    }
    let newest = newest(node).await;
    SurveyResponse {
        revision: newest.catalog.revision(),
        unreadable: newest.unreadable.unwrap_or_default(),
        feature_level: FeatureLevel::CURRENT.0,
        catalogs: newest.versions,
        peers: peers(node, &newest.catalog),
        term_max: node.groups.term_max(),
        registration: Some(join::request(node, &answer.cluster_id)),
        ..answer
    }
}

/// A fence that is due counts as written. Otherwise a recovery would rely on logs that are known to lack entries.
fn log_ends(node: &Node) -> BTreeMap<GroupId, thalweg_raft::LogEnd> {
    // It is read first, because it is cleared after the fence is written.
    let is_fence_due = node.is_disk_old.load(Ordering::SeqCst) || node.keeper.get().due_fence.is_some();
    let mut ends = node.groups.log_ends();
    if is_fence_due {
        ends.values_mut().for_each(|end| end.fence = Fence::Gap);
    }
    ends
}

fn log_end(group: GroupId, end: thalweg_raft::LogEnd) -> LogEnd {
    let fence = match end.fence {
        Fence::None => SurveyFence::Unspecified,
        Fence::InDoubt => SurveyFence::InDoubt,
        Fence::Gap => SurveyFence::Gap,
    };
    LogEnd { group: group.0, term: end.term, index: end.index, fence: fence.into(), ..LogEnd::default() }
}

async fn add_voters(node: &Node, end: &mut LogEnd) {
    let group = GroupId(end.group);
    end.trimmed_index = node.groups.stored_log(group).indexes().start.saturating_sub(1);
    match node.groups.last_voters(group).await {
        Ok(sets) => end.voters = sets.iter().map(|set| Voters { nodes: set.iter().map(|it| it.0).collect() }).collect(),
        Err(error) => warn!(%group, %error, "cannot read the voters of a group from its log"),
    }
}

fn peers(node: &Node, catalog: &Catalog) -> Vec<SurveyPeer> {
    let known = catalog.nodes().map(|known| SurveyPeer {
        node_id: known.id.0,
        peer_address: known.peer_address.clone(),
        is_gone: known.is_gone(),
    });
    let contact = |peer_address| SurveyPeer { peer_address, ..SurveyPeer::default() };
    known.chain(node.keeper.get().contacts.into_iter().map(contact)).collect()
}

fn survey_run(node: NodeId, run: Run) -> SurveyRun {
    SurveyRun { node_id: node.0, starts: run.starts, token: run.nonce }
}

/// The last run of each other node that this one has worked with, now or before its start.
fn known_runs(node: &Node) -> Vec<SurveyRun> {
    let saved = node.keeper.get().peers.into_iter();
    let saved = saved.map(|peer| (peer.node, Run { starts: peer.starts, nonce: peer.token }));
    let mut runs: BTreeMap<NodeId, Run> = saved.collect();
    runs.extend(node.groups.peer_records().into_iter().map(|record| (record.node, record.run)));
    runs.into_iter().map(|(other, run)| survey_run(other, run)).collect()
}

/// Whether this node leads the controller, and a majority confirms it now.
async fn leads_with_majority(replica: &ControllerReplica) -> bool {
    let Some(group) = replica.led_group() else { return false };
    matches!(timeout(CONFIRM_TIMEOUT, group.read_barrier()).await, Ok(Ok(_)))
}

/// Refuses a node of an earlier version, which would delete the replicas that the recovery sets aside.
pub(crate) fn check_version(survey: &SurveyResponse) -> Result<(), Refused> {
    if FeatureLevel::reported(survey.feature_level) >= FeatureLevel::RECOVERY {
        return Ok(());
    }
    Err(Refused(format!(
        "node {} or the node that received the command runs an earlier version: restart all surviving nodes with this \
         version, and run the command again",
        survey.node_id
    )))
}

/// What these nodes have together.
pub(crate) fn survivors<'s>(surveys: impl IntoIterator<Item = &'s SurveyResponse>) -> Result<Survivors, Refused> {
    let (mut survivors, mut logs) = (Survivors::default(), Vec::new());
    for survey in surveys {
        check_version(survey)?;
        let node = NodeId(survey.node_id);
        survivors.nodes.insert(node);
        survivors.term_max = survivors.term_max.max(survey.term_max);
        logs.extend(survey.logs.iter().filter(|end| end.group != GroupId::CONTROLLER.0).map(|end| (node, end)));
    }
    logs.sort_by_key(|(node, end)| (Reverse(plan::order(Some(end))), *node));
    for (node, end) in logs {
        survivors.replicas.entry(GroupId(end.group)).or_default().push(replica(node, end));
    }
    Ok(survivors)
}

fn replica(node: NodeId, end: &LogEnd) -> SurvivingReplica {
    let integrity = match plan::fence(end) {
        Fence::None => LogIntegrity::Intact,
        Fence::InDoubt => LogIntegrity::InDoubt,
        Fence::Gap => LogIntegrity::Gap,
    };
    let voters = end.voters.iter().map(|set| set.nodes.iter().copied().map(NodeId).collect()).collect();
    SurvivingReplica { node, integrity, voters, trimmed_index: end.trimmed_index }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn survey(node_id: u64, ends: &[(u64, u64, u64)]) -> SurveyResponse {
        let logs = ends.iter().map(|&(group, term, index)| LogEnd { group, term, index, ..LogEnd::default() });
        SurveyResponse { node_id, logs: logs.collect(), feature_level: FeatureLevel::RECOVERY.0, ..Default::default() }
    }

    #[test]
    fn the_replica_with_the_latest_term_comes_first_and_then_the_longest() {
        let surveys =
            [survey(1, &[(0, 1, 1), (5, 2, 90), (6, 3, 7)]), survey(2, &[(5, 3, 10)]), survey(3, &[(5, 3, 11)])];
        let nodes = |(group, replicas): (GroupId, Vec<SurvivingReplica>)| {
            (group.0, Vec::from_iter(replicas.iter().map(|replica| replica.node.0)))
        };
        let order = Vec::from_iter(survivors(&surveys).unwrap().replicas.into_iter().map(nodes));
        assert_eq!(order, [(5, vec![3, 2, 1]), (6, vec![1])]);
    }

    #[test]
    fn a_survivor_of_an_earlier_version_has_to_be_upgraded_first() {
        let surveys = [survey(1, &[]), SurveyResponse { feature_level: 0, ..survey(2, &[]) }];
        assert!(survivors(&surveys).unwrap_err().0.starts_with("node 2 "));
    }
}
