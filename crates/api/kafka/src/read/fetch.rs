//! Fetch: the next records of many partitions, with one call to each shard that has any of them.
//!
//! Holds: a fetch that waits for records holds no memory for them. An offset is called out of range only by the leader of the
//! shard that would have it. A partition goes on in a child only after the seal of the parent.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use kafka_protocol::messages::fetch_request::FetchPartition;
use kafka_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use kafka_protocol::messages::{FetchRequest, FetchResponse};
use thalweg_memory::Purpose;
use thalweg_proto::convert::to_shard_ref;
use thalweg_proto::v1::{PartitionProgress, PartitionRead, ReadPartitionsRequest, ReadPartitionsResponse};
use thalweg_types::{Partition, ShardId, StreamId};
use tokio::time::{Instant, sleep, sleep_until};

use super::{Topic, records};
use crate::connection::Session;
use crate::failure::{Code, Failure, Result};

const ANSWER_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Records are in memory as they are stored, as Kafka has them, and in the frame.
const COPIES: usize = 3;
/// Shards that are read at the same time.
const READS_MAX: usize = 8;
/// A call to a shard must end before its attempt does.
const WAIT_MAX: Duration = Duration::from_secs(2);
/// The pause before the next read, if a shard has no news although it did not wait.
const SPURIOUS_PAUSE: Duration = Duration::from_millis(20);
const BOOKMARKS_MAX: usize = 32_768;

/// Where the partitions of a connection go on. Clients ask by offset alone, which would cost a search each time.
#[derive(Default)]
pub(crate) struct Bookmarks {
    /// With the offset that the client will ask for.
    known: BTreeMap<(StreamId, Partition), (u64, Bookmark)>,
    /// Counts the fetches. Each begins with another partition, so that none starves.
    fetches: usize,
}

#[derive(Clone, Copy)]
struct Bookmark {
    shard: ShardId,
    /// Above the client's offset if no record is between the two.
    offset: u64,
    index: u64,
    /// Whether the last read has reached the end of the partition.
    is_at_end: bool,
}

/// One partition of a fetch.
struct Wanted {
    topic: Topic,
    partition: Partition,
    /// The next offset of the client.
    offset: u64,
    from: Bookmark,
    open_shard: ShardId,
    max_bytes: u32,
    records: Bytes,
    end: u64,
    failure: Option<Failure>,
}

/// The places of the partitions that each shard is asked about, beginning with the preferred one.
type Plan = Vec<(ShardId, Vec<usize>)>;

impl Session {
    pub(crate) async fn fetch(&mut self, request: FetchRequest) -> FetchResponse {
        let deadline = Instant::now() + Duration::from_millis(request.max_wait_ms.max(0) as u64).min(WAIT_MAX);
        let mut catalog = self.catalog_with(request.topics.iter().map(|topic| topic.topic.as_str())).await;
        let mut has_waited = false;
        loop {
            let (mut wanted, mut refused) = (Vec::new(), Vec::new());
            for asked in &request.topics {
                let topic = self.readable(&catalog, &asked.topic);
                for partition in &asked.partitions {
                    let one = topic.clone().and_then(|topic| self.bookmarks.wanted(topic, partition));
                    refused.push(one.map(|one| wanted.push(one)).err());
                }
            }
            let plan = plan(&wanted, self.bookmarks.fetches);
            // A consumer that has all records costs one call to each shard.
            let is_idle = !has_waited && Instant::now() < deadline && wanted.iter().all(|one| one.from.is_at_end);
            if is_idle {
                wanted.iter_mut().for_each(|one| one.end = one.from.offset);
            } else {
                self.bookmarks.fetches += 1;
                self.read(&plan, &mut wanted, request.max_bytes.max(1) as usize).await;
                wanted.iter().for_each(|one| self.bookmarks.note(one));
            }
            let has_news = wanted.iter().any(|one| !one.records.is_empty() || one.failure.is_some());
            if has_news || refused.iter().any(Option::is_some) || !self.wait(&plan, &wanted, deadline).await {
                return self.answer_fetch(request, wanted, refused);
            }
            (catalog, has_waited) = (self.catalog(), true);
        }
    }

