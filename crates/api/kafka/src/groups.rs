//! Groups in Kafka's classic protocol, and in its consumer protocol.
//!
//! ```text
//!   members ──► the leader of the controller, which keeps them in memory ([`group`], [`consumers`])
//!   commits ──► through it to the shards of each partition ([`commits`])
//! ```
//! In the classic protocol, one of the members assigns the partitions, and the coordinator only passes that on. In the
//! consumer protocol, the coordinator assigns them. With its first commit in a stream, a group becomes a consumer group of
//! that stream, which commands, health and backups know.
//!
//! The members of a *worker group*, such as those of Kafka Connect, read no topic and only elect a leader. Such a group exists
//! only in memory.
//!
//! Holds: a new coordinator takes over the members that report to it, and lets them commit before the partitions are assigned
//! again. So its change makes no member read a record twice, if its heartbeats are at most five seconds apart.

mod admin;
mod batched;
mod commits;
mod consumers;
mod delete_offsets;
mod expiry;
mod group;
mod heartbeats;
mod membership;
mod refused;
mod registry;
mod revocation;
mod rights;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_catalog::{Catalog, ConsumerGroup};
use thalweg_memory::Reservation;
use thalweg_types::{Partition, StreamName, UnixMillis};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use crate::Kafka;
use crate::failure::{Code, Failure, Result};
use crate::tenant::{GROUPS_MAX, Shares};
use crate::wire::consumer::assigned_partitions;
use expiry::LastUse;
use group::{Group, Incarnation, Now, TAKEOVER};
pub use refused::RefusedCommit;
use refused::RefusedCommits;
use registry::Unused;

/// How often the timeouts of members are checked, while there are any.
const TICK: Duration = Duration::from_millis(100);
/// If the timeouts were not checked for this long, the process was frozen, and another node may be the coordinator by now.
const STALL: Duration = Duration::from_secs(3);
/// 2026-01-01, from which generations count seconds.
const GENERATIONS_SINCE_SECS: u64 = 1_767_225_600;

/// The groups that have members.
#[derive(Default)]
pub(crate) struct Coordinator {
    tenure: Mutex<Option<Tenure>>,
    has_groups: Notify,
}

/// The time for which this node leads the controller.
struct Tenure {
    since: Instant,
    /// The catalog when it began, until the takeover has ended.
    inherited: Option<Arc<Catalog>>,
    groups: BTreeMap<String, Group>,
    /// The groups that have lost their last member during the takeover.
    emptied: BTreeSet<String>,
    /// When the timeouts were last checked, or the first group received a member.
    ticked: Instant,
    used: LastUse,
    unused: Unused,
    /// The slots of the groups that have ended, but may still be registered. So no tenant can fill the catalog's list.
    lingering: BTreeMap<String, Reservation>,
    refused: RefusedCommits,
}

/// A member of a group, as far as one stream is concerned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KafkaMember {
    /// The id that the coordinator has given it. It begins with the name of its client.
    pub id: String,
    /// The address from which it has joined.
    pub host: String,
    /// When it has joined.
    pub joined: UnixMillis,
    /// Its partitions of the stream.
    pub partitions: Vec<Partition>,
}

impl Kafka {
    /// The members of a group, with their partitions of a stream; `None` if this node is not the coordinator.
    ///
    /// Any member can delay a rebalance, so all are listed. Only a group whose members could read the stream, but have all
    /// moved on to other topics, has none here.
    pub fn members(&self, stream: &StreamName, group: &str) -> Option<Vec<KafkaMember>> {
        let catalog = self.parts.node.catalog.borrow().clone();
        let members = self.with_group(group, |group, _| {
            let reads_others = |member: &group::Member| !member.topics.is_empty() && !member.topics.contains(stream);
            let could_read = |member: &group::Member| {
                member.owner.as_ref().is_none_or(|owner| self.read_denial(&owner.caller, Some(stream)).is_none())
            };
            if group.members().all(|(_, member)| reads_others(member) && could_read(member)) {
                return Ok(Vec::new());
            }
            let member = |(id, member): (&String, &group::Member)| {
                let assignment = admin::assignment_of(&catalog, group, id, member);
                let assigned = assigned_partitions(&assignment).into_iter().flatten();
                let partitions =
                    assigned.filter(|(topic, _)| *topic == stream.as_str()).flat_map(|(_, partitions)| partitions);
                let partitions = partitions.filter_map(|partition| partition.try_into().ok()).collect();
                KafkaMember { id: id.clone(), host: member.host.clone(), joined: member.joined, partitions }
            };
            Ok(group.members().map(member).collect())
        });
        members.ok()
    }

