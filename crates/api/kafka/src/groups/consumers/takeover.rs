//! Adopts the members of the last coordinator, together with the partitions that they report. It reads no clock.
//!
//! Holds: of two members that claim a partition, the member with the higher epoch keeps it. The last coordinator had
//! removed the other member.

use std::collections::BTreeSet;

use thalweg_types::{Partition, StreamId, StreamName};
use tokio::time::Instant;

use super::{Consumers, Grant, Heartbeat, Presence, SESSION, TopicPartition};
use crate::failure::{Code, Result};
use crate::groups::group::{GATHERING_MAX, GENERATION_LEAD_MAX, Now};

/// The time in which members of the last coordinator may own partitions that this one does not know of. It ends one session
/// timeout after the change, or after the last adoption.
pub(super) struct Takeover {
    ends: Instant,
    /// Until then, only `known` partitions are granted.
    withholds_until: Instant,
    /// Until then, no partition is withdrawn.
    gathers_until: Instant,
    /// The partitions that were claimed or granted here.
    known: BTreeSet<TopicPartition>,
    adopts: bool,
    /// Whether the group used this protocol, as its registration or a member of the last coordinator shows.
    had_consumers: bool,
}

impl Takeover {
    pub(super) fn has_ended(&self, now: Now) -> bool {
        now.at >= self.ends
    }

    pub(super) fn is_gathering(&self, now: Now) -> bool {
        now.at < self.gathers_until
    }

    /// Whether a member that has not arrived yet may own the partition.
    pub(super) fn may_be_owned(&self, partition: TopicPartition) -> bool {
        self.withholds_until == self.ends && !self.known.contains(&partition)
    }

    pub(super) fn knows(&self, partition: TopicPartition) -> bool {
        self.known.contains(&partition)
    }

    pub(super) fn adopts(&self) -> bool {
        self.adopts
    }

    pub(super) fn try_grant(&mut self, partition: TopicPartition, now: Now) -> bool {
        if now.at >= self.withholds_until {
            self.known.insert(partition);
        }
        self.known.contains(&partition)
    }

    pub(super) fn refuse_heirs(&mut self) {
        self.adopts = false;
    }
}

impl Consumers {
    /// Begins the takeover, unless it has begun or the coordinator is too old. A group without offsets or a
    /// registration is most likely new, so it waits only for the next heartbeats of any members.
    pub(in crate::groups) fn expect_heirs(&mut self, adopts: bool, now: Now) {
        let since = now.coordinator_since;
        let was_in_use = now.had_offsets || now.had_consumers;
        let may_have_heirs =
            (!self.has_yielded || now.had_consumers) && (adopts || was_in_use) && now.at < since + SESSION;
        if self.takeover.is_none() && may_have_heirs {
            self.takeover = Some(Takeover {
                ends: since + SESSION,
                withholds_until: since + if was_in_use { SESSION } else { GATHERING_MAX },
                gathers_until: since,
                known: BTreeSet::new(),
                adopts,
                had_consumers: now.had_consumers,
            });
        }
    }

