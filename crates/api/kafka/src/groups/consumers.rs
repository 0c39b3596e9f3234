//! The members of one group that use the consumer protocol (KIP-848), and the partitions that they own. It reads no clock.
//!
//! ```text
//!   free ──► granted ── reported ──► confirmed ── the target changes ──► withdrawn ── no longer reported ──► free
//! ```
//! The [`assignors`] compute a target for each member, and each heartbeat moves its member one step towards that target.
//! A member's epoch rises whenever its assignment changes, so the epoch of a request shows which assignment the member knew.
//!
//! Holds: a partition is granted only after its owner has reported it released, or was removed. After a change of the
//! coordinator, a partition that no member has claimed is granted only when its unknown owner would have been removed.

mod assignors;
mod takeover;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use thalweg_memory::{Reservation, Share};
use thalweg_types::{Partition, StreamId, StreamName};
use tokio::time::Instant;

use super::group::{Member, Now, no_memory};
use crate::failure::{Code, Result};
pub(super) use assignors::{Assignor, Plan, Targets};
use takeover::Takeover;

/// A member is removed after this silence. It is Kafka's default.
pub(super) const SESSION: Duration = Duration::from_secs(45);
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(3);
/// The interval of a member that waits for partitions.
const WAITING_INTERVAL: Duration = Duration::from_millis(500);
/// If the targets of a plan are not installed in this time, another heartbeat computes them.
const PLANNING_MAX: Duration = Duration::from_secs(10);
/// What a partition takes in a target, with its owner and in a takeover.
const PARTITION_BYTES: usize = 128;
/// What a topic takes in a subscription and in the layout of the group.
const TOPIC_BYTES: usize = 128;
/// The epochs with which a member joins, leaves, and leaves in order to return with the same instance id.
pub(super) const JOINING: i32 = 0;
pub(super) const LEAVING: i32 = -1;
pub(super) const RESTARTING: i32 = -2;

pub(super) type TopicPartition = (StreamId, Partition);
/// The topics that exist, each with its number of partitions.
pub(super) type Layout = BTreeMap<StreamName, (StreamId, u32)>;

/// What a member has asked for. [`Member::topics`] has the result.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Subscription {
    pub(super) names: BTreeSet<StreamName>,
    /// Empty without one.
    pub(super) pattern: String,
    /// The revision of the catalog in which the pattern was evaluated.
    pub(super) revision: u64,
}

/// A subscription with the topics that it covers.
pub(super) struct Resolved {
    pub(super) subscription: Arc<Subscription>,
    pub(super) topics: BTreeSet<StreamName>,
    pub(super) layout: Layout,
}

/// A heartbeat. `None` means that a value has not changed since the member's last one.
pub(super) struct Heartbeat<'r> {
    pub(super) id: &'r str,
    pub(super) epoch: i32,
    /// The sender, without its topics.
    pub(super) member: Member,
    pub(super) rebalance: Option<Duration>,
    pub(super) assignor: Option<Assignor>,
    pub(super) resolved: Option<Resolved>,
    pub(super) owned: Option<BTreeSet<TopicPartition>>,
}

/// The answer to a heartbeat.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Assigned {
    pub(super) epoch: i32,
    pub(super) interval: Duration,
    pub(super) partitions: Vec<TopicPartition>,
}

