//! Cold reads against storage in memory that counts its requests and can be slow.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use object_store::memory::InMemory;
use object_store::path::Path;
use object_store::{
    CopyOptions, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta, ObjectStore, PutMultipartOptions,
    PutOptions, PutPayload, PutResult, Result,
};
use thalweg_backup::location::Store;
use thalweg_backup::tiered::{TierStore, TieredWriter};
use thalweg_catalog::{Catalog, Command, StorageAddress, TieringChange};
use thalweg_client::backup::StoredBatch;
use thalweg_types::{BatchBuilder, NodeId, Record, ShardId, StreamId};

use super::*;

const SHARD: ShardKey = (StreamId(1), ShardId(0));

#[derive(Debug, Default)]
struct Counted {
    objects: InMemory,
    listings: AtomicU64,
    names: Arc<AtomicU64>,
    gets: AtomicU64,
    delay_ms: AtomicU64,
    /// If not 0, the listing has this many objects, each with ten log indexes and ten milliseconds.
    made_up: AtomicU64,
}

impl std::fmt::Display for Counted {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("counted")
    }
}

fn made_up(number: u64) -> TieredObject {
    let (first, next) = (number * 10 + 1, number * 10 + 11);
    let arrived = UnixMillis(next - 1);
    TieredObject {
        next,
        first,
        arrived,
        epoch: 1,
        records_before: 0,
        records: 1,
        bytes_before: 0,
        bytes: 9,
        sha256: [0; 32],
    }
}

#[async_trait::async_trait]
impl ObjectStore for Counted {
    async fn put_opts(&self, name: &Path, payload: PutPayload, options: PutOptions) -> Result<PutResult> {
        self.objects.put_opts(name, payload, options).await
    }

    async fn put_multipart_opts(&self, name: &Path, options: PutMultipartOptions) -> Result<Box<dyn MultipartUpload>> {
        self.objects.put_multipart_opts(name, options).await
    }

    async fn get_opts(&self, name: &Path, options: GetOptions) -> Result<GetResult> {
        self.gets.fetch_add(1, Relaxed);
        sleep(Duration::from_millis(self.delay_ms.load(Relaxed))).await;
        self.objects.get_opts(name, options).await
    }

    fn delete_stream(&self, names: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        self.objects.delete_stream(names)
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        self.objects.list(prefix)
    }

    fn list_with_offset(&self, prefix: Option<&Path>, offset: &Path) -> BoxStream<'static, Result<ObjectMeta>> {
        self.listings.fetch_add(1, Relaxed);
        let (names, folder) = (self.names.clone(), prefix.cloned().unwrap_or_default());
        let listed = match self.made_up.load(Relaxed) {
            0 => self.objects.list_with_offset(prefix, offset),
            count => {
                let index: u64 = offset.filename().unwrap().parse().unwrap();
                let meta = move |number| {
                    let location = folder.clone().join(made_up(number).to_string());
                    Ok(ObjectMeta { location, last_modified: Default::default(), size: 9, e_tag: None, version: None })
                };
                futures::stream::iter((index.saturating_sub(2) / 10..count).map(meta)).boxed()
            }
        };
        listed.inspect_ok(move |_| _ = names.fetch_add(1, Relaxed)).boxed()
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.objects.list_with_delimiter(prefix).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        self.objects.copy_opts(from, to, options).await
    }
}

struct Bench {
    cold: Cold,
    counted: Arc<Counted>,
    objects: TierStore,
    memory: Share,
}

fn bench(memory_bytes: usize) -> Bench {
    let (mut catalog, now) = (Catalog::new(), UnixMillis(1));
    let (cluster_id, token_secret) = ("c".to_owned(), "s".to_owned());
    catalog.apply(&Command::FormCluster { cluster_id, token_secret, voters: vec![NodeId(1)], now }).unwrap();
    let storage = StorageAddress { url: "s3://lake".to_owned(), connection: None };
    let change = TieringChange::Store { storage, delete_after_secs: 1 };
    catalog.apply(&Command::ChangeTiering { change, now }).unwrap();
    let counted = Arc::<Counted>::default();
    let store = Store::simulated(counted.clone(), None);
    let (objects, memory) = (TierStore::new(store.clone(), "c"), Share::new(memory_bytes));
    let catalog = tokio::sync::watch::channel(Arc::new(catalog)).1;
    let storages = Storages { catalog, open: Arc::new(move |_| Ok(store.clone())) };
    Bench { cold: Cold::new(storages, memory.clone(), Arc::default()), counted, objects, memory }
}

/// Every even index has a batch, and two in a row arrive together.
fn facts(index: u64) -> BatchFacts {
    BatchFacts { index, arrived: UnixMillis(index / 4 * 10), record_count: 1 }
}

