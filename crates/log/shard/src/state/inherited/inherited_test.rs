//! The same log gives the same state, wherever a replica starts and however its log is cut.

use bytes::Bytes;
use proptest::prelude::*;
use proptest::sample::Index;
use thalweg_raft::{Digest, EntryId, StateMachine};
use thalweg_types::{ProducerId, UnixMillis};

use super::*;
use crate::command::{Numbering, ProducerTag};
use crate::queue::change::{Action, Opening, Turn};
use crate::queue::{Place, QueueChange};
use crate::replica::machine::ShardMachine;
use crate::testing::history::{Entry, History, Step, any_steps, batch, machine, table_write};

const AT: UnixMillis = UnixMillis(5_000);

/// A snapshot, and the entry at which its receiver starts.
#[derive(Clone)]
struct Snapshot(EntryId, Bytes);

/// The leader after one entry.
struct Moment {
    state: ReplicatedState,
    digest: Option<Digest>,
    snapshot: Option<Snapshot>,
}

fn snapshot_of(machine: &ShardMachine, log: &[Entry]) -> Option<Snapshot> {
    let index = machine.snapshot_index()?;
    Some(Snapshot(log[index as usize - 1].id, machine.snapshot()))
}

fn started_from(Snapshot(start, snapshot): &Snapshot) -> ShardMachine {
    let mut replica = machine();
    replica.install(start.index, snapshot).unwrap();
    replica.passed(*start);
    replica
}

fn restarted(before: &ShardMachine) -> ShardMachine {
    let mut replica = machine();
    replica.restore(&before.checkpoint()).unwrap();
    replica.passed(before.0.applied());
    replica
}

fn run((mask, steps): (u64, Vec<Step>)) -> (Vec<Entry>, Vec<Moment>) {
    let mut history = History::new();
    let moment = |step| {
        history.draw(mask, step);
        let snapshot = snapshot_of(&history.leader, &history.entries);
        Moment { state: history.state(), digest: history.leader.digest(), snapshot }
    };
    let moments = steps.into_iter().map(moment).collect();
    (history.entries, moments)
}

/// Applies the log up to `through`. The replica is ahead until `sent`, and has the leader's state from there on.
fn follow(replica: &mut ShardMachine, log: &[Entry], moments: &[Moment], sent: usize, through: usize) {
    for at in replica.0.applied().index as usize..through {
        log[at].apply(replica);
        let state = replica.0.with(ReplicatedState::clone);
        if at >= sent {
            assert_eq!((&state, replica.digest()), (&moments[at].state, moments[at].digest.clone()), "at {at}");
            continue;
        }
        let index = log[at].id.index;
        assert_eq!((replica.digest(), state.is_data(index)), (None, moments[sent].state.is_data(index)), "at {at}");
        assert!(state.last_stored_index() <= index && state.sealed().is_none_or(|seal| seal.index <= index));
    }
}

