//! RecoverCluster: asks the nodes what their disks have, and lets the founder found the cluster anew.
//!
//! [`plan`](crate::membership::recovery::plan) decides who continues. The call is refused only while the controller has a
//! leader that a majority confirms, or [may soon elect one](recovery::election). It does not matter how many nodes answer:
//! most of them may be fenced, or from a copy.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use thalweg_catalog::{Catalog, NodeState};
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::peer::{RefoundRequest, RefoundResponse, ShardName, SurveyRequest, SurveyResponse};
use thalweg_proto::v1::{RecoverClusterRequest, RecoverClusterResponse, RecoveryDisk, ShardPlace};
use thalweg_raft::Fence;
use thalweg_types::{GroupId, NodeId};
use tokio::time::{Instant, sleep, timeout};
use tonic::Code;

use super::forward::Forwarder;
use super::wait;
use crate::agent::find::candidates;
use crate::dialer::Dialer;
use crate::membership::recovery;
use crate::membership::recovery::plan::{Disk, Plan, doubts, fence, newer_shards, plan};
use crate::node::Node;

/// How long the controller has to answer before it counts as lost.
const HEALTH_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a node may take to read its log of the catalog.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(10);
/// How long this node waits to follow the founder before it answers. Callers wait for 10 s in all.
const FOLLOW_TIMEOUT: Duration = Duration::from_secs(2);
const FOLLOW_INTERVAL: Duration = Duration::from_millis(100);

pub(super) async fn recover(
    forwarder: &Forwarder,
    request: RecoverClusterRequest,
) -> Result<RecoverClusterResponse, WireError> {
    let node = &forwarder.node;
    let cluster_id = node.keeper.cluster_id();
    if cluster_id.is_empty() {
        return Err(refused("this node does not belong to a cluster yet"));
    }
    if wait::confirmed_by(forwarder, Instant::now() + HEALTH_TIMEOUT).await.is_ok() {
        return Err(refused("the controller has a leader, so there is nothing to recover; see `thalweg admin nodes`"));
    }
    // The catalog only tells where to ask, so an older one will do if this node cannot read its log.
    let catalog = match recovery::newest(node).await {
        Ok((catalog, _)) => catalog,
        Err(_) => Catalog::clone(&node.image.borrow().catalog),
    };
    let left_out: BTreeSet<NodeId> = request.left_out.iter().copied().map(NodeId).collect();
    let disks = survey_all(node, &catalog, &cluster_id, &left_out).await?;
    let Some(plan) = plan(&disks, &left_out) else {
        return Err(refused("no reachable node can restore the catalog: start a node that has a copy of it"));
    };
    if let Some(leader) = plan.members.iter().find(|disk| disk.survey.leads_controller) {
        let (leader, address) = (leader.node(), &leader.address);
        return Err(refused(&format!(
            "node {leader} at {address} leads the controller with a majority, so there is nothing to recover. However, \
             node {} is not following that leader: see `thalweg admin nodes`",
            node.id()
        )));
    }
    check_election(node, &plan, &catalog)?;
    let survivors: BTreeSet<NodeId> = plan.members.iter().map(|disk| disk.node()).collect();
    let confirmed: BTreeSet<NodeId> = request.survivors.iter().copied().map(NodeId).collect();
    if !confirmed.is_empty() && confirmed != survivors {
        return Err(refused(
            "the set of reachable nodes has changed since the recovery plan was shown: run the command again to see \
             the new plan",
        ));
    }
    let (founder, is_confirmed) = (plan.founder.node(), !confirmed.is_empty());
    let order = RefoundRequest {
        cluster_id: cluster_id.clone(),
        survivors: plan.members.iter().map(|disk| disk.survey.clone()).collect(),
        confirmed: is_confirmed,
    };
    let answer = match founder == node.id() {
        true => recovery::form_recovered_cluster(node, order).await,
        false => ask_founder(&node.dialer, &plan.founder.address, order).await?,
    };
    if !answer.refused.is_empty() {
        return Err(refused(&answer.refused));
    }
    if is_confirmed && founder != node.id() && survivors.contains(&node.id()) {
        let _ = timeout(FOLLOW_TIMEOUT, follow_founder(node, &cluster_id)).await.is_ok();
    }
    Ok(response(&plan, &silent(&catalog, &disks), answer))
}

fn check_election(node: &Node, plan: &Plan<'_>, catalog: &Catalog) -> Result<(), WireError> {
    let wait = node.election_watch.lock().wait(&plan.members, catalog.controller_voters(), Instant::now());
    if wait.is_zero() {
        return Ok(());
    }
    Err(refused(&format!(
        "enough nodes are running to elect a leader, and a recovery during that election could split the cluster: if \
         there is still no leader in {} s, run the command again at node {}",
        wait.as_millis().div_ceil(1000),
        node.id()
    )))
}

/// Lets this node leave the old cluster before its caller continues: what it would write there might be lost.
async fn follow_founder(node: &Node, cluster_id: &str) {
    while let Ok(false) = recovery::follow(node, cluster_id).await {
        sleep(FOLLOW_INTERVAL).await;
    }
}

fn refused(why: &str) -> WireError {
    WireError::new(Reason::InUse, why)
}

