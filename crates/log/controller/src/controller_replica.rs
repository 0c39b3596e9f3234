//! This node's replica of group 0, if it has one or should have one by the catalog.
//!
//! A founder opens it as soon as the cluster is formed. Another node opens it when the catalog names it
//! a voter. After a restart every node that had a replica opens it again, also if the catalog does not
//! name it: the catalog says which nodes *should* vote, but until these can be reached, the previous
//! voters still vote, and the group has no majority without them. The replica stays open until the node
//! stops. A removed voter does no harm, because the group ignores it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use thalweg_catalog::{Catalog, EventLog};
use thalweg_raft::{Group, GroupOptions};
use thalweg_types::{GroupId, NodeId};
use tokio::sync::watch;
use tracing::{error, info};

use crate::expected_answers::ExpectedAnswers;
use crate::identity::{Identity, Member};
use crate::machine::CatalogMachine;
use crate::node::Node;
use crate::{Problems, Topic};

/// Pause before the next attempt to open the replica.
const RETRY: Duration = Duration::from_secs(1);

/// This node's replica of group 0, and what it has applied.
#[derive(Default)]
pub(crate) struct ControllerReplica {
    /// The group, if this node has a replica.
    pub(crate) group: watch::Sender<Option<Group>>,
    /// The catalog as the replica has applied it.
    pub(crate) applied: watch::Sender<Arc<Catalog>>,
    /// The commands whose answers callers on this node wait for.
    pub(crate) expected: Arc<ExpectedAnswers>,
    /// The log of events as the replica has applied it.
    pub(crate) events: watch::Sender<Arc<EventLog>>,
}

impl ControllerReplica {
    /// The controller's leader according to this node's own replica of group 0.
    pub(crate) fn elected(&self) -> Option<NodeId> {
        let group = self.group.borrow().clone()?;
        group.status().borrow().leader
    }

    /// Whether this node leads the controller and may act on the catalog it has applied.
    pub(crate) fn leads(&self) -> bool {
        self.led_group().is_some()
    }

    /// The group, if this node leads it.
    pub(crate) fn led_group(&self) -> Option<Group> {
        let group = self.group.borrow().clone()?;
        let leading = group.status().borrow().leading;
        leading.then_some(group)
    }
}

/// Opens the replica when there should be one, and keeps the voters in the identity up to date.
pub(crate) async fn run(node: Arc<Node>, problems: Problems) {
    let mut identity = node.keeper.watch();
    let mut image = node.image.subscribe();
    loop {
        save_addresses(&node, &problems);
        let saved = identity.borrow_and_update().clone();
        let is_open = node.replica.group.borrow().is_some();
        if !is_open && should_open(&node, &saved) {
            open(&node).await;
        }
        tokio::select! {
            changed = identity.changed() => if changed.is_err() { return },
            changed = image.changed() => if changed.is_err() { return },
        }
        node.name_cluster();
    }
}

fn should_open(node: &Node, identity: &Identity) -> bool {
    let named = node.image.borrow().catalog.controller_voters().contains(&node.id());
    may_vote(node.id(), identity, named || node.groups.holds(GroupId::CONTROLLER))
}

/// Whether this node may be a voter: it is `known` to be one, or it was among the voters that it last knew.
fn may_vote(me: NodeId, identity: &Identity, known: bool) -> bool {
    let is_formed = identity.cluster.as_ref().is_some_and(|belonging| belonging.formed);
    is_formed && (known || identity.members().any(|member| member.node == me))
}

async fn open(node: &Arc<Node>) {
    let founders = node.keeper.get().cluster.map(|belonging| belonging.founders).unwrap_or_default();
    loop {
        let initial_members = founders.iter().map(|founder| founder.node).collect();
        let options = GroupOptions { initial_members, preferred_leader: None, sync: true };
        let machine = CatalogMachine::new(node.replica.applied.clone(), node.replica.events.clone())
            .telling(node.replica.expected.clone());
        match node.groups.open(GroupId::CONTROLLER, options, Box::new(machine)).await {
            Ok(group) => {
                info!(node = %node.id(), "opened this node's replica of the controller");
                node.replica.group.send_replace(Some(group));
                return;
            }
            Err(error) => error!(%error, "cannot open the controller's group; trying again"),
        }
        tokio::time::sleep(RETRY).await;
    }
}

/// Saves the voters that the newest image names, and the address that the cluster has for this node.
fn save_addresses(node: &Node, problems: &Problems) {
    let image = node.image.borrow().clone();
    let home = image.catalog.node(node.id()).map(|known| known.peer_address.clone());
    note_address(&node.options.advertised.peer_address, problems, home.as_deref());
    let voters: BTreeSet<NodeId> = image.catalog.controller_voters().iter().copied().collect();
    let addressed = voters.iter().filter_map(|voter| image.catalog.node(*voter));
    let controllers: Vec<Member> =
        addressed.map(|voter| Member { node: voter.id, peer_address: voter.peer_address.clone() }).collect();
    if controllers.len() < voters.len() || controllers.is_empty() {
        return;
    }
    let saved = node.keeper.update(|identity| {
        identity.home = home;
        if image.has_controller_quorum() {
            identity.contacts.clear();
        }
        if let Some(belonging) = &mut identity.cluster {
            belonging.controllers = controllers;
        }
    });
    if let Err(error) = saved {
        error!(%error, "cannot save the addresses of the cluster");
    }
}

/// Tells operators if the cluster reaches this node at another address than the one that this node gives.
fn note_address(given: &str, problems: &Problems, home: Option<&str>) {
    let problem = home.filter(|home| *home != given).map(|home| {
        format!("other nodes cannot reach this node at {given}, and are still using {home}: correct `advertise_peer`")
    });
    problems.set(Topic::Address, problem);
}
