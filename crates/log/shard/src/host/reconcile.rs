//! Opens the replicas that should run here, and deletes those that should not.
//!
//! It only checks groups whose spec has changed, that were found on disk, or whose action has ended.
//!
//! Holds: a group has one action at a time. A slow or failing group delays no other, and takes no slot
//! while it pauses.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use imbl::ordmap::DiffItem;
use thalweg_catalog::{Continuation, Durability, ReplicaSpec, capacity};
use thalweg_memory::Purpose;
use thalweg_raft::GroupOptions;
use thalweg_types::{Backoff, GroupId};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use super::{Desired, Host, supervisor};
use crate::replica::Replica;
use crate::replica::machine::ShardMachine;

/// The pauses of a group after failures.
/// A pause also ends when a peer comes up or goes down, because the missing node may be back.
const PAUSES: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(15));
const NEED_CHECK_INTERVAL: Duration = Duration::from_millis(500);
const STEP_DOWN_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) async fn run(host: Arc<Host>) {
    let mut desired = host.desired.subscribe();
    let slots = Arc::new(Semaphore::new(host.node.options.opens_max));
    let mut actions: JoinSet<(GroupId, Result<(), String>)> = JoinSet::new();
    let mut busy: BTreeSet<GroupId> = BTreeSet::new();
    let mut failures: BTreeMap<GroupId, u32> = BTreeMap::new();
    let mut wanted: Arc<Desired> = Arc::default();
    // Groups that have changed since their last check.
    let mut changed: BTreeSet<GroupId> = BTreeSet::new();
    loop {
        let newest = desired.borrow_and_update().clone();
        changed.extend(changed_groups(&wanted, &newest));
        changed.extend(host.found.lock().drain(..));
        wanted = newest;
        let assigned = assign_slots(&host, &wanted, &changed);
        changed.extend(assigned);
        // A busy group is checked when its action has ended.
        let idle = std::mem::take(&mut changed).into_iter().filter(|group| !busy.contains(group));
        let mut due: Vec<Action> = idle.filter_map(|group| due(&host, &wanted, group)).collect();
        // Opening comes first, because clients may wait for the replica, above all for that of an open shard.
        due.sort_by_key(|action| match action {
            Action::Open(spec) if !spec.closed => 0,
            Action::Open(_) => 1,
            Action::Remove(_) => 2,
        });
        for action in due {
            let group = action.group();
            let failures = failures.get(&group).copied().unwrap_or(0);
            actions.spawn(act(host.clone(), action, slots.clone(), failures));
            busy.insert(group);
        }
        tokio::select! {
            changed = desired.changed() => if changed.is_err() { return },
            Some(done) = actions.join_next() => match done {
                Ok((group, done)) => {
                    busy.remove(&group);
                    changed.insert(group);
                    match done {
                        Ok(()) => drop(failures.remove(&group)),
                        Err(_) => *failures.entry(group).or_default() += 1,
                    }
                }
                Err(error) => tracing::error!(%error, "a reconcile action panicked"),
            },
        }
    }
}

enum Action {
    Open(Arc<ReplicaSpec>),
    Remove(GroupId),
}

impl Action {
    fn group(&self) -> GroupId {
        match self {
            Action::Open(spec) => spec.group,
            Action::Remove(group) => *group,
        }
    }
}

/// Groups whose specs differ.
fn changed_groups(before: &Desired, after: &Desired) -> impl Iterator<Item = GroupId> {
    before.diff(after).map(|difference| match difference {
        DiffItem::Add(group, _) | DiffItem::Remove(group, _) | DiffItem::Update { new: (group, _), .. } => *group,
    })
}

/// Updates the slots of the groups that have changed, and returns the groups that may be opened as a result.
fn assign_slots(host: &Host, wanted: &Desired, changed: &BTreeSet<GroupId>) -> Vec<GroupId> {
    let mut slots = host.slots.lock();
    for group in changed {
        match wanted.get(group).filter(|spec| !spec.loading && !spec.stream.is_internal()) {
            Some(spec) => slots.request(*group, spec.stream_id, spec.closed),
            None => slots.release(*group),
        }
    }
    slots.assign(capacity::running_replicas_max(host.node.options.memory.limit_bytes()))
}

/// The action for one group, if it needs one.
fn due(host: &Host, wanted: &Desired, group: GroupId) -> Option<Action> {
    let runs = || host.running.read().by_group.get(&group).is_some_and(|replica| !replica.is_removed());
    match wanted.get(&group) {
        // The group of a shard that is being restored would begin without the records that are still to come.
        Some(spec) if spec.loading => None,
        Some(_) if host.slots.lock().is_waiting(group) => None,
        Some(spec) => (!runs() || due_continuation(host, spec).is_some()).then(|| Action::Open(spec.clone())),
        None => host.held.lock().contains(&group).then_some(Action::Remove(group)),
    }
}

/// The term in which this node's replica has yet to continue its group alone, after a recovery.
fn due_continuation(host: &Host, spec: &ReplicaSpec) -> Option<u64> {
    let Continuation { node, term } = spec.continuation?;
    (node == host.groups.node_id() && !host.groups.has_continued(spec.group, term)).then_some(term)
}

