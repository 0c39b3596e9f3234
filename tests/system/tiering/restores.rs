//! The tiered records of a lost cluster are restored from the bucket alone.

use std::collections::BTreeMap;

use thalweg_backup::tiered::{TieredRestore, find_streams, restore_stream};
use thalweg_backup::{BackupError, Progress, Restore, RestoreOptions, Restored};
use thalweg_client::{Client, ConsumedRecord, Edit, Record, ShardId, StreamDefinition, UnixMillis};
use thalweg_test_cluster::eventually;
use thalweg_types::{Clock, SystemClock};

use super::deletion::{DELETE_AFTER, restart_ahead};
use super::lost::{abandon_reported, fetched, one_topic};
use super::retention::{YEAR, retain, with_old_records};
use super::storage::Bucket;
use super::{DAY, PATIENCE, SHARD, all_tiered, keep_local, one_node, orders, start, texts, tier};
use crate::backup::records;

async fn restore(client: &Client, bucket: &Bucket, skip_damaged: bool) -> Result<Restored, BackupError> {
    restore_with_retention(client, bucket, None, skip_damaged).await
}

async fn restore_with_retention(
    client: &Client,
    bucket: &Bucket,
    retention_hours: Option<u32>,
    skip_damaged: bool,
) -> Result<Restored, BackupError> {
    let store = bucket.store();
    let found = find_streams(&store).await?;
    let wanted =
        TieredRestore { stream: &found[0], name: orders(), retention_hours, skip_damaged, now: SystemClock.now() };
    restore_stream(client, &store, wanted, RestoreOptions::default(), &Progress::default()).await
}

async fn saved_definition_is(bucket: &Bucket, is_wanted: impl Fn(&StreamDefinition) -> bool) {
    let saved = async || find_streams(&bucket.store()).await.ok()?.pop()?.definition.ok().filter(&is_wanted);
    eventually("the bucket has the newest definition", PATIENCE, saved).await.unwrap();
}

fn assert_missing(restored: Result<Restored, BackupError>) {
    assert!(matches!(&restored, Err(BackupError::Damaged { what, .. }) if what.contains("missing")), "{restored:?}");
}