fn range(indexes: std::ops::Range<u64>) -> ColdRange {
    ColdRange { stream: SHARD.0, shard: SHARD.1, indexes, generation: 0 }
}

impl Bench {
    /// Writes the batches after the even index `before`, up to and including `last`.
    async fn put(&self, before: u64, last: u64, record_bytes: usize) -> (TieredObject, Vec<bytes::Bytes>) {
        self.put_batches(before, (before + 2..=last).step_by(2), record_bytes).await
    }

    async fn put_batches(
        &self,
        before: u64,
        indexes: impl Iterator<Item = u64>,
        record_bytes: usize,
    ) -> (TieredObject, Vec<bytes::Bytes>) {
        let mut writer = TieredWriter::after(facts(before));
        for BatchFacts { index, arrived, .. } in indexes.map(facts) {
            let mut builder = BatchBuilder::with_capacity(0);
            builder.push(&Record::new(index.to_string(), vec![7; record_bytes])).unwrap();
            writer.push(&StoredBatch { index, arrived, batch: builder.finish().unwrap().bytes().clone() }).unwrap();
        }
        let (object, content) = writer.finish();
        self.objects.put(SHARD, &object, content.clone()).await.unwrap();
        (object, content)
    }

    /// The indexes that a reader gets before the end or an error.
    async fn read_all(&self, mut indexes: std::ops::Range<u64>) -> (Vec<u64>, Option<String>) {
        let mut read = Vec::new();
        while !indexes.is_empty() {
            match self.cold.read(range(indexes.clone()), 256 * 1024).await {
                Ok(page) => {
                    read.extend(page.entries.iter().map(|entry| entry.facts.index));
                    indexes.start = page.next_index;
                }
                Err(error) => return (read, Some(error.to_string())),
            }
            assert!(self.memory.used_bytes() <= self.memory.limit_bytes());
        }
        (read, None)
    }
}

fn even(first: u64, last: u64) -> Vec<u64> {
    (first..=last).step_by(2).collect()
}