/// A partition that a member may be reading.
#[derive(Clone, Copy, Debug)]
struct Grant {
    /// The member's epoch from which it has had the partition; 0 if an earlier coordinator has granted it.
    since: i32,
    /// Whether the member's last report contained it.
    is_confirmed: bool,
    /// The member's epoch from which its assignment has lacked the partition.
    withdrawn: Option<i32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Presence {
    Active,
    /// A static member has left, and its target waits for its successor.
    Restarting,
    /// It may not commit. It keeps its partitions from others until it joins again, because a client hears of its removal
    /// in the background, while its application may still be reading.
    Dismissed,
}

pub(super) struct Consumer {
    pub(super) member: Member,
    pub(super) subscription: Arc<Subscription>,
    pub(super) epoch: i32,
    /// Sorted.
    pub(super) target: Vec<TopicPartition>,
    assignor: Option<Assignor>,
    presence: Presence,
    grants: BTreeMap<TopicPartition, Grant>,
    /// Whether a part of its last report was ignored, because it came with an earlier epoch and may have been a late copy.
    owes_report: bool,
    /// The epoch that it had at the last coordinator, if it was adopted.
    former_epoch: Option<i32>,
    heard: Instant,
    /// Since when it has had partitions outside its target without releasing any.
    owes_since: Option<Instant>,
    memory: Reservation,
}

#[derive(Default)]
pub(super) struct Consumers {
    members: BTreeMap<String, Consumer>,
    /// The partitions of all grants.
    taken: BTreeSet<TopicPartition>,
    layout: Layout,
    /// Pays for the partitions of the layout.
    memory: Option<Reservation>,
    /// The highest epoch of any member so far.
    epoch: i32,
    is_outdated: bool,
    planning_since: Option<Instant>,
    /// The topics of classic members. They own all partitions of these, once these members have released them.
    yielded: BTreeSet<StreamId>,
    /// Whether classic members have received the partitions from this coordinator.
    has_yielded: bool,
    /// Whether members of the last dismissal may be left. It saves a search in each heartbeat.
    has_dismissed: bool,
    takeover: Option<Takeover>,
}

impl Consumer {
    /// The partitions that it has been told to read.
    pub(super) fn assignment(&self) -> impl Iterator<Item = TopicPartition> {
        self.grants.iter().filter(|(_, grant)| grant.withdrawn.is_none()).map(|(partition, _)| *partition)
    }

    fn has_reached(&self, target: &[TopicPartition]) -> bool {
        self.grants.keys().eq(target) && self.grants.values().all(|it| it.is_confirmed && it.withdrawn.is_none())
    }

    fn streams(&self, layout: &Layout) -> BTreeSet<StreamId> {
        self.member.topics.iter().filter_map(|topic| Some(layout.get(topic)?.0)).collect()
    }

    /// Applies the partitions that the member has reported at an epoch. Returns those that it has released.
    fn report(&mut self, epoch: i32, owned: Option<&BTreeSet<TopicPartition>>) -> Vec<TopicPartition> {
        let released = self.grants.extract_if(.., |partition, grant| {
            let is_owned = owned.map_or(grant.is_confirmed, |owned| owned.contains(partition));
            match grant.withdrawn {
                Some(withdrawn) if epoch >= withdrawn && !is_owned => return true,
                Some(_) => grant.is_confirmed |= is_owned,
                None if epoch >= grant.since => grant.is_confirmed = is_owned,
                None => {}
            }
            false
        });
        let released = released.map(|(partition, _)| partition).collect();
        self.owes_report =
            owned.is_some_and(|owned| self.grants.iter().any(|(it, grant)| grant.is_confirmed != owned.contains(it)));
        released
    }
}

fn partition_bytes<'l>(topics: impl Iterator<Item = &'l (StreamId, u32)>) -> usize {
    topics.map(|(_, count)| *count as usize * PARTITION_BYTES).sum()
}

