//! A restored position never stands for output that the backup lacks. An application writes each result to `bills`, and
//! then saves every kind of position.

use serde_json::json;
use thalweg_backup::scheduled::Schedule;
use thalweg_backup::{Backup, Memory, Restore, create_scheduled, manifest, restore_with_jobs, tables};
use thalweg_client::ListShards;
use thalweg_client::queues::QueueSettings;
use thalweg_client::tables::Operation;

use super::*;
use crate::backup::{records, work};

fn name(name: &str) -> StreamName {
    name.parse().unwrap()
}

impl Site {
    /// The application has processed one of two records.
    async fn with_application(nodes: u64) -> Site {
        let site = Site::start(nodes).await;
        let client = &site.client;
        site.create_topic(1).await;
        site.write(0..2).await;
        let unreplicated = CreateStream { replication: Some(1), shard_count: Some(1), ..CreateStream::default() };
        client.streams().create(&name("bills"), unreplicated).await.unwrap();
        for stream in ["progress", "signups"] {
            site.cluster.create_stream(&name(stream), 1).await.unwrap();
        }
        let tag = [("holds-positions".to_owned(), "true".to_owned())];
        client.streams().tag(&name("progress"), tag.into(), Default::default()).await.unwrap();
        site.append("signups").await;
        site.append("signups").await;
        client.groups().create(&name("signups"), GROUP, GroupStart::TrimHorizon).await.unwrap();
        client
            .queues()
            .create("crm", &name("signups"), QueueSettings::default(), GroupStart::TrimHorizon)
            .await
            .unwrap();
        let table = json!({
            "TableName": "app", "BillingMode": "PAY_PER_REQUEST",
            "AttributeDefinitions": [{ "AttributeName": "leaseKey", "AttributeType": "S" }],
            "KeySchema": [{ "AttributeName": "leaseKey", "KeyType": "HASH" }],
        });
        client.tables().call_json(Operation::CreateTable, &table).await.unwrap();
        site.process(1).await;
        site
    }

    async fn append(&self, stream: &str) {
        self.client.append(&name(stream), vec![Record::new("key", "data")]).await.unwrap();
    }

    async fn count(&self, stream: &str) -> u64 {
        records(&self.client, &name(stream)).await.values().flatten().count() as u64
    }

    async fn process(&self, nth: u64) {
        self.append("bills").await;
        self.append("progress").await;
        self.commit([nth; 4]).await;
        work(&self.client, &name("signups"), 1).await;
        let queue = self.client.queue("crm");
        let received = queue.receive(1, Duration::from_secs(20)).await.unwrap().records.remove(0);
        queue.ack(vec![received.receipt]).await.unwrap();
        let lease = json!({ "TableName": "app", "Item": { "leaseKey": { "S": nth.to_string() } } });
        self.client.tables().call_json(Operation::PutItem, &lease).await.unwrap();
    }

    /// Deletes both records of a partition, as Kafka Streams does once it has processed them.
    async fn purge(&self) {
        let starts = vec![v1::StartOffset { partition: 0, offset: 2 }];
        let request = v1::DeleteRecordsRequest { shard: self.shards_of(0).await.pop(), starts };
        self.client.partitions(&orders(), PATIENCE).delete_records(request).await.unwrap();
    }

    /// Checks that the output and every position stand for so many records.
    async fn has_processed(&self, count: u64) {
        assert_eq!([self.count("bills").await, self.count("progress").await], [count; 2]);
        self.has_commits([count; 4]).await;
        let group = self.client.groups().describe(&name("signups"), GROUP).await.unwrap();
        assert_eq!(Lag::of(&group.shards).records, 2 - count);
        assert_eq!(self.client.queues().describe("crm").await.unwrap().counts.unwrap().visible, 2 - count);
        let leases = self.client.tables().call_json(Operation::Scan, &json!({ "TableName": "app" })).await.unwrap();
        assert_eq!(leases["Count"], count);
    }

    async fn restored(bucket: &Bucket, backup: &Backup) -> Site {
        let site = Site::start(1).await;
        let store = bucket.store();
        for stream in &backup.streams {
            let jobs = manifest::read_jobs(&store, stream).await.unwrap();
            let name = stream.name.clone();
            let restore =
                Restore { backup, stream, name, retention_hours: None, skip_damaged: false, now: SystemClock.now() };
            restore_with_jobs(&site.client, &store, restore, &jobs, &Progress::default()).await.unwrap();
        }
        tables::restore(&site.client, &store, &backup.tables[0], false).await.unwrap();
        site
    }

