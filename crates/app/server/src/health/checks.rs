//! Collects the facts about this node by which [`super::readiness`] judges it.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_catalog::{ReplicaSpec, desired_replicas};
use thalweg_controller::{ClusterImage, Dependents, Filling, Leaderless, Membership, Presence, Problem, Problems};
use thalweg_encryption::Keyring;
use thalweg_raft::{Fitness, Group, RaftGroups};
use thalweg_shard::ShardHost;
use thalweg_storage::NodeLog;
use thalweg_types::{GroupId, NodeId};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::health::isolation::Isolation;
use crate::health::readiness::{Contact, Facts, NotReady, Reach, Restoring, judge};
use crate::health::refill::{self, Newcomer, Refill};
use crate::health::roll_call::{RollCall, has_silent_peer};
use crate::health::start_keys::{KeyWait, MissingKey};
use crate::wiring::rest_after;

/// How often the facts are collected if no request asks for them.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long all peers must have responded before a node stops waiting for a replica that none of them repairs.
const REPAIR_WAIT: Duration = Duration::from_secs(10);

/// Sources of the facts.
#[derive(Clone)]
pub(crate) struct Sources {
    pub(crate) node: NodeId,
    pub(crate) membership: watch::Receiver<Membership>,
    pub(crate) image: watch::Receiver<Arc<ClusterImage>>,
    pub(crate) groups: RaftGroups,
    pub(crate) host: ShardHost,
    pub(crate) log: NodeLog,
    pub(crate) problems: Problems,
    pub(crate) keyring: Keyring,
    /// Why the controller has no leader, if so.
    pub(crate) leaderless: watch::Receiver<Option<Arc<Leaderless>>>,
    /// Whether the data directory is new.
    pub(crate) filling: Filling,
    pub(crate) stopping: watch::Receiver<bool>,
    /// Groups that had data on this node at the start.
    pub(crate) held: Vec<GroupId>,
}

/// Judges the readiness of this node. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Checks(Arc<Inner>);

struct Inner {
    sources: Sources,
    /// Whether all replicas that were on this node at the start have followed their leaders since.
    restored: AtomicBool,
    /// Whether the data directory has been complete once.
    filled: AtomicBool,
    /// The first group that is newer than this start of the node.
    new_from: OnceLock<GroupId>,
    contact: Mutex<Contact>,
    roll_call: Mutex<RollCall>,
    isolation: watch::Sender<Isolation>,
    /// Result of [`Inner::replicas_before`] for a revision of the catalog. The catalog rarely changes while
    /// thousands of replicas open and find their leaders.
    before: Mutex<Option<(u64, Arc<Vec<HeldReplica>>)>>,
    /// Whether the access key of `access_key_file` is created, if there is one.
    key: OnceLock<watch::Receiver<bool>>,
    /// `None` once the node has been ready.
    key_wait: Mutex<Option<KeyWait>>,
}

impl Checks {
    pub(crate) fn new(mut sources: Sources) -> Checks {
        sources.held.sort_unstable();
        let (restored, new_from, contact, roll_call, isolation, before, key) = Default::default();
        let filled = AtomicBool::new(!sources.filling.is_due());
        let key_wait = Mutex::new(Some(KeyWait::default()));
        Checks(Arc::new(Inner {
            sources,
            restored,
            filled,
            new_from,
            contact,
            roll_call,
            isolation,
            before,
            key,
            key_wait,
        }))
    }

    /// Returns `Ok` if this node can serve clients, or else what it waits for.
    pub(crate) fn ready(&self) -> Result<(), NotReady> {
        judge(self.0.facts()).inspect(|()| *self.0.key_wait.lock() = None)
    }

    /// The node is not ready before `created` is true: a client that has this key would be refused.
    pub(crate) fn wait_for_key(&self, created: watch::Receiver<bool>) {
        let _ = self.0.key.set(created).is_ok();
    }