    /// The groups whose commits fail for a lasting reason; `None` if this node is not the coordinator.
    pub fn refused_commits(&self) -> Option<Vec<RefusedCommit>> {
        let catalog = self.parts.node.catalog.borrow().clone();
        let tenure = self.coordinator.tenure.lock();
        let recent = tenure.as_ref()?.refused.recent(self.parts.node.clock.now());
        Some(recent.filter(|refused| catalog.stream(&refused.stream).is_some()).cloned().collect())
    }

    /// Records the outcome of a commit for [`Kafka::refused_commits`].
    fn note_commit(&self, stream: &StreamName, group: &str, failure: Option<&Failure>) {
        let mut tenure = self.coordinator.tenure.lock();
        let Some(tenure) = tenure.as_mut() else { return };
        match failure {
            None => tenure.refused.remove(stream, group),
            Some(failure) if failure.code.is_transient() => {}
            // A member notices by itself that it has lost a partition.
            Some(Failure { code: Code::UnknownTopic | Code::UnknownMember | Code::StaleEpoch, .. }) => {}
            Some(failure) => tenure.refused.insert(RefusedCommit {
                stream: stream.clone(),
                group: group.to_owned(),
                reason: failure.text.clone(),
                last: self.parts.node.clock.now(),
            }),
        }
    }

    /// Ends the sessions of silent members and deletes unused groups, whenever this node leads the controller. Never returns.
    pub async fn coordinate(self: Arc<Self>) {
        let mut leads = self.parts.node.leads_controller.clone();
        while leads.wait_for(|leads| *leads).await.is_ok() {
            tokio::select! {
                biased;
                _ = async { leads.wait_for(|leads| !*leads).await.is_ok() } => {}
                () = self.serve_tenure() => {}
            }
            // Members that wait for an answer are told to find the next coordinator.
            *self.coordinator.tenure.lock() = None;
        }
    }

    async fn serve_tenure(&self) {
        // This node's copy may still lack the last registration of the previous coordinator.
        let catalog = loop {
            match self.parts.node.confirmed_catalog().await {
                Ok(catalog) => break catalog,
                Err(_) => sleep(TICK).await,
            }
        };
        *self.coordinator.tenure.lock() = Some(Tenure::new(catalog));
        let end_takeover = async {
            sleep(TAKEOVER).await;
            self.coordinator.tenure.lock().iter_mut().for_each(|tenure| tenure.inherited = None);
        };
        tokio::join!(
            biased;
            self.watch_members(),
            self.expire_groups(),
            self.expel_revoked_members(),
            self.remove_unused_registrations(),
            end_takeover,
        );
    }

    async fn watch_members(&self) {
        loop {
            self.coordinator.has_groups.notified().await;
            while !self.may_be_coordinator().await || self.tick() {
                sleep(TICK).await;
            }
        }
    }

    /// After a stall, waits for a quorum of the controller. A node that was replaced learns that in the meantime.
    async fn may_be_coordinator(&self) -> bool {
        let has_stalled = self.coordinator.tenure.lock().as_ref().is_some_and(Tenure::has_stalled);
        !has_stalled || self.parts.node.confirmed_catalog().await.is_ok()
    }

    /// Returns whether any group has members.
    fn tick(&self) -> bool {
        let catalog = self.parts.node.catalog.borrow().clone();
        let mut tenure = self.coordinator.tenure.lock();
        let Some(tenure) = tenure.as_mut() else { return false };
        let now = self.now(tenure);
        tenure.ticked = now.at;
        tenure.groups.values_mut().for_each(|group| group.tick(now));
        for (name, group) in tenure.groups.extract_if(.., |_, group| group.is_finished()) {
            let had_consumers = group.consumers().epoch() > 0 || catalog.assigned_group(&name) > Some(0);
            tenure.lingering.extend(group.slot.filter(|_| had_consumers).map(|slot| (name.clone(), slot)));
            tenure.emptied.extend((now.is_taking_over && tenure.emptied.len() < GROUPS_MAX).then_some(name));
        }
        !tenure.groups.is_empty()
    }

    fn now(&self, tenure: &Tenure) -> Now {
        Now {
            at: Instant::now(),
            generation: generation_at(self.parts.node.clock.now()),
            moved_generation: 0,
            is_taking_over: tenure.since.elapsed() < TAKEOVER,
            had_offsets: false,
            had_consumers: false,
            coordinator_since: tenure.since,
        }
    }

    /// Runs a step that adds no member.
    fn with_group<T>(&self, name: &str, step: impl FnOnce(&mut Group, Now) -> Result<T>) -> Result<T> {
        self.with_group_for(&self.shares, name, step)
    }

