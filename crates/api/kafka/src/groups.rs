//! Consumer groups in Kafka's classic protocol.
//!
//! ```text
//!   members ──► the leader of the controller, which keeps them in memory ([`group`], [`membership`])
//!   commits ──► through it to the shards of each partition ([`commits`])
//! ```
//! One of the members assigns the partitions; the coordinator only passes that on. With its first commit in a stream, a group
//! becomes a consumer group of that stream, which commands, health and backups know.
//!
//! Holds: a new coordinator takes over the members that report to it, and lets them commit before the partitions are assigned
//! anew. So its change makes no member read a record twice.

mod admin;
mod commits;
mod group;
mod membership;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_catalog::{Catalog, CatalogOperation};
use thalweg_memory::Share;
use thalweg_types::{Partition, StreamName, UnixMillis};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use crate::Kafka;
use crate::failure::{Code, Result};
use crate::wire::consumer::assigned_partitions;
use group::{Group, Now};

/// How often the timeouts of members are checked, while there are any.
const TICK: Duration = Duration::from_millis(100);
/// For this long, members of the last coordinator may still turn up. Their sessions are shorter by default.
const TAKEOVER: Duration = Duration::from_secs(60);
const GROUPS_MAX: usize = 10_000;
/// The memory of all members, with their subscriptions and assignments.
const MEMBER_BYTES_MAX: usize = 16 * 1024 * 1024;
/// A group is deleted after this time without members and commits, as in Kafka, or after the retention if that is longer.
const UNUSED_MS: u64 = 7 * 24 * 3_600_000;
const EXPIRY_INTERVAL: Duration = Duration::from_secs(3_600);
/// 2026-01-01, from which generations count seconds.
const GENERATIONS_SINCE_SECS: u64 = 1_767_225_600;

/// The groups that have members.
pub(crate) struct Coordinator {
    tenure: Mutex<Option<Tenure>>,
    has_groups: Notify,
    memory: Share,
}

/// The time for which this node leads the controller.
struct Tenure {
    since: Instant,
    /// That of the catalog when it began.
    revision: u64,
    groups: BTreeMap<String, Group>,
    /// The groups that have lost their last member during the takeover.
    emptied: BTreeSet<String>,
    /// When each group of the catalog was last used, as far as this node has seen.
    used: BTreeMap<String, Instant>,
}

impl Default for Coordinator {
    fn default() -> Coordinator {
        Coordinator { tenure: Mutex::default(), has_groups: Notify::new(), memory: Share::new(MEMBER_BYTES_MAX) }
    }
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
    /// The members of a group that subscribe to a stream; `None` if this node is not the coordinator.
    pub fn members(&self, stream: &StreamName, group: &str) -> Option<Vec<KafkaMember>> {
        let members = self.with_group(group, |group, _| {
            let members = group.members().filter(|(_, member)| member.topics.contains(stream));
            let member = |(id, member): (&String, &group::Member)| {
                let assigned = assigned_partitions(&member.assignment).into_iter().flatten();
                let partitions =
                    assigned.filter(|(topic, _)| *topic == stream.as_str()).flat_map(|(_, partitions)| partitions);
                let partitions = partitions.filter_map(|partition| partition.try_into().ok()).collect();
                KafkaMember { id: id.clone(), host: member.host.clone(), joined: member.joined, partitions }
            };
            Ok(members.map(member).collect())
        });
        members.ok()
    }

    /// Ends the sessions of silent members and deletes unused groups, whenever this node leads the controller. Never returns.
    pub async fn coordinate(self: Arc<Self>) {
        let mut leads = self.parts.node.leads_controller.clone();
        while leads.wait_for(|leads| *leads).await.is_ok() {
            let (revision, (groups, emptied, used)) = (self.parts.node.catalog.borrow().revision(), Default::default());
            let tenure = Tenure { since: Instant::now(), revision, groups, emptied, used };
            *self.coordinator.tenure.lock() = Some(tenure);
            tokio::select! {
                biased;
                _ = async { leads.wait_for(|leads| !*leads).await.is_ok() } => {}
                () = self.watch_members() => {}
                () = self.expire_groups() => {}
            }
            // Members that wait for an answer are told to find the next coordinator.
            *self.coordinator.tenure.lock() = None;
        }
    }

    async fn watch_members(&self) {
        loop {
            self.coordinator.has_groups.notified().await;
            while self.tick() {
                sleep(TICK).await;
            }
        }
    }