#[tokio::test(start_paused = true)]
async fn every_position_and_time_is_found_among_objects_that_overlap() {
    let bench = bench(64 << 20);
    for (before, last) in [(0, 10), (10, 14), (10, 30), (30, 32), (32, 60), (32, 90)] {
        bench.put(before, last, 150_000).await;
    }
    for from in 1..61 {
        assert_eq!(bench.read_all(from..61).await, (even(from.next_multiple_of(2), 60), None));
        for time in (0..=facts(60).arrived.0).step_by(5).map(UnixMillis) {
            let expected = even(from.next_multiple_of(2), 60).into_iter().rfind(|index| facts(*index).arrived < time);
            let found = bench.cold.last_before(range(from..61), time).await.unwrap();
            assert_eq!(found.map(|facts| facts.index), expected, "from {from}, before {time:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_missing_or_damaged_object_is_named_and_never_passed_over() {
    let bench = bench(64 << 20);
    bench.put(0, 10, 10).await;
    let (second, content) = bench.put(10, 20, 10).await;
    bench.put(20, 30, 10).await;
    let name = format!("s3://lake/{}", bench.objects.name(SHARD, &second));
    let mut flipped = content.concat();
    flipped[40] ^= 1;
    for (stored, told) in [
        (None, "tiered object s3://lake/tiered/c/records/1/0000000000/00000000000021-* is missing".to_owned()),
        (Some(content.concat()[..50].to_vec()), format!("tiered object {name} has 50 bytes instead of")),
        (Some(flipped), format!("tiered object {name} is damaged: the block at byte 8 fails its checksum")),
    ] {
        match stored {
            Some(stored) => bench.objects.put(SHARD, &second, vec![stored.into()]).await.unwrap(),
            None => bench.objects.delete(SHARD, &second).await.unwrap(),
        }
        sleep(Duration::from_secs(2)).await;
        let (read, error) = bench.read_all(1..31).await;
        assert!(read == even(2, 10) && error.as_ref().is_some_and(|error| error.contains(&told)), "{read:?} {error:?}");
        assert!(bench.cold.report.has_damage());
        assert!(bench.cold.last_before(range(1..31), facts(16).arrived).await.is_err(), "{told}");
        let beyond = bench.cold.last_before(range(1..31), facts(24).arrived).await;
        assert_eq!(beyond, Ok(Some(entry_facts(facts(22)))), "retention and trims can pass it");
    }
    bench.objects.put(SHARD, &second, content).await.unwrap();
    sleep(Duration::from_secs(2)).await;
    assert_eq!(bench.read_all(1..31).await, (even(2, 30), None));
    assert!(!bench.cold.report.has_damage(), "a copy has healed it");
}

#[tokio::test(start_paused = true)]
async fn storage_that_is_slower_than_a_call_gives_errors_and_then_the_records() {
    let bench = bench(64 << 20);
    bench.put(0, 10, 10).await;
    bench.counted.delay_ms.store(10_000, Relaxed);
    let began = Instant::now();
    let mut failures = 0;
    while let Err(error) = bench.cold.read(range(1..11), 1_000).await {
        assert!(matches!(error, ColdError::Unavailable(_)));
        failures += 1;
    }
    assert!(failures > 2 && began.elapsed() < Duration::from_secs(21), "{failures} in {:?}", began.elapsed());
    assert_eq!(bench.counted.gets.load(Relaxed), 2, "the table and the block, once each");
}

#[tokio::test(start_paused = true)]
async fn a_reader_does_not_wait_for_each_block_and_stays_within_the_memory() {
    for (memory_bytes, millis_max) in [(64 << 20, 1_500), (3 << 20, 5_000)] {
        let bench = bench(memory_bytes);
        bench.put(0, 200, 200_000).await;
        bench.put(200, 400, 200_000).await;
        bench.counted.delay_ms.store(100, Relaxed);
        let began = Instant::now();
        assert_eq!(bench.read_all(1..401).await, (even(2, 400), None));
        assert!(began.elapsed() <= Duration::from_millis(millis_max), "{:?}", began.elapsed());
        assert_eq!(bench.counted.gets.load(Relaxed), 2 * (1 + 17), "each table and block once");
        let _ = timeout(Duration::from_secs(60), bench.cold.forget_idle()).await;
        assert_eq!(bench.memory.used_bytes(), 0);
    }
}

/// A year at 1 MB/s has 560,000 objects.
#[tokio::test(start_paused = true)]
async fn ten_years_of_objects_cost_one_listing_for_an_index_and_few_for_a_time() {
    let (bench, count) = (bench(64 << 20), 5_600_000);
    bench.counted.made_up.store(count, Relaxed);
    let (objects, indexes) = (&bench.cold.objects, 1..count * 10 + 1);
    let cost = || (bench.counted.listings.swap(0, Relaxed), bench.counted.names.swap(0, Relaxed));
    assert_eq!(objects.containing(SHARD, &(41_000_005..indexes.end)).await, Ok(vec![made_up(4_100_000)]));
    assert_eq!(cost(), (1, 64));
    for number in [0, 77, 1_234_567, count - 1] {
        let found = objects.first_reaching(SHARD, &indexes, UnixMillis(number * 10 + 3)).await;
        assert_eq!(found, Ok(made_up(number)));
        let (listings, names) = cost();
        assert!(listings <= 19 && names <= 19 * 64, "{listings} listings");
    }
}

#[tokio::test]
async fn an_object_that_lacks_batches_does_not_hide_those_of_an_overlapping_object() {
    for (incomplete, max_bytes) in [(&[6_u64][..], 1), (&[6], 1 << 20), (&[2, 8, 12], 1), (&[4, 10], 1 << 20)] {
        let bench = bench(8 << 20);
        bench.put(0, 8, 10).await;
        bench.put(8, 12, 10).await;
        bench.put_batches(0, incomplete.iter().copied(), 10).await;
        let (mut next, mut read) = (1, Vec::new());
        while next < 13 {
            let page = bench.cold.read(range(next..13), max_bytes).await.unwrap();
            assert!(max_bytes > 1 || page.entries.len() == 1);
            read.extend(page.entries.iter().map(|entry| entry.facts.index));
            next = page.next_index;
        }
        assert_eq!(read, [2, 4, 6, 8, 10, 12], "next to an object with {incomplete:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_listing_from_before_a_cut_does_not_hide_the_object_of_that_cut() {
    let bench = bench(8 << 20);
    bench.put(0, 4, 10).await;
    bench.put_batches(0, [2, 12].into_iter(), 10).await;
    assert_eq!(bench.read_all(1..5).await, (even(2, 4), None));
    bench.put(4, 12, 10).await;
    assert_eq!(bench.read_all(5..13).await, (even(6, 12), None));
}

#[tokio::test(start_paused = true)]
async fn the_end_of_a_listing_does_not_separate_objects_that_overlap() {
    let bench = bench(64 << 20);
    for before in (0..126).step_by(2) {
        bench.put(before, before + 2, 10).await;
    }
    // This is the last name in the first listing.
    bench.put_batches(126, [132].into_iter(), 10).await;
    bench.put(126, 134, 10).await;
    assert_eq!(bench.read_all(1..135).await, (even(2, 134), None));
}
