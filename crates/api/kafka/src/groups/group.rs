//! The members of one group, and the rebalances of its classic members. It reads no clock.
//!
//! ```text
//!   a member comes, goes or is silent ──► Joining ── all have joined ──► Syncing ── the leader assigns ──► Stable
//! ```
//! Holds: a generation begins only when each member of the last one has joined again or was removed, and only members of the
//! newest generation commit. A new coordinator elects no leader of a worker group while the former leader's session may last.

mod following;
mod member;
mod mixed;
mod owners;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use thalweg_memory::{Reservation, Share};
use thalweg_types::StreamName;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::consumers::{Consumers, LEAVING};
use crate::failure::{Code, Failure, Result};
use following::Dismissed;
pub(super) use following::Incarnation;
pub(super) use member::Member;
pub(super) use mixed::Commit;
use owners::Owner;
pub(super) use owners::Party;

/// The protocol type of consumers. Groups of any other type are worker groups.
pub(super) const CONSUMER: &str = "consumer";
/// For this long, members of the last coordinator may still turn up. Their sessions are shorter by default.
pub(super) const TAKEOVER: Duration = Duration::from_secs(60);
/// A new group waits this long after each arrival, because members often start together.
const GATHERING: Duration = Duration::from_millis(300);
/// And at most this long. The members of the last coordinator get it whole: their heartbeats are 3 s apart by default.
pub(super) const GATHERING_MAX: Duration = Duration::from_secs(5);
/// The timeouts of a member that has only sent heartbeats to this coordinator. They are the defaults of Java's client.
const ADOPTED_SESSION: Duration = Duration::from_secs(45);
const ADOPTED_REBALANCE: Duration = Duration::from_secs(300);
/// The session of an adopted member until it proves to be alive: two heartbeats by default. When its own session expires,
/// librdkafka discards its member id, but still delivers the requests that it has queued under that id.
const PROBATION_SESSION: Duration = Duration::from_secs(6);
/// Queued requests arrive together, so a heartbeat this long after the adoption is from a live member.
const PROOF_OF_LIFE: Duration = Duration::from_secs(1);
/// How far the generation that an adopted member reports may be ahead of the clock, and still count.
pub(super) const GENERATION_LEAD_MAX: i32 = 86_400;
/// The topics of all members together. Each request of a member is authorized for each of them.
pub(super) const TOPICS_MAX: usize = 20_000;

/// The time of a step.
#[derive(Clone, Copy, Debug)]
pub(super) struct Now {
    pub(super) at: Instant,
    /// A generation that begins now has this number at least, and so is above those of earlier coordinators.
    pub(super) generation: i32,
    /// The members of this generation and earlier ones have positions from before a move of the group.
    pub(super) moved_generation: i32,
    /// Whether members of an earlier coordinator may still turn up.
    pub(super) is_taking_over: bool,
    /// Whether the group had offsets before this coordinator began. Earlier members may then be reading, even if a move of
    /// the group keeps them from being taken over.
    pub(super) had_offsets: bool,
    /// Whether the group may have had members of the consumer protocol before this coordinator began.
    pub(super) had_consumers: bool,
    /// When this node became the coordinator.
    pub(super) coordinator_since: Instant,
}

impl Now {
    /// The same time, for a member whose topics were last moved when the clock showed this generation.
    pub(super) fn after_move(self, moved: Option<i32>) -> Now {
        let recent_secs = (TAKEOVER + (self.at - self.coordinator_since)).as_secs();
        let moved_generation = match moved {
            None => 0,
            // Generations can run ahead of the clock, so they do not show whether a member has heard of a recent move.
            Some(moved) if i64::from(self.generation) - i64::from(moved) < recent_secs as i64 => i32::MAX,
            // A generation of the same second has most likely begun because of the move.
            Some(moved) => moved - 1,
        };
        Now { moved_generation, ..self }
    }

    /// The same time, for a member that reads a topic which was created when the clock showed this generation.
    fn after_creation(self, created: Option<i32>) -> Now {
        Now { moved_generation: self.moved_generation.max(created.unwrap_or(0) - 1), ..self }
    }
}

