//! A standby keeps the records that a rollback of its source has lost, also if no object of a backup reveals the rollback.

use std::path::{Path, PathBuf};

use thalweg_client::{Edit, StreamPatch};

use super::*;

async fn take_snapshot(site: &mut TestCluster) -> PathBuf {
    let snapshot = site.node(NodeId(1)).scratch_path("snapshot");
    site.node(NodeId(1)).stop().await.unwrap();
    site.node(NodeId(1)).copy_data_to(&snapshot).unwrap();
    site.restart_all().await.unwrap();
    snapshot
}

/// Rolls the source back and writes other records. The standby must stop with those that the source had before.
async fn check_rollback(site_a: &mut TestCluster, a: &Client, b: &Client, snapshot: &Path) {
    caught_up(b).await;
    let before = all(a, &orders()).await;
    site_a.node(NodeId(1)).stop().await.unwrap();
    site_a.node(NodeId(1)).restore_data_from(snapshot).unwrap();
    site_a.restart_all().await.unwrap();
    // The old client knows shards that the cluster no longer has.
    let a = &site_a.client().with_request_timeout(PATIENCE);
    write(a, &orders(), 100..120).await;
    eventually("the source takes over", PATIENCE, async || a.ownership().take_over().await.ok()).await.unwrap();
    has_problem(b, "rolled back").await;
    open(b, false).await;
    assert_eq!(all(b, &orders()).await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_keeps_the_shards_that_were_created_after_the_snapshot() {
    let bucket = Bucket::in_memory().await;
    let [(mut site_a, a), (_site_b, b)] = sites(1, 1, &bucket).await;
    let snapshot = take_snapshot(&mut site_a).await;
    a.streams().split(&orders(), ShardId(0), None).await.unwrap();
    write(&a, &orders(), 0..5).await;
    check_rollback(&mut site_a, &a, &b, &snapshot).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_notices_a_rollback_of_records_that_were_tiered_before_a_backup_copied_them() {
    let bucket = Bucket::in_memory().await;
    let [(mut site_a, a), (_site_b, b)] = sites(1, 1, &bucket).await;
    bucket.give_to(&a, Duration::from_secs(86_400)).await;
    a.streams()
        .update(&orders(), &StreamPatch { keep_local_secs: Edit::Set(1), ..StreamPatch::default() })
        .await
        .unwrap();
    let snapshot = take_snapshot(&mut site_a).await;
    a.standby().delete_schedule().await.unwrap();
    write(&a, &orders(), 0..5).await;
    let is_tiered =
        async || a.streams().size(&orders()).await.ok().filter(|size| size.bytes == 0 && size.tiered_bytes > 0);
    eventually("all records are tiered", PATIENCE, is_tiered).await.unwrap();
    a.standby().set_schedule(location(&bucket), Some(SECOND), None).await.unwrap();
    check_rollback(&mut site_a, &a, &b, &snapshot).await;
}