    async fn read(&mut self, plan: &Plan, wanted: &mut [Wanted], max_bytes: usize) {
        let share = self.front.parts.memory.share(Purpose::Answers).clone();
        let of_partitions: usize = wanted.iter().map(|one| one.max_bytes as usize).sum();
        let max_bytes = max_bytes.min(of_partitions).min(ANSWER_BYTES_MAX).min(share.limit_bytes() / (2 * COPIES));
        self.answer_memory = None;
        let mut memory = share.reserve(COPIES * max_bytes).await;
        let (bytes_left, shard_bytes) =
            (&AtomicUsize::new(max_bytes), max_bytes.div_ceil(plan.len().clamp(1, READS_MAX)));
        let (session, asked) = (&*self, &*wanted);
        let reads = Vec::from_iter(plan.iter().map(|(shard, places)| async move {
            // When the answer is full, the other shards only tell their ends.
            let max_bytes = shard_bytes.min(bytes_left.load(Ordering::Relaxed)) as u32;
            let answer = session.ask(*shard, places, asked, max_bytes, Duration::ZERO).await?;
            let read = converted(*shard, places, asked, answer)?;
            let bytes = read.records.values().map(Bytes::len).sum();
            bytes_left.update(Ordering::Relaxed, Ordering::Relaxed, |left| left.saturating_sub(bytes));
            Ok(read)
        }));
        let reads: Vec<Result<ShardRead>> = futures::stream::iter(reads).buffered(READS_MAX).collect().await;
        let sources = Vec::from_iter(wanted.iter().map(|one| one.from.shard));
        for ((shard, places), read) in plan.iter().zip(&reads) {
            for (nth, place) in places.iter().enumerate() {
                match read {
                    Ok(read) => wanted[*place].take(*shard, sources[*place] == *shard, read, read.partitions[nth]),
                    Err(failure) => wanted[*place].failure = Some(failure.clone()),
                }
            }
        }
        memory.resize(2 * wanted.iter().map(|one| one.records.len()).sum::<usize>());
        self.answer_memory = Some(memory);
    }

    async fn ask(
        &self,
        shard: ShardId,
        places: &[usize],
        wanted: &[Wanted],
        max_bytes: u32,
        wait: Duration,
    ) -> Result<ReadPartitionsResponse> {
        let stream = &wanted[places[0]].topic.stream;
        self.check_quorum(stream, shard)?;
        let partitions = places.iter().map(|place| &wanted[*place]).map(|one| PartitionRead {
            partition: one.partition.into(),
            offset: one.from.offset,
            index: one.from.index,
            max_bytes: if one.from.shard == shard { one.max_bytes } else { 0 },
        });
        let (shard, wait_ms) = (Some(to_shard_ref(stream.id, shard)), wait.as_millis() as u32);
        let answer = self
            .shard_calls(stream)
            .read(ReadPartitionsRequest { shard, partitions: partitions.collect(), max_bytes, wait_ms })
            .await?;
        if answer.partitions.len() == places.len() { Ok(answer) } else { Err(Code::Unknown.into()) }
    }

    /// Whether to read again. False if all shards have confirmed that they had no record until the deadline.
    async fn wait(&self, plan: &Plan, wanted: &[Wanted], deadline: Instant) -> bool {
        let left = deadline.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return false;
        }
        // The read has come to the end of a shard, or has passed over other partitions.
        if wanted.iter().any(|one| one.from.offset < one.end) {
            sleep(SPURIOUS_PAUSE).await;
            return true;
        }
        let mut waits =
            FuturesUnordered::from_iter(plan.iter().map(|(shard, places)| self.ask(*shard, places, wanted, 0, left)));
        while let Some(answer) = waits.next().await {
            match answer {
                Ok(answer) if answer.partitions.iter().any(|it| it.offset < it.end) => return true,
                Ok(answer) if !answer.is_sealed => {}
                // The children of the shard are not in the catalog yet, or it has no leader.
                _ => {
                    sleep(SPURIOUS_PAUSE).await;
                    return true;
                }
            }
        }
        sleep_until(deadline).await;
        false
    }

    /// `refused` has an entry for each partition of the request, and `wanted` one for each of those that is `None`.
    fn answer_fetch(&self, request: FetchRequest, wanted: Vec<Wanted>, refused: Vec<Option<Failure>>) -> FetchResponse {
        let mut wanted = wanted.into_iter().map(|one| one.failure.map_or(Ok((one.records, one.end as i64)), Err));
        let mut outcomes = refused.into_iter().filter_map(|refused| refused.map(Err).or_else(|| wanted.next()));
        let topics = request.topics.into_iter().map(|topic| {
            let partitions = topic.partitions.iter().zip(&mut outcomes).map(|(asked, outcome)| {
                let answer =
                    PartitionData::default().with_partition_index(asked.partition).with_error_code(self.code(&outcome));
                let (records, end) = outcome.unwrap_or((Bytes::new(), -1));
                answer.with_high_watermark(end).with_last_stable_offset(end).with_records(Some(records))
            });
            FetchableTopicResponse::default().with_partitions(partitions.collect()).with_topic(topic.topic)
        });
        FetchResponse::default().with_responses(topics.collect())
    }
}

/// Each partition needs the shard with its next record, and the open one for its end.
fn plan(wanted: &[Wanted], turn: usize) -> Plan {
    let (mut plan, mut places) = (Plan::new(), BTreeMap::new());
    for place in (0..wanted.len()).map(|nth| (nth + turn) % wanted.len()) {
        let one = &wanted[place];
        for shard in [one.from.shard].into_iter().chain((one.open_shard != one.from.shard).then_some(one.open_shard)) {
            let nth = *places.entry((one.topic.stream.id, shard)).or_insert(plan.len());
            if nth == plan.len() {
                plan.push((shard, Vec::new()));
            }
            plan[nth].1.push(place);
        }
    }
    plan
}

/// The answer of one shard, with the records as Kafka has them.
struct ShardRead {
    records: BTreeMap<Partition, Bytes>,
    partitions: Vec<PartitionProgress>,
    is_sealed: bool,
}

