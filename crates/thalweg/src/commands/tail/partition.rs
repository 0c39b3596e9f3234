//! `tail --partition`: reads one partition of a topic, from an offset or from another position.
//!
//! A partition is in one shard at a time, so its shards are read one after another.
//!
//! Holds: the command prints the records that a Kafka consumer receives, in the order of their offsets.

use std::time::Duration;

use thalweg_client::plain::{SeekPartitionRequest, SeekPartitionResponse, SeekTo};
use thalweg_client::{EndPosition, HashKey, PartitionOffset, Position, ShardId, UnixMillis};
use thalweg_types::{Partition, trim_invisible};

use super::args::{TailArgs, following};
use super::ends::Shards;
use super::print::Printer;
use super::record_filter::RecordFilter;
use super::{follow, page_through};
use crate::connection::Connection;
use crate::exit::{Exit, Failure};
use crate::output::tell;
use crate::start::Start;

/// The pause before the command looks again for the child of a closed shard.
const CHILD_INTERVAL: Duration = Duration::from_millis(200);

/// Parses `--offset`, with the words that Kafka's tools accept.
pub(super) fn parse_offset(given: &str) -> Result<SeekTo, String> {
    match trim_invisible(given).to_ascii_lowercase().as_str() {
        "oldest" | "earliest" | "beginning" => Ok(SeekTo::Last(u64::MAX)),
        "latest" | "newest" | "end" => Ok(SeekTo::Last(0)),
        number => number.parse().map(SeekTo::Offset).map_err(|_| {
            "expected an offset from 0, `oldest` or `latest`; to start with the newest N records, use --last N"
                .to_owned()
        }),
    }
}

pub(super) async fn run(
    connection: &Connection,
    (args, partition): (&TailArgs, Partition),
    end: Option<EndPosition>,
    mut sieve: RecordFilter,
    mut printer: Printer,
    now: UnixMillis,
) -> anyhow::Result<()> {
    let before = if let Some(EndPosition::Before(time)) = end { Some(time) } else { None };
    if before.is_some() && args.last.is_some() {
        return Err(Failure::usage("--partition cannot be combined with both --last and --until: use --from").into());
    }
    let client = connection.watcher();
    let at = args.offset.or(args.last.map(|last| SeekTo::Last(last.into())));
    let by_time = at.is_none() && matches!(args.from, Start::Time(_) | Start::Sequence(_));
    let at = at.or((args.from == Start::Latest).then_some(SeekTo::Last(0)));
    let request = SeekPartitionRequest { stream_name: args.stream.to_string(), partition: partition.into(), at };
    let doing = format!("looking for partition {partition} of `{}`", args.stream);
    let found = connection.wait(&doing, client.seek_partition(request)).await?;
    if let Some(SeekTo::Offset(offset)) = at
        && offset < found.offset
    {
        tell(&skipped(offset, &found));
    }
    sieve.select(PartitionOffset { partition, offset: found.offset }, before, args.filter.clone());

    let hash_key: HashKey = found.hash_key.parse()?;
    let start = |shard: ShardId| match found.arrived_ms {
        _ if by_time => args.from.of_shard(shard, now),
        _ if shard.0 != found.shard => Position::TrimHorizon,
        Some(arrived) => Position::AtTime(UnixMillis(arrived)),
        None => Position::Index(found.next_index),
    };
    let mut unread = ShardId(found.shard);
    while !sieve.is_done() {
        let mut shards = connection.attend(&doing, Shards::find(client, args)).await?;
        if shards.incarnation.0 != found.stream_id {
            let text = format!("topic `{}` was deleted and created again while it was being read", args.stream);
            return Err(Failure::new(Exit::Conflict, text).into());
        }
        shards.list.retain(|shard| shard.id >= unread && shard.range.contains(hash_key));
        let Some(next) = shards.list.first() else {
            connection.attend(following(args), tokio::time::sleep(CHILD_INTERVAL)).await;
            continue;
        };
        if end.is_some() {
            let reading = page_through::read(&shards, args, start, &mut sieve, &mut printer);
            return connection.attend(format!("reading `{}`", args.stream), reading).await;
        }
        follow(connection, args, (shards.incarnation, next), start(next.id), &mut sieve, &mut printer).await?;
        unread = ShardId(next.id.0 + 1);
    }
    Ok(())
}

/// Explains why reading starts after the requested offset.
fn skipped(requested: u64, found: &SeekPartitionResponse) -> String {
    let reason = match requested < found.first_offset {
        true => {
            "is before the oldest record of the partition; lower offsets have expired, were deleted or were never used"
        }
        false => "has no record, because offsets were skipped after a restore or a recovery",
    };
    format!("offset {requested} {reason}: starting at offset {}", found.offset)
}