    /// Whether this node sends its clients to other nodes.
    pub(crate) fn is_cut_off(&self) -> bool {
        self.0.isolation.borrow().sends_clients_away()
    }

    /// How far this node is cut off from its cluster.
    pub(crate) fn isolation(&self) -> watch::Receiver<Isolation> {
        self.0.isolation.subscribe()
    }

    /// Open shards whose leader is not known or does not answer this node.
    pub(crate) fn shards_without_leader(&self) -> usize {
        let reach = self.0.reach(&self.0.sources.image.borrow().clone());
        reach.shards - reach.led
    }

    /// What would lose its quorum if this node stopped now.
    pub(crate) fn dependents(&self) -> Option<Dependents> {
        let Sources { node, image, groups, .. } = &self.0.sources;
        let image = image.borrow().clone();
        let reached = groups.peers_up().borrow().iter().copied().chain([*node]).collect();
        Presence::new(&image, &reached).dependents().remove(node)
    }

    /// Whether all other connected nodes wait for their stop or are shutting down, apart from the `faulty` ones.
    pub(super) fn are_others_leaving(&self, faulty: &BTreeSet<NodeId>) -> bool {
        let Sources { node, image, groups, .. } = &self.0.sources;
        let image = image.borrow().clone();
        let is_leaving = |other: &NodeId| {
            image.problems.get(other).is_some_and(|problems| problems.iter().any(Problem::is_delayed_stop))
                || groups.fitness(*other, GroupId::CONTROLLER) == Fitness::Stopping
        };
        let mut others = image.connected.iter().filter(|other| *other != node && !faulty.contains(other)).peekable();
        others.peek().is_some() && others.all(is_leaving)
    }

    pub(super) fn problem_list(&self) -> Problems {
        self.0.sources.problems.clone()
    }

    /// Why the controller has no leader; `None` while it has one.
    pub(crate) fn leaderless(&self) -> Option<Arc<Leaderless>> {
        self.0.sources.leaderless.borrow().clone()
    }

    /// Whether this node leads the controller with the support of a majority.
    pub(crate) fn leads_controller(&self) -> bool {
        self.0.leads(GroupId::CONTROLLER)
    }

    /// The id of this node.
    pub(crate) fn node(&self) -> NodeId {
        self.0.sources.node
    }

    /// Problems that do not stop the node, one line each.
    pub(crate) fn problems(&self) -> String {
        let others = self.0.sources.problems.list().into_iter().map(|problem| format!("{problem}\n"));
        let leaderless = self.0.sources.leaderless.borrow().clone();
        let leaderless =
            leaderless.map(|found| format!("no leader: {}\n", found.diagnosis.texts.join("\nno leader: ")));
        leaderless.into_iter().chain(others).collect()
    }

    /// Collects the facts regularly while the node runs, because the rule depends on how long a state lasts.
    pub(crate) async fn watch(self) {
        let mut pause = CHECK_INTERVAL;
        loop {
            tokio::time::sleep(pause).await;
            let began = Instant::now();
            let _ = self.ready();
            self.0.save_filled();
            pause = CHECK_INTERVAL.max(rest_after(began.elapsed()));
        }
    }
}

impl Inner {
    fn facts(&self) -> Facts {
        let (image, now) = (self.sources.image.borrow().clone(), Instant::now());
        let membership = self.sources.membership.borrow().clone();
        let reach = self.reach(&image);
        let contact = {
            let mut contact = self.contact.lock();
            *contact = contact.after(reach, now);
            let isolation = Isolation::of(*contact, reach, now);
            self.isolation.send_if_modified(|known| std::mem::replace(known, isolation) != isolation);
            *contact
        };
        let joined = membership == Membership::Joined;
        let restoring = (!self.restored.load(Ordering::Relaxed)).then(|| self.restoring(&image, now));
        if joined && reach.is_enough() && restoring.as_ref().is_some_and(Restoring::is_done) {
            self.restored.store(true, Ordering::Relaxed);
            self.before.lock().take();
        }
        Facts {
            stopping: *self.sources.stopping.borrow(),
            log: self.sources.log.health().borrow().clone(),
            membership,
            lacks_key: self.key.get().is_some_and(|created| !*created.borrow()),
            missing_key: self.missing_key(&image, now),
            restoring,
            refill: self.refill(&image, joined),
            reach,
            cut_off_for: contact.lost_for(now),
        }
    }

