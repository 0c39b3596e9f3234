//! Backups and standbys of a compacted topic have the last value of each key at its offset, or report that they do not.

mod upgrade;

use thalweg_backup::remainder::Remainder;
use thalweg_client::internal::PartitionReader;
use thalweg_client::{Attributes, Marks};
use thalweg_types::TopicBatch;
use thalweg_types::limits::RETENTION_HOURS_UNLIMITED;

use super::consistency::back_up_during;
use super::*;

/// The offset and the value of each key that is not deleted.
type Table = BTreeMap<u16, (u64, String)>;

/// A site with the compacted topic `orders`, and what has been written to it.
struct Source {
    site: Site,
    table: Table,
    ends: [u64; 4],
}

impl Site {
    async fn compacting(bucket: &Bucket) -> Site {
        let options = ClusterOptions::new(env!("CARGO_BIN_EXE_test-node")).nodes(1);
        let options = options.set("THALWEG_OUTGOING_HOSTS", "127.0.0.1").set("THALWEG_RETENTION_INTERVAL", "1s");
        let options = options.set("THALWEG_COMPACTION_WINDOW", "1s").set("THALWEG_COMPACTION_MIN_BYTES", "1");
        let cluster = TestCluster::start(options).await.unwrap();
        let client = cluster.client().with_request_timeout(PATIENCE);
        bucket.connect(&client).await;
        Site { cluster, client }
    }

    async fn following(bucket: &Bucket) -> Site {
        let standby = Site::compacting(bucket).await;
        standby.client.standby().follow(location(bucket), None).await.unwrap();
        let has_loaded = async || standby.client.standby().describe().await.ok()?.filter(|it| it.complete);
        eventually("the standby has loaded a backup", PATIENCE, has_loaded).await.unwrap();
        standby
    }

    /// The table that a consumer builds, and the number of records that it reads.
    async fn table(&self) -> (Table, usize) {
        let mut table = Table::new();
        let mut count = 0;
        for partition in ALL {
            let stream_name = orders().to_string();
            let request = v1::SeekPartitionRequest { stream_name, partition: partition.into(), at: None };
            let start = self.client.seek_partition(request).await.unwrap();
            let mut reader = PartitionReader::following(&self.client, &orders(), partition, &start).unwrap();
            loop {
                let page = reader.next(1 << 20, Duration::ZERO).await.unwrap();
                for (batch, arrived) in &page.batches {
                    let batch = TopicBatch::parse(batch.clone(), *arrived).unwrap();
                    for found in
                        batch.records().filter(|it| it.partition == partition && page.offsets.contains(&it.offset))
                    {
                        let key: u16 = found.record.partition_key.parse().unwrap();
                        match found.record.attributes.marks().is_tombstone {
                            true => table.remove(&key),
                            false => table
                                .insert(key, (found.offset, String::from_utf8_lossy(found.record.data).into_owned())),
                        };
                        count += 1;
                    }
                }
                if page.is_at_end {
                    break;
                }
            }
        }
        (table, count)
    }
}

impl Source {
    /// The keys 0 to 19 have values. Tombstones stay for `tombstone_ms`.
    async fn start(bucket: &Bucket, tombstone_ms: &str) -> Source {
        let site = Site::compacting(bucket).await;
        let mut settings = StreamSettings { partitions: Some(PARTITIONS), ..StreamSettings::default() };
        let values =
            [("cleanup.policy", "compact"), ("max.compaction.lag.ms", "1000"), ("delete.retention.ms", tombstone_ms)];
        settings.kafka.values.extend(values.map(|(name, value)| (name.to_owned(), value.to_owned())));
        let retention_hours = Some(RETENTION_HOURS_UNLIMITED);
        let topic = CreateStream { shard_count: Some(1), retention_hours, settings, ..CreateStream::default() };
        site.client.streams().create(&orders(), topic).await.unwrap();
        let mut source = Source { site, table: Table::new(), ends: [0; 4] };
        source.set(0..20, Some("first")).await;
        source
    }

    /// Writes a value, or a tombstone, for each key.
    async fn set(&mut self, keys: Range<u16>, value: Option<&str>) {
        let attributes = Attributes::new(Marks { is_tombstone: value.is_none(), ..Marks::default() }, []).unwrap();
        let mut records = Vec::new();
        for key in keys {
            let explicit_hash_key = Some(PARTITIONS.range(key % 4).start());
            let record = Record::new(key.to_string(), value.unwrap_or_default().to_owned());
            records.push((Record { explicit_hash_key, ..record }, attributes.clone()));
            let end = &mut self.ends[usize::from(key % 4)];
            match value {
                Some(value) => self.table.insert(key, (*end, value.to_owned())),
                None => self.table.remove(&key),
            };
            *end += 1;
        }
        self.site.client.append_with(&orders(), records).await.unwrap();
    }

    /// Overwrites a key in each partition, and waits until only the live keys and so many tombstones are left.
    async fn compact(&mut self, value: &str, tombstones: usize) {
        self.set(0..4, Some(value)).await;
        let expected = (self.table.clone(), self.table.len() + tombstones);
        let is_compacted = async || (self.site.table().await == expected).then_some(());
        eventually("the topic is compacted", PATIENCE, is_compacted).await.unwrap();
    }

    /// Splits the first shard, and waits until its children have replaced it.
    async fn replace_shard(&self) {
        self.site.split(0).await;
        let is_gone = async || (self.site.shards_of(0).await.len() == 1).then_some(());
        eventually("the parent is deleted", PATIENCE, is_gone).await.unwrap();
    }

