//! What the adviser of a group knows: its members, and which shards each should hold. Pure: time is an argument.
//!
//! ```text
//!   cursors ──► learn ──┐
//!                       ├─► members ──► assign ──► advice: the shards of the member that reports
//!   reports ──► on_report ┘
//! ```
//! Holds: a member that is silent or disconnected keeps its shards for [`HOLD`], so that a worker that restarts gets
//! them back, unless its name was made up for a process that has ended. A shard is offered to its next member only when
//! the former one no longer holds it, and has saved its acknowledgements. The adviser never revokes a shard merely
//! because it has not read a cursor or heard from a member yet. A shard that should be free is not taken from an owner:
//! during a reshard, a second adviser may have assigned it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use thalweg_proto::v1::{GroupMember, MemberState, WorkerWaits};
use thalweg_types::ShardId;
use tokio::time::Instant;

use crate::assign::{Assignment, assign};

/// How long the shards of a member wait for it.
pub(crate) const HOLD: Duration = Duration::from_secs(10);
/// The same if its connection has ended and its name ends with its process. A process that lives connects again sooner.
const HOLD_PROCESS: Duration = Duration::from_secs(1);
/// How long after its last regular report a replaced call keeps its shards. A live node reports again within that time.
const HOLD_REPLACED: Duration = Duration::from_secs(2);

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
    pub(crate) stalled_ms: Option<u64>,
    pub(crate) waits: Option<WorkerWaits>,
    pub(crate) node_address: String,
    /// What keeps a member that is a node from its work.
    pub(crate) problem: String,
}

/// The shards that members may hold. All others are finished, or wait for a parent.
#[derive(Clone, Debug, Default)]
pub(crate) struct Shards {
    /// The shards to divide.
    pub(crate) ready: BTreeSet<ShardId>,
    /// Shards whose own cursor, or that of a parent, has not been read. They are neither assigned nor revoked.
    pub(crate) unknown: BTreeSet<ShardId>,
}

/// A call that has ended or was replaced, and whose node is still saving the acknowledgements for these shards.
#[derive(Clone, Debug)]
struct ClosingCall {
    held: BTreeSet<ShardId>,
    until: Instant,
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
    /// False for a member that is only known from cursors.
    fn has_reported(&self) -> bool {
        self.report.call != CallId::default()
    }

    /// Whether its shards still wait for it.
    fn is_expected(&self, now: Instant) -> bool {
        let has_ended = self.report.one_process && self.report.state == MemberState::Disconnected;
        now.duration_since(self.heard) < if has_ended { HOLD_PROCESS } else { HOLD }
    }

    /// Whether a later call than this one has the member's name. An adviser that has heard all members knows which call
    /// was there first. A new one goes by the clocks of the nodes.
    fn is_replaced(&self, report: &Report, has_heard_all: bool) -> bool {
        let known = self.report.call;
        if report.call == known || !self.has_reported() {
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
    closing: BTreeMap<(String, CallId), ClosingCall>,
    /// When the adviser began to hear its members.
    began: Option<Instant>,
    assignment: Assignment,
    /// For each ready shard, when the protection of an unknown owner ends: [`HOLD`] after the shard became ready or was
    /// handed over. The protection is limited, because a failed release also leaves an owner in the cursor.
    protected_until: BTreeMap<ShardId, Instant>,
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
            stalled_ms: None,
            waits: None,
            node_address: String::new(),
            problem: String::new(),
        };
        let member = self.members.entry(owner.to_owned()).or_insert_with(|| Member {
            report: unheard(),
            heard: now,
            replaced: VecDeque::new(),
        });
        if !member.has_reported() {
            member.report.held.insert(shard);
            member.report.order.push(shard);
        }
        self.assignment.entry(shard).or_insert_with(|| owner.to_owned());
    }

    /// Forgets the members and calls that have been silent for too long. Returns the shards that they still held, each
    /// with the member's name.
    pub(crate) fn expire(&mut self, now: Instant) -> Vec<(String, ShardId)> {
        let members: BTreeMap<_, _> = self.members.extract_if(.., |_, member| !member.is_expected(now)).collect();
        let abandoned = self.assignment.iter().filter(|(_, member)| members.contains_key(*member));
        self.protected_until.extend(abandoned.map(|(shard, _)| (*shard, now)));
        let calls = self.closing.extract_if(.., |_, call| call.until <= now);
        members
            .into_iter()
            .map(|(name, member)| (name, member.report.held))
            .chain(calls.map(|((name, _), call)| (name, call.held)))
            .flat_map(|(name, held)| held.into_iter().map(move |shard| (name.clone(), shard)))
            .collect()
    }

