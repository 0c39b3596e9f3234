//! Keeps the [`JobTerms`] of this node up to date, and tells operators about them.
//!
//! Each node sends its [`Moves`] and its settings with its reports, and the leader sends those of all with its updates.
//!
//! Holds: a node knows of a hold before it has a catalog, and so before it knows a job. It saves the hold before it saves
//! its new address, so a restart does not end the hold.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_catalog::{
    Catalog, EventKind, EventLog, FeatureLevel, Incident, IncidentKind, JOBS_HELD, JobTerms, OutgoingSettings,
};
use thalweg_proto::errors::{Reason, WireError, not_upgraded};
use thalweg_proto::peer::{self, CatalogUpdate};
use thalweg_types::NodeId;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};

use crate::identity::{Keeper, SaveError};
use crate::membership::moves::Moves;
use crate::node::Node;
use crate::services::forward::Forwarder;
use crate::{Options, Problems, Topic, incidents, profiles};

/// Time between two looks at whether this node has to record an event.
const LOOK_INTERVAL: Duration = Duration::from_millis(200);
/// Calls wait for the end of a rollback window up to this length.
const SHORT_WINDOW: Duration = Duration::from_secs(10);

/// The terms of one node.
pub(crate) struct Terms {
    pub(crate) current: watch::Sender<JobTerms>,
    pub(crate) moves: watch::Sender<Moves>,
    /// What the leader has sent last; `None` from an older version.
    of_leader: watch::Sender<Option<Moves>>,
    confirms_moves: bool,
    /// Whether the catalog holds the jobs because of a dispute.
    is_disputed: AtomicBool,
    /// Whether this process has received an update from a leader.
    has_followed: AtomicBool,
    outgoing: OutgoingSettings,
    outgoing_problems: Mutex<OutgoingProblems>,
    keeper: Arc<Keeper>,
    problems: Problems,
}

/// The problems of [`Topic::Outgoing`].
#[derive(Default)]
pub(crate) struct OutgoingProblems {
    lacking_settings: Option<String>,
    pub(crate) unshared_dir: Option<String>,
}

impl Terms {
    /// A move is not saved before the node has joined: the node may be refused, and start at home again.
    pub(crate) fn new(options: &Options, keeper: Arc<Keeper>, problems: Problems, has_moved: bool) -> Terms {
        let saved = keeper.get().moves;
        let terms = Terms {
            current: watch::Sender::default(),
            moves: watch::Sender::default(),
            of_leader: watch::Sender::default(),
            confirms_moves: options.confirm_move,
            is_disputed: AtomicBool::new(false),
            has_followed: AtomicBool::new(false),
            outgoing: options.outgoing.clone(),
            outgoing_problems: Mutex::default(),
            keeper,
            problems,
        };
        terms.merge(if has_moved { saved.moved() } else { saved });
        terms
    }

    /// Takes what another node knows.
    pub(crate) fn merge(&self, other: Moves) {
        self.moves.send_if_modified(|moves| {
            let merged = moves.merged(other);
            let merged = if self.confirms_moves { merged.confirmed() } else { merged };
            self.publish(merged);
            std::mem::replace(moves, merged) != merged
        });
    }

    /// Must be called while `moves` is locked, so that no older value overwrites a newer one.
    fn publish(&self, moves: Moves) {
        let is_held = moves.holds_jobs() || self.is_disputed.load(Ordering::Relaxed);
        self.current.send_if_modified(|terms| {
            let before = (terms.is_held, terms.moves, terms.is_move_unconfirmed);
            (terms.is_held, terms.moves, terms.is_move_unconfirmed) = (is_held, moves.count(), moves.holds_jobs());
            before != (terms.is_held, terms.moves, terms.is_move_unconfirmed)
        });
        // The leader reports a dispute once, with its own remedy.
        self.problems.set(Topic::Move, moves.holds_jobs().then(|| JOBS_HELD.to_owned()));
    }

    /// Takes the hold that a dispute has put on the jobs. The node must not use the catalog before this call.
    pub(crate) fn follow_ownership(&self, catalog: &Catalog) {
        let is_disputed = catalog.ownership().holds_jobs();
        if self.is_disputed.swap(is_disputed, Ordering::Relaxed) != is_disputed {
            self.merge(Moves::default());
        }
    }

    /// Counts a move of the cluster, unless this process has already worked with a leader: then the cluster was running, and
    /// only single nodes have moved.
    pub(crate) fn note_move_at_start(&self) {
        if !self.has_followed.load(Ordering::Relaxed) {
            self.merge(self.keeper.get().moves.moved());
        }
    }

    /// Saves the moves, if they have changed.
    fn save(&self) -> Result<(), SaveError> {
        let moves = *self.moves.borrow();
        if self.keeper.watch().borrow().moves == moves {
            return Ok(());
        }
        self.keeper.update(|identity| identity.moves = identity.moves.merged(moves))
    }

