//! A consumer of simulated shards, on a paused clock. Shard N has only partition N, and each read returns one record.

use std::sync::atomic::{AtomicU64, Ordering};

use futures::FutureExt;
use thalweg_client::internal::{PartitionChain, PartitionRoute};
use thalweg_memory::Share;
use thalweg_proto::v1::PartitionProgress;
use thalweg_types::{Partition, ShardId, StreamId};
use tokio::time::sleep;

use super::*;
use crate::wire::batch::{BatchWriter, KafkaRecord};

const WAIT: Duration = Duration::from_millis(500);
const FAST: Duration = Duration::from_millis(1);
const HANGS: Duration = Duration::from_secs(3_600);
const MIB: usize = 1024 * 1024;
const RECORD_BYTES: usize = 1_000;

struct Consumer {
    fetcher: Fetcher,
    share: Share,
    memory: FetchMemory,
    source: Source,
    min_bytes: usize,
    max_bytes: usize,
    offsets: Vec<u64>,
    /// The end of every partition, and the number of calls so far.
    end: Arc<AtomicU64>,
    calls: Arc<AtomicU64>,
}

impl Consumer {
    /// Each shard needs its latency for a read.
    fn of(latencies: &[Duration]) -> Consumer {
        let share = Share::new(48 * MIB);
        let end = Arc::new(AtomicU64::new(u64::MAX));
        let calls = Arc::new(AtomicU64::new(0));
        let shards = (latencies.to_vec(), end.clone(), calls.clone());
        let source: Source = Arc::new(move |question: Arc<Question>| {
            let (latencies, end, calls) = shards.clone();
            calls.fetch_add(1, Ordering::Relaxed);
            async move {
                let Cursor { key, from, .. } = question.cursors[0];
                let until = Instant::now() + question.wait;
                while end.load(Ordering::Relaxed) == from.offset && Instant::now() < until {
                    sleep(FAST).await;
                }
                sleep(latencies[usize::from(key.1)]).await;
                let end = end.load(Ordering::Relaxed);
                let count = usize::from(question.max_bytes > 0 && from.offset < end);
                let progress = PartitionProgress { offset: from.offset + count as u64, end, ..Default::default() };
                let records = Bytes::from(vec![from.offset as u8; count * RECORD_BYTES]);
                let next = from.after(&PartitionChain(vec![from.route.shard]), false, progress);
                let served = Served { records, records_end: (count > 0).then_some(next.offset), next };
                Ok(async { Ok(vec![Ok(served)]) }.boxed())
            }
            .boxed()
        });
        let memory = FetchMemory::new(&share);
        let offsets = vec![0; latencies.len()];
        Consumer {
            fetcher: Fetcher::default(),
            share,
            memory,
            source,
            min_bytes: 1,
            max_bytes: 8 * MIB,
            offsets,
            end,
            calls,
        }
    }

    /// Returns how long the fetch took.
    async fn fetch(&mut self, wait: Duration) -> Duration {
        let began = Instant::now();
        let mut wanted = Vec::from_iter(self.offsets.iter().enumerate().map(|(nth, offset)| {
            let key = (StreamId(1), nth as Partition);
            let from = self
                .fetcher
                .bookmarks
                .get(key, *offset)
                .unwrap_or(Bookmark::new(PartitionRoute::at(ShardId(nth as u32)), *offset));
            Wanted::new(Cursor { key, offset: *offset, from, max_bytes: MIB as u32 })
        }));
        let limits = Limits {
            min_bytes: self.min_bytes,
            max_bytes: self.max_bytes,
            quota_bytes: usize::MAX,
            wait,
            deadline: began + wait,
            has_errors: false,
        };
        let memory = self.fetcher.fetch(&self.source, &self.memory, &mut wanted, limits).await;
        assert!(memory.records.bytes() <= 2 * self.max_bytes && self.share.used_bytes() <= self.share.limit_bytes());
        for (one, offset) in wanted.iter().zip(&mut self.offsets) {
            for record in one.outcome.as_ref().unwrap().chunks(RECORD_BYTES) {
                assert_eq!(record[0], *offset as u8, "the record of another offset was returned");
                *offset += 1;
            }
        }
        began.elapsed()
    }

    /// Returns how long the longest fetch took.
    async fn fetch_for(&mut self, time: Duration) -> Duration {
        let until = Instant::now() + time;
        let mut longest = Duration::ZERO;
        while Instant::now() < until {
            longest = longest.max(self.fetch(WAIT).await);
            sleep(10 * FAST).await;
        }
        longest
    }
}

#[tokio::test(start_paused = true)]
async fn a_fetch_waits_for_its_minimum_size_until_its_deadline() {
    let mut consumer = Consumer { min_bytes: 5 * RECORD_BYTES, ..Consumer::of(&[FAST]) };
    consumer.end.store(3, Ordering::Relaxed);
    assert!((WAIT..WAIT + 5 * FAST).contains(&consumer.fetch(WAIT).await));
    assert_eq!(consumer.offsets, [3]);
    consumer.end.store(100, Ordering::Relaxed);
    assert!(consumer.fetch(WAIT).await < GATHER);
    assert_eq!(consumer.offsets, [8]);
}

#[tokio::test(start_paused = true)]
async fn a_fetch_below_its_minimum_size_ends_when_its_memory_is_needed() {
    let mut consumer = Consumer { min_bytes: MIB, ..Consumer::of(&[FAST]) };
    consumer.end.store(1, Ordering::Relaxed);
    let share = consumer.share.clone();
    tokio::spawn(async move {
        sleep(10 * FAST).await;
        let _held = share.reserve(share.limit_bytes() / 2).await;
        share.reserve(share.limit_bytes()).await
    });
    assert!(consumer.fetch(WAIT).await < 3 * GATHER);
    assert_eq!(consumer.offsets, [1]);
}