    fn missing_key(&self, image: &ClusterImage, now: Instant) -> Option<MissingKey> {
        let up = self.sources.groups.peers_up().borrow().clone();
        let mut wait = self.key_wait.lock();
        let wait = wait.as_mut()?;
        let missing = MissingKey::of(image, &up, |key| self.sources.keyring.has(key));
        wait.check(missing, has_silent_peer(image, self.sources.node, &up), now)
    }

    /// What the cluster lacks since this node got a new disk; `None` once nothing did.
    fn refill(&self, image: &ClusterImage, joined: bool) -> Option<Refill> {
        if self.filled.load(Ordering::Relaxed) || !joined {
            return None;
        }
        let refill = if self.sources.filling.is_founder() { Refill::default() } else { self.lacking(image) };
        if refill.is_done() {
            self.filled.store(true, Ordering::Relaxed);
            // A node that has reported ready must not wait again after a restart.
            self.save_filled();
        }
        Some(refill)
    }

    fn lacking(&self, image: &ClusterImage) -> Refill {
        let id = self.sources.node;
        // An outdated image would make existing shards look new.
        let next_group = image.catalog.next_group();
        let new_from =
            if refill::is_current(image, id) { *self.new_from.get_or_init(|| next_group) } else { next_group };
        let votes = self.sources.groups.get(GroupId::CONTROLLER).is_some_and(|group| {
            // While the voters change, a majority of the former ones counts, too.
            let is_changed = {
                let wanted: BTreeSet<NodeId> = image.catalog.controller_voters().iter().copied().collect();
                group.status().borrow().voters == wanted
            };
            is_changed && group.entries_behind().is_some()
        });
        let up = self.sources.groups.peers_up().borrow().clone();
        Refill::of(image, Newcomer { id, new_from, votes, up: &up })
    }

    /// Saves that the data directory was complete. If that fails, it is tried again.
    fn save_filled(&self) {
        let is_due = self.filled.load(Ordering::Relaxed) && self.sources.filling.is_due();
        if let Err(error) = if is_due { self.sources.filling.end() } else { Ok(()) } {
            tracing::warn!(%error, "cannot persist that this node has received its replicas");
        }
    }

    fn reach(&self, image: &ClusterImage) -> Reach {
        let up = self.sources.groups.peers_up().borrow().clone();
        let reach = Reach::of(image, self.sources.node, &up, |group| self.leads(group));
        // A node with too many replicas has to become ready, or no client could reach it to delete them.
        let lost = (reach.lost + self.sources.host.deferred_replicas()).min(reach.shards - reach.led);
        Reach { lost, ..reach }
    }

    /// Whether this node leads the group with the support of a majority.
    fn leads(&self, group: GroupId) -> bool {
        let Some(group) = self.sources.groups.get(group) else { return false };
        // `entries_behind` also borrows the status. Two borrows at once are a deadlock if a writer waits between them.
        let is_leading = group.status().borrow().leading;
        is_leading && group.entries_behind().is_some()
    }

