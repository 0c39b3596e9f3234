//! Tests of the state and the rules of queues, against a model that has a state for each record.

use proptest::collection::vec;
use proptest::prelude::*;
use thalweg_catalog::VISIBILITY_MS_MAX;
use thalweg_proto::receipt::Receipt;
use thalweg_types::{ShardId, UnixMillis};

use super::change::{Action, Counted, Opening, QueueChange, Run, Turn};
use super::rules::{self, ReceiptError, Verdict};
use super::state::QueueState;
use super::{KnownQueues, Place, QueueSpec, codec};
use crate::command::{EntryFacts, ShardCommand};
use crate::state::{ApplyOutcome, ReplicatedState};

const GENERATION: u64 = 7;

fn any_action() -> impl Strategy<Value = Action> {
    prop_oneof![
        any::<u64>().prop_map(|hidden_ms| Action::Deliver { hidden_ms }),
        any::<u64>().prop_map(|hidden_ms| Action::DeliverCounted { hidden_ms }),
        Just(Action::SetAsideUnanswered),
        Just(Action::Ack),
        any::<u64>().prop_map(|hidden_ms| Action::Extend { hidden_ms }),
        any::<u64>().prop_map(|hidden_ms| Action::Retry { hidden_ms }),
        any::<u64>().prop_map(|hidden_ms| Action::Release { hidden_ms }),
        ".{0,9}".prop_map(|reason| Action::SetAside { reason }),
        Just(Action::Restore),
    ]
}

pub(crate) fn any_change() -> impl Strategy<Value = QueueChange> {
    let run = (any::<u64>(), any::<u16>(), any_action());
    let run = run.prop_map(|(first, records, action)| Run { first: Place(first), records, action });
    let three = any::<(u64, u64, u64)>;
    prop_oneof![
        (vec(any::<u64>(), 0..4), any::<u64>())
            .prop_map(|(generations, revision)| QueueChange::Forget(KnownQueues { generations, revision })),
        three().prop_map(|(generation, revision, start)| {
            QueueChange::Open(Opening { generation, revision, start: Place(start) })
        }),
        (any::<u64>(), any::<u64>(), vec(run, 0..5)).prop_map(|(generation, version, runs)| QueueChange::Turn(Turn {
            generation,
            version,
            runs
        })),
        three().prop_map(|(generation, since, missing)| QueueChange::Counted(Counted { generation, since, missing })),
    ]
}

/// A shard with one queue, and its whole log.
struct Shard {
    state: ReplicatedState,
    log: Vec<ShardCommand>,
    batches: Vec<EntryFacts>,
    now: UnixMillis,
    spec: QueueSpec,
}

impl Shard {
    fn new() -> Shard {
        let spec = QueueSpec { generation: GENERATION, max_receives: 2, open_shards: 1, ..QueueSpec::default() };
        let (log, batches, now) = (Vec::new(), Vec::new(), UnixMillis(1_700_000_000_000));
        let mut shard = Shard { state: ReplicatedState::default(), log, batches, now, spec };
        assert!(shard.open(GENERATION, GENERATION));
        shard
    }

    fn apply(&mut self, command: ShardCommand) -> bool {
        self.log.push(command);
        self.state.apply(self.log.len() as u64, &self.log[self.log.len() - 1]) == ApplyOutcome::Done
    }

    fn change(&mut self, change: QueueChange) -> bool {
        self.apply(ShardCommand::Queues { change, at: self.now })
    }

    fn open(&mut self, generation: u64, revision: u64) -> bool {
        self.change(QueueChange::Open(Opening { generation, revision, start: Place::default() }))
    }

    fn append(&mut self, record_count: u32) {
        self.apply(ShardCommand::Append { arrived: self.now, record_count, tag: None });
        self.batches.extend(self.state.last());
    }

    fn queue(&self) -> &QueueState {
        self.state.queues().get(GENERATION).unwrap()
    }

    fn act(&mut self, places: impl IntoIterator<Item = Place>, action: &Action) {
        let mut turn = Turn { generation: GENERATION, version: self.queue().version, runs: Vec::new() };
        places.into_iter().for_each(|place| turn.push(place, action.clone()));
        assert!(self.change(QueueChange::Turn(turn)));
    }

    fn fresh(&self) -> Vec<Place> {
        let places =
            |batch: &EntryFacts| (0..batch.record_count).map(|record| Place::new(batch.index, record)).collect();
        let all = self.batches.iter().flat_map(|batch| -> Vec<Place> { places(batch) });
        all.filter(|place| *place >= self.queue().next).collect()
    }

    fn receive(&mut self, dead_letters: bool) -> Option<Receipt> {
        let again = self.queue().open_records(dead_letters).visible(self.now).next();
        let place = again.or_else(|| self.fresh().first().copied().filter(|_| !dead_letters))?;
        let hidden_ms = 30_000;
        self.act(
            [place],
            &if dead_letters { Action::Deliver { hidden_ms } } else { Action::DeliverCounted { hidden_ms } },
        );
        let received_ms = self.queue().record(place)?.received;
        let (is_dead_letter, shard) = (dead_letters, ShardId(0));
        Some(Receipt { is_dead_letter, shard, generation: GENERATION, place: place.0, received_ms })
    }