#[tokio::test(start_paused = true)]
async fn a_hanging_shard_does_not_delay_the_others() {
    let mut consumer = Consumer::of(&[HANGS, FAST]);
    assert!(consumer.fetch(WAIT).await < 2 * GATHER);
    assert!(consumer.fetch(WAIT).await < 5 * FAST, "no later fetch waits for the same read");
    assert_eq!(consumer.offsets, [0, 2]);
}

#[tokio::test(start_paused = true)]
async fn a_fetch_of_only_a_hanging_shard_ends_at_its_deadline() {
    assert!((WAIT..WAIT + 5 * FAST).contains(&Consumer::of(&[HANGS]).fetch(WAIT).await));
}

#[tokio::test(start_paused = true)]
async fn a_shard_that_is_slower_than_the_wait_does_not_starve() {
    let mut consumer = Consumer::of(&[Duration::from_secs(2), FAST]);
    assert!(consumer.fetch_for(Duration::from_secs(11)).await < 2 * GATHER);
    assert_eq!(consumer.offsets[0], 5);
}

#[tokio::test(start_paused = true)]
async fn many_hanging_shards_leave_memory_for_a_fast_one() {
    let mut consumer = Consumer::of(&[vec![HANGS; 24], vec![FAST]].concat());
    assert!(consumer.fetch_for(Duration::from_secs(10)).await < WAIT + 5 * FAST);
    assert!(consumer.offsets[24] > 500, "{:?}", consumer.offsets);
}

#[tokio::test(start_paused = true)]
async fn small_answers_serve_all_shards_in_turn() {
    let mut consumer = Consumer::of(&[FAST; 20]);
    consumer.max_bytes = 2 * RECORD_BYTES;
    for _ in 0..100 {
        consumer.fetch(WAIT).await;
    }
    assert!(consumer.offsets.iter().all(|offset| *offset >= 5), "{:?}", consumer.offsets);
}

#[tokio::test(start_paused = true)]
async fn a_read_that_was_started_before_a_seek_is_not_used() {
    let mut consumer = Consumer::of(&[Duration::from_secs(1)]);
    consumer.fetch(WAIT).await;
    consumer.offsets[0] = 7;
    consumer.fetch_for(Duration::from_millis(1_200)).await;
    assert_eq!(consumer.offsets, [8]);
}

#[tokio::test(start_paused = true)]
async fn records_that_are_never_collected_yield_their_memory() {
    let mut consumer = Consumer::of(&[Duration::from_secs(1)]);
    consumer.fetch(WAIT).await;
    sleep(Duration::from_secs(5)).await;
    assert_eq!(consumer.share.used_bytes(), 2 * RECORD_BYTES);
    let all = consumer.share.reserve(consumer.share.limit_bytes());
    drop(tokio::time::timeout(WAIT, all).await.expect("the records are discarded"));
    consumer.fetch_for(Duration::from_millis(1_200)).await;
    assert_eq!(consumer.offsets, [1], "they are read again");
}

#[tokio::test(start_paused = true)]
async fn an_idle_consumer_holds_no_memory_and_gets_a_new_record_at_once() {
    let mut consumer = Consumer::of(&[FAST]);
    consumer.end.store(0, Ordering::Relaxed);
    consumer.fetch_for(10 * WAIT).await;
    assert!(consumer.calls.load(Ordering::Relaxed) <= 4 && consumer.share.used_bytes() == 0);
    consumer.end.store(1, Ordering::Relaxed);
    assert!(consumer.fetch(WAIT).await < 10 * FAST);
    consumer.end.store(2, Ordering::Relaxed);
    consumer.fetch(Duration::ZERO).await;
    assert_eq!(consumer.offsets, [2], "a fetch that does not wait returns what exists");
}

#[test]
fn unread_answers_shrink_the_next_ones_and_leave_room_for_another_tenant() {
    let share = Share::new(64 * MIB);
    let node = FetchMemory::new(&share);
    let slow = node.for_tenant("slow");
    let unread = Vec::from_iter((0..12).map(|_| slow.send(share.empty(), slow.sendable_bytes().min(8 * MIB))));
    assert_eq!(slow.readable_bytes(), ANSWER_BYTES_MIN);
    assert!(node.for_tenant("other").readable_bytes() > 6 * MIB);
    drop(unread);
    assert_eq!(slow.readable_bytes(), 16 * MIB);
}

#[test]
fn a_truncated_answer_continues_in_the_shard_that_has_the_omitted_records() {
    let value = vec![0; ANSWER_BYTES_MIN];
    let after = |bytes| {
        let mut writer = BatchWriter::default();
        for offset in 5..8 {
            writer.push(offset, KafkaRecord { time_ms: 0, key: None, value: Some(&value) }, std::iter::empty());
        }
        let mut one = Wanted::new(Cursor {
            key: (StreamId(1), 0),
            offset: 5,
            from: Bookmark::new(PartitionRoute::at(ShardId(0)), 5),
            max_bytes: 1,
        });
        one.take(
            Ok(Served {
                records: writer.finish(),
                records_end: Some(8),
                next: Bookmark::new(PartitionRoute::at(ShardId(1)), 8),
            }),
            false,
            1,
        );
        one.truncate(bytes);
        assert_eq!(one.cursor.offset, one.cursor.from.offset);
        (
            written_batches(one.records()).count(),
            one.cursor.offset,
            one.cursor.from.route.shard.0,
            one.cursor.from.served_in,
        )
    };
    assert_eq!([0, 1, 3 * ANSWER_BYTES_MIN].map(after), [(0, 5, 0, 0), (1, 6, 0, 1), (3, 8, 1, 1)]);
}
