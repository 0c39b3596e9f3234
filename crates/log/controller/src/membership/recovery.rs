//! Continues a cluster whose controller cannot elect a leader, at an operator's request: a majority of its nodes is lost
//! for good, or most of its replicas are fenced.
//!
//! ```text
//!   survivors ── Survey ──► which of them belong together, and which has the newest catalog ([`plan`])
//!       │
//!   founder ──── Refound ──► computes the catalog without the lost nodes, saves it, starts again as the
//!       │                    only voter of a new group 0, under a new cluster id
//!       │
//!   any other node of the old cluster ── Adopt ──► a survivor: starts again under the new id
//!                                                   any other node: is refused, and keeps its data
//! ```
//! The new catalog tells each survivor which shards it [continues](thalweg_catalog::recovery).
//!
//! Holds: the save on the founder decides. Before it, nothing has changed. After it, each survivor learns by itself
//! what to do, however often it or the others are interrupted. The lost nodes have the old cluster id, by which all
//! nodes of the new one refuse them.

mod contacts;
pub(crate) mod election;
mod newest;
pub(crate) mod outcome;
pub(crate) mod plan;
pub(crate) mod survey;

use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use thalweg_catalog::{
    Catalog, Command, EventKind, FormerCluster, NewController, Proposed, RecoveryPlan, Refusal, Shard, ShardLoss,
};
use thalweg_proto::peer::{AdoptRequest, AdoptResponse, FoundingMember, RefoundRequest, RefoundResponse};
use thalweg_proto::v1::RecoverClusterResponse;
use thalweg_types::{GroupId, NodeId};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use super::{Refused, join};
use crate::identity::{Belonging, Identity, Keeper, Member, PendingRecovery};
use crate::machine::CatalogMachine;
use crate::node::Node;
pub(crate) use contacts::{addresses, own_contact};
use newest::Newest;
pub(crate) use newest::newest;
pub(super) use newest::newest_in_memory;
pub(crate) use survey::survey;

/// A node that does not answer within this time is asked again later.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);
/// More groups than the old cluster can have created without this node. A recovery skips twice as many ids.
const GROUPS_UNKNOWN_MAX: u64 = 1 << 19;

/// Forms a new cluster of the survivors, or only says what that would lose.
pub(crate) async fn form_recovered_cluster(node: &Node, request: RefoundRequest) -> RefoundResponse {
    match form(node, request).await {
        Ok(plan) => RefoundResponse { plan: thalweg_proto::encode(&plan).into(), ..RefoundResponse::default() },
        Err(Refused(refused)) => RefoundResponse { refused, ..RefoundResponse::default() },
    }
}

async fn form(node: &Node, request: RefoundRequest) -> Result<RecoverClusterResponse, Refused> {
    let RefoundRequest { cluster_id: former_id, survivors: surveys, confirmed } = request;
    if former_id != node.keeper.cluster_id() || node.keeper.get().recovery.is_some() {
        return Err(Refused(format!("node {} is already taking part in a recovery", node.id())));
    }
    let survivors = survey::survivors(&surveys)?;
    let Newest { catalog, mut events, .. } = newest(node).await;
    let (mut catalog, now) = (Catalog::clone(&catalog), node.now());
    let refused = |refusal: Refusal| Refused(refusal.to_string());
    // Only a survivor that has no copy of the catalog can be missing in the newest one.
    for joined in surveys.into_iter().filter_map(|survey| survey.registration) {
        if catalog.node(NodeId(joined.node_id)).is_none() {
            catalog.apply(&Command::RegisterNode { node: join::registration(joined), now }).map_err(refused)?;
        }
    }
    let new = NewController { former_id, cluster_id: node.random.cluster_id(), founder: node.id(), now };
    let (next, plan) = catalog.recovered(&new, &survivors).map_err(refused)?;
    if confirmed {
        events.write(event(node.id(), &plan), Proposed { at: now, caller: None });
        warn!(
            node = %node.id(),
            cluster = new.cluster_id,
            lost_nodes = ?plan.lost_nodes,
            "forming a new cluster without the lost nodes"
        );
        let recovery = PendingRecovery {
            cluster_id: new.cluster_id,
            controllers: vec![Member { node: node.id(), peer_address: node.options.advertised.peer_address.clone() }],
            groups: Vec::new(),
            catalog: Some(String::from_utf8_lossy(&next.encode_with(&events)).into_owned()),
        };
        save(&node.keeper, recovery)?;
        node.restart.send_replace(true);
    }
    Ok(outcome::of_plan(&catalog, &plan))
}

