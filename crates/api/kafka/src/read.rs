//! Reads topics: [`fetch`] returns records by offset, ListOffsets finds offsets, and [`delete`] removes the oldest records.
//!
//! A partition is a chain of shards, from the oldest that is retained to the open one. The catalog says at which offset each
//! begins, so Kafka's clients never see a split or a merge. In a compacted topic, the chain begins at the newest shard with
//! a base, because the base contains the surviving records of all older shards.

mod delete;
mod fetch;
mod records;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use kafka_protocol::messages::{ListOffsetsRequest, ListOffsetsResponse};
use thalweg_access::READ_RECORDS;
use thalweg_catalog::{Catalog, Shard, Stream};
use thalweg_client::partitions::{OffsetRanges, PartitionCalls};
use thalweg_proto::convert::to_shard_ref;
use thalweg_proto::v1::position::At;
use thalweg_proto::v1::{FindHighestTimeRequest, FindTimeRequest, PartitionRead, ReadPartitionsRequest};
use thalweg_types::{Partition, Partitions, ShardId};
use tokio::time::{Instant, timeout};

use crate::connection::{Session, serving, stream_name};
use crate::failure::{Code, Result};
pub use fetch::FetchCompression;
pub(crate) use fetch::{AnswerMemory, FetchMemory, Fetcher, Software};

/// How long a call tries to reach the leader of a shard. An election takes less.
pub(crate) const SHARD_TIMEOUT: Duration = Duration::from_secs(8);
/// The time that one request may spend on the search for gaps.
const GAP_SEARCH_TIMEOUT: Duration = Duration::from_secs(2);
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const HIGHEST_TIME: i64 = -3;
/// These two concern Kafka's own tiering. To its clients, all records of a topic are local.
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
/// The offset and the time in an answer that has found no record.
const NOT_FOUND: (i64, i64) = (-1, -1);

/// A stream with partitions.
#[derive(Clone)]
pub(crate) struct Topic {
    pub(crate) stream: Arc<Stream>,
    pub(crate) partitions: Partitions,
}

impl Topic {
    pub(crate) fn of(stream: Arc<Stream>) -> Result<Topic> {
        let name = &stream.name;
        let refusal = || {
            Code::InvalidTopic.because(format!(
                "stream `{name}` has no partitions, so Kafka clients can write to it but not read it: convert it into \
                 a topic with `thalweg stream change {name} --partitions 12`"
            ))
        };
        Ok(Topic { partitions: stream.settings.partitions.ok_or_else(refusal)?, stream })
    }

    pub(crate) fn partition(&self, given: i32) -> Result<Partition> {
        partition(&self.stream, self.partitions.0, given)
    }

    pub(crate) fn is_compacted(&self) -> bool {
        self.stream.settings.kafka.is_compacted()
    }

    /// See [`log_start`].
    pub(crate) fn log_start(&self, partition: Partition, removed_until: u64) -> u64 {
        log_start(&self.stream, partition, removed_until)
    }
}

/// The first offset of a partition, given the highest `removed_until` that its shards have reported. It is too low if
/// a shard that was not queried has removed records, so a client never skips a record because of it.
pub(crate) fn log_start(stream: &Stream, partition: Partition, removed_until: u64) -> u64 {
    // The oldest shard may have absorbed the records of its deleted parents.
    if stream.settings.kafka.is_compacted() {
        return removed_until;
    }
    let oldest = stream.shards_of_partition(partition).last().zip(stream.settings.partitions);
    oldest.map_or(0, |(shard, partitions)| shard.inherited_offset(partitions, partition)).max(removed_until)
}

/// One of `count` partitions of a stream.
pub(crate) fn partition(stream: &Stream, count: u32, given: i32) -> Result<Partition> {
    let unknown = || {
        Code::UnknownTopic.because(format!(
            "stream `{}` has no partition {given}; its partitions are 0 to {}",
            stream.name,
            count - 1
        ))
    };
    Partition::try_from(given).ok().filter(|partition| u32::from(*partition) < count).ok_or_else(unknown)
}

impl Session {
    /// A topic that the caller may read.
    pub(crate) fn readable(&self, catalog: &Catalog, name: &str) -> Result<Topic> {
        let name = stream_name(name)?;
        self.permit(Code::TopicDenied, READ_RECORDS, Some(&name))?;
        Topic::of(serving(catalog, &name)?)
    }

    pub(crate) fn shard_calls(&self, stream: &Stream) -> PartitionCalls {
        self.front.parts.node.client.partitions(&stream.name, SHARD_TIMEOUT)
    }

    /// The stream when the catalog has the children of a shard that is sealed.
    pub(crate) async fn after_closing(
        &self,
        stream: &Stream,
        shard: ShardId,
        deadline: Instant,
    ) -> Result<Arc<Stream>> {
        let mut catalog = self.front.parts.node.catalog.clone();
        let is_open = |stream: &Arc<Stream>| stream.shards.get(shard).is_some_and(Shard::is_open);
        let closed = catalog.wait_for(|catalog| !catalog.stream_by_id(stream.id).is_some_and(is_open));
        let catalog =
            tokio::time::timeout_at(deadline, closed).await.ok().and_then(|closed| Some(closed.ok()?.clone()));
        let catalog =
            catalog.ok_or_else(|| Code::TimedOut.because(format!("{shard} of `{}` is being replaced", stream.name)))?;
        Ok(catalog.stream_by_id(stream.id).filter(|stream| stream.serves()).ok_or(Code::UnknownTopic)?.clone())
    }