    /// Runs a step of a group, which may have no members. They are dismissed first if an operator has moved the group, or
    /// has recreated or converted one of its streams.
    fn with_group_for<T>(
        &self,
        shares: &Shares,
        name: &str,
        step: impl FnOnce(&mut Group, Now) -> Result<T>,
    ) -> Result<T> {
        let catalog = self.parts.node.catalog.borrow().clone();
        let mut tenure = self.coordinator.tenure.lock();
        let tenure = tenure.as_mut().ok_or(Code::NotCoordinator)?;
        if tenure.has_stalled() {
            // Requests that have waited in the sockets are from members that another coordinator may have replaced.
            return Err(Code::CoordinatorNotAvailable.into());
        }
        let mut now = self.now(tenure);
        let generation = |stream: &StreamName| Some(catalog.stream(stream)?.groups.get(name)?.generation);
        // A member that is taken over has not said what it reads.
        let streams = now.is_taking_over.then(|| admin::streams_of(&catalog, name)).into_iter().flatten();
        let saved = Vec::from_iter(streams.filter_map(|it| Some((it, catalog.stream(it)?.groups.get(name)?))));
        tenure.add_history(&mut now, name, &saved, self.parts.node.clock.now());
        // The heartbeats of classic members name no topics.
        let now = now.after_move(last_move(&catalog, name, saved.iter().map(|(stream, _)| *stream)));
        let incarnation_of = |topic: &StreamName| {
            let stream = catalog.stream(topic)?;
            Some(Incarnation { stream: stream.id, is_topic: stream.settings.partitions.is_some() })
        };
        if let Some(group) = tenure.groups.get_mut(name) {
            if group.followed != Some(catalog.revision()) {
                group.follow(generation, incarnation_of);
                let topics = group.topics().clone();
                group.set_layout(|| heartbeats::layout_of(&catalog, &*topics));
                group.followed = Some(catalog.revision());
            }
            let outcome = step(group, now);
            if now.is_taking_over {
                group.follow_for_adopted(saved.iter().map(|(stream, group)| (*stream, group.generation)));
            }
            return outcome;
        }
        let saved = saved.into_iter().map(|(stream, group)| (stream.clone(), group.generation)).collect();
        let mut group = Group::new(shares.members.clone(), saved);
        let outcome = step(&mut group, now)?;
        if !group.is_empty() {
            tenure.lingering.remove(name);
            group.slot = shares.groups.reserve_or_refuse(1);
            if group.slot.is_none() {
                return Err(Code::GroupFull.because(format!(
                    "`{}` has used up its share of the cluster's {GROUPS_MAX} groups with members: stop unused consumers",
                    shares.tenant
                )));
            }
            group.follow(generation, incarnation_of);
            if tenure.groups.is_empty() {
                tenure.ticked = now.at;
            }
            tenure.groups.insert(name.to_owned(), group);
            self.coordinator.has_groups.notify_one();
        }
        Ok(outcome)
    }
}

fn generation_at(time: UnixMillis) -> i32 {
    i32::try_from(time.secs().saturating_sub(GENERATIONS_SINCE_SECS)).unwrap_or(0)
}

/// The generation that the clock showed when the group was last moved in any of these streams.
fn last_move<'s>(catalog: &Catalog, group: &str, streams: impl IntoIterator<Item = &'s StreamName>) -> Option<i32> {
    streams.into_iter().filter_map(|it| catalog.stream(it)?.groups.get(group)?.moved_at).max().map(generation_at)
}

impl Tenure {
    fn new(catalog: Arc<Catalog>) -> Tenure {
        let now = Instant::now();
        Tenure {
            since: now,
            groups: BTreeMap::new(),
            emptied: BTreeSet::new(),
            ticked: now,
            used: LastUse::default(),
            unused: Unused::all_of(&catalog),
            lingering: BTreeMap::new(),
            refused: RefusedCommits::default(),
            inherited: Some(catalog),
        }
    }

    /// Adds what the group did before this tenure. `saved` has the group in each stream in which it has offsets.
    fn add_history(&self, now: &mut Now, name: &str, saved: &[(&StreamName, &ConsumerGroup)], time: UnixMillis) {
        let Some(inherited) = &self.inherited else {
            now.is_taking_over = false;
            return;
        };
        let began = time.minus_ms(self.since.elapsed().as_millis() as u64);
        let is_inherited = |group: &ConsumerGroup| group.generation <= inherited.revision();
        let is_first_commit = |stream: &StreamName, group: &ConsumerGroup| {
            let existed = inherited.stream(stream).is_some_and(|it| it.groups.contains_key(name));
            !existed && group.first_start.is_none() && group.created_at >= began
        };
        now.had_offsets = saved.iter().any(|(_, group)| is_inherited(group) || group.created_at < began);
        now.had_consumers = inherited.assigned_group(name).is_some();
        // The commit of an adopted member must not undo a move, or a dismissal by this coordinator.
        now.is_taking_over &= !self.emptied.contains(name)
            && saved.iter().all(|(stream, group)| is_inherited(group) || is_first_commit(stream, group));
    }

    fn has_stalled(&self) -> bool {
        !self.groups.is_empty() && self.ticked.elapsed() > STALL
    }
}
