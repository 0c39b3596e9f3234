//! The leader's side of an Attach stream.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use thalweg_catalog::{Catalog, FeatureLevel, changed};
use thalweg_proto::errors::{META_LEADER_ADDRESS, Reason, WireError};
use thalweg_proto::peer::{CatalogUpdate, FollowersUpdate, LeaderUpdate, Report};
use thalweg_types::{GroupId, Incarnation, NodeId};
use tokio::sync::{mpsc, watch};
use tonic::{Status, Streaming};

use crate::controller_replica::ControllerReplica;
use crate::leader::hub::{AboutNode, Session, SoftState};
use crate::leader::propose::Proposer;
use crate::node::Node;
use crate::{Leader, job_terms, key_reports, report};

/// Fewest changes between two whole catalogs.
const WHOLE_AFTER_MIN: usize = 1_000;
/// A node has to send its first report, which identifies it, within this time.
const FIRST_REPORT_TIMEOUT: Duration = Duration::from_secs(3);

/// The encoded newest catalog and the encoded last difference between two catalogs, shared by all streams.
#[derive(Default)]
pub(crate) struct Encoded {
    whole: Mutex<(u64, Bytes)>,
    changes: Mutex<((u64, u64), Bytes)>,
}

impl Encoded {
    fn whole(&self, catalog: &Catalog) -> Bytes {
        let mut newest = self.whole.lock();
        if newest.0 != catalog.revision() || newest.1.is_empty() {
            *newest = (catalog.revision(), catalog.encode().into());
        }
        newest.1.clone()
    }

    fn changes(&self, older: &Catalog, newer: &Catalog) -> Bytes {
        let revisions = (older.revision(), newer.revision());
        let mut newest = self.changes.lock();
        if newest.0 != revisions || newest.1.is_empty() {
            *newest = (revisions, newer.changes_since(older).encode().into());
        }
        newest.1.clone()
    }
}

pub(crate) type Updates = mpsc::Receiver<Result<CatalogUpdate, Status>>;

/// Begins to serve a node that is registered. The conversation continues in a task of its own.
pub(crate) async fn begin(
    proposer: Arc<Proposer>,
    encoded: Arc<Encoded>,
    mut reports: Streaming<Report>,
) -> Result<Updates, Status> {
    let first = match tokio::time::timeout(FIRST_REPORT_TIMEOUT, reports.message()).await {
        Ok(first) => first?.ok_or_else(|| Status::invalid_argument("an Attach call must begin with a report"))?,
        Err(_) => return Err(Status::deadline_exceeded("no report arrived in time")),
    };
    let node = &proposer.node;
    if !node.replica.leads() {
        return Err(not_leader(node));
    }
    check_registration(&node.replica, &first)?;
    let session = proposer.hub.attach(NodeId(first.node_id), FeatureLevel::reported(first.feature_level));
    note(&proposer, session, &first);
    let (sender, updates) = mpsc::channel(1);
    let takes_changes = watch::Sender::new(first.takes_changes);
    tokio::spawn(serve_session(proposer, encoded, session, reports, takes_changes, sender));
    Ok(updates)
}

/// Ends when the connection closes or this node loses the leadership.
async fn serve_session(
    proposer: Arc<Proposer>,
    encoded: Arc<Encoded>,
    session: Session,
    mut reports: Streaming<Report>,
    takes_changes: watch::Sender<bool>,
    updates: mpsc::Sender<Result<CatalogUpdate, Status>>,
) {
    let node = &proposer.node;
    let listener = takes_changes.subscribe();
    let listen = async {
        while let Ok(Some(report)) = reports.message().await {
            takes_changes.send_if_modified(|takes| std::mem::replace(takes, report.takes_changes) != *takes);
            if !note(&proposer, session, &report) {
                return;
            }
        }
    };
    // When this node stops leading, all sessions end. An update after that would say that the shards have lost their leaders.
    tokio::select! {
        biased;
        () = deposed(&node.replica) => drop(updates.try_send(Err(not_leader(node)))),
        () = node.stop.cancelled() => {}
        () = send_updates(&proposer, &encoded, listener, &updates) => {}
        () = listen => {}
    }
    proposer.hub.detach(session);
}

fn note(proposer: &Proposer, session: Session, report: &Report) -> bool {
    let Proposer { node, hub, .. } = proposer;
    node.terms.merge(report.moves.unwrap_or_default().into());
    let outgoing = report.outgoing.as_ref().map(job_terms::outgoing_from_wire);
    let client_demands = report.client_demands.as_ref().map(report::demands_from_wire);
    let problems = crate::problems::from_wire(&report.typed_problems, &report.problems, &report.tenant_problems);
    hub.note_node(
        session,
        AboutNode {
            client_demands,
            is_kafka_off: report.is_kafka_off,
            aws_scope: report.aws_scope,
            problems,
            outgoing,
        },
    );
    hub.note_memory(session.node, report.memory_bytes);
    hub.note_usage(session, report.disk, &report.replica_usage);
    if let Some(file) = &report.key_file {
        hub.note_keys(session, key_reports::from_wire(file));
    }
    hub.report(session, report.replicas.iter().map(report::from_wire).collect())
}

