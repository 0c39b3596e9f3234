//! Continues a cluster whose controller cannot elect a leader, at an operator's request: a majority of its nodes is lost
//! for good, or most of its replicas are fenced.
//!
//! ```text
//!   survivors ── Survey ──► which of them belong together, and which logs are the most complete ([`plan`])
//!       │
//!   founder ──── Refound ──► computes the catalog without the lost nodes, saves it, starts again as the
//!       │                    only voter of a new group 0, under a new cluster id
//!       │
//!   any other node of the old cluster ── Adopt ──► a survivor: takes the new id, and continues the groups
//!                                                   of which it has the most complete replica
//!                                                   a lost node: is refused
//! ```
//! A group is continued while it is closed, so each survivor saves what it has to do, and does it when it starts
//! the next time.
//!
//! Holds: the save on the founder decides. Before it, nothing has changed. After it, each survivor learns by itself
//! what to do, however often it or the others are interrupted. The lost nodes have the old cluster id, by which all
//! nodes of the new one refuse them.

pub(crate) mod election;
pub(crate) mod plan;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use thalweg_catalog::{Catalog, EventKind, EventLog, FormerCluster, Losses, Proposed, Survivors};
use thalweg_proto::peer::{
    AdoptRequest, AdoptResponse, FoundingMember, LogEnd, RefoundRequest, RefoundResponse, ShardName, SurveyFence,
    SurveyRequest, SurveyResponse, SurveyRun, SurveyTerm,
};
use thalweg_raft::{Fence, Run};
use thalweg_types::{GroupId, NodeId, ShardId, StreamName};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use super::Refused;
use crate::agent::find::candidates;
use crate::controller_replica::ControllerReplica;
use crate::identity::{Belonging, Identity, Keeper, Member, PendingRecovery};
use crate::machine::CatalogMachine;
use crate::node::Node;

/// A node that does not answer within this time is asked again later.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);
/// More groups than the old cluster can have created without this node. A recovery skips twice as many ids.
const GROUPS_UNKNOWN_MAX: u64 = 1 << 19;
/// So many terms of the controller's log are compared. Each election begins one.
const TERMS_MAX: usize = 256;

/// The newest catalog that this node can restore, with the events of its replica of group 0.
pub(crate) async fn newest(node: &Node) -> Result<(Catalog, EventLog), String> {
    let image = node.image.borrow().catalog.clone();
    if !node.groups.holds(GroupId::CONTROLLER) {
        return Ok((Catalog::clone(&image), EventLog::default()));
    }
    let (catalogs, events) = (watch::Sender::default(), watch::Sender::default());
    let machine = CatalogMachine::new(catalogs.clone(), events.clone());
    let replayed = node.groups.replay(GroupId::CONTROLLER, Box::new(machine)).await;
    replayed.map_err(|error| format!("cannot read the controller's log on node {}: {error}", node.id()))?;
    let (replayed, events) = (catalogs.borrow().clone(), EventLog::clone(&events.borrow()));
    let newest = if image.revision() > replayed.revision() { image } else { replayed };
    Ok((Catalog::clone(&newest), events))
}

/// What this node has of its cluster. A node whose log of the controller cannot be read still has its shards.
pub(crate) async fn survey(node: &Node, request: SurveyRequest) -> SurveyResponse {
    let ends = node.groups.log_ends();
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
    if !request.brief {
        match newest(node).await {
            Ok((catalog, _)) => answer.revision = catalog.revision(),
            Err(why) => answer.unreadable = why,
        }
    }
    answer
}

fn log_end(group: GroupId, end: thalweg_raft::LogEnd) -> LogEnd {
    let fence = match end.fence {
        Fence::None => SurveyFence::Unspecified,
        Fence::InDoubt => SurveyFence::InDoubt,
        Fence::Gap => SurveyFence::Gap,
    };
    LogEnd { group: group.0, term: end.term, index: end.index, fence: fence.into() }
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
    matches!(timeout(ANSWER_TIMEOUT, group.read_barrier()).await, Ok(Ok(_)))
}

