//! The reader against lagging, trimmed and closed sources.

use std::collections::{BTreeSet, VecDeque};

use futures::FutureExt;
use parking_lot::Mutex;
use proptest::prelude::*;
use thalweg_types::{SequenceNumber, UnixMillis};

use super::*;
use crate::shard::read::{ConsumedRecord, ReadPage};
use crate::user_record::UserRecord;

const SHARD: ShardId = ShardId(0);
const CHILD: ShardId = ShardId(1);
/// The index after the last entry of the log.
const END: u64 = 20;
const TIMEOUT: Duration = Duration::from_secs(5);
const WAIT: OnLag = OnLag::Wait(TIMEOUT);

type TestStep = Step<ReadPage<UserRecord>>;

/// A shard whose batches have two records, count as one byte, and arrive at the millisecond of their index.
#[derive(Default)]
struct Replicas {
    /// The indexes of the retained batches.
    batches: BTreeSet<u64>,
    /// Where the log ends at the replica that answers each request. Later requests see the whole log.
    lagging_ends: Mutex<VecDeque<u64>>,
    is_closed: bool,
    is_expired: bool,
}

fn replicas(batches: impl IntoIterator<Item = u64>, lagging_ends: &[u64]) -> Replicas {
    let lagging_ends = Mutex::new(lagging_ends.iter().copied().collect());
    Replicas { batches: batches.into_iter().collect(), lagging_ends, ..Replicas::default() }
}

fn number(index: u64, place: u32) -> SequenceNumber {
    SequenceNumber::new(UnixMillis(0), SHARD, index, place, UnixMillis(index))
}

fn numbers(batches: impl IntoIterator<Item = u64>) -> Vec<SequenceNumber> {
    batches.into_iter().flat_map(|index| [number(index, 0), number(index, 1)]).collect()
}

fn record(sequence_number: SequenceNumber) -> UserRecord {
    UserRecord::from(ConsumedRecord {
        shard: SHARD,
        sequence_number,
        arrived: UnixMillis(sequence_number.raft_index()),
        partition_key: "key".to_owned(),
        explicit_hash_key: None,
        data: "data".into(),
    })
}

/// The lowest number that a read from this position may return.
fn lowest(position: Position) -> SequenceNumber {
    match position {
        Position::TrimHorizon => number(0, 0),
        Position::Latest => number(END, 0),
        Position::At(first) => first,
        Position::After(last) => number(last.raft_index(), last.record() + 1),
        Position::AtTime(UnixMillis(index)) | Position::Index(index) => number(index, 0),
    }
}

impl PageSource for Replicas {
    type Page = ReadPage<UserRecord>;
    type Error = ReadError;

    async fn fetch(&self, fetch: Fetch) -> Result<Option<Self::Page>, ReadError> {
        let end = self.lagging_ends.lock().pop_front().unwrap_or(END);
        let lowest = lowest(fetch.position);
        let start = match fetch.position {
            Position::AtTime(time) => time.0.min(end),
            _ => lowest.raft_index(),
        };
        let mut batches = self.batches.range(start..end.max(start)).copied();
        let found = numbers(batches.by_ref().take(fetch.max_bytes as usize));
        let next_index = batches.next().unwrap_or(end.max(start));
        let page = ReadPage {
            shard: SHARD,
            records: found.into_iter().filter(|number| *number >= lowest).map(record).collect(),
            next_index,
            millis_behind_latest: END - next_index,
            end: (self.is_closed && next_index == END).then(|| vec![CHILD]),
            shard_created: UnixMillis(0),
        };
        Ok((!self.is_expired).then_some(page))
    }
}

/// Reads up to the first step that is not a page.
async fn drain(reader: &mut ShardReader<Replicas>, max_bytes: u32) -> (Vec<SequenceNumber>, TestStep) {
    let mut read = Vec::new();
    loop {
        match reader.next(max_bytes).await.unwrap() {
            Step::Page(page) => read.extend(page.records.iter().map(|record| record.sequence_number)),
            end => return (read, end),
        }
    }
}

fn any_start() -> impl Strategy<Value = Position> {
    prop_oneof![
        Just(Position::TrimHorizon),
        Just(Position::Latest),
        (0..END).prop_map(Position::Index),
        (0..END).prop_map(|time| Position::AtTime(UnixMillis(time))),
        (0..END, 0..2_u32).prop_map(|(index, place)| Position::At(number(index, place))),
        (0..END, 0..2_u32).prop_map(|(index, place)| Position::After(number(index, place))),
    ]
}

