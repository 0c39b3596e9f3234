//! The batches that a leader has proposed in its term and not yet seen applied.
//!
//! Holds: everything here belongs to one term. When another term begins, this is emptied, because the
//! applied state then knows more. Only producers with batches in flight, or whose very first batch was
//! refused, take memory.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use thalweg_types::calls::BatchCalls;
use thalweg_types::{ProducerId, UnixMillis};
use tokio::sync::watch;

use super::{AppendError, Appended};
use crate::command::{MergedBatches, Numbering, ProducerTag};
use crate::state::{ApplyOutcome, PRODUCERS_MAX, ReplicatedState};
use crate::topic::stamp::Stamper;

/// Yields the outcome once it is known.
pub(crate) type OutcomeReceiver = watch::Receiver<Option<Result<Appended, AppendError>>>;

/// What to do with a batch.
#[derive(Debug)]
pub(crate) enum BatchDecision {
    /// Propose it.
    Propose,
    /// An earlier attempt is in flight: wait for its outcome.
    Attach(OutcomeReceiver),
    /// A later batch of its producer is in flight, or the batch itself in a merged entry. The caller has to try again.
    Defer,
    /// The applied state has the answer; never `Done`.
    Answer(ApplyOutcome),
}

#[derive(Debug, Default)]
pub(crate) struct InFlight {
    term: u64,
    /// The newest time stamp given. No later entry of the term gets an earlier one.
    stamped: UnixMillis,
    sealing: bool,
    by_producer: BTreeMap<ProducerId, VecDeque<(u64, OutcomeReceiver)>>,
    /// The producer and the sequence of each batch in a merged entry.
    merged: BTreeSet<(ProducerId, u64)>,
    /// First batches of unknown producers that were refused. Later batches must not overtake them.
    refused_first: BTreeMap<ProducerId, u64>,
    /// The batches with calls of AWS SDKs.
    calls: Vec<(BatchCalls, OutcomeReceiver)>,
    pub(crate) offsets: Stamper,
}

impl InFlight {
    /// Forgets everything of earlier terms.
    pub(crate) fn enter_term(&mut self, term: u64) {
        if self.term < term {
            *self = InFlight { term, stamped: self.stamped, ..InFlight::default() };
        }
    }

    /// Whether no other term has begun since `term` did.
    pub(crate) fn is_of(&self, term: u64) -> bool {
        self.term == term
    }

    /// A stamp for the next entry: now, but never before an earlier entry.
    pub(crate) fn stamp(&mut self, now: UnixMillis, applied: &ReplicatedState) -> UnixMillis {
        let newest = applied.last().map_or(UnixMillis(0), |last| last.arrived);
        self.stamped = now.max(newest).max(self.stamped);
        self.stamped
    }

    pub(crate) fn decide(&self, tag: ProducerTag, applied: &ReplicatedState) -> BatchDecision {
        let in_flight = self.by_producer.get(&tag.producer);
        let known = in_flight.and_then(|batches| batches.iter().find(|(sequence, _)| *sequence == tag.sequence));
        if let Some((_, outcome)) = known {
            return BatchDecision::Attach(outcome.clone());
        }
        if self.has_merged_from(tag.producer, tag.sequence) {
            return BatchDecision::Defer;
        }
        // A batch may arrive after its successors: they were sent without it when it timed out, or it is a retry that a
        // trim has made look new.
        let propose = || match self.has_reached(tag.producer, tag.sequence, applied) {
            true => BatchDecision::Defer,
            false => BatchDecision::Propose,
        };
        let by_applied = || match ApplyOutcome::of(applied.check_sequence(tag)) {
            ApplyOutcome::Done => propose(),
            outcome => BatchDecision::Answer(outcome),
        };
        let written = applied.producers().last_sequence(tag.producer);
        if tag.is_rising() {
            let has_reached = |sequence| self.has_reached(tag.producer, sequence, applied);
            return match tag.numbering {
                Numbering::After { previous } if written < Some(previous) && has_reached(previous) => propose(),
                _ => by_applied(),
            };
        }
        let refused = self.refused_first.get(&tag.producer).filter(|first| written.is_none() && tag.sequence > **first);
        if let Some(first) = refused {
            return BatchDecision::Answer(ApplyOutcome::Gap { expected: *first });
        }
        // Outcomes are noted in any order, so a later batch may already be applied and removed from here.
        let proposed = in_flight.and_then(|batches| batches.back()).map(|(sequence, _)| *sequence);
        match proposed.map(|proposed| proposed.max(written.unwrap_or(0))) {
            None if applied.producers().may_have_forgotten(tag) => {
                BatchDecision::Answer(ApplyOutcome::Gap { expected: 1 })
            }
            Some(last) if last.checked_add(1) == Some(tag.sequence) => propose(),
            Some(last) if tag.sequence > last => BatchDecision::Answer(ApplyOutcome::Gap { expected: last + 1 }),
            _ => by_applied(),
        }
    }

