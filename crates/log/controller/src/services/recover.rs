//! RecoverCluster: asks the nodes what their disks have, and continues whatever cannot elect a leader.
//!
//! While the controller has a leader, one command recovers the shards. Otherwise [`plan`](recovery::plan) decides who
//! continues, and the founder forms the cluster again, unless the nodes [may soon elect a leader](recovery::election). It
//! does not matter how many nodes answer: most of them may be fenced, or from a copy.

mod discovery;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use thalweg_catalog::{Catalog, CatalogOperation, FeatureLevel, NodeState, RecoveryChange, Utc};
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::peer::{RefoundRequest, RefoundResponse};
use thalweg_proto::v1::{DiscardSetAsideResponse, RecoverClusterRequest, RecoverClusterResponse};
use thalweg_types::{NodeId, UnixMillis};
use tokio::time::{Instant, sleep, timeout};

use super::forward::Mutator;
use super::wait;
use crate::dialer::Dialer;
use crate::membership::Refused;
use crate::membership::recovery::plan::{Plan, plan};
use crate::membership::recovery::{self, outcome, survey};
use crate::node::Node;

/// How long the controller has to answer before it counts as lost.
const HEALTH_TIMEOUT: Duration = Duration::from_secs(5);
/// How long the founder may take to read its log of the catalog, and to save the new one.
const FOUNDER_TIMEOUT: Duration = Duration::from_secs(60);
/// How long this node waits to follow the founder before it answers.
const FOLLOW_TIMEOUT: Duration = Duration::from_secs(2);
const FOLLOW_INTERVAL: Duration = Duration::from_millis(100);

const NO_CATALOG: &str = "no responding node has a copy of the catalog: start a node that was a voter of the controller, or \
                          that has run this version with a leader. If there is none, stop the nodes, and save their records \
                          with `thalweg admin extract`. Do not recover with an earlier version, which would delete them";
const PLAN_CHANGED: &str = "the set of reachable nodes has changed since the recovery plan was shown, or what they would \
                            lose has: run the command again to see the new plan";

pub(super) async fn recover(
    mutator: &Mutator,
    request: RecoverClusterRequest,
) -> Result<RecoverClusterResponse, WireError> {
    let node = &mutator.node;
    let cluster_id = node.keeper.cluster_id();
    if cluster_id.is_empty() {
        return Err(refused(
            "this node does not belong to a cluster yet: send the command to a node that has its data",
        ));
    }
    let current = wait::confirmed_by(&mutator.forwarder, Instant::now() + HEALTH_TIMEOUT).await.ok();
    // A second recovery would split the survivors of the first.
    if current.is_none() && recovery::follow(node, &cluster_id).await.map_err(refusal)? {
        return Err(refused("the cluster has been recovered already, and this node is restarting to rejoin it"));
    }
    let left_out: BTreeSet<NodeId> = request.left_out.iter().copied().map(NodeId).collect();
    let disks = discovery::survey_all(node, &cluster_id, &left_out).await?;
    // Without this check, the nodes of an earlier version would seem to have no catalog.
    let mut included = disks.iter().filter(|disk| !left_out.contains(&disk.node()));
    included.try_for_each(|disk| survey::check_version(&disk.survey)).map_err(refusal)?;
    let plan = plan(&disks, &left_out).ok_or_else(|| refused(NO_CATALOG))?;
    let confirmed: BTreeSet<NodeId> = request.survivors.iter().copied().map(NodeId).collect();
    let is_confirmed = !confirmed.is_empty();
    if is_confirmed && confirmed != plan.members.iter().map(|disk| disk.node()).collect() {
        return Err(refused(PLAN_CHANGED));
    }
    let run = async |is_confirmed| match &current {
        Some(catalog) => recover_shards(mutator, catalog, &plan, is_confirmed).await,
        None => recover_controller(node, cluster_id.clone(), &plan, is_confirmed).await,
    };
    if let Some(shown) = &request.confirmed
        && *shown != outcome::summary(&run(false).await?)
    {
        return Err(refused(PLAN_CHANGED));
    }
    let of_plan = run(is_confirmed).await?;
    Ok(outcome::with_disks(of_plan, &plan))
}

async fn recover_shards(
    mutator: &Mutator,
    catalog: &Catalog,
    disks: &Plan<'_>,
    is_confirmed: bool,
) -> Result<RecoverClusterResponse, WireError> {
    let image = mutator.node.image.borrow().clone();
    let survivors = survey::survivors(disks.members.iter().map(|disk| &disk.survey)).map_err(refusal)?;
    let plan = catalog.plan_shard_recovery(&survivors);
    if plan.shards.is_empty() {
        return Err(refused(
            "the controller has a leader, and every shard has the replicas to elect one, so there is nothing to \
             recover; see `thalweg status`",
        ));
    }
    // Such a node may still be accepting records.
    if let Some(running) = plan.lost_nodes.iter().find(|node| image.connected.contains(node)) {
        return Err(refused(&format!(
            "node {running} is connected to the controller, so it cannot be excluded: stop it, or run the command again \
             without --leave-out"
        )));
    }
    let founder = image.controller_leader.map_or(0, |leader| leader.0);
    let response = RecoverClusterResponse { founder, controller_survives: true, ..outcome::of_plan(catalog, &plan) };
    if is_confirmed {
        let deadline = mutator.deadline();
        if catalog.feature_level() < FeatureLevel::RECOVERY {
            mutator.mutate(CatalogOperation::RaiseFeatureLevel { to: FeatureLevel::RECOVERY }, deadline).await?;
        }
        mutator.mutate(CatalogOperation::ChangeRecovery { change: RecoveryChange::Recover(plan) }, deadline).await?;
    }
    Ok(response)
}

