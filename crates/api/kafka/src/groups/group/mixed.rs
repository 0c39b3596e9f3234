//! Lets the members of both protocols share a group, as they do during a rolling deployment.
//!
//! Holds: while a classic member subscribes to a topic, the others are granted none of its partitions. A classic generation
//! begins only when they have released those.

use thalweg_types::StreamName;

use super::{Group, Identity, Member, Now, TOPICS_MAX, too_many_topics};
use crate::failure::{Code, Result};
use crate::groups::consumers::{Assigned, Consumers, Heartbeat, JOINING, Layout, Plan, Targets};

/// A commit, as far as the check of its sender is concerned.
#[derive(Clone, Copy, Debug)]
pub(in crate::groups) struct Commit<'r> {
    pub(in crate::groups) from: Identity<'r>,
    /// Whether an unknown sender counts as a member of the consumer protocol.
    pub(in crate::groups) may_be_consumer: bool,
    /// The generation that the clock showed when the group was last moved in the commit's topics.
    pub(in crate::groups) moved: Option<i32>,
    /// The same for the creation of the newest of those topics in which the group has no offsets yet.
    pub(in crate::groups) created: Option<i32>,
}

impl Group {
    pub(in crate::groups) fn consumers(&self) -> &Consumers {
        &self.consumers
    }

    /// Whether it has members, and all of them use the consumer protocol.
    pub(in crate::groups) fn uses_consumer_protocol(&self) -> bool {
        self.seats.is_empty() && !self.consumers.is_empty()
    }

    /// Whether the coordinator can forget it. A takeover remembers which partitions have no owner elsewhere.
    pub(in crate::groups) fn is_finished(&self) -> bool {
        self.seats.is_empty() && self.dismissed.is_empty() && !self.may_have_consumers()
    }

    pub(in crate::groups) fn may_have_consumers(&self) -> bool {
        !self.consumers.is_empty() || self.consumers.is_taking_over()
    }

    pub(in crate::groups) fn set_layout(&mut self, layout: impl FnOnce() -> Layout) {
        self.consumers.set_layout(if self.consumers.is_empty() { Layout::new() } else { layout() });
    }

    /// Applies a heartbeat of the consumer protocol. Returns a plan if the caller has to compute new targets.
    pub(in crate::groups) fn hear_consumer(&mut self, beat: Heartbeat<'_>, now: Now) -> Result<Option<Plan>> {
        if self.has_workers() {
            return Err(Code::InconsistentProtocol.because(format!(
                "the group has members of protocol type {:?}: use another `group.id`",
                self.protocol_type()
            )));
        }
        let topics = beat.resolved.as_ref().map(|resolved| &resolved.topics);
        if topics.is_some_and(|topics| self.topics.len() + topics.difference(&self.topics).count() > TOPICS_MAX) {
            return Err(too_many_topics());
        }
        let id = beat.id;
        let before = self.consumers.get(id).map(|consumer| &consumer.member.topics);
        let changes_topics = topics.is_some_and(|topics| Some(topics) != before);
        // A static member does not leave when it stops, so its successor would wait for its session to end.
        let twin = self.twin(id, beat.member.instance.as_deref()).filter(|_| beat.epoch == JOINING);
        self.expect_consumers(now);
        let heard = self.consumers.hear(beat, &self.memory, now);
        if let Some(twin) = twin.filter(|_| heard.is_ok()) {
            self.leave(&twin, None, now)?;
        }
        if changes_topics || heard.is_err() {
            self.collect_topics();
        }
        self.end_joining(now);
        heard.map(|()| self.consumers.plan(now))
    }

    fn yield_classic_topics(&mut self) {
        let seats = self.seats.values();
        if seats.clone().any(|seat| seat.adopted.is_some()) || self.dismissed.values().any(|it| it.was_adopted) {
            // An adopted member has not said what it reads.
            self.consumers.yield_topics(self.topics.iter());
        } else {
            let dismissed = self.dismissed.values().flat_map(|dismissed| &dismissed.topics);
            self.consumers.yield_topics(seats.flat_map(|seat| &seat.member.topics).chain(dismissed));
        }
    }

