//! The tiered records of a lost cluster are restored from the bucket alone.

use std::collections::BTreeMap;

use thalweg_backup::tiered::{TieredRestore, find_streams, restore_stream};
use thalweg_backup::{BackupError, Progress, RestoreOptions, Restored};
use thalweg_client::{Client, ConsumedRecord, Edit, Record, ShardId, UnixMillis};
use thalweg_test_cluster::eventually;
use thalweg_types::{Clock, SystemClock};

use super::deletion::DELETE_AFTER;
use super::lost::{abandon_reported, fetched, one_topic};
use super::storage::Bucket;
use super::{DAY, PATIENCE, SHARD, all_tiered, keep_local, one_node, orders, start, texts, tier};
use crate::backup::records;

async fn restore(client: &Client, bucket: &Bucket, skip_damaged: bool) -> Result<Restored, BackupError> {
    let store = bucket.store();
    let found = find_streams(&store).await?;
    let wanted = TieredRestore {
        stream: &found[0],
        name: orders(),
        retention_hours: None,
        skip_damaged,
        now: SystemClock.now(),
    };
    restore_stream(client, &store, wanted, RestoreOptions::default(), &Progress::default()).await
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
    let is_saved = async || {
        let definition = find_streams(&bucket.store()).await.ok()?.pop()?.definition.ok()?;
        definition.settings.keep_local_secs.is_none().then_some(())
    };
    eventually("the bucket has the newest definition", PATIENCE, is_saved).await.unwrap();
    cluster.kill_all().unwrap();

    bucket.take(&names[4]).await;
    let (_cluster, client) = start(1).await;
    let refused = restore(&client, &bucket, false).await.unwrap_err();
    assert!(matches!(&refused, BackupError::Damaged { what, .. } if what.contains("missing")), "{refused}");
    assert_eq!(restore(&client, &bucket, true).await.unwrap().damaged_records(), 1);
    assert_eq!(texts(&client).await, ["b", "d", "f"]);
}
