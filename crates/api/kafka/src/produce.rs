//! Writes the batches of producers.
//!
//! ```text
//!   batch ──► in order? ──────────────► divide ──► a part to each shard ──► all written: the answer
//!             the connection knows,       ▲            │ a shard is closed
//!             or else the shards ─────────┴────────────┘
//! ```
//! In a topic, a batch goes to the shard of its partition. In another stream the MD5 of each key decides, as for all other
//! writers, so a batch has a part for several shards. Each part has the producer's [`sequence`], and so each shard knows a
//! retry of its part.
//!
//! Holds: no part of a batch is written before all parts of its predecessor are, on whichever node either arrives.

mod divide;
mod epochs;
mod sequence;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::join_all;
use futures::{StreamExt, TryStreamExt};
use kafka_protocol::messages::produce_request::PartitionProduceData;
use kafka_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use kafka_protocol::messages::{
    InitProducerIdRequest, InitProducerIdResponse, ProduceRequest, ProduceResponse, ProducerId,
};
use parking_lot::Mutex;
use thalweg_catalog::{FeatureLevel, Shard, Stream};
use thalweg_memory::{Purpose, Reservation};
use thalweg_proto::convert::{sequence_number, to_shard_ref};
use thalweg_proto::errors::Reason;
use thalweg_proto::v1::position::At;
use thalweg_proto::v1::{DescribeProducerRequest, ProducerTag};
use thalweg_types::{Partition, RecordBatch, ShardId};
use tokio::time::Instant;

use crate::connection::{Session, serving, stream_name};
use crate::failure::{Code, Failure, Result};
use crate::first_bits;
use crate::read::{Shards, Topic};
use crate::wire::batch::Batch;
use divide::Division;
pub(crate) use epochs::Epochs;
use sequence::{Known, Numbered, OpenShards, Start, Windows};

/// The partitions that producers see in a stream that is no topic. The number is fixed, so that a key stays in its
/// partition, and thus in order, while the shards change.
pub(crate) const WRITE_PARTITIONS: u32 = 6;
/// Batches of a request, and questions to shards, that are under way at the same time.
const CALLS_MAX: usize = 64;
/// Producers and partitions that a connection remembers. For others, the shards are asked.
const REMEMBERED_MAX: usize = 16_384;
/// A shard that closed earlier is not asked about a producer. No client retries for so long.
const CLOSED_SHARDS_MS: u64 = 3_600_000;
/// After this silence, a producer may have raised its epoch at another node. Clients give up on a batch much later.
const EPOCH_CHECK_AFTER: Duration = Duration::from_secs(30);
/// Shorter than clients wait by default, so that they get the reason.
const TIMEOUT_MAX: Duration = Duration::from_secs(20);
const TIMEOUT_MIN: Duration = Duration::from_secs(1);

/// What a connection knows of its producers.
pub(crate) struct Producers {
    /// The id and the sequence for batches that have none, so that the node's own retries write nothing twice.
    random: u128,
    records: AtomicU64,
    /// With the arrival of the producer's last batch, unless the shards have yet to confirm its epoch.
    known: Mutex<BTreeMap<u128, (Known, Option<Instant>)>>,
}

impl Producers {
    pub(crate) fn new(random: u128) -> Producers {
        Producers { random, records: AtomicU64::new(0), known: Mutex::default() }
    }
}

/// One batch on its way.
struct Write<'s> {
    session: &'s Session,
    stream: Arc<Stream>,
    partition: Partition,
    batch: Batch,
    /// Stands for the producer, its epoch, the stream and the partition.
    producer: u128,
    append_time_ms: Option<i64>,
    deadline: Instant,
}

/// Where a batch is in a topic. A stream without partitions has no offsets.
#[derive(Clone, Copy, Default)]
struct Written {
    offset: Option<u64>,
    log_start: Option<u64>,
    append_time_ms: Option<i64>,
}

/// The id under which the shards know a producer in one epoch and one partition.
fn producer_key(id: u128, partition: i32, topic: &str) -> u128 {
    first_bits(&[&id.to_le_bytes()[..], &partition.to_le_bytes(), topic.as_bytes()].concat())
}

fn with_epoch(id: i64, epoch: i16) -> u128 {
    (id as u128) << 16 | u128::from(epoch as u16)
}

impl Session {
    pub(crate) fn init_producer(&self, request: &InitProducerIdRequest) -> InitProducerIdResponse {
        let id = match request.transactional_id.as_ref().filter(|id| !id.is_empty()) {
            Some(_) => Err(Failure::no_transactions()),
            None => self.permit(Code::ClusterDenied, &[], None).map(|()| (self.front.draw() as u64 >> 1) as i64),
        };
        InitProducerIdResponse::default().with_error_code(self.code(&id)).with_producer_id(ProducerId(id.unwrap_or(-1)))
    }