impl Consumers {
    pub(super) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&String, &Consumer)> {
        self.members.iter()
    }

    pub(super) fn get(&self, id: &str) -> Option<&Consumer> {
        self.members.get(id)
    }

    /// Leaves these topics to the classic members, and takes back all others.
    pub(super) fn yield_topics<'t>(&mut self, topics: impl Iterator<Item = &'t StreamName>) {
        self.yielded.clear();
        // A classic group has no layout, and may have thousands of topics.
        if !self.layout.is_empty() {
            self.yielded.extend(topics.filter_map(|topic| Some(self.layout.get(topic)?.0)));
        }
    }

    /// Whether a member has a partition of the stream.
    pub(super) fn reads(&self, stream: StreamId) -> bool {
        self.taken.range((stream, 0)..=(stream, Partition::MAX)).next().is_some()
    }

    /// Whether no member here has a partition of the yielded topics.
    pub(super) fn has_released(&self) -> bool {
        !self.yielded.iter().any(|stream| self.reads(*stream))
    }

    pub(super) fn epoch(&self) -> i32 {
        self.epoch
    }

    /// Its state in Kafka's words.
    pub(super) fn state(&self) -> &'static str {
        let is_settled =
            |member: &Consumer| member.presence == Presence::Restarting || member.has_reached(&member.target);
        match self.is_outdated {
            true => "Assigning",
            false if self.members.values().all(is_settled) => "Stable",
            false => "Reconciling",
        }
    }

    /// The assignor that most members have asked for.
    pub(super) fn assignor(&self) -> Assignor {
        let votes = |assignor| self.members.values().filter(|member| member.assignor == Some(assignor)).count();
        if votes(Assignor::Range) > votes(Assignor::Uniform) { Assignor::Range } else { Assignor::Uniform }
    }

    /// Follows the catalog. Partitions that are added to a topic are never refused.
    pub(super) fn set_layout(&mut self, layout: Layout) {
        self.is_outdated |= layout != self.layout;
        self.layout = layout;
        if let Some(memory) = &mut self.memory {
            memory.resize(partition_bytes(self.layout.values()));
        }
    }

    /// Applies a heartbeat whose epoch is not negative. [`Consumers::reconcile`] then gives the answer.
    pub(super) fn hear(&mut self, mut beat: Heartbeat<'_>, share: &Share, now: Now) -> Result<()> {
        if self.members.get(beat.id).is_some_and(|known| known.presence == Presence::Dismissed) {
            // After this error, unlike `UnknownMember`, every client joins again with the same id.
            if beat.epoch != JOINING {
                return Err(Code::FencedEpoch.into());
            }
            self.remove(beat.id);
        }
        let is_new = match self.members.get(beat.id) {
            Some(known) if beat.epoch > known.epoch => return Err(Code::FencedEpoch.into()),
            Some(known) if beat.epoch != JOINING && known.presence == Presence::Restarting => {
                return Err(Code::FencedEpoch.into());
            }
            // Clients report their partitions only when they change, and after this error.
            Some(known) if beat.epoch != JOINING && known.owes_report && beat.owned.is_none() => {
                return Err(Code::CoordinatorNotAvailable.into());
            }
            known => known.is_none(),
        };
        if is_new {
            self.admit(&mut beat, share, now)?;
        } else if let Some(resolved) = beat.resolved.take() {
            self.subscribe(beat.id, resolved, share)?;
        }
        if let Some(owned) = &beat.owned {
            self.claim(beat.id, owned, now)?;
        }
        let consumer = self.members.get_mut(beat.id).ok_or(Code::UnknownMember)?;
        consumer.heard = now.at;
        consumer.presence = Presence::Active;
        consumer.member.owner = beat.member.owner;
        consumer.member.rebalance = beat.rebalance.unwrap_or(consumer.member.rebalance);
        if beat.assignor.is_some() && beat.assignor != consumer.assignor {
            consumer.assignor = beat.assignor;
            self.is_outdated = true;
        }
        if beat.epoch == JOINING {
            // The grants stay, because this may be a late copy of the member's first request.
            consumer.grants.values_mut().for_each(|grant| grant.is_confirmed = false);
        }
        for partition in consumer.report(beat.epoch, beat.owned.as_ref()) {
            self.taken.remove(&partition);
            consumer.owes_since = None;
        }
        Ok(())
    }

    /// Adds a member that joins, or one of the last coordinator.
    fn admit(&mut self, beat: &mut Heartbeat<'_>, share: &Share, now: Now) -> Result<()> {
        let former_epoch = Some(beat.epoch).filter(|epoch| *epoch != JOINING);
        if former_epoch.is_some() {
            self.check_heir(beat, now)?;
        }
        let incomplete = || Code::InvalidRequest.because("a member must join with its subscription and its timeout");
        let resolved = beat.resolved.take().filter(|_| beat.rebalance.is_some()).ok_or_else(incomplete)?;
        let twin = beat.member.instance.as_deref().and_then(|instance| self.with_instance(instance));
        let twin = twin.map(|(id, twin)| (id.clone(), twin.presence));
        match (&twin, former_epoch) {
            (Some(_), Some(_)) => return Err(Code::FencedInstance.into()),
            (Some((_, Presence::Active | Presence::Dismissed)), None) => {
                return Err(Code::UnreleasedInstance.because(format!(
                    "another member has this `group.instance.id`: stop it, or wait {} seconds if it has crashed",
                    SESSION.as_secs()
                )));
            }
            (Some((_, Presence::Restarting)) | None, _) => {}
        }
        let owner = beat.member.owner.clone();
        let consumer = Consumer {
            member: std::mem::replace(&mut beat.member, Member { owner, ..Member::default() }),
            subscription: Arc::default(),
            epoch: former_epoch.unwrap_or(self.epoch).saturating_add(1).max(now.generation),
            target: Vec::new(),
            assignor: None,
            presence: Presence::Active,
            grants: BTreeMap::new(),
            owes_report: false,
            former_epoch,
            heard: now.at,
            owes_since: None,
            memory: share.empty(),
        };
        let epoch = consumer.epoch;
        self.members.insert(beat.id.to_owned(), consumer);
        if let Err(refusal) = self.subscribe(beat.id, resolved, share) {
            self.members.remove(beat.id);
            return Err(refusal);
        }
        self.epoch = self.epoch.max(epoch);
        self.is_outdated = true;
        // Assignors keep a partition with the member in whose target it is, so the other members are not disturbed.
        let target = twin.and_then(|(twin, _)| self.members.remove(&twin)).map(|twin| twin.target);
        self.members.entry(beat.id.to_owned()).and_modify(|consumer| consumer.target = target.unwrap_or_default());
        Ok(())
    }

    fn with_instance(&self, instance: &str) -> Option<(&String, &Consumer)> {
        self.members.iter().find(|(_, consumer)| consumer.member.instance.as_deref() == Some(instance))
    }

    /// Changes nothing if the memory is refused.
    fn subscribe(&mut self, id: &str, resolved: Resolved, share: &Share) -> Result<()> {
        let Resolved { subscription, topics, mut layout } = resolved;
        let consumer = self.members.get_mut(id).ok_or(Code::UnknownMember)?;
        layout.retain(|topic, _| !self.layout.contains_key(topic));
        let of_group = self.memory.get_or_insert_with(|| share.empty());
        let before = of_group.bytes();
        let member_bytes = consumer.member.bytes_with(topics.len())
            + id.len()
            + subscription.pattern.len()
            + TOPIC_BYTES * (subscription.names.len() + topics.len());
        if !of_group.grow_or_refuse(before + partition_bytes(layout.values()))
            || !consumer.memory.grow_or_refuse(member_bytes)
        {
            of_group.resize(before);
            return Err(no_memory());
        }
        consumer.memory.resize(member_bytes);
        self.is_outdated |= consumer.member.topics != topics || !layout.is_empty();
        self.layout.extend(layout);
        consumer.member.topics = topics;
        consumer.subscription = subscription;
        Ok(())
    }

    /// The input for new targets, if they are due and no other request computes them.
    pub(super) fn plan(&mut self, now: Now) -> Option<Plan> {
        if !self.is_outdated || self.planning_since.is_some_and(|since| now.at < since + PLANNING_MAX) {
            return None;
        }
        self.is_outdated = false;
        self.planning_since = Some(now.at);
        let members = self.members.iter().filter(|(_, consumer)| consumer.presence != Presence::Dismissed);
        let members = members.map(|(id, consumer)| assignors::Candidate {
            id: id.clone(),
            instance: consumer.member.instance.clone(),
            streams: consumer.streams(&self.layout),
            owned: consumer.assignment().collect(),
            target: consumer.target.clone(),
        });
        let partitions = self.layout.values().copied().collect();
        Some(Plan { assignor: self.assignor(), partitions, members: members.collect() })
    }

    /// The members may have changed since the plan. Any targets are safe, and the next plan corrects them.
    pub(super) fn install(&mut self, mut targets: Targets) {
        self.planning_since = None;
        for (id, consumer) in &mut self.members {
            consumer.target = targets.remove(id).unwrap_or_default();
        }
    }

    /// Withdraws what is not in the member's target, or else grants what is free.
    pub(super) fn reconcile(&mut self, id: &str, now: Now) -> Result<Assigned> {
        let awaits_dismissed = self.awaits_dismissed();
        let consumer =
            self.members.get_mut(id).filter(|it| it.presence == Presence::Active).ok_or(Code::UnknownMember)?;
        // Above the epochs of all earlier owners, so that a new coordinator can tell which claim is the latest.
        let next_epoch = self.epoch.max(consumer.epoch).saturating_add(1).max(now.generation);
        let target = Vec::from_iter(consumer.target.iter().filter(|it| !self.yielded.contains(&it.0)).copied());
        // Until the other members have arrived, the target would move partitions that later return.
        let is_gathering = self.yielded.is_empty() && self.takeover.as_ref().is_some_and(|it| it.is_gathering(now));
        let owes = !is_gathering && consumer.grants.keys().any(|partition| target.binary_search(partition).is_err());
        let mut has_changed = false;
        if owes {
            let streams = consumer.streams(&self.layout);
            for (partition, grant) in consumer.grants.iter_mut().filter(|(_, grant)| grant.withdrawn.is_none()) {
                // A member that has yet to confirm a partition may be about to start it, so a report without it would
                // prove nothing. It never confirms a topic that it does not subscribe to.
                let may_withdraw = grant.is_confirmed || !streams.contains(&partition.0);
                if may_withdraw && target.binary_search(partition).is_err() {
                    grant.withdrawn = Some(next_epoch);
                    has_changed = true;
                }
            }
        }
        let is_releasing = owes || consumer.grants.values().any(|grant| grant.withdrawn.is_some());
        consumer.owes_since = is_releasing.then(|| consumer.owes_since.unwrap_or(now.at));
        for partition in target.iter().filter(|_| !is_releasing && !awaits_dismissed) {
            let is_free = !self.taken.contains(partition);
            if is_free && self.takeover.as_mut().is_none_or(|takeover| takeover.try_grant(*partition, now)) {
                self.taken.insert(*partition);
                consumer.grants.insert(*partition, Grant { since: next_epoch, is_confirmed: false, withdrawn: None });
                has_changed = true;
            }
        }
        if has_changed {
            consumer.epoch = next_epoch;
            self.epoch = self.epoch.max(next_epoch);
        }
        let is_waiting = self.planning_since.is_some() || !consumer.has_reached(&target);
        Ok(Assigned {
            epoch: consumer.epoch,
            interval: if is_waiting { WAITING_INTERVAL } else { HEARTBEAT_INTERVAL },
            partitions: consumer.assignment().collect(),
        })
    }

    /// Whether a dismissed member reads a stream that was replaced. For its client, the new stream has the same partitions.
    pub(super) fn awaits_dismissed(&mut self) -> bool {
        self.has_dismissed = self.has_dismissed && self.members.values().any(|it| it.presence == Presence::Dismissed);
        self.has_dismissed && {
            let streams = BTreeSet::from_iter(self.layout.values().map(|(stream, _)| *stream));
            let dismissed = self.members.values().filter(|it| it.presence == Presence::Dismissed);
            dismissed.flat_map(|it| it.grants.keys()).any(|(stream, _)| !streams.contains(stream))
        }
    }

    /// Clients release their partitions before they leave. Leaving twice is no error.
    pub(super) fn leave(&mut self, id: &str, epoch: i32, now: Now) {
        match self.members.get_mut(id) {
            Some(it) if epoch == RESTARTING && it.member.instance.is_some() && it.presence != Presence::Dismissed => {
                std::mem::take(&mut it.grants).keys().for_each(|partition| _ = self.taken.remove(partition));
                it.presence = Presence::Restarting;
                it.owes_since = None;
                it.heard = now.at;
            }
            _ => self.remove(id),
        }
    }

    /// Accepts any epoch from the grant on (KIP-1251), because a commit can cross the answer that raises the epoch.
    pub(super) fn may_commit(&self, id: &str, epoch: i32, partition: TopicPartition) -> Result<()> {
        if let Some(takeover) = self.takeover.as_ref().filter(|it| it.adopts() && !self.members.contains_key(id)) {
            // Its next heartbeat shows what it owns. librdkafka would pass a refusal on to its application.
            return if takeover.knows(partition) { Err(Code::CoordinatorLoading.into()) } else { Ok(()) };
        }
        let consumer = self.members.get(id).filter(|it| it.presence == Presence::Active).ok_or(Code::UnknownMember)?;
        let is_allowed = match consumer.grants.get(&partition) {
            Some(grant) => (grant.since..=consumer.epoch).contains(&epoch),
            // As in Kafka, an application may set the offset of a partition that no member reads.
            None => {
                let may_have_owner = self.takeover.as_ref().is_some_and(|takeover| takeover.may_be_owned(partition));
                let is_free = !self.yielded.contains(&partition.0) && !self.taken.contains(&partition);
                epoch == consumer.epoch && is_free && !may_have_owner
            }
        };
        if is_allowed { Ok(()) } else { Err(Code::StaleEpoch.into()) }
    }

    /// Makes all members join again, and refuses their commits until then.
    pub(super) fn dismiss(&mut self) {
        self.expel(|_, consumer| consumer.grants.is_empty());
        self.members.values_mut().for_each(|consumer| consumer.presence = Presence::Dismissed);
        self.has_dismissed = true;
        self.takeover.iter_mut().for_each(Takeover::refuse_heirs);
        self.is_outdated = true;
    }

    /// Removes the members that are silent, or have not released a partition in time. Returns how many.
    pub(super) fn tick(&mut self, now: Now) -> usize {
        self.takeover.take_if(|takeover| takeover.has_ended(now));
        // The request that had the plan has failed.
        self.is_outdated |= self.planning_since.take_if(|since| now.at >= *since + PLANNING_MAX).is_some();
        self.expel(|_, consumer| {
            now.at >= consumer.heard + SESSION
                || consumer.owes_since.is_some_and(|since| now.at >= since + consumer.member.rebalance)
        })
    }

    /// Returns how many members were removed.
    pub(super) fn expel(&mut self, is_expelled: impl Fn(&str, &Consumer) -> bool) -> usize {
        let expelled = Vec::from_iter(self.iter().filter(|(id, it)| is_expelled(id, it)).map(|(id, _)| id.clone()));
        expelled.iter().for_each(|id| self.remove(id));
        expelled.len()
    }

    fn remove(&mut self, id: &str) {
        if let Some(consumer) = self.members.remove(id) {
            consumer.grants.keys().for_each(|partition| _ = self.taken.remove(partition));
            self.is_outdated = true;
        }
    }
}

#[cfg(test)]
mod consumers_test;