/// Asks every address at which a node of the cluster may be. Two disks that answer as one node both count.
async fn survey_all(
    node: &Node,
    catalog: &Catalog,
    cluster_id: &str,
    left_out: &BTreeSet<NodeId>,
) -> Result<Vec<Disk>, WireError> {
    let living = catalog.nodes().filter(|known| known.state != NodeState::Removed);
    let mut addresses: BTreeMap<String, Option<NodeId>> =
        candidates(node).into_iter().map(|address| (address, None)).collect();
    addresses.extend(living.map(|known| (known.peer_address.clone(), Some(known.id))));
    let own = node.options.advertised.peer_address.clone();
    addresses.remove(&own);
    let answers = join_all(addresses.keys().map(|address| survey(&node.dialer, address))).await;
    let mut disks = vec![Disk { address: own, survey: recovery::survey(node, SurveyRequest::default()).await }];
    for ((address, known), answer) in addresses.into_iter().zip(answers) {
        let survey = match answer {
            Err(_) if known.is_some_and(|known| left_out.contains(&known)) => continue,
            answer => answer?,
        };
        let is_known = |survey: &SurveyResponse| {
            let same = |disk: &Disk| disk.survey.node_id == survey.node_id && disk.survey.run == survey.run;
            disks.iter().any(same)
        };
        let survey = survey.filter(|survey| survey.cluster_id == cluster_id && !is_known(survey));
        disks.extend(survey.map(|survey| Disk { address, survey }));
    }
    Ok(disks)
}

/// `None` if no node answers at `address`. A node that answers and cannot take part must not be given up.
async fn survey(dialer: &Dialer, address: &str) -> Result<Option<SurveyResponse>, WireError> {
    let Ok(mut peer) = dialer.peer(address) else { return Ok(None) };
    match timeout(SURVEY_TIMEOUT, peer.survey(SurveyRequest::default())).await {
        Ok(Ok(answer)) => Ok(Some(answer.into_inner())),
        Ok(Err(status)) if status.code() == Code::Unimplemented => {
            Err(refused(&format!("the node at {address} runs an earlier version: upgrade it to this version first")))
        }
        Ok(Err(_)) | Err(_) => Ok(None),
    }
}

async fn ask_founder(dialer: &Dialer, address: &str, order: RefoundRequest) -> Result<RefoundResponse, WireError> {
    let unknown = |why: String| WireError::new(Reason::OutcomeUnknown, format!("founding node at {address}: {why}"));
    let mut peer = dialer.peer(address).map_err(|error| unknown(error.to_string()))?;
    match timeout(SURVEY_TIMEOUT, peer.refound(order)).await {
        Ok(Ok(answer)) => Ok(answer.into_inner()),
        Ok(Err(status)) => Err(unknown(status.message().to_owned())),
        Err(_) => Err(unknown(format!("no response within {SURVEY_TIMEOUT:?}"))),
    }
}

/// The nodes of the catalog that do not answer, with their addresses.
fn silent(catalog: &Catalog, disks: &[Disk]) -> BTreeMap<NodeId, String> {
    let living = catalog.nodes().filter(|known| known.state != NodeState::Removed);
    let silent = living.filter(|known| !disks.iter().any(|disk| disk.node() == known.id));
    silent.map(|known| (known.id, known.peer_address.clone())).collect()
}

fn response(plan: &Plan<'_>, silent: &BTreeMap<NodeId, String>, answer: RefoundResponse) -> RecoverClusterResponse {
    let no_answer = |(node, address): (&NodeId, &String)| RecoveryDisk {
        node_id: node.0,
        peer_address: address.clone(),
        left_out_because: "it does not answer".to_owned(),
        ..RecoveryDisk::default()
    };
    let members = plan.members.iter().map(|disk| (*disk, ""));
    let answering = members.chain(plan.left_out.iter().map(|(disk, why)| (*disk, &**why)));
    let mut disks: Vec<RecoveryDisk> = answering.map(|(disk, why)| shown(disk, why, plan)).collect();
    disks.extend(silent.iter().map(no_answer));
    disks.sort_by_key(|disk| disk.node_id);
    RecoverClusterResponse {
        survivors: plan.members.iter().map(|disk| disk.node().0).collect(),
        founder: plan.founder.node().0,
        revision: plan.founder.survey.revision,
        lost_nodes: answer.lost_nodes,
        lost_shards: answer.lost_shards.into_iter().map(place).collect(),
        uncertain_shards: answer.uncertain_shards.into_iter().map(place).collect(),
        disks,
        doubts: doubts(plan, &silent.keys().copied().collect::<Vec<_>>()),
    }
}

fn shown(disk: &Disk, why: &str, plan: &Plan<'_>) -> RecoveryDisk {
    let end = disk.controller();
    RecoveryDisk {
        node_id: disk.survey.node_id,
        peer_address: disk.address.clone(),
        continues: why.is_empty(),
        left_out_because: why.to_owned(),
        answers: true,
        revision: disk.survey.revision,
        controller_term: end.map_or(0, |end| end.term),
        controller_index: end.map_or(0, |end| end.index),
        fence: end.map_or("", |end| fence_text(fence(end))).to_owned(),
        shards: disk.survey.logs.iter().filter(|end| end.group != GroupId::CONTROLLER.0).count() as u32,
        fenced_shards: disk.survey.fenced_shards,
        newer_shards: if why.is_empty() { 0 } else { newer_shards(disk, &plan.members) as u32 },
    }
}

/// Why a replica may not vote, for operators; empty if it may.
fn fence_text(fence: Fence) -> &'static str {
    match fence {
        Fence::None => "",
        Fence::InDoubt => "cannot prove that its log is complete",
        Fence::Gap => "lost acknowledged entries",
    }
}

fn place(name: ShardName) -> ShardPlace {
    ShardPlace { stream_name: name.stream, shard_id: name.shard }
}