/// Without the shards that have no records.
async fn written(client: &Client) -> BTreeMap<ShardId, Vec<ConsumedRecord>> {
    records(client, &orders()).await.into_iter().filter(|(_, records)| !records.is_empty()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn records_keep_their_numbers_through_a_split_and_a_merge_and_the_old_folder_is_not_changed() {
    let bucket = Bucket::in_memory().await;
    let (mut cluster, client) = one_node(&bucket, DAY).await;
    let write = async || {
        client.append(&orders(), (0..20).map(|key| Record::new(key.to_string(), "x")).collect()).await.unwrap();
        all_tiered(&client).await;
    };
    write().await;
    let children = client.streams().split(&orders(), SHARD, None).await.unwrap();
    write().await;
    client.streams().merge(&orders(), children[0].id, children[1].id).await.unwrap();
    write().await;
    let original = written(&client).await;
    let folder = client.tiering().describe().await.unwrap().folder;
    cluster.kill_all().unwrap();
    let names = bucket.names(&folder).await;

    let (_cluster, client) = start(1).await;
    bucket.give_to(&client, DELETE_AFTER).await;
    assert_eq!(restore(&client, &bucket, false).await.unwrap().records, 60);
    all_tiered(&client).await;
    assert_eq!((original.len(), written(&client).await), (4, original));
    tier(&client, &["new"]).await;

    client.streams().delete(&orders()).await.unwrap();
    let own = client.tiering().describe().await.unwrap().folder;
    let is_empty = async || bucket.names(&format!("{own}/definitions/")).await.is_empty().then_some(());
    eventually("the restored stream has left nothing", PATIENCE, is_empty).await.unwrap();
    assert_eq!(bucket.names(&folder).await, names);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_keeps_its_offsets() {
    let bucket = Bucket::in_memory().await;
    let (mut cluster, client) = one_topic(&bucket).await;
    tier(&client, &["a", "b", "c"]).await;
    cluster.kill_all().unwrap();
    let (_cluster, client) = start(1).await;
    restore(&client, &bucket, false).await.unwrap();
    assert_eq!(fetched(&client, 1).await, (vec!["b".to_owned(), "c".to_owned()], 3));
}

#[tokio::test(flavor = "multi_thread")]
async fn trimmed_and_abandoned_records_stay_out_and_another_lost_object_stops_the_restore() {
    let bucket = Bucket::in_memory().await;
    let (mut cluster, client) = one_node(&bucket, 2 * DELETE_AFTER).await;
    for text in ["a", "b", "c", "d", "e", "f"] {
        tier(&client, &[text]).await;
    }
    let names = bucket.tiered().await;
    let first = records(&client, &orders()).await[&SHARD][0].arrived;
    bucket.take(&names[2]).await;
    abandon_reported(&client).await;
    client.streams().trim(&orders(), UnixMillis(first.0 + 1)).await.unwrap();
    keep_local(&client, Edit::Clear).await;
    saved_definition_is(&bucket, |definition| definition.settings.keep_local_secs.is_none()).await;
    cluster.kill_all().unwrap();

    bucket.take(&names[4]).await;
    let (_cluster, client) = start(1).await;
    assert_missing(restore(&client, &bucket, false).await);
    assert_eq!(restore(&client, &bucket, true).await.unwrap().damaged_records(), 1);
    assert_eq!(texts(&client).await, ["b", "d", "f"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_object_of_hidden_records_stops_the_restore_and_the_cluster_reports_it_as_unfinished() {
    let bucket = Bucket::in_memory().await;
    let (mut cluster, client) = with_old_records(&bucket, DAY).await;
    retain(&client, 24).await;
    saved_definition_is(&bucket, |definition| definition.retention_hours == 24).await;
    cluster.kill_all().unwrap();
    bucket.take(&bucket.tiered().await[0]).await;

    let (mut cluster, client) = start(1).await;
    restart_ahead(&mut cluster, 100).await;
    let is_reported = async |expected: bool| {
        let problems = client.cluster().describe().await.ok()?.problems();
        (problems.iter().any(|problem| problem.contains("1 restore may have stopped")) == expected).then_some(())
    };
    assert_missing(restore_with_retention(&client, &bucket, Some(YEAR), false).await);
    eventually("the restore is a problem", PATIENCE, async || is_reported(true).await).await.unwrap();
    assert_eq!(restore_with_retention(&client, &bucket, Some(YEAR), true).await.unwrap().damaged_records(), 1);
    eventually("the problem has ended", PATIENCE, async || is_reported(false).await).await.unwrap();
    assert_eq!(texts(&client).await, ["b", "c"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_loss_of_the_newest_object_is_reported_if_the_cluster_had_noticed_it() {
    let bucket = Bucket::in_memory().await;
    let (mut cluster, client) = one_node(&bucket, DELETE_AFTER).await;
    tier(&client, &["a"]).await;
    tier(&client, &["b"]).await;
    bucket.take(&bucket.tiered().await[1]).await;
    saved_definition_is(&bucket, |definition| !definition.lost_objects.is_empty()).await;
    cluster.kill_all().unwrap();

    let (_cluster, client) = start(1).await;
    assert_missing(restore(&client, &bucket, false).await);
    let restored = restore(&client, &bucket, true).await.unwrap();
    assert_eq!((restored.records, restored.damaged_records()), (2, 1));
    assert_eq!(texts(&client).await, ["a"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_grace_period_in_a_backup_does_not_shorten_the_retention_of_its_restore() {
    let bucket = Bucket::in_memory().await;
    let (_cluster, client) = one_node(&bucket, DAY).await;
    retain(&client, 48).await;
    retain(&client, 24).await;
    let (store, progress, now) = (bucket.store(), Progress::default(), SystemClock.now());
    let backup = &thalweg_backup::create(&client, &store, &[], now, &progress).await.unwrap().backup;
    for (hours, kept_hours) in [(36, 48), (YEAR, YEAR)] {
        let (stream, name) = (&backup.streams[0], format!("for-{hours}").parse().unwrap());
        let restore = Restore { backup, stream, name, retention_hours: Some(hours), skip_damaged: false, now };
        let name = thalweg_backup::restore(&client, &store, restore, &progress).await.unwrap().name;
        let restored = client.backups().source(&name).await.unwrap().definition;
        assert_eq!(restored.retention_grace.map_or(restored.retention_hours, |grace| grace.previous_hours), kept_hours);
    }
}
