//! Tells the transport at which addresses this node reaches the others, and its limit for catch-up.
//!
//! It waits for nothing else, so that shards find each other also while the controller's replica cannot be opened.

use std::num::NonZeroU64;
use std::sync::Arc;

use thalweg_catalog::NodeState;
use thalweg_types::NodeId;

use crate::identity::Identity;
use crate::image::ClusterImage;
use crate::node::Node;

/// Follows the identity and the image until the node stops.
pub(crate) async fn follow(node: Arc<Node>) {
    let (mut identity, mut image) = (node.keeper.watch(), node.image.subscribe());
    let mut sightings = node.sightings.subscribe();
    loop {
        // Cloned, because a borrow would keep other tasks from changing them while the transport is told.
        let (saved, newest) = (identity.borrow_and_update().clone(), image.borrow_and_update().clone());
        from_identity(&node, &saved, &newest);
        from_image(&node, &newest);
        node.groups.set_catch_up_limit(newest.catalog.movement().catch_up_bytes_per_s.and_then(NonZeroU64::new));
        tokio::select! {
            changed = identity.changed() => if changed.is_err() { return },
            changed = sightings.changed() => if changed.is_err() { return },
            changed = image.changed() => if changed.is_err() { return },
        }
    }
}

/// The addresses in the identity, for nodes that the catalog does not know yet.
fn from_identity(node: &Node, identity: &Identity, image: &ClusterImage) {
    let known = |id: NodeId| image.catalog.node(id).is_some();
    for member in identity.members() {
        if member.node != node.id() && !known(member.node) && node.may_call(&member.peer_address) {
            let swapped = node.swapped_address(member.node, &member.peer_address);
            node.groups.set_peer(member.node, swapped.as_ref().unwrap_or(&member.peer_address));
        }
    }
}

fn from_image(node: &Node, image: &ClusterImage) {
    for (other, address) in image.peer_addresses().filter(|(other, _)| *other != node.id()) {
        let known = image.catalog.node(other).filter(|known| known.state != NodeState::Removed);
        let swapped = known.and_then(|known| node.swapped_address(other, &known.peer_address));
        match swapped.as_deref().or(address) {
            Some(address) if !node.may_call(address) => {}
            Some(address) => node.groups.set_peer(other, address),
            None => node.groups.remove_peer(other),
        }
    }
}
