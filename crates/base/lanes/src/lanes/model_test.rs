//! The promises of the core, for any rules and any order of records, answers and ticks of the clock.

use std::collections::{BTreeSet, VecDeque};

use proptest::prelude::*;

use super::*;
use crate::Work;

const LANES: u8 = 3;
const SOURCES: u8 = 2;

#[derive(Clone, Debug)]
enum Step {
    Add { lane: u8, source: u8, bytes: usize, age_ms: u64 },
    Pass { source: u8 },
    Start,
    Finish { lane: u8, answer: Answer },
    TakeBack { lane: u8 },
    Wait { ms: u64 },
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let answer = prop_oneof![
        3 => Just(Answer::Done),
        3 => Just(Answer::Failed("failed".to_owned())),
        1 => Just(Answer::TooLarge("large".to_owned())),
        1 => Just(Answer::TimedOut("slow".to_owned())),
        1 => Just(Answer::Invalid("invalid".to_owned())),
        1 => Just(Answer::Dropped("lost".to_owned())),
        1 => Just(Answer::Refused("refused".to_owned())),
        1 => (0..6_usize).prop_map(|index| Answer::FailedAt(index, "failed".to_owned())),
        1 => (0..50_u64).prop_map(|ms| Answer::Later { reason: "down".to_owned(), pause: Duration::from_millis(ms) }),
    ];
    let add = (0..LANES, 0..SOURCES, 0..40_usize, 0..100_u64);
    let step = prop_oneof![
        5 => add.prop_map(|(lane, source, bytes, age_ms)| Step::Add { lane, source, bytes, age_ms }),
        1 => (0..SOURCES).prop_map(|source| Step::Pass { source }),
        5 => Just(Step::Start),
        5 => (0..LANES, answer).prop_map(|(lane, answer)| Step::Finish { lane, answer }),
        1 => (0..LANES).prop_map(|lane| Step::TakeBack { lane }),
        2 => (0..40_u64).prop_map(|ms| Step::Wait { ms }),
    ];
    prop::collection::vec(step, 0..200)
}

prop_compose! {
    fn rules()(
        batch_records in 1..6_usize, batch_bytes in 1..150_usize, window_ms in 0..60_u64, pipeline in 1..4_usize,
        retries in prop::option::of(0..3_u32), age_ms in prop::option::of(50..300_u64),
        blame in prop::sample::select(vec![Blame::Alone, Blame::Named, Blame::Batch]),
    ) -> Rules {
        let ms = Duration::from_millis;
        let (window, age_max, pause_min, pause_max) = (ms(window_ms), age_ms.map(ms), ms(5), ms(40));
        Rules { batch_records, batch_bytes, window, pipeline, retries, age_max, blame, pause_min, pause_max }
    }
}

/// A worker that checks all that the core tells it. A record is its index in `records`, and its own position.
struct Model {
    lanes: Lanes<u8, u8, usize, usize>,
    now: Duration,
    /// The lane, the source and the bytes of each record. Records that were passed have no lane.
    records: Vec<(Option<u8>, u8, usize)>,
    unfinished: BTreeSet<usize>,
    /// Of each lane, the open tasks, and whether they are dead letters.
    open: BTreeMap<u8, VecDeque<(Vec<usize>, bool)>>,
    positions: BTreeMap<u8, usize>,
    /// The records that have failed while no other record of their lane was out.
    failed_alone: BTreeSet<usize>,
}

impl Model {
    fn take(&mut self, step: Step) {
        let record = self.records.len();
        match step {
            Step::Add { lane, source, bytes, age_ms } => {
                self.records.push((Some(lane), source, bytes));
                self.unfinished.insert(record);
                let age = Duration::from_millis(age_ms);
                self.lanes.add(Incoming { lane, source, position: record, bytes, age, record }, self.now);
            }
            Step::Pass { source } => {
                self.records.push((None, source, 0));
                self.positions.extend(self.lanes.pass(&source, record).map(|position| (source, position)));
            }
            Step::Start => self.start(),
            Step::Finish { lane, answer } => self.finish(lane, answer),
            Step::TakeBack { lane } => {
                self.open.entry(lane).or_default().pop_back();
                self.lanes.take_back(&lane);
            }
            Step::Wait { ms } => self.now += Duration::from_millis(ms),
        }
        self.check_positions();
        self.check_memory();
    }