/// Forms a new cluster of the survivors, or only says what that would lose.
pub(crate) async fn form_recovered_cluster(node: &Node, request: RefoundRequest) -> RefoundResponse {
    let refused = |refused: String| RefoundResponse { refused, ..RefoundResponse::default() };
    if request.cluster_id != node.keeper.cluster_id() || node.keeper.get().recovery.is_some() {
        return refused(format!("node {} is already taking part in a recovery", node.id()));
    }
    let (catalog, mut events) = match newest(node).await {
        Ok(newest) => newest,
        Err(error) => return refused(error),
    };
    let survivors = survivors(node, &request.survivors);
    let (next, losses) = match catalog.recovered(&survivors) {
        Ok(recovered) => recovered,
        Err(refusal) => return refused(refusal.to_string()),
    };
    let lost_nodes = survivors.lost_nodes(&catalog);
    if request.confirmed {
        let proposed = Proposed { at: survivors.now, caller: None };
        events.write(event(&survivors, &lost_nodes, &losses), proposed);
        let recovery = PendingRecovery {
            cluster_id: survivors.cluster_id,
            controllers: vec![Member { node: node.id(), peer_address: node.options.advertised.peer_address.clone() }],
            groups: next.recovered_on(node.id()),
            catalog: Some(String::from_utf8_lossy(&next.encode_with(&events)).into_owned()),
        };
        warn!(
            node = %node.id(),
            cluster = recovery.cluster_id,
            ?lost_nodes,
            "forming a new cluster without the lost nodes"
        );
        if let Err(error) = save(&node.keeper, recovery) {
            return refused(error.0);
        }
        node.restart.send_replace(true);
    }
    RefoundResponse {
        lost_nodes: lost_nodes.iter().map(|node| node.0).collect(),
        lost_shards: losses.lost.iter().map(shard_name).collect(),
        uncertain_shards: losses.uncertain.iter().map(shard_name).collect(),
        refused: String::new(),
    }
}

fn survivors(node: &Node, surveys: &[SurveyResponse]) -> Survivors {
    Survivors {
        cluster_id: node.random.cluster_id(),
        founder: node.id(),
        nodes: surveys.iter().map(|survey| NodeId(survey.node_id)).collect(),
        holders: holders(surveys),
        fenced: fenced(surveys),
        now: node.now(),
    }
}

/// The nodes that have a replica of each shard, the one with the most complete log first.
fn holders(surveys: &[SurveyResponse]) -> BTreeMap<GroupId, Vec<NodeId>> {
    let mut ends: BTreeMap<GroupId, Vec<_>> = BTreeMap::new();
    for survey in surveys {
        for end in survey.logs.iter().filter(|end| end.group != GroupId::CONTROLLER.0) {
            let order = std::cmp::Reverse(plan::order(Some(end)));
            ends.entry(GroupId(end.group)).or_default().push((order, NodeId(survey.node_id)));
        }
    }
    let sorted = |(group, mut ends): (GroupId, Vec<_>)| {
        ends.sort();
        (group, ends.into_iter().map(|(_, node)| node).collect())
    };
    ends.into_iter().map(sorted).collect()
}

/// The nodes whose replica of a group is fenced.
fn fenced(surveys: &[SurveyResponse]) -> BTreeMap<GroupId, BTreeSet<NodeId>> {
    let mut fenced: BTreeMap<GroupId, BTreeSet<NodeId>> = BTreeMap::new();
    for survey in surveys {
        for end in survey.logs.iter().filter(|end| plan::fence(end) != Fence::None) {
            fenced.entry(GroupId(end.group)).or_default().insert(NodeId(survey.node_id));
        }
    }
    fenced
}

