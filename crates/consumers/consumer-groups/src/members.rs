//! What the adviser of a group knows: its members, and which shards each should hold. Pure: time is an argument.
//!
//! ```text
//!   cursors ──► learn ──┐
//!                       ├─► members ──► assign ──► advice: the shards of the member that reports
//!   reports ──► on_report ┘
//! ```
//! Holds: a member that is silent or disconnected keeps its shards for [`HOLD`], so that a worker that restarts gets
//! them back, unless its name was made up for a process that has ended. A shard is offered to its next member only when
//! the former one no longer holds it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use thalweg_proto::v1::{GroupMember, MemberState};
use thalweg_types::ShardId;
use tokio::time::Instant;

use crate::assign::{Assignment, assign};

/// How long the shards of a member wait for it.
pub(crate) const HOLD: Duration = Duration::from_secs(10);
/// The same if its connection has ended and its name ends with its process. A process that lives connects again sooner.
const HOLD_PROCESS: Duration = Duration::from_secs(1);

/// How many calls of a member are remembered that a later one has replaced.
const REPLACED_MAX: usize = 8;

/// Identifies a Work call. Of two calls the greater one is the later, if the clocks of their nodes agree.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CallId {
    pub(crate) began_ms: u64,
    pub(crate) number: u64,
}

/// What a node says of a member that it serves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Report {
    pub(crate) member: String,
    pub(crate) call: CallId,
    pub(crate) state: MemberState,
    /// Most shards that the member takes.
    pub(crate) shards_max: usize,
    pub(crate) held: BTreeSet<ShardId>,
    /// The same shards. If the member has too many, the last ones go to others.
    pub(crate) order: Vec<ShardId>,
    /// Whether the member's name ends with its process, so that no later worker has it.
    pub(crate) one_process: bool,
    pub(crate) oldest_unacked_ms: u64,
    pub(crate) node_address: String,
    /// What keeps a member that is a node from its work.
    pub(crate) problem: String,
}

/// What the member should do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Advice {
    /// Hold these shards and no others.
    Hold(BTreeSet<ShardId>),
    /// End: a later call has the same member name.
    Replaced,
}

#[derive(Clone, Debug)]
struct Member {
    report: Report,
    heard: Instant,
    /// Earlier calls with the same name.
    replaced: VecDeque<CallId>,
}

impl Member {
    /// Whether its shards still wait for it.
    fn is_expected(&self, now: Instant) -> bool {
        let has_ended = self.report.one_process && self.report.state == MemberState::Disconnected;
        now.duration_since(self.heard) < if has_ended { HOLD_PROCESS } else { HOLD }
    }

    /// Whether a later call than this one has the member's name. An adviser that has heard all members knows which call
    /// was there first. A new one goes by the clocks of the nodes.
    fn is_replaced(&self, report: &Report, has_heard_all: bool) -> bool {
        let known = self.report.call;
        if report.call == known || known == CallId::default() {
            return false;
        }
        // A call that has just begun holds nothing. One that does has been silent, and its member has gone on elsewhere.
        let is_new = has_heard_all && report.state == MemberState::Working && report.held.is_empty();
        self.replaced.contains(&report.call) || (!is_new && known > report.call)
    }
}

/// The members of one generation of a group.
#[derive(Clone, Debug, Default)]
pub(crate) struct Members {
    members: BTreeMap<String, Member>,
    /// When the adviser began to hear its members.
    began: Option<Instant>,
    assignment: Assignment,
}

impl Members {
    /// Takes over the owner of a shard from its cursor. The owner may be working, so it gets the time to report.
    pub(crate) fn learn(&mut self, shard: ShardId, owner: &str, now: Instant) {
        let unheard = || Report {
            member: owner.to_owned(),
            call: CallId::default(),
            state: MemberState::Working,
            shards_max: usize::MAX,
            held: BTreeSet::new(),
            order: Vec::new(),
            one_process: false,
            oldest_unacked_ms: 0,
            node_address: String::new(),
            problem: String::new(),
        };
        let member = self.members.entry(owner.to_owned()).or_insert_with(|| Member {
            report: unheard(),
            heard: now,
            replaced: VecDeque::new(),
        });
        if member.report.call == CallId::default() {
            member.report.held.insert(shard);
        }
        self.assignment.entry(shard).or_insert_with(|| owner.to_owned());
    }

