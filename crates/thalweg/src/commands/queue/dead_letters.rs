//! Lists, restores and drops the dead letters of a queue. A command for all of them receives them, which hides them for a
//! moment.
//!
//! Holds: a command handles at most as many as there were when it began, although restored ones may fail again at once.

use std::time::Duration;

use clap::Args;
use serde_json::json;
use thalweg_cli::confirm;
use thalweg_client::queue::{FailedReceipt, RECORDS_MAX, ReceiptFailure, ReceivedRecord};
use thalweg_client::{CallError, Queue, QueueRecord, SequenceNumber};
use thalweg_types::visible;

use super::NameArgs;
use crate::commands::tail::object;
use crate::connection::Connection;
use crate::exit::{Exit, Failure};
use crate::human;
use crate::output::{Listing, print_facts, tell};

/// How long dead letters stay hidden if the command is interrupted.
const HIDDEN: Duration = Duration::from_secs(30);
/// If no dead letter comes in this time, another receiver has the rest.
const WAIT: Duration = Duration::from_secs(3);

/// Arguments of `thalweg queue dead-letters`.
#[derive(Args, Debug)]
pub(crate) struct ListArgs {
    #[command(flatten)]
    queue: NameArgs,
    /// Maximum number of dead letters to list; `-o json` shows their data
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..=10_000))]
    limit: u64,
}

/// Names dead letters of a queue.
#[derive(Args, Debug)]
pub(crate) struct ChosenArgs {
    #[command(flatten)]
    queue: NameArgs,
    /// Only these dead letters, as listed by `thalweg queue dead-letters` [default: all]
    #[arg(value_name = "SEQUENCE_NUMBER")]
    numbers: Vec<SequenceNumber>,
}

/// Arguments of `thalweg queue drop-dead-letters`.
#[derive(Args, Debug)]
pub(crate) struct DropArgs {
    #[command(flatten)]
    chosen: ChosenArgs,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
}

/// The dead letters that a command has not received yet.
struct Letters {
    cluster: Connection,
    name: String,
    queue: Queue,
    left: u64,
}

impl Letters {
    async fn open(NameArgs { name, connect, .. }: &NameArgs) -> anyhow::Result<Letters> {
        let (cluster, doing) = (connect.open()?, format!("counting the dead letters of `{name}`"));
        let described = cluster.wait(doing, cluster.client().queues().describe(name)).await?;
        let counts = described.counts.unwrap_or_default();
        if !described.unknown_shards.is_empty() {
            tell(&format!(
                "{} shards are not responding; their dead letters are skipped",
                described.unknown_shards.len()
            ));
        }
        if counts.in_flight_dead_letters > 0 {
            tell(&format!(
                "skipping {} dead letters that another receiver is processing",
                counts.in_flight_dead_letters
            ));
        }
        let queue = cluster.client().queue(name).dead_letters().visibility(HIDDEN);
        Ok(Letters { cluster, name: name.clone(), queue, left: counts.visible_dead_letters })
    }

    async fn next(&mut self) -> anyhow::Result<Option<Vec<ReceivedRecord>>> {
        if self.left == 0 {
            return Ok(None);
        }
        let receiving = self.queue.receive(self.left.min(RECORDS_MAX as u64) as usize, WAIT);
        let records = self.cluster.wait("receiving dead letters", receiving).await?.records;
        self.left -= records.len() as u64;
        if records.is_empty() {
            self.check_none_is_left().await?;
        }
        Ok(Some(records).filter(|records| !records.is_empty()))
    }

    /// A receive is empty too if the records of the dead letters cannot be read.
    async fn check_none_is_left(&self) -> anyhow::Result<()> {
        let queues = self.cluster.client().queues();
        let described = self.cluster.wait("counting the dead letters again", queues.describe(&self.name)).await?;
        if described.unknown_shards.is_empty() && described.counts.unwrap_or_default().visible_dead_letters == 0 {
            return Ok(());
        }
        let text = format!(
            "{} dead letters cannot be read now, because their shard or the tiered storage is not responding; \
             `thalweg status` shows the cause",
            self.left
        );
        Err(Failure::new(Exit::Unavailable, text).into())
    }
}

fn receipts(records: &[ReceivedRecord]) -> Vec<String> {
    records.iter().map(|record| record.receipt.clone()).collect()
}