fn event(survivors: &Survivors, lost_nodes: &[NodeId], losses: &Losses) -> EventKind {
    EventKind::ClusterRecovered {
        founder: survivors.founder,
        lost_nodes: lost_nodes.to_vec(),
        shards_lost: losses.lost.len() as u32,
        shards_uncertain: losses.uncertain.len() as u32,
    }
}

fn shard_name((stream, shard): &(StreamName, ShardId)) -> ShardName {
    ShardName { stream: stream.to_string(), shard: shard.to_string() }
}

/// The newer one of the catalog that this node has received and the one that its replica of group 0 has applied.
fn newest_in_memory(node: &Node) -> Arc<Catalog> {
    let (image, applied) = (node.image.borrow().catalog.clone(), node.replica.applied.borrow().clone());
    if image.revision() > applied.revision() { image } else { applied }
}

/// The cluster that had `id` before it was recovered, if that is this node's cluster.
pub(crate) fn former(node: &Node, id: &str) -> Option<FormerCluster> {
    newest_in_memory(node).cluster()?.former.iter().find(|former| former.id == id).cloned()
}

/// Answers a node that may not know that its cluster was recovered.
pub(crate) fn answer(node: &Node, request: &AdoptRequest) -> AdoptResponse {
    let Some(former) = former(node, &request.cluster_id) else { return AdoptResponse::default() };
    let (caller, cluster_id) = (NodeId(request.node_id), node.keeper.cluster_id());
    if former.lost_nodes.contains(&caller) {
        let refused = format!(
            "the cluster was recovered without node {caller}, and continues as {cluster_id}: to add this machine, start \
             it with an unused --node-id and an empty --data-dir"
        );
        return AdoptResponse { recovered: true, refused, ..AdoptResponse::default() };
    }
    let catalog = newest_in_memory(node);
    let voters = catalog.controller_voters().iter();
    let member = |voter: &NodeId| Some(FoundingMember { node_id: voter.0, peer_address: node.peer_address(*voter)? });
    AdoptResponse {
        recovered: true,
        refused: String::new(),
        cluster_id,
        controllers: voters.filter_map(member).collect(),
        groups: catalog.recovered_on(caller).into_iter().map(|group| group.0).collect(),
    }
}

/// Asks the other nodes whether the cluster was recovered, and saves what this node has to do.
async fn ask(node: &Node, cluster_id: &str) -> Result<bool, Refused> {
    let addresses = candidates(node);
    let request = || AdoptRequest { cluster_id: cluster_id.to_owned(), node_id: node.id().0 };
    let mut asked: FuturesUnordered<_> = addresses
        .iter()
        .map(|address| async move {
            let mut peer = node.dialer.peer(address).ok()?;
            Some(timeout(ANSWER_TIMEOUT, peer.adopt(request())).await.ok()?.ok()?.into_inner())
        })
        .collect();
    while let Some(answer) = asked.next().await {
        let Some(answer) = answer.filter(|answer| answer.recovered) else { continue };
        if !answer.refused.is_empty() {
            return Err(Refused(answer.refused));
        }
        let member =
            |member: FoundingMember| Member { node: NodeId(member.node_id), peer_address: member.peer_address };
        let recovery = PendingRecovery {
            cluster_id: answer.cluster_id,
            controllers: answer.controllers.into_iter().map(member).collect(),
            groups: answer.groups.into_iter().map(GroupId).collect(),
            catalog: None,
        };
        save(&node.keeper, recovery)?;
        return Ok(true);
    }
    Ok(false)
}

fn save(keeper: &Keeper, recovery: PendingRecovery) -> Result<(), Refused> {
    let saved = keeper.update(|identity| identity.recovery = Some(recovery));
    saved.map_err(|error| Refused(error.to_string()))
}

