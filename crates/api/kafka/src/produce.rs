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
//! A [`round`] has the requests that a connection has received together. Its batches for a topic are [`merge`]d into
//! shared log entries, and sent [`ahead`]. This file writes a single batch, which covers every other case.
//!
//! Holds: no part of a batch is written before all parts of its predecessor are, on whichever node either arrives.

mod ahead;
mod divide;
mod epochs;
mod merge;
mod quota;
mod round;
mod route;
mod sequence;

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use futures::future::join_all;
use futures::{StreamExt, TryStreamExt};
use kafka_protocol::messages::{InitProducerIdRequest, InitProducerIdResponse, ProducerId};
use parking_lot::Mutex;
use thalweg_catalog::{Shard, Stream};
use thalweg_memory::Reservation;
use thalweg_proto::convert::{sequence_number, to_shard_ref};
use thalweg_proto::errors::Reason;
use thalweg_proto::v1::position::At;
use thalweg_proto::v1::{DescribeProducerRequest, ProducerTag};
use thalweg_types::{RecordBatch, ShardId};
use tokio::time::Instant;

use crate::connection::Session;
use crate::failure::{Code, Failure, Result};
use crate::first_bits;
use crate::read::{Shards, log_start};
use crate::wire::batch::Batch;
use divide::Division;
use epochs::Admission;
pub(crate) use epochs::Epochs;
pub(crate) use round::{ROUND_REQUESTS_MAX, Round};
use route::Route;
use sequence::{Known, Numbered, Start, Windows};

/// The partitions that producers see in a stream that is no topic. The number is fixed, so that a key stays in its
/// partition, and thus in order, while the shards change.
pub(crate) const WRITE_PARTITIONS: u32 = 6;
/// Log entries of a round, and questions to shards, that are under way at the same time.
const CALLS_MAX: usize = 64;
/// Producers and partitions that a connection remembers. For others, the shards are asked.
const REMEMBERED_MAX: usize = 16_384;
/// After this silence, a producer may have raised its epoch at another node. Clients give up on a batch much later.
const EPOCH_CHECK_AFTER: Duration = Duration::from_secs(30);

/// What a connection knows of its producers.
pub(crate) struct Producers {
    /// The id and the sequence for batches that have none, so that the node's own retries write nothing twice.
    random: u128,
    records: AtomicU64,
    remembered: Mutex<BTreeMap<u128, Remembered>>,
}

/// What a connection knows of an idempotent producer in one epoch and one partition.
#[derive(Clone, Copy)]
struct Remembered {
    known: Known,
    /// `None` while the shards have yet to confirm its epoch.
    heard: Option<Heard>,
}

/// The last batch of a producer whose epoch was not fenced.
#[derive(Clone, Copy)]
struct Heard {
    at: Instant,
    admission: Admission,
}

impl Heard {
    fn is_recent(&self) -> bool {
        self.at.elapsed() < EPOCH_CHECK_AFTER
    }
}

impl Producers {
    pub(crate) fn new(random: u128) -> Producers {
        Producers { random, records: AtomicU64::new(0), remembered: Mutex::default() }
    }

    pub(crate) fn positions(&self) -> usize {
        self.remembered.lock().len()
    }

    fn get(&self, producer: u128) -> Option<Remembered> {
        self.remembered.lock().get(&producer).copied()
    }

    fn set(&self, producer: u128, remembered: Remembered) {
        let mut all = self.remembered.lock();
        if all.len() >= REMEMBERED_MAX && !all.contains_key(&producer) {
            all.pop_first();
        }
        all.insert(producer, remembered);
    }
}

/// A well-formed batch of a request.
struct Incoming {
    batch: Batch,
    /// Stands for the producer, its epoch, the stream and the partition.
    producer: u128,
    /// Provisional if the producer is idempotent, because its sequence may have wrapped around.
    numbered: Numbered,
    /// The error says why the batch may not be written.
    route: Result<Route>,
}

