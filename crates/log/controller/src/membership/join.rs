//! Registers a node with its cluster each time it starts.

use thalweg_catalog::{Catalog, Command, FeatureLevel, NodeRegistration, NodeState, Refusal};
use thalweg_proto::peer::{JoinRequest, JoinResponse, join_response};
use thalweg_types::{Incarnation, NodeId};
use tonic::Status;

use super::{place, relocation};
use crate::controller_replica::ControllerReplica;
use crate::leader::propose::{Proposer, Unanswered, propose};
use crate::node::Node;

/// The request by which this node registers.
pub(crate) fn request(node: &Node, cluster_id: &str) -> JoinRequest {
    let (me, identity) = (&node.options.advertised, node.keeper.get());
    let home = place::home(&identity).unwrap_or_default().to_owned();
    JoinRequest {
        cluster_id: cluster_id.to_owned(),
        node_id: node.id().0,
        incarnation: identity.incarnation.0,
        peer_address: me.peer_address.clone(),
        public_address: me.public_address.clone(),
        admin_address: me.admin_address.clone(),
        zone: me.zone.clone(),
        feature_level: FeatureLevel::CURRENT.0,
        seeds_name_home: node.options.seeds.contains(&home),
        home,
        token: node.groups.run().nonce,
    }
}

/// Answers another node's request to be registered.
pub(crate) async fn answer(proposer: &Proposer, request: JoinRequest) -> Result<JoinResponse, Status> {
    let node = &proposer.node;
    let mine = node.keeper.cluster_id();
    if mine.is_empty() {
        // The others may still name an address as the leader's at which a new node has started: this one, perhaps even the
        // one that asks.
        return Err(Status::unavailable("this node has not joined a cluster yet"));
    }
    if mine != request.cluster_id {
        return Ok(outcome(join_response::Outcome::Refused(wrong_cluster(&request, node.id(), &mine))));
    }
    let (has, needs) = (FeatureLevel::reported(request.feature_level), node.replica.applied.borrow().feature_level());
    if has < needs {
        return Ok(outcome(join_response::Outcome::Refused(too_old(&request, has, needs))));
    }
    let mut request = request;
    if let Some(elsewhere) = known_elsewhere(&node.replica, &request) {
        match relocation::check(&node.dialer, &elsewhere, &request).await {
            Ok(relocation::Address::New) => {}
            Ok(relocation::Address::Known) => request.peer_address = elsewhere.peer_address,
            Err(relocation::Refusal::Copy(why)) => return Ok(outcome(join_response::Outcome::Refused(why))),
            Err(relocation::Refusal::NotYet(why)) => return Err(Status::failed_precondition(why)),
        }
    }
    let registration = registration(request);
    if is_same_data_directory(&node.replica.applied.borrow(), &registration) {
        proposer.hub.expect(registration.id);
    }
    match propose(proposer, &Command::RegisterNode { node: registration, now: node.now() }).await {
        Ok(answer) => Ok(outcome(match answer.outcome {
            Ok(_) => join_response::Outcome::Accepted(true),
            Err(refusal) => join_response::Outcome::Refused(refused(&refusal)),
        })),
        Err(Unanswered::NotLeader { leader }) => redirect(node, leader),
        Err(error) => Err(Status::unavailable(error.to_string())),
    }
}

pub(crate) fn registration(request: JoinRequest) -> NodeRegistration {
    NodeRegistration {
        id: NodeId(request.node_id),
        incarnation: Incarnation(request.incarnation),
        peer_address: request.peer_address,
        public_address: request.public_address,
        admin_address: request.admin_address,
        zone: request.zone,
    }
}

/// What the catalog has of a node that asks for another address, if this node leads the controller.
fn known_elsewhere(replica: &ControllerReplica, request: &JoinRequest) -> Option<thalweg_catalog::Node> {
    let catalog = replica.led_group().map(|_| replica.applied.borrow().clone())?;
    let known = catalog.node(NodeId(request.node_id))?;
    let is_same = known.incarnation == Incarnation(request.incarnation) && known.state != NodeState::Removed;
    (is_same && known.peer_address != request.peer_address).then(|| known.clone())
}

/// Whether the node is about to attach. A node with the same id and another data directory is refused,
/// however often it asks. It must not reset the time for which the lost node has been absent.
fn is_same_data_directory(catalog: &Catalog, registration: &NodeRegistration) -> bool {
    catalog.node(registration.id).is_none_or(|known| known.incarnation == registration.incarnation)
}

fn redirect(node: &Node, leader: Option<NodeId>) -> Result<JoinResponse, Status> {
    let leader = leader.filter(|leader| *leader != node.id());
    match leader.and_then(|leader| node.peer_address(leader)) {
        Some(address) => Ok(outcome(join_response::Outcome::Redirect(address))),
        None => Err(Status::unavailable("the controller has no leader yet")),
    }
}

fn outcome(outcome: join_response::Outcome) -> JoinResponse {
    JoinResponse { outcome: Some(outcome) }
}

fn refused(refusal: &Refusal) -> String {
    match refusal {
        Refusal::NodeIncarnation { node } => format!(
            "node {node} is registered with another disk: start the new disk with an unused --node-id, and run \
             `thalweg admin remove {node}` if the old disk is lost"
        ),
        other => other.to_string(),
    }
}

fn too_old(request: &JoinRequest, has: FeatureLevel, needs: FeatureLevel) -> String {
    format!(
        "node {} runs a version with feature level {has}, but its cluster uses level {needs}: start it with the same \
         version as the other nodes",
        request.node_id,
    )
}

fn wrong_cluster(request: &JoinRequest, here: NodeId, mine: &str) -> String {
    format!(
        "node {} belongs to cluster {}, but node {here} belongs to {}: start the joining node with seeds from its own \
         cluster, or with an empty data directory to join this cluster",
        request.node_id, request.cluster_id, mine,
    )
}