fn check_registration(replica: &ControllerReplica, report: &Report) -> Result<(), Status> {
    let catalog = replica.applied.borrow().clone();
    let known =
        catalog.node(NodeId(report.node_id)).filter(|known| known.incarnation == Incarnation(report.incarnation));
    match known {
        Some(_) => Ok(()),
        None => Err(Status::failed_precondition(format!("node {} is not registered with this disk", report.node_id))),
    }
}

async fn deposed(replica: &ControllerReplica) {
    let group = replica.group.borrow().clone();
    if let Some(group) = group {
        let _ = group.status().wait_for(|status| !status.leading).await;
    }
}

/// The refusal of a node that does not lead. It names the leader if this node knows it.
pub(crate) fn not_leader(node: &Node) -> Status {
    let error = WireError::new(Reason::NotLeader, "this node does not lead the controller");
    let leader = node.replica.elected().filter(|leader| *leader != node.id());
    match leader.and_then(|leader| node.peer_address(leader)) {
        Some(address) => error.with(META_LEADER_ADDRESS, address).into(),
        None => error.into(),
    }
}

/// What a node was sent last.
struct LastSent {
    catalog: Arc<Catalog>,
    soft: SoftState,
    /// Number of changes sent since the last whole catalog.
    changes: usize,
}

/// Sends an update whenever something has changed. A slow receiver does not get every revision: its next
/// update leads from what it was sent last to the newest state in one step.
async fn send_updates(
    proposer: &Proposer,
    encoded: &Encoded,
    mut takes_changes: watch::Receiver<bool>,
    updates: &mpsc::Sender<Result<CatalogUpdate, Status>>,
) {
    let (mut applied, mut soft) = (proposer.node.replica.applied.subscribe(), proposer.hub.soft());
    let mut last_sent: Option<LastSent> = None;
    let mut moves = proposer.node.terms.moves.subscribe();
    loop {
        let (catalog, now) = (applied.borrow_and_update().clone(), soft.borrow_and_update().clone());
        let update = difference(encoded, last_sent.as_ref(), *takes_changes.borrow_and_update(), &catalog, &now);
        let update = CatalogUpdate { moves: Some((*moves.borrow_and_update()).into()), ..update };
        let changes = last_sent.filter(|_| update.catalog.is_empty()).map_or(0, |sent| sent.changes);
        last_sent = Some(LastSent { catalog, soft: now, changes: changes + usize::from(!update.changes.is_empty()) });
        if updates.send(Ok(update)).await.is_err() {
            return;
        }
        tokio::select! {
            changed = applied.changed() => if changed.is_err() { return },
            changed = soft.changed() => if changed.is_err() { return },
            changed = moves.changed() => if changed.is_err() { return },
            // The node cannot apply changes any more and needs the whole catalog.
            _ = takes_changes.wait_for(|takes| !takes), if last_sent.as_ref().is_some_and(|sent| sent.changes > 0) => {}
        }
    }
}

/// The update from what was `last_sent` to the newest state. Changes are sent instead of the whole
/// catalog if the node has a catalog and accepts changes.
fn difference(
    encoded: &Encoded,
    last_sent: Option<&LastSent>,
    takes_changes: bool,
    catalog: &Catalog,
    now: &SoftState,
) -> CatalogUpdate {
    let nothing = SoftState::default();
    let before = last_sent.map_or(&nothing, |sent| &sent.soft);
    let lost_track = |sent: &LastSent| sent.changes > 0 && !takes_changes;
    let known = last_sent.filter(|sent| !lost_track(sent) && sent.changes < whole_after(catalog));
    let (whole, changes) = match known {
        Some(sent) if sent.catalog.revision() == catalog.revision() => Default::default(),
        Some(sent) if takes_changes => (Bytes::new(), encoded.changes(&sent.catalog, catalog)),
        _ => (encoded.whole(catalog), Bytes::new()),
    };
    let leader = |(group, _, leader): (&GroupId, _, Option<&Leader>)| LeaderUpdate {
        group: group.0,
        leader: leader.map_or(0, |leader| leader.node.0),
        term: leader.map_or(0, |leader| leader.term),
    };
    let followers = |(group, _, nodes): (&GroupId, _, Option<&Arc<[NodeId]>>)| FollowersUpdate {
        group: group.0,
        nodes: nodes.into_iter().flat_map(|nodes| nodes.iter().map(|node| node.0)).collect(),
    };
    CatalogUpdate {
        revision: catalog.revision(),
        catalog: whole,
        leaders: changed(&before.leaders, &now.leaders).map(leader).collect(),
        connected_nodes: now.connected.iter().map(|node| node.0).collect(),
        changes,
        followers: changed(&before.followers, &now.followers).map(followers).collect(),
        tells_followers: true,
        problems: now.problems.iter().map(|(node, problems)| crate::problems::to_wire(*node, problems)).collect(),
        moves: None,
        profiles: crate::profiles::to_wire(&now.profiles),
        key_files: key_reports::changes(&before.key_files, &now.key_files),
        outgoing: now.outgoing.iter().map(|(node, settings)| job_terms::outgoing_to_wire(*node, settings)).collect(),
    }
}

/// After this many changes a whole catalog is sent again, so that no error lasts for ever. The number
/// grows with the number of streams, so that the cost for each change stays the same.
fn whole_after(catalog: &Catalog) -> usize {
    catalog.stream_count().max(WHOLE_AFTER_MIN)
}
