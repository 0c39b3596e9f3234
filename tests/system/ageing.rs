//! Nodes live through many days without a restart, and nothing grows once records expire as fast as they arrive.
//!
//! Each day a stream scales up and down, and short-lived producers write small and large records. `AGEING_DAYS`,
//! `AGEING_RETENTION_DAYS`, `AGEING_PEAK_SHARDS` and `AGEING_MEMORY_MIB` change the test of a year.

use std::path::Path;
use std::time::Duration;

use futures::future::join_all;
use rand::rngs::StdRng;
use rand::{RngCore, SeedableRng};
use rustix::process::Signal;
use thalweg_catalog::capacity;
use thalweg_client::{
    Client, CreateStream, ListShards, Position, ReadOptions, Reason, Record, RecordPosition, ShardId, StreamName,
    StreamStatus,
};
use thalweg_proto::v1::ProducerTag;
use thalweg_test_cluster::{CLOCK_AHEAD_HOURS, ClusterOptions, TestCluster, TestNode, eventually};
use thalweg_types::{BatchBuilder, Clock, SystemClock};

use crate::small_memory::anonymous_bytes;

const PATIENCE: Duration = Duration::from_secs(120);
const MIB: u64 = 1024 * 1024;
const DAY_SECS: u64 = 86_400;
const PRODUCERS_PER_DAY: u8 = 8;
const SMALL_BYTES: usize = 700;
const LARGE_BYTES: usize = 256 * 1024;
const SEGMENT_BYTES: u64 = 48 * MIB;

struct Life {
    days: u64,
    retention_days: u64,
    /// Each half of the life needs a [rest](Site::rest) after records have begun to expire.
    days_between_rests: u64,
    /// The stream has a quarter of them at night, and at least one.
    peak_shards: u32,
    memory_mib: u64,
}

/// What a node uses at the end of a day.
#[derive(Clone, Copy, Debug, Default)]
struct Usage {
    memory_bytes: u64,
    disk_bytes: u64,
    files: u64,
}

impl Usage {
    fn of(node: &TestNode) -> Usage {
        let mut usage = Usage { memory_bytes: anonymous_bytes(node.process_id().unwrap()), ..Usage::default() };
        usage.add_files(&node.data_dir());
        usage
    }

    /// A file may be deleted after it was listed.
    fn add_files(&mut self, dir: &Path) {
        for entry in std::fs::read_dir(dir).into_iter().flatten().flatten() {
            self.files += 1;
            self.disk_bytes += entry.metadata().map_or(0, |file| file.len());
            self.add_files(&entry.path());
        }
    }

    fn max(self, other: Usage) -> Usage {
        Usage {
            memory_bytes: self.memory_bytes.max(other.memory_bytes),
            disk_bytes: self.disk_bytes.max(other.disk_bytes),
            files: self.files.max(other.files),
        }
    }
}

pub(crate) async fn gauge(node: &TestNode, name: &str) -> Option<u64> {
    let prefix = format!("thalweg_{name} ");
    node.metrics().await.ok()?.lines().find_map(|line| line.strip_prefix(&prefix)?.parse().ok())
}

/// A cluster with one stream, and its calendar.
struct Site {
    cluster: TestCluster,
    client: Client,
    stream: StreamName,
    day: u64,
}

impl Site {
    async fn start(retention_days: u64, memory_mib: u64) -> Site {
        let options = ClusterOptions::new(env!("CARGO_BIN_EXE_test-node"))
            .set("THALWEG_RETENTION_INTERVAL", "1s")
            .set("THALWEG_HOT_TAIL_BYTES", &SEGMENT_BYTES.to_string())
            .set("THALWEG_MEMORY_BYTES", &format!("{memory_mib}MiB"));
        let cluster = TestCluster::start(options).await.unwrap();
        let client = cluster.client();
        let stream = "orders".parse().unwrap();
        let retention_hours = Some(24 * retention_days as u32);
        client
            .streams()
            .create(&stream, CreateStream { shard_count: Some(1), retention_hours, ..CreateStream::default() })
            .await
            .unwrap();
        Site { cluster, client, stream, day: 0 }
    }

