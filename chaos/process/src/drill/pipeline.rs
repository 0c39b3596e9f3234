//! A pipeline of three stages, each with another kind of position. A stage saves its position after its output is
//! acknowledged, so the last stream must have no gap, whichever backup the pipeline continues from.
//!
//! ```text
//!   counter ──connector──► orders ──consumer group──► invoices ──queue──► books
//!               └─► source-offsets
//! ```
//! Outputs sort before their inputs, which is the worst order for a backup that copies stream by stream.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};
use thalweg_client::{Client, Record, StreamName};
use tokio::time::sleep;

use super::checks::Checks;
use super::journal::Journal;
use super::site::Site;

/// The commands that create the pipeline.
pub(super) const SETUP: [&str; 7] = [
    "stream create books",
    "stream create invoices",
    "stream create orders",
    "stream create source-offsets",
    "stream set source-offsets --tag holds-positions=true",
    "group create orders invoicing --from oldest",
    "queue create booking --stream invoices --visibility 10s --max-receives 0",
];
/// The queue of the last stage.
pub(super) const QUEUE: &str = "booking";
/// Pause of the connector between two numbers.
const WRITE_PAUSE: Duration = Duration::from_millis(200);
/// Pause before a stage starts again after a failure.
const RESTART_PAUSE: Duration = Duration::from_secs(1);

/// Runs all stages until it is dropped. The connector starts at the number `next`.
pub(super) async fn run(client: Client, next: u64, journal: Arc<Journal>) {
    tokio::join!(connect(&client, next), restart(|| invoice(&client), &journal), restart(|| book(&client), &journal));
}

/// The number after the connector's saved position.
pub(super) async fn next_number(checks: &Checks, site: &Site) -> anyhow::Result<u64> {
    let read = async || Ok(numbers(site, "source-offsets").await.map_err(|error| format!("{error:#}")));
    Ok(checks.wait(site, read).await?.last().map_or(0, |last| last + 1))
}

/// Waits until every number up to one that the connector has yet to write has passed all stages.
pub(super) async fn await_output(checks: &Checks, site: &Site) -> anyhow::Result<()> {
    let next = next_number(checks, site).await?;
    let arrived = async || {
        let booked = numbers(site, "books").await?;
        let missing = Vec::from_iter((0..=next).filter(|number| !booked.contains(number)));
        let symptom = |first| Err(format!("the pipeline has not processed {} numbers, such as {first}", missing.len()));
        Ok(missing.first().map_or(Ok(()), symptom))
    };
    checks.wait(site, arrived).await
}

async fn numbers(site: &Site, stream: &str) -> anyhow::Result<BTreeSet<u64>> {
    let read = site.attempt(&format!("tail {stream} --from oldest --no-follow -o raw"), "").await?;
    ensure!(read.succeeded, "`{stream}` cannot be read: {}", read.stderr);
    read.stdout.lines().map(|line| line.parse().with_context(|| format!("`{stream}` contains `{line}`"))).collect()
}

fn name(stream: &str) -> StreamName {
    stream.parse().expect("a valid name")
}

async fn restart<F: Future<Output = anyhow::Result<()>>>(stage: impl Fn() -> F, journal: &Journal) {
    loop {
        let ended = stage().await;
        journal.note(format_args!("a stage of the pipeline starts again: {ended:?}"));
        sleep(RESTART_PAUSE).await;
    }
}

/// Returns when the records are acknowledged.
async fn write(client: &Client, stream: &str, records: Vec<Record>) {
    while !records.is_empty() && client.append(&name(stream), records.clone()).await.is_err() {
        sleep(RESTART_PAUSE).await;
    }
}

async fn connect(client: &Client, next: u64) {
    for number in next..=u64::MAX {
        for stream in ["orders", "source-offsets"] {
            write(client, stream, vec![Record::new("key", number.to_string())]).await;
        }
        sleep(WRITE_PAUSE).await;
    }
}

async fn invoice(client: &Client) -> anyhow::Result<()> {
    let mut worker = client.consumer(&name("orders")).group("invoicing").start();
    while let Some(batch) = worker.next().await.transpose()? {
        let records = batch.records.iter().map(|record| Record::new("key", record.data.clone())).collect();
        write(client, "invoices", records).await;
        worker.done(&batch);
    }
    Ok(())
}

async fn book(client: &Client) -> anyhow::Result<()> {
    let queue = client.queue(QUEUE);
    loop {
        let received = queue.receive(100, Duration::from_secs(5)).await?.records;
        let records =
            received.iter().flat_map(|it| &it.records).map(|it| Record::new("key", it.data.clone())).collect();
        write(client, "books", records).await;
        let receipts = Vec::from_iter(received.into_iter().map(|it| it.receipt));
        if !receipts.is_empty() {
            queue.ack(receipts).await?;
        }
    }
}
