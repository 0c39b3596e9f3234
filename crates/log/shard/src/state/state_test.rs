//! Compares the state with a naive model, and with itself after a restart and after a snapshot.

use std::collections::BTreeMap;

use proptest::collection::vec;
use proptest::prelude::*;
use thalweg_types::{ProducerId, UnixMillis};

use super::*;
use crate::command::{MergedBatch, Numbering};
use crate::cursor::CursorChange;
use crate::cursor::cursor_test::any_change;

const WINDOW: usize = 3;
const PRODUCERS: usize = 3;

fn small() -> ReplicatedState {
    ReplicatedState { producers: ProducerWindows::bounded(WINDOW, PRODUCERS), ..ReplicatedState::default() }
}

/// The state after it was encoded and decoded, with the small bounds of these tests.
fn reread(state: &ReplicatedState) -> ReplicatedState {
    let mut read = ReplicatedState::decode(&state.encode()).unwrap();
    let windows = std::mem::replace(&mut read.producers, ProducerWindows::bounded(WINDOW, PRODUCERS));
    for (producer, window) in windows.windows() {
        assert!(read.producers.restore_window(*producer, window.clone()));
    }
    read
}

/// What a test does. Indexes and arrival times are filled in as a leader would.
#[derive(Clone, Debug)]
enum Step {
    Append { producer: Option<u128>, ahead: i64 },
    Merged { producers: Vec<u128>, ahead: i64 },
    Trim { place: prop::sample::Index },
    Cut { place: prop::sample::Index, is_outdated: bool },
    Seal,
    ExpireProducers { idle_entries: u64 },
    Place { placement: u64 },
    Cursors { changes: Vec<CursorChange> },
    DeleteRecords { partition: u16, offset: u64 },
}

fn any_step() -> impl Strategy<Value = Step> {
    prop_oneof![
        20 => (proptest::option::of(0u128..5), prop_oneof![6 => Just(1i64), 1 => -4i64..4])
            .prop_map(|(producer, ahead)| Step::Append { producer, ahead }),
        6 => (vec(0u128..5, 1..5), prop_oneof![6 => Just(1i64), 1 => -4i64..4])
            .prop_map(|(producers, ahead)| Step::Merged { producers, ahead }),
        3 => any::<prop::sample::Index>().prop_map(|place| Step::Trim { place }),
        3 => (any::<prop::sample::Index>(), prop::bool::weighted(0.2))
            .prop_map(|(place, is_outdated)| Step::Cut { place, is_outdated }),
        1 => Just(Step::Seal),
        2 => (1u64..20).prop_map(|idle_entries| Step::ExpireProducers { idle_entries }),
        2 => (0u64..9).prop_map(|placement| Step::Place { placement }),
        3 => vec(any_change(), 0..3).prop_map(|changes| Step::Cursors { changes }),
        1 => (0u16..3, 1u64..9).prop_map(|(partition, offset)| Step::DeleteRecords { partition, offset }),
    ]
}

