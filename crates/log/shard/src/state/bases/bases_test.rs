//! The rules for base batches, on logs in which leaders repeat, skip and abandon steps.

use proptest::collection::vec;
use proptest::prelude::*;
use thalweg_types::{BaseBounds, BasePosition, ProducerId};

use super::*;
use crate::command::{ProducerTag, ShardCommand};

#[derive(Clone, Copy, Debug)]
enum Step {
    Append { producer: u128, is_retry: bool },
    Begin { entries_back: u64, closes: bool },
    Continue { skipped: u32, closes: bool },
    Repeat { entries_back: usize },
    Trim,
    Seal,
}

#[derive(Clone, Debug)]
enum Entry {
    Command(ShardCommand),
    Base(BaseSummary),
}

fn any_step() -> impl Strategy<Value = Step> {
    prop_oneof![
        30 => (0..3_u128, any::<bool>()).prop_map(|(producer, is_retry)| Step::Append { producer, is_retry }),
        15 => (0..6_u64, prop::bool::weighted(0.2)).prop_map(|(entries_back, closes)| Step::Begin { entries_back, closes }),
        30 => (0..5_u32, any::<bool>()).prop_map(|(dice, closes)| Step::Continue { skipped: dice / 4, closes }),
        10 => (0..8_usize).prop_map(|entries_back| Step::Repeat { entries_back }),
        8 => Just(Step::Trim),
        1 => Just(Step::Seal),
    ]
}

fn base_batch(cut: BaseCut, number: u32, closes: bool) -> Entry {
    let end = u64::from(number) + 1;
    let position = BasePosition { end, records: end, latest_ms: 0, arrived: cut.arrived };
    let bounds = [(0, BaseBounds { start: cut.index / 8, end: cut.index, latest_ms: 0 })].into();
    let closing = closes.then(|| BaseClosing { bounds, ..BaseClosing::default() });
    let positions = [(0, position)].into();
    Entry::Base(BaseSummary { cut, number, positions, closing, oldest: Some(cut.arrived), ..BaseSummary::default() })
}

fn apply(state: &mut ReplicatedState, index: u64, entry: &Entry) -> ApplyOutcome {
    match entry {
        Entry::Command(command) => state.apply(index, command),
        Entry::Base(summary) => state.apply_base(index, summary.clone(), 100),
    }
}

/// A log from index 1 on, and the state after each entry.
#[derive(Default)]
struct History {
    entries: Vec<Entry>,
    states: Vec<ReplicatedState>,
}

impl History {
    fn of(steps: &[Step]) -> History {
        let mut history = History::default();
        for step in steps {
            history.push(*step);
        }
        history
    }

    fn state(&self) -> ReplicatedState {
        self.states.last().cloned().unwrap_or_default()
    }

    fn cut_at(&self, index: u64) -> BaseCut {
        let last = self.states.iter().take(index as usize).next_back().and_then(ReplicatedState::last);
        let batch_index = last.map_or(0, |last| last.index);
        BaseCut { index, batch_index, batch_records: 1, arrived: last.map_or(UnixMillis(0), |last| last.arrived) }
    }

    fn push(&mut self, step: Step) -> ApplyOutcome {
        let mut state = self.state();
        let index = self.entries.len() as u64 + 1;
        let at = UnixMillis(index);
        let entry = match step {
            Step::Append { producer, is_retry } => {
                let last = state.producers().last_sequence(ProducerId(producer));
                let sequence = last.map_or(1, |last| last + u64::from(!is_retry));
                let tag = Some(ProducerTag::consecutive(ProducerId(producer), sequence));
                Some(Entry::Command(ShardCommand::Append { arrived: at, record_count: 1, tag }))
            }
            Step::Begin { entries_back, closes } => {
                Some(base_batch(self.cut_at(index.saturating_sub(entries_back)), 0, closes))
            }
            Step::Continue { skipped, closes } => state
                .bases
                .growing
                .as_ref()
                .map(|base| base_batch(base.cut, base.indexes.len() as u32 + skipped, closes)),
            Step::Repeat { entries_back } => {
                self.entries.iter().rev().nth(entries_back).filter(|entry| matches!(entry, Entry::Base(_))).cloned()
            }
            Step::Trim => state.last().map(|last| Entry::Command(ShardCommand::Trim { last, at })),
            Step::Seal => Some(Entry::Command(ShardCommand::Seal { reshard: 1, at })),
        };
        let entry = entry.unwrap_or(Entry::Command(ShardCommand::Place { placement: 0, at }));
        let outcome = apply(&mut state, index, &entry);
        self.entries.push(entry);
        self.states.push(state);
        outcome
    }
}

