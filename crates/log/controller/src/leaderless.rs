//! Notices that the controller has no leader, and finds out why.
//!
//! While that lasts, this node asks the voters every [`ASK_INTERVAL`], and logs the [`diagnosis`] once a minute. Nothing
//! of it needs a leader, so every node can tell its operator what is wrong.

pub(crate) mod diagnosis;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use thalweg_catalog::{Catalog, CatalogOperation, Incident, IncidentKind};
use thalweg_proto::peer::SurveyRequest;
use thalweg_types::NodeId;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tonic::{Code, Status};
use tracing::{error, info};

use self::diagnosis::{Diagnosis, Facts, Heard, diagnose};
use crate::ClusterImage;
use crate::dialer::Dialer;
use crate::identity::Keeper;
use crate::membership::recovery;
use crate::membership::recovery::plan::Disk;
use crate::node::Node;
use crate::services::forward::{Forwarder, execute};

/// Time between two looks whether there is a leader.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// A controller without a leader for this long is a problem. Elections take less.
const LEADERLESS_AFTER: Duration = Duration::from_secs(10);
/// Time between two rounds of questions. A node of an earlier version reads its log for each.
const ASK_INTERVAL: Duration = Duration::from_secs(10);
/// Time between two log lines.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// How long the event may take to be recorded.
const RECORD_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a voter has to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
const BRIEF: SurveyRequest = SurveyRequest { brief: true, caller: None };

/// A controller without a leader, as this node sees it.
#[derive(Clone, Debug, Default)]
pub struct Leaderless {
    /// Why there is none.
    pub diagnosis: Diagnosis,
    /// The voters that answer this node, and itself.
    pub(crate) answering: BTreeSet<NodeId>,
    /// The voters that answered when this node noticed it.
    pub(crate) noticed_by: BTreeSet<NodeId>,
    /// The newest catalog that this node can restore.
    pub(crate) catalog: Arc<Catalog>,
}

impl Leaderless {
    /// What this node can show of the cluster without a leader.
    pub(crate) fn image(&self, newest: &ClusterImage) -> ClusterImage {
        let is_newer = self.catalog.revision() > newest.catalog.revision();
        let catalog = if is_newer { self.catalog.clone() } else { newest.catalog.clone() };
        ClusterImage { catalog, connected: self.answering.clone(), controller_leader: None, ..newest.clone() }
    }
}

/// Looks while the node runs.
pub(crate) async fn run(forwarder: Arc<Forwarder>, leaderless: watch::Sender<Option<Arc<Leaderless>>>) {
    let node = &forwarder.node;
    let (mut led_at, mut asked_at, mut logged_at) = (Instant::now(), None::<Instant>, None::<Instant>);
    loop {
        sleep(LOOK_INTERVAL).await;
        if node.image.borrow().has_controller_quorum() || !is_formed(&node.keeper) {
            led_at = Instant::now();
            let ended = leaderless.borrow().clone();
            if let Some(ended) = ended {
                leaderless.send_replace(None);
                tokio::spawn(record(forwarder.clone(), ended, led_at.elapsed()));
                info!("the controller has a leader again");
            }
            (asked_at, logged_at) = (None, None);
            continue;
        }
        if led_at.elapsed() < LEADERLESS_AFTER || asked_at.is_some_and(|at| at.elapsed() < ASK_INTERVAL) {
            continue;
        }
        let found = find_out(node, &leaderless).await;
        asked_at = Some(Instant::now());
        if logged_at.is_none_or(|at| at.elapsed() >= LOG_INTERVAL) {
            logged_at = asked_at;
            error!(why = found.diagnosis.texts.join("; "), "the controller has no leader");
        }
        leaderless.send_replace(Some(Arc::new(found)));
    }
}

fn is_formed(keeper: &Keeper) -> bool {
    keeper.get().cluster.is_some_and(|belonging| belonging.formed)
}

/// Records in the event log that there was no leader. One of the nodes that noticed it does.
async fn record(forwarder: Arc<Forwarder>, ended: Arc<Leaderless>, lasted: Duration) {
    let node = &forwarder.node;
    if ended.noticed_by.first() != Some(&node.id()) {
        return;
    }
    let what = format!("the controller had no leader for {} s", lasted.as_secs());
    let incident = Incident::new(IncidentKind::WithoutLeader, node.id(), &what, &ended.diagnosis.texts.join("; "));
    let deadline = Instant::now() + RECORD_TIMEOUT;
    if let Err(error) = execute(&forwarder, &CatalogOperation::NoteIncident { incident }, deadline).await {
        // While nodes of an earlier version run, there are no such events.
        info!(error = error.message, "cannot record in the event log that the controller had no leader");
    }
}