pub(super) async fn list(ListArgs { queue: args, limit }: ListArgs) -> anyhow::Result<()> {
    let (mut letters, mut all) = (Letters::open(&args).await?, Vec::new());
    if letters.left > limit {
        tell(&format!("there are {} dead letters: raise --limit to see more than {limit}", letters.left));
        letters.left = limit;
    }
    while let Some(records) = letters.next().await? {
        all.extend(records);
    }
    for records in all.chunks(RECORDS_MAX) {
        letters.queue.extend(receipts(records), Duration::ZERO).await?;
    }
    let mut lines = Vec::new();
    for received in &all {
        lines.extend(QueueRecord::all_of(received)?.into_iter().map(|line| (line.record, received)));
    }
    lines.sort_by_key(|(record, _)| (record.arrived, record.sequence_number));
    let mut listing = Listing::new(&["ARRIVED", "KEY", "REASON", "SEQUENCE NUMBER"]);
    for (record, received) in lines {
        let reason = if received.reason.is_empty() { "-" } else { &received.reason };
        let cells = [human::instant(record.arrived), visible(&record.partition_key).to_string()];
        let mut object = object(&record);
        object["reason"] = Some(&*received.reason).filter(|reason| !reason.is_empty()).into();
        listing.push(
            cells.into_iter().chain([visible(reason).to_string(), record.sequence_number.to_string()]).collect(),
            object,
        );
    }
    Ok(listing.print(args.output.format())?)
}

/// What becomes of dead letters.
#[derive(Clone, Copy)]
enum Fate {
    Restored,
    Dropped,
}

impl Fate {
    fn word(self) -> &'static str {
        match self {
            Fate::Restored => "restored",
            Fate::Dropped => "dropped",
        }
    }

    async fn apply(self, letters: &Queue, receipts: Vec<String>) -> Result<Vec<FailedReceipt>, CallError> {
        match self {
            Fate::Restored => letters.restore(receipts).await,
            Fate::Dropped => letters.ack(receipts).await,
        }
    }
}

pub(super) async fn restore(args: ChosenArgs) -> anyhow::Result<()> {
    settle(args, Fate::Restored).await
}

pub(super) async fn discard(DropArgs { chosen, yes }: DropArgs) -> anyhow::Result<()> {
    let what = if chosen.numbers.is_empty() { "drop the dead letters of" } else { "drop these dead letters of" };
    confirm::by_typing(what, &chosen.queue.name, "they will be marked as processed, and cannot be restored", yes)?;
    settle(chosen, Fate::Dropped).await
}

async fn settle(ChosenArgs { queue: args, mut numbers }: ChosenArgs, fate: Fate) -> anyhow::Result<()> {
    if numbers.is_empty() {
        return settle_all(&args, fate).await;
    }
    numbers.sort();
    numbers.dedup();
    let cluster = args.connect.open()?;
    let letters = cluster.client().queue(&args.name).dead_letters();
    let mut failures = Vec::new();
    for numbers in numbers.chunks(RECORDS_MAX) {
        let applying = fate.apply(&letters, numbers.iter().map(ToString::to_string).collect());
        for failed in cluster.wait("changing dead letters", applying).await? {
            tell(&format!("{}: {}", numbers[failed.index as usize], failed.message));
            failures.push(failed.failure());
        }
    }
    let done = numbers.len() - failures.len();
    print_facts(args.output.format(), &[(fate.word(), done.to_string())], &json!({ fate.word(): done }))?;
    if failures.is_empty() {
        return Ok(());
    }
    let is_missing = failures.iter().all(|failure| *failure == ReceiptFailure::NotInFlight);
    let text = format!(
        "some dead letters were not {}; `thalweg queue dead-letters {}` lists what is left",
        fate.word(),
        args.name
    );
    Err(Failure::new(if is_missing { Exit::NotFound } else { Exit::Generic }, text).into())
}

async fn settle_all(args: &NameArgs, fate: Fate) -> anyhow::Result<()> {
    let done_word = fate.word();
    let (mut letters, mut done, mut failed) = (Letters::open(args).await?, 0, 0);
    while let Some(records) = letters.next().await? {
        let failures = fate.apply(&letters.queue, receipts(&records)).await?.len();
        (done, failed) = (done + records.len() - failures, failed + failures);
    }
    print_facts(args.output.format(), &[(done_word, done.to_string())], &json!({ done_word: done }))?;
    match failed as u64 + letters.left {
        0 => Ok(()),
        left => {
            let text =
                format!("{left} dead letters may not have been {done_word}; run the command again in {HIDDEN:?}");
            Err(Failure::new(Exit::Generic, text).into())
        }
    }
}