    /// Notes a report, and divides the shards again. Call [`Members::expire`] first.
    pub(crate) fn on_report(&mut self, mut report: Report, shards: &Shards, now: Instant) -> Advice {
        self.began.get_or_insert(now);
        let is_new = self.is_new(now);
        let name = report.member.clone();
        let was_closing = self.closing.remove(&(name.clone(), report.call)).is_some();
        if was_closing || self.members.get(&name).is_some_and(|known| known.is_replaced(&report, !is_new)) {
            self.note_closing(&report, now);
            return Advice::Replaced;
        }
        if report.state != MemberState::Working {
            self.note_closing(&report, now);
            report.held.clear();
        }
        let former = self.members.get(&name).filter(|former| former.has_reported());
        let owned = match former {
            Some(former) if report.state == MemberState::Left => former.report.held.clone(),
            _ => report.held.clone(),
        };
        // A member that returns after its timeout may report shards that others have claimed since.
        let confirmed = match former {
            Some(former) => &report.held & &former.report.held,
            None if is_new => self.adopt(&report),
            None => BTreeSet::new(),
        };
        self.register(report, now);
        self.divide(shards, is_new);
        let own = self.assignment.iter().filter(|(_, member)| **member == name).map(|(shard, _)| *shard);
        let advised: BTreeSet<ShardId> =
            own.filter(|shard| confirmed.contains(shard) || !self.is_held_by_another(*shard, &name, now)).collect();
        if let Some(member) = self.members.get_mut(&name).filter(|member| member.report.state == MemberState::Working) {
            // The member claims them before its next report.
            member.report.held.extend(&advised);
        }
        self.protect(&shards.ready, &(&owned - &advised), now);
        Advice::Hold(advised)
    }

    fn protect(&mut self, ready: &BTreeSet<ShardId>, handed_over: &BTreeSet<ShardId>, now: Instant) {
        self.protected_until.retain(|shard, _| ready.contains(shard) && !handed_over.contains(shard));
        for shard in ready {
            self.protected_until.entry(*shard).or_insert(now + HOLD);
        }
    }

    /// Whether a member that is about to claim these shards may take them from the owners that their cursors name.
    pub(crate) fn may_take_over(&self, claims: &BTreeSet<ShardId>, now: Instant) -> bool {
        let is_protected = |shard| self.protected_until.get(shard).is_some_and(|until| now < *until);
        !self.is_new(now) && !claims.iter().any(is_protected)
    }

    /// Whether an earlier call of this member still holds shards.
    pub(crate) fn has_closing_call(&self, member: &str) -> bool {
        self.closing.keys().any(|(name, _)| name == member)
    }

    fn note_closing(&mut self, report: &Report, heard: Instant) {
        if !report.held.is_empty() {
            let until = heard + if report.state == MemberState::Working { HOLD_REPLACED } else { HOLD };
            self.closing.insert((report.member.clone(), report.call), ClosingCall { held: report.held.clone(), until });
        }
    }

    /// Assigns a member the shards that it holds at its first report, unless a cursor or a report names another owner. The
    /// member may have claimed them after this adviser read their cursors. Returns those shards.
    fn adopt(&mut self, report: &Report) -> BTreeSet<ShardId> {
        let others = self.members.values().filter(|other| other.report.member != report.member);
        let owned: BTreeSet<ShardId> = others.flat_map(|other| other.report.order.iter().copied()).collect();
        let adopted = &report.held - &owned;
        self.assignment.extend(adopted.iter().map(|shard| (*shard, report.member.clone())));
        adopted
    }

    /// Stores the newest report of a member, or forgets a member that has left.
    fn register(&mut self, report: Report, now: Instant) {
        let mut replaced = VecDeque::new();
        if let Some(mut former) = self.members.remove(&report.member) {
            if former.has_reported() && former.report.call != report.call {
                self.note_closing(&former.report, former.heard);
                former.replaced.push_front(former.report.call);
                former.replaced.truncate(REPLACED_MAX);
            }
            replaced = former.replaced;
        }
        if report.state != MemberState::Left {
            self.members.insert(report.member.clone(), Member { report, heard: now, replaced });
        }
    }

    fn divide(&mut self, shards: &Shards, is_new: bool) {
        // A division that is based on some of the shards or members would be reversed once the others are known.
        let is_learning = is_new && (!shards.unknown.is_empty() || !self.members.values().all(Member::has_reported));
        let mut pinned = Assignment::new();
        let mut takes = BTreeMap::new();
        for (name, Member { report, .. }) in &self.members {
            for shard in &report.held {
                let is_own = self.assignment.entry(*shard).or_insert_with(|| name.clone()) == name;
                if is_own && (shards.unknown.contains(shard) || (is_learning && shards.ready.contains(shard))) {
                    pinned.insert(*shard, name.clone());
                }
            }
            let unknown = report.held.intersection(&shards.unknown).count();
            takes.insert(name.clone(), report.shards_max.saturating_sub(unknown));
        }
        let order = self.members.values().flat_map(|member| member.report.order.iter().copied().zip(0..)).collect();
        self.assignment = assign(&shards.ready, &takes, &self.assignment, &order);
        self.assignment.extend(pinned);
    }

    /// Whether the adviser has not had the time to hear all members, and may not know who holds a shard.
    fn is_new(&self, now: Instant) -> bool {
        self.began.is_none_or(|began| now.duration_since(began) < HOLD)
    }

    fn is_held_by_another(&self, shard: ShardId, name: &str, now: Instant) -> bool {
        // A call that the present report has replaced may already be past its time.
        self.members.iter().any(|(other, member)| other != name && member.report.held.contains(&shard))
            || self.closing.values().any(|call| now < call.until && call.held.contains(&shard))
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
            stalled_ms: member.report.stalled_ms,
            waits: member.report.waits.clone(),
            node_address: member.report.node_address.clone(),
            problem: member.report.problem.clone(),
            ..GroupMember::default()
        };
        present.map(describe).collect()
    }
}

#[cfg(test)]
mod members_test;