    /// Whether the batch with this sequence, or a later one, is written or in flight.
    pub(crate) fn has_reached(&self, producer: ProducerId, sequence: u64, applied: &ReplicatedState) -> bool {
        let mut unmerged = self.by_producer.get(&producer).into_iter().flatten();
        unmerged.any(|(proposed, _)| *proposed >= sequence)
            || self.has_merged_from(producer, sequence)
            || applied.producers().last_sequence(producer) >= Some(sequence)
    }

    /// Whether each batch follows everything that its producer has written or has in flight, including its predecessor.
    pub(crate) fn accepts_merged(&self, batches: &MergedBatches, applied: &ReplicatedState) -> bool {
        batches.as_slice().iter().all(|batch| {
            let has_reached = |sequence| self.has_reached(batch.producer, sequence, applied);
            !has_reached(batch.sequence) && batch.follows.is_none_or(has_reached)
        })
    }

    fn has_merged_from(&self, producer: ProducerId, sequence: u64) -> bool {
        self.merged.range((producer, sequence)..=(producer, u64::MAX)).next().is_some()
    }

    pub(crate) fn insert_merged(&mut self, batches: &MergedBatches) {
        self.merged.extend(batches.as_slice().iter().map(|batch| (batch.producer, batch.sequence)));
    }

    pub(crate) fn remove_merged(&mut self, term: u64, batches: &MergedBatches) {
        if self.term == term {
            for batch in batches.as_slice() {
                self.merged.remove(&(batch.producer, batch.sequence));
            }
        }
    }

    pub(crate) fn insert_calls(&mut self, calls: BatchCalls, outcome: OutcomeReceiver) {
        // The sender is dropped when the batch has its outcome.
        self.calls.retain(|(_, outcome)| outcome.has_changed().is_ok());
        self.calls.push((calls, outcome));
    }

    /// The outcomes of the batches that contain other attempts of these calls.
    pub(crate) fn other_attempts(&self, calls: &BatchCalls) -> Vec<OutcomeReceiver> {
        self.calls.iter().filter(|(other, _)| other.may_repeat(calls)).map(|(_, outcome)| outcome.clone()).collect()
    }

    pub(crate) fn insert(&mut self, tag: ProducerTag, outcome: OutcomeReceiver) {
        self.refused_first.remove(&tag.producer);
        self.by_producer.entry(tag.producer).or_default().push_back((tag.sequence, outcome));
    }

    pub(crate) fn remove(&mut self, term: u64, tag: ProducerTag) {
        if self.term != term {
            return;
        }
        if let Some(in_flight) = self.by_producer.get_mut(&tag.producer) {
            in_flight.retain(|(sequence, _)| *sequence != tag.sequence);
            if in_flight.is_empty() {
                self.by_producer.remove(&tag.producer);
            }
        }
    }

    /// Removes a batch that was refused for a temporary reason after it had been proposed.
    pub(crate) fn refuse(&mut self, term: u64, tag: ProducerTag, applied: &ReplicatedState) {
        if self.term == term {
            self.remove(term, tag);
            self.note_refusal(tag, applied);
        }
    }

    /// Notes that a batch was refused for a temporary reason. If its producer is unknown, a pipelined
    /// later batch would otherwise be taken for the first one.
    pub(crate) fn note_refusal(&mut self, tag: ProducerTag, applied: &ReplicatedState) {
        let unknown = !tag.is_rising() && applied.producers().last_sequence(tag.producer).is_none();
        if unknown && self.refused_first.len() < PRODUCERS_MAX {
            let first = self.refused_first.entry(tag.producer).or_insert(tag.sequence);
            *first = (*first).min(tag.sequence);
        }
    }

    pub(crate) fn sealing(&self) -> bool {
        self.sealing
    }

