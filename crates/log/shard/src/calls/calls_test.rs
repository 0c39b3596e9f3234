//! What a replica concludes about attempts, through its log, checkpoints, snapshots and memory limits.

use thalweg_catalog::FeatureLevel;
use thalweg_raft::StateMachine;
use thalweg_types::ProducerId;
use thalweg_types::calls::{BatchCallsBuilder, CallAttempt};

use super::table::WINDOW_MS;
use super::*;
use crate::command::EntryFacts;
use crate::replica::machine::{ShardMachine, SharedState};

const NOW: UnixMillis = UnixMillis(1_000_000);

fn calls(call_id: u128, number: u8, nonce: u32, places: &[u16]) -> BatchCalls {
    let mut builder = BatchCallsBuilder::default();
    for (record, place) in places.iter().enumerate() {
        builder.push(record, CallAttempt { call_id, number, nonce }, *place);
    }
    builder.finish()
}

fn machine() -> ShardMachine {
    ShardMachine(SharedState::new())
}

fn apply(machine: &mut ShardMachine, index: u64, command: &ShardCommand) {
    machine.apply(index, &command.to_payload(Bytes::new(), FeatureLevel::SDK_RETRIES).unwrap()).unwrap();
}

/// The index is also the producer's sequence.
fn append(machine: &mut ShardMachine, index: u64, calls: BatchCalls) {
    let command =
        ShardCommand::AppendCalls { arrived: NOW, record_count: 9, producer: ProducerId(1), sequence: index, calls };
    assert!(command.to_payload(Bytes::new(), FeatureLevel::OWNERSHIP).is_err());
    apply(machine, index, &command);
}

/// For each repeated record: its index in the batch, and the log index and the record of the original.
fn repeated(machine: &ShardMachine, calls: BatchCalls) -> Vec<(u32, u64, u32)> {
    let tables = vec![ShardCalls { shard: ShardId(0), created_at: NOW, table: machine.0.calls().clone() }];
    let parse = |repeated: RepeatedRecord| {
        let number: SequenceNumber = repeated.sequence_number.parse().unwrap();
        (repeated.record, number.raft_index(), number.record())
    };
    CallCheck { calls, tables }.repeated_records().into_iter().map(parse).collect()
}

fn knows(machine: &ShardMachine, call_id: u128) -> bool {
    !repeated(machine, calls(call_id, 9, 9, &[0])).is_empty()
}

#[test]
fn an_attempt_finds_exactly_the_records_that_the_others_have_stored() {
    let mut machine = machine();
    append(&mut machine, 1, calls(7, 2, 20, &[3, 499]));
    append(&mut machine, 2, calls(7, 3, 30, &[4]));
    assert_eq!(repeated(&machine, calls(7, 1, 10, &[0, 4, 499])), [(1, 2, 0), (2, 1, 1)]);
    assert!(repeated(&machine, calls(7 + (1 << 64), 1, 10, &[3])).is_empty());
}

#[test]
fn a_number_that_was_seen_is_written_unless_the_node_retransmits_it() {
    let mut machine = machine();
    append(&mut machine, 1, calls(7, 1, 10, &[0]));
    apply(&mut machine, 2, &ShardCommand::Attempts { calls: calls(7, 2, 20, &[0, 1]), at: NOW });
    assert_eq!(repeated(&machine, calls(7, 2, 20, &[0])), [(0, 1, 0)]);
    for written in [calls(7, 1, 11, &[0]), calls(7, 2, 21, &[0]), calls(7, 3, 30, &[1])] {
        assert!(repeated(&machine, written).is_empty());
    }
}

#[test]
fn an_id_that_two_calls_have_used_identifies_no_retry() {
    let mut machine = machine();
    append(&mut machine, 1, calls(7, 1, 10, &[0]));
    append(&mut machine, 2, calls(7, 1, 11, &[0]));
    assert!(!knows(&machine, 7));
}

#[test]
fn a_rejected_entry_is_not_remembered() {
    let mut machine = machine();
    append(&mut machine, 1, calls(1, 1, 0, &[0]));
    append(&mut machine, 3, calls(3, 1, 0, &[0]));
    apply(&mut machine, 4, &ShardCommand::Seal { reshard: 1, at: NOW });
    append(&mut machine, 5, calls(5, 1, 0, &[0]));
    assert_eq!([1, 3, 5].map(|call_id| knows(&machine, call_id)), [true, false, false]);
}

#[test]
fn a_checkpoint_has_all_calls_and_a_snapshot_only_those_of_trimmed_entries() {
    let [mut leader, mut follower, mut restarted, mut new] = std::array::from_fn(|_| machine());
    for replica in [&mut leader, &mut follower] {
        append(replica, 1, calls(1, 1, 0, &[0]));
        append(replica, 2, calls(2, 1, 0, &[0]));
    }
    apply(
        &mut leader,
        3,
        &ShardCommand::Trim { last: EntryFacts { index: 1, arrived: NOW, record_count: 9 }, at: NOW },
    );
    restarted.restore(&leader.checkpoint()).unwrap();
    follower.trim_early(1, &leader.snapshot()).unwrap();
    new.install(1, &leader.snapshot()).unwrap();
    assert!(!knows(&new, 2), "a recovery could make this replica lead without that record");
    append(&mut new, 2, calls(2, 1, 0, &[0]));
    for replica in [&leader, &follower, &restarted, &new] {
        assert!(knows(replica, 1) && knows(replica, 2));
    }
    assert!((1..90).all(|length| CallTable::split(&leader.checkpoint()[..length]).is_err()));
}

#[test]
fn a_busy_shard_evicts_only_its_own_oldest_calls_and_all_expire() {
    let [mut busy, mut quiet] = std::array::from_fn(|_| machine());
    append(&mut quiet, 1, calls(1, 1, 0, &[0]));
    (1..=200).for_each(|index| append(&mut busy, index, calls(index.into(), 1, 0, &[0])));
    let table = busy.0.calls().clone();
    let used_bytes = shrink_largest(&mut [table.clone(), quiet.0.calls().clone()], 10_000);
    assert!((9_700..=10_000).contains(&used_bytes) && table.lock().take_evicted() > 100);
    table.lock().expire(UnixMillis(NOW.0 + WINDOW_MS));
    assert!(knows(&quiet, 1) && knows(&busy, 200) && !knows(&busy, 1));
    table.lock().expire(UnixMillis(NOW.0 + WINDOW_MS + 1));
    assert_eq!(table.lock().memory_bytes(), 0);
    assert!(table.lock().has_outdated_checkpoint());
    apply(&mut busy, 201, &ShardCommand::Attempts { calls: BatchCalls::default(), at: NOW });
    assert!(!table.lock().has_outdated_checkpoint());
}
