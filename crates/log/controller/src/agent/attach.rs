//! One Attach stream, from its first report until it ends.

use std::sync::Arc;
use std::time::Duration;

use thalweg_catalog::{ClientDemands, FeatureLevel, KeyLines, NodeKeyFiles, NodeState, Refusal, ReplicaReports};
use thalweg_proto::errors::{META_LEADER_ADDRESS, WireError};
use thalweg_proto::peer::{CatalogUpdate, OutgoingSettings, Report};
use thalweg_types::NodeId;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};
use tracing::warn;

use super::Agent;
use super::merge::{merge, read};
use super::trust::Trust;
use crate::membership::Membership;
use crate::node::Node;
use crate::usage::{Usage, UsageReports};
use crate::{ClusterImage, Moves, Problems, job_terms, key_reports, report};

/// Changes within this time are sent in one report.
const SPACING: Duration = Duration::from_millis(5);
/// Longest time between two reports.
const KEEPALIVE: Duration = Duration::from_secs(1);
/// A leader that does not answer an Attach within this time is skipped.
const ATTACH_TIMEOUT: Duration = Duration::from_secs(3);
/// Most reports in flight.
const REPORTS_QUEUED_MAX: usize = 4;

/// Why an attachment ended.
pub(crate) struct Ended {
    /// The address of the current leader, if the other node knew it.
    pub(crate) elsewhere: Option<String>,
    pub(crate) why: String,
}

impl From<Status> for Ended {
    fn from(status: Status) -> Ended {
        let mut error = WireError::from_status(&status);
        let elsewhere = error.metadata.remove(META_LEADER_ADDRESS).filter(|address| !address.is_empty());
        Ended { elsewhere, why: error.message }
    }
}

/// Stays attached to the leader at `address` until it loses the leadership or the connection breaks.
pub(crate) async fn follow(agent: &Agent, address: &str) -> Ended {
    let node = &agent.node;
    let mut peer = match node.dialer.peer(address) {
        Ok(peer) => peer,
        Err(error) => return Ended { elsewhere: None, why: error.to_string() },
    };
    let (sender, reports) = mpsc::channel(REPORTS_QUEUED_MAX);
    let trust = watch::Sender::new(Trust::default());
    let mut reporter = Reporter::new(agent, trust.subscribe());
    // The channel is empty, so the first report fits.
    let _ = sender.try_send(reporter.next_report());
    let attached = tokio::time::timeout(ATTACH_TIMEOUT, peer.attach(ReceiverStream::new(reports))).await;
    let updates = match attached {
        Ok(Ok(updates)) => updates.into_inner(),
        Ok(Err(status)) => return status.into(),
        Err(_) => return Ended { elsewhere: None, why: format!("no response within {ATTACH_TIMEOUT:?}") },
    };
    tokio::select! {
        ended = receive(agent, address, updates, &trust) => ended,
        () = reporter.run(sender) => Ended { elsewhere: None, why: "the report stream was interrupted".to_owned() },
        () = leader_down(node) => Ended { elsewhere: None, why: "pings to the leader are failing".to_owned() },
    }
}

/// Resolves when the leader's node goes down. The transport notices this before the stream breaks.
async fn leader_down(node: &Node) {
    let mut image = node.image.subscribe();
    let named = image.wait_for(|image| image.controller_leader.is_some()).await;
    let leader = named.ok().and_then(|image| image.controller_leader);
    let mut up = node.groups.peers_up();
    if let Some(leader) = leader.filter(|leader| *leader != node.id())
        && up.wait_for(|up| up.contains(&leader)).await.is_ok()
        && up.wait_for(|up| !up.contains(&leader)).await.is_ok()
    {
        return;
    }
    std::future::pending().await
}

async fn receive(
    agent: &Agent,
    address: &str,
    mut updates: Streaming<CatalogUpdate>,
    trust: &watch::Sender<Trust>,
) -> Ended {
    let node = &agent.node;
    // The catalog that this leader sent last. The image may be newer for a while.
    let mut last_sent = node.image.borrow().catalog.clone();
    let mut key_files = NodeKeyFiles::new();
    loop {
        let update = match updates.message().await {
            Ok(Some(update)) => update,
            Ok(None) => return Ended { elsewhere: None, why: "the leader ended the stream".to_owned() },
            Err(status) => return status.into(),
        };
        if let Err(error) = node.terms.follow(&update) {
            warn!(%error, "cannot persist that the cluster has moved");
            return Ended { elsewhere: None, why: error.to_string() };
        }
        let (decoded, outcome) = read(&update, &last_sent);
        if let Err(error) = &outcome {
            warn!(%error, "cannot apply the controller's update of the catalog; requesting the whole catalog");
        }
        trust.send_if_modified(|trust| trust.note(!update.catalog.is_empty(), outcome.is_ok()));
        if let Some(catalog) = decoded.catalog() {
            last_sent = catalog.clone();
            node.terms.follow_ownership(catalog);
            node.show_catalog(catalog);
        }
        job_terms::note_upgrade(node, &update, &last_sent);
        for file in &update.key_files {
            key_reports::replace(&mut key_files, NodeId(file.node), key_reports::from_wire(file));
        }
        node.image.send_modify(|image| {
            *image = Arc::new(ClusterImage { key_files: key_files.clone(), ..merge(image, decoded, address) });
        });
        if outcome.is_ok() {
            settle_in(node, &agent.membership);
        }
    }
}