    pub(crate) fn set_sealing(&mut self, term: u64, sealing: bool) {
        if self.term == term {
            self.sealing = sealing;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::{MergedBatch, ShardCommand};

    fn tag(sequence: u64) -> ProducerTag {
        ProducerTag::consecutive(ProducerId(1), sequence)
    }

    fn applied(sequences: std::ops::RangeInclusive<u64>) -> ReplicatedState {
        let mut state = ReplicatedState::default();
        for sequence in sequences {
            let command = ShardCommand::Append { arrived: UnixMillis(5), record_count: 1, tag: Some(tag(sequence)) };
            state.apply(sequence, &command);
        }
        state
    }

    fn decision(in_flight: &InFlight, sequence: u64, state: &ReplicatedState) -> String {
        match in_flight.decide(tag(sequence), state) {
            BatchDecision::Propose => "propose".to_owned(),
            BatchDecision::Attach(_) => "attach".to_owned(),
            BatchDecision::Defer => "defer".to_owned(),
            BatchDecision::Answer(outcome) => format!("{outcome:?}"),
        }
    }

    #[test]
    fn a_pipelined_batch_is_proposed_while_its_predecessor_is_in_flight() {
        let state = applied(1..=2);
        let mut in_flight = InFlight::default();
        let pipelined = ProducerTag { numbering: Numbering::After { previous: 5 }, ..tag(9) };
        assert!(matches!(
            in_flight.decide(pipelined, &state),
            BatchDecision::Answer(ApplyOutcome::Gap { expected: 5 })
        ));
        in_flight.insert(tag(5), watch::channel(None).1);
        assert!(matches!(in_flight.decide(pipelined, &state), BatchDecision::Propose));
    }

    #[test]
    fn a_batch_is_not_proposed_behind_a_later_one() {
        let state = applied(1..=2);
        let mut in_flight = InFlight::default();
        let rising = Numbering::Rising { is_retry: true };
        in_flight.insert(ProducerTag { numbering: rising, ..tag(9) }, watch::channel(None).1);
        let decide = |sequence, numbering| in_flight.decide(ProducerTag { numbering, ..tag(sequence) }, &state);
        for numbering in [rising, Numbering::After { previous: 2 }, Numbering::After { previous: 4 }] {
            assert!(matches!(decide(5, numbering), BatchDecision::Defer), "{numbering:?}");
            assert!(matches!(decide(10, numbering), BatchDecision::Propose), "{numbering:?}");
        }
        assert!(matches!(decide(2, rising), BatchDecision::Answer(ApplyOutcome::Duplicate { .. })));
    }

    #[test]
    fn the_retry_of_a_trimmed_batch_is_not_proposed_behind_its_successor() {
        let mut state = applied(1..=2);
        let mut in_flight = InFlight::default();
        in_flight.insert(tag(3), watch::channel(None).1);
        state.apply(3, &ShardCommand::Trim { last: state.last().unwrap(), at: UnixMillis(6) });
        assert_eq!(decision(&in_flight, 2, &state), "defer");
        assert_eq!(decision(&in_flight, 4, &state), "propose");
    }

    #[test]
    fn a_retry_shares_the_outcome_of_the_one_on_its_way() {
        let state = applied(1..=2);
        let mut in_flight = InFlight::default();
        in_flight.insert(tag(3), watch::channel(None).1);
        assert_eq!(decision(&in_flight, 3, &state), "attach");
        assert_eq!(decision(&in_flight, 4, &state), "propose");
        assert_eq!(decision(&in_flight, 5, &state), "Gap { expected: 4 }");
        assert!(decision(&in_flight, 2, &state).starts_with("Duplicate"));
        in_flight.remove(0, tag(3));
        assert_eq!(decision(&in_flight, 3, &state), "propose");
    }

    #[test]
    fn a_batch_is_never_in_flight_both_alone_and_merged() {
        let state = ReplicatedState::default();
        let batch = |sequence: u64| MergedBatch { producer: ProducerId(1), sequence, record_count: 1, follows: None };
        let merged = |sequences: [u64; 2]| MergedBatches::new(sequences.map(batch).into()).unwrap();
        let mut in_flight = InFlight::default();
        in_flight.insert(batch(3).tag(), watch::channel(None).1);
        assert!(!in_flight.accepts_merged(&merged([3, 5]), &state));
        assert!(in_flight.accepts_merged(&merged([5, 7]), &state));

        in_flight.insert_merged(&merged([5, 7]));
        assert!(!in_flight.accepts_merged(&merged([7, 9]), &state));
        assert!(matches!(in_flight.decide(batch(5).tag(), &state), BatchDecision::Defer));
        assert!(matches!(in_flight.decide(batch(9).tag(), &state), BatchDecision::Propose));
        in_flight.remove_merged(0, &merged([5, 7]));
        assert!(matches!(in_flight.decide(batch(5).tag(), &state), BatchDecision::Propose));
    }

    #[test]
    fn outcomes_that_are_noted_out_of_order_leave_no_gap() {
        let state = applied(1..=4);
        let mut in_flight = InFlight::default();
        [3, 4].into_iter().for_each(|sequence| in_flight.insert(tag(sequence), watch::channel(None).1));
        in_flight.remove(0, tag(4));
        assert_eq!(decision(&in_flight, 5, &state), "propose");
        assert!(decision(&in_flight, 4, &state).starts_with("Duplicate"));
        assert_eq!(decision(&in_flight, 6, &state), "Gap { expected: 5 }");
    }

    #[test]
    fn another_term_knows_nothing_of_what_was_on_its_way() {
        let mut in_flight = InFlight::default();
        in_flight.insert(tag(3), watch::channel(None).1);
        in_flight.set_sealing(0, true);
        in_flight.enter_term(2);
        assert!(!in_flight.sealing());
        assert_eq!(decision(&in_flight, 3, &applied(1..=2)), "propose");
    }

    /// The retry of a batch whose producer was forgotten would be written twice.
    #[test]
    fn an_unknown_producer_begins_with_its_first_batch() {
        let in_flight = InFlight::default();
        assert_eq!(decision(&in_flight, 1, &ReplicatedState::default()), "propose");
        assert_eq!(decision(&in_flight, 7, &ReplicatedState::default()), "Gap { expected: 1 }");
    }

    #[test]
    fn a_successor_does_not_overtake_the_first_batch_that_was_refused() {
        let mut in_flight = InFlight::default();
        in_flight.note_refusal(tag(1), &ReplicatedState::default());
        assert_eq!(decision(&in_flight, 2, &ReplicatedState::default()), "Gap { expected: 1 }");
        assert_eq!(decision(&in_flight, 1, &ReplicatedState::default()), "propose");
        in_flight.insert(tag(1), watch::channel(None).1);
        assert_eq!(decision(&in_flight, 2, &ReplicatedState::default()), "propose");
    }

    #[test]
    fn a_successor_does_not_overtake_the_first_batch_that_was_refused_on_its_way() {
        let mut in_flight = InFlight::default();
        in_flight.insert(tag(1), watch::channel(None).1);
        in_flight.refuse(0, tag(1), &ReplicatedState::default());
        assert_eq!(decision(&in_flight, 2, &ReplicatedState::default()), "Gap { expected: 1 }");
        assert_eq!(decision(&in_flight, 1, &ReplicatedState::default()), "propose");
    }

    #[test]
    fn successors_that_are_on_their_way_do_not_hide_that_the_first_batch_was_refused() {
        let mut in_flight = InFlight::default();
        let unknown = ReplicatedState::default();
        [1, 2].into_iter().for_each(|sequence| in_flight.insert(tag(sequence), watch::channel(None).1));
        in_flight.refuse(0, tag(1), &unknown);
        assert_eq!(decision(&in_flight, 2, &unknown), "attach");
        assert_eq!(decision(&in_flight, 3, &unknown), "Gap { expected: 1 }");
        in_flight.refuse(0, tag(2), &unknown);
        assert_eq!(decision(&in_flight, 2, &unknown), "Gap { expected: 1 }");
        assert_eq!(decision(&in_flight, 1, &unknown), "propose");
    }

    #[test]
    fn stamps_never_fall_behind_applied_or_earlier_ones() {
        let mut in_flight = InFlight::default();
        assert_eq!(in_flight.stamp(UnixMillis(3), &applied(1..=1)), UnixMillis(5));
        assert_eq!(in_flight.stamp(UnixMillis(9), &applied(1..=1)), UnixMillis(9));
        assert_eq!(in_flight.stamp(UnixMillis(1), &applied(1..=1)), UnixMillis(9));
    }
}
