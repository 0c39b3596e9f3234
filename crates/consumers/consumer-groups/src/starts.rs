//! Turns the start of a group into certain records of the shards. A time would not do for the newest records: clocks
//! differ, and thousands of records may arrive in the difference.

use std::time::Duration;

use futures::StreamExt;
use thalweg_catalog::{GroupStart, HandledRecords, Shard, Stream};
use thalweg_client::internal::UncompactedTail;
use thalweg_client::{CallError, Client, Position, ReadError, ReadOptions, ReadPage};
use thalweg_proto::convert::sequence_number;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::v1::{ShardStart, shard_start};
use thalweg_proto::wire;
use thalweg_types::{SequenceNumber, ShardId, UnixMillis};

use crate::context::{CALL_TIMEOUT, Context};

/// Shards that are asked at the same time.
pub(crate) const READS_MAX: usize = 32;
/// Most shards whose newest record the catalog notes for a group. The groups of larger streams start by time.
const SHARDS_MAX: usize = 1_000;
/// A record may have arrived in a shard this long after the time at which the catalog says that the shard was closed.
const CLOCKS_DIFFER: Duration = Duration::from_secs(10);

/// The newest record of each shard that may have records of now. A shard that does not answer is missing.
pub(crate) async fn newest(context: &Context, stream: &Stream) -> HandledRecords {
    let since = UnixMillis(context.parts.node.clock.now().0.saturating_sub(CLOCKS_DIFFER.as_millis() as u64));
    let may_take_records = |shard: &&Shard| shard.is_visible() && shard.closed_at().is_none_or(|closed| closed > since);
    let shards: Vec<ShardId> = stream.shards.iter().filter(may_take_records).map(|shard| shard.id).collect();
    if shards.len() > SHARDS_MAX {
        return HandledRecords::new();
    }
    let reads = shards.into_iter().map(|shard| async move {
        match read(&context.parts.node.client, stream, shard, Position::Latest).await {
            Ok(page) => Some((shard, before(&page))),
            Err(error) => {
                tracing::debug!(%shard, %error, "cannot read the shard's latest position; starting by timestamp");
                None
            }
        }
    });
    futures::stream::iter(reads).buffer_unordered(READS_MAX).filter_map(std::future::ready).collect().await
}

/// Refuses a start at which a native reader would miss records of a compacted topic.
pub(crate) async fn check(context: &Context, stream: &Stream, start: GroupStart) -> Result<(), WireError> {
    let invalid = |text: String| WireError::new(Reason::InvalidArgument, text);
    let kafka = &stream.settings.kafka;
    kafka.check_native_start(&stream.name, start).map_err(|refusal| invalid(refusal.to_string()))?;
    let (GroupStart::At(since), true) = (start, kafka.is_compacted()) else { return Ok(()) };
    let node = &context.parts.node;
    let now = node.clock.now();
    match UncompactedTail::of(&node.client, &stream.name).await {
        Ok(tail) => tail.check_start(since, now).map_err(invalid),
        Err(CallError::Refused(error)) => Err(error),
        Err(error) => Err(WireError::new(Reason::Unavailable, error.to_string())),
    }
}

/// The shard of a move, and the last record in it that counts as handled.
pub(crate) async fn in_shard(
    context: &Context,
    stream: &Stream,
    start: &ShardStart,
) -> Result<(ShardId, SequenceNumber), WireError> {
    use shard_start::At;
    let shard = ShardId(start.shard);
    let Some(found) = stream.visible_shard(shard) else {
        let text = format!("stream `{}` has no {shard}, or its records have expired", stream.name);
        return Err(WireError::new(Reason::ShardNotFound, text));
    };
    let own = |number: &str| {
        let number = sequence_number(number)?;
        if (number.shard(), number.created_secs()) != (shard, found.created_at.secs()) {
            let text = format!("`{number}` is not a record of {shard} of stream `{}`", stream.name);
            return Err(WireError::new(Reason::InvalidArgument, text));
        }
        Ok(number)
    };
    let earliest = match &start.at {
        Some(At::AtSequenceNumber(number) | At::AfterSequenceNumber(number)) => {
            GroupStart::At(UnixMillis(own(number)?.record_secs().saturating_mul(1_000)))
        }
        Some(At::Start(start)) => wire::group_start(Some(*start)),
        None => GroupStart::Latest,
    };
    check(context, stream, earliest).await?;
    let position = match &start.at {
        Some(At::AtSequenceNumber(number)) => return Ok((shard, own(number)?.before())),
        Some(At::AfterSequenceNumber(number)) => return Ok((shard, own(number)?)),
        Some(At::Start(start)) => position_of(wire::group_start(Some(*start))),
        None => return Err(WireError::new(Reason::InvalidArgument, "`shard_start` must specify a position")),
    };
    Ok((shard, before(&read(&context.parts.node.client, stream, shard, position).await?)))
}

pub(crate) fn position_of(start: GroupStart) -> Position {
    match start {
        GroupStart::TrimHorizon => Position::TrimHorizon,
        GroupStart::Latest => Position::Latest,
        GroupStart::At(time) => Position::AtTime(time),
    }
}

/// The first batch from a position on.
pub(crate) async fn read(
    client: &Client,
    stream: &Stream,
    shard: ShardId,
    at: Position,
) -> Result<ReadPage, WireError> {
    let options = ReadOptions { incarnation: Some(stream.id), max_bytes: 1, ..ReadOptions::default() };
    let client = client.with_request_timeout(CALL_TIMEOUT);
    client.read_page(&stream.name, shard, at, options).await.map_err(|error| match error {
        ReadError::Refused { error, .. } => error,
        error => WireError::new(Reason::Unavailable, error.to_string()),
    })
}

/// The place right before the records of a page.
pub(crate) fn before(page: &ReadPage) -> SequenceNumber {
    match page.records.first() {
        Some(first) => first.sequence_number.before(),
        None => page.next_sequence_number(),
    }
}
