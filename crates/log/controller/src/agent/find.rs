//! Finds the controller's leader.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use thalweg_proto::peer::{IdentifyRequest, IdentifyResponse};
use thalweg_types::NodeId;

use crate::dialer::Dialer;
use crate::membership::place::{self, Place};
use crate::node::Node;

/// A node that does not answer within this time is skipped.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(500);
/// The pause before a node that knows no leader is asked again.
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(50);

/// Returns the peer address of the controller's leader: from this node's own replica of group 0, or else
/// from the first node that knows it.
///
/// Only answers from nodes of `cluster_id` count, because the seeds may have become members of another
/// cluster. An answer that names `avoid` is ignored: the last attempt found no leader at that address.
///
/// The former leader may be silent. Until its time is up, the others are asked again, so that it delays no failover.
pub(crate) async fn leader(node: &Node, cluster_id: &str, avoid: Option<&str>) -> Option<String> {
    let elected = node.replica.elected().and_then(|leader| node.peer_address(leader));
    if let Some(address) = elected.filter(|address| Some(&**address) != avoid) {
        return Some(address);
    }
    let ask_node = async |address, is_first: bool| {
        if !is_first {
            tokio::time::sleep(ASK_AGAIN_AFTER).await;
        }
        (is_first, ask(&node.dialer, address).await)
    };
    let mut answers: FuturesUnordered<_> =
        candidates(node).into_iter().map(|address| ask_node(address, true)).collect();
    let mut unanswered = answers.len();
    while unanswered > 0 {
        let (is_first, answer) = answers.next().await?;
        unanswered -= usize::from(is_first);
        let Some((asked, answer)) = answer.filter(|(_, answer)| answer.cluster_id == cluster_id) else { continue };
        if answer.controller_leader_address.is_empty() || node.place() == Place::Apart {
            update_peer_address(node, asked.clone(), &answer);
        }
        match &*answer.controller_leader_address {
            "" => {}
            named if Some(named) == avoid => {}
            named => return Some(named.to_owned()),
        }
        answers.push(ask_node(asked, false));
    }
    None
}

pub(crate) async fn ask(dialer: &Dialer, address: String) -> Option<(String, IdentifyResponse)> {
    let mut peer = dialer.peer(&address).ok()?;
    let asked = tokio::time::timeout(ANSWER_TIMEOUT, peer.identify(IdentifyRequest {})).await;
    Some((address, asked.ok()?.ok()?.into_inner()))
}

/// The addresses at which other nodes of the cluster may be, without that of this node. A node that starts
/// [apart](Place::Apart) from all of them only has its seeds: it must not meet a cluster of which it may be a copy.
pub(crate) fn candidates(node: &Node) -> BTreeSet<String> {
    let mut addresses = all_addresses(node);
    if node.place() == Place::Apart {
        addresses.retain(|address| node.options.seeds.contains(address));
    }
    addresses
}

/// As [`candidates`], with all addresses that this node's data names.
pub(crate) fn all_addresses(node: &Node) -> BTreeSet<String> {
    let mut addresses: BTreeSet<String> = node.options.seeds.iter().cloned().collect();
    let identity = node.keeper.get();
    addresses.extend(identity.members().map(|member| member.peer_address.clone()));
    addresses.extend(place::home(&identity).map(str::to_owned));
    let image = node.image.borrow().clone();
    addresses.extend(image.catalog.nodes().filter(|known| known.is_alive()).map(|known| known.peer_address.clone()));
    addresses.remove(&node.options.advertised.peer_address);
    addresses
}

/// While there is no leader, stored addresses may be out of date, and the operator's seeds correct them. Passes the seed
/// at which a node answered to the transport.
fn update_peer_address(node: &Node, asked: String, answer: &IdentifyResponse) {
    if answer.node_id != node.id().0 && node.options.seeds.contains(&asked) {
        // Before the two nodes can form a majority, and run jobs.
        if place::has_majority_moved(
            &node.keeper.get(),
            &node.options.seeds,
            (NodeId(answer.node_id), &answer.peer_address),
        ) {
            node.terms.note_move_at_start();
        }
        node.groups.set_peer(NodeId(answer.node_id), asked);
    }
}