    /// `None` if the producer wants no answer. It can then only learn of a failure by the end of its connection.
    pub(crate) async fn produce(&self, request: ProduceRequest) -> Result<Option<ProduceResponse>, String> {
        let timeout = Duration::from_millis(request.timeout_ms.max(0) as u64).clamp(TIMEOUT_MIN, TIMEOUT_MAX);
        let catalog = self.catalog_with(request.topic_data.iter().map(|topic| topic.name.as_str())).await;
        let (deadline, mut responses) = (Instant::now() + timeout, Vec::new());
        let mut writes = Vec::new();
        for (place, topic) in request.topic_data.into_iter().enumerate() {
            let stream = stream_name(&topic.name).and_then(|name| {
                self.permit(Code::TopicDenied, &[&["PutRecords"]], Some(&name))?;
                check_request(request.acks, catalog.feature_level())?;
                serving(&catalog, &name)
            });
            responses.push(TopicProduceResponse::default().with_name(topic.name.clone()));
            writes
                .extend(topic.partition_data.into_iter().map(|data| (place, topic.name.clone(), stream.clone(), data)));
        }
        let written = futures::stream::iter(writes).map(|(place, name, stream, data)| async move {
            let answer = PartitionProduceResponse::default().with_index(data.index);
            let written = self.write_batch(&name, stream, data, deadline).await;
            let (code, why) = self.code_and_text(&written);
            let Written { offset, log_start, append_time_ms } = written.unwrap_or_default();
            let answer = answer
                .with_base_offset(offset.map_or(-1, u64::cast_signed))
                .with_log_start_offset(log_start.map_or(-1, u64::cast_signed))
                .with_log_append_time_ms(append_time_ms.unwrap_or(-1));
            (place, answer.with_error_code(code).with_error_message(why))
        });
        let written: Vec<_> = written.buffered(CALLS_MAX).collect().await;
        if request.acks == 0 {
            let has_failed = written.iter().any(|(_, answer)| answer.error_code != 0);
            return if has_failed { Err("records with `acks=0` were not written".to_owned()) } else { Ok(None) };
        }
        written.into_iter().for_each(|(place, answer)| responses[place].partition_responses.push(answer));
        Ok(Some(ProduceResponse::default().with_responses(responses)))
    }

    /// Whatever makes the batch fail, the connection remembers it, so that the batches behind it do not overtake it.
    async fn write_batch(
        &self,
        name: &str,
        stream: Result<Arc<Stream>>,
        data: PartitionProduceData,
        deadline: Instant,
    ) -> Result<Written> {
        let batch = Batch::parse(&data.records.unwrap_or_default())?;
        let id = batch.producer.map(|(id, epoch)| with_epoch(id, epoch));
        let producer = producer_key(id.unwrap_or(self.producers.random), data.index, name);
        let (known, heard) = self.producers.known.lock().get(&producer).copied().unzip();
        let is_recent = heard.flatten().is_some_and(|heard| heard.elapsed() < EPOCH_CHECK_AFTER);
        let arrived = Instant::now();
        let mut heard = None;
        let mut numbered = Numbered::at(batch.first_sequence as u64, batch.record_count);
        let outcome = async {
            let stream = stream?;
            let count = stream.settings.partitions.map_or(WRITE_PARTITIONS, |partitions| partitions.0);
            let partition = crate::read::partition(&stream, count, data.index)?;
            let append_time_ms =
                stream.settings.kafka.uses_append_time().then(|| self.front.parts.node.clock.now().0 as i64);
            let mut write = Write { session: self, stream, partition, batch, producer, append_time_ms, deadline };
            write.check_epoch(is_recent).await?;
            heard = Some(arrived);
            let mut start = write.start(known).await?;
            numbered = start.numbered;
            let written = write.write(&mut start).await?;
            Ok((
                written,
                if start.has_successor { Known::Repeated } else { Known::Written(numbered, write.open_shards()) },
            ))
        };
        let outcome: Result<_> = outcome.await;
        if id.is_some() {
            let mut remembered = self.producers.known.lock();
            if remembered.len() >= REMEMBERED_MAX {
                remembered.pop_first();
            }
            let known = outcome.as_ref().map_or(Known::after_failure(known, numbered), |(_, known)| *known);
            remembered.insert(producer, (known, heard));
        }
        outcome.map(|(written, _)| written)
    }
}