fn event(founder: NodeId, plan: &RecoveryPlan) -> EventKind {
    EventKind::ClusterRecovered {
        founder,
        lost_nodes: plan.lost_nodes.clone(),
        shards_lost: plan.groups_with(ShardLoss::All).count() as u32,
        shards_uncertain: plan.groups_with(ShardLoss::Recent).count() as u32,
    }
}

/// The cluster that had `id` before it was recovered, if that is this node's cluster.
pub(crate) fn former(node: &Node, id: &str) -> Option<FormerCluster> {
    newest_in_memory(node).cluster()?.former.iter().find(|former| former.id == id).cloned()
}

/// Answers a node that may not know that its cluster was recovered.
pub(crate) fn answer(node: &Node, request: &AdoptRequest) -> AdoptResponse {
    contacts::remember(node, request.caller.as_ref());
    let (caller, cluster_id) = (NodeId(request.node_id), node.keeper.cluster_id());
    let refused = Refusal::NodeExcluded { node: caller }.to_string();
    let excluded = AdoptResponse { recovered: true, refused, node_id: node.id().0, ..AdoptResponse::default() };
    // The caller may have begun a recovery that no other node has heard of, so that the operator ran another one.
    let mut formers = [&request.cluster_id].into_iter().chain(&request.former_ids).filter_map(|id| former(node, id));
    if formers.any(|former| former.lost_nodes.contains(&caller)) {
        return excluded;
    }
    if former(node, &request.cluster_id).is_none() {
        return AdoptResponse::default();
    }
    let catalog = newest_in_memory(node);
    // A node that the recovery has not found would delete the replicas that the catalog does not know.
    if catalog.node(caller).is_none_or(|known| known.is_excluded) {
        return excluded;
    }
    let voters = catalog.controller_voters().iter();
    let member = |voter: &NodeId| Some(FoundingMember { node_id: voter.0, peer_address: node.peer_address(*voter)? });
    let is_continued_at_start = |shard: &&Shard| shard.recovered_on == Some(caller) && shard.recovery_term == 0;
    let continued = catalog.shards().map(|(_, shard)| shard).filter(is_continued_at_start);
    AdoptResponse {
        recovered: true,
        refused: String::new(),
        cluster_id,
        controllers: voters.filter_map(member).collect(),
        groups: continued.map(|shard| shard.group.0).collect(),
        node_id: node.id().0,
    }
}

