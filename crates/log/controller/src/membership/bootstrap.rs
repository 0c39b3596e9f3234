//! From a fresh data directory to a known cluster id: asks the seeds for their cluster, and forms one if
//! this node has to.
//!
//! Every step can be repeated. A node that drew a cluster id and crashed finds it in its identity and
//! continues to invite the other founders. A repeated invitation is accepted again.

use std::net::SocketAddr;
use std::time::Duration;

use futures::future::join_all;
use thalweg_proto::peer::{FormRequest, FormResponse, FoundingMember, IdentifyRequest};
use thalweg_types::{Incarnation, NodeId};
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::{Code, Status};
use tracing::{info, warn};

use super::forming::{Decision, LocalNode, Seed, SeedAnswer, decide};
use super::{Membership, Refused};
use crate::dialer::Dialer;
use crate::identity::{Belonging, Identity, Keeper, Member};
use crate::leaderless::certificate_fault;
use crate::node::Node;

/// Pause between two rounds in which all seeds are asked.
const RETRY: Duration = Duration::from_millis(50);
/// The same pause if the address of a seed leads to another port than a node's peer port. An operator has to correct
/// it, and the other side may log each question.
const OTHER_PORT_RETRY: Duration = Duration::from_secs(5);
/// How long a node whose seeds lead to itself alone waits for others to appear behind the same name.
const SHARED_NAME_WAIT: Duration = Duration::from_secs(10);
/// A seed that does not answer within this time is asked again in the next round.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// Waits until this node knows its cluster, and returns the cluster's id.
pub(crate) async fn wait_for_cluster(node: &Node, membership: &watch::Sender<Membership>) -> Result<String, Refused> {
    let began = Instant::now();
    loop {
        match node.keeper.get().cluster {
            Some(belonging) if belonging.formed => return Ok(belonging.cluster_id),
            Some(belonging) => invite_all(node, membership, &belonging).await?,
            None => {
                let seeds = ask_seeds(node).await;
                let pause = if seeds.iter().any(|seed| seed.is_other_port) { OTHER_PORT_RETRY } else { RETRY };
                match decide(&me(node), &seeds)? {
                    // The id is saved only when that cluster has accepted this node.
                    Decision::Join { cluster_id } => return Ok(cluster_id),
                    Decision::Form { founders }
                        if founders.len() == 1 && has_shared_seed(node) && began.elapsed() < SHARED_NAME_WAIT =>
                    {
                        let reason = "the seeds resolve only to this node; waiting for other nodes to start";
                        wait(&node.keeper, membership, reason.to_owned(), pause).await;
                    }
                    Decision::Form { founders } => begin_forming(node, founders)?,
                    Decision::Wait { reason } => wait(&node.keeper, membership, reason, pause).await,
                }
            }
        }
    }
}

/// Saves the id of the cluster that accepted this node.
pub(crate) fn remember(node: &Node, cluster_id: &str) -> Result<(), Refused> {
    let saved = node.keeper.update(|identity| {
        identity.cluster.get_or_insert_with(|| Belonging {
            cluster_id: cluster_id.to_owned(),
            founders: Vec::new(),
            formed: true,
            controllers: Vec::new(),
        });
    });
    node.name_cluster();
    saved.map_err(|error| Refused(error.to_string()))
}

/// Answers the invitation of a founder. A fresh node accepts; so does a node that accepted the same
/// cluster before.
pub(crate) fn answer_form(node: &Node, request: FormRequest) -> FormResponse {
    let founders: Vec<Member> = request.members.into_iter().map(member).collect();
    let invited = founders.iter().any(|founder| founder.node == node.id());
    let cluster_id = request.cluster_id;
    let accept = |identity: &mut Identity| match &identity.cluster {
        Some(belonging) => belonging.cluster_id == cluster_id,
        None if invited && !cluster_id.is_empty() => {
            let cluster_id = cluster_id.clone();
            identity.cluster = Some(Belonging { cluster_id, founders, formed: true, controllers: Vec::new() });
            true
        }
        None => false,
    };
    let accepted = node.keeper.update(accept).unwrap_or_else(|error| {
        warn!(%error, "cannot accept the invitation to form a cluster");
        false
    });
    let mine = node.keeper.get().cluster.map(|belonging| belonging.cluster_id);
    FormResponse { accepted, cluster_id: mine.unwrap_or_default() }
}

fn me(node: &Node) -> LocalNode {
    LocalNode {
        node: node.id(),
        incarnation: node.keeper.get().incarnation,
        peer_address: node.options.advertised.peer_address.clone(),
        is_seed: is_seed(node),
    }
}

/// Whether this node is among its own seeds.
pub(crate) fn is_seed(node: &Node) -> bool {
    node.options.seeds.contains(&node.options.advertised.peer_address)
}

/// Asks all seeds. A name that several machines share stands for as many seeds.
async fn ask_seeds(node: &Node) -> Vec<Seed> {
    let answers = join_all(node.options.seeds.iter().map(|seed| async move {
        let addresses = node.dialer.resolve(seed).await;
        if addresses.len() <= 1 {
            return vec![ask_in_time(&node.dialer, seed).await];
        }
        let asked = join_all(addresses.iter().map(|address| ask_in_time(&node.dialer, address))).await;
        // Machines may change the addresses behind a shared name, so the nodes' own names for themselves count.
        asked.into_iter().map(Seed::at_its_own_address).collect()
    }));
    answers.await.into_iter().flatten().collect()
}