    async fn back_up(&self, bucket: &Bucket) -> Backup {
        let client = self.client.with_request_timeout(Duration::from_secs(20));
        thalweg_backup::create(&client, &bucket.store(), &[], SystemClock.now(), &Progress::default())
            .await
            .unwrap()
            .backup
    }
}

/// Makes a complete backup, and runs `meanwhile` just before it copies its first stream.
pub(super) async fn back_up_during(client: &Client, bucket: &Bucket, meanwhile: impl Future<Output = ()>) -> Backup {
    let store = bucket.gated_store();
    let progress = Progress::default();
    bucket.set(Gate::HoldsListings);
    let overtake = async {
        bucket.holds_listing().await;
        meanwhile.await;
        bucket.set(Gate::Open);
    };
    let (created, ()) =
        tokio::join!(thalweg_backup::create(client, &store, &[], SystemClock.now(), &progress), overtake);
    let backup = created.unwrap().backup;
    assert_eq!((backup.is_partial(), backup.position_warning()), (false, None));
    backup
}

#[tokio::test(flavor = "multi_thread")]
async fn work_that_is_done_during_a_backup_is_repeated_after_the_restore() {
    let (site, bucket) = tokio::join!(Site::with_application(1), Bucket::in_memory());
    let backup = back_up_during(&site.client, &bucket, site.process(2)).await;
    Site::restored(&bucket, &backup).await.has_processed(1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_has_the_output_of_records_that_the_application_deletes_meanwhile() {
    let (site, bucket) = tokio::join!(Site::with_application(1), Bucket::in_memory());
    let purge = async {
        site.process(2).await;
        site.purge().await;
    };
    let backup = back_up_during(&site.client, &bucket, purge).await;
    Site::restored(&bucket, &backup).await.has_processed(2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_has_the_output_of_records_that_are_trimmed_before_their_turn() {
    let (site, bucket) = tokio::join!(Site::with_application(1), Bucket::in_memory());
    let trim = async {
        site.process(2).await;
        site.client.streams().trim(&name("signups"), SystemClock.now()).await.unwrap();
        let is_trimmed = async || (site.count("signups").await == 0).then_some(());
        eventually("the input is trimmed", PATIENCE, is_trimmed).await.unwrap();
    };
    let backup = back_up_during(&site.client, &bucket, trim).await;
    let restored = Site::restored(&bucket, &backup).await;
    assert_eq!([restored.count("bills").await, restored.count("signups").await], [2, 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_starts_over_only_if_a_reader_has_processed_the_deleted_part_of_its_input() {
    let site = Site::with_application(1).await;
    let stored = async || Vec::from_iter(records(&site.client, &orders()).await.into_values().flatten());
    let save_lease = async |record: &thalweg_client::ConsumedRecord| {
        let item = json!({ "leaseKey": { "S": "1" }, "checkpoint": { "S": record.sequence_number.to_string() } });
        site.client.tables().call_json(Operation::PutItem, &json!({ "TableName": "app", "Item": item })).await.unwrap();
    };
    for (number, reader) in (2..).zip(["kafka", "kcl", "idle"]) {
        let bucket = Bucket::in_memory().await;
        site.write(number..number + 1).await;
        let input = stored().await;
        let kept = &input[input.len() - 4];
        save_lease(&input[0]).await;
        let bills = site.count("bills").await;
        let process_and_trim = async {
            site.append("bills").await;
            match reader {
                "kafka" => site.commit([2; 4]).await,
                "kcl" => save_lease(kept).await,
                _ => {}
            }
            site.client.streams().trim(&orders(), kept.arrived.minus_ms(1)).await.unwrap();
            let is_trimmed = async || (stored().await.len() == 4).then_some(());
            eventually("only the newest input is left", PATIENCE, is_trimmed).await.unwrap();
        };
        let backup = back_up_during(&site.client, &bucket, process_and_trim).await;
        assert_eq!(backup.stream(&name("bills")).unwrap().records, bills + u64::from(reader != "idle"), "{reader}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn records_may_be_tiered_beyond_the_fixed_end_before_their_turn() {
    let (site, bucket) = tokio::join!(Site::with_application(1), Bucket::in_memory());
    let cold = Bucket::in_memory().await;
    cold.give_to(&site.client, Duration::from_secs(86_400)).await;
    let streams = site.client.streams();
    let age = async {
        site.process(2).await;
        let patch = StreamPatch { keep_local_secs: Edit::Set(1), ..StreamPatch::default() };
        streams.update(&name("bills"), &patch).await.unwrap();
        let is_tiered =
            async || streams.size(&name("bills")).await.ok().filter(|it| it.bytes == 0 && it.tiered_bytes > 0);
        eventually("the output is tiered", PATIENCE, is_tiered).await.unwrap();
    };
    let backup = back_up_during(&site.client, &bucket, age).await;
    let restored = Site::restored(&bucket, &backup).await;
    assert_eq!(restored.count("bills").await, 2);
    restored.has_commits([1; 4]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn while_the_output_is_stale_a_schedule_keeps_its_positions_and_a_manual_backup_warns() {
    let (mut site, bucket) = tokio::join!(Site::with_application(3), Bucket::in_memory());
    let client = site.client.clone();
    let schedule = Schedule::new(client.backups().source(&orders()).await.unwrap().cluster_id, 1);
    let next_backup = async |stale: &[&str]| {
        let attempt = async || {
            let memory = Memory::of_command();
            let backup = create_scheduled(&client, &bucket.store(), &schedule, &[], &memory, SystemClock.now())
                .await
                .ok()?
                .backup;
            let found = Vec::from_iter(backup.stale_streams().map(|(name, _)| name.to_string()));
            (found == stale && backup.missing_tables != stale.is_empty()).then_some(backup)
        };
        eventually(&format!("only {stale:?} are stale"), PATIENCE, attempt).await.unwrap()
    };
    next_backup(&[]).await;
    site.process(2).await;
    let down = client.streams().list_shards(&name("bills"), ListShards::default()).await.unwrap()[0].replicas[0];
    site.cluster.node(down).kill().unwrap();
    next_backup(&["bills", "progress"]).await;
    let held = next_backup(&["bills", "progress"]).await;
    assert!(held.lists_everything() && held.lacks_output().is_none(), "{held:?}");
    let elsewhere = Bucket::in_memory().await;
    let (restored, manual) = tokio::join!(Site::restored(&bucket, &held), site.back_up(&elsewhere));
    restored.has_processed(1).await;
    assert!(manual.position_warning().unwrap().contains("group seek"));
    client.streams().trim(&orders(), SystemClock.now()).await.unwrap();
    let is_trimmed = async || (site.count("orders").await == 0).then_some(());
    eventually("the input is trimmed", PATIENCE, is_trimmed).await.unwrap();
    assert!(next_backup(&["bills", "progress"]).await.lacks_output().unwrap().why.contains("deleted"));

    site.cluster.node(down).restart().await.unwrap();
    Site::restored(&bucket, &next_backup(&[]).await).await.has_processed(2).await;
}

/// Opens a standby that cannot load the newest output. Also returns its warning about positions.
async fn partly_loaded_standby(purges_input: bool) -> (Site, String) {
    let (source, bucket) = tokio::join!(Site::with_application(1), Bucket::in_memory());
    source.back_up(&bucket).await;
    let (cluster, client) = site(1, &bucket).await;
    client.standby().follow(location(&bucket), None).await.unwrap();
    let has_loaded = async || client.standby().describe().await.ok()?.filter(|it| it.complete);
    eventually("the standby has loaded a backup", PATIENCE, has_loaded).await.unwrap();

    source.process(2).await;
    if purges_input {
        source.purge().await;
    }
    bucket.set(Gate::Closed);
    let backup = source.back_up(&bucket).await;
    let output = format!("{}/{}/", backup.cluster, backup.stream(&name("bills")).unwrap().stream_id.0);
    bucket.take(&bucket.names(&output).await.pop().unwrap()).await;
    bucket.set(Gate::Open);
    let opened = open(&client, false).await;
    assert!(opened.unread.contains("stream bills"));
    (Site { cluster, client }, opened.position_warning)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_that_cannot_load_the_output_opens_with_its_earlier_positions() {
    let (standby, warning) = partly_loaded_standby(false).await;
    standby.has_processed(1).await;
    assert_eq!(warning, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_warns_if_a_partly_loaded_backup_has_deleted_the_input_of_its_positions() {
    let (_standby, warning) = partly_loaded_standby(true).await;
    assert!(warning.contains("partly loaded") && warning.contains("group seek"), "{warning}");
}
