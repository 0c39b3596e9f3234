//! Scans of streams in memory.

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use thalweg_client::{ConsumedRecord, HashRange, Position, ReadPage, UnixMillis};

use super::*;

const CREATED: UnixMillis = UnixMillis(1_000);
const READ_TIME: Duration = Duration::from_millis(10);

/// The records of each shard, and its write load. A shard without records is refused.
struct Shards(Vec<Vec<UserRecord>>, f64);

/// A batch: log entries without records before it, milliseconds since the previous one, records, and their size in KiB.
type Batch = (u64, u64, u32, usize);

fn shard(shard: ShardId, batches: &[Batch]) -> Vec<UserRecord> {
    let (mut index, mut arrived, mut records) = (0, CREATED, Vec::new());
    let zeros = Bytes::from(vec![0; 300 * 1_024]);
    for &(gap, later, count, kib) in batches {
        (index, arrived) = (index + 1 + gap, UnixMillis(arrived.0 + later));
        records.extend((0..count).map(|number| {
            UserRecord::from(ConsumedRecord {
                shard,
                sequence_number: SequenceNumber::new(CREATED, shard, index, number, arrived),
                arrived,
                partition_key: ((index + u64::from(number)) % 3).to_string(),
                explicit_hash_key: None,
                data: zeros.slice(..kib * 1_024),
            })
        }));
    }
    records
}

fn description(id: u32) -> ShardDescription {
    ShardDescription {
        id: ShardId(id),
        range: HashRange::FULL,
        parent: None,
        adjacent_parent: None,
        starting: SequenceNumber::shard_start(CREATED, ShardId(id)),
        ending: None,
        created: CREATED,
        closed: None,
        replicas: Vec::new(),
        leader: None,
        leader_term: 0,
        wanted_replicas: None,
        present_replicas: Vec::new(),
        lacks_quorum: None,
    }
}

impl Source for Shards {
    async fn page(
        &self,
        shard: ShardId,
        at: Position,
        max_bytes: u32,
    ) -> Result<(ReadPage<UserRecord>, f64), PageError> {
        tokio::time::sleep(READ_TIME).await;
        let all = &self.0[shard.0 as usize];
        let index = |record: &UserRecord| record.sequence_number.raft_index();
        let mut next_index = index(all.last().ok_or_else(|| PageError::unavailable("no replica answers"))?) + 1;
        let (mut records, mut bytes) = (Vec::<UserRecord>::new(), 0);
        for record in all.iter().filter(|record| match at {
            Position::Index(from) => index(record) >= from,
            Position::AtTime(time) => record.arrived >= time,
            _ => true,
        }) {
            if bytes >= max_bytes as usize && records.last().is_some_and(|last| index(last) < index(record)) {
                next_index = index(record);
                break;
            }
            bytes += record.data.len() + 1;
            records.push(record.clone());
        }
        Ok((
            ReadPage { shard, records, next_index, millis_behind_latest: 0, end: None, shard_created: CREATED },
            self.1,
        ))
    }
}

/// Replicas that are this many milliseconds behind.
struct Lagging(Shards, u64);

impl Source for Lagging {
    async fn page(
        &self,
        shard: ShardId,
        at: Position,
        max_bytes: u32,
    ) -> Result<(ReadPage<UserRecord>, f64), PageError> {
        let (page, write_load) = self.0.page(shard, at, max_bytes).await?;
        Ok((ReadPage { millis_behind_latest: self.1, ..page }, write_load))
    }
}

/// Scans from one end, and goes on until everything is read.
async fn all_scans(
    source: &Shards,
    key: Option<&str>,
    direction: Direction,
    rows_max: usize,
    patience: Duration,
) -> Vec<Found> {
    let descriptions: Vec<_> = (0..source.0.len() as u32).map(description).collect();
    let (shards, filter) = (descriptions.iter().collect::<Vec<_>>(), Filter::new(key, None).unwrap());
    let (from, until) =
        if direction == Direction::Older { (Place::END, Place::START) } else { (Place::START, Place::END) };
    let (mut next, mut results) = (Some(from), Vec::new());
    while let Some(from) = next {
        let scan = Scan { shards: &shards, filter: &filter, unpacks: true, direction, from, until, rows_max, patience };
        let found = scan.run(source).await.unwrap();
        assert!(found.reached != Some(from) && found.rows.len() <= rows_max);
        next = found.reached.map(|place| place.to_string().parse().unwrap());
        results.push(found);
    }
    results
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn scans_that_go_on_find_each_record_once_and_in_order(
        batches in vec(vec((0..20_u64, 0..3_u64, 1..4_u32, prop_oneof![4 => Just(0), 1 => Just(300)]), 1..30), 1..12),
        key in prop_oneof![Just(None), Just(Some("1")), Just(Some("none"))],
        direction in prop_oneof![Just(Direction::Older), Just(Direction::Newer)],
        rows_max in 1..40_usize,
        patience_ms in prop_oneof![Just(0), Just(10_000)],
    ) {
        let source = Shards((0..).zip(&batches).map(|(id, batches)| shard(ShardId(id), batches)).collect(), 0.0);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        let results = runtime.block_on(all_scans(&source, key, direction, rows_max, Duration::from_millis(patience_ms)));
        let found: Vec<_> = results.iter().flat_map(|found| &found.rows).map(|row| row.place).collect();
        let wanted = source.0.iter().flatten().filter(|record| key.is_none_or(|key| key == record.partition_key));
        let mut wanted: Vec<_> = wanted.map(|record| Place::of(record, 0)).collect();
        wanted.sort_by_key(|place| direction.rank(*place));
        prop_assert_eq!(found, wanted);
    }
}

#[tokio::test(start_paused = true)]
async fn a_shard_that_does_not_answer_is_named_and_the_others_are_read() {
    let source = Shards(vec![shard(ShardId(0), &[(0, 0, 3, 0)]), Vec::new()], 0.0);
    let found = all_scans(&source, None, Direction::Older, 50, Duration::from_secs(1)).await.remove(0);
    assert_eq!((found.rows.len(), found.failed[0].0), (3, ShardId(1)));
}

#[tokio::test(start_paused = true)]
async fn a_stale_replica_is_named_if_it_may_lack_wanted_records() {
    let stale = async |lag_ms, from| {
        let source = Lagging(Shards(vec![shard(ShardId(0), &[(0, 10, 1, 0), (0, 10, 1, 0)])], 0.0), lag_ms);
        let scan = Scan {
            shards: &[&description(0)],
            filter: &Filter::new(None, None).unwrap(),
            unpacks: true,
            direction: Direction::Older,
            from,
            until: Place::START,
            rows_max: 50,
            patience: Duration::from_secs(1),
        };
        scan.run(&source).await.unwrap().stale
    };
    assert_eq!(stale(60_000, Place::END).await, [ShardId(0)]);
    assert!(stale(60_000, Place::at(UnixMillis(CREATED.0 + 15))).await.is_empty());
    assert!(stale(5, Place::END).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_search_reads_much_less_in_its_time_beside_busy_writers() {
    let first_scan = async |write_load| {
        let source = Shards(vec![shard(ShardId(0), &[(0, 1, 1, 300); 300])], write_load);
        all_scans(&source, Some("none"), Direction::Older, 50, Duration::from_secs(2)).await.remove(0)
    };
    let (alone, beside_writers) = (first_scan(0.0).await, first_scan(1.0).await);
    assert!(beside_writers.read_bytes * 8 < alone.read_bytes, "{beside_writers:?} {alone:?}");
    assert_eq!((alone.read_bytes + alone.bytes_left.unwrap()) >> 20, 87);
}