proptest! {
    #[test]
    fn a_replica_that_starts_from_any_snapshot_has_the_same_state(steps in any_steps(50)) {
        let (log, moments) = run(steps);
        for (sent, moment) in moments.iter().enumerate() {
            if let Some(snapshot) = &moment.snapshot {
                follow(&mut started_from(snapshot), &log, &moments, sent, log.len().min(sent + 8));
            }
        }
    }

    #[test]
    fn so_has_one_that_restarts_or_passes_the_snapshot_on_halfway(steps in any_steps(60), sent: Index, halfway: Index) {
        let (log, moments) = run(steps);
        let sent = sent.index(log.len() + 1);
        let snapshot = moments.get(sent).and_then(|moment| moment.snapshot.as_ref());
        let (mut replica, sent) = snapshot.map_or((machine(), 0), |snapshot| (started_from(snapshot), sent));
        follow(&mut replica, &log, &moments, sent, halfway.index(log.len() + 1));
        follow(&mut restarted(&replica), &log, &moments, sent, log.len());
        if let Some(snapshot) = snapshot_of(&replica, &log) {
            let sent = sent.max(replica.0.applied().index as usize - 1);
            follow(&mut started_from(&snapshot), &log, &moments, sent, log.len());
        }
    }

    #[test]
    fn so_has_a_follower_that_trims_early(steps in any_steps(50), sent: Index) {
        let (log, moments) = run(steps);
        let sent = sent.index(log.len() + 1);
        let Some(Snapshot(start, snapshot)) = moments.get(sent).and_then(|it| it.snapshot.clone()) else { return Ok(()) };
        let mut follower = machine();
        for entry in &log[..sent] {
            entry.apply(&mut follower);
            if start.index <= entry.id.index && follower.snapshot_index() < Some(start.index) {
                let mut early = restarted(&follower);
                early.trim_early(start.index, &snapshot).unwrap();
                prop_assert_eq!(early.snapshot_index(), Some(start.index));
                follow(&mut restarted(&early), &log, &moments, sent, log.len());
            }
        }
    }

    #[test]
    fn after_a_recovery_halfway_through_catching_up_every_new_entry_counts(
        before in any_steps(50),
        survived: Index,
        (mask, after) in any_steps(20),
    ) {
        let (mut log, moments) = run(before);
        let Some(snapshot) = moments.last().and_then(|moment| moment.snapshot.clone()) else { return Ok(()) };
        let (start, lost) = (snapshot.0.index as usize, log[log.len() - 1].id);
        log.truncate(start + survived.index(log.len() - start));
        let mut history = History { leader: started_from(&snapshot), entries: log.clone() };
        log[start..].iter().for_each(|entry| entry.apply(&mut history.leader));
        let new_term = Entry { id: EntryId { term: lost.term + 1, index: log.len() as u64 + 1 }, payload: None };
        new_term.apply(&mut history.leader);
        history.entries.push(new_term);
        prop_assert!(history.leader.digest().is_some());

        history.push(Some((ShardCommand::Tables { at: AT }, table_write(true))));
        let tables = history.leader.0.tables();
        history.push(Some((ShardCommand::Tables { at: AT }, table_write(false))));
        prop_assert_ne!(history.leader.0.tables(), tables);
        let opening = Opening { generation: 9, revision: 9, start: Place::default() };
        history.push(Some((ShardCommand::Queues { change: QueueChange::Open(opening), at: AT }, Bytes::new())));
        prop_assert!(history.state().queues().get(9).is_some());
        history.push(Some((ShardCommand::Append { arrived: AT, record_count: 1, tag: None }, batch("new", None))));
        let (state, index) = (history.state(), history.leader.0.applied().index);
        prop_assert!(state.sealed().is_some() || state.last().is_some_and(|last| last.index == index));

        for step in after {
            history.draw(mask, step);
            prop_assert_eq!(restarted(&history.leader).digest(), history.leader.digest());
        }
    }
}

fn pipelined(sequence: u64) -> Option<(ShardCommand, Bytes)> {
    let numbering = Numbering::After { previous: sequence - 1 };
    let tag = ProducerTag { producer: ProducerId(1), sequence, numbering };
    let tag = if sequence == 1 { tag.without_predecessor() } else { tag };
    Some((ShardCommand::Append { arrived: AT, record_count: 1, tag: Some(tag) }, batch("v", None)))
}

fn with_trimmed_predecessor() -> History {
    let mut history = History::new();
    (1..=6).for_each(|sequence| history.push(pipelined(sequence)));
    let last = EntryFacts { index: 1, arrived: AT, record_count: 1 };
    history.push(Some((ShardCommand::Trim { last, at: AT }, Bytes::new())));
    history
}

#[test]
fn a_new_replica_serves_pipelined_batches_whose_predecessor_is_trimmed() {
    let history = with_trimmed_predecessor();
    let mut replica = started_from(&snapshot_of(&history.leader, &history.entries).unwrap());
    history.entries[1..].iter().for_each(|entry| entry.apply(&mut replica));
    assert!(replica.0.with(|state| (2..=6).all(|index| state.is_data(index))));
}

#[test]
fn a_queue_forgets_the_open_records_that_a_recovery_has_lost() {
    let mut history = with_trimmed_predecessor();
    let opening = Opening { generation: 1, revision: 1, start: Place::default() };
    let mut turn = Turn { generation: 1, version: 0, runs: Vec::new() };
    [2, 5].into_iter().for_each(|index| turn.push(Place::new(index, 0), Action::Deliver { hidden_ms: 1 }));
    for change in [QueueChange::Open(opening), QueueChange::Turn(turn)] {
        history.push(Some((ShardCommand::Queues { change, at: AT }, Bytes::new())));
    }
    let mut survivor = started_from(&snapshot_of(&history.leader, &history.entries).unwrap());
    history.entries[1..3].iter().for_each(|entry| entry.apply(&mut survivor));
    survivor.passed(EntryId { term: 1, index: 4 });
    let state = survivor.0.with(ReplicatedState::clone);
    assert_eq!(Vec::from_iter(state.queues().get(1).unwrap().open_records(false).all()), [Place::new(2, 0)]);
    assert_eq!(state.producers().last_sequence(ProducerId(1)), Some(3), "a lost batch is not acknowledged again");
}