proptest! {
    #[test]
    fn a_snapshot_and_the_log_after_it_lead_to_the_state_of_the_whole_log(steps in vec(any_step(), 1..50), at: usize) {
        let history = History::of(&steps);
        let source = &history.states[at % steps.len()];
        let closing_index = source.bases.current.as_ref().map_or(0, |closed| closed.closing_index);
        let mut replica = source.as_of_trim();
        for (index, entry) in (1..).zip(&history.entries).skip(source.horizon() as usize - 1) {
            prop_assert_eq!(&ReplicatedState::decode(&replica.encode()).unwrap(), &replica);
            prop_assert_eq!(replica.awaits_base(), index <= closing_index);
            apply(&mut replica, index, entry);
            let mut follower = history.states[index as usize - 1].clone();
            if follower.horizon() < source.horizon() {
                follower.trim_early(source.as_of_trim());
                prop_assert_eq!(&follower, &replica, "after an early trim");
            }
        }
        prop_assert_eq!(replica, history.state());
    }

    #[test]
    fn the_horizon_of_a_compacted_shard_moves_only_to_the_cut_of_a_complete_base(steps in vec(any_step(), 1..50)) {
        let history = History::of(&steps);
        for (before, after) in history.states.iter().zip(&history.states[1..]) {
            let Some(closed) = &after.bases.current else {
                prop_assert!(!before.bases.is_used() || before.horizon() == after.horizon());
                continue;
            };
            prop_assert!(before.horizon() <= after.horizon());
            prop_assert_eq!(after.horizon(), closed.base.cut.index + 1);
            for (number, index) in (0_u32..).zip(closed.base.indexes.iter().chain([&closed.closing_index])) {
                let entry = &history.entries[*index as usize - 1];
                prop_assert!(*index >= after.horizon() && after.is_data(*index));
                prop_assert!(matches!(entry, Entry::Base(it) if it.number == number && it.cut == closed.base.cut));
            }
        }
    }

    #[test]
    fn damaged_saved_states_never_panic(steps in vec(any_step(), 1..30), at: usize, byte: u8) {
        let mut saved = History::of(&steps).state().encode().to_vec();
        let at = at % saved.len();
        prop_assert!(ReplicatedState::decode(&saved[..at]).is_err());
        saved[at] = byte;
        let _ = ReplicatedState::decode(&saved);
    }
}

const APPEND: Step = Step::Append { producer: 1, is_retry: false };
const BEGIN: Step = Step::Begin { entries_back: 1, closes: false };
const CLOSE: Step = Step::Continue { skipped: 0, closes: true };

#[test]
fn a_round_changes_neither_the_last_batch_nor_the_outcome_of_its_retry() {
    let mut history = History::of(&[APPEND, BEGIN, CLOSE, BEGIN, CLOSE]);
    let batch = history.states[0].last().unwrap();
    let state = history.state();
    assert_eq!((state.horizon(), state.last(), state.trim()), (4, Some(batch), Some(batch)));
    assert_eq!(state.producers_forgotten_until(), None);
    assert_eq!(history.push(Step::Append { producer: 1, is_retry: true }), ApplyOutcome::Duplicate(batch));
}

#[test]
fn a_seal_ends_a_round_without_a_trim() {
    let mut history = History::of(&[APPEND, BEGIN, Step::Seal]);
    assert_eq!(history.push(CLOSE), ApplyOutcome::Closed);
    assert_eq!(history.push(Step::Trim), ApplyOutcome::Superseded);
    assert_eq!(history.state().horizon(), 1);
}

#[test]
fn ordinary_reads_skip_only_consecutive_base_batches() {
    let more = Step::Continue { skipped: 0, closes: false };
    let state = History::of(&[APPEND, BEGIN, more, APPEND, more]).state();
    assert_eq!([1, 2, 3, 4, 5, u64::MAX].map(|index| state.bases.skip(index)), [1, 4, 4, 4, 6, u64::MAX]);
}

#[test]
fn a_loaded_log_accepts_a_base_whose_cut_precedes_its_first_index() {
    let mut state = ReplicatedState::trimmed_at(EntryFacts { index: 8, arrived: UnixMillis(1), record_count: 0 });
    let cut = BaseCut { index: 5, ..BaseCut::default() };
    assert_eq!(apply(&mut state, 9, &base_batch(cut, 0, false)), ApplyOutcome::Done);
    assert_eq!(apply(&mut state, 10, &base_batch(cut, 1, true)), ApplyOutcome::Done);
    assert_eq!((state.horizon(), state.as_of_trim().horizon()), (9, 9));
}
