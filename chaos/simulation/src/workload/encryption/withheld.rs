//! A queue on a stream whose key no node has during the faults, while a worker keeps asking for records.
//!
//! In the queue under load, a lost response also uses up a receive, so a missing key could do the same unnoticed. Here no
//! receive can succeed, and a single one would make a dead letter.
//!
//! Holds: without the key no record is delivered, hidden or dead-lettered. With the key all records are delivered.

use std::collections::BTreeSet;
use std::time::Duration;

use thalweg_client::queues::QueueSettings;
use thalweg_client::{Client, CreateStream, GroupStart, Record, StreamName, StreamSettings};
use tokio::time::{sleep, timeout};

use super::RETRY;
use crate::key_files::{REREAD_MAX, WITHHELD_NAME};
use crate::workload::{LASTING_RETENTION_HOURS, REPLICATION, client, create, queue};
use crate::world::{Phase, World};

const QUEUE: &str = "waiting";
const RECORDS: usize = 5;
/// The shortest wait that a receive accepts.
const WAIT: Duration = Duration::from_secs(1);
/// Maximum time from the end of the faults until the queue is counted and has delivered its records.
const ENDS_WITHIN: Duration = Duration::from_secs(120);

/// Writes the records, removes their key, and creates the queue.
pub(super) async fn prepare(world: &World, client: &Client) {
    let name: StreamName = WITHHELD_NAME.parse().expect("a valid name");
    let settings = CreateStream {
        shard_count: Some(1),
        replication: Some(REPLICATION),
        retention_hours: Some(LASTING_RETENTION_HOURS),
        settings: StreamSettings { encryption_key: Some(WITHHELD_NAME.to_owned()), ..StreamSettings::default() },
        ..CreateStream::default()
    };
    create(world, client, &name, settings).await;
    let records: Vec<Record> = (0..RECORDS).map(|number| Record::new("k", number.to_string())).collect();
    while client.append(&name, records.clone()).await.is_err() {
        sleep(RETRY).await;
    }
    world.key_files.lock().is_withholding = true;
    sleep(REREAD_MAX + RETRY).await;
    let settings = QueueSettings { visibility_ms: Some(1_000), max_receives: Some(1) };
    while let Err(error) = client.queues().create(QUEUE, &name, settings, GroupStart::TrimHorizon).await {
        world.trace(format_args!("encryption: the queue is not created yet: {error}"));
        sleep(RETRY).await;
    }
}

/// Runs the worker until it has received all records.
pub(super) async fn run(world: &World) {
    let client = client(world, 802);
    while *world.phase.borrow() == Phase::Load {
        match client.queue(QUEUE).receive(RECORDS, WAIT).await.map(|received| received.records.len()) {
            Ok(count @ 1..) => world.violated("missing key", format!("{count} records are delivered without a key")),
            outcome => world.trace(format_args!("encryption: receive without the key: {outcome:?}")),
        }
        sleep(RETRY).await;
    }
    match timeout(ENDS_WITHIN, count_and_receive(world, &client)).await {
        Ok(()) => world.cover("encryption: queue has waited for its key"),
        Err(_) => {
            let described = client.queues().describe(QUEUE).await;
            world.violated("missing key", format!("not delivered within {ENDS_WITHIN:?}: {described:?}"));
        }
    }
}

async fn count_and_receive(world: &World, client: &Client) {
    let counts = queue::counts(world, client, QUEUE).await;
    if counts.in_flight + counts.visible_dead_letters + counts.in_flight_dead_letters > 0 {
        world.violated("missing key", format!("the queue has used up receives without the key: {counts:?}"));
    }
    world.key_files.lock().is_withholding = false;
    // From now on, a lost response makes dead letters.
    let queues = [client.queue(QUEUE), client.queue(QUEUE).dead_letters()];
    let mut delivered = BTreeSet::new();
    while delivered.len() < RECORDS {
        sleep(REREAD_MAX).await;
        for queue in &queues {
            let received = queue.receive(RECORDS, WAIT).await.map(|received| received.records).unwrap_or_default();
            delivered.extend(received.into_iter().flat_map(|received| received.records).map(|record| record.data));
        }
    }
}