    fn start(&mut self) {
        let Some(Task { lane, source, work }) = self.lanes.start(self.now) else {
            return assert!(self.lanes.due_at().is_none_or(|at| at > self.now), "the caller would spin");
        };
        let rules = self.lanes.rules;
        let (records, are_letters) = match work {
            Work::Handle(records) => (records, false),
            Work::GiveUp(letters) => {
                let has_cause = |letter: &crate::GivenUp<usize>| match letter.cause {
                    crate::Cause::Failed => rules.retries.is_some_and(|retries| letter.attempts == retries + 1),
                    crate::Cause::Refused => &*letter.reason == "refused",
                    crate::Cause::TooOld => rules.age_max.is_some(),
                };
                assert!(letters.iter().all(has_cause), "{letters:?}");
                for letter in letters.iter().filter(|letter| letter.cause != crate::Cause::TooOld) {
                    assert!(rules.blame != Blame::Alone || self.failed_alone.contains(&letter.record), "{letter:?}");
                }
                (letters.into_iter().map(|letter| letter.record).collect(), true)
            }
        };
        let bytes: usize = records.iter().map(|record| self.records[*record].2).sum();
        assert!(
            records.len() == 1 || (bytes <= rules.batch_bytes && (2..=rules.batch_records).contains(&records.len()))
        );
        assert!(records.iter().all(|record| self.records[*record].1 == source));
        let open = self.open.entry(lane).or_default();
        open.push_back((records, are_letters));
        assert!(open.len() == 1 || (open.len() <= rules.pipeline && open.iter().all(|(_, letters)| !letters)));
        let out: Vec<usize> = open.iter().flat_map(|(records, _)| records.clone()).collect();
        let oldest = self.unfinished.iter().copied().filter(|record| self.records[*record].0 == Some(lane));
        assert_eq!(out, oldest.take(out.len()).collect::<Vec<_>>(), "no record overtakes an unfinished one");
    }

    fn finish(&mut self, lane: u8, answer: Answer) {
        let open = self.open.entry(lane).or_default();
        let (records, are_letters) = open.pop_front().unwrap_or_default();
        let finished = match &answer {
            Answer::Done => records.len(),
            Answer::FailedAt(index, _) if !are_letters => (*index).min(records.len().saturating_sub(1)),
            _ => 0,
        };
        if answer != Answer::Done {
            if records.len() == 1 && open.is_empty() && !matches!(answer, Answer::Later { .. }) {
                self.failed_alone.insert(records[0]);
            }
            open.clear();
        }
        self.lanes.note_duration(&lane, &answer, Duration::ZERO, self.now);
        records[..finished].iter().for_each(|record| assert!(self.unfinished.remove(record)));
        self.positions.extend(self.lanes.finish(&lane, answer, self.now).position);
    }

    /// Each position is the last record before the oldest unfinished one: no further, and no less far.
    fn check_positions(&self) {
        for source in 0..SOURCES {
            let of_source = (0..self.records.len()).filter(|record| self.records[*record].1 == source);
            let expected = of_source.take_while(|record| !self.unfinished.contains(record)).last();
            assert_eq!(self.positions.get(&source).copied(), expected);
        }
    }

    fn check_memory(&self) {
        let bytes = self.unfinished.iter().map(|record| self.records[*record].2).sum();
        assert_eq!((self.lanes.records(), self.lanes.bytes()), (self.unfinished.len(), bytes));
        let sizes = [self.lanes.lanes.len(), self.lanes.schedule.len(), self.lanes.positions.entries()];
        assert!(sizes.iter().all(|size| *size <= self.unfinished.len()), "{sizes:?}");
    }
}

proptest! {
    #[test]
    fn every_record_ends_done_or_dead_in_the_order_of_its_lane(rules in rules(), steps in steps(), recovers: bool) {
        let (records, unfinished, open, positions, failed_alone) = Default::default();
        let lanes = Lanes::new(rules);
        let mut model = Model { lanes, now: Duration::ZERO, records, unfinished, open, positions, failed_alone };
        steps.into_iter().for_each(|step| model.take(step));
        // If the rules ever give a record up, the handler may fail for good.
        let fails = !recovers && (rules.retries.is_some() || rules.age_max.is_some());
        for _ in 0..10_000 {
            if model.unfinished.is_empty() {
                return Ok(());
            }
            model.now = model.now.max(model.lanes.due_at().unwrap_or_default());
            model.take(Step::Start);
            for lane in 0..LANES {
                let are_letters = model.open.get(&lane).and_then(VecDeque::front).is_some_and(|(_, letters)| *letters);
                let answer = if fails && !are_letters { Answer::Failed("failed".to_owned()) } else { Answer::Done };
                model.take(Step::Finish { lane, answer });
            }
        }
        prop_assert!(false, "{:?} never finish", model.unfinished);
    }
}