fn check_request(acks: i16, level: FeatureLevel) -> Result<()> {
    match acks {
        _ if level < FeatureLevel::MANAGED_JOBS => {
            Err(Code::LeaderNotAvailable.because("the Kafka API is unavailable until all nodes are upgraded"))
        }
        -1..=1 => Ok(()),
        _ => Err(Code::InvalidAcks.because("`acks` must be 0, 1 or all")),
    }
}

impl Write<'_> {
    /// Fails if the producer has a later epoch. The shards are asked unless the connection has recently heard from it.
    async fn check_epoch(&self, is_recent: bool) -> Result<()> {
        let Some((id, epoch)) = self.batch.producer else { return Ok(()) };
        self.session.front.epochs.lock().admit((id, epoch), self.stream.id, self.partition)?;
        let Some(next) = epoch.checked_add(1).filter(|_| !is_recent) else { return Ok(()) };
        let successor = producer_key(with_epoch(id, next), self.partition.into(), self.stream.name.as_str());
        if self.ask_shards(successor).await?.is_empty() { Ok(()) } else { Err(epochs::fenced(id, epoch)) }
    }

    /// Decides whether the batch may be written. `known` is what the connection has seen of its producer.
    async fn start(&mut self, known: Option<Known>) -> Result<Start> {
        let (first, count) = (self.batch.first_sequence, self.batch.record_count);
        match (self.batch.producer, known) {
            (Some(_), Some(Known::Written(last, shards)))
                if last.is_followed_by(first) && shards == self.open_shards() =>
            {
                Ok(Start::new(last.next(count)))
            }
            (Some(_), _) => self.decide(|windows| sequence::judge(first, count, known, windows)).await,
            (None, _) => {
                let first = self.session.producers.records.fetch_add(count.into(), Ordering::Relaxed);
                Ok(Start::new(Numbered::at(first, count)))
            }
        }
    }

    fn open_shards(&self) -> OpenShards {
        OpenShards::of(&self.stream, self.partition)
    }

    fn left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    /// Asks again before a refusal: shards answer at different moments, between which another attempt may write its parts.
    async fn decide(&mut self, rule: impl Fn(&Windows) -> Result<Start>) -> Result<Start> {
        match rule(&self.windows().await?) {
            Ok(start) => Ok(start),
            Err(_) => rule(&self.windows().await?),
        }
    }

    /// What the shards know of the producer. This node's catalog may lack the newest ones, so it follows each seal.
    async fn windows(&mut self) -> Result<Windows> {
        loop {
            let windows = self.ask_shards(self.producer).await?;
            let mut sealed = windows.shards.iter().filter(|(.., window)| window.is_sealed).map(|(shard, ..)| *shard);
            match sealed.find(|shard| self.stream.shards.get(*shard).is_some_and(Shard::is_open)) {
                Some(shard) => self.stream = self.session.after_closing(&self.stream, shard, self.deadline).await?,
                None => return Ok(windows),
            }
        }
    }

    /// Asks all shards that may have a part of a producer's last batches.
    async fn ask_shards(&self, producer: u128) -> Result<Windows> {
        let node = &self.session.front.parts.node;
        let since = node.clock.now().minus_ms(CLOSED_SHARDS_MS);
        let is_old = |shard: &Shard| shard.closed_at().is_some_and(|closed| closed < since);
        // Until the stream became a topic, its batches were divided by key.
        let may_have_parts = self.stream.settings.partitions.is_none()
            || self.stream.visible_shards().any(|shard| !is_old(shard) && self.stream.partitions_of(shard).is_none());
        let shards = match may_have_parts {
            true => Vec::from_iter(self.stream.visible_shards()),
            false => self.stream.shards_of_partition(self.partition).collect(),
        };
        let (old, asked) = shards.into_iter().partition::<Vec<&Shard>, _>(|shard| is_old(shard));
        asked.iter().try_for_each(|shard| self.session.check_quorum(&self.stream, shard.id))?;
        let calls = &node.client.partitions(&self.stream.name, self.left());
        let asks = Vec::from_iter(asked.into_iter().map(|shard| {
            let (id, range) = (shard.id, shard.range);
            let request = DescribeProducerRequest {
                shard: Some(to_shard_ref(self.stream.id, id)),
                producer_id: producer.to_le_bytes().to_vec().into(),
            };
            async move { calls.producer(request).await.map(|window| (id, range, window)) }
        }));
        let shards = futures::stream::iter(asks).buffered(CALLS_MAX).try_collect().await?;
        let unasked_until = old.iter().filter_map(|shard| shard.closed_at()).fold(self.stream.trimmed_until, Ord::max);
        Ok(Windows { shards, unasked_until })
    }

    /// Writes the parts that no shard has yet.
    async fn write(&mut self, start: &mut Start) -> Result<Written> {
        loop {
            if start.is_whole() {
                let is_one_part = start.written.len() == 1;
                let place = start.written.first().filter(|_| is_one_part).map(|(shard, _, index)| (*shard, *index));
                return self.written_at(place).await;
            }
            let has_offsets = self.division(start).partition_hash_key().is_some();
            let (parts, _memory) = self.divide(start).await?;
            parts.iter().try_for_each(|(shard, _)| self.session.check_quorum(&self.stream, *shard))?;
            let tag = ProducerTag {
                producer_id: self.producer.to_le_bytes().to_vec().into(),
                sequence: start.numbered.tag(),
                has_gaps: true,
                is_retry: false,
            };
            let client = &self.session.front.parts.node.client;
            let appends = parts
                .iter()
                .map(|(shard, part)| client.append_numbered(&self.stream.name, *shard, part, &tag, self.left()));
            let mut place = None;
            let mut closed = None;
            for ((shard, part), answer) in parts.iter().zip(join_all(appends).await) {
                match answer {
                    // Another attempt has divided the batch differently. The retry finds out what is missing.
                    Ok(answer) if answer.record_count as usize != part.record_count() => {
                        return Err(Code::TimedOut.because(format!("`{}` is becoming a topic", self.stream.name)));
                    }
                    Ok(_) if !has_offsets => {}
                    Ok(answer) if answer.first_offset.is_some() => {
                        return Ok(self.written(answer.first_offset, answer.removed_until));
                    }
                    Ok(answer) => place = Some((*shard, sequence_number(&answer.first_sequence_number)?.raft_index())),
                    Err(failed) if failed.error.reason() == Some(Reason::ShardClosed) => closed = Some(*shard),
                    Err(failed) if failed.perhaps_applied => {
                        return Err(Code::TimedOut.because(failed.error.to_string()));
                    }
                    Err(failed) => return Err(failed.error.into()),
                }
            }
            let Some(closed) = closed else { return self.written_at(place).await };
            self.stream = self.session.after_closing(&self.stream, closed, self.deadline).await?;
            *start = self.decide(|windows| windows.start(start.numbered)).await?;
        }
    }

    fn division<'d>(&'d self, start: &'d Start) -> Division<'d> {
        let Write { partition, producer, append_time_ms, .. } = *self;
        Division { stream: &self.stream, partition, producer, start, append_time_ms }
    }

    async fn divide(&self, start: &Start) -> Result<(Vec<(ShardId, RecordBatch)>, Reservation)> {
        let division = self.division(start);
        let share = self.session.front.parts.memory.share(Purpose::PlainRecords);
        let parts = division.parts(&self.batch)?;
        let bytes = parts.iter().map(|(_, part)| part.bytes().len()).sum();
        if let Some(memory) = share.try_reserve(bytes) {
            return Ok((parts, memory));
        }
        // A small batch may unpack to a large one, so it waits as it came.
        drop(parts);
        let memory = tokio::time::timeout_at(self.deadline, share.reserve(bytes)).await;
        let memory =
            memory.map_err(|_| Code::TimedOut.because("the node's memory budget for incoming records is exhausted"))?;
        Ok((division.parts(&self.batch)?, memory))
    }

    fn written(&self, offset: Option<u64>, removed_until: u64) -> Written {
        let topic = offset.and_then(|_| Topic::of(self.stream.clone()).ok());
        let log_start = topic.map(|topic| topic.log_start(self.partition, removed_until));
        Written { offset, log_start, append_time_ms: self.append_time_ms }
    }

    /// Looks up the offset of a batch that an earlier attempt has written at this log index.
    async fn written_at(&self, place: Option<(ShardId, u64)>) -> Result<Written> {
        let shard = place.and_then(|(shard, index)| Some((self.stream.shards.get(shard)?, index)));
        let has_partition = |shard: &Shard| self.stream.shards_of_partition(self.partition).any(|it| it.id == shard.id);
        let Some((shard, index)) = shard.filter(|(shard, _)| has_partition(shard)) else {
            return Ok(self.written(None, 0));
        };
        let offsets =
            Shards::new(self.session, self.stream.clone()).offsets(shard, self.partition, At::AtIndex(index)).await?;
        Ok(self.written(Some(offsets.start), 0))
    }
}
