//! A standby keeps the records that a rollback of its source has lost, also if no object of a backup reveals the rollback.

use thalweg_client::{Edit, StreamPatch};

use super::*;
use crate::rollback::snapshot;

/// Rolls the source back and writes other records. The standby must stop with those that the source had before, and
/// must receive the others as the remainder.
async fn check_rollback(site_a: &mut TestCluster, a: &Client, b: &Client, roll_back: impl AsyncFn(&mut TestCluster)) {
    caught_up(b).await;
    let before = all(a, &orders()).await;
    roll_back(site_a).await;
    // The rollback is not confirmed, so the old client keeps routing to shards that no longer exist.
    let a = &site_a.client().with_request_timeout(PATIENCE);
    write(a, &orders(), 100..120).await;
    eventually("the source takes over", PATIENCE, async || a.ownership().take_over().await.ok()).await.unwrap();
    has_problem(b, "rolled back").await;
    open(b, false).await;
    assert_eq!(all(b, &orders()).await, before);
    assert_eq!([remainder(a, b, &orders(), true).await, remainder(a, b, &orders(), true).await], [20, 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_keeps_the_shards_that_were_created_after_the_snapshot() {
    let bucket = Bucket::in_memory().await;
    let [(mut site_a, a), (_site_b, b)] = sites(1, 1, &bucket).await;
    caught_up(&b).await;
    let roll_back = snapshot(&mut site_a).await;
    a.streams().split(&orders(), ShardId(0), None).await.unwrap();
    write(&a, &orders(), 0..5).await;
    check_rollback(&mut site_a, &a, &b, roll_back).await;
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
    let roll_back = snapshot(&mut site_a).await;
    a.standby().delete_schedule().await.unwrap();
    write(&a, &orders(), 0..5).await;
    let is_tiered =
        async || a.streams().size(&orders()).await.ok().filter(|size| size.bytes == 0 && size.tiered_bytes > 0);
    eventually("all records are tiered", PATIENCE, is_tiered).await.unwrap();
    a.standby().set_schedule(location(&bucket), Some(SECOND), None).await.unwrap();
    check_rollback(&mut site_a, &a, &b, roll_back).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_remainder_begins_where_the_source_has_left_the_history_of_the_standby() {
    let bucket = Bucket::in_memory().await;
    let [(mut site_a, a), (_site_b, b)] = sites(1, 1, &bucket).await;
    let [lost, other] = ["lost", "other"].map(|name| name.parse::<StreamName>().unwrap());
    write(&a, &orders(), 0..3).await;
    let roll_back = snapshot(&mut site_a).await;
    let id = site_a.create_stream(&lost, 1).await.unwrap().id;
    write(&a, &lost, 0..10).await;
    write(&a, &orders(), 3..30).await;
    caught_up(&b).await;
    open(&b, false).await;

    roll_back(&mut site_a).await;
    let a = site_a.client().with_request_timeout(PATIENCE);
    assert_eq!(site_a.create_stream(&other, 1).await.unwrap().id, id);
    for numbers in [30..34, 34..38] {
        for stream in [&orders(), &other] {
            write(&a, stream, numbers.clone()).await;
            assert_eq!([remainder(&a, &b, stream, true).await, remainder(&a, &b, stream, true).await], [4, 0]);
        }
    }
    let number = |record: &ConsumedRecord| str::from_utf8(&record.data).unwrap().parse::<u32>().unwrap();
    assert_eq!(Vec::from_iter(all(&b, &orders()).await.iter().map(number)), Vec::from_iter(0..38));
    assert_eq!(by_key(&all(&b, &other).await), by_key(&all(&a, &other).await));
}