    /// Whether a member of this protocol that has not arrived yet may own a partition of these topics.
    pub(in crate::groups) fn may_have_absent_owner<'t>(
        &self,
        mut topics: impl Iterator<Item = &'t StreamName>,
        now: Now,
    ) -> bool {
        let Some(takeover) = self.takeover.as_ref().filter(|it| it.had_consumers && !it.has_ended(now)) else {
            return false;
        };
        let is_known = |(id, count): &(StreamId, u32)| {
            takeover.known.range((*id, 0)..=(*id, Partition::MAX)).count() >= *count as usize
        };
        !topics.all(|topic| self.layout.get(topic).is_some_and(is_known))
    }

    /// Classic members have received the yielded topics. Other topics may still have owners that have not arrived.
    pub(in crate::groups) fn note_classic_generation(&mut self) {
        self.has_yielded = true;
        self.takeover.take_if(|takeover| !takeover.had_consumers);
        let Some(takeover) = &mut self.takeover else { return };
        for (id, count) in self.layout.values().filter(|(id, _)| self.yielded.contains(id)) {
            takeover.known.extend((0..*count).map(|partition| (*id, partition as Partition)));
        }
    }

    pub(in crate::groups) fn is_taking_over(&self) -> bool {
        self.takeover.is_some()
    }

    pub(in crate::groups) fn adopts(&self) -> bool {
        self.takeover.as_ref().is_some_and(Takeover::adopts)
    }

    /// Checks that an unknown member can be adopted.
    pub(super) fn check_heir(&mut self, beat: &Heartbeat<'_>, now: Now) -> Result<()> {
        let is_plausible =
            beat.epoch > now.moved_generation && beat.epoch <= now.generation.saturating_add(GENERATION_LEAD_MAX);
        let takeover = self.takeover.as_mut().filter(|it| it.adopts && is_plausible).ok_or(Code::UnknownMember)?;
        takeover.had_consumers = true;
        takeover.withholds_until = takeover.ends;
        if beat.resolved.is_none() || beat.rebalance.is_none() || beat.owned.is_none() {
            // A heartbeat has only what has changed. After this error, clients keep their partitions and send everything.
            return Err(Code::CoordinatorNotAvailable.into());
        }
        // The member may be about to start a partition that it does not report yet.
        takeover.ends = now.at + SESSION;
        takeover.withholds_until = takeover.ends;
        takeover.gathers_until = now.at + GATHERING_MAX;
        Ok(())
    }

    /// Records the partitions that an adopted member reports. A later heartbeat can add some that it was still starting.
    pub(super) fn claim(&mut self, id: &str, owned: &BTreeSet<TopicPartition>, now: Now) -> Result<()> {
        let Some(takeover) = self.takeover.as_ref().filter(|takeover| !takeover.has_ended(now)) else { return Ok(()) };
        let Some((consumer, epoch)) = self.members.get(id).and_then(|it| Some((it, it.former_epoch?))) else {
            return Ok(());
        };
        let streams = consumer.streams(&self.layout);
        let is_new = |it: &&TopicPartition| streams.contains(&it.0) && !consumer.grants.contains_key(it);
        let claims = Vec::from_iter(owned.iter().filter(is_new).copied());
        let disputed = BTreeSet::from_iter(claims.iter().filter(|it| takeover.known.contains(it)).copied());
        let mut rivals = Vec::new();
        let mut won = 0;
        for (rival_id, rival) in self.members.iter().filter(|_| !disputed.is_empty()) {
            let is_older = rival.former_epoch.is_some_and(|former| former < epoch);
            let lost = rival.grants.iter().filter(|(it, grant)| is_older && grant.since == 0 && disputed.contains(it));
            let count = lost.count();
            won += count;
            rivals.extend((count > 0).then(|| rival_id.clone()));
        }
        if won < disputed.len() {
            self.remove(id);
            return Err(Code::FencedEpoch.into());
        }
        for rival in rivals {
            self.members.entry(rival).and_modify(|rival| {
                rival.grants.retain(|partition, _| !disputed.contains(partition));
                rival.presence = Presence::Dismissed;
            });
        }
        self.is_outdated |= !claims.is_empty();
        self.taken.extend(&claims);
        self.takeover.iter_mut().for_each(|takeover| takeover.known.extend(&claims));
        let grant = Grant { since: 0, is_confirmed: true, withdrawn: None };
        self.members.entry(id.to_owned()).and_modify(|consumer| {
            // The member's last answer may have lacked these partitions, so it needs a new one.
            consumer.epoch = consumer.epoch.saturating_add((!claims.is_empty()).into());
            consumer.grants.extend(claims.iter().map(|partition| (*partition, grant)));
        });
        Ok(())
    }
}