    fn settle(&mut self, receipt: &Receipt, verdict: &Verdict) -> Result<(), ReceiptError> {
        if let Some(action) = rules::settle(self.queue(), &self.spec, (receipt, verdict), self.now)? {
            self.act([Place(receipt.place)], &action);
        }
        Ok(())
    }

    fn room(&self) -> usize {
        rules::room(self.state.queues(), self.queue(), self.spec.open_shards)
    }
}

fn failed() -> Verdict {
    Verdict::Failed { reason: "no such customer".to_owned(), hidden_ms: None }
}

#[derive(Clone, Debug)]
enum Step {
    Append(u32),
    Receive(bool),
    Settle(prop::sample::Index, Verdict),
    Wait(u64),
    Trim(prop::sample::Index),
}

fn any_step() -> impl Strategy<Value = Step> {
    let verdict = prop::sample::select(vec![
        Verdict::Ack,
        failed(),
        Verdict::Extend { hidden_ms: 5_000 },
        Verdict::GiveUp { reason: "malformed".to_owned() },
        Verdict::Unhandled { hidden_ms: 0 },
        Verdict::Restore,
    ]);
    prop_oneof![
        3 => (1u32..4).prop_map(Step::Append),
        6 => prop::bool::weighted(0.2).prop_map(Step::Receive),
        6 => (any::<prop::sample::Index>(), verdict).prop_map(|(receipt, verdict)| Step::Settle(receipt, verdict)),
        2 => (0u64..40_000).prop_map(Step::Wait),
        1 => any::<prop::sample::Index>().prop_map(Step::Trim),
    ]
}

/// Plays the steps, and checks after each that no record is forgotten or comes again after its acknowledgement.
fn play(steps: Vec<Step>) -> Result<Shard, TestCaseError> {
    let (mut shard, mut receipts, mut done) = (Shard::new(), Vec::<Receipt>::new(), Vec::new());
    for step in steps {
        match step {
            Step::Append(records) => shard.append(records),
            Step::Receive(dead_letters) => {
                let Some(receipt) = shard.receive(dead_letters) else { continue };
                prop_assert!(!done.contains(&receipt.place) && !receipts.contains(&receipt));
                receipts.push(receipt);
            }
            Step::Settle(which, verdict) if !receipts.is_empty() => {
                let receipt = which.get(&receipts);
                if shard.settle(receipt, &verdict).is_ok() && verdict == Verdict::Ack {
                    done.push(receipt.place);
                }
            }
            Step::Wait(millis) => shard.now.0 += millis,
            Step::Trim(which) if !shard.batches.is_empty() => {
                shard.apply(ShardCommand::Trim { last: *which.get(&shard.batches), at: shard.now });
            }
            Step::Settle(..) | Step::Trim(_) => {}
        }
        let queue = shard.queue();
        for place in receipts.iter().map(|receipt| Place(receipt.place)) {
            let is_gone = done.contains(&place.0) || place.index() < shard.state.horizon();
            prop_assert_eq!(queue.record(place).is_none(), is_gone);
        }
        prop_assert_eq!(queue.open_records(false).len() + queue.open_records(true).len(), queue.open.len());
        prop_assert!(queue.uncounted.is_some() || queue.fresh == shard.fresh().len() as i64);
    }
    Ok(shard)
}

proptest! {
    #[test]
    fn a_record_stays_open_until_it_is_acknowledged_or_expires(steps in vec(any_step(), 0..80)) {
        let shard = play(steps)?;
        prop_assert_eq!(ReplicatedState::decode(&shard.state.encode()), Ok(shard.state));
    }

    #[test]
    fn a_replica_that_starts_from_any_snapshot_gets_the_same_queues(
        steps in vec(any_step(), 0..80), taken_at: prop::sample::Index,
    ) {
        let Shard { state, log, .. } = play(steps)?;
        let mut leader = ReplicatedState::default();
        for (index, command) in (1..).zip(&log[..=taken_at.index(log.len())]) {
            leader.apply(index, command);
        }
        let mut replica = ReplicatedState::decode(&leader.as_of_trim().encode()).unwrap();
        for (index, command) in (1..).zip(&log).skip(leader.horizon() as usize - 1) {
            replica.apply(index, command);
        }
        prop_assert_eq!(replica.queues(), state.queues());
    }

    #[test]
    fn arbitrary_bytes_never_panic(kind in 0u8..6, bytes in vec(prop_oneof![0u8..8, any::<u8>()], 0..60)) {
        let _ = codec::get_change(&[&[kind], &bytes[..]].concat());
        let _ = codec::get_table(&mut &bytes[..]);
    }
}