/// One batch on its way.
struct Write<'s> {
    session: &'s Session,
    route: Route,
    batch: Batch,
    producer: u128,
    /// Whether a merged entry may have written the batch already.
    is_retry: bool,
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

    /// Whatever makes the batch fail, the connection remembers it, so that the batches behind it do not overtake it.
    async fn write_batch(&self, incoming: Incoming, is_retry: bool, deadline: Instant) -> Result<Written> {
        let Incoming { batch, producer, mut numbered, route } = incoming;
        let is_idempotent = batch.producer.is_some();
        let before = self.producers.get(producer);
        let known = before.map(|before| before.known);
        let mut heard = None;
        let outcome = async {
            let route = route?;
            if Instant::now() >= deadline {
                return Err(Code::TimedOut.because("the request timed out while earlier batches were being written"));
            }
            let append_time_ms = self.append_time_ms(&route.stream);
            let mut write = Write { session: self, route, batch, producer, is_retry, append_time_ms, deadline };
            heard = write.check_epoch(before.and_then(|before| before.heard)).await?;
            let mut start = if is_idempotent { write.start(known).await? } else { Start::new(numbered) };
            numbered = start.numbered;
            let written = write.write(&mut start).await?;
            let whole = Known::Written(numbered, write.route.open_shards);
            Ok((written, if start.has_successor { Known::Repeated } else { whole }))
        };
        let outcome: Result<(Written, Known)> = outcome.await;
        if is_idempotent {
            let known = outcome.as_ref().map_or(Known::after_failure(known, numbered), |(_, known)| *known);
            self.producers.set(producer, Remembered { known, heard });
        }
        outcome.map(|(written, _)| written)
    }

    /// The time that replaces the producer's times, if the topic has `LogAppendTime`.
    fn append_time_ms(&self, stream: &Stream) -> Option<i64> {
        stream.settings.kafka.uses_append_time().then(|| self.front.parts.node.clock.now().0 as i64)
    }
}