    pub(crate) async fn list_offsets(&self, request: ListOffsetsRequest) -> ListOffsetsResponse {
        let catalog = self.catalog_with(request.topics.iter().map(|topic| topic.name.as_str())).await;
        let (mut topics, mut gap_time) = (Vec::new(), GAP_SEARCH_TIMEOUT);
        for asked in request.topics {
            let topic = stream_name(&asked.name).and_then(|name| {
                // As in Kafka, a tool that shows lag needs no right to read.
                self.permit(Code::TopicDenied, crate::metadata::KNOWS_STREAM, Some(&name))?;
                Topic::of(serving(&catalog, &name)?)
            });
            let mut finders = topic.map(|topic| ([(); 2].map(|()| Shards::new(self, topic.stream.clone())), topic));
            let mut partitions = Vec::new();
            for wanted in asked.partitions {
                let found = async {
                    let ([earliest, latest], topic) = finders.as_mut().map_err(|failure| failure.clone())?;
                    let partition = topic.partition(wanted.partition_index)?;
                    match wanted.timestamp {
                        LATEST => Ok((latest.end(partition).await? as i64, -1)),
                        EARLIEST | EARLIEST_LOCAL => {
                            Ok((earliest.start(topic.partitions, partition, &mut gap_time).await? as i64, -1))
                        }
                        HIGHEST_TIME => earliest.highest_time(partition).await,
                        LATEST_TIERED => Ok(NOT_FOUND),
                        ..LATEST_TIERED => Err(Code::UnsupportedVersion
                            .because("unsupported offset lookup: use a timestamp, earliest, latest or max-timestamp")),
                        time_ms => earliest.first_since(partition, time_ms).await,
                    }
                };
                let found = found.await;
                let answer = ListOffsetsPartitionResponse::default().with_error_code(self.code(&found));
                let (offset, time_ms) = found.unwrap_or(NOT_FOUND);
                partitions.push(
                    answer.with_partition_index(wanted.partition_index).with_offset(offset).with_timestamp(time_ms),
                );
            }
            topics.push(ListOffsetsTopicResponse::default().with_name(asked.name).with_partitions(partitions));
        }
        ListOffsetsResponse::default().with_topics(topics)
    }
}

/// Finds the offsets of a topic at one position. It asks each shard once, for all its partitions.
pub(crate) struct Shards<'s> {
    session: &'s Session,
    stream: Arc<Stream>,
    answers: BTreeMap<ShardId, Result<OffsetRanges>>,
}

impl<'s> Shards<'s> {
    pub(crate) fn new(session: &'s Session, stream: Arc<Stream>) -> Shards<'s> {
        Shards { session, stream, answers: BTreeMap::new() }
    }

    /// The offsets of a partition in a shard, from the position to the end. `None` if the position is the index of a batch
    /// that has been compacted.
    pub(crate) async fn offsets(&mut self, shard: &Shard, partition: Partition, at: At) -> Result<Option<Range<u64>>> {
        let answer = self.answer(shard, at).await?;
        Ok(if answer.is_compacted() { None } else { Some(answer.of(partition)?) })
    }

    async fn answer(&mut self, shard: &Shard, at: At) -> Result<&OffsetRanges> {
        let answer = match self.answers.entry(shard.id) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(unknown) => {
                self.session.front.check_quorum(&self.stream, shard.id)?;
                let calls = self.session.shard_calls(&self.stream);
                unknown.insert(calls.offset_ranges(&self.stream, shard, at).await.map_err(Into::into))
            }
        };
        answer.as_ref().map_err(Clone::clone)
    }