/// The member and the generation that a request names.
#[derive(Clone, Copy, Debug)]
pub(super) struct Identity<'r> {
    pub(super) member: &'r str,
    pub(super) instance: Option<&'r str>,
    pub(super) generation: i32,
}

/// The answer to a join.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Joined {
    pub(super) generation: i32,
    pub(super) protocol: String,
    pub(super) leader: String,
    /// For the leader: the id, the instance and the subscription of each member.
    pub(super) members: Vec<(String, Option<String>, Bytes)>,
}

struct Seat {
    member: Member,
    heard: Instant,
    waiting: Option<Waiting>,
    /// When it was taken over from the last coordinator; `None` once it has joined.
    adopted: Option<Instant>,
    memory: Reservation,
    /// The leader pays for the assignments, because it chooses their size.
    assignment_memory: Option<Reservation>,
}

enum Waiting {
    Join(oneshot::Sender<Result<Joined>>),
    Sync(oneshot::Sender<Result<Bytes>>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Joining { since: Instant, not_before: Instant },
    Syncing { since: Instant },
    Stable,
}

pub(super) struct Group {
    /// The classic members.
    seats: BTreeMap<String, Seat>,
    consumers: Consumers,
    phase: Phase,
    /// 0 until this coordinator has begun one, or has dismissed the members.
    generation: i32,
    /// The highest generation that an adopted member has reported. Connect and sticky assignors compare generations.
    adopted_generation: i32,
    protocol: String,
    leader: String,
    /// The generation of the group in each stream that has it.
    stream_generations: BTreeMap<StreamName, u64>,
    /// The incarnation of each topic to which the offsets of the members refer.
    incarnations: BTreeMap<StreamName, Incarnation>,
    /// By their ids.
    dismissed: BTreeMap<String, Dismissed>,
    /// The topics of the classic members that were adopted. The last coordinator had left these to them.
    adopted_topics: BTreeSet<StreamName>,
    /// All that its members subscribe to.
    topics: Arc<BTreeSet<StreamName>>,
    /// The revision of the catalog that the group has followed with its present topics.
    pub(super) followed: Option<u64>,
    /// Counts the group for the tenant of its first member.
    pub(super) slot: Option<Reservation>,
    /// See [`Group::act_for`].
    caller: Owner,
    memory: Share,
}

impl Seat {
    fn new(member: Member, memory: Reservation, now: Now) -> Seat {
        Seat { member, heard: now.at, waiting: None, adopted: None, memory, assignment_memory: None }
    }

    fn session_end(&self, session_min: Duration) -> Instant {
        self.heard + self.member.session.max(session_min)
    }