/// The log that these steps produce. The sequences imitate a leader's knowledge only loosely, so that
/// duplicates, gaps and forgotten sequences occur.
fn log_of(steps: &[Step]) -> Vec<(u64, ShardCommand)> {
    let mut sent: BTreeMap<u128, i64> = BTreeMap::new();
    let mut appended: Vec<EntryFacts> = Vec::new();
    let mut log = Vec::new();
    let mut leader = small();
    for (place, step) in steps.iter().enumerate() {
        let (index, arrived) = (2 * place as u64 + 1, UnixMillis(1_000 + place as u64));
        let command = match step {
            Step::Append { producer, ahead } => {
                let tag = producer.map(|producer| {
                    let last = sent.entry(producer).or_insert(0);
                    let sequence = (*last + ahead).max(1);
                    *last = (*last).max(sequence);
                    tag(producer, sequence as u64, *ahead < 1)
                });
                appended.push(EntryFacts { index, arrived, record_count: 1 });
                ShardCommand::Append { arrived, record_count: 1, tag }
            }
            Step::Merged { producers, ahead } => {
                let mut batches = Vec::new();
                for producer in producers {
                    let last = sent.entry(*producer).or_insert(0);
                    let sequence = (*last + ahead).max(1);
                    *last = (*last).max(sequence);
                    batches.push(MergedBatch {
                        producer: ProducerId(*producer),
                        sequence: sequence as u64,
                        record_count: 1,
                        follows: None,
                    });
                }
                let Some(batches) = MergedBatches::new(batches) else { continue };
                appended.push(EntryFacts { index, arrived, record_count: batches.record_count() });
                ShardCommand::AppendMerged { arrived, batches }
            }
            Step::Trim { place } if appended.is_empty() => {
                let _ = place;
                continue;
            }
            Step::Trim { place } => ShardCommand::Trim { last: *place.get(&appended), at: arrived },
            Step::Cut { .. } if appended.is_empty() => continue,
            Step::Cut { place, is_outdated } => {
                let (from, last) =
                    (if *is_outdated { 1 } else { leader.extent().local_first() }, *place.get(&appended));
                if !leader.is_data(last.index) {
                    continue;
                }
                ShardCommand::Tier {
                    change: TierChange::Cut { from, last, records: 3, bytes: 500, generation: 0 },
                    at: arrived,
                }
            }
            Step::ExpireProducers { idle_entries } => {
                ShardCommand::ExpireProducers { through: index.saturating_sub(*idle_entries), at: arrived }
            }
            Step::Seal => ShardCommand::Seal { reshard: 1, at: arrived },
            Step::Place { placement } => ShardCommand::Place { placement: *placement, at: arrived },
            Step::Cursors { changes } => ShardCommand::Cursors { changes: changes.clone(), at: arrived },
            Step::DeleteRecords { partition, offset } => {
                ShardCommand::DeleteRecords { starts: [(*partition, *offset)].into_iter().collect(), at: arrived }
            }
        };
        leader.apply(index, &command);
        log.push((index, command));
    }
    log
}

/// Every other producer leaves gaps.
fn tag(producer: u128, sequence: u64, is_retry: bool) -> ProducerTag {
    let numbering = if producer.is_multiple_of(2) { Numbering::Consecutive } else { Numbering::Rising { is_retry } };
    ProducerTag { producer: ProducerId(producer), sequence, numbering }
}

/// The model keeps every valid append for ever, and searches them for its answers.
#[derive(Default)]
struct Model {
    valid: Vec<(Option<ProducerTag>, EntryFacts)>,
    sealed: Option<u64>,
    trim: u64,
    tiered: u64,
    placement: u64,
}

impl Model {
    fn apply(&mut self, index: u64, command: &ShardCommand) -> ApplyOutcome {
        match command.clone() {
            ShardCommand::Cursors { .. }
            | ShardCommand::Queues { .. }
            | ShardCommand::Tables { .. }
            | ShardCommand::ExpireProducers { .. }
            | ShardCommand::AppendCalls { .. }
            | ShardCommand::Attempts { .. }
            | ShardCommand::Agreement { .. }
            | ShardCommand::Reconcile { .. }
            | ShardCommand::KeyFence { .. }
            | ShardCommand::DeleteRecords { .. } => ApplyOutcome::Done,
            ShardCommand::Tier { change: TierChange::Cut { from, last, .. }, .. }
                if from > self.tiered && last.index > self.tiered.max(self.trim) =>
            {
                self.tiered = last.index;
                ApplyOutcome::Done
            }
            ShardCommand::Base { .. } => ApplyOutcome::NotUnderstood,
            ShardCommand::Tier { .. } => ApplyOutcome::Superseded,
            ShardCommand::Append { .. } | ShardCommand::AppendMerged { .. } if self.sealed.is_some() => {
                ApplyOutcome::Closed
            }
            ShardCommand::AppendMerged { arrived, batches } => {
                if batches.as_slice().iter().any(|batch| self.check_sequence(batch.tag()) != ApplyOutcome::Done) {
                    return ApplyOutcome::Superseded;
                }
                for batch in batches.as_slice() {
                    let facts = EntryFacts { index, arrived, record_count: batch.record_count };
                    self.valid.push((Some(batch.tag()), facts));
                }
                ApplyOutcome::Done
            }
            ShardCommand::Append { arrived, record_count, tag } => {
                let outcome = tag.map_or(ApplyOutcome::Done, |tag| self.check_sequence(tag));
                if outcome == ApplyOutcome::Done {
                    self.valid.push((tag, EntryFacts { index, arrived, record_count }));
                }
                outcome
            }
            ShardCommand::Seal { .. } => {
                self.sealed.get_or_insert(index);
                ApplyOutcome::Done
            }
            ShardCommand::Place { placement, .. } if placement < self.placement => ApplyOutcome::Superseded,
            ShardCommand::Place { placement, .. } => {
                self.placement = placement;
                ApplyOutcome::Done
            }
            ShardCommand::Trim { last, .. } => {
                if self.valid.last().is_some_and(|(_, newest)| last.index <= newest.index) {
                    self.trim = self.trim.max(last.index);
                }
                ApplyOutcome::Done
            }
        }
    }

