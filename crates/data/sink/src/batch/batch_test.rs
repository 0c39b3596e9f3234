//! Which records of a batch a table needs after restores and rollbacks of the cluster.

use super::*;

const SHARD: ShardId = ShardId(1_000_000);
const CREATED_SECS: u64 = 100;
const NOW_SECS: u64 = 1_000;

fn record_of(created_secs: u64, index: u64, arrived_secs: u64) -> SequenceNumber {
    SequenceNumber::new(UnixMillis(created_secs * 1_000), SHARD, index, 0, UnixMillis(arrived_secs * 1_000))
}

fn record(index: u64, arrived_secs: u64) -> SequenceNumber {
    record_of(CREATED_SECS, index, arrived_secs)
}

fn exact(record: SequenceNumber) -> Last {
    Last::Exact(LogPosition::of_record(record))
}

fn legacy(index: u64, written_secs: u64) -> Last {
    Last::Legacy { offset: record(index, 0).into(), written_secs }
}

/// Without records, the batch only verifies the position.
fn batch(after: Option<SequenceNumber>, numbers: &[SequenceNumber]) -> Batch {
    let record = |number: &SequenceNumber| Record {
        sequence_number: *number,
        sub_sequence_number: None,
        arrived: UnixMillis(number.record_secs() * 1_000),
        partition_key: String::new(),
        attributes: Attributes::default(),
        data: Bytes::new(),
        facts: RowFacts::default(),
    };
    let last = LogPosition::of_record(numbers.last().copied().or(after).unwrap());
    Batch {
        writer: "w".to_owned(),
        epoch: 0,
        only_missing: false,
        pass: 0,
        spans: [(SHARD, Span { after: after.map(LogPosition::of_record), last })].into(),
        shards: Arc::new([SHARD].into()),
        expired_until: UnixMillis(500_000),
        records: numbers.iter().map(record).collect(),
        failed: Arc::default(),
        now: UnixMillis(NOW_SECS * 1_000),
        random: 0,
    }
}

fn pending(batch: &Batch, last: Last) -> Result<Pending, SinkError> {
    batch.pending(&[(SHARD, Position { epoch: 0, last })].into())
}

/// The log indexes of the records that the table needs.
fn needed(batch: &Batch, last: Last) -> Result<Vec<u64>, SinkError> {
    let pending = pending(batch, last)?;
    Ok(batch.numbers().filter(|number| pending.has(*number)).map(SequenceNumber::raft_index).collect())
}

#[test]
fn a_new_shard_with_a_reused_id_is_written_from_its_start() {
    let restored_again = batch(None, &[record_of(300, 1, 300), record_of(300, 2, 301)]);
    assert_eq!(needed(&restored_again, exact(record(20, 200))), Ok(vec![1, 2]));
}

#[test]
fn after_a_rollback_only_the_records_of_the_snapshot_are_skipped() {
    let rolled_back = batch(Some(record(3, 110)), &[record(4, 120), record(5, 300), record(6, 300)]);
    assert_eq!(needed(&rolled_back, exact(record(20, 200))), Ok(vec![5, 6]));
}

#[test]
fn a_position_from_a_later_history_stops_the_delivery() {
    let stopped = Err(SinkError::Uncertain(SHARD, Doubt::OtherHistory));
    let older = batch(Some(record(3, 110)), &[record(4, 120), record(5, 120)]);
    for last in [record_of(300, 9, 300), record(5, 300), record(9, NOW_SECS + 3_600)] {
        assert_eq!(needed(&older, exact(last)), stopped);
        assert_eq!(needed(&Batch { only_missing: true, ..older.clone() }, exact(last)), stopped);
        assert_eq!(needed(&batch(Some(record(3, 110)), &[]), exact(last)), Ok(vec![]), "nothing is skipped");
        let after_seek = Batch { epoch: 1, ..batch(None, &[record(4, 120)]) };
        assert_eq!(needed(&after_seek, exact(last)), Ok(vec![4]));
    }
}

#[test]
fn a_repeated_batch_is_skipped_even_if_its_records_are_dated_in_the_future() {
    let records = [4, 5, 6].map(|index| record(index, NOW_SECS + 3_600));
    assert_eq!(needed(&batch(None, &records), exact(records[2])), Ok(vec![]));
    assert_eq!(needed(&batch(None, &records), exact(records[1])), Ok(vec![6]));
}

#[test]
fn a_legacy_position_skips_only_records_that_arrived_before_it_was_written() {
    let records = [record(4, 120), record(5, 300), record(30, 300)];
    assert_eq!(needed(&batch(None, &records), legacy(20, 300)), Ok(vec![30]));

    let stopped = Err(SinkError::Uncertain(SHARD, Doubt::ArrivedLater));
    assert_eq!(needed(&batch(None, &records), legacy(20, 200)), stopped);
    let all_failed = Batch { records: Arc::default(), failed: records.into(), ..batch(None, &records) };
    assert_eq!(needed(&all_failed, legacy(20, 200)), stopped);
    assert_eq!(needed(&Batch { only_missing: true, ..batch(None, &records) }, legacy(20, 200)), Ok(vec![5, 30]));
}

#[test]
fn records_that_an_earlier_release_has_skipped_are_reported() {
    assert_eq!(needed(&batch(Some(record(5, 300)), &[]), legacy(20, 200)), Err(SinkError::Behind(SHARD)));
}

#[test]
fn a_slow_clock_does_not_stop_a_delivery_that_continues_at_its_legacy_position() {
    assert_eq!(needed(&batch(Some(record(20, 300)), &[record(21, 301)]), legacy(20, 200)), Ok(vec![21]));
}

#[test]
fn the_coverage_of_another_shard_with_the_same_id_is_dropped() {
    let before = exact(record(20, 200));
    let first = record_of(300, 7, 300);
    let restored_again = batch(None, &[first]);
    let advance = pending(&restored_again, before).unwrap().shards[&SHARD];
    let coverage = restored_again.cover(&advance, Coverage(vec![[9, 0, before.offset().0]]), Some(before));
    assert_eq!(coverage.0, [[0, Offset::from(first).0, Offset::from(first).0]]);
}

#[test]
fn the_position_of_a_shard_that_a_restore_has_lost_is_kept_until_retention_ends() {
    let batch = batch(None, &[record(1, 900)]);
    let has_expired = |shard, arrived_secs| batch.has_expired(shard, Some(exact(record(1, arrived_secs))));
    assert!(has_expired(ShardId(2), 400));
    assert!(!has_expired(ShardId(2), 600));
    assert!(!has_expired(SHARD, 400));
    assert!(!has_expired(ShardId(SHARD.0 + 1), 400));
}