    /// Takes an update of the leader. After an error, the node must not use the catalog of the update.
    pub(crate) fn follow(&self, update: &CatalogUpdate) -> Result<(), SaveError> {
        self.has_followed.store(true, Ordering::Relaxed);
        let moves = update.moves.map(Moves::from);
        self.merge(moves.unwrap_or_default());
        self.save()?;
        self.of_leader.send_replace(moves);
        let reported: BTreeMap<NodeId, OutgoingSettings> =
            update.outgoing.iter().map(|settings| (NodeId(settings.node), outgoing_from_wire(settings))).collect();
        self.report_outgoing(|problems| problems.lacking_settings = self.outgoing.lack(reported.values()));
        self.current.send_if_modified(|terms| {
            let before = terms.outgoing.clone();
            // The settings of absent nodes stay, so that no job moves while the nodes attach to a new leader.
            terms.outgoing.retain(|node, _| !update.connected_nodes.contains(&node.0));
            terms.outgoing.extend(reported);
            terms.outgoing != before
        });
        Ok(())
    }

    pub(crate) fn report_outgoing(&self, update: impl FnOnce(&mut OutgoingProblems)) {
        let mut problems = self.outgoing_problems.lock();
        update(&mut problems);
        self.problems.set(Topic::Outgoing, problems.lacking_settings.iter().chain(&problems.unshared_dir).cloned());
    }

    /// Ends the hold of a move, and waits until the leader knows it. Returns whether there was one.
    pub(crate) async fn confirm_move(&self, deadline: Instant) -> Result<bool, WireError> {
        if self.of_leader.borrow().is_none() {
            return Err(not_upgraded(Reason::InUse, "move confirmations"));
        }
        let before = *self.moves.borrow();
        self.merge(before.confirmed());
        self.save().map_err(|error| WireError::new(Reason::Internal, error.to_string()))?;
        let mut of_leader = self.of_leader.subscribe();
        let known = of_leader.wait_for(|moves| moves.is_some_and(|moves| !moves.holds_jobs()));
        let late = "the move is confirmed on this node; the other nodes will follow once the controller has a leader";
        timeout_at(deadline, known)
            .await
            .map(|_| before.holds_jobs())
            .map_err(|_| WireError::new(Reason::Timeout, late))
    }
}

/// Sets [`JobTerms::is_upgrading`]. A cluster that is younger than its rollback window does not wait for that.
pub(crate) fn note_upgrade(node: &Node, update: &CatalogUpdate, catalog: &Catalog) {
    let window = node.options.rollback_window;
    let age_ms = catalog.cluster().map_or(0, |cluster| node.now().0.saturating_sub(cluster.formed_at.0));
    let waits_for_window = window > SHORT_WINDOW && Duration::from_millis(age_ms) >= window;
    let is_upgrading =
        catalog.feature_level() < FeatureLevel::CURRENT && (waits_for_window || profiles::has_older_node(update));
    node.terms
        .current
        .send_if_modified(|terms| std::mem::replace(&mut terms.is_upgrading, is_upgrading) != is_upgrading);
}

pub(crate) fn outgoing_to_wire(node: NodeId, settings: &OutgoingSettings) -> peer::OutgoingSettings {
    let OutgoingSettings { hosts, has_dir, buckets_as_folders } = settings.clone();
    peer::OutgoingSettings { node: node.0, hosts: hosts.into_iter().collect(), has_dir, buckets_as_folders }
}

pub(crate) fn outgoing_from_wire(settings: &peer::OutgoingSettings) -> OutgoingSettings {
    let peer::OutgoingSettings { node: _, hosts, has_dir, buckets_as_folders } = settings.clone();
    OutgoingSettings { hosts: hosts.into_iter().collect(), has_dir, buckets_as_folders }
}

/// Records the beginning and the end of a hold in the event log, while this node leads the controller.
pub(crate) async fn record_events(forwarder: Arc<Forwarder>) {
    let node = &forwarder.node;
    let mut moves = node.terms.moves.subscribe();
    let mut recorded = Moves::default();
    while let Ok(now) = moves.wait_for(|moves| *moves != recorded).await.map(|moves| *moves) {
        if node.replica.leads() && node.replica.applied.borrow().feature_level() >= FeatureLevel::MANAGED_JOBS {
            let is_recorded = shows_hold(&node.replica.events.borrow()) == now.holds_jobs();
            if is_recorded || incidents::record(&forwarder, incident(node.id(), now)).await {
                recorded = now;
            }
        }
        sleep(LOOK_INTERVAL).await;
    }
}

fn shows_hold(log: &EventLog) -> bool {
    let events = log.page(0, usize::MAX, None).events;
    let last = events.iter().rev().find_map(|event| match &event.kind {
        EventKind::Incident { incident } if incident.kind == IncidentKind::JobsHeld => Some(true),
        EventKind::Incident { incident } if incident.kind == IncidentKind::MoveConfirmed => Some(false),
        _ => None,
    });
    last.unwrap_or(false)
}

fn incident(me: NodeId, moves: Moves) -> Incident {
    match moves.holds_jobs() {
        true => Incident::new(IncidentKind::JobsHeld, me, JOBS_HELD, ""),
        false => Incident::new(
            IncidentKind::MoveConfirmed,
            me,
            "the cluster's move was confirmed, and jobs have resumed",
            "",
        ),
    }
}
