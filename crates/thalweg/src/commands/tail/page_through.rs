//! `tail --no-follow`: reads the records that a stream holds at the start, and no later ones.
//!
//! Holds: shards are read by rising id, so that parents come before their children. Records written
//! after the start may be left out. If the stream is deleted and another of the same name is created
//! meanwhile, the command fails instead of reading the new one. If no majority confirms the end of a shard, the command
//! prints what a replica has, and says so.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::{StreamExt, TryStreamExt};
use thalweg_client::call::CallError;
use thalweg_client::{
    Client, ConsumeError, HashRange, ListShards, Position, ReadError, ReadOptions, Reason, ShardDescription, ShardId,
    StreamId, StreamName, WireError,
};
use thalweg_types::UnixMillis;

use super::print::Printer;
use super::{RecordFilter, TailArgs};
use crate::output::tell;

/// Shards whose ends are looked for at the same time.
const ENDS_MAX: usize = 32;
/// How long a majority has to confirm the end of a shard, after another shard had none within the whole time limit.
const CONFIRM_AGAIN: Duration = Duration::from_secs(1);

/// Prints every record from the start to the present end.
pub(super) async fn run(
    client: &Client,
    args: &TailArgs,
    mut sieve: RecordFilter,
    mut printer: Printer,
    now: UnixMillis,
) -> anyhow::Result<()> {
    let incarnation = client.streams().describe(&args.stream).await?.id;
    let options = ReadOptions { incarnation: Some(incarnation), ..ReadOptions::default() };
    let pages = client.pages(&args.stream, incarnation);
    let mut shards = shards(client, &args.stream, args.shard).await?;
    shards.sort_unstable_by_key(|shard| shard.id);
    let lost_majority = AtomicBool::new(false);
    let ends = shards.iter().map(|shard| end(client, args, shard.id, options, &lost_majority));
    let ends: Vec<Option<u64>> = futures::stream::iter(ends).buffered(ENDS_MAX).try_collect().await?;
    let unconfirmed: Vec<String> =
        shards.iter().zip(&ends).filter(|(_, end)| end.is_none()).map(|(shard, _)| shard.id.to_string()).collect();
    if !unconfirmed.is_empty() {
        tell(&format!(
            "no majority of the replicas is reachable for {}: reading from an available replica, so the newest \
             records may be missing",
            unconfirmed.join(", ")
        ));
    }
    for (shard, end) in shards.iter().zip(ends) {
        let mut position = args.from.of_shard(shard.id, now);
        // Nothing follows the newest record, and only a majority knows which it is.
        while (end, position) != (None, Position::Latest) {
            // An empty page below a confirmed end comes from a lagging replica, and is requested again.
            let page = pages.read_with_headers_up_to(shard.id, position, end.unwrap_or(0), options.max_bytes).await;
            let page = page.map_err(read_error)?.ok_or_else(|| no_shard(&args.stream, shard.id))?;
            let is_at_end = end.is_some_and(|end| page.next_index >= end);
            let is_last = page.end.is_some() || page.records.is_empty() || is_at_end;
            printer.print(&sieve.pass(page.records, &shard.range))?;
            if sieve.is_done() {
                return Ok(());
            }
            if is_last {
                break;
            }
            position = Position::Index(page.next_index);
        }
    }
    Ok(())
}

/// The index after the newest record of a shard; `None` if no majority confirms which it is.
async fn end(
    client: &Client,
    args: &TailArgs,
    shard: ShardId,
    options: ReadOptions,
    lost_majority: &AtomicBool,
) -> Result<Option<u64>, ReadError> {
    let client = match lost_majority.load(Ordering::Relaxed) {
        true => client.with_request_timeout(CONFIRM_AGAIN),
        false => client.clone(),
    };
    match client.read_page(&args.stream, shard, Position::Latest, options).await {
        Ok(page) => Ok(Some(page.next_index)),
        Err(ReadError::Refused { error, .. })
            if matches!(error.reason, Reason::Unavailable | Reason::NotLeader | Reason::Timeout) =>
        {
            lost_majority.store(true, Ordering::Relaxed);
            Ok(None)
        }
        Err(error) => Err(error),
    }
}

/// All shards of the stream, or only the wanted one.
async fn shards(
    client: &Client,
    stream: &StreamName,
    wanted: Option<ShardId>,
) -> Result<Vec<ShardDescription>, CallError> {
    let mut shards = client.streams().list_shards(stream, ListShards::default()).await?;
    if let Some(wanted) = wanted {
        shards.retain(|shard| shard.id == wanted);
        if shards.is_empty() {
            return Err(no_shard(stream, wanted));
        }
    }
    Ok(shards)
}

/// A refused read has its own exit code and advice.
fn read_error(error: ConsumeError) -> anyhow::Error {
    match error {
        ConsumeError::Refused { shard, error } => ReadError::Refused { shard, error }.into(),
        other => other.into(),
    }
}

fn no_shard(stream: &StreamName, shard: ShardId) -> CallError {
    CallError::Refused(WireError::new(Reason::ShardNotFound, format!("stream `{stream}` has no {shard}")))
}

/// The incarnation of a stream that has this shard, and the shard's range.
pub(super) async fn find_shard(
    client: &Client,
    stream: &StreamName,
    shard: ShardId,
) -> Result<(StreamId, HashRange), CallError> {
    let incarnation = client.streams().describe(stream).await?.id;
    let found = shards(client, stream, Some(shard)).await?;
    Ok((incarnation, found.first().map_or(HashRange::FULL, |shard| shard.range)))
}
