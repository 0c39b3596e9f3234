//! Runs a leader's [`InFlight`] against the [`ReplicatedState`] that applies its proposals.
//!
//! Holds: apply accepts what the leader proposes, and no batch is stored twice or behind a later one. Apply may reject a
//! proposal only for a reason that the leader could not know, see [`Leader::is_excused`].

use std::collections::{BTreeMap, VecDeque};
use std::sync::LazyLock;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;
use thalweg_types::{ProducerId, UnixMillis};
use tokio::sync::watch;

use super::in_flight::{BatchDecision, InFlight};
use crate::command::{EntryFacts, MergedBatch, MergedBatches, Numbering, ProducerTag, ShardCommand};
use crate::state::{ApplyOutcome, PRODUCERS_MAX, ReplicatedState};

const NOW: UnixMillis = UnixMillis(1_000);
/// The producers below this number count their batches consecutively.
const FIRST_RISING: u128 = 2;
const PRODUCERS: u128 = 4;
/// Producers from this number on write only once.
const FIRST_STRANGER: u128 = 1 << 64;

/// A batch, relative to the newest one of its producer in the log. An offset below 1 is a retry or a delayed attempt.
#[derive(Clone, Copy, Debug)]
struct Attempt {
    producer: u128,
    /// `None` for the producer's very first batch.
    offset: Option<i64>,
    is_retry: bool,
    /// How far the sequence of its predecessor is below its own.
    follows: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Refusal {
    /// For example by a quota.
    BeforeProposal,
    /// For example by a full disk. The batch is in flight, but not in the log.
    ByRaft,
}

#[derive(Clone, Debug)]
enum Step {
    Send(Attempt, Option<Refusal>),
    SendMerged(Vec<Attempt>, Option<Refusal>),
    /// A new producer writes, which evicts another one from a full table.
    SendAsStranger,
    ProposeTrim(Index),
    ProposeExpiry,
    Apply,
    /// The leader notes one outcome, in any order.
    Settle(Index),
    /// Another term begins, and only so many of the unapplied entries survive.
    Elect(Index),
}

fn any_attempt(producers: std::ops::Range<u128>) -> impl Strategy<Value = Attempt> {
    let offset = prop_oneof![6 => Just(Some(1)), 3 => (-3i64..4).prop_map(Some), 1 => Just(None)];
    let follows = prop::option::of(prop_oneof![4 => Just(1u64), 1 => 2u64..4]);
    (producers, offset, any::<bool>(), follows).prop_map(|(producer, offset, is_retry, follows)| Attempt {
        producer,
        offset,
        is_retry,
        follows,
    })
}

fn any_step() -> impl Strategy<Value = Step> {
    let refusal = || prop::option::weighted(0.15, prop_oneof![Just(Refusal::BeforeProposal), Just(Refusal::ByRaft)]);
    prop_oneof![
        16 => (any_attempt(0..PRODUCERS), refusal()).prop_map(|(attempt, refusal)| Step::Send(attempt, refusal)),
        4 => (vec(any_attempt(FIRST_RISING..PRODUCERS), 1..4), refusal())
            .prop_map(|(attempts, refusal)| Step::SendMerged(attempts, refusal)),
        2 => Just(Step::SendAsStranger),
        3 => any::<Index>().prop_map(Step::ProposeTrim),
        1 => Just(Step::ProposeExpiry),
        14 => Just(Step::Apply),
        10 => any::<Index>().prop_map(Step::Settle),
        1 => any::<Index>().prop_map(Step::Elect),
    ]
}

#[derive(Clone, Debug)]
struct Proposal {
    term: u64,
    command: ShardCommand,
    /// The proposals of the same producers that were in flight when the leader decided.
    relies_on: Vec<usize>,
    /// Whether the table of producers had room when the leader decided.
    had_room: bool,
    /// `None` until the outcome is known.
    is_stored: Option<bool>,
    is_refused: bool,
    is_settled: bool,
}

fn tags_of(command: &ShardCommand) -> Vec<ProducerTag> {
    match command {
        ShardCommand::Append { tag, .. } => Vec::from_iter(*tag),
        ShardCommand::AppendMerged { batches, .. } => batches.as_slice().iter().map(MergedBatch::tag).collect(),
        _ => Vec::new(),
    }
}

/// Calls [`InFlight`] as the appender does, and keeps a ledger of what was stored.
#[derive(Default)]
struct Leader {
    term: u64,
    in_flight: InFlight,
    state: ReplicatedState,
    applied: u64,
    proposals: Vec<Proposal>,
    /// The positions in `proposals` of the log's unapplied entries.
    unapplied: VecDeque<usize>,
    /// The sequence and the log index of every stored batch, in log order. Trims remove nothing here.
    stored: BTreeMap<ProducerId, Vec<(u64, u64)>>,
    entries: Vec<EntryFacts>,
}

/// A state with room for one more producer. The producers of the test have two batches each, and are evicted first.
static CROWDED: LazyLock<ReplicatedState> = LazyLock::new(|| {
    let mut state = ReplicatedState::default();
    let batch =
        |producer, sequence| MergedBatch { producer: ProducerId(producer), sequence, record_count: 1, follows: None };
    let own = Vec::from_iter((0..PRODUCERS).flat_map(|producer| [batch(producer, 1), batch(producer, 2)]));
    let others = Vec::from_iter((PRODUCERS..PRODUCERS_MAX as u128 - 1).map(|producer| batch(producer, 1)));
    for (index, batches) in (1..).zip([&own[..]].into_iter().chain(others.chunks(512))) {
        let batches = MergedBatches::new(batches.to_vec()).unwrap();
        assert_eq!(state.apply(index, &ShardCommand::AppendMerged { arrived: NOW, batches }), ApplyOutcome::Done);
    }
    state
});

impl Leader {
    fn crowded() -> Leader {
        let stored = (0..PRODUCERS).map(|producer| (ProducerId(producer), vec![(1, 1), (2, 1)])).collect();
        Leader { state: CROWDED.clone(), applied: CROWDED.last_stored_index(), stored, ..Leader::default() }
    }