    /// Notes a report, and divides the shards that are `ready` anew.
    pub(crate) fn on_report(&mut self, report: Report, ready: &BTreeSet<ShardId>, now: Instant) -> Advice {
        self.members.retain(|_, member| member.is_expected(now));
        let name = report.member.clone();
        self.began.get_or_insert(now);
        let has_heard_all = !self.is_new(now);
        if self.members.get(&name).is_some_and(|known| known.is_replaced(&report, has_heard_all)) {
            return Advice::Replaced;
        }
        let former = self.members.remove(&name);
        if report.state != MemberState::Left {
            let mut replaced = VecDeque::new();
            if let Some(former) = former {
                replaced = former.replaced;
                if former.report.call != report.call {
                    replaced.push_front(former.report.call);
                    replaced.truncate(REPLACED_MAX);
                }
            }
            self.members.insert(name.clone(), Member { report, heard: now, replaced });
        }
        let takes = self.members.iter().map(|(name, member)| (name.clone(), member.report.shards_max)).collect();
        let order = self.members.values().flat_map(|member| member.report.order.iter().copied().zip(0..)).collect();
        self.assignment = assign(ready, &takes, &self.assignment, &order);
        let own = self.assignment.iter().filter(|(_, member)| **member == name).map(|(shard, _)| *shard);
        let advised: BTreeSet<ShardId> = own.filter(|shard| !self.is_held_by_another(*shard, &name)).collect();
        if let Some(member) = self.members.get_mut(&name).filter(|member| member.report.state == MemberState::Working) {
            // The member claims them before its next report.
            member.report.held.extend(&advised);
        }
        Advice::Hold(advised)
    }

    /// Whether the adviser has not had the time to hear all members, and may not know who holds a shard.
    pub(crate) fn is_new(&self, now: Instant) -> bool {
        self.began.is_none_or(|began| now.duration_since(began) < HOLD)
    }

    fn is_held_by_another(&self, shard: ShardId, name: &str) -> bool {
        self.members.iter().any(|(other, member)| other != name && member.report.held.contains(&shard))
    }

