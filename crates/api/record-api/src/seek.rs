//! One SeekPartition call: translates an offset of a topic's partition into a shard and a position in it.
//!
//! The caller needs only the right to read. The node queries the partition's shards with its own credentials.
//!
//! Holds: the position is never after the first record to read.

use std::ops::Range;
use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use thalweg_catalog::{Shard, Stream};
use thalweg_client::CallError;
use thalweg_client::partitions::PartitionCalls;
use thalweg_node_handles::{NodeHandles, catalog_with};
use thalweg_proto::convert::{stream_name, to_shard_ref};
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::permit::{CallerPermit, RecordUse};
use thalweg_proto::v1::seek_partition_request::At;
use thalweg_proto::v1::{PartitionRead, ReadPartitionsRequest, SeekPartitionRequest, SeekPartitionResponse, position};
use thalweg_types::{Partition, ShardId};

use crate::catalog::find_stream;

/// How long the node tries to reach the leader of a shard. A client waits a little longer before it tries another node.
const SHARD_TIMEOUT: Duration = Duration::from_millis(2_500);
/// Shards that are queried at the same time.
const LOOKUPS_MAX: usize = 16;

/// The retained records of a partition in one shard.
struct Span {
    shard: ShardId,
    offsets: Range<u64>,
    is_sealed: bool,
    /// Whether the offsets include the records of all older shards.
    has_base: bool,
}

pub(crate) async fn serve(
    node: &NodeHandles,
    permit: &CallerPermit,
    request: SeekPartitionRequest,
) -> Result<SeekPartitionResponse, WireError> {
    let name = stream_name(&request.stream_name)?;
    let found = permit.find(&name, RecordUse::Read, find_stream(node, &name)).await?;
    // The partition may have been added at another node a moment ago.
    let has_partition = |stream: &Stream| stream.settings.partitions.is_some_and(|all| request.partition < all.0);
    let catalog =
        catalog_with(&node.catalog, |catalog| catalog.stream_by_id(found.id).is_none_or(|it| has_partition(it))).await;
    let topic: &Stream = catalog.stream_by_id(found.id).unwrap_or(&found);
    let layout =
        topic.partition_layout().filter(|_| has_partition(topic)).ok_or_else(|| no_partition(topic, &request))?;
    let partition = request.partition as Partition;

    let calls = node.client.partitions(&topic.name, SHARD_TIMEOUT);
    let lookups =
        Vec::from_iter(topic.shards_of_partition(partition).map(|shard| span(&calls, topic, shard, partition)));
    let mut spans: Vec<Span> = stream::iter(lookups).buffered(LOOKUPS_MAX).try_collect().await?;
    if let Some(place) = spans.iter().position(|span| span.has_base) {
        spans.truncate(place + 1);
    }
    spans.reverse();
    let changing = || WireError::new(Reason::Unavailable, "the partition's shard is being replaced: try again");
    let newest = spans.last().ok_or_else(changing)?;
    let end_offset = newest.offsets.end;
    let wanted = match request.at {
        None => 0,
        Some(At::Last(records)) => before_newest(&spans, records),
        Some(At::Offset(offset)) if offset <= end_offset => offset,
        Some(At::Offset(_)) if newest.is_sealed => return Err(changing()),
        Some(At::Offset(offset)) => {
            let text = format!(
                "offset {offset} is beyond the end of partition {partition} of `{}`: use an offset up to \
                 {end_offset}, the offset of the next record to be written",
                topic.name
            );
            return Err(WireError::new(Reason::InvalidArgument, text));
        }
    };
    let (shard, offset) = first_from(&spans, wanted).unwrap_or((newest.shard, end_offset));
    let read = ReadPartitionsRequest {
        shard: Some(to_shard_ref(topic.id, shard)),
        partitions: vec![PartitionRead { partition: request.partition, offset, index: 0, max_bytes: 1 }],
        max_bytes: 1,
        ..ReadPartitionsRequest::default()
    };
    let read = calls.read(read).await.map_err(to_wire)?;
    Ok(SeekPartitionResponse {
        stream_id: topic.id.0,
        first_offset: first_from(&spans, 0).map_or(end_offset, |(_, first)| first),
        end_offset,
        offset,
        shard: shard.0,
        arrived_ms: read.arrived_ms.first().copied(),
        next_index: read.partitions.first().filter(|_| read.batches.is_empty()).map_or(0, |progress| progress.index),
        hash_key: layout.range(partition).start().to_string(),
    })
}

async fn span(calls: &PartitionCalls, topic: &Stream, shard: &Shard, partition: Partition) -> Result<Span, WireError> {
    let found = calls.offset_ranges(topic, shard, position::At::TrimHorizon(true)).await.map_err(to_wire)?;
    Ok(Span {
        shard: shard.id,
        offsets: found.of(partition).map_err(to_wire)?,
        is_sealed: found.is_sealed(),
        has_base: found.has_base(),
    })
}

/// The shard and the offset of the first retained record whose offset is not below `offset`.
fn first_from(spans: &[Span], offset: u64) -> Option<(ShardId, u64)> {
    let span = spans.iter().find(|span| span.offsets.start.max(offset) < span.offsets.end)?;
    Some((span.shard, span.offsets.start.max(offset)))
}

/// The offset that this number of records follow. Offsets jump between shards after a restore, so each is counted alone.
fn before_newest(spans: &[Span], mut records: u64) -> u64 {
    for Span { offsets, .. } in spans.iter().rev() {
        let retained = offsets.end.saturating_sub(offsets.start);
        if records <= retained {
            return offsets.end - records;
        }
        records -= retained;
    }
    0
}

fn no_partition(stream: &Stream, request: &SeekPartitionRequest) -> WireError {
    let (name, given) = (&stream.name, request.partition);
    let text = match stream.settings.partitions {
        Some(all) => format!("topic `{name}` has no partition {given}: its partitions are 0 to {}", all.0 - 1),
        None => format!(
            "stream `{name}` is not a topic, so its records have no partitions or offsets: start at a time or a sequence \
             number, or convert it with `thalweg stream change {name} --partitions N`"
        ),
    };
    WireError::new(Reason::InvalidArgument, text)
}

fn to_wire(error: CallError) -> WireError {
    match error {
        CallError::Refused(error) if error.is_tiered() || error.reason == Reason::KeyUnavailable => error,
        // The caller did not choose the shard, so it must not be redirected to a leader or told that a shard is missing.
        error => WireError::new(Reason::Unavailable, format!("cannot query a shard of the partition: {error}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Deleted records, an empty shard, and a jump after a restore.
    fn spans() -> Vec<Span> {
        let spans = (0..).zip([3..3, 5..8, 8..8, 1_000..1_002]);
        spans.map(|(id, offsets)| Span { shard: ShardId(id), offsets, is_sealed: id < 3, has_base: false }).collect()
    }

    #[test]
    fn a_missing_offset_leads_to_the_next_record() {
        let found =
            [0, 7, 8, 500, 1_001, 1_002].map(|offset| first_from(&spans(), offset).map(|(at, first)| (at.0, first)));
        assert_eq!(found, [Some((1, 5)), Some((1, 7)), Some((3, 1_000)), Some((3, 1_000)), Some((3, 1_001)), None]);
    }

    #[test]
    fn the_newest_records_are_counted_across_gaps() {
        assert_eq!([0, 2, 3, 5, 6].map(|records| before_newest(&spans(), records)), [1_002, 1_000, 7, 5, 0]);
    }
}
