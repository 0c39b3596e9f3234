//! Asks one shard for the next records of some partitions, and interprets its answer.
//!
//! Holds: an offset is called out of range only by the leader of the shard that would have it. A follower serves a
//! consumer only after it has applied what the leader had when that consumer arrived, so the high watermark never recedes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{try_join, try_join_all};
use thalweg_client::internal::{PartitionChain, Routed};
use thalweg_memory::BulkWork;
use thalweg_proto::convert::to_shard_ref;
use thalweg_proto::v1::{PartitionProgress, PartitionRead, ReadPartitionsRequest, ReadPartitionsResponse};
use thalweg_types::{Partition, ShardId};

use super::bookmarks::{Bookmark, Cursor};
use super::call::{Conversion, Question, Served};
use super::rack::Rack;
use crate::Kafka;
use crate::failure::{Code, Failure, Result};
use crate::read::{SHARD_TIMEOUT, Topic, records};
use crate::wire::batch::{with_empty_batch, written_batches};

/// How long a follower has for a read, including the wait for records.
const FOLLOWER_TIMEOUT: Duration = super::WAIT_MAX.saturating_add(Duration::from_secs(1));

/// Reads shards for one fetch.
pub(super) struct Reader {
    pub(super) front: Arc<Kafka>,
    pub(super) rack: Rack,
    /// A client that does not wait expects the records that exist now.
    pub(super) expects_newest: bool,
}

/// Reads the batches for the cursors of the question.
pub(super) async fn ask(reader: Arc<Reader>, question: Arc<Question>) -> Result<Conversion> {
    let Question { cursors, max_bytes, wait } = &*question;
    let ((stream, _), shard) = (cursors[0].key, cursors[0].from.route.shard);
    let stream = reader.front.parts.node.catalog.borrow().stream_by_id(stream).cloned();
    let topic = Topic::of(stream.ok_or(Code::UnknownTopic)?)?;
    let must_confirm = reader.expects_newest
        || topic.is_compacted() && *max_bytes > 0
        || cursors.iter().any(|cursor| cursor.from.known_end().is_none());
    let request = ReadPartitionsRequest {
        partitions: cursors.iter().map(|cursor| partition_read(cursor, cursor.max_bytes)).collect(),
        max_bytes: *max_bytes as u32,
        wait_ms: wait.as_millis() as u32,
        ..ReadPartitionsRequest::default()
    };
    let reading = reader.read(&topic, shard, request, must_confirm);
    // A partition in a closed shard has its end in the open one.
    let mut open = BTreeMap::<ShardId, Vec<usize>>::new();
    for (place, cursor) in cursors.iter().enumerate() {
        if let Some(newest) = topic.stream.shards_of_partition(cursor.key.1).next().filter(|it| it.id != shard) {
            open.entry(newest.id).or_default().push(place);
        }
    }
    let ends = Vec::from_iter(open.iter().map(|(shard, places)| {
        let partitions = places.iter().map(|place| partition_read(&cursors[*place], 0)).collect();
        reader.read(&topic, *shard, ReadPartitionsRequest { partitions, ..Default::default() }, must_confirm)
    }));
    let (answer, ends) = try_join(reading, try_join_all(ends)).await?;
    let mut cursors = cursors.clone();
    for (place, progress) in open.values().flatten().zip(ends.into_iter().flat_map(|ends| ends.partitions)) {
        cursors[*place].from = cursors[*place].from.with_bounds(progress);
    }
    Ok(Box::pin(async move { served(&topic, &cursors, answer, reader.front.parts.memory.bulk_work()).await }))
}

fn partition_read(cursor: &Cursor, max_bytes: u32) -> PartitionRead {
    PartitionRead { partition: cursor.key.1.into(), offset: cursor.from.offset, index: cursor.from.index, max_bytes }
}

impl Reader {
    /// With `must_confirm`, a follower first has to apply everything that was acknowledged before this call.
    async fn read(
        &self,
        topic: &Topic,
        shard: ShardId,
        mut request: ReadPartitionsRequest,
        must_confirm: bool,
    ) -> Result<ReadPartitionsResponse> {
        self.front.check_quorum(&topic.stream, shard)?;
        request.shard = Some(to_shard_ref(topic.stream.id, shard));
        let count = request.partitions.len();
        let answer = match self.read_follower(topic, shard, &request, must_confirm).await {
            Some(answer) => answer,
            None => self.front.parts.node.client.partitions(&topic.stream.name, SHARD_TIMEOUT).read(request).await?,
        };
        if answer.partitions.len() == count { Ok(answer) } else { Err(Code::Unknown.into()) }
    }

    /// `None` if the leader has to answer. Any failure of a follower leads there, so clients see only the leader's errors.
    async fn read_follower(
        &self,
        topic: &Topic,
        shard: ShardId,
        request: &ReadPartitionsRequest,
        must_confirm: bool,
    ) -> Option<ReadPartitionsResponse> {
        let shard = topic.stream.shards.get(shard)?;
        let leader = (self.front.parts.cluster)().leader(shard.group);
        let follower = self.rack.replica(shard, leader).filter(|node| Some(node.id) != leader)?;
        let calls = self.front.parts.node.client.partitions(&topic.stream.name, FOLLOWER_TIMEOUT);
        let confirmation = ReadPartitionsRequest { shard: request.shard, ..ReadPartitionsRequest::default() };
        let index = if must_confirm { calls.read(confirmation).await.ok()?.confirmed_index? } else { 0 };
        let request = ReadPartitionsRequest { follower_index: Some(index), ..request.clone() };
        calls.read_at(&follower.public, request).await.ok()
    }
}

async fn served(
    topic: &Topic,
    cursors: &[Cursor],
    answer: ReadPartitionsResponse,
    work: BulkWork,
) -> Result<Vec<Result<Served>>> {
    let ReadPartitionsResponse { batches, arrived_ms, partitions, is_sealed, .. } = answer;
    let steps = Vec::from_iter(cursors.iter().zip(partitions).map(|(cursor, it)| step(topic, cursor, is_sealed, it)));
    let offsets = cursors
        .iter()
        .zip(&steps)
        .filter_map(|(cursor, next)| Some((cursor.key.1, cursor.from.offset..next.as_ref().ok()?.offset)));
    let has_append_time = topic.stream.settings.kafka.uses_append_time();
    let (batches, offsets) = (batches.into_iter().zip(arrived_ms).collect(), offsets.collect());
    let mut records = records::convert(batches, offsets, has_append_time, work).await?;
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
    let shard = topic.stream.shards.get(from.route.shard);
    // The consumer has finished a parent that has lost its last records.
    let is_before_shard = shard.is_some_and(|shard| from.offset < shard.inherited_offset(topic.partitions, partition));
    let routed = match topic.is_compacted() || is_before_shard {
        true => chain.check(from.route, from.offset, &progress),
        false => Routed::Here(progress),
    };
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
