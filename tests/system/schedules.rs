//! A schedule of SQL is not resumed while one of its streams is missing or is still being restored.

use std::time::Duration;

use serde_json::json;
use thalweg_client::StreamName;
use thalweg_schedules::{Schedule, ScheduleError, Schedules, Timing};
use thalweg_test_cluster::{ClusterOptions, TestCluster};
use thalweg_types::{Clock, SystemClock};

#[tokio::test(flavor = "multi_thread")]
async fn a_schedule_stays_paused_until_its_streams_are_open() {
    let cluster = TestCluster::start(ClusterOptions::new(env!("CARGO_BIN_EXE_test-node")).nodes(1)).await.unwrap();
    let client = cluster.client().with_request_timeout(Duration::from_secs(180));
    let [orders, totals] = ["orders", "totals"].map(|name| name.parse::<StreamName>().unwrap());
    let schedule = Schedule {
        name: "revenue".to_owned(),
        query: "SELECT count(*) FROM orders".to_owned(),
        into: totals.clone(),
        timing: Timing { every_ms: 60_000, over_ms: 60_000, by: None, delay_ms: 0 },
        tables: [(orders.clone(), json!({}))].into(),
        created: SystemClock.now(),
    };
    let schedules = Schedules::of(&client);
    schedules.create(schedule, SystemClock.now()).await.unwrap();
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