    fn step(&mut self, step: &Step) {
        match step {
            Step::Send(attempt, refusal) => self.send(self.tag(*attempt), *refusal),
            Step::SendMerged(attempts, refusal) => self.send_merged(attempts, *refusal),
            Step::SendAsStranger => {
                let producer = ProducerId(FIRST_STRANGER + self.proposals.len() as u128);
                self.send(ProducerTag::consecutive(producer, 1), None);
            }
            Step::ProposeTrim(_) if self.entries.is_empty() => {}
            Step::ProposeTrim(last) => {
                self.propose(ShardCommand::Trim { last: *last.get(&self.entries), at: NOW }, false)
            }
            Step::ProposeExpiry => {
                self.propose(ShardCommand::ExpireProducers { through: self.applied, at: NOW }, false)
            }
            Step::Apply => self.apply(),
            Step::Settle(which) => {
                let due = self.unsettled().filter(|at| self.proposals[*at].is_stored.is_some()).collect::<Vec<_>>();
                if !due.is_empty() {
                    self.settle(*which.get(&due));
                }
            }
            Step::Elect(survivors) => {
                for lost in self.unapplied.split_off(survivors.index(self.unapplied.len() + 1)) {
                    self.proposals[lost].is_stored = Some(false);
                    self.proposals[lost].is_refused = true;
                }
                // A new leader applies the entries of earlier terms before it decides.
                self.apply_all();
                self.term += 1;
                self.in_flight.enter_term(self.term);
            }
        }
    }

    fn tag(&self, attempt: Attempt) -> ProducerTag {
        let producer = ProducerId(attempt.producer);
        let in_log = self.unapplied.iter().flat_map(|at| tags_of(&self.proposals[*at].command));
        let proposed = in_log.filter(|tag| tag.producer == producer).map(|tag| tag.sequence).max();
        let newest = proposed.or(self.newest_stored(producer).map(|(sequence, _)| sequence)).unwrap_or(0);
        let sequence = attempt.offset.map_or(1, |offset| newest.saturating_add_signed(offset).max(1));
        let numbering = match attempt.follows.filter(|distance| *distance < sequence) {
            _ if attempt.producer < FIRST_RISING => Numbering::Consecutive,
            Some(distance) => Numbering::After { previous: sequence - distance },
            None => Numbering::Rising { is_retry: attempt.is_retry },
        };
        ProducerTag { producer, sequence, numbering }
    }

