//! Whether a node may take another address. The controller's leader decides before it changes the catalog.
//!
//! All nodes look for a node at the address that the catalog has for it, so a process that changes that address becomes
//! the node. A copy of a node that is down for maintenance has everything that its original has, except the address.
//!
//! Holds: no process takes the place of a node that still answers at its address. While that address may only be silent
//! for a while, the node must have been told that it has moved: its seeds do not name the old address any more.

use std::time::Duration;

use thalweg_catalog::{Node as KnownNode, NodeState};
use thalweg_proto::peer::{IdentifyRequest, JoinRequest};
use tokio::time::timeout;

use crate::dialer::Dialer;

/// An address that does not answer within this time leads to no node.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// What answers at an address.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Answer {
    Nothing,
    /// The process that asks to be registered.
    Caller,
    /// Another process with the same node id and cluster.
    SameNode,
    /// Another node of the same cluster.
    Peer(u64),
    /// A node of another cluster, or of none.
    OtherNode(u64),
}

/// The address that the catalog has afterwards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Address {
    New,
    /// The new one leads elsewhere, and the known one leads to the node.
    Known,
}

/// Why a node does not get its new address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// It is a copy of a running node.
    Copy(String),
    /// The reason may pass, or an operator can correct it.
    NotYet(String),
}

struct Facts<'a> {
    known: &'a KnownNode,
    request: &'a JoinRequest,
    at_known: Answer,
    at_new: Answer,
}

/// Checks a node that registers at another address than the catalog has.
pub(crate) async fn check(dialer: &Dialer, known: &KnownNode, request: &JoinRequest) -> Result<Address, Refusal> {
    let (at_known, at_new) =
        tokio::join!(ask(dialer, &known.peer_address, request), ask(dialer, &request.peer_address, request));
    judge(&Facts { known, request, at_known, at_new })
}

async fn ask(dialer: &Dialer, address: &str, request: &JoinRequest) -> Answer {
    let Ok(mut peer) = dialer.peer(address) else { return Answer::Nothing };
    let Ok(Ok(answer)) = timeout(ANSWER_TIMEOUT, peer.identify(IdentifyRequest {})).await else {
        return Answer::Nothing;
    };
    let answer = answer.into_inner();
    if answer.cluster_id != request.cluster_id {
        return Answer::OtherNode(answer.node_id);
    }
    if answer.node_id != request.node_id {
        return Answer::Peer(answer.node_id);
    }
    // Versions without runs name only their own address.
    let is_caller = match answer.token {
        0 => answer.incarnation == request.incarnation && answer.peer_address == request.peer_address,
        token => token == request.token,
    };
    if is_caller { Answer::Caller } else { Answer::SameNode }
}

fn judge(facts: &Facts<'_>) -> Result<Address, Refusal> {
    let Facts { known, request, at_known, at_new } = facts;
    let (id, from, to) = (known.id, &known.peer_address, &request.peer_address);
    let is_gone = matches!(known.state, NodeState::Dead { .. });
    let not_yet = |why: String| Err(Refusal::NotYet(why));
    match at_new {
        Answer::Caller => {}
        _ if *at_known == Answer::Caller => return Ok(Address::Known),
        Answer::Nothing | Answer::SameNode => {
            return not_yet(format!("node {id} advertises {to}, but does not respond at that address"));
        }
        Answer::Peer(other) | Answer::OtherNode(other) => {
            return not_yet(format!("node {id} advertises {to}, but node {other} responds at that address"));
        }
    }
    if *at_known == Answer::Caller || is_gone && *at_known != Answer::SameNode {
        return Ok(Address::New);
    }
    if *at_known == Answer::SameNode {
        return Err(Refusal::Copy(format!(
            "node {id} is running at {from}, and this process at {to} is running from a copy of its data: to replace \
             the other process, stop it first; otherwise, start this node with an empty data directory and an unused \
             node id"
        )));
    }
    let moved_on = "the new address is accepted once the registered address has been unreachable for `node_dead_after`";
    if !request.home.is_empty() && request.home != *from {
        return not_yet(format!(
            "node {id} has been registered at {from} since it moved from {}, so its newest data is at {from}; \
             {moved_on}",
            request.home
        ));
    }
    // The node cannot return to an address that another one has taken, as after a swap of two volumes.
    if matches!(at_known, Answer::Peer(_)) {
        return Ok(Address::New);
    }
    // Versions that do not tell their home do not tell their seeds either.
    if request.home.is_empty() || request.seeds_name_home {
        return not_yet(format!(
            "node {id} is registered at {from}, which is not responding: to move the node to {to} immediately, remove \
             {from} from its `seeds` and restart it; otherwise {moved_on}"
        ));
    }
    Ok(Address::New)
}