    fn refuse(&mut self, code: Code) {
        match self.waiting.take() {
            Some(Waiting::Join(answer)) => drop(answer.send(Err(code.into()))),
            Some(Waiting::Sync(answer)) => drop(answer.send(Err(code.into()))),
            None => {}
        }
    }
}

pub(super) fn no_memory() -> Failure {
    Code::GroupFull.because(
        "the group members of this access key or address have used up their share of the coordinator's memory: run \
         fewer consumers, or subscribe to fewer topics",
    )
}

pub(super) fn too_many_topics() -> Failure {
    Code::GroupFull.because(format!("a group can subscribe to at most {TOPICS_MAX} topics: use several groups"))
}

impl Group {
    pub(super) fn new(memory: Share, stream_generations: BTreeMap<StreamName, u64>) -> Group {
        let (seats, protocol, leader, incarnations, topics) = Default::default();
        Group {
            seats,
            consumers: Consumers::default(),
            phase: Phase::Stable,
            generation: 0,
            adopted_generation: 0,
            protocol,
            leader,
            stream_generations,
            incarnations,
            dismissed: BTreeMap::new(),
            adopted_topics: BTreeSet::new(),
            topics,
            followed: None,
            slot: None,
            caller: None,
            memory,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.seats.is_empty() && self.consumers.is_empty()
    }

    /// The members of both protocols.
    pub(super) fn members(&self) -> impl Iterator<Item = (&String, &Member)> {
        self.classic_members().chain(self.consumers.iter().map(|(id, consumer)| (id, &consumer.member)))
    }

    fn classic_members(&self) -> impl Iterator<Item = (&String, &Member)> {
        self.seats.iter().map(|(id, seat)| (id, &seat.member))
    }

    pub(super) fn topics(&self) -> &Arc<BTreeSet<StreamName>> {
        &self.topics
    }

    /// The protocol type that its members share.
    pub(super) fn protocol_type(&self) -> &str {
        let joined = self.seats.values().find(|seat| seat.adopted.is_none());
        joined.map_or(CONSUMER, |seat| seat.member.protocol_type.as_str())
    }

    pub(super) fn has_workers(&self) -> bool {
        self.protocol_type() != CONSUMER
    }

    /// Whether a member subscribes to the topic, or has not reported its subscription yet.
    pub(super) fn may_read(&self, topic: &StreamName) -> bool {
        self.seats.values().any(|seat| seat.adopted.is_some())
            || self.members().any(|(_, it)| it.topics.contains(topic))
    }

    /// Its state in Kafka's words, and its protocol.
    pub(super) fn state(&self) -> (&'static str, &str) {
        match self.phase {
            _ if self.is_empty() => ("Empty", ""),
            _ if self.seats.is_empty() => (self.consumers.state(), self.consumers.assignor().name()),
            Phase::Joining { .. } => ("PreparingRebalance", ""),
            Phase::Syncing { .. } => ("CompletingRebalance", &self.protocol),
            Phase::Stable => ("Stable", &self.protocol),
        }
    }

    fn collect_topics(&mut self) {
        let mut topics = BTreeSet::<&StreamName>::new();
        self.members().for_each(|(_, member)| topics.extend(&member.topics));
        self.topics = Arc::new(topics.into_iter().cloned().collect());
        self.followed = None;
        if self.uses_consumer_protocol() {
            self.forget_other_topics();
        }
    }

    /// Adds a member or replaces it, and begins a rebalance unless a static member returns as it was. `has_restarted` is false if it came with its id.
    pub(super) fn join(
        &mut self,
        id: &str,
        mut member: Member,
        has_restarted: bool,
        now: Now,
    ) -> Result<oneshot::Receiver<Result<Joined>>> {
        if member.protocol_type != CONSUMER && !self.consumers.is_empty() {
            return Err(Code::InconsistentProtocol.because("the group has consumers: use another `group.id`"));
        }
        let twin = self.twin(id, member.instance.as_deref());
        if twin.is_some() && !has_restarted {
            return Err(Code::FencedInstance.into());
        }
        let others = || {
            self.classic_members()
                .filter(|(other, it)| *other != id && Some(*other) != twin.as_ref() && !it.protocols.is_empty())
        };
        if let Some((_, other)) = others().find(|(_, other)| other.protocol_type != member.protocol_type) {
            return Err(Code::InconsistentProtocol.because(format!(
                "the group has members of protocol type {:?}: use another `group.id`",
                other.protocol_type
            )));
        }
        if !member.protocols.iter().any(|(name, _)| others().all(|(_, other)| other.subscription(name).is_some())) {
            return Err(Code::InconsistentProtocol
                .because("the members of a group need a common `partition.assignment.strategy`"));
        }
        let new_topics = Vec::from_iter(member.topics.difference(&self.topics).cloned());
        if self.topics.len() + new_topics.len() > TOPICS_MAX {
            return Err(too_many_topics());
        }
        // A member that rejoins pays only for its growth, so a tenant at its limit can still rebalance.
        let former = self.seats.get_mut(twin.as_deref().unwrap_or(id)).filter(|seat| seat.member.key() == member.key());
        let growth = member.bytes().saturating_sub(former.as_ref().map_or(0, |seat| seat.memory.bytes()));
        let mut memory = self.memory.reserve_or_refuse(growth).ok_or_else(no_memory)?;
        if let Some(former) = former {
            memory.merge(std::mem::replace(&mut former.memory, self.memory.empty()));
            memory.resize(member.bytes());
        }
        if self.is_all_adopted() {
            // The probation of the others begins now that a member waits for them.
            self.seats.values_mut().for_each(|seat| seat.heard = now.at);
        }
        let (answer, joined) = oneshot::channel();
        if let Some((former_id, mut former)) = twin.and_then(|twin| self.seats.remove_entry(&twin)) {
            former.refuse(Code::FencedInstance);
            let is_alike = former.member.topics == member.topics && member.subscription(&self.protocol).is_some();
            if self.phase == Phase::Stable && is_alike {
                // The other members go on reading. A rebalance would wait for those that are restarting too.
                member.assignment = former.member.assignment;
                let seat = Seat { assignment_memory: former.assignment_memory, ..Seat::new(member, memory, now) };
                self.seats.insert(id.to_owned(), seat);
                if self.leader == former_id {
                    id.clone_into(&mut self.leader);
                }
                let _ = answer.send(Ok(self.joined(id)));
                return Ok(joined);
            }
        }
        if let Some(mut before) = self.seats.remove(id) {
            before.refuse(Code::Rebalancing);
            if before.adopted.is_some() {
                self.adopted_topics.extend(member.topics.iter().cloned());
            }
            member.joined = if before.member.protocols.is_empty() { member.joined } else { before.member.joined };
        }
        if now.had_consumers {
            self.expect_consumers(now);
        }
        self.rebalance(now);
        if self.generation == 0 {
            let may_have_heirs = now.is_taking_over && !self.stream_generations.is_empty();
            self.gather(now.at + if may_have_heirs { GATHERING_MAX } else { GATHERING });
            if now.is_taking_over && member.protocol_type != CONSUMER {
                // No commit check fences a worker. The former leader acts until it notices that its session has expired,
                // and then needs a moment to arrive here. Workers of a group share their timeouts.
                let wait = (member.session + GATHERING_MAX).min(member.rebalance).min(TAKEOVER);
                self.postpone(now.coordinator_since + wait);
            }
        }
        if !new_topics.is_empty() {
            Arc::make_mut(&mut self.topics).extend(new_topics);
            self.followed = None;
        }
        let waiting = Some(Waiting::Join(answer));
        self.seats.insert(id.to_owned(), Seat { waiting, ..Seat::new(member, memory, now) });
        self.end_joining(now);
        Ok(joined)
    }

    /// Returns the member's assignment, once the leader has sent all.
    pub(super) fn sync(
        &mut self,
        from: Identity<'_>,
        assignments: Vec<(&str, &[u8])>,
        now: Now,
    ) -> Result<oneshot::Receiver<Result<Bytes>>> {
        self.hear(from, now)?;
        if matches!(self.phase, Phase::Joining { .. }) {
            return Err(Code::Rebalancing.into());
        }
        if self.phase != Phase::Stable && from.member == self.leader {
            for (id, assignment) in assignments {
                let Some(seat) = self.seats.get_mut(id) else { continue };
                seat.assignment_memory = Some(self.memory.reserve_or_refuse(assignment.len()).ok_or_else(no_memory)?);
                seat.member.assignment = Bytes::copy_from_slice(assignment);
            }
            self.phase = Phase::Stable;
        }
        let (answer, assigned) = oneshot::channel();
        self.seats.entry(from.member.to_owned()).and_modify(|seat| seat.waiting = Some(Waiting::Sync(answer)));
        for seat in self.seats.values_mut().filter(|_| self.phase == Phase::Stable) {
            if let Some(Waiting::Sync(answer)) = seat.waiting.take() {
                seat.heard = now.at;
                let _ = answer.send(Ok(seat.member.assignment.clone()));
            }
        }
        Ok(assigned)
    }

    pub(super) fn heartbeat(&mut self, from: Identity<'_>, now: Now) -> Result<()> {
        self.hear(from, now)?;
        if let Some(seat) = self.seats.get_mut(from.member)
            && seat.adopted.is_some_and(|adopted| now.at >= adopted + PROOF_OF_LIFE)
        {
            seat.member.session = ADOPTED_SESSION;
        }
        match self.phase {
            // A member stops reading when it rejoins, and no generation can begin yet.
            Phase::Joining { not_before, .. } if now.at < not_before && self.is_all_adopted() => Ok(()),
            Phase::Joining { .. } => Err(Code::Rebalancing.into()),
            Phase::Syncing { .. } | Phase::Stable => Ok(()),
        }
    }

    /// The probation of adopted members counts only while another member waits for them.
    fn session_min(&self) -> Duration {
        if self.is_all_adopted() { ADOPTED_SESSION } else { Duration::ZERO }
    }

    /// Whether all members still work with the assignments of the last coordinator, so that none waits for another.
    fn is_all_adopted(&self) -> bool {
        self.seats.values().all(|seat| seat.adopted.is_some())
    }

    /// A client that is no member may commit while the group has none.
    pub(super) fn may_commit(&mut self, from: Identity<'_>, now: Now) -> Result<()> {
        if from.generation < 0 && self.is_empty() {
            return Ok(());
        }
        self.hear(from, now)?;
        if matches!(self.phase, Phase::Syncing { .. }) { Err(Code::Rebalancing.into()) } else { Ok(()) }
    }

    pub(super) fn leave(&mut self, id: &str, instance: Option<&str>, now: Now) -> Result<()> {
        // Kafka's tools remove members of either protocol with this request.
        let is_named = |other: &str, member: &Member| match id {
            "" => instance.is_some() && member.instance.as_deref() == instance,
            id => id == other,
        };
        let named = self.consumers.iter().find(|(other, consumer)| is_named(other, &consumer.member));
        if let Some(id) = named.map(|(id, _)| id.clone()) {
            self.remove_consumer(&id, LEAVING, now);
            return Ok(());
        }
        let id = if id.is_empty() { self.twin(id, instance).unwrap_or_default() } else { id.to_owned() };
        self.dismissed.remove(&id);
        self.seats.remove(&id).ok_or(Code::UnknownMember)?.refuse(Code::UnknownMember);
        if self.seats.is_empty() {
            self.collect_topics();
        }
        self.rebalance(now);
        self.end_joining(now);
        Ok(())
    }

    /// Removes the members that are silent, or too late for a rebalance.
    pub(super) fn tick(&mut self, now: Now) {
        self.dismissed.retain(|_, dismissed| now.at < dismissed.until);
        let longest = self.seats.values().map(|seat| seat.member.rebalance).max().unwrap_or_default();
        let is_late =
            matches!(self.phase, Phase::Joining { since, .. } | Phase::Syncing { since } if now.at >= since + longest);
        let before = self.seats.len();
        let session_min = self.session_min();
        self.seats.retain(|_, seat| seat.waiting.is_some() || !is_late && now.at < seat.session_end(session_min));
        if self.seats.len() < before {
            self.rebalance(now);
        }
        if self.consumers.tick(now) > 0 || self.seats.len() < before && self.uses_consumer_protocol() {
            self.collect_topics();
        }
        self.end_joining(now);
    }

    /// The other member that has this instance.
    fn twin(&self, id: &str, instance: Option<&str>) -> Option<String> {
        let instance = instance?;
        self.classic_members()
            .find(|(other, member)| *other != id && member.instance.as_deref() == Some(instance))
            .map(|(id, _)| id.clone())
    }

    /// Checks that a request is from a member of this generation, and renews its session.
    fn hear(&mut self, from: Identity<'_>, now: Now) -> Result<()> {
        let is_current = from.generation > now.moved_generation;
        let is_heir = self.generation == 0 && now.is_taking_over && is_current && !from.member.is_empty();
        if !self.seats.contains_key(from.member) {
            // It stops reading after the error, and needs a moment to join again with a new id.
            self.dismissed
                .entry(from.member.to_owned())
                .and_modify(|it| it.until = it.until.min(now.at + GATHERING_MAX));
            match self.twin(from.member, from.instance) {
                Some(_) => return Err(Code::FencedInstance.into()),
                None if is_heir => self.adopt(from, now)?,
                None => return Err(Code::UnknownMember.into()),
            }
        }
        if from.generation != self.generation && self.generation > 0 {
            return Err(Code::IllegalGeneration.into());
        }
        if let Some(seat) = self.seats.get_mut(from.member) {
            seat.heard = now.at;
            seat.member.owner.clone_from(&self.caller);
        }
        Ok(())
    }

    /// Takes over a member of the last coordinator. It may commit, and then has to join.
    fn adopt(&mut self, from: Identity<'_>, now: Now) -> Result<()> {
        let instance = from.instance.map(str::to_owned);
        let member = Member { instance, session: PROBATION_SESSION, rebalance: ADOPTED_REBALANCE, ..Member::default() };
        let memory = self.memory.reserve_or_refuse(member.bytes() + from.member.len()).ok_or_else(no_memory)?;
        self.rebalance(now);
        self.gather(now.at + GATHERING_MAX);
        let generation = from.generation.min(now.generation.saturating_add(GENERATION_LEAD_MAX));
        self.adopted_generation = self.adopted_generation.max(generation);
        let seat = Seat { adopted: Some(now.at), ..Seat::new(member, memory, now) };
        self.seats.insert(from.member.to_owned(), seat);
        Ok(())
    }

    fn rebalance(&mut self, now: Now) {
        if self.uses_consumer_protocol() {
            // The next classic member begins a rebalance of its own, with its whole timeout.
            self.phase = Phase::Stable;
        }
        if !matches!(self.phase, Phase::Joining { .. }) {
            for seat in self.seats.values_mut().filter(|seat| seat.waiting.is_some()) {
                seat.heard = now.at;
                seat.refuse(Code::Rebalancing);
            }
            self.phase = Phase::Joining { since: now.at, not_before: now.at };
        }
    }

    fn gather(&mut self, until: Instant) {
        if let Phase::Joining { since, .. } = self.phase {
            self.postpone(until.min(since + GATHERING_MAX));
        }
    }

    fn postpone(&mut self, until: Instant) {
        if let Phase::Joining { not_before, .. } = &mut self.phase {
            *not_before = until.max(*not_before);
        }
    }

    /// Begins the next generation if all members have joined.
    fn end_joining(&mut self, now: Now) {
        let is_due = matches!(self.phase, Phase::Joining { not_before, .. } if now.at >= not_before)
            && self.have_consumers_released(now);
        let Some(first) =
            self.seats.keys().next().filter(|_| is_due && self.seats.values().all(|seat| seat.waiting.is_some()))
        else {
            return;
        };
        if !self.seats.contains_key(&self.leader) {
            self.leader = first.clone();
        }
        let is_common = |name: &&String| self.classic_members().all(|(_, member)| member.subscription(name).is_some());
        let common = self.seats[&self.leader].member.protocols.iter().map(|(name, _)| name).find(is_common);
        self.protocol = common.cloned().unwrap_or_default();
        self.generation = self.generation.max(self.adopted_generation).saturating_add(1).max(now.generation);
        self.phase = Phase::Syncing { since: now.at };
        self.collect_topics();
        self.forget_other_topics();
        self.consumers.note_classic_generation();
        self.adopted_topics.retain(|_| self.consumers.is_taking_over());
        let answers = Vec::from_iter(self.seats.keys().map(|id| self.joined(id)));
        for (seat, joined) in self.seats.values_mut().zip(answers) {
            seat.heard = now.at;
            if let Some(Waiting::Join(answer)) = seat.waiting.take() {
                let _ = answer.send(Ok(joined));
            }
        }
    }

    fn joined(&self, id: &str) -> Joined {
        let described = |(id, member): (&String, &Member)| {
            (id.clone(), member.instance.clone(), member.subscription(&self.protocol).cloned().unwrap_or_default())
        };
        Joined {
            generation: self.generation,
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            members: if id == self.leader { self.classic_members().map(described).collect() } else { Vec::new() },
        }
    }
}

#[cfg(test)]
mod group_test;