    /// The members, for operators.
    pub(crate) fn describe(&self, now: Instant) -> Vec<GroupMember> {
        let present = self.members.values().filter(|member| member.is_expected(now));
        let describe = |member: &Member| GroupMember {
            name: member.report.member.clone(),
            state: member.report.state.into(),
            shards: member.report.held.iter().map(|shard| shard.0).collect(),
            joined_ms: member.report.call.began_ms,
            oldest_unacked_ms: member.report.oldest_unacked_ms,
            node_address: member.report.node_address.clone(),
            problem: member.report.problem.clone(),
            ..GroupMember::default()
        };
        present.map(describe).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shards(ids: &[u32]) -> BTreeSet<ShardId> {
        ids.iter().copied().map(ShardId).collect()
    }

    fn report(member: &str, began_ms: u64, held: &[u32]) -> Report {
        Report {
            member: member.to_owned(),
            call: CallId { began_ms, number: 0 },
            state: MemberState::Working,
            shards_max: usize::MAX,
            held: shards(held),
            order: held.iter().copied().map(ShardId).collect(),
            one_process: false,
            oldest_unacked_ms: 0,
            node_address: String::new(),
            problem: String::new(),
        }
    }

    fn hold(ids: &[u32]) -> Advice {
        Advice::Hold(shards(ids))
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_member_gets_its_share_when_the_others_have_given_it_back() {
        let (mut members, ready, now) = (Members::default(), shards(&[0, 1, 2, 3]), Instant::now());
        assert_eq!(members.on_report(report("a", 1, &[]), &ready, now), hold(&[0, 1, 2, 3]));
        assert_eq!(members.on_report(report("a", 1, &[0, 1, 2, 3]), &ready, now), hold(&[0, 1, 2, 3]));
        assert_eq!(members.on_report(report("b", 2, &[]), &ready, now), hold(&[]), "`a` still holds them");
        assert_eq!(members.on_report(report("a", 1, &[0, 1, 2, 3]), &ready, now), hold(&[0, 1]));
        assert_eq!(members.on_report(report("a", 1, &[0, 1, 3]), &ready, now), hold(&[0, 1]));
        assert_eq!(members.on_report(report("b", 2, &[]), &ready, now), hold(&[2]));
    }

    /// Otherwise both would get the same records.
    #[tokio::test(start_paused = true)]
    async fn a_member_that_joins_at_the_same_time_as_another_gets_none_of_its_shards() {
        let (mut members, ready, now) = (Members::default(), shards(&[0, 1]), Instant::now());
        assert_eq!(members.on_report(report("a", 1, &[]), &ready, now), hold(&[0, 1]));
        assert_eq!(members.on_report(report("b", 1, &[]), &ready, now), hold(&[]), "`a` is claiming them");
        assert_eq!(members.on_report(report("a", 1, &[0, 1]), &ready, now), hold(&[0]));
        assert_eq!(members.on_report(report("a", 1, &[0]), &ready, now), hold(&[0]));
        assert_eq!(members.on_report(report("b", 1, &[]), &ready, now), hold(&[1]));
    }

    #[tokio::test(start_paused = true)]
    async fn a_worker_that_restarts_gets_its_shards_back_and_one_that_stays_away_loses_them() {
        let (mut members, ready, now) = (Members::default(), shards(&[0, 1]), Instant::now());
        members.on_report(report("a", 1, &[]), &ready, now);
        members.on_report(report("b", 1, &[]), &ready, now);
        members.on_report(report("a", 1, &[0]), &ready, now);
        members.on_report(report("b", 1, &[1]), &ready, now);
        let away = Report { state: MemberState::Disconnected, ..report("a", 1, &[]) };
        members.on_report(away, &ready, now);
        let soon = now + HOLD / 2;
        assert_eq!(members.on_report(report("b", 1, &[1]), &ready, soon), hold(&[1]));
        assert_eq!(members.clone().on_report(report("a", 5, &[]), &ready, soon), hold(&[0]));
        assert_eq!(members.on_report(report("b", 1, &[1]), &ready, now + HOLD), hold(&[0, 1]));
    }

    #[tokio::test(start_paused = true)]
    async fn nobody_waits_long_for_a_name_that_has_ended_with_its_process() {
        let (mut members, ready, now) = (Members::default(), shards(&[0, 1]), Instant::now());
        let made_up = |held| Report { one_process: true, ..report("a", 1, held) };
        members.on_report(made_up(&[0]), &ready, now);
        members.on_report(report("b", 1, &[1]), &ready, now);
        members.on_report(Report { state: MemberState::Disconnected, ..made_up(&[]) }, &ready, now);
        assert_eq!(members.clone().on_report(report("b", 1, &[1]), &ready, now + HOLD_PROCESS / 2), hold(&[1]));
        assert_eq!(members.on_report(report("b", 1, &[1]), &ready, now + HOLD_PROCESS), hold(&[0, 1]));
    }

    #[tokio::test(start_paused = true)]
    async fn a_shard_whose_record_takes_long_stays_when_another_one_can_move() {
        let (mut members, ready, now) = (Members::default(), shards(&[0, 1]), Instant::now());
        members.on_report(report("a", 1, &[]), &ready, now);
        members.on_report(report("a", 1, &[1, 0]), &ready, now);
        members.on_report(report("b", 1, &[]), &ready, now);
        assert_eq!(members.on_report(report("a", 1, &[1, 0]), &ready, now), hold(&[1]));
        assert_eq!(members.on_report(report("a", 1, &[1]), &ready, now), hold(&[1]));
        assert_eq!(members.on_report(report("b", 1, &[]), &ready, now), hold(&[0]));
    }

    #[tokio::test(start_paused = true)]
    async fn a_member_that_leaves_gives_its_shards_to_the_others_at_once() {
        let (mut members, ready, now) = (Members::default(), shards(&[0, 1]), Instant::now());
        members.on_report(report("a", 1, &[0]), &ready, now);
        members.on_report(report("b", 1, &[1]), &ready, now);
        members.on_report(Report { state: MemberState::Left, ..report("a", 1, &[]) }, &ready, now);
        assert_eq!(members.on_report(report("b", 1, &[1]), &ready, now), hold(&[0, 1]));
    }

    #[tokio::test(start_paused = true)]
    async fn of_two_calls_with_one_name_the_later_one_counts() {
        let (mut members, ready, now) = (Members::default(), shards(&[0]), Instant::now());
        members.on_report(report("a", 1, &[0]), &ready, now);
        assert_eq!(members.on_report(report("a", 2, &[]), &ready, now), hold(&[0]));
        assert_eq!(members.on_report(report("a", 1, &[0]), &ready, now), Advice::Replaced);
    }

    /// Otherwise a worker could not restart while the clock of its former node is ahead.
    #[tokio::test(start_paused = true)]
    async fn a_call_that_joins_later_counts_although_the_clock_of_its_node_is_behind() {
        let (mut members, ready, began) = (Members::default(), shards(&[0]), Instant::now());
        members.on_report(report("a", 9_000, &[0]), &ready, began);
        let now = began + HOLD / 2;
        members.on_report(report("a", 9_000, &[0]), &ready, now);
        let now = began + HOLD;
        let late = Report { state: MemberState::Disconnected, ..report("a", 4, &[]) };
        assert_eq!(members.on_report(late, &ready, now), Advice::Replaced, "it has ended already");
        assert_eq!(members.on_report(report("a", 5, &[]), &ready, now), hold(&[0]));
        assert_eq!(members.on_report(report("a", 9_000, &[0]), &ready, now), Advice::Replaced);
        assert_eq!(members.on_report(report("a", 5, &[0]), &ready, now), hold(&[0]));
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_adviser_leaves_the_owners_of_shards_the_time_to_report() {
        let (mut members, ready, now) = (Members::default(), shards(&[0, 1]), Instant::now());
        members.learn(ShardId(0), "a", now);
        members.learn(ShardId(1), "a", now);
        assert_eq!(members.on_report(report("b", 9, &[]), &ready, now), hold(&[]));
        assert_eq!(members.on_report(report("a", 1, &[0, 1]), &ready, now), hold(&[0]));
        assert_eq!(members.on_report(report("a", 1, &[0]), &ready, now), hold(&[0]));
        assert_eq!(members.on_report(report("b", 9, &[]), &ready, now), hold(&[1]));
    }
}