/// An end, and the lowest number beyond it.
fn any_end() -> impl Strategy<Value = (Until, SequenceNumber)> {
    prop_oneof![
        Just((Until::Newest, number(END, 0))),
        (0..=END).prop_map(|index| (Until::Index(index), number(index, 0))),
        (0..END, 0..2_u32).prop_map(|(index, place)| (Until::Record(number(index, place)), number(index, place + 1))),
    ]
}

proptest! {
    #[test]
    fn a_plan_returns_the_same_records_whichever_replicas_answer(
        batches in prop::collection::btree_set(1..END, 0..15),
        lagging_ends in prop::collection::vec(0..=END, 0..12),
        is_closed in any::<bool>(),
        from in any_start(),
        (until, beyond) in any_end(),
        max_bytes in 1..5_u32,
    ) {
        let mut expected = numbers(batches.clone());
        expected.retain(|number| (lowest(from)..beyond).contains(number));
        let source = Replicas { is_closed, ..replicas(batches, &lagging_ends) };
        let mut reader = ShardReader::new(source, SHARD, ReadPlan { from, until, on_lag: WAIT });
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        prop_assert_eq!(runtime.block_on(drain(&mut reader, max_bytes)).0, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_source_that_never_catches_up_fails_after_the_timeout() {
    let mut reader = ShardReader::new(replicas([5], &[3; 1_000]), SHARD, ReadPlan::indexes(1..END, WAIT));
    let began = Instant::now();
    let Err(ReadError::Refused { error, .. }) = reader.next(1).await else { panic!("the read has not failed") };
    assert_eq!((error.reason, began.elapsed()), (Reason::Unavailable, TIMEOUT));
}

#[tokio::test(start_paused = true)]
async fn progress_restarts_the_timeout() {
    let slow = replicas([15], &[[3; 20], [6; 20], [9; 20]].concat());
    let mut reader = ShardReader::new(slow, SHARD, ReadPlan::indexes(1..END, WAIT));
    let began = Instant::now();
    assert_eq!(drain(&mut reader, 1).await, (numbers([15]), Step::Reached));
    assert!(began.elapsed() > TIMEOUT);
}

#[tokio::test]
async fn reading_continues_after_a_reported_lag() {
    let mut reader = ShardReader::new(replicas([2, 5], &[3, 3]), SHARD, ReadPlan::indexes(1..END, OnLag::Report));
    let (read, step) = drain(&mut reader, 9).await;
    assert_eq!(read, numbers([2]));
    assert!(matches!(step, Step::Lagging(_)), "{step:?}");
    assert_eq!(drain(&mut reader, 9).await, (numbers([5]), Step::Reached));
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_call_loses_no_record() {
    let mut reader = ShardReader::new(replicas([5], &[3, 3]), SHARD, ReadPlan::indexes(1..END, WAIT));
    assert!(reader.next(1).now_or_never().is_none());
    assert_eq!(drain(&mut reader, 1).await, (numbers([5]), Step::Reached));
}

#[tokio::test]
async fn records_that_expire_during_the_read_are_skipped() {
    let mut reader = ShardReader::new(replicas(1..END, &[]), SHARD, ReadPlan::indexes(1..10, WAIT));
    reader.next(1).await.unwrap();
    reader.source.batches.retain(|index| *index >= 12);
    assert_eq!(drain(&mut reader, 1).await, (Vec::new(), Step::Reached));
}

#[tokio::test]
async fn a_removed_shard_is_reported_as_expired() {
    let removed = Replicas { is_expired: true, ..Replicas::default() };
    assert_eq!(ShardReader::new(removed, SHARD, ReadPlan::indexes(1..END, WAIT)).next(1).await.unwrap(), Step::Expired);
}

#[tokio::test]
async fn a_closed_shard_names_its_children_only_after_its_last_record() {
    for (last, expected) in [(number(5, 0), Step::Reached), (number(5, 1), Step::Closed(vec![CHILD]))] {
        let closed = Replicas { is_closed: true, ..replicas([2, 5], &[]) };
        let plan = ReadPlan { from: Position::TrimHorizon, until: Until::Record(last), on_lag: WAIT };
        let (read, step) = drain(&mut ShardReader::new(closed, SHARD, plan), 9).await;
        assert_eq!((read.last(), step), (Some(&last), expected));
    }
}