    /// The producers that are remembered, in the order of their newest batches, newest first.
    fn remembered(&self) -> Vec<ProducerId> {
        // A producer that was forgotten stays so. So replay from the first entry on which producers are
        // remembered.
        let mut order: Vec<ProducerId> = Vec::new();
        for (tag, _) in self.valid.iter().filter(|(_, facts)| facts.index > self.trim) {
            if let Some(tag) = tag {
                order.retain(|other| *other != tag.producer);
                order.insert(0, tag.producer);
                order.truncate(PRODUCERS);
            }
        }
        order
    }

    fn check_sequence(&self, tag: ProducerTag) -> ApplyOutcome {
        if !self.remembered().contains(&tag.producer) {
            return ApplyOutcome::Done;
        }
        let of_producer = |(own, facts): &&(Option<ProducerTag>, EntryFacts)| {
            facts.index > self.trim && own.is_some_and(|own| own.producer == tag.producer)
        };
        let batches: Vec<_> = self.valid.iter().filter(of_producer).collect();
        let last = batches.last().and_then(|(own, _)| *own).map_or(0, |own| own.sequence);
        let expected = last + 1;
        if tag.sequence > last {
            let follows = tag.is_rising() || tag.sequence == expected;
            return if follows { ApplyOutcome::Done } else { ApplyOutcome::Gap { expected } };
        }
        // A producer that was forgotten and has returned only has its later batches. The earlier ones are
        // below any window, because sequences rise within a window.
        let window = batches.iter().rev().take(WINDOW);
        let known = window.take_while(|(own, _)| own.is_some_and(|own| own.sequence <= last));
        let hit = known.into_iter().find(|(own, _)| own.is_some_and(|own| own.sequence == tag.sequence));
        // A rising number that is missing between known ones was never written.
        let first =
            batches.iter().rev().take(WINDOW).next_back().and_then(|(own, _)| *own).map_or(0, |own| own.sequence);
        let may_be_older = !tag.is_rising() || (batches.len() >= WINDOW && tag.sequence < first);
        match hit {
            Some((_, facts)) => ApplyOutcome::Duplicate(*facts),
            None if may_be_older => ApplyOutcome::Forgotten,
            None => ApplyOutcome::Gap { expected },
        }
    }
}

/// Steps in which no producer is forgotten because others wrote later, so that the simple model is exact.
fn few_producers() -> impl Strategy<Value = Vec<Step>> {
    vec(any_step(), 0..80).prop_map(|mut steps| {
        steps.retain(|step| !matches!(step, Step::ExpireProducers { .. }));
        for step in &mut steps {
            if let Step::Append { producer: Some(producer), .. } = step {
                *producer %= PRODUCERS as u128;
            }
            if let Step::Merged { producers, .. } = step {
                producers.iter_mut().for_each(|producer| *producer %= PRODUCERS as u128);
            }
        }
        steps
    })
}