/// Performs an action, and pauses if it fails. `failures` counts the failures before.
async fn act(host: Arc<Host>, action: Action, slots: Arc<Semaphore>, failures: u32) -> (GroupId, Result<(), String>) {
    let group = action.group();
    let mut peers_up = host.groups.peers_up();
    peers_up.mark_unchanged();
    if let (Action::Open(_), Some(limit)) = (&action, host.opens_below.get()) {
        let _ = limit.clone().wait_for(|limit| group < *limit).await.is_ok();
    }
    if let Action::Remove(_) = action {
        wait_for_step_down(&host, group).await;
        wait_while_needed(&host, group).await;
    }
    let slot = slots.acquire_owned().await;
    let done = match action {
        // Boxed, because thousands of these tasks wait for a slot after a start.
        Action::Open(spec) => Box::pin(open(&host, spec)).await,
        // While this waited for a slot, the catalog may have listed the replica again, and its group may
        // let it vote.
        Action::Remove(_) if host.desired.borrow().contains_key(&group) => Ok(()),
        Action::Remove(group) => Box::pin(remove(&host, group)).await,
    };
    drop(slot);
    if let Err(why) = &done {
        if (failures + 1).is_power_of_two() {
            tracing::error!(%group, why, failures, "cannot open or remove a replica; trying again");
        }
        let pause = PAUSES.pause(failures);
        let _ = tokio::time::timeout(pause, peers_up.changed()).await.is_ok();
    }
    (group, done)
}

async fn open(host: &Arc<Host>, spec: Arc<ReplicaSpec>) -> Result<(), String> {
    if let Some(term) = due_continuation(host, &spec) {
        tracing::warn!(group = %spec.group, term, "continuing the group with this replica alone, after a recovery");
        stop(host, spec.group).await;
        host.hold(spec.group);
        host.groups.continue_alone(spec.group, term).await.map_err(|error| error.to_string())?;
    }
    let state = host.node.new_state();
    state.activity.get_or_init(|| (spec.group, host.node.active.clone()));
    let index_memory = host.node.options.memory.share(Purpose::PartitionIndex).clone();
    state.topic_readers().index.lock().enable(index_memory);
    // A replica that returns to a group has lost its votes, so only the replicas of a new group may
    // initialise it.
    let initial_members = if spec.bootstrap { spec.initial_members.clone() } else { Vec::new() };
    let (preferred_leader, sync) = (spec.preferred_leader, spec.durability == Durability::Fsync);
    let options = GroupOptions { initial_members, preferred_leader, sync };
    let machine = Box::new(ShardMachine(state.clone()));
    host.hold(spec.group);
    host.loads.end(spec.group).await;
    let group = host.groups.open(spec.group, options, machine).await.map_err(|error| error.to_string())?;
    let replica = Replica::new(host.groups.clone(), group, spec.clone(), state, host.node.clone());
    host.register(&replica);
    // The spec may have changed while the group was opening.
    if let Some(newest) = host.desired.borrow().get(&spec.group) {
        replica.set_spec(newest);
    }
    replica.check_fitness();
    tokio::spawn(supervisor::run(host.clone(), replica));
    Ok(())
}

/// Closes a replica if it runs. Its data stays.
async fn stop(host: &Host, group: GroupId) {
    let replica = host.running.read().by_group.get(&group).cloned();
    replica.iter().for_each(|replica| host.unregister(replica));
    host.groups.close(group).await;
}

/// A leader that has removed itself hands over a moment later. If it were closed before that, the voters would wait ten
/// seconds for it, because its node is still up.
async fn wait_for_step_down(host: &Host, group: GroupId) {
    let Some(mut status) = host.groups.get(group).map(|group| group.status()) else { return };
    let me = host.groups.node_id();
    let has_stepped_down = status.wait_for(|status| !status.leading || status.voters.contains(&me));
    let _ = tokio::time::timeout(STEP_DOWN_TIMEOUT, has_stepped_down).await.is_ok();
}

/// Keeps a released replica, closed, until its shard does not need it or lists it again.
async fn wait_while_needed(host: &Host, group: GroupId) {
    let is_needed = || host.is_needed.get().is_some_and(|it| it(group)) && !host.desired.borrow().contains_key(&group);
    if is_needed() {
        tracing::info!(%group, "keeping a released replica until most of its shard's replicas are present");
        stop(host, group).await;
    }
    while is_needed() {
        tokio::time::sleep(NEED_CHECK_INTERVAL).await;
    }
}

async fn remove(host: &Arc<Host>, group: GroupId) -> Result<(), String> {
    if host.node.catalog().is_some_and(|catalog| catalog.is_set_aside(host.groups.node_id(), group)) {
        stop(host, group).await;
        host.groups.set_aside(group).await;
        host.held.lock().remove(&group);
        return Ok(());
    }
    let replica = host.running.read().by_group.get(&group).cloned();
    tracing::info!(%group, was_running = replica.is_some(), "deleting a released replica");
    replica.iter().for_each(|replica| replica.mark_removed());
    host.loads.end(group).await;
    host.groups.destroy(group).await.map_err(|error| error.to_string())?;
    replica.iter().for_each(|replica| host.unregister(replica));
    host.held.lock().remove(&group);
    Ok(())
}