async fn recover_controller(
    node: &Node,
    cluster_id: String,
    plan: &Plan<'_>,
    is_confirmed: bool,
) -> Result<RecoverClusterResponse, WireError> {
    if let Some(leader) = plan.members.iter().find(|disk| disk.survey.leads_controller) {
        let (leader, address) = (leader.node(), &leader.address);
        return Err(refused(&format!(
            "node {leader} at {address} leads the controller with a majority, so there is nothing to recover. However, \
             node {} is not following that leader: see `thalweg admin nodes`",
            node.id()
        )));
    }
    check_election(node, plan)?;
    let founder = plan.founder.node();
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
    if is_confirmed && founder != node.id() && plan.members.iter().any(|disk| disk.node() == node.id()) {
        let _ = timeout(FOLLOW_TIMEOUT, follow_founder(node, &cluster_id)).await.is_ok();
    }
    Ok(RecoverClusterResponse { founder: founder.0, ..thalweg_proto::decode(&answer.plan)? })
}

fn check_election(node: &Node, plan: &Plan<'_>) -> Result<(), WireError> {
    let wait = node.election_watch.lock().wait(&plan.members, Instant::now());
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

async fn ask_founder(dialer: &Dialer, address: &str, order: RefoundRequest) -> Result<RefoundResponse, WireError> {
    let unknown = |why: String| WireError::new(Reason::OutcomeUnknown, format!("founding node at {address}: {why}"));
    let mut peer = dialer.peer(address).map_err(|error| unknown(error.to_string()))?;
    match timeout(FOUNDER_TIMEOUT, peer.refound(order)).await {
        Ok(Ok(answer)) => Ok(answer.into_inner()),
        Ok(Err(status)) => Err(unknown(status.message().to_owned())),
        Err(_) => Err(unknown(format!("no response within {FOUNDER_TIMEOUT:?}"))),
    }
}

fn refused(why: &str) -> WireError {
    WireError::new(Reason::InUse, why)
}

fn refusal(Refused(why): Refused) -> WireError {
    refused(&why)
}

pub(super) async fn discard_set_aside(mutator: &Mutator) -> Result<DiscardSetAsideResponse, WireError> {
    let deadline = mutator.deadline();
    let catalog = wait::confirmed_by(&mutator.forwarder, deadline).await?;
    let discarded = Vec::from_iter(catalog.set_aside().map(outcome::set_aside));
    if !discarded.is_empty() {
        mutator.mutate(CatalogOperation::ChangeRecovery { change: RecoveryChange::DiscardSetAside }, deadline).await?;
    }
    Ok(DiscardSetAsideResponse { discarded })
}

/// Reminds operators of the replicas that are set aside.
pub(super) fn set_aside_warning(catalog: &Catalog) -> Option<String> {
    let mut counts = BTreeMap::<NodeId, u32>::new();
    catalog.set_aside().for_each(|replica| *counts.entry(replica.node).or_default() += 1);
    let counts = Vec::from_iter(counts.iter().map(|(node, count)| format!("{count} on node {node}")));
    (!counts.is_empty()).then(|| {
        format!(
            "a recovery has set replicas aside ({}), and no stream has their records. Save those with `thalweg admin \
             extract`, and then run `thalweg admin discard-set-aside`",
            counts.join(", ")
        )
    })
}

/// Reminds operators that the expiry will resume.
pub(super) fn paused_expiry_warning(catalog: &Catalog, now: UnixMillis) -> Option<String> {
    let until = catalog.streams().filter_map(|stream| stream.expiry_paused_until(now)).min()?;
    Some(format!(
        "a recovery has paused expiry and size limits until {}. Before then, raise any retention or size limit whose \
         increase the recovery has lost",
        Utc(until)
    ))
}

/// What is left to do for a node that a recovery has excluded; `None` once it is removed.
pub(super) fn exclusion_notice(node: &thalweg_catalog::Node) -> Option<String> {
    (node.is_excluded && node.state != NodeState::Removed).then(|| {
        format!(
            "a recovery has excluded it, so it cannot return. Add nodes if too few are left for the replicas of your \
             streams, and then run `thalweg admin remove {}`",
            node.id
        )
    })
}