    /// Whether the classic members may receive the partitions of their topics.
    pub(super) fn have_consumers_released(&mut self, now: Now) -> bool {
        self.yield_classic_topics();
        if self.consumers.awaits_dismissed() {
            return false;
        }
        let topics = self.seats.values().flat_map(|seat| seat.member.topics.difference(&self.adopted_topics));
        self.consumers.has_released() && !self.consumers.may_have_absent_owner(topics, now)
    }

    /// Whether a topic is in the group only because it has matched the patterns of members with this key, or not at all.
    pub(in crate::groups) fn is_only_matched_by(&self, key: &str, topic: &StreamName) -> bool {
        let mut readers = self.members().filter(|(_, member)| member.topics.contains(topic)).peekable();
        let is_matched = |id: &str| self.consumers.get(id).is_some_and(|it| !it.subscription.names.contains(topic));
        !self.topics.contains(topic)
            || readers.peek().is_some() && readers.all(|(id, member)| member.key() == Some(key) && is_matched(id))
    }

    pub(super) fn expect_consumers(&mut self, now: Now) {
        // A dismissal also ends generation 0.
        self.consumers.expect_heirs(now.is_taking_over && self.generation == 0, now);
    }

    /// The answer to a heartbeat, with the targets of its plan if it had one.
    pub(in crate::groups) fn assign(&mut self, id: &str, targets: Option<Targets>, now: Now) -> Result<Assigned> {
        if let Some(targets) = targets {
            self.consumers.install(targets);
        }
        self.yield_classic_topics();
        self.consumers.reconcile(id, now)
    }

    pub(in crate::groups) fn remove_consumer(&mut self, id: &str, epoch: i32, now: Now) {
        if self.consumers.get(id).is_some() {
            self.consumers.leave(id, epoch, now);
            self.collect_topics();
            self.end_joining(now);
        }
    }

    /// Checks the sender of a commit. If it uses the consumer protocol, the caller has to check each partition too.
    pub(in crate::groups) fn check_committer(&mut self, commit: Commit<'_>, now: Now) -> Result<Option<&Consumers>> {
        let Commit { from, may_be_consumer, moved, created } = commit;
        if self.consumers.get(from.member).is_some() || may_be_consumer && !self.seats.contains_key(from.member) {
            return self.committing_consumers(from, now.after_move(moved).after_creation(created)).map(Some);
        }
        let is_adopted = self.seats.get(from.member).is_some_and(|seat| seat.adopted.is_some());
        if is_adopted && created.is_some_and(|created| from.generation < created) {
            // The members have their positions from a deleted topic of the same name.
            self.dismiss();
        }
        // A commit adopts a classic member for all its topics, so a move in any topic of the group still applies.
        self.may_commit(from, now.after_creation(created)).map(|()| None)
    }

    /// Checks that a commit may be from a member of the consumer protocol. Its partitions are checked one by one.
    pub(in crate::groups) fn committing_consumers(&mut self, from: Identity<'_>, now: Now) -> Result<&Consumers> {
        self.expect_consumers(now);
        self.yield_classic_topics();
        match self.consumers.get(from.member) {
            Some(_) => Ok(&self.consumers),
            None if from.generation <= now.moved_generation => Err(Code::UnknownMember.into()),
            // Classic members do not report their partitions, so none is known to be unclaimed.
            None if self.consumers.adopts() && !self.seats.is_empty() => Err(Code::CoordinatorLoading.into()),
            None if self.consumers.adopts() => Ok(&self.consumers),
            None => Err(Code::UnknownMember.into()),
        }
    }

    /// Returns how many members of the consumer protocol were removed.
    pub(super) fn expel_consumers(&mut self, is_expelled: impl Fn(&str, &Member) -> bool, now: Now) -> usize {
        let count = self.consumers.expel(|id, consumer| is_expelled(id, &consumer.member));
        if count > 0 {
            self.collect_topics();
            self.end_joining(now);
        }
        count
    }
}