/// Asks the other nodes whether the cluster was recovered, and saves what this node has to do.
async fn ask(node: &Node, cluster_id: &str) -> Result<bool, Refused> {
    let (addresses, catalog) = (addresses(node), newest_in_memory(node));
    let formers = catalog.cluster().into_iter().flat_map(|cluster| &cluster.former);
    let request = AdoptRequest {
        cluster_id: cluster_id.to_owned(),
        node_id: node.id().0,
        caller: own_contact(node),
        former_ids: formers.map(|former| former.id.clone()).collect(),
        introduction: super::newcomers::own_introduction(node, cluster_id),
    };
    let ask_one = async |address: &str| {
        let mut peer = node.dialer.peer(address).ok()?;
        let answer = timeout(ANSWER_TIMEOUT, peer.adopt(request.clone())).await.ok()?.ok()?.into_inner();
        (answer.recovered && !is_gone(node, answer.node_id, address)).then_some(answer)
    };
    let mut asked = FuturesUnordered::new();
    for address in &addresses {
        asked.push(ask_one(address));
    }
    while let Some(answer) = asked.next().await {
        let Some(answer) = answer else { continue };
        // A node that no cluster has accepted yet has no data, and only has to ask its seeds again.
        if node.keeper.get().cluster.is_none() {
            return Ok(true);
        }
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

/// Whether the other node that responds at `address` is removed or excluded. Its answers do not count, because it may have
/// recovered by itself, and would exclude the real cluster in turn. `responder` is 0 if an earlier version has not named it.
pub(super) fn is_gone(node: &Node, responder: u64, address: &str) -> bool {
    let catalog = newest_in_memory(node);
    let at_address = || catalog.nodes().filter(|known| known.peer_address == address).map(|known| known.is_gone());
    match NodeId(responder) {
        NodeId(0) => at_address().min().unwrap_or(false),
        other => other != node.id() && catalog.node(other).is_some_and(|known| known.is_gone()),
    }
}

fn save(keeper: &Keeper, recovery: PendingRecovery) -> Result<(), Refused> {
    let saved = keeper.update(|identity| identity.recovery = Some(recovery));
    saved.map_err(|error| Refused(error.to_string()))
}

/// If the cluster was recovered, starts this node again to follow.
pub(crate) async fn follow(node: &Node, cluster_id: &str) -> Result<bool, Refused> {
    let follows = ask(node, cluster_id).await?;
    if follows {
        info!(node = %node.id(), "the cluster was recovered; restarting to rejoin it");
        node.restart.send_replace(true);
    }
    Ok(follows)
}

/// Carries out what a recovery has left to this start. A node that was away learns here whether its cluster was
/// recovered: the lost nodes could otherwise elect a leader among themselves, and a founder that has crashed could carry
/// out a recovery that another one has replaced.
pub(crate) async fn before_groups_open(node: &Node) -> Result<(), Refused> {
    let identity = node.keeper.get();
    let is_following = identity.recovery.as_ref().is_some_and(|recovery| recovery.catalog.is_none());
    if let Some(belonging) = identity.cluster.filter(|_| !is_following) {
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
fn trust_new_groups(node: &Node, catalog: &Catalog) -> Result<(), String> {
    if catalog.revision() == 0 {
        return Err("it has no catalog".to_owned());
    }
    let first = GroupId(catalog.next_group().0 + GROUPS_UNKNOWN_MAX);
    node.groups.node_log().fence_unknown_below(first).map_err(|error| error.to_string())
}

async fn carry_out(node: &Node, recovery: PendingRecovery) -> Result<(), String> {
    let Newest { catalog, unreadable, .. } = newest(node).await;
    if let Err(why) = trust_new_groups(node, &catalog) {
        info!(why, "new groups stay fenced on this node if it has lost records");
    }
    for group in &recovery.groups {
        node.groups.continue_alone(*group, 0).await.map_err(|error| format!("group {group}: {error}"))?;
    }
    // The new controller adds this node to its voters if it needs more.
    if (recovery.catalog.is_none() || unreadable.is_some()) && node.groups.holds(GroupId::CONTROLLER) {
        node.groups.destroy(GroupId::CONTROLLER).await.map_err(|error| error.to_string())?;
    }
    if let Some(catalog) = recovery.catalog {
        let machine = CatalogMachine::new(watch::Sender::default(), watch::Sender::default());
        let begun = node.groups.begin_again(GroupId::CONTROLLER, Box::new(machine), catalog.into_bytes().into());
        begun.await.map_err(|error| error.to_string())?;
    }
    let (cluster_id, controllers) = (recovery.cluster_id, recovery.controllers);
    let follow = |identity: &mut Identity| {
        let founders = controllers.clone();
        identity.cluster = Some(Belonging { cluster_id, founders, formed: true, controllers });
        identity.recovery = None;
    };
    node.keeper.update(follow).map_err(|error| error.to_string())?;
    node.name_cluster();
    info!(node = %node.id(), "resuming after cluster recovery");
    Ok(())
}