async fn find_out(node: &Node, leaderless: &watch::Sender<Option<Arc<Leaderless>>>) -> Leaderless {
    let restored = leaderless.borrow().as_ref().map(|known| known.catalog.clone());
    let catalog = match restored {
        Some(catalog) => catalog,
        None => recovery::newest(node).await.catalog,
    };
    let facts = facts(node, &catalog).await;
    let is_heard = |(node, heard): (&NodeId, &Heard)| {
        let is_itself = |disk: &Disk| disk.node() == *node && disk.survey.cluster_id == facts.cluster_id;
        matches!(heard, Heard::Node(disk) if is_itself(disk)).then_some(*node)
    };
    let answering: BTreeSet<NodeId> = facts.heard.iter().filter_map(is_heard).chain([node.id()]).collect();
    let noticed_by = leaderless.borrow().as_ref().map_or_else(|| answering.clone(), |first| first.noticed_by.clone());
    Leaderless { diagnosis: diagnose(&facts), answering, noticed_by, catalog }
}

async fn facts(node: &Node, catalog: &Catalog) -> Facts {
    let own =
        Disk { address: node.options.advertised.peer_address.clone(), survey: recovery::survey(node, BRIEF).await };
    let address = |voter: &NodeId| {
        let stored = || catalog.node(*voter).map(|known| known.peer_address.clone());
        Some((*voter, node.peer_address(*voter).or_else(stored)?))
    };
    let mut voters: BTreeMap<NodeId, String> = catalog.controller_voters().iter().filter_map(address).collect();
    if voters.is_empty() {
        let identity = node.keeper.get();
        voters = identity.members().map(|member| (member.node, member.peer_address.clone())).collect();
    }
    // The other voters call this node at its stored address, so it checks that address too if it has another one.
    if let Some((address, known)) = voters.get_mut(&node.id()).zip(catalog.node(node.id())) {
        address.clone_from(&known.peer_address);
    }
    let others = voters.iter().filter(|(voter, address)| **voter != node.id() || **address != own.address);
    let heard = join_all(others.map(async |(voter, address)| (*voter, ask(&node.dialer, address).await))).await;
    Facts { own, cluster_id: node.keeper.cluster_id(), heard: heard.into_iter().collect(), voters }
}

async fn ask(dialer: &Dialer, address: &str) -> Heard {
    let mut peer = match dialer.peer(address) {
        Ok(peer) => peer,
        Err(error) => return Heard::Nothing(error.to_string()),
    };
    match timeout(ANSWER_TIMEOUT, peer.survey(BRIEF)).await {
        Ok(Ok(answer)) => Heard::Node(Box::new(Disk { address: address.to_owned(), survey: answer.into_inner() })),
        Ok(Err(status)) => {
            certificate_fault(&status).map_or_else(|| Heard::Nothing(cause(&status)), Heard::WrongCertificate)
        }
        Err(_) => Heard::Nothing(format!("no response within {ANSWER_TIMEOUT:?}")),
    }
}

/// Why a call failed because of certificates or TLS; `None` if it failed for another reason.
pub(crate) fn certificate_fault(status: &Status) -> Option<String> {
    let cause = cause(status);
    let is_transport = matches!(status.code(), Code::Unavailable | Code::Unknown | Code::Internal | Code::Cancelled);
    let fault = ["certificate", "TLS", "fatal alert"].iter().any(|part| cause.contains(part));
    let alert = cause.split_once("fatal alert: ").map(|(_, alert)| {
        format!(
            "the other node rejected this node's certificate ({alert}): use a certificate that is signed by the \
             cluster's certificate authority, and valid for both client and server authentication (`tls.certificate`, \
             `tls.key`)"
        )
    });
    (is_transport && fault).then(|| alert.unwrap_or(cause))
}

/// The innermost cause of a failed call.
fn cause(status: &Status) -> String {
    let first: &(dyn std::error::Error + 'static) = status;
    let innermost = std::iter::successors(Some(first), |error| error.source()).last();
    match innermost {
        Some(error) if !std::ptr::addr_eq(error, first) => error.to_string(),
        _ => status.message().to_owned(),
    }
}