    /// The shards that answer for a partition, beginning with the oldest.
    async fn oldest_first<'t>(
        &mut self,
        stream: &'t Stream,
        partition: Partition,
        at: &(impl Fn(ShardId) -> At + Sync),
    ) -> Result<Vec<&'t Shard>> {
        let chain = Vec::from_iter(stream.shards_of_partition(partition));
        let may_be_absorbed = chain.len() > 1 && stream.settings.kafka.is_compacted();
        let mut shards = Vec::new();
        for shard in chain {
            shards.push(shard);
            if may_be_absorbed && self.answer(shard, at(shard.id)).await?.has_base() {
                break;
            }
        }
        shards.reverse();
        Ok(shards)
    }

    /// The offset after the newest record.
    async fn end(&mut self, partition: Partition) -> Result<u64> {
        loop {
            let stream = self.stream.clone();
            let open = stream.shards_of_partition(partition).next().ok_or(Code::LeaderNotAvailable)?;
            let answer = self.answer(open, At::Latest(true)).await?;
            if !answer.is_sealed() {
                return Ok(answer.of(partition)?.end);
            }
            self.stream = self.session.after_closing(&stream, open.id, Instant::now() + SHARD_TIMEOUT).await?;
        }
    }

    /// The offset of the first record that follows the position of any shard, or the end.
    pub(crate) async fn first(&mut self, partition: Partition, at: impl Fn(ShardId) -> At + Sync) -> Result<u64> {
        let (stream, mut end) = (self.stream.clone(), 0);
        for shard in self.oldest_first(&stream, partition, &at).await? {
            let offsets = match self.offsets(shard, partition, at(shard.id)).await? {
                Some(offsets) => offsets,
                // A base does not record log indexes. A reader that starts before the position at least skips nothing.
                None => {
                    Shards::new(self.session, stream.clone()).answer(shard, oldest(shard.id)).await?.of(partition)?
                }
            };
            if !offsets.is_empty() {
                return Ok(offsets.start);
            }
            end = offsets.end;
        }
        Ok(end)
    }

    /// The earliest offset from which a consumer can read to the end of the partition.
    ///
    /// Trims and retention follow arrival times. If the clock of a parent's leader was ahead, they can remove the first
    /// records of a child while the parent keeps its last ones. The partition then starts after that gap. Otherwise a
    /// consumer that resets its offset at the gap would return to the parent, and never get past the gap. The search
    /// for it uses up `gap_time`.
    async fn start(&mut self, partitions: Partitions, partition: Partition, gap_time: &mut Duration) -> Result<u64> {
        let first = self.first(partition, oldest).await?;
        let stream = self.stream.clone();
        // A compacted shard takes over the records of its parents, so its first offset does not indicate a gap.
        if stream.settings.kafka.is_compacted() {
            return Ok(first);
        }
        let follows_records = |shard: &&Shard| shard.inherited_offset(partitions, partition) > first;
        let newest_first = Vec::from_iter(stream.shards_of_partition(partition).take_while(follows_records));
        for shard in newest_first {
            let began = Instant::now();
            let found = timeout(*gap_time, self.end_of_gap(shard, partitions, partition)).await;
            *gap_time = gap_time.saturating_sub(began.elapsed());
            // An unavailable shard is skipped, because a start that is too low makes no consumer miss a record.
            if let Ok(Ok(Some(start))) = found {
                return Ok(start);
            }
        }
        Ok(first)
    }

    /// The first retained offset of a partition in this shard, if the shard has removed the records before it.
    async fn end_of_gap(&mut self, shard: &Shard, partitions: Partitions, partition: Partition) -> Result<Option<u64>> {
        let offset = shard.inherited_offset(partitions, partition).max(shard.offset_floor(partitions, partition));
        let retained = self.answer(shard, oldest(shard.id)).await?.of(partition)?;
        if retained.start <= offset {
            return Ok(None);
        }
        // A fetch skips the offsets of an abandoned object without an error, so only a read can confirm the gap.
        let request = ReadPartitionsRequest {
            shard: Some(to_shard_ref(self.stream.id, shard.id)),
            partitions: vec![PartitionRead { partition: partition.into(), offset, index: 0, max_bytes: 1 }],
            max_bytes: 1,
            ..ReadPartitionsRequest::default()
        };
        let answer = self.session.shard_calls(&self.stream).read(request).await?;
        Ok(answer.partitions.iter().any(|progress| progress.is_expired).then_some(retained.start))
    }

    /// The offset and the time of the first record whose time is not below this one.
    async fn first_since(&mut self, partition: Partition, time_ms: i64) -> Result<(i64, i64)> {
        let stream = self.stream.clone();
        for shard in self.oldest_first(&stream, partition, &oldest).await? {
            self.session.front.check_quorum(&self.stream, shard.id)?;
            let request = FindTimeRequest {
                shard: Some(to_shard_ref(self.stream.id, shard.id)),
                partition: partition.into(),
                time_ms,
            };
            let found = self.session.shard_calls(&self.stream).first_since(request).await?;
            if let Some(offset) = found.offset {
                return Ok((offset as i64, found.time_ms));
            }
        }
        Ok(NOT_FOUND)
    }

    /// The offset and the time of the first record that has the highest time of its partition.
    async fn highest_time(&mut self, partition: Partition) -> Result<(i64, i64)> {
        let mut highest = None;
        let stream = self.stream.clone();
        for shard in self.oldest_first(&stream, partition, &oldest).await? {
            self.session.front.check_quorum(&self.stream, shard.id)?;
            let request = FindHighestTimeRequest {
                shard: Some(to_shard_ref(self.stream.id, shard.id)),
                partition: partition.into(),
            };
            let found = self.session.shard_calls(&self.stream).highest_time(request).await?;
            if let Some(offset) = found.offset
                && highest.is_none_or(|(_, highest_ms): (i64, i64)| highest_ms < found.time_ms)
            {
                highest = Some((offset as i64, found.time_ms));
            }
        }
        Ok(highest.unwrap_or(NOT_FOUND))
    }
}

/// The position of the oldest record, in any shard.
pub(crate) fn oldest(_shard: ShardId) -> At {
    At::TrimHorizon(true)
}