impl Write<'_> {
    /// Fails if the producer has a later epoch. The shards are asked unless the connection has recently heard from it.
    async fn check_epoch(&self, before: Option<Heard>) -> Result<Option<Heard>> {
        let Some((id, epoch)) = self.batch.producer else { return Ok(None) };
        let Route { stream, partition, .. } = &self.route;
        let at = Instant::now();
        let earlier = before.map(|heard| heard.admission);
        let admission = self.session.front.epochs.admit(
            &self.session.shares.tenant,
            (id, epoch),
            stream.id,
            *partition,
            earlier,
        )?;
        let is_recent = before.is_some_and(|heard| heard.is_recent());
        if let Some(next) = epoch.checked_add(1).filter(|_| !is_recent) {
            let successor = producer_key(with_epoch(id, next), (*partition).into(), stream.name.as_str());
            if !self.ask_shards(successor).await?.is_empty() {
                return Err(epochs::fenced(id, epoch));
            }
        }
        Ok(Some(Heard { at, admission }))
    }

    /// Decides whether the batch of an idempotent producer may be written. `known` is what the connection has seen of it.
    async fn start(&mut self, known: Option<Known>) -> Result<Start> {
        let (first, count) = (self.batch.first_sequence, self.batch.record_count);
        match known {
            Some(Known::Written(last, shards)) if last.is_followed_by(first) && shards == self.route.open_shards => {
                Ok(Start::new(last.next(count)))
            }
            _ => self.decide(|windows| sequence::judge(first, count, known, windows)).await,
        }
    }

    fn left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    /// Waits until the catalog has the children of a sealed shard.
    async fn follow_seal(&mut self, shard: ShardId) -> Result<()> {
        let stream = self.session.after_closing(&self.route.stream, shard, self.deadline).await?;
        self.route = Route::new(stream, self.route.partition);
        Ok(())
    }

    fn describe_request(&self, shard: ShardId, producer: u128) -> DescribeProducerRequest {
        let shard = Some(to_shard_ref(self.route.stream.id, shard));
        DescribeProducerRequest { shard, producer_id: producer.to_le_bytes().to_vec().into() }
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
            match sealed.find(|shard| self.route.stream.shards.get(*shard).is_some_and(Shard::is_open)) {
                Some(shard) => self.follow_seal(shard).await?,
                None => return Ok(windows),
            }
        }
    }

    /// Asks all shards that may have a part of a producer's last batches.
    async fn ask_shards(&self, producer: u128) -> Result<Windows> {
        let Route { stream, partition, .. } = &self.route;
        let node = &self.session.front.parts.node;
        let since = sequence::first_attempt_since(self.batch.first_time_ms, (node.time_lower_bound)());
        let is_old = |shard: &Shard| shard.closed_at().is_some_and(|closed| closed < since);
        // Until the stream became a topic, its batches were divided by key.
        let may_have_parts = stream.settings.partitions.is_none()
            || stream.visible_shards().any(|shard| !is_old(shard) && stream.partitions_of(shard).is_none());
        let shards = match may_have_parts {
            true => Vec::from_iter(stream.visible_shards()),
            false => stream.shards_of_partition(*partition).collect(),
        };
        let (old, asked) = shards.into_iter().partition::<Vec<&Shard>, _>(|shard| is_old(shard));
        asked.iter().try_for_each(|shard| self.session.front.check_quorum(stream, shard.id))?;
        let calls = &node.client.partitions(&stream.name, self.left());
        let asks = Vec::from_iter(asked.into_iter().map(|shard| {
            let (id, range) = (shard.id, shard.range);
            let request = self.describe_request(id, producer);
            async move { calls.producer(request).await.map(|window| (id, range, window)) }
        }));
        let shards = futures::stream::iter(asks).buffered(CALLS_MAX).try_collect().await?;
        // A parent that compaction has absorbed is deleted without raising `trimmed_until`.
        let has_absorbed = |shard: &&Shard| stream.settings.kafka.is_compacted() && stream.has_lost_parent(shard);
        let absorbed = stream.shards_of_partition(*partition).filter(has_absorbed).map(|shard| shard.opened_at);
        let unasked_until =
            old.iter().filter_map(|shard| shard.closed_at()).chain(absorbed).fold(stream.trimmed_until, Ord::max);
        Ok(Windows { shards, unasked_until })
    }

    /// Writes the parts that no shard has yet.
    async fn write(&mut self, start: &mut Start) -> Result<Written> {
        loop {
            if start.is_whole() {
                let is_one_part = start.written.len() == 1;
                let place = start.written.first().filter(|_| is_one_part).map(|(shard, _, index)| (*shard, *index));
                return self.written_at(place, start.numbered).await;
            }
            let has_offsets = self.division(start).partition_hash_key.is_some();
            let (parts, _memory) = self.divide(start).await?;
            parts.iter().try_for_each(|(shard, _)| self.session.front.check_quorum(&self.route.stream, *shard))?;
            let tag = ProducerTag {
                producer_id: self.producer.to_le_bytes().to_vec().into(),
                sequence: start.numbered.tag(),
                has_gaps: true,
                follows: None,
                is_retry: self.is_retry,
            };
            let client = &self.session.front.parts.node.client;
            let appends = parts
                .iter()
                .map(|(shard, part)| client.append_numbered(&self.route.stream.name, *shard, part, &tag, self.left()));
            let mut place = None;
            let mut closed = None;
            for ((shard, part), answer) in parts.iter().zip(join_all(appends).await) {
                match answer {
                    // Another attempt has divided the batch differently. The retry finds out what is missing.
                    Ok(answer) if answer.record_count as usize != part.record_count() => {
                        return Err(Code::TimedOut
                            .because(format!("`{}` is being converted into a topic", self.route.stream.name)));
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
            let Some(closed) = closed else { return self.written_at(place, start.numbered).await };
            self.follow_seal(closed).await?;
            *start = self.decide(|windows| windows.start(start.numbered)).await?;
        }
    }

    fn division<'d>(&'d self, start: &'d Start) -> Division<'d> {
        self.route.division(self.producer, start, self.append_time_ms)
    }

    async fn divide(&self, start: &Start) -> Result<(Vec<(ShardId, RecordBatch)>, Reservation)> {
        let division = self.division(start);
        let share = &self.session.shares.records;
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
        let log_start = offset.map(|_| log_start(&self.route.stream, self.route.partition, removed_until));
        Written { offset, log_start, append_time_ms: self.append_time_ms }
    }

    /// Looks up the offset of a batch that an earlier attempt has written at this log index.
    async fn written_at(&self, place: Option<(ShardId, u64)>, numbered: Numbered) -> Result<Written> {
        let Route { stream, partition, .. } = &self.route;
        let shard = place.and_then(|(shard, index)| Some((stream.shards.get(shard)?, index)));
        let has_partition = |shard: &Shard| stream.shards_of_partition(*partition).any(|it| it.id == shard.id);
        let Some((shard, index)) = shard.filter(|(shard, _)| has_partition(shard)) else {
            return Ok(self.written(None, 0));
        };
        let found = tokio::time::timeout_at(self.deadline, self.offset_at(shard, index, numbered)).await;
        let late = |_| Code::TimedOut.because("the batch is written, but its offset was not found in time");
        match found.map_err(late)? {
            Ok(offset) => Ok(self.written(offset, 0)),
            // The other transient codes would tell the client that the batch is not written.
            Err(failure) if failure.code.is_transient() => Err(Code::TimedOut.because(failure.text)),
            Err(failure) => Err(failure),
        }
    }

    /// In a merged entry, earlier batches of the producer may precede this one.
    async fn offset_at(&self, shard: &Shard, index: u64, numbered: Numbered) -> Result<Option<u64>> {
        let mut shards = Shards::new(self.session, self.route.stream.clone());
        let Some(offsets) = shards.offsets(shard, self.route.partition, At::AtIndex(index)).await? else {
            return Ok(None);
        };
        let calls = self.session.shard_calls(&self.route.stream);
        let window = calls.producer(self.describe_request(shard.id, self.producer)).await?;
        Ok(sequence::records_before(numbered, &window.batches).map(|records| offsets.start + records))
    }
}
