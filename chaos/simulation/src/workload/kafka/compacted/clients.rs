//! The writer and the readers of a compacted partition. A record's timestamp is the serial number of its write.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::protocol::StrBytes;
use kafka_protocol::records::{Record, TimestampType};
use rand::Rng;
use thalweg_checker::{KeyedWrite, Scan, ScannedRecord};
use thalweg_types::ShardId;
use tokio::time::sleep;

use super::super::wire::{Connection, Failure, GROUP};
use super::super::{Actor, HEADER};
use super::{Table, stream};
use crate::workload::now_ns;
use crate::world::World;

const RECORDS_MAX: usize = 12;
/// A writer sends at least this many records, even if the faults have allowed no write.
const RECORDS_MIN: usize = 30;
/// The offset that a consumer group commits after the first batch, before it stops for the rest of the run.
const COMMITTED: i64 = 1;

/// The record of a write. Some values are empty, which must not make them tombstones.
pub(super) fn record_of(producer: u32, serial: usize, write: &KeyedWrite) -> Record {
    Record {
        transactional: false,
        control: false,
        delete_horizon: false,
        partition_leader_epoch: -1,
        producer_id: producer.into(),
        producer_epoch: 0,
        timestamp_type: TimestampType::Creation,
        offset: serial as i64,
        sequence: serial as i32,
        timestamp: serial as i64,
        // All partitions use the same keys.
        key: Some(format!("key-{}", write.key).into()),
        value: (!write.is_tombstone).then(|| format!("value {serial};").repeat(serial % 8).into()),
        headers: [(StrBytes::from_static_str(HEADER), Some(Bytes::from(serial.to_string())))].into(),
    }
}

/// Overwrites and deletes keys until the load ends, or until it has written `records_max` records.
pub(super) async fn write(mut actor: Actor, table: Arc<Table>, records_max: usize) {
    let partition = table.partition;
    let mut written = 0;
    while written < RECORDS_MIN || (actor.is_loading() && written < records_max) {
        actor.pause().await;
        let serials = written..written + actor.random.random_range(1..=RECORDS_MAX);
        for _ in serials.clone() {
            // High keys are rare, so their values and tombstones pass through many rounds.
            let keys = actor.random.random_range(1..=table.plan.keys);
            let key = actor.random.random_range(0..keys);
            let is_tombstone = actor.random.random_bool(0.3);
            table.history.lock().writes.push(KeyedWrite { key, is_tombstone, sent: now_ns(), ..KeyedWrite::default() });
        }
        send(&mut actor, &table, serials.clone()).await;
        while written == 0
            && actor
                .call("commit", async |it: &mut Connection| it.commit(GROUP, partition, COMMITTED).await)
                .await
                .is_err()
        {
            actor.pause().await;
        }
        written = serials.end;
    }
}

/// Repeats a batch until it is acknowledged.
async fn send(actor: &mut Actor, table: &Table, serials: Range<usize>) {
    let record = |serial: usize| Record {
        offset: (serial - serials.start) as i64,
        ..record_of(actor.number, serial, &table.history.lock().writes[serial])
    };
    let records: Vec<Record> = serials.clone().map(record).collect();
    let (mut targets, began_ms) = (BTreeSet::new(), table.world.time.now_ms());
    let first_offset = loop {
        targets.extend(shards(&table.world).into_iter().filter(|(_, is_open)| *is_open).map(|(id, _)| id));
        match produce(actor, table, &records).await {
            Ok(offset) => break offset,
            Err(Failure::OUT_OF_ORDER) => table.violated(format!("the writes {serials:?} are refused as out of order")),
            Err(_) => {}
        }
        actor.pause().await;
    };
    // A shard's memory of producers is deleted with the shard, which takes only seconds with these short windows. A closed
    // shard is asked only for a day.
    let is_late = table.world.time.moved_at_ms().is_some_and(|moved_ms| moved_ms >= began_ms);
    let asked = shards(&table.world).into_iter().filter(|(_, is_open)| *is_open || !is_late);
    let may_repeat = !targets.is_subset(&asked.map(|(id, _)| id).collect());
    let mut history = table.history.lock();
    for (place, write) in (0..).zip(&mut history.writes[serials]) {
        // The retry of a batch that is already compacted is acknowledged with the offset -1.
        let offset = u64::try_from(first_offset).ok().map(|first| first + place);
        *write = KeyedWrite { acknowledged: Some(now_ns()), offset, may_repeat, ..*write };
    }
}