    /// Returns the first record of the new day. Its producer lives as long as the cluster.
    async fn next_day(&mut self) -> RecordPosition {
        self.day += 1;
        self.cluster.nodes().iter().for_each(|node| node.signal(Signal::USR1).unwrap());
        let dawn = SystemClock.now().secs() + self.day * DAY_SECS - 60;
        let is_today = async || {
            let written = self.client.append(&self.stream, vec![Record::new("day", self.day.to_string())]).await;
            written.unwrap().pop().filter(|position| position.sequence_number.record_secs() >= dawn)
        };
        eventually("records arrive on the new day", PATIENCE, is_today).await.unwrap()
    }

    async fn restart(&mut self) {
        self.cluster.kill_all().unwrap();
        self.cluster.nodes().iter_mut().for_each(|node| node.set(CLOCK_AHEAD_HOURS, &(24 * self.day).to_string()));
        self.cluster.restart_all().await.unwrap();
    }

    async fn scale(&self, shards: u32) {
        self.client.streams().scale(&self.stream, shards).await.unwrap();
        let is_scaled = async || {
            let stream = self.client.streams().describe(&self.stream).await.ok()?;
            (stream.status == StreamStatus::Active && stream.open_shard_count == shards).then_some(())
        };
        eventually("the stream is scaled", PATIENCE, is_scaled).await.unwrap();
    }

    /// Stays idle until the nodes have copied their large records into the record store, which takes more files and
    /// memory. Without a rest, the speed of the machine would decide in which half of the year they do that.
    async fn rest(&mut self) {
        for node in self.cluster.nodes() {
            let has_copied = async || gauge(node, "wal_kept_bytes").await.filter(|bytes| *bytes == 0);
            eventually("an idle node copies its kept segments", PATIENCE, has_copied).await.unwrap();
        }
    }

    /// Each record is a log entry of its own.
    async fn run_producer(&self, number: u8, random: &[u8]) {
        let producer = self.client.producer(&self.stream).build();
        for (nth, bytes) in [SMALL_BYTES, SMALL_BYTES, SMALL_BYTES, LARGE_BYTES].into_iter().enumerate() {
            let record = Record::new(format!("{number}-{nth}"), random[..bytes].to_vec());
            producer.send(record).await.unwrap().await.unwrap();
        }
    }

    /// Writes to the first shard as the Kafka front does, which cannot mark a retry. Returns whether it was a duplicate.
    async fn append_numbered(&self, producer: u8, sequence: u64) -> Result<bool, Option<Reason>> {
        let mut batch = BatchBuilder::with_capacity(0);
        batch.push(&Record::new("key", "data")).unwrap();
        let tag = ProducerTag {
            producer_id: vec![producer; 16].into(),
            sequence,
            has_gaps: true,
            is_retry: false,
            follows: None,
        };
        let answer =
            self.client.append_numbered(&self.stream, ShardId(0), &batch.finish().unwrap(), &tag, PATIENCE).await;
        answer.map(|answer| answer.duplicate).map_err(|failed| failed.error.reason())
    }

    async fn wait_until_too_old(&self, producer: u8, sequence: u64) {
        let changed =
            async || Some(self.append_numbered(producer, sequence).await).filter(|answer| *answer != Ok(true));
        assert_eq!(eventually("the batch expires", PATIENCE, changed).await.unwrap(), Err(Some(Reason::TooOld)));
    }
}

/// Returns the site at the end of its life, and the highest usage of any node on each day.
async fn live(life: &Life) -> (Site, Vec<Usage>) {
    let mut site = Site::start(life.retention_days, life.memory_mib).await;
    let mut random = vec![0; LARGE_BYTES];
    StdRng::seed_from_u64(7).fill_bytes(&mut random);
    let mut first_records = Vec::new();
    let mut history = Vec::new();
    for day in 1..=life.days {
        first_records.push((day, site.next_day().await));
        site.scale(life.peak_shards).await;
        join_all((0..PRODUCERS_PER_DAY).map(|number| site.run_producer(number, &random))).await;
        site.scale(life.peak_shards.div_ceil(4)).await;
        if day.is_multiple_of(life.days_between_rests) {
            site.rest().await;
        }
        let usage = site.cluster.nodes().iter().map(Usage::of).fold(Usage::default(), Usage::max);
        println!("day {day}: {usage:?}");
        assert!(usage.memory_bytes < life.memory_mib * MIB, "day {day}: {usage:?}");
        history.push(usage);
    }
    site.restart().await;
    site.cluster.create_stream(&"one-more".parse().unwrap(), 4).await.unwrap();
    for (day, position) in first_records.into_iter().filter(|(day, _)| day + life.retention_days > life.days) {
        let from = Position::Index(position.sequence_number.raft_index());
        let read = async || {
            site.client
                .read_page(&site.stream, position.shard, from, ReadOptions::default())
                .await
                .ok()?
                .records
                .into_iter()
                .next()
        };
        assert_eq!(eventually("a retained record is read", PATIENCE, read).await.unwrap().data, day.to_string());
    }
    (site, history)
}