proptest! {
    #[test]
    fn outcomes_and_data_are_those_of_the_naive_model(steps in few_producers()) {
        let (mut state, mut model) = (small(), Model::default());
        for (index, command) in log_of(&steps) {
            prop_assert_eq!(state.apply(index, &command), model.apply(index, &command), "entry {}: {:?}", index, command);
        }
        let mut data: Vec<u64> = model.valid.iter().map(|(_, facts)| facts.index).filter(|index| *index > model.trim.max(model.tiered)).collect();
        data.dedup();
        let is_append = |command: &ShardCommand| command.appended().is_some();
        let read = log_of(&steps).into_iter().filter(|(index, command)| is_append(command) && state.is_data(*index));
        let read: Vec<u64> = read.map(|(index, _)| index).filter(|index| *index >= state.extent().local_first()).collect();
        prop_assert_eq!(state.horizon(), model.trim + 1);
        prop_assert_eq!(data, read);
        prop_assert_eq!(state.placement(), model.placement);
    }

    #[test]
    fn a_replica_restarted_anywhere_agrees(steps in vec(any_step(), 0..80), at: prop::sample::Index) {
        let log = log_of(&steps);
        let at = at.index(log.len() + 1);
        let (mut whole, mut restarted) = (small(), small());
        for (place, (index, command)) in log.iter().enumerate() {
            if place == at {
                restarted = reread(&restarted);
            }
            prop_assert_eq!(whole.apply(*index, command), restarted.apply(*index, command));
        }
        prop_assert_eq!(whole, restarted);
    }

    #[test]
    fn a_replica_started_from_any_snapshot_agrees(steps in vec(any_step(), 0..80), at: prop::sample::Index) {
        let log = log_of(&steps);
        let mut whole = small();
        let at = at.index(log.len() + 1);
        log[..at].iter().for_each(|(index, command)| { whole.apply(*index, command); });
        let mut started = reread(&whole.as_of_trim());
        let from = whole.extent().local_first();
        log.iter().filter(|(index, _)| *index >= from).for_each(|(index, command)| { started.apply(*index, command); });
        log[at..].iter().for_each(|(index, command)| { whole.apply(*index, command); });
        prop_assert_eq!(whole, started);
    }

    #[test]
    fn a_follower_that_trims_early_agrees(steps in vec(any_step(), 0..80)) {
        let log = log_of(&steps);
        let mut leader = small();
        log.iter().for_each(|(index, command)| { leader.apply(*index, command); });
        let first = leader.extent().local_first();
        let mut follower = small();
        for (place, (applied, command)) in log.iter().enumerate() {
            follower.apply(*applied, command);
            if follower.extent().local_first() < first && first <= applied + 1 {
                let mut early = follower.clone();
                early.trim_early(reread(&leader.as_of_trim()));
                early = reread(&early);
                prop_assert!((first..=*applied).all(|index| early.is_data(index) == leader.is_data(index)));
                log[place + 1..].iter().for_each(|(index, command)| { early.apply(*index, command); });
                prop_assert_eq!(&early, &leader);
            }
        }
    }

    #[test]
    fn damaged_checkpoints_never_panic(bytes: Vec<u8>, steps in vec(any_step(), 0..30), cut: prop::sample::Index) {
        let _ = ReplicatedState::decode(&bytes);
        let mut state = small();
        log_of(&steps).iter().for_each(|(index, command)| { state.apply(*index, command); });
        let saved = state.encode();
        prop_assert!(ReplicatedState::decode(&saved[..cut.index(saved.len())]).is_err());
    }
}

fn append(producer: u128, sequence: u64, at: u64) -> ShardCommand {
    let tag = Some(ProducerTag::consecutive(ProducerId(producer), sequence));
    ShardCommand::Append { arrived: UnixMillis(at), record_count: 2, tag }
}

#[test]
fn a_retry_long_after_the_seal_still_finds_its_place() {
    let mut state = ReplicatedState::default();
    assert_eq!(state.apply(4, &append(1, 1, 10)), ApplyOutcome::Done);
    assert_eq!(state.apply(5, &ShardCommand::Seal { reshard: 8, at: UnixMillis(11) }), ApplyOutcome::Done);
    assert_eq!(state.apply(6, &append(1, 2, 12)), ApplyOutcome::Closed);
    let facts = EntryFacts { index: 4, arrived: UnixMillis(10), record_count: 2 };
    let first = ProducerTag::consecutive(ProducerId(1), 1);
    assert_eq!(state.check_sequence(first), SequenceCheck::Known(facts));
    assert_eq!((state.is_data(4), state.is_data(6)), (true, false));
    assert_eq!(state.last(), Some(facts));
}

#[test]
fn a_retry_of_a_tiered_batch_is_recognised_by_a_replica_that_never_had_it() {
    let mut state = ReplicatedState::default();
    state.apply(4, &append(1, 1, 10));
    let last = state.last().unwrap();
    let cut = |from| ShardCommand::Tier {
        change: TierChange::Cut { from, last, records: 2, bytes: 90, generation: 0 },
        at: last.arrived,
    };
    assert_eq!(state.apply(5, &cut(2)), ApplyOutcome::Superseded, "no object would have index 1");
    assert_eq!(state.apply(6, &cut(1)), ApplyOutcome::Done);
    assert_eq!((state.extent().cold(), state.extent().tiered_bytes()), (1..5, 90));
    let mut started = ReplicatedState::decode(&state.as_of_trim().encode()).unwrap();
    assert_eq!(started.apply(7, &append(1, 1, 11)), ApplyOutcome::Duplicate(last));
}