async fn ask_in_time(dialer: &Dialer, address: &str) -> Seed {
    let asked = tokio::time::timeout(ANSWER_TIMEOUT, ask(dialer, address)).await;
    let (answer, is_other_port, certificate_fault) = match asked {
        Ok(Ok(answer)) => (Some(answer), false, None),
        Ok(Err(status)) => (None, is_of_other_port(&status), certificate_fault(&status)),
        Err(_) => (None, false, None),
    };
    Seed { address: address.to_owned(), answer, is_other_port, certificate_fault }
}

/// Asks the node at a peer address for its id and cluster.
pub(crate) async fn ask(dialer: &Dialer, address: &str) -> Result<SeedAnswer, Status> {
    let mut peer = dialer.peer(address).map_err(|error| Status::invalid_argument(error.to_string()))?;
    let answer = peer.identify(IdentifyRequest {}).await?.into_inner();
    Ok(SeedAnswer {
        node: NodeId(answer.node_id),
        incarnation: Incarnation(answer.incarnation),
        cluster_id: (!answer.cluster_id.is_empty()).then_some(answer.cluster_id),
        peer_address: answer.peer_address,
        is_seed: answer.is_seed,
    })
}

/// Whether this answer comes from a port that does not have the services of nodes. The port for clients refuses the
/// call for its missing credentials, or because it does not know it.
fn is_of_other_port(status: &Status) -> bool {
    matches!(status.code(), Code::Unimplemented | Code::Unauthenticated | Code::PermissionDenied)
}

/// Whether a seed is the name of a service, behind which other nodes may appear soon.
fn has_shared_seed(node: &Node) -> bool {
    let is_shared = |seed: &String| {
        let is_address = seed.parse::<SocketAddr>().is_ok() || seed.starts_with("localhost:");
        *seed != node.options.advertised.peer_address && !is_address
    };
    node.options.seeds.iter().any(is_shared)
}

fn begin_forming(node: &Node, founders: Vec<Member>) -> Result<(), Refused> {
    let cluster_id = node.random.cluster_id();
    let saved = node.keeper.update(|identity| {
        // Another node's invitation may have arrived while this node was asking the seeds.
        identity.cluster.get_or_insert(Belonging { cluster_id, founders, formed: false, controllers: Vec::new() });
    });
    saved.map_err(|error| Refused(error.to_string()))
}

/// Invites all other founders. The cluster is formed once each of them has its id on disk.
async fn invite_all(node: &Node, membership: &watch::Sender<Membership>, belonging: &Belonging) -> Result<(), Refused> {
    for founder in belonging.founders.iter().filter(|founder| founder.node != node.id()) {
        while !invite(&node.dialer, belonging, founder).await? {
            let reason = format!("founding node {} at {} is not responding", founder.node, founder.peer_address);
            wait(&node.keeper, membership, reason, RETRY).await;
        }
    }
    let saved = node.keeper.update(|identity| {
        if let Some(belonging) = &mut identity.cluster {
            belonging.formed = true;
        }
    });
    info!(cluster = belonging.cluster_id, founders = belonging.founders.len(), "formed a cluster");
    saved.map_err(|error| Refused(error.to_string()))
}

/// Returns false if there was no answer.
async fn invite(dialer: &Dialer, belonging: &Belonging, founder: &Member) -> Result<bool, Refused> {
    let Ok(mut peer) = dialer.peer(&founder.peer_address) else { return Ok(false) };
    let members = belonging.founders.iter().map(founding_member).collect();
    let request = FormRequest { cluster_id: belonging.cluster_id.clone(), members };
    let Ok(Ok(answer)) = tokio::time::timeout(ANSWER_TIMEOUT, peer.form(request)).await else { return Ok(false) };
    let answer = answer.into_inner();
    if answer.accepted {
        return Ok(true);
    }
    Err(Refused(format!(
        "node {} at {} refuses to form cluster {} (it belongs to `{}`): configure the same seeds on all nodes, and \
         restart the nodes of the partially formed cluster with empty data directories",
        founder.node, founder.peer_address, belonging.cluster_id, answer.cluster_id
    )))
}

fn founding_member(member: &Member) -> FoundingMember {
    FoundingMember { node_id: member.node.0, peer_address: member.peer_address.clone() }
}

fn member(member: FoundingMember) -> Member {
    Member { node: NodeId(member.node_id), peer_address: member.peer_address }
}

/// Waits until an invitation arrives, for `pause` at most. Logs each new reason once.
async fn wait(keeper: &Keeper, membership: &watch::Sender<Membership>, reason: String, pause: Duration) {
    membership.send_if_modified(|membership| {
        let next = Membership::waiting(reason.as_str());
        let differs = *membership != next;
        if differs {
            info!(%reason, "waiting to join a cluster");
        }
        *membership = next;
        differs
    });
    let mut identity = keeper.watch();
    tokio::select! {
        _ = tokio::time::sleep(pause) => {}
        _ = identity.changed() => {}
    }
}