/// Checks the memory and the disk, and returns the highest usage in each half of the life.
fn assert_levels_off(history: &[Usage]) -> [Usage; 2] {
    let (first, second) = history.split_at(history.len() / 2);
    let [first, second] = [first, second].map(|half| half.iter().copied().fold(Usage::default(), Usage::max));
    let growth = format!("{first:?} in the first half became {second:?}");
    assert!(second.memory_bytes <= first.memory_bytes * 5 / 4, "{growth}");
    assert!(second.disk_bytes <= first.disk_bytes + 2 * SEGMENT_BYTES, "{growth}");
    [first, second]
}

#[tokio::test(flavor = "multi_thread")]
async fn a_year_stays_within_the_memory_budget_and_the_disk_levels_off() {
    let given = |name: &str, default: u64| std::env::var(name).map_or(default, |value| value.parse().unwrap());
    let life = Life {
        days: given("AGEING_DAYS", 365),
        retention_days: given("AGEING_RETENTION_DAYS", 30),
        days_between_rests: 75,
        peak_shards: given("AGEING_PEAK_SHARDS", 2) as u32,
        memory_mib: given("AGEING_MEMORY_MIB", 256),
    };
    let (_, history) = live(&life).await;
    if life.days < 3 * life.retention_days {
        return println!("too few retention periods to see whether the usage levels off");
    }
    let [first, second] = assert_levels_off(&history);
    assert!(second.files <= first.files * 3 / 2, "{first:?} in the first half became {second:?}");
}

/// Each day closes 36 shards, so the nodes retain more closed shards than they could hold open ones.
#[tokio::test(flavor = "multi_thread")]
async fn daily_scaling_between_4_and_16_shards_never_fills_a_node() {
    let life = Life { days: 80, retention_days: 18, days_between_rests: 20, peak_shards: 16, memory_mib: 256 };
    let (site, history) = live(&life).await;
    let retained = site.client.streams().list_shards(&site.stream, ListShards::default()).await.unwrap().len() as u64;
    let open_max = capacity::replicas_max(life.memory_mib * MIB);
    assert!(retained > open_max, "{retained} shards would fit into a node even if all were open");
    let [_, second] = assert_levels_off(&history);
    // The first compaction creates a table for each shard, and the speed of the machine decides on which day it runs.
    // Without expiry, there would be four times as many shards.
    assert!(second.files <= 2 * retained, "{second:?} for {retained} shards");
}

#[tokio::test(flavor = "multi_thread")]
async fn expired_producers_continue_and_their_retries_are_never_written_again() {
    let mut site = Site::start(365, 256).await;
    for producer in 1..=PRODUCERS_PER_DAY {
        for sequence in 1..=6 {
            site.append_numbered(producer, sequence).await.unwrap();
        }
    }
    site.next_day().await;
    site.wait_until_too_old(1, 1).await;
    site.restart().await;
    assert_eq!(site.append_numbered(1, 1).await, Err(Some(Reason::TooOld)));
    assert_eq!(site.append_numbered(1, 2).await, Ok(true));
    site.append_numbered(1, 7).await.unwrap();

    site.scale(2).await;
    site.next_day().await;
    assert_eq!(site.append_numbered(1, 7).await, Ok(true));
    site.next_day().await;
    site.wait_until_too_old(1, 7).await;
    assert_eq!(site.append_numbered(99, 1).await, Err(Some(Reason::ShardClosed)));
    for node in site.cluster.nodes() {
        let is_counted = async || {
            let producers = gauge(node, "memory_replicated_bytes").await?;
            ((1..500).contains(&producers) && gauge(node, "memory_closed_replicas_bytes").await? > 0).then_some(())
        };
        eventually("every replica has freed the memory", PATIENCE, is_counted).await.unwrap();
    }

    site.client.streams().delete(&site.stream).await.unwrap();
    let node = &site.cluster.nodes()[0];
    let remains = async || gauge(node, "memory_closed_replicas_bytes").await.filter(|bytes| *bytes == 3 * 1024);
    eventually("the votes of three deleted replicas are counted", PATIENCE, remains).await.unwrap();
}