    /// What the replicas that were on this node before the start still lack. Replicas that were placed
    /// here since do not count, whether for new shards or to replace lost ones: all nodes may get some
    /// at the same time, and would be unready together.
    fn restoring(&self, image: &ClusterImage, now: Instant) -> Restoring {
        let up = self.sources.groups.peers_up().borrow().clone();
        let all_responded_for = self.roll_call.lock().check(has_silent_peer(image, self.sources.node, &up), now);
        let damaged = self.sources.groups.damaged();
        let mut restoring = Restoring::default();
        for HeldReplica { group, others } in self.replicas_before(image).iter() {
            restoring.replicas += 1;
            let may_be_repaired = !others.is_empty() && all_responded_for < REPAIR_WAIT;
            match self.sources.groups.get(*group) {
                // No other node is left that could repair the damaged entry, so readiness does not wait for it.
                None if damaged.contains_key(group) && up.is_disjoint(others) && !may_be_repaired => {}
                None if self.sources.host.is_deferred(*group) => {}
                None => restoring.closed += 1,
                Some(group) => match self.replica_state(&group, &up) {
                    ReplicaState::Fenced => restoring.fenced += 1,
                    ReplicaState::Alone { is_fenced: true } if may_be_repaired => restoring.fenced += 1,
                    ReplicaState::Behind => restoring.behind += 1,
                    ReplicaState::Whole | ReplicaState::Alone { .. } => {}
                },
            }
        }
        if let Some((group, first)) = damaged.first_key_value() {
            let count = damaged.len();
            restoring.damage = format!(
                "; {count} are waiting for peers to repair damaged entries, starting with group {group}: {first}"
            );
        }
        restoring
    }

    fn replica_state(&self, group: &Group, up: &BTreeSet<NodeId>) -> ReplicaState {
        let (is_whole, leader, is_fenced) = {
            let status = group.status();
            let status = status.borrow();
            (status.leading || !status.voters.contains(&self.sources.node), status.leader, status.fenced)
        };
        // Shortly after a replica is opened, its leader may not have contacted it yet.
        let is_catching_up = group.is_catching_up();
        if is_whole {
            ReplicaState::Whole
        } else if !is_catching_up && !leader.is_some_and(|leader| up.contains(&leader)) {
            ReplicaState::Alone { is_fenced }
        } else if is_fenced {
            ReplicaState::Fenced
        } else if is_catching_up || group.entries_behind().is_none() {
            ReplicaState::Behind
        } else {
            ReplicaState::Whole
        }
    }

    /// The replicas that this node had before it started. A settled replica counts even if its data was lost.
    fn replicas_before(&self, image: &ClusterImage) -> Arc<Vec<HeldReplica>> {
        let (me, revision) = (self.sources.node, image.catalog.revision());
        let mut before = self.before.lock();
        if let Some((_, replicas)) = before.as_ref().filter(|(of, _)| *of == revision) {
            return replicas.clone();
        }
        let others = |nodes: &[NodeId]| nodes.iter().copied().filter(|node| *node != me).collect();
        let held = |group: GroupId| self.sources.held.binary_search(&group).is_ok();
        let was_here = |spec: &ReplicaSpec| !spec.bootstrap && !spec.loading && (spec.settled || held(spec.group));
        let shards = desired_replicas(&image.catalog, me).into_iter().filter(was_here);
        let mut replicas: Vec<_> =
            shards.map(|spec| HeldReplica { group: spec.group, others: others(&spec.replicas) }).collect();
        let voters = image.catalog.controller_voters();
        if voters.contains(&me) && held(GroupId::CONTROLLER) {
            replicas.push(HeldReplica { group: GroupId::CONTROLLER, others: others(voters) });
        }
        let replicas = Arc::new(replicas);
        *before = Some((revision, replicas.clone()));
        replicas
    }
}

/// A replica that this node had before it started.
struct HeldReplica {
    group: GroupId,
    /// The other nodes that have a replica of the group.
    others: BTreeSet<NodeId>,
}

/// State of an open replica in its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ReplicaState {
    /// It leads, is close to its leader, or is no voter yet.
    Whole,
    /// It lost acknowledged entries that its peers have not sent again yet.
    Fenced,
    /// It is not close to its leader yet, or does not know yet how far the leader is.
    Behind,
    /// No leader answers, so there is nothing to follow.
    Alone { is_fenced: bool },
}
