//! Checks the arrival times of new records, and reads by time, through the Kinesis API.

use std::time::Duration;

use anyhow::{Context, ensure};
use serde_json::{Value, json};
use thalweg_client::ShardId;
use thalweg_types::SequenceNumber;

use super::kinesis::{Kinesis, field};

/// Maximum difference between an arrival time and the real time.
const TOLERANCE_SECS: f64 = 3.0;
/// The other probes write several records to each shard in this time.
const WRITING: Duration = Duration::from_secs(2);

/// Checks the records that a shard receives from now on.
pub(super) async fn check(kinesis: &Kinesis, shard: ShardId) -> anyhow::Result<()> {
    let earliest = now_secs() - TOLERANCE_SECS;
    let mut latest = kinesis.iterator(shard, json!({"ShardIteratorType": "LATEST"})).await?;
    tokio::time::sleep(WRITING).await;
    let written = kinesis.records(&mut latest).await?;
    let real = earliest..=now_secs() + TOLERANCE_SECS;
    let first_written = number(written.first().context("no record was written")?)?;

    let mut by_time =
        kinesis.iterator(shard, json!({"ShardIteratorType": "AT_TIMESTAMP", "Timestamp": earliest})).await?;
    let first_read = kinesis.records(&mut by_time).await?.first().map(number).transpose()?;
    ensure!(first_read.is_some_and(|read| read <= first_written), "AT_TIMESTAMP skips records that were written since");
    for record in &written {
        let arrived = record["ApproximateArrivalTimestamp"].as_f64().context("a record has no arrival time")?;
        ensure!(real.contains(&arrived), "an arrival time is wrong by {:+.0} s", arrived - now_secs());
    }
    Ok(())
}

fn number(record: &Value) -> anyhow::Result<SequenceNumber> {
    Ok(field(record, "SequenceNumber")?.parse()?)
}

fn now_secs() -> f64 {
    jiff::Timestamp::now().as_duration().as_secs_f64()
}
