//! What scheduled backups cost at the storage: requests and bytes follow what has changed, not the number of shards.

use std::sync::Arc;
use std::time::Duration;

use thalweg_backup::location::Store;
use thalweg_backup::scheduled::{Ledger, Schedule};
use thalweg_backup::{Backup, Free, Memory, Progress, create_scheduled, manifest, verify};
use thalweg_client::deliveries::Place;
use thalweg_client::tiering::TieringStorage;
use thalweg_client::{Client, Edit, Record, StreamName, StreamPatch};
use thalweg_test_cluster::{ClusterOptions, TestCluster, eventually};
use thalweg_types::{Clock, SystemClock};
use tokio::time::Instant;

use crate::backup::restore;
use crate::backup_s3::{self, Bucket, COUNTED_KEY, Requests};

const PATIENCE: Duration = Duration::from_secs(180);
const LOCATION: &str = "s3://logs/site";

/// One node with the stream `orders`, and a schedule that the test carries out with an access key of its own.
struct Site {
    cluster: TestCluster,
    client: Client,
    bucket: Arc<Bucket>,
    endpoint: String,
    store: Store,
    schedule: Schedule,
}

fn orders() -> StreamName {
    "orders".parse().unwrap()
}

impl Site {
    async fn start(shards: u32) -> Site {
        let options = ClusterOptions::new(env!("CARGO_BIN_EXE_test-node")).nodes(1);
        let options = options.set("THALWEG_OUTGOING_HOSTS", "127.0.0.1").set("THALWEG_RETENTION_INTERVAL", "1s");
        let cluster = TestCluster::start(options).await.unwrap();
        let client = cluster.client().with_request_timeout(PATIENCE);
        cluster.create_stream(&orders(), shards).await.unwrap();
        let bucket = Bucket::with_full_pages();
        let endpoint = backup_s3::serve(&bucket).await;
        let store = backup_s3::store(&endpoint, LOCATION, COUNTED_KEY);
        let mut schedule = Schedule::new(client.backups().source(&orders()).await.unwrap().cluster_id, 30);
        schedule.writes_patches = true;
        Site { cluster, client, bucket, endpoint, store, schedule }
    }

    async fn write(&self, records: usize) {
        let records = (0..records).map(|number| Record::new(number.to_string(), "data")).collect();
        self.client.append(&orders(), records).await.unwrap();
    }

    async fn tier_all(&self) {
        let place = Place {
            name: "default".to_owned(),
            endpoint: self.endpoint.clone(),
            key_id: "key".to_owned(),
            ..Place::default()
        };
        self.client.deliveries().put_place(place, "secret").await.unwrap();
        let storage =
            TieringStorage { url: LOCATION.to_owned(), delete_after_seconds: 86_400, ..TieringStorage::default() };
        self.client.tiering().set(&storage).await.unwrap();
        self.keep_local(Edit::Set(1)).await;
        let is_tiered = async || {
            let size = self.client.streams().size(&orders()).await.ok()?;
            (size.unknown_shards == 0 && size.bytes == 0 && size.tiered_bytes > 0).then_some(())
        };
        eventually("all records are tiered", PATIENCE, is_tiered).await.unwrap();
        self.keep_local(Edit::Clear).await;
    }

    async fn keep_local(&self, keep_local_secs: Edit<u64>) {
        self.client
            .streams()
            .update(&orders(), &StreamPatch { keep_local_secs, ..StreamPatch::default() })
            .await
            .unwrap();
    }

    /// Returns the backup, its requests, and the bytes of the new objects that describe streams.
    async fn back_up(&self) -> (Backup, Requests, usize) {
        let described = || self.bucket.sizes("site/streams/").values().sum::<usize>();
        let before = described();
        self.bucket.take_requests();
        let (all, memory) = ([orders()], Memory::of_command());
        let created = create_scheduled(&self.client, &self.store, &self.schedule, &all, &memory, SystemClock.now());
        let created = created.await.unwrap();
        assert_eq!(created.outage, None);
        (created.backup, self.bucket.take_requests(), described() - before)
    }

    /// The records of a backup, which must be undamaged.
    async fn verified(&self, backup: &Backup) -> u64 {
        let verified = verify(&self.store, backup, &Progress::default()).await.unwrap();
        assert_eq!(verified.damage, []);
        verified.records
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_tiered_shards_cost_no_requests_and_no_bytes() {
    for shards in [16, 160] {
        let site = Site::start(shards).await;
        let records = 20 * shards as usize;
        site.write(records).await;
        site.tier_all().await;
        let (_, first, _) = site.back_up().await;
        let (_, idle, idle_bytes) = site.back_up().await;
        site.write(1).await;
        let (backup, busy, busy_bytes) = site.back_up().await;
        println!("{shards} shards: first {first:?}; idle {idle:?}; one new record {busy:?}, {busy_bytes} bytes");
        assert_eq!((idle, idle_bytes), (Requests { lists: 2, reads: 1, writes: 1, deletes: 0 }, 0));
        assert_eq!(busy, Requests { lists: 4, reads: 1, writes: 3, deletes: 0 });
        assert!(busy_bytes < 16 * 1024, "{busy_bytes}");
        assert_eq!(site.verified(&backup).await, records as u64 + 1);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn patches_of_a_large_stream_are_restored_and_deleted_with_their_bases() {
    let mut site = Site::start(64).await;
    let mut ledger = Ledger::new(site.schedule.cluster.clone());
    for round in 1..=12 {
        site.write(200).await;
        let (backup, ..) = site.back_up().await;
        ledger.tidy(&site.store, Duration::ZERO, SystemClock.now(), Instant::now() + PATIENCE).await.unwrap();
        thalweg_backup::delete(&site.store, &[], Free::Now, SystemClock.now()).await.unwrap();
        assert_eq!((backup.format, site.verified(&backup).await), (4, round * 200));
    }
    let backups = manifest::list(&site.store).await.unwrap().backups;
    assert!(site.bucket.sizes("site/streams/").len() <= 2 * backups.len());
    assert_eq!(site.verified(&backups[0]).await, 2_000);
    let copy = "copy".parse().unwrap();
    assert_eq!(restore(&site.client, &site.store, &backups[2], &copy).await.records, 2_400);

    // A cluster whose upgrade is not final writes what earlier versions read.
    site.schedule = Schedule::new(site.schedule.cluster.clone(), 30);
    assert_eq!(site.back_up().await.0.format, 2);
    drop(site.cluster);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_schedule_notices_marks_of_verify_deleted_backups_and_deleted_objects() {
    let mut site = Site::start(1).await;
    site.write(10).await;
    let (backup, ..) = site.back_up().await;
    let (object, bytes) = site.bucket.sizes("site/records/").pop_first().unwrap();

    site.bucket.tamper(&object, Some(vec![0; bytes].into()));
    assert_eq!(verify(&site.store, &backup, &Progress::default()).await.unwrap().damage.len(), 1);
    assert_eq!(site.verified(&site.back_up().await.0).await, 10, "the next backup writes a marked object again");

    let ids = Vec::from_iter(manifest::list(&site.store).await.unwrap().backups.into_iter().map(|backup| backup.id));
    thalweg_backup::delete(&site.store, &ids, Free::Now, SystemClock.now()).await.unwrap();
    assert_eq!(site.verified(&site.back_up().await.0).await, 10, "the next backup notices the deletion");

    // The storage is listed again after 120 intervals, which have passed at once for this one.
    site.schedule.every_secs = 0;
    site.bucket.tamper(&object, None);
    assert_eq!(site.verified(&site.back_up().await.0).await, 10);
}