fn converted(shard: ShardId, places: &[usize], wanted: &[Wanted], answer: ReadPartitionsResponse) -> Result<ShardRead> {
    let ReadPartitionsResponse { batches, arrived_ms, partitions, is_sealed } = answer;
    let read = places.iter().map(|place| &wanted[*place]).zip(&partitions).filter(|(one, _)| one.from.shard == shard);
    let offsets = read.map(|(one, progress)| (one.partition, one.from.offset..progress.offset));
    Ok(ShardRead {
        records: records::convert(batches.into_iter().zip(arrived_ms), offsets.collect())?,
        partitions,
        is_sealed,
    })
}

impl Wanted {
    fn take(&mut self, shard: ShardId, is_source: bool, read: &ShardRead, progress: PartitionProgress) {
        self.end = self.end.max(progress.end);
        if !is_source {
            return;
        }
        let stream = &self.topic.stream;
        let floor =
            stream.shards.get(shard).map_or(0, |shard| shard.offset_floor(self.topic.partitions, self.partition));
        // A consumer may have read records that a restore has lost. Its offset is below the floor, and it goes on there.
        if progress.is_expired || (!read.is_sealed && self.offset > progress.end.max(floor)) {
            self.failure = Some(out_of_range(&self.topic, self.partition, self.offset));
            return;
        }
        self.records = read.records.get(&self.partition).cloned().unwrap_or_default();
        if !self.records.is_empty() {
            self.offset = progress.offset;
        }
        let child = stream.shards_of_partition(self.partition).take_while(|newer| newer.id != shard).last();
        self.from = Bookmark::after(shard, child.map(|child| child.id), read.is_sealed, progress);
    }
}

impl Bookmark {
    /// Where a partition continues after a read of `shard`. `child` is the partition's next shard in the catalog.
    fn after(shard: ShardId, child: Option<ShardId>, is_sealed: bool, progress: PartitionProgress) -> Bookmark {
        // A leader that was replaced, or has just been elected, may lack the last records of its shard, and the seal.
        match child.filter(|_| is_sealed && progress.offset >= progress.end) {
            Some(child) => Bookmark { shard: child, offset: progress.offset, index: 0, is_at_end: false },
            None => Bookmark {
                shard,
                offset: progress.offset,
                index: progress.index,
                is_at_end: progress.offset == progress.end && !is_sealed && child.is_none(),
            },
        }
    }
}

fn out_of_range(topic: &Topic, partition: Partition, offset: u64) -> Failure {
    let name = &topic.stream.name;
    Code::OffsetOutOfRange
        .because(format!("offset {offset} in partition {partition} of `{name}` has expired or was never assigned"))
}

impl Bookmarks {
    fn wanted(&self, topic: Topic, asked: &FetchPartition) -> Result<Wanted> {
        let partition = topic.partition(asked.partition)?;
        let offset = u64::try_from(asked.fetch_offset).map_err(|_| Code::OffsetOutOfRange)?;
        let shards = || topic.stream.shards_of_partition(partition);
        let known = self.known.get(&(topic.stream.id, partition)).filter(|(expected, _)| *expected == offset);
        let known = known.map(|(_, bookmark)| *bookmark).filter(|known| topic.stream.shards.get(known.shard).is_some());
        let found = || {
            let shard = shards().find(|shard| shard.inherited_offset(topic.partitions, partition) <= offset)?;
            Some(Bookmark { shard: shard.id, offset, index: 0, is_at_end: false })
        };
        let from = known.or_else(found).ok_or_else(|| out_of_range(&topic, partition, offset))?;
        let open_shard = shards().next().ok_or(Code::LeaderNotAvailable)?.id;
        let max_bytes = asked.partition_max_bytes.max(1) as u32;
        Ok(Wanted {
            topic,
            partition,
            offset,
            from,
            open_shard,
            max_bytes,
            records: Bytes::new(),
            end: 0,
            failure: None,
        })
    }

    fn note(&mut self, one: &Wanted) {
        if self.known.len() >= BOOKMARKS_MAX {
            self.known.pop_first();
        }
        self.known.insert((one.topic.stream.id, one.partition), (one.offset, one.from));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The parent has the offsets below 8, but its deposed leader knows only those below 5.
    #[test]
    fn a_fetch_skips_no_record_at_the_end_of_a_closed_shard() {
        const PARENT: ShardId = ShardId(0);
        const CHILD: ShardId = ShardId(1);
        let after = |offset, end, is_sealed| {
            let progress = PartitionProgress { offset, end, ..PartitionProgress::default() };
            let next = Bookmark::after(PARENT, Some(CHILD), is_sealed, progress);
            assert!(!next.is_at_end, "the next fetch must read instead of waiting");
            (next.shard, next.offset)
        };
        assert_eq!(after(5, 5, false), (PARENT, 5), "the deposed leader lacks the seal");
        assert_eq!(after(7, 8, true), (PARENT, 7), "the new leader has another record");
        assert_eq!(after(8, 8, true), (CHILD, 8));
    }
}