#[test]
fn a_record_that_fails_as_often_as_it_may_is_a_dead_letter_until_it_is_restored() {
    let mut shard = Shard::new();
    shard.append(1);
    let first = shard.receive(false).unwrap();
    shard.settle(&first, &failed()).unwrap();
    assert_eq!(shard.receive(false), None, "it waits for a second");
    shard.now.0 += 1_000;
    let second = shard.receive(false).unwrap();
    shard.settle(&second, &failed()).unwrap();
    shard.now.0 += 60_000;
    assert_eq!(shard.receive(false), None);
    assert_eq!(shard.queue().reason(Place(first.place)), "no such customer");

    let dead = shard.receive(true).unwrap();
    shard.settle(&dead, &Verdict::Restore).unwrap();
    assert_eq!(shard.settle(&dead, &Verdict::Ack), Err(ReceiptError::NotInFlight), "that would drop undone work");
    let again = shard.receive(false).unwrap();
    assert_eq!(shard.queue().record(Place(again.place)).map(|record| record.receives), Some(1));
}

#[test]
fn only_an_acknowledgement_counts_when_the_record_was_handed_out_again() {
    let mut shard = Shard::new();
    shard.append(1);
    let late = shard.receive(false).unwrap();
    shard.now.0 += 30_000;
    shard.receive(false).unwrap();
    assert_eq!(shard.settle(&late, &Verdict::Extend { hidden_ms: 1 }), Err(ReceiptError::NotInFlight));
    assert_eq!(shard.settle(&late, &failed()), Err(ReceiptError::NotInFlight));
    assert_eq!(shard.settle(&late, &Verdict::Ack), Ok(()));
    assert_eq!(shard.state.queues().open_records(), 0);
}

#[test]
fn a_record_is_hidden_for_at_most_twelve_hours_even_by_a_clock_that_was_ahead() {
    let mut shard = Shard::new();
    shard.append(1);
    let receipt = shard.receive(false).unwrap();
    shard.now.0 += 1_000;
    let extend = |hidden_ms| Verdict::Extend { hidden_ms };
    assert_eq!(shard.settle(&receipt, &extend(VISIBILITY_MS_MAX)), Err(ReceiptError::HiddenTooLong));
    assert_eq!(shard.settle(&receipt, &extend(VISIBILITY_MS_MAX - 1_000)), Ok(()));
    shard.now.0 -= 24 * 3_600_000;
    assert!(shard.receive(false).is_some());
}

#[test]
fn a_turn_that_was_decided_for_an_earlier_version_has_no_effect() {
    let mut shard = Shard::new();
    shard.append(2);
    let mut late = Turn { generation: GENERATION, version: shard.queue().version, runs: Vec::new() };
    late.push(shard.fresh()[0], Action::Deliver { hidden_ms: 1 });
    let receipt = shard.receive(false).unwrap();
    shard.settle(&receipt, &Verdict::Ack).unwrap();
    assert!(!shard.change(QueueChange::Turn(late)));
    assert_eq!((shard.queue().fresh, shard.state.queues().open_records()), (1, 0));
}

#[test]
fn a_node_with_an_old_catalog_cannot_bring_a_deleted_queue_back() {
    let mut shard = Shard::new();
    assert!(shard.open(12, 12));
    assert!(shard.change(QueueChange::Forget(KnownQueues { generations: vec![], revision: 9 })));
    assert!(shard.state.queues().get(12).is_some(), "it is newer than that catalog");
    assert!(!shard.open(GENERATION, 8));
    assert!(shard.state.queues().get(GENERATION).is_none());
}

#[test]
fn a_full_queue_takes_few_bytes_and_has_room_again_after_an_acknowledgement() {
    let mut shard = Shard::new();
    (0..300).for_each(|_| shard.append(500));
    let taken = shard.fresh()[..shard.room()].to_vec();
    shard.act(taken.iter().copied(), &Action::Deliver { hidden_ms: 30_000 });
    assert_eq!((taken.len(), shard.room(), shard.queue().fresh), (120_000, 0, 30_000));
    assert!(shard.state.encode().len() < 6 * taken.len());

    shard.act([taken[5]], &Action::Ack);
    assert_eq!(shard.room(), 1);
    shard.act(taken[6..100_006].iter().copied(), &Action::SetAside { reason: String::new() });
    assert_eq!(shard.room(), 0, "no dead letter is dropped to make room");
}

#[test]
fn only_a_record_that_workers_leave_unanswered_goes_alone() {
    let mut shard = Shard::new();
    shard.spec.max_receives = 6;
    shard.append(1);
    let alone = [None, None, Some(failed()), Some(failed()), None].map(|answer| {
        let receipt = shard.receive(false).unwrap();
        answer.iter().for_each(|verdict| shard.settle(&receipt, verdict).unwrap());
        shard.now.0 += 60_000;
        rules::goes_alone(&shard.queue().record(Place(receipt.place)).unwrap(), &shard.spec)
    });
    assert_eq!(alone, [false, true, false, false, true], "before the last receive, one missing answer is enough");
}