    /// Returns whether any group has members.
    fn tick(&self) -> bool {
        let mut tenure = self.coordinator.tenure.lock();
        let Some(tenure) = tenure.as_mut() else { return false };
        let now = self.now(tenure);
        tenure.groups.values_mut().for_each(|group| group.tick(now));
        for (name, _) in tenure.groups.extract_if(.., |_, group| group.is_empty()) {
            tenure.emptied.extend((now.is_taking_over && tenure.emptied.len() < GROUPS_MAX).then_some(name));
        }
        !tenure.groups.is_empty()
    }

    async fn expire_groups(&self) {
        loop {
            sleep(EXPIRY_INTERVAL).await;
            let catalog = self.parts.node.catalog.borrow().clone();
            let unused = self.coordinator.tenure.lock().as_mut().map(|tenure| tenure.unused(&catalog, Instant::now()));
            for (stream, group) in unused.into_iter().flatten() {
                let deleted = (self.parts.node.change)(CatalogOperation::DeleteGroup {
                    stream: stream.clone(),
                    group: group.clone(),
                })
                .await;
                tracing::info!(%stream, group, is_deleted = deleted.is_ok(), "a Kafka group is no longer in use");
            }
        }
    }

    fn now(&self, tenure: &Tenure) -> Now {
        let secs = self.parts.node.clock.now().secs().saturating_sub(GENERATIONS_SINCE_SECS);
        Now {
            at: Instant::now(),
            generation: i32::try_from(secs).unwrap_or(0),
            is_taking_over: tenure.since.elapsed() < TAKEOVER,
        }
    }

    /// Runs a step of a group, which may have no members. They are dismissed first if an operator has moved the group, or
    /// has recreated one of its topics.
    fn with_group<T>(&self, name: &str, step: impl FnOnce(&mut Group, Now) -> Result<T>) -> Result<T> {
        let catalog = self.parts.node.catalog.borrow().clone();
        let mut tenure = self.coordinator.tenure.lock();
        let tenure = tenure.as_mut().ok_or(Code::NotCoordinator)?;
        let (mut now, is_full) = (self.now(tenure), tenure.groups.len() >= GROUPS_MAX);
        let generation = |stream: &StreamName| Some(catalog.stream(stream)?.groups.get(name)?.generation);
        // A member that is taken over has not said what it reads.
        let streams = now.is_taking_over.then(|| admin::streams_of(&catalog, name)).into_iter().flatten();
        let saved = BTreeMap::from_iter(streams.filter_map(|stream| Some((stream.clone(), generation(stream)?))));
        // Its commit must not undo a move, or a dismissal by this coordinator.
        now.is_taking_over &=
            !tenure.emptied.contains(name) && saved.values().all(|generation| *generation <= tenure.revision);
        if let Some(group) = tenure.groups.get_mut(name) {
            group.follow(generation);
            group.follow_topics(|topic| Some(catalog.stream(topic)?.id));
            return step(group, now);
        }
        let mut group = Group::new(self.coordinator.memory.clone(), saved);
        let outcome = step(&mut group, now)?;
        if !group.is_empty() {
            if is_full {
                return Err(Code::GroupFull
                    .because(format!("the cluster already has the maximum of {GROUPS_MAX} groups with members")));
            }
            group.follow(generation);
            tenure.groups.insert(name.to_owned(), group);
            self.coordinator.has_groups.notify_one();
        }
        Ok(outcome)
    }

    /// Keeps a group of the catalog from expiring.
    fn note_use(&self, group: &str) {
        if let Some(used) = self.coordinator.tenure.lock().as_mut().and_then(|tenure| tenure.used.get_mut(group)) {
            *used = Instant::now();
        }
    }
}

impl Tenure {
    /// The groups that have expired, each with its stream.
    fn unused(&mut self, catalog: &Catalog, now: Instant) -> Vec<(StreamName, String)> {
        let (before, mut unused) = (std::mem::take(&mut self.used), Vec::new());
        for stream in catalog.streams() {
            for group in stream.groups.values().filter(|group| group.is_kafka) {
                let used = before
                    .get(&group.name)
                    .filter(|_| !self.groups.contains_key(&group.name))
                    .map_or(now, |used| *used);
                self.used.insert(group.name.clone(), used);
                if now - used > Duration::from_millis(UNUSED_MS.max(stream.retention_ms())) {
                    unused.push((stream.name.clone(), group.name.clone()));
                }
            }
        }
        unused
    }
}
