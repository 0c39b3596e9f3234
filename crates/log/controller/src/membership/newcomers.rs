//! Connects a node that was down to the nodes that have joined meanwhile, while the controller has no leader.
//!
//! The transport accepts requests only from a node that it can call, and normally the controller's leader tells it the
//! addresses. But a returning voter and a newcomer may be a majority only together, and then there is no leader. The
//! newcomer knows the voter and keeps [asking](super::recovery) it, so its question carries an introduction.
//!
//! Holds: a caller changes no address that this node knows. This node works with it only after comparing its own
//! [`past`] with what the caller remembers, because the [`introduction`] at its start could not ask the caller.

use std::sync::Arc;

use thalweg_proto::peer::{AdoptRequest, IntroduceRequest};
use thalweg_types::{Incarnation, NodeId};

use super::{introduction, past, recovery};
use crate::node::Node;

/// This node's introduction. A node that is not at its registered address may be a copy, and has none.
pub(super) fn own_introduction(node: &Node, cluster_id: &str) -> Option<IntroduceRequest> {
    let is_registered = node.keeper.get().home.as_ref() == Some(&node.options.advertised.peer_address);
    is_registered.then(|| introduction::request(node, cluster_id, introduction::records(node)))
}

/// Connects to the caller if it is a newcomer. If it shows that this node's disk is old, this node restarts fenced instead.
pub(crate) async fn meet(node: Arc<Node>, request: AdoptRequest) {
    let Some((caller, contact)) = request.introduction.zip(request.caller) else { return };
    let address = contact.peer_address;
    let is_due = || is_newcomer(&node, &caller, &address);
    if !is_due() || !introduction::answers_at(&node.dialer, Some(&address), caller.token).await || !is_due() {
        return;
    }
    let runs = node.keeper.get().runs;
    let fenced_blocks = node.fenced_blocks.lock().clone();
    let known = introduction::remembered_by(&caller, node.id());
    match known.and_then(|known| Some((past::missing_before_contact(&runs, &fenced_blocks, &known)?, known))) {
        Some((missing, known)) => introduction::fence_and_restart(&node, missing, known).await,
        None => node.groups.set_peer(NodeId(caller.node_id), address),
    }
}

fn is_newcomer(node: &Node, caller: &IntroduceRequest, address: &str) -> bool {
    let (id, image) = (NodeId(caller.node_id), node.image.borrow().clone());
    let has_address = image.catalog.node(id).is_some()
        || node.keeper.get().members().any(|member| member.node == id)
        || node.groups.peer_channel(id).is_some();
    let contradicts_catalog = recovery::newest_in_memory(node).node(id).is_some_and(|known| {
        known.is_gone() || known.peer_address != address || known.incarnation != Incarnation(caller.incarnation)
    });
    caller.cluster_id == node.keeper.cluster_id()
        && id != node.id()
        && !image.has_controller_quorum()
        && !has_address
        && !contradicts_catalog
        && node.may_call(address)
}