/// For a node that finds no leader of the controller: if the cluster was recovered, starts this node again to follow.
pub(crate) async fn follow(node: &Node, cluster_id: &str) -> Result<bool, Refused> {
    let follows = node.keeper.get().cluster.is_some() && ask(node, cluster_id).await?;
    if follows {
        info!(node = %node.id(), "the cluster was recovered; restarting to rejoin it");
        node.restart.send_replace(true);
    }
    Ok(follows)
}

/// Carries out what a recovery has left to this start. A node that was away learns here whether its cluster was
/// recovered: the lost nodes could otherwise elect a leader among themselves.
pub(crate) async fn before_groups_open(node: &Node) -> Result<(), Refused> {
    let identity = node.keeper.get();
    if let (None, Some(belonging)) = (&identity.recovery, &identity.cluster) {
        ask(node, &belonging.cluster_id).await?;
    }
    while let Some(recovery) = node.keeper.get().recovery {
        match carry_out(node, recovery).await {
            Ok(()) => return Ok(()),
            Err(error) => warn!(error, "cannot resume this node's groups yet; trying again"),
        }
        sleep(ANSWER_TIMEOUT).await;
    }
    Ok(())
}

/// Lets the groups that a recovery creates begin without a fence. After a loss, a node takes every group that it does not
/// know for one that it may have lost. It cannot have lost these, because their ids are far above all that the old cluster
/// has given.
async fn trust_new_groups(node: &Node) -> Result<(), String> {
    let (catalog, _) = newest(node).await?;
    if catalog.revision() == 0 {
        return Err("it has no catalog".to_owned());
    }
    let first = GroupId(catalog.next_group().0 + GROUPS_UNKNOWN_MAX);
    node.groups.node_log().fence_unknown_below(first).map_err(|error| error.to_string())
}

async fn carry_out(node: &Node, recovery: PendingRecovery) -> Result<(), String> {
    if let Err(why) = trust_new_groups(node).await {
        info!(why, "new groups stay fenced on this node if it has lost records");
    }
    for group in &recovery.groups {
        node.groups.continue_alone(*group).await.map_err(|error| format!("group {group}: {error}"))?;
    }
    match recovery.catalog {
        Some(catalog) => {
            let machine = CatalogMachine::new(watch::Sender::default(), watch::Sender::default());
            let begun = node.groups.begin_again(GroupId::CONTROLLER, Box::new(machine), catalog.into_bytes().into());
            begun.await.map_err(|error| error.to_string())?;
        }
        // The new controller adds this node to its voters if it needs more.
        None if node.groups.holds(GroupId::CONTROLLER) => {
            node.groups.destroy(GroupId::CONTROLLER).await.map_err(|error| error.to_string())?;
        }
        None => {}
    }
    let (cluster_id, controllers) = (recovery.cluster_id, recovery.controllers);
    let follow = |identity: &mut Identity| {
        let founders = controllers.clone();
        identity.cluster = Some(Belonging { cluster_id, founders, formed: true, controllers });
        identity.recovery = None;
    };
    node.keeper.update(follow).map_err(|error| error.to_string())?;
    node.name_cluster();
    info!(node = %node.id(), groups = recovery.groups.len(), "resuming after cluster recovery");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_replica_with_the_latest_term_comes_first_and_then_the_longest() {
        let survey = |node_id, ends: &[(u64, u64, u64)]| {
            let end = |&(group, term, index)| LogEnd { group, term, index, ..LogEnd::default() };
            let logs = ends.iter().map(end).collect();
            SurveyResponse { node_id, logs, ..SurveyResponse::default() }
        };
        let surveys =
            [survey(1, &[(0, 1, 1), (5, 2, 90), (6, 3, 7)]), survey(2, &[(5, 3, 10)]), survey(3, &[(5, 3, 11)])];
        let order = |nodes: &[u64]| nodes.iter().copied().map(NodeId).collect::<Vec<_>>();
        assert_eq!(holders(&surveys), BTreeMap::from([(GroupId(5), order(&[3, 2, 1])), (GroupId(6), order(&[1]))]));
    }
}