    fn newest_stored(&self, producer: ProducerId) -> Option<(u64, u64)> {
        self.stored.get(&producer)?.last().copied()
    }

    fn unsettled(&self) -> impl Iterator<Item = usize> {
        (0..self.proposals.len()).filter(|at| !self.proposals[*at].is_settled)
    }

    fn send(&mut self, tag: ProducerTag, refusal: Option<Refusal>) {
        match self.in_flight.decide(tag, &self.state) {
            BatchDecision::Propose if refusal == Some(Refusal::BeforeProposal) => {
                self.in_flight.note_refusal(tag, &self.state);
            }
            BatchDecision::Propose => {
                self.in_flight.insert(tag, watch::channel(None).1);
                self.propose(ShardCommand::Append { arrived: NOW, record_count: 1, tag: Some(tag) }, refusal.is_some());
            }
            BatchDecision::Answer(ApplyOutcome::Duplicate(facts)) => {
                assert!(
                    self.stored[&tag.producer].contains(&(tag.sequence, facts.index)),
                    "{tag:?} is not at {facts:?}"
                );
            }
            BatchDecision::Answer(outcome) => assert_ne!(outcome, ApplyOutcome::Done),
            BatchDecision::Attach(_) | BatchDecision::Defer => {}
        }
    }

    fn send_merged(&mut self, attempts: &[Attempt], refusal: Option<Refusal>) {
        let batch = |attempt: &Attempt| {
            let ProducerTag { producer, sequence, numbering } = self.tag(*attempt);
            let follows = match numbering {
                Numbering::After { previous } => Some(previous),
                Numbering::Consecutive | Numbering::Rising { .. } => None,
            };
            ((producer, sequence), MergedBatch { producer, sequence, record_count: 1, follows })
        };
        let distinct = BTreeMap::from_iter(attempts.iter().map(batch));
        let batches = MergedBatches::new(distinct.into_values().collect()).unwrap();
        if self.in_flight.accepts_merged(&batches, &self.state) && refusal != Some(Refusal::BeforeProposal) {
            self.in_flight.insert_merged(&batches);
            self.propose(ShardCommand::AppendMerged { arrived: NOW, batches }, refusal.is_some());
        }
    }

    fn propose(&mut self, command: ShardCommand, is_refused: bool) {
        let producers = Vec::from_iter(tags_of(&command).into_iter().map(|tag| tag.producer));
        let is_related = |at: &usize| {
            let other = &self.proposals[*at];
            other.term == self.term && tags_of(&other.command).iter().any(|tag| producers.contains(&tag.producer))
        };
        let relies_on = self.unsettled().filter(is_related).collect();
        if !is_refused {
            self.unapplied.push_back(self.proposals.len());
        }
        self.proposals.push(Proposal {
            term: self.term,
            command,
            relies_on,
            had_room: self.state.producers().evicted_until().is_none(),
            is_stored: is_refused.then_some(false),
            is_refused,
            is_settled: false,
        });
    }