#[test]
fn arrival_never_falls_even_if_a_leader_let_it() {
    let mut state = ReplicatedState::default();
    state.apply(1, &append(1, 1, 100));
    assert_eq!(state.apply(2, &append(1, 2, 90)), ApplyOutcome::Stale);
    assert!(!state.is_data(2));
    assert_eq!(state.apply(3, &append(1, 2, 100)), ApplyOutcome::Done);
}

/// This lets earlier versions of the program read the state.
#[test]
fn a_shard_that_was_never_moved_is_saved_as_before_placements_had_numbers() {
    let mut state = ReplicatedState::default();
    state.apply(4, &append(1, 1, 10));
    let before = state.encode();
    state.apply(5, &ShardCommand::Place { placement: 7, at: UnixMillis(11) });
    let after = state.encode();
    assert_eq!((before[0], after[0], &before[1..]), (1, 2, &after[9..]));
    assert_eq!(ReplicatedState::decode(&before).map(|state| state.placement()), Ok(0));
    assert_eq!(ReplicatedState::decode(&after), Ok(state));
}

fn rising(sequence: u64, is_retry: bool, at: u64) -> ShardCommand {
    let tag = ProducerTag { producer: ProducerId(1), sequence, numbering: Numbering::Rising { is_retry } };
    ShardCommand::Append { arrived: UnixMillis(at), record_count: 2, tag: Some(tag) }
}

#[test]
fn a_producer_that_numbers_what_it_sends_to_all_shards_leaves_gaps_and_is_written_once() {
    let mut state = small();
    assert_eq!(state.apply(1, &rising(3, false, 10)), ApplyOutcome::Done);
    assert_eq!(state.apply(2, &rising(9, false, 11)), ApplyOutcome::Done);
    let first = EntryFacts { index: 1, arrived: UnixMillis(10), record_count: 2 };
    assert_eq!(state.apply(3, &rising(3, true, 12)), ApplyOutcome::Duplicate(first));
    assert_eq!(state.apply(4, &rising(5, true, 13)), ApplyOutcome::Gap { expected: 10 }, "it would follow 9");
    for later in 0..WINDOW as u64 {
        state.apply(5 + later, &rising(20 + later, false, 14));
    }
    assert_eq!(state.apply(90, &rising(3, true, 15)), ApplyOutcome::Forgotten);
}

/// Raft may refuse one proposal and accept the next, so the leader's check is not enough.
#[test]
fn a_pipelined_batch_is_not_stored_without_its_predecessor() {
    let after = |previous, sequence| {
        let tag = ProducerTag { producer: ProducerId(1), sequence, numbering: Numbering::After { previous } };
        ShardCommand::Append { arrived: UnixMillis(10), record_count: 2, tag: Some(tag) }
    };
    let mut state = small();
    assert_eq!(state.apply(1, &after(3, 5)), ApplyOutcome::Gap { expected: 3 });
    assert_eq!(state.apply(2, &rising(3, true, 10)), ApplyOutcome::Done);
    assert_eq!(state.apply(3, &after(5, 9)), ApplyOutcome::Gap { expected: 5 });
    assert_eq!(state.apply(4, &after(3, 5)), ApplyOutcome::Done);
    assert_eq!(state.apply(5, &after(5, 9)), ApplyOutcome::Done);
    assert!(matches!(state.apply(6, &after(3, 5)), ApplyOutcome::Duplicate(EntryFacts { index: 4, .. })));
}

/// Producers are forgotten when many others write. Without a retry, there is nothing to have forgotten.
#[test]
fn a_retry_of_a_producer_that_may_be_forgotten_is_not_written_again() {
    let mut state = small();
    for producer in 0..PRODUCERS as u128 {
        state.apply(producer as u64 + 1, &append(10 + producer, 1, 10));
    }
    assert_eq!(state.apply(90, &rising(7, true, 11)), ApplyOutcome::Forgotten);
    assert_eq!(state.apply(91, &rising(8, false, 11)), ApplyOutcome::Done);
}

#[test]
fn the_first_extended_batch_is_known_after_a_restart_and_on_a_new_replica() {
    let mut state = small();
    state.note_extended(4, thalweg_types::BatchFormat::Extended);
    assert!(!reread(&state).has_large_headers());
    state.note_extended(9, thalweg_types::BatchFormat::LargeHeaders);
    state.note_extended(10, thalweg_types::BatchFormat::Extended);
    assert!(reread(&state).has_large_headers() && reread(&state.as_of_trim()).has_large_headers());
    assert_eq!([reread(&state).first_extended(), reread(&state.as_of_trim()).first_extended()], [Some(4); 2]);
}
