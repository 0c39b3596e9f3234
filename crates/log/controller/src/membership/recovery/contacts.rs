//! Where a node without a controller looks for the other survivors.
//!
//! A node that was down does not know the nodes that joined meanwhile, but they know it and call it. It remembers them, so
//! that a recovery finds all survivors from any of them, and each survivor later finds the recovered cluster.

use std::collections::BTreeSet;

use thalweg_proto::peer::RecoveryContact;
use tracing::warn;

use super::newest_in_memory;
use crate::agent::find::candidates;
use crate::membership::place::Place;
use crate::node::Node;

/// More than can join a cluster while one node is down.
const CONTACTS_MAX: usize = 256;

/// The peer addresses at which other nodes of this node's cluster may be.
pub(crate) fn addresses(node: &Node) -> BTreeSet<String> {
    let catalog = newest_in_memory(node);
    let known = catalog.nodes().filter(|known| !known.is_gone()).map(|known| known.peer_address.clone());
    let mut addresses = candidates(node);
    addresses.extend(known.chain(node.keeper.get().contacts).filter(|address| node.may_call(address)));
    addresses.remove(&node.options.advertised.peer_address);
    addresses
}

/// What other nodes should remember of this one. A node that may be a copy stays unknown to the original cluster.
pub(crate) fn own_contact(node: &Node) -> Option<RecoveryContact> {
    let peer_address = node.options.advertised.peer_address.clone();
    (node.place() != Place::Apart).then(|| RecoveryContact { cluster_id: node.keeper.cluster_id(), peer_address })
}

/// Saves the address of a caller, unless this node knows it or can learn it from the controller.
pub(super) fn remember(node: &Node, caller: Option<&RecoveryContact>) {
    let Some(caller) = caller.filter(|caller| caller.cluster_id == node.keeper.cluster_id()) else { return };
    if node.image.borrow().has_controller_quorum() || addresses(node).contains(&caller.peer_address) {
        return;
    }
    let saved = node.keeper.update(|identity| {
        if identity.contacts.len() < CONTACTS_MAX {
            identity.contacts.insert(caller.peer_address.clone());
        }
    });
    if let Err(error) = saved {
        warn!(%error, address = caller.peer_address, "cannot remember the address of another node");
    }
}