/// Sends a batch once, and returns its offset.
pub(super) async fn produce(actor: &mut Actor, table: &Table, records: &[Record]) -> Result<i64, Failure> {
    let partition = table.partition;
    let records = records.to_vec();
    let sending = async move |it: &mut Connection| {
        it.produce(partition, &records).await?;
        it.produced().await
    };
    actor.call("produce", sending).await
}

/// The shards of the topic, and whether each may still accept records.
fn shards(world: &World) -> Vec<(ShardId, bool)> {
    let image = world.newest_image();
    let topic = image.as_ref().and_then(|image| image.catalog.stream(&stream()));
    topic.iter().flat_map(|topic| topic.shards.iter()).map(|shard| (shard.id, shard.ending().is_none())).collect()
}

/// Checks that the stopped consumer group still has its offset.
pub(super) async fn check_commit(actor: &mut Actor, table: &Table) {
    let partition = table.partition;
    loop {
        match actor.call("committed", async |it: &mut Connection| it.committed(partition).await).await {
            Ok(COMMITTED) => return,
            Ok(found) => return table.violated(format!("{COMMITTED} was committed, and {found} is returned")),
            Err(_) => actor.pause().await,
        }
    }
}

/// How a reader begins its scan. It reads the rest at full speed, so that it catches up with the writer.
#[derive(Clone, Copy)]
pub(super) struct Pace {
    /// The number of fetches after which it pauses. It may discard the end of their records, and change its node.
    slow_fetches: u32,
    pause_ms_max: u64,
}

impl Pace {
    pub(super) const FAST: Pace = Pace { slow_fetches: 0, pause_ms_max: 0 };
}

/// Reads the partition from its start again and again, until the load ends.
pub(super) async fn scan_repeatedly(mut actor: Actor, table: Arc<Table>) {
    while actor.is_loading() {
        actor.pause().await;
        actor.connection = None;
        let slow_fetches = actor.random.random_range(0..5);
        let pause_ms_max = table.plan.tombstone_retention_ms / actor.random.random_range(1..8);
        table.record(scan(&mut actor, &table, Pace { slow_fetches, pause_ms_max }).await);
    }
}

/// Reads the partition from its start to its end.
pub(super) async fn scan(actor: &mut Actor, table: &Table, mut pace: Pace) -> Scan {
    let partition = table.partition;
    let mut scan = Scan::default();
    let mut offset = loop {
        match actor.call("start", async |it: &mut Connection| it.start(partition).await).await {
            Ok(start) => break start,
            Err(_) => actor.pause().await,
        }
    };
    loop {
        if scan.records.is_empty() {
            scan.began = now_ns();
        }
        let mut records = fetch(actor, table, offset).await;
        let is_slow = pace.slow_fetches > 0 && actor.is_loading();
        if is_slow && actor.random.random_bool(0.7) {
            records.truncate(actor.random.random_range(1..20));
        }
        offset = records.last().map_or(offset, |last| last.offset as i64 + 1);
        scan.records.extend(records);
        if is_slow {
            pace.slow_fetches -= 1;
            sleep(Duration::from_millis(actor.random.random_range(0..=pace.pause_ms_max))).await;
            actor.connection.take_if(|_| actor.random.random_bool(0.5));
            continue;
        }
        let ended = now_ns();
        let end = actor.call("end", async |it: &mut Connection| it.end(partition).await).await;
        if end.is_ok_and(|end| offset >= end) {
            return Scan { ended, as_of: ended, tombstone_retention: table.tombstone_retention_ns(), ..scan };
        }
    }
}

/// The records from an offset on, or none after a failure. Each must equal what its writer sent.
pub(super) async fn fetch(actor: &mut Actor, table: &Table, offset: i64) -> Vec<ScannedRecord> {
    let partition = table.partition;
    let fetched = actor.call("fetch", async |it: &mut Connection| it.fetch(partition, offset).await).await;
    if fetched == Err(Failure::OUT_OF_RANGE) {
        table.violated(format!("offset {offset} is called out of range"));
    }
    let Ok(records) = fetched else {
        actor.pause().await;
        return Vec::new();
    };
    let history = table.history.lock();
    let verify = |record: Record| {
        let serial = record.timestamp as usize;
        let sent = history.writes.get(serial).map(|write| record_of(0, serial, write));
        if sent.is_some_and(|it| (&it.key, &it.value, &it.headers) != (&record.key, &record.value, &record.headers)) {
            table.violated(format!("write {serial} is fetched as {record:?}"));
        }
        ScannedRecord { offset: record.offset as u64, serial }
    };
    records.into_iter().map(verify).collect()
}
