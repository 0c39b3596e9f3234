//! SQL schedules over streams that are missing or restored.

use std::time::Duration;

use serde_json::json;
use thalweg_client::StreamName;
use thalweg_schedules::{Begun, Cuts, Progress, Schedule, ScheduleError, Schedules, Timing};
use thalweg_test_cluster::{ClusterOptions, TestCluster};
use thalweg_types::{Clock, SystemClock};

fn revenue() -> Schedule {
    Schedule {
        name: "revenue".to_owned(),
        query: "SELECT count(*) FROM orders".to_owned(),
        into: "totals".parse().unwrap(),
        timing: Timing { every_ms: 60_000, over_ms: 60_000, by: None, delay_ms: 0 },
        tables: [("orders".parse().unwrap(), json!({}))].into(),
        created: SystemClock.now(),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_schedule_stays_paused_until_its_streams_are_open() {
    let cluster = TestCluster::start(ClusterOptions::new(env!("CARGO_BIN_EXE_test-node")).nodes(1)).await.unwrap();
    let client = cluster.client().with_request_timeout(Duration::from_secs(180));
    let [orders, totals] = ["orders", "totals"].map(|name| name.parse::<StreamName>().unwrap());
    let schedules = Schedules::of(&client);
    schedules.create(revenue(), SystemClock.now()).await.unwrap();
    schedules.set_paused("revenue", true).await.unwrap();
    let is_refused_for = async |missing: &StreamName| {
        let refused = schedules.set_paused("revenue", false).await.unwrap_err();
        assert!(matches!(&refused, ScheduleError::StreamMissing { stream, .. } if stream == missing), "{refused}");
        assert!(schedules.get("revenue").await.unwrap().is_paused);
    };
    is_refused_for(&orders).await;

    // A stream of a standby is loading in the same way.
    cluster.create_stream(&orders, 1).await.unwrap();
    let mut definition = client.backups().source(&orders).await.unwrap().definition;
    definition.name = totals.clone();
    client.backups().begin_restore(&definition, "backup").await.unwrap();
    is_refused_for(&totals).await;

    client.streams().delete(&totals).await.unwrap();
    cluster.create_stream(&totals, 1).await.unwrap();
    assert!(!schedules.set_paused("revenue", false).await.unwrap().is_paused);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_progress_of_1200_restored_shards_can_be_saved() {
    let cluster = TestCluster::start(ClusterOptions::new(env!("CARGO_BIN_EXE_test-node")).nodes(1)).await.unwrap();
    let schedules = Schedules::of(&cluster.client().with_request_timeout(Duration::from_secs(180)));
    let now = SystemClock.now();
    let stored = schedules.create(Schedule { query: "x".repeat(10_000), ..revenue() }, now).await.unwrap();
    let cuts = Cuts::from([(1, (0..1_200).map(|nth| (1_254_612_070 + nth, 1 << 40)).collect())]);
    let progress =
        Progress { starts: Some(cuts.clone()), begun: Some(Begun { at: now, ends: cuts }), ..Progress::new(now) };
    assert!(schedules.save(&stored, progress.clone()).await.unwrap().is_some());
    assert_eq!(schedules.get("revenue").await.unwrap().progress, progress);
}