    fn apply(&mut self) {
        let Some(at) = self.unapplied.pop_front() else { return };
        let proposal = self.proposals[at].clone();
        let tags = tags_of(&proposal.command);
        let is_evicted = Vec::from_iter(tags.iter().map(|tag| self.is_evicted(tag.producer)));
        self.applied += 1;
        let outcome = self.state.apply(self.applied, &proposal.command);
        self.proposals[at].is_stored = Some(outcome == ApplyOutcome::Done);
        if outcome != ApplyOutcome::Done {
            return assert!(self.is_excused(&proposal, outcome), "{outcome:?} at apply: {proposal:?}");
        }
        self.entries.extend(self.state.last().filter(|last| last.index == self.applied));
        for (tag, is_evicted) in tags.into_iter().zip(is_evicted) {
            let retained = self.newest_stored(tag.producer).filter(|(_, index)| *index >= self.state.horizon());
            // After an eviction, nothing distinguishes these from the first batches of a new producer.
            let looks_new = match tag.numbering {
                Numbering::Consecutive => {
                    let mut in_flight = proposal.relies_on.iter().flat_map(|at| tags_of(&self.proposals[*at].command));
                    tag.sequence == 1 || in_flight.any(|earlier| earlier.sequence == 1)
                }
                Numbering::Rising { is_retry } => !is_retry,
                Numbering::After { .. } => false,
            };
            let is_in_order = retained.is_none_or(|(newest, _)| newest < tag.sequence);
            assert!(is_in_order || (is_evicted && looks_new), "{tag:?} is stored behind {retained:?}");
            self.stored.entry(tag.producer).or_default().push((tag.sequence, self.applied));
        }
    }

    fn apply_all(&mut self) {
        while !self.unapplied.is_empty() {
            self.apply();
        }
    }

    fn is_evicted(&self, producer: ProducerId) -> bool {
        let producers = self.state.producers();
        producers.evicted_until().is_some() && producers.last_sequence(producer).is_none()
    }

    /// Whether an entry that was still in flight when the leader decided explains the rejection.
    fn is_excused(&self, proposal: &Proposal, outcome: ApplyOutcome) -> bool {
        let follows_failure = proposal.relies_on.iter().any(|at| self.proposals[*at].is_stored == Some(false));
        let was_forgotten = |tag: ProducerTag| match tag.numbering {
            // A trim or an eviction has removed the predecessor. The sender then repeats the batch without naming it.
            Numbering::After { previous } => {
                let mut stored = self.stored.get(&tag.producer).into_iter().flatten();
                stored.any(|(sequence, _)| *sequence >= previous)
                    && self.state.producers().last_sequence(tag.producer) < Some(previous)
            }
            // The table has become full, or has evicted the producer.
            Numbering::Rising { is_retry: true } => {
                outcome == ApplyOutcome::Forgotten
                    && self.is_evicted(tag.producer)
                    && (proposal.had_room || self.stored.contains_key(&tag.producer))
            }
            Numbering::Rising { is_retry: false } | Numbering::Consecutive => false,
        };
        follows_failure || tags_of(&proposal.command).into_iter().any(was_forgotten)
    }

    fn settle(&mut self, at: usize) {
        let proposal = &mut self.proposals[at];
        proposal.is_settled = true;
        match &proposal.command {
            ShardCommand::Append { tag: Some(tag), .. } if proposal.is_refused => {
                self.in_flight.refuse(proposal.term, *tag, &self.state);
            }
            ShardCommand::Append { tag: Some(tag), .. } => self.in_flight.remove(proposal.term, *tag),
            ShardCommand::AppendMerged { batches, .. } => self.in_flight.remove_merged(proposal.term, batches),
            _ => {}
        }
    }

    /// Without this, a leader that proposes nothing would pass.
    fn assert_that_all_producers_continue(&mut self) {
        self.apply_all();
        self.unsettled().collect::<Vec<_>>().into_iter().for_each(|at| self.settle(at));
        for number in 0..PRODUCERS {
            let producer = ProducerId(number);
            let sequence = self.state.producers().last_sequence(producer).map_or(1, |last| last + 1);
            let numbering =
                if number < FIRST_RISING { Numbering::Consecutive } else { Numbering::Rising { is_retry: false } };
            self.send(ProducerTag { producer, sequence, numbering }, None);
            self.apply_all();
            assert_eq!(self.newest_stored(producer), Some((sequence, self.applied)));
        }
    }
}

proptest! {
    #[test]
    fn apply_accepts_what_the_leader_proposes_and_stores_it_once_and_in_order(
        steps in vec(any_step(), 0..200),
        is_crowded in prop::bool::weighted(0.25),
    ) {
        let mut leader = if is_crowded { Leader::crowded() } else { Leader::default() };
        steps.iter().for_each(|step| leader.step(step));
        leader.assert_that_all_producers_continue();
    }
}
