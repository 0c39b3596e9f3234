//! `tail --no-follow`: reads the records that a stream holds at the start, and no later ones.
//!
//! Holds: shards are read by rising id, so that parents come before their children. Records written
//! after the start may be left out. If the stream is deleted and another of the same name is created
//! meanwhile, the command fails instead of reading the new one.

use thalweg_client::internal::Step;
use thalweg_client::{Client, Position, ShardId};
use thalweg_types::UnixMillis;

use super::args::TailArgs;
use super::ends::{Shards, no_shard};
use super::print::Printer;
use super::record_filter::RecordFilter;

const PAGE_BYTES: u32 = 1024 * 1024;

/// Prints every record from the start to the present end.
pub(super) async fn run(
    client: &Client,
    args: &TailArgs,
    mut sieve: RecordFilter,
    mut printer: Printer,
    now: UnixMillis,
) -> anyhow::Result<()> {
    let shards = Shards::find(client, args).await?;
    read(&shards, args, |shard| args.from.of_shard(shard, now), &mut sieve, &mut printer).await
}

/// Prints the records of these shards, each from its `start` to its present end.
pub(super) async fn read(
    shards: &Shards<'_>,
    args: &TailArgs,
    start: impl Fn(ShardId) -> Position,
    sieve: &mut RecordFilter,
    printer: &mut Printer,
) -> anyhow::Result<()> {
    for (shard, end) in shards.list.iter().zip(shards.ends().await?) {
        let from = start(shard.id);
        // No existing record follows this position.
        if from == Position::Latest {
            continue;
        }
        let mut reader = shards.reader(shard.id, from, end);
        while !sieve.is_done() {
            match reader.next(PAGE_BYTES).await? {
                Step::Page(page) => printer.print(&sieve.pass(page.records, &shard.range).await)?,
                Step::Reached | Step::Closed(_) | Step::Lagging(_) => break,
                Step::Expired => return Err(no_shard(&args.stream, shard.id).into()),
            }
        }
    }
    Ok(())
}
