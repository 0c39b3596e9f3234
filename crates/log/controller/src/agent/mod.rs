//! The node's connection to the controller. The node joins once after each start, and then stays
//! attached to the leader: it reports the changes of its replicas and receives the changes of the
//! cluster.
//!
//! ```text
//!   find the leader ──► Join (once a start) ──► Attach ═══ reports up, images down ═══► broken
//!        ▲                                                                                │
//!        └──────────────────── pause, at most 100 ms ─────────────────────────────────────┘
//! ```

pub(crate) mod attach;
pub(crate) mod find;
pub(crate) mod foreign_seeds;
pub(crate) mod local;
mod merge;
mod recovery_watch;
mod trust;

use std::sync::Arc;
use std::time::Duration;

use thalweg_catalog::ReplicaReports;
use thalweg_proto::peer::join_response;
use thalweg_types::{Backoff, NodeId};
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::Code;
use tracing::{debug, error, info};

use crate::Problems;
use crate::membership::place::Place;
use crate::membership::{Membership, Refused, bootstrap, join, recovery};
use crate::node::Node;
use attach::Ended;

/// Shortest and longest pause between two attempts.
const PAUSES: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_millis(100));
/// A registration without an answer for this long is tried again.
const JOIN_TIMEOUT: Duration = Duration::from_secs(10);

/// What the connection to the controller needs besides the node.
pub(crate) struct Agent {
    pub(crate) node: Arc<Node>,
    pub(crate) membership: watch::Sender<Membership>,
    /// The state of this node's replicas, which are reported to the leader.
    pub(crate) observations: watch::Receiver<Arc<ReplicaReports>>,
    pub(crate) problems: Problems,
}

/// Joins the cluster and stays attached to its controller for as long as the node runs.
pub(crate) async fn run(agent: Agent) {
    if let Err(Refused(reason)) = belong_and_follow(&agent).await {
        refuse(agent.node.id(), &agent.membership, reason);
    }
}

/// The cluster refuses this node for good.
pub(crate) fn refuse(node: NodeId, membership: &watch::Sender<Membership>, reason: String) {
    error!(node = %node, reason, "this node cannot join its cluster");
    membership.send_replace(Membership::Refused { reason });
}

/// Returns only if the cluster refuses the node for good.
async fn belong_and_follow(agent: &Agent) -> Result<(), Refused> {
    let cluster_id = bootstrap::wait_for_cluster(&agent.node, &agent.membership).await?;
    tokio::select! {
        biased;
        ended = recovery_watch::until_recovered(&agent.node, &cluster_id) => ended?,
        // The leader of a recovered cluster refuses a survivor that has not heard of the recovery yet.
        Err(refused) = follow_leaders(agent, &cluster_id) => if !recovery::follow(&agent.node, &cluster_id).await? {
            return Err(refused);
        },
    }
    // The node restarts to follow the recovered cluster.
    std::future::pending().await
}

async fn follow_leaders(agent: &Agent, cluster_id: &str) -> Result<(), Refused> {
    let Agent { node, membership, .. } = agent;
    let (mut is_joined, mut hint, mut failures) = (false, None, 0_u32);
    let mut avoid: Option<String> = None;
    loop {
        let began = Instant::now();
        let leader = match hint.take() {
            Some(hint) => Some(hint),
            None => find::leader(node, cluster_id, avoid.as_deref()).await,
        };
        match &leader {
            Some(leader) => hint = join_and_follow(agent, leader, cluster_id, &mut is_joined).await?,
            None => {
                let reason = format!("no node of cluster {cluster_id} knows the leader of the controller");
                still_waiting(membership, is_joined, reason);
            }
        }
        avoid = leader;
        failures = if began.elapsed() > Duration::from_secs(1) { 0 } else { failures.saturating_add(1) };
        tokio::time::sleep(PAUSES.pause(failures)).await;
    }
}

/// Joins if the node has not joined yet, and stays attached. Returns the address of the next leader, if
/// it is known.
async fn join_and_follow(
    agent: &Agent,
    leader: &str,
    cluster_id: &str,
    is_joined: &mut bool,
) -> Result<Option<String>, Refused> {
    let node = &agent.node;
    if !*is_joined {
        match join_at(node, &agent.membership, leader, cluster_id).await? {
            Joined::Accepted => *is_joined = true,
            Joined::Elsewhere(address) => return Ok(Some(address)),
            Joined::NotNow => return Ok(None),
        }
    }
    let Ended { elsewhere, why } = attach::follow(agent, leader).await;
    debug!(node = %node.id(), leader, why, "detached from the controller");
    // Other nodes may ask this one for the leader, which it does not know any more.
    node.image.send_if_modified(|image| match image.controller_leader {
        Some(_) => {
            Arc::make_mut(image).controller_leader = None;
            true
        }
        None => false,
    });
    Ok(elsewhere)
}

fn still_waiting(membership: &watch::Sender<Membership>, joined: bool, reason: String) {
    if !joined {
        membership.send_replace(Membership::Waiting { reason });
    }
}

enum Joined {
    Accepted,
    Elsewhere(String),
    NotNow,
}

async fn join_at(
    node: &Node,
    membership: &watch::Sender<Membership>,
    leader: &str,
    cluster_id: &str,
) -> Result<Joined, Refused> {
    let Ok(mut peer) = node.dialer.peer(leader) else { return Ok(Joined::NotNow) };
    let asked = tokio::time::timeout(JOIN_TIMEOUT, peer.join(join::request(node, cluster_id))).await;
    let answer = match asked {
        Ok(Ok(answer)) => answer,
        Ok(Err(status)) if status.code() == Code::FailedPrecondition => {
            still_waiting(membership, false, status.message().to_owned());
            return Ok(Joined::NotNow);
        }
        Ok(Err(_)) | Err(_) => {
            still_waiting(membership, false, format!("no response from the controller at {leader}"));
            return Ok(Joined::NotNow);
        }
    };
    match answer.into_inner().outcome {
        Some(join_response::Outcome::Accepted(_)) => {
            bootstrap::remember(node, cluster_id)?;
            *node.place.lock() = Place::Home;
            info!(node = %node.id(), cluster = cluster_id, "joined");
            Ok(Joined::Accepted)
        }
        Some(join_response::Outcome::Refused(reason)) => Err(Refused(reason)),
        Some(join_response::Outcome::Redirect(address)) => Ok(Joined::Elsewhere(address)),
        None => Ok(Joined::NotNow),
    }
}
