//! Asks one shard for the next records of some partitions, and interprets its answer.
//!
//! Holds: an offset is called out of range only by the leader of the shard that would have it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{try_join, try_join_all};
use thalweg_client::internal::{PartitionChain, Routed};
use thalweg_proto::convert::to_shard_ref;
use thalweg_proto::v1::{PartitionProgress, PartitionRead, ReadPartitionsRequest, ReadPartitionsResponse};
use thalweg_types::{Partition, ShardId};

use super::bookmarks::{Bookmark, Cursor};
use super::call::{Question, Served};
use crate::Kafka;
use crate::failure::{Code, Failure, Result};
use crate::read::{SHARD_TIMEOUT, Topic, records};
use crate::wire::batch::{with_empty_batch, written_batches};

/// Returns an outcome for each cursor of the question.
pub(super) async fn ask(front: Arc<Kafka>, question: Arc<Question>) -> Result<Vec<Result<Served>>> {
    let Question { cursors, max_bytes, wait } = &*question;
    let ((stream, _), shard) = (cursors[0].key, cursors[0].from.route.shard);
    let stream = front.parts.node.catalog.borrow().stream_by_id(stream).cloned();
    let topic = Topic::of(stream.ok_or(Code::UnknownTopic)?)?;
    let reads = cursors.iter().map(|cursor| partition_read(cursor, cursor.max_bytes)).collect();
    let reading = read(&front, &topic, shard, reads, *max_bytes as u32, *wait);
    // A partition in a closed shard has its end in the open one.
    let mut open = BTreeMap::<ShardId, Vec<usize>>::new();
    for (place, cursor) in cursors.iter().enumerate() {
        if let Some(newest) = topic.stream.shards_of_partition(cursor.key.1).next().filter(|it| it.id != shard) {
            open.entry(newest.id).or_default().push(place);
        }
    }
    let ends = Vec::from_iter(open.iter().map(|(shard, places)| {
        let reads = places.iter().map(|place| partition_read(&cursors[*place], 0)).collect();
        read(&front, &topic, *shard, reads, 0, Duration::ZERO)
    }));
    let (answer, ends) = try_join(reading, try_join_all(ends)).await?;
    let mut cursors = cursors.clone();
    for (place, progress) in open.values().flatten().zip(ends.into_iter().flat_map(|ends| ends.partitions)) {
        cursors[*place].from = cursors[*place].from.with_bounds(progress);
    }
    served(&topic, &cursors, answer)
}

fn partition_read(cursor: &Cursor, max_bytes: u32) -> PartitionRead {
    PartitionRead { partition: cursor.key.1.into(), offset: cursor.from.offset, index: cursor.from.index, max_bytes }
}

async fn read(
    front: &Kafka,
    topic: &Topic,
    shard: ShardId,
    partitions: Vec<PartitionRead>,
    max_bytes: u32,
    wait: Duration,
) -> Result<ReadPartitionsResponse> {
    front.check_quorum(&topic.stream, shard)?;
    let count = partitions.len();
    let shard = Some(to_shard_ref(topic.stream.id, shard));
    let request = ReadPartitionsRequest { shard, partitions, max_bytes, wait_ms: wait.as_millis() as u32 };
    let answer = front.parts.node.client.partitions(&topic.stream.name, SHARD_TIMEOUT).read(request).await?;
    if answer.partitions.len() == count { Ok(answer) } else { Err(Code::Unknown.into()) }
}

fn served(topic: &Topic, cursors: &[Cursor], answer: ReadPartitionsResponse) -> Result<Vec<Result<Served>>> {
    let ReadPartitionsResponse { batches, arrived_ms, partitions, is_sealed } = answer;
    let steps = Vec::from_iter(cursors.iter().zip(partitions).map(|(cursor, it)| step(topic, cursor, is_sealed, it)));
    let offsets = cursors
        .iter()
        .zip(&steps)
        .filter_map(|(cursor, next)| Some((cursor.key.1, cursor.from.offset..next.as_ref().ok()?.offset)));
    let has_append_time = topic.stream.settings.kafka.uses_append_time();
    let mut records = records::convert(batches.into_iter().zip(arrived_ms), offsets.collect(), has_append_time)?;
    let served = cursors.iter().zip(steps).map(|(cursor, next)| {
        let records = records.remove(&cursor.key.1).unwrap_or_default();
        let records_end = written_batches(&records).last().map(|batch| batch.next_offset);
        let next = next?;
        if topic.is_compacted() && next.is_at_end && records_end.unwrap_or(cursor.offset) < next.offset {
            // A restore has skipped the last records, and only a batch can move the client to the end offset.
            let records = with_empty_batch(&records, next.offset - 1);
            return Ok(Served { records, records_end: Some(next.offset), next });
        }
        Ok(Served { records, records_end, next })
    });
    Ok(served.collect())
}

/// Where a partition continues after the response of its shard. The client receives the records up to there.
fn step(topic: &Topic, cursor: &Cursor, is_sealed: bool, progress: PartitionProgress) -> Result<Bookmark> {
    let Cursor { key: (_, partition), from, .. } = *cursor;
    let chain = PartitionChain::of(&topic.stream, partition);
    let routed = match topic.is_compacted() {
        true => chain.check(from.route, from.offset, &progress),
        false => Routed::Here(progress),
    };
    let shard = topic.stream.shards.get(from.route.shard);
    let floor = shard.map_or(0, |shard| shard.offset_floor(topic.partitions, partition));
    // A consumer may have read records that a restore has lost. Its offset is below the floor, and it continues there.
    let is_unassigned = !is_sealed && cursor.offset > progress.end.max(floor);
    match routed {
        Routed::Here(progress) if !progress.is_expired && !is_unassigned => Ok(from.after(&chain, is_sealed, progress)),
        Routed::Elsewhere(route) => Ok(from.with_bounds(progress).moved_to(route)),
        Routed::Here(_) | Routed::Expired => Err(out_of_range(topic, partition, cursor.offset)),
    }
}

pub(super) fn out_of_range(topic: &Topic, partition: Partition, offset: u64) -> Failure {
    let name = &topic.stream.name;
    Code::OffsetOutOfRange.because(format!(
        "offset {offset} in partition {partition} of `{name}` has expired, was deleted or was never assigned"
    ))
}