    async fn back_up(&self, bucket: &Bucket) {
        let progress = Progress::default();
        thalweg_backup::create(&self.site.client, &bucket.store(), &[], SystemClock.now(), &progress).await.unwrap();
    }
}

/// Runs `meanwhile` after a backup has found the ends of the shards, and before it reads their records.
async fn check_overtaken_backup(has_base: bool, meanwhile: impl AsyncFnOnce(&mut Source)) {
    let bucket = Bucket::in_memory().await;
    let (mut source, restored) = tokio::join!(Source::start(&bucket, "0"), Site::compacting(&bucket));
    if has_base {
        source.compact("second", 0).await;
    }
    let client = source.site.client.clone();
    let backup = back_up_during(&client, &bucket, meanwhile(&mut source)).await;
    let store = bucket.store();
    let verified = thalweg_backup::verify(&store, &backup, &Progress::default()).await.unwrap();
    assert!(!backup.is_partial() && verified.damage.is_empty(), "{verified:?}");
    assert_eq!([verified.records, backup.streams[0].records], [source.table.len() as u64; 2]);
    restore(&restored.client, &store, &backup, &orders()).await;
    assert_eq!(restored.table().await.0, source.table);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_that_a_round_overtakes_contains_the_new_base() {
    for has_base in [false, true] {
        check_overtaken_backup(has_base, async |source: &mut Source| source.compact("third", 0).await).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_that_a_round_overtakes_contains_the_output_of_the_newer_values() {
    let bucket = Bucket::in_memory().await;
    let mut source = Source::start(&bucket, "0").await;
    let client = source.site.client.clone();
    let outputs @ [unchanged, split, new] = &["bills", "mails", "new"].map(|name| name.parse::<StreamName>().unwrap());
    for stream in [unchanged, split] {
        source.site.cluster.create_stream(stream, 1).await.unwrap();
    }
    let work = async {
        client.streams().split(split, ShardId(0), None).await.unwrap();
        source.site.cluster.create_stream(new, 1).await.unwrap();
        for stream in outputs {
            client.append(stream, vec![Record::new("key", "output")]).await.unwrap();
        }
        source.compact("position", 0).await;
    };
    let backup = back_up_during(&client, &bucket, work).await;
    assert_eq!(outputs.each_ref().map(|name| backup.stream(name).map(|it| it.records)), [Some(1); 3]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_whose_shard_is_deleted_meanwhile_contains_the_children() {
    check_overtaken_backup(false, async |source: &mut Source| source.replace_shard().await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_that_has_missed_tombstones_opens_only_with_the_next_base_or_by_force() {
    let bucket = Bucket::in_memory().await;
    let mut source = Source::start(&bucket, "0").await;
    source.compact("second", 0).await;
    source.back_up(&bucket).await;
    let before = source.table.clone();
    let (patient, forced) = tokio::join!(Site::following(&bucket), Site::following(&bucket));

    bucket.set(Gate::Closed);
    source.set(10..15, None).await;
    source.compact("third", 0).await;
    source.back_up(&bucket).await;
    let name = bucket.names(".records").await.pop().unwrap();
    let object = bucket.take(&name).await;
    bucket.set(Gate::Open);
    for site in [&patient, &forced] {
        let calls = site.client.standby();
        let fails_with = async |text: &str| {
            let fails = async || calls.describe().await.ok()??.failure.filter(|it| it.text.contains(text));
            eventually(text, PATIENCE, fails).await.unwrap()
        };
        fails_with(".records").await;
        calls.begin_open(false).await.unwrap();
        assert_eq!(fails_with("deleted keys may remain: orders").await.cause, "incomplete");
    }

    let opened = open(&forced.client, true).await;
    assert!(!opened.complete && opened.unread.contains("deleted keys may remain: orders"), "{opened:?}");
    assert_eq!(forced.table().await.0, before);
    bucket.put(&name, object).await;
    assert!(open(&patient.client, false).await.complete);
    assert_eq!(patient.table().await.0, source.table);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_follows_rounds_and_deleted_parents_and_finds_its_remainder_in_a_base() {
    let bucket = Bucket::in_memory().await;
    let mut source = Source::start(&bucket, "86400000").await;
    let client = source.site.client.clone();
    client.standby().set_schedule(location(&bucket), Some(Duration::from_secs(1)), None).await.unwrap();
    let standby = Site::following(&bucket).await;
    // The new schedule compares its first backup with the last one, which has the deleted parent.
    client.standby().delete_schedule().await.unwrap();
    source.replace_shard().await;
    client.standby().set_schedule(location(&bucket), Some(Duration::from_secs(1)), None).await.unwrap();
    source.compact("second", 0).await;
    caught_up(&standby.client).await;
    open(&standby.client, false).await;
    assert_eq!(standby.table().await, (source.table.clone(), 20));

    source.set(10..12, None).await;
    source.compact("third", 2).await;
    let name = orders();
    for (may_overwrite, records) in [(false, 6), (true, 0)] {
        let known = standby.client.standby().source_streams().await.unwrap();
        let remainder = Remainder::of(&client, &standby.client, &name, &known).await.unwrap();
        assert_eq!(remainder.may_overwrite().await.unwrap(), may_overwrite);
        let put = remainder.put(&Progress::default()).await.unwrap();
        assert_eq!(put.iter().map(|shard| shard.records).sum::<u64>(), records);
    }
    let values = |table: Table| Vec::from_iter(table.into_iter().map(|(key, (_, value))| (key, value)));
    assert_eq!(values(standby.table().await.0), values(source.table));
}