#[cfg(test)]
mod tests {
    use thalweg_catalog::{Catalog, Command, NodeRegistration};
    use thalweg_types::{Incarnation, NodeId, UnixMillis};

    use super::*;

    fn known(state: NodeState) -> KnownNode {
        let mut catalog = Catalog::new();
        let node =
            NodeRegistration { peer_address: "old".to_owned(), ..NodeRegistration::new(NodeId(3), Incarnation(3)) };
        catalog.apply(&Command::RegisterNode { node, now: UnixMillis(1) }).unwrap();
        KnownNode { state, ..catalog.node(NodeId(3)).unwrap().clone() }
    }

    #[test]
    fn a_node_gets_another_address_only_if_nothing_else_can_be_that_node() {
        use Answer::{Caller, Nothing, OtherNode, Peer, SameNode};
        let (active, dead) = (NodeState::Active, NodeState::Dead { since: UnixMillis(1), draining: false });
        // Its home, whether its seeds name it, the state of the node, and what answers at the old and the new address.
        let cases = [
            ("old", false, active, Nothing, Caller, "", "moved, and its seeds were changed"),
            ("old", true, active, Nothing, Caller, "remove old from its `seeds`", "perhaps a copy during maintenance"),
            ("old", true, dead, Nothing, Caller, "", "moved, and the old address is silent for long"),
            ("old", false, active, SameNode, Caller, "is running at old", "a copy beside its original"),
            ("old", true, dead, SameNode, Caller, "is running at old", "a copy of a node that has just returned"),
            ("old", true, active, Caller, Caller, "", "both names lead to the node"),
            ("old", false, active, OtherNode(2), Caller, "", "another node has the old address now"),
            (
                "old",
                false,
                active,
                Nothing,
                Nothing,
                "does not respond at that address",
                "an address that leads nowhere",
            ),
            (
                "old",
                false,
                active,
                Nothing,
                OtherNode(2),
                "node 2 responds at that address",
                "an address of another node",
            ),
            ("old", true, active, Caller, OtherNode(2), "keeps", "an address that was mistyped"),
            ("old", true, active, Peer(2), Caller, "", "two volumes are swapped"),
            ("older", false, active, Nothing, Caller, "since it moved from older", "data from before another move"),
            ("", false, active, Nothing, Caller, "remove old from its `seeds`", "an earlier version"),
            ("", false, dead, Nothing, Caller, "", "an earlier version, after a while"),
        ];
        for (home, seeds_name_home, state, at_known, at_new, expected, case) in cases {
            let (peer_address, home) = ("new".to_owned(), home.to_owned());
            let request = JoinRequest { node_id: 3, peer_address, home, seeds_name_home, ..JoinRequest::default() };
            let judged = judge(&Facts { known: &known(state), request: &request, at_known, at_new });
            let why = match &judged {
                Ok(Address::New) => "",
                Ok(Address::Known) => "keeps",
                Err(Refusal::Copy(why) | Refusal::NotYet(why)) => why,
            };
            assert!(why.contains(expected) && why.is_empty() == expected.is_empty(), "{case}: {judged:?}");
        }
    }
}