/// Marks this node as joined when its first image has arrived, or as refused when the image says that it
/// was removed, or given up by a recovery.
fn settle_in(node: &Node, membership: &watch::Sender<Membership>) {
    let me = node.id();
    let refusal = match node.image.borrow().catalog.node(me) {
        Some(known) if known.is_excluded => Some(Refusal::NodeExcluded { node: me }),
        Some(known) if known.state == NodeState::Removed => Some(Refusal::NodeRemoved { node: me }),
        _ => None,
    };
    let now = refusal.map_or(Membership::Joined, |refusal| Membership::Refused { reason: refusal.to_string() });
    membership.send_if_modified(|membership| {
        let is_changed = *membership != now;
        *membership = now;
        is_changed
    });
}

async fn settings_changed(
    moves: &mut watch::Receiver<Moves>,
    keys: &mut watch::Receiver<Arc<KeyLines>>,
) -> Result<(), watch::error::RecvError> {
    tokio::select! {
        biased;
        changed = moves.changed() => changed,
        changed = keys.changed() => changed,
    }
}

/// Reports changes without delay, but not more often than every [`SPACING`].
struct Reporter {
    node_id: u64,
    incarnation: u64,
    observations: watch::Receiver<Arc<ReplicaReports>>,
    sent: Arc<ReplicaReports>,
    trust: watch::Receiver<Trust>,
    client_demands: ClientDemands,
    is_kafka_off: bool,
    aws_scope: Option<u64>,
    problems: Problems,
    moves: watch::Receiver<Moves>,
    outgoing: OutgoingSettings,
    memory_bytes: u64,
    keys: watch::Receiver<Arc<KeyLines>>,
    sent_keys: Arc<KeyLines>,
    usage: UsageReports,
    sent_usage: Usage,
}

impl Reporter {
    fn new(agent: &Agent, trust: watch::Receiver<Trust>) -> Reporter {
        let node = &agent.node;
        let (node_id, incarnation) = (node.id().0, node.keeper.get().incarnation.0);
        let (observations, sent) = (agent.observations.clone(), Arc::default());
        let (client_demands, problems) = (node.options.client_demands, agent.problems.clone());
        let moves = node.terms.moves.subscribe();
        let outgoing = job_terms::outgoing_to_wire(node.id(), &node.options.outgoing);
        let memory_bytes = node.options.memory_bytes.unwrap_or(0);
        Reporter {
            memory_bytes,
            node_id,
            incarnation,
            observations,
            sent,
            trust,
            client_demands,
            is_kafka_off: node.options.is_kafka_off,
            aws_scope: node.options.aws_scope,
            problems,
            moves,
            outgoing,
            keys: node.key_reports.watch(),
            sent_keys: Arc::default(),
            usage: node.usage_reports.clone(),
            sent_usage: Usage::default(),
        }
    }

    fn next_report(&mut self) -> Report {
        let now = self.observations.borrow_and_update().clone();
        let replicas = report::changes(&self.sent, &now);
        self.sent = now;
        let takes_changes = self.trust.borrow_and_update().takes_changes();
        let (node_id, incarnation) = (self.node_id, self.incarnation);
        let reported = crate::problems::to_wire(NodeId(node_id), &self.problems.all());
        let keys = self.keys.borrow_and_update().clone();
        let key_file = (keys != self.sent_keys).then(|| key_reports::to_wire(NodeId(node_id), &keys));
        self.sent_keys = keys;
        let usage_before = std::mem::replace(&mut self.sent_usage, self.usage.get());
        Report {
            node_id,
            incarnation,
            replicas,
            takes_changes,
            feature_level: FeatureLevel::CURRENT.0,
            client_demands: Some(report::demands_to_wire(&self.client_demands)),
            is_kafka_off: self.is_kafka_off,
            aws_scope: self.aws_scope,
            problems: reported.problems,
            tenant_problems: reported.tenant_problems,
            typed_problems: reported.typed_problems,
            moves: Some((*self.moves.borrow_and_update()).into()),
            outgoing: Some(self.outgoing.clone()),
            memory_bytes: self.memory_bytes,
            key_file,
            disk: self.sent_usage.disk,
            replica_usage: self.sent_usage.changes_since(&usage_before),
        }
    }

    async fn run(mut self, sender: mpsc::Sender<Report>) {
        let (mut open, mut problems) = (true, self.problems.watch());
        loop {
            let sent_at = Instant::now();
            tokio::select! {
                changed = self.observations.changed(), if open => open = changed.is_ok(),
                Ok(()) = self.trust.changed() => {}
                Ok(()) = problems.changed() => {}
                Ok(()) = settings_changed(&mut self.moves, &mut self.keys) => {}
                () = tokio::time::sleep(KEEPALIVE) => {}
            }
            tokio::time::sleep_until(sent_at + SPACING).await;
            if sender.send(self.next_report()).await.is_err() {
                return;
            }
        }
    }
}
