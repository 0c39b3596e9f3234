//! Backups that a cluster makes by itself: the bucket stays small, failures are loud, and a copy makes none.

use thalweg_backup::manifest;
use thalweg_client::Options;
use thalweg_client::deliveries::Place;
use thalweg_test_cluster::TestNode;

use super::*;

pub(super) async fn next_backup(client: &Client) {
    let now = SystemClock.now();
    let made =
        async || client.standby().schedule().await.ok()?.filter(|it| it.last_backup_ms > now.0 && it.failure.is_none());
    eventually("a new backup is made", PATIENCE, made).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn small_objects_are_merged_and_deleted_and_a_backup_by_hand_stays_whole() {
    let bucket = Bucket::in_memory().await;
    let ((site_a, a), store) = (site(1, &bucket).await, bucket.store());
    site_a.create_stream(&orders(), 1).await.unwrap();
    a.standby().set_schedule(location(&bucket), Some(SECOND), Some(SECOND)).await.unwrap();
    let load = Load::start(&a, &orders(), LoadOptions { records_per_tick: 1, ..LoadOptions::default() });
    load.wait_acked(10).await.unwrap();
    next_backup(&a).await;
    let by_hand =
        thalweg_backup::create(&a, &store, &[], SystemClock.now(), &Progress::default()).await.unwrap().backup;
    for _ in 0..2 {
        next_backup(&a).await;
    }
    // The objects of a closed shard are merged at once.
    a.streams().split(&orders(), ShardId(0), None).await.unwrap();
    load.stop().await.unwrap();
    next_backup(&a).await;
    let is_small = async || {
        let of_parent = bucket.names("/0000000000/").await.into_iter().filter(|name| name.ends_with(".recent")).count();
        (of_parent == 1 && bucket.names("/streams/").await.len() == 2 && bucket.names("/backups/").await.len() <= 5)
            .then_some(())
    };
    eventually("only what the last backups need is left", PATIENCE, is_small).await.unwrap();

    a.standby().delete_schedule().await.unwrap();
    let backups = manifest::list(&store).await.unwrap().backups;
    assert_eq!(backups[0], by_hand);
    for backup in [&backups[0], backups.last().unwrap()] {
        assert_eq!(thalweg_backup::verify(&store, backup, &Progress::default()).await.unwrap().damage, []);
    }
    assert_eq!(backups.last().unwrap().streams[0].records, all(&a, &orders()).await.len() as u64);
}

#[tokio::test(flavor = "multi_thread")]
async fn backups_that_fail_are_a_problem_and_a_copy_of_the_cluster_makes_none() {
    let bucket = Bucket::in_memory().await;
    let (mut site_a, a) = site(1, &bucket).await;
    a.standby().set_schedule(location(&bucket), Some(SECOND), Some(SECOND)).await.unwrap();
    next_backup(&a).await;
    assert!(a.deliveries().delete_place("default").await.unwrap_err().to_string().contains("scheduled backups"));
    let wrong = Place {
        name: "default".to_owned(),
        endpoint: bucket.endpoint(),
        key_id: "wrong".to_owned(),
        ..Place::default()
    };
    a.deliveries().put_place(wrong, "secret").await.unwrap();
    has_problem(&a, "rejects the changed settings of its connection").await;
    next_backup(&a).await;
    // The previous credentials are only in memory.
    site_a.kill_all().unwrap();
    site_a.restart_all().await.unwrap();
    has_problem(&a, "the permissions of its connection").await;
    bucket.connect(&a).await;
    next_backup(&a).await;
    assert!(site_a.node(NodeId(1)).metrics().await.unwrap().contains("\nthalweg_backup_age_seconds"));

    site_a.kill_all().unwrap();
    let (mut copies, before) = (site_a.copies().unwrap(), bucket.names("/backups/").await);
    copies[0].restart().await.unwrap();
    let copy = Client::connect(Options::new(copies.iter().map(TestNode::public_address))).unwrap();
    has_problem(&copy, "no scheduled backups are made").await;
    let is_late = async || copy.standby().schedule().await.ok()?.filter(|schedule| schedule.age_ms > 3_000);
    eventually("several backups would have been due", PATIENCE, is_late).await.unwrap();
    assert_eq!(bucket.names("/backups/").await, before);
    assert!(copy.cluster().confirm_move().await.unwrap());
    next_backup(&copy).await;
}
