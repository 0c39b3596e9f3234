//! Reading one shard: positions, pages, and one page at a time.
//!
//! Holds: the records of a page lie at or after the requested position, in order, and
//! [`ReadPage::next_index`] continues right after the last of them. If a node returns an empty page but may lack
//! records, a second node is asked before the caller gets the empty page.

mod attempt;
pub(crate) mod within;

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use thalweg_proto::convert::to_shard_ref;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::v1::record_service_client::RecordServiceClient;
use thalweg_proto::v1::{self, position::At};
use thalweg_types::{BatchOffsets, RecordBatch, SequenceNumber, ShardId, StreamId, StreamName, UnixMillis};
use tokio::time::Instant;

pub use super::record::ConsumedRecord;
use crate::client::Client;
use crate::internal::{BatchAtRest, KeySearch};
use crate::routing::{Routing, RoutingError};
use crate::transport::backoff::Backoff;
use crate::transport::call::ask_at;
use crate::transport::connect::MESSAGE_BYTES_MAX;
use crate::transport::retry::{CATALOG_DELAY_MAX, Idempotency, RetryDecision, may_be_outdated, retry_decision};
use crate::user_record::{PartitionOffset, UserRecord};

/// How long a second node may take after an empty page that may lack records.
const SECOND_NODE_TIMEOUT: Duration = Duration::from_millis(500);
/// How long a read waits for a quota, in addition to its timeout.
const QUOTA_WAIT_MAX: Duration = Duration::from_secs(300);

/// Where in a shard to start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Position {
    /// The oldest record still retained.
    TrimHorizon,
    /// After the newest record committed now.
    Latest,
    /// At this record.
    At(SequenceNumber),
    /// Right after this record.
    After(SequenceNumber),
    /// At the first record that arrived then or later.
    AtTime(UnixMillis),
    /// Where an earlier page ended: its `next_index`.
    Index(u64),
}

impl From<Position> for v1::Position {
    fn from(position: Position) -> v1::Position {
        let at = match position {
            Position::TrimHorizon => At::TrimHorizon(true),
            Position::Latest => At::Latest(true),
            Position::At(number) => At::AtSequenceNumber(number.to_string()),
            Position::After(number) => At::AfterSequenceNumber(number.to_string()),
            Position::AtTime(time) => At::AtTimestampMs(time.0),
            Position::Index(index) => At::AtIndex(index),
        };
        v1::Position { at: Some(at) }
    }
}

/// Consecutive committed records of one shard. A page with headers has [`UserRecord`]s, which are not unpacked yet: see
/// [`UserRecord::unpack`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadPage<R = ConsumedRecord> {
    /// The shard.
    pub shard: ShardId,
    /// Records in order; may be empty.
    pub records: Vec<R>,
    /// Where to continue: [`Position::Index`] of this value.
    pub next_index: u64,
    /// How far the end of this page is behind the newest record; 0 at the end of the shard.
    pub millis_behind_latest: u64,
    /// The child shards, if the shard is closed and everything in it has been read.
    pub end: Option<Vec<ShardId>>,
    /// When the shard was created; part of its sequence numbers.
    pub shard_created: UnixMillis,
}

impl<R> ReadPage<R> {
    /// A sequence number between the last record before [`next_index`](Self::next_index) and the next one. No
    /// record has it, because no batch is full enough. Reading after it or at it continues at the same place, at
    /// any time and at every replica. It rises with `next_index`, also if there are no records.
    pub fn next_sequence_number(&self) -> SequenceNumber {
        let created = self.shard_created;
        match self.next_index.checked_sub(1) {
            Some(index) => SequenceNumber::new(created, self.shard, index, u32::MAX, created),
            None => SequenceNumber::shard_start(created, self.shard),
        }
    }
}

impl ReadPage<UserRecord> {
    pub(crate) fn without_headers(self) -> ReadPage {
        let ReadPage { shard, records, next_index, millis_behind_latest, end, shard_created } = self;
        let records = records.into_iter().map(Into::into).collect();
        ReadPage { shard, records, next_index, millis_behind_latest, end, shard_created }
    }
}

/// Which incarnation to read, and the limits of one read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadOptions {
    /// The incarnation of the stream; default: any that has the name.
    pub incarnation: Option<StreamId>,
    /// Most bytes of batches. At least one batch is returned. Default 1 MiB, at most 10 MiB.
    pub max_bytes: u32,
    /// How long to wait for a first record; default 0, at most 30 s. The read waits at one replica, even if that
    /// replica falls behind. [`Client::tail`] changes to another one.
    pub wait: Duration,
}

impl Default for ReadOptions {
    fn default() -> Self {
        ReadOptions { incarnation: None, max_bytes: 1024 * 1024, wait: Duration::ZERO }
    }
}

/// Why a page could not be read.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ReadError {
    /// The stream's routing is not known.
    #[error(transparent)]
    Routing(#[from] RoutingError),
    /// The cluster refused, or no replica could be reached in time.
    #[error("cannot read {shard}: {error}")]
    Refused {
        /// The shard.
        shard: ShardId,
        /// The last attempt's error.
        error: WireError,
    },
    /// The answer is damaged or does not fit the protocol.
    #[error("invalid response for {shard}: {what}")]
    BadAnswer {
        /// The shard.
        shard: ShardId,
        /// What is wrong.
        what: String,
    },
}

/// Whether a page is empty although there may be more records: its node has not applied everything yet, or is
/// cut off from the others. A healthy node may be in this state for a moment.
pub(crate) fn may_lack_records(page: &v1::ReadResponse) -> bool {
    page.batches.is_empty() && page.end.is_none() && page.millis_behind_latest > 0
}

/// Decodes a page. Leaves out batches below `from_index`, which were delivered before.
pub(crate) fn decode<R: From<UserRecord>>(
    shard: ShardId,
    wire: v1::ReadResponse,
    from_index: u64,
) -> Result<ReadPage<R>, String> {
    decode_up_to(shard, wire, from_index, usize::MAX)
}

/// As [`decode`], for at most `records_max` records. A page that is cut continues at the batch that it cuts.
fn decode_up_to<R: From<UserRecord>>(
    shard: ShardId,
    wire: v1::ReadResponse,
    from_index: u64,
    records_max: usize,
) -> Result<ReadPage<R>, String> {
    decode_with(shard, wire, from_index, |BatchAtRest { batch, first, arrived, skip_records, .. }, records| {
        let room = records_max - records.len();
        records.extend(records_of(&batch, first, arrived).skip(skip_records).take(room).map(R::from));
        if batch.record_count().saturating_sub(skip_records) > room { Taken::Part } else { Taken::All }
    })
}

/// As [`decode`], but it only checks the batches. The page ends with the batch that reaches `wanted_records`.
pub(crate) fn decode_batches(
    shard: ShardId,
    wire: v1::ReadResponse,
    from_index: u64,
    wanted_records: usize,
) -> Result<ReadPage<BatchAtRest>, String> {
    let mut record_count = 0;
    decode_with(shard, wire, from_index, |batch, batches| {
        record_count += batch.batch.record_count().saturating_sub(batch.skip_records);
        batches.push(batch);
        if record_count >= wanted_records { Taken::AllAndEnough } else { Taken::All }
    })
}

/// How much of a batch a page has taken.
#[derive(PartialEq, Eq)]
enum Taken {
    All,
    AllAndEnough,
    Part,
}

/// Checks one batch after another, for as long as `take` wants more.
fn decode_with<R>(
    shard: ShardId,
    wire: v1::ReadResponse,
    from_index: u64,
    mut take: impl FnMut(BatchAtRest, &mut Vec<R>) -> Taken,
) -> Result<ReadPage<R>, String> {
    let shard_created = UnixMillis(wire.shard_created_ms);
    let mut records = Vec::new();
    let mut taken = Taken::All;
    for stored in wire.batches.into_iter().filter(|stored| stored.index >= from_index) {
        let index = stored.index;
        if taken == Taken::All {
            let batch = RecordBatch::parse(stored.batch).map_err(|error| format!("index {index}: {error}"))?;
            let arrived = UnixMillis(stored.arrived_ms);
            let first = SequenceNumber::new(shard_created, shard, index, 0, arrived);
            let skip_records = stored.skip_records as usize;
            taken =
                take(BatchAtRest { batch, first, arrived, skip_records, is_encrypted: stored.encrypted }, &mut records);
            if taken != Taken::Part {
                continue;
            }
        }
        let millis_behind_latest = wire.millis_behind_latest.max(1);
        return Ok(ReadPage { shard, records, next_index: index, millis_behind_latest, end: None, shard_created });
    }
    let end = wire.end.map(|end| end.child_shards.into_iter().map(ShardId).collect());
    let next_index = wire.next_index.max(from_index);
    let millis_behind_latest = wire.millis_behind_latest;
    Ok(ReadPage { shard, records, next_index, millis_behind_latest, end, shard_created })
}

/// The records of a stored batch, whose first one has the number `first`.
pub(crate) fn records_of(
    batch: &RecordBatch,
    first: SequenceNumber,
    arrived: UnixMillis,
) -> impl Iterator<Item = UserRecord> {
    let shard = first.shard();
    let mut offsets = offsets_of(batch);
    (0u32..).zip(batch.records().with_attributes()).map(move |(place, (record, attributes))| UserRecord {
        shard,
        sequence_number: first.later_in_batch(place),
        sub_sequence_number: None,
        arrived,
        partition_key: record.partition_key,
        explicit_hash_key: record.explicit_hash_key,
        data: record.data,
        attributes,
        partition_offset: offsets.next(),
    })
}

/// The partition and offset of each record of a batch; nothing if the batch was not written to a topic.
fn offsets_of(batch: &RecordBatch) -> impl Iterator<Item = PartitionOffset> {
    // Parsing the batch has validated its offsets.
    let offsets = BatchOffsets::of(batch.bytes()).unwrap_or_default();
    let mut next: Vec<_> =
        offsets.runs().map(|run| PartitionOffset { partition: run.partition, offset: run.first }).collect();
    offsets.places().map_while(move |place| {
        let next = next.get_mut(place)?;
        let current = *next;
        next.offset = next.offset.saturating_add(1);
        Some(current)
    })
}

impl Client {
    /// Reads one page of a shard, from any replica that answers within `request_timeout`. While a quota throttles
    /// the client, the read waits for up to five more minutes.
    pub async fn read_page(
        &self,
        stream: &StreamName,
        shard: ShardId,
        position: Position,
        options: ReadOptions,
    ) -> Result<ReadPage, ReadError> {
        read_page(self, &self.routing(stream), shard, position, options).await
    }

    /// As [`Client::read_page`], with the headers and the producer's time of each record.
    pub async fn read_page_with_headers(
        &self,
        stream: &StreamName,
        shard: ShardId,
        position: Position,
        options: ReadOptions,
    ) -> Result<ReadPage<UserRecord>, ReadError> {
        read_page(self, &self.routing(stream), shard, position, options).await
    }

    /// As [`Client::read_page_with_headers`], for a reader that gives way to writers. It asks a follower first, which may lack the newest
    /// records. It also returns the share of its time that the node has lately spent on new records, from 0 to 1.
    pub async fn browse_page_with_headers(
        &self,
        stream: &StreamName,
        shard: ShardId,
        position: Position,
        options: ReadOptions,
    ) -> Result<(ReadPage<UserRecord>, f64), ReadError> {
        let (routing, limit) = (self.routing(stream), MESSAGE_BYTES_MAX);
        let wanted = PageRequest {
            client: self,
            routing: &routing,
            shard,
            position,
            options,
            limit,
            skips_leader: true,
            has_reserved: false,
            form: PageForm::default(),
        };
        let wire = wanted.fetch_whole().await?;
        let write_load = f64::from(wire.write_load_percent.min(100)) / 100.0;
        Ok((decode(shard, wire, 0).map_err(|what| ReadError::BadAnswer { shard, what })?, write_load))
    }

    /// As [`Client::browse_page_with_headers`], without them.
    pub async fn browse_page(
        &self,
        stream: &StreamName,
        shard: ShardId,
        position: Position,
        options: ReadOptions,
    ) -> Result<(ReadPage, f64), ReadError> {
        let (page, write_load) = self.browse_page_with_headers(stream, shard, position, options).await?;
        Ok((page.without_headers(), write_load))
    }

    /// As [`Client::read_page`], for a caller that has reserved memory. Returns `None` if the first batch is larger
    /// than `max_bytes`; such a batch is refused before it is in memory.
    ///
    /// The page ends after `records_max` records, also within a batch. Continue at [`Position::After`] its last
    /// record.
    pub async fn read_page_within(
        &self,
        stream: &StreamName,
        shard: ShardId,
        position: Position,
        options: ReadOptions,
        records_max: usize,
    ) -> Result<Option<ReadPage>, ReadError> {
        let wire = within::fetch(self, stream, shard, position, options, options.max_bytes).await?;
        let page = wire.map(|wire| decode_up_to(shard, wire, 0, records_max));
        page.transpose().map_err(|what| ReadError::BadAnswer { shard, what })
    }
}

/// As [`Client::read_page`], with a routing that the caller holds.
pub(crate) async fn read_page<R: From<UserRecord>>(
    client: &Client,
    routing: &Routing,
    shard: ShardId,
    position: Position,
    options: ReadOptions,
) -> Result<ReadPage<R>, ReadError> {
    let wire = fetch_page(client, routing, shard, position, options, PageForm::default()).await?;
    decode(shard, wire, 0).map_err(|what| ReadError::BadAnswer { shard, what })
}

/// As [`read_page`], without decoding the batches.
pub(crate) async fn fetch_page(
    client: &Client,
    routing: &Routing,
    shard: ShardId,
    position: Position,
    options: ReadOptions,
    form: PageForm,
) -> Result<v1::ReadResponse, ReadError> {
    let limit = MESSAGE_BYTES_MAX;
    PageRequest { client, routing, shard, position, options, limit, skips_leader: false, has_reserved: false, form }
        .fetch_whole()
        .await
}

/// A page of the replica at this address.
pub(crate) async fn fetch_page_at(
    client: &Client,
    address: &str,
    request: v1::ReadRequest,
    deadline: Instant,
) -> Result<v1::ReadResponse, WireError> {
    let read = async |mut stub: RecordServiceClient<_>| stub.read(request).await;
    ask_at(client, address, "page", deadline, read).await
}

/// What a page may contain besides plain record batches.
#[derive(Clone, Copy, Default)]
pub(crate) struct PageForm {
    /// The base batches of a compacted topic.
    pub(crate) with_base: bool,
    /// Encrypted batches as they are stored, for which the node needs no key.
    pub(crate) accepts_encrypted: bool,
}

/// A page that any replica may answer.
struct PageRequest<'a> {
    client: &'a Client,
    routing: &'a Routing,
    shard: ShardId,
    position: Position,
    options: ReadOptions,
    /// Largest answer in bytes.
    limit: usize,
    /// Whether the first attempt goes to a follower, if there is one.
    skips_leader: bool,
    /// Whether the caller holds memory for the answer while it waits.
    has_reserved: bool,
    form: PageForm,
}

impl PageRequest<'_> {
    /// As [`Self::fetch`], where an answer above the limit is an error.
    async fn fetch_whole(&self) -> Result<v1::ReadResponse, ReadError> {
        let what = || format!("the response exceeds {} bytes", self.limit);
        self.fetch().await?.ok_or_else(|| ReadError::BadAnswer { shard: self.shard, what: what() })
    }

    /// Asks one replica after another. `None` if the answer is larger than the limit.
    fn fetch(&self) -> BoxFuture<'_, Result<Option<v1::ReadResponse>, ReadError>> {
        // Boxed, so that the retries are not compiled again in each crate that reads.
        Box::pin(self.ask_replicas())
    }

    async fn ask_replicas(&self) -> Result<Option<v1::ReadResponse>, ReadError> {
        let PageRequest { client, routing, shard, options, .. } = *self;
        let timeout = client.request_timeout() + options.wait;
        let mut deadline = Instant::now() + timeout;
        // A person who browses records would rather see the reason than wait.
        let quota_deadline = if self.skips_leader { deadline } else { deadline + QUOTA_WAIT_MAX };
        let mut backoff = Backoff::seeded(client.random().seed());
        let (mut hint, mut missing_since, mut asked) = (None, None, Vec::new());
        let (mut needs_leader, mut of_storage) = (self.position == Position::Latest, None::<Arc<WireError>>);
        let mut key_search = KeySearch::default();
        loop {
            let image = routing.known_of(options.incarnation, timeout).await?;
            let skips_leader = self.skips_leader && image.shard(shard).is_some_and(|shard| shard.replicas.len() > 1);
            let address =
                hint.take().unwrap_or_else(|| image.candidate(shard, backoff.failures() + u32::from(skips_leader)));
            let answer = self.ask(&address, image.stream_id(), deadline).await;
            asked.push(address.clone());
            let error = match answer {
                Ok(Some(page)) if may_lack_records(&page) => {
                    return Ok(self.read_from_other_replica(page, image.stream_id(), &asked, deadline).await);
                }
                Ok(answer) => return Ok(answer),
                Err(error) => error,
            };
            if let Some(told) = error.retry_after() {
                backoff.reset();
                let resume_at = Instant::now() + told + backoff.next();
                if resume_at >= quota_deadline {
                    return Err(ReadError::Refused { shard, error });
                }
                tokio::time::sleep_until(resume_at).await;
                deadline = resume_at + timeout;
                // All nodes share the quota, so another node would not help.
                hint = asked.pop();
                continue;
            }
            if let Some(next) = key_search.after(&image, shard, &address, &error) {
                hint = Some(next.map_err(|error| ReadError::Refused { shard, error })?);
                continue;
            }
            needs_leader |= error.reason == Reason::NotLeader;
            let delay = backoff.next_for_other_node();
            let give_up_at = match retry_decision(&error, Idempotency::Idempotent) {
                RetryDecision::GiveUp if !may_be_outdated(error.reason) => {
                    return Err(ReadError::Refused { shard, error });
                }
                RetryDecision::GiveUp => {
                    routing.note_stale();
                    deadline.min(*missing_since.get_or_insert_with(Instant::now) + CATALOG_DELAY_MAX)
                }
                RetryDecision::TryAt(leader) => {
                    routing.note_leader(shard, &leader);
                    hint = Some(leader);
                    deadline
                }
                // A caller that has reserved memory must not keep it from readers of recent records.
                RetryDecision::TryElsewhere if self.has_reserved && error.is_tiered() => {
                    return Err(ReadError::Refused { shard, error });
                }
                RetryDecision::TryElsewhere => {
                    routing.note_stale();
                    deadline
                }
            };
            if Instant::now() + delay >= give_up_at {
                // The last attempt had less time than the storage gets, so an earlier one knows the cause.
                let error = of_storage.filter(|_| error.reason == Reason::Timeout).map_or(error, Arc::unwrap_or_clone);
                let error = if needs_leader { without_leader(error) } else { error };
                return Err(ReadError::Refused { shard, error });
            }
            of_storage = error.is_tiered().then(|| client.read_trouble.show(error));
            tokio::time::sleep(delay).await;
        }
    }

    /// The page of one more node, or `page` if that node has no more either. A deposed leader that is cut off
    /// returns pages that lack records for as long as it is cut off. If all nodes do, a read costs one more request.
    async fn read_from_other_replica(
        &self,
        page: v1::ReadResponse,
        stream: StreamId,
        asked: &[String],
        deadline: Instant,
    ) -> Option<v1::ReadResponse> {
        self.routing.note_doubt();
        let candidates = self.routing.image().map(|newest| newest.candidates(self.shard)).unwrap_or_default();
        let Some(other) = candidates.into_iter().find(|address| !asked.contains(address)) else { return Some(page) };
        // For `Latest`, the first answer fixes the place: newer records may have arrived since.
        let position = match self.position {
            Position::Latest => Position::Index(page.next_index),
            position => position,
        };
        let again = PageRequest { position, options: ReadOptions { wait: Duration::ZERO, ..self.options }, ..*self };
        match again.ask(&other, stream, deadline.min(Instant::now() + SECOND_NODE_TIMEOUT)).await {
            Ok(Some(second)) if may_lack_records(&second) => Some(page),
            Ok(answer) => answer,
            Err(_) => Some(page),
        }
    }
}

/// Adds the cause to the last error of a read, which only names the replica that was asked last.
fn without_leader(last: WireError) -> WireError {
    if !matches!(last.reason, Reason::NotLeader | Reason::Unavailable | Reason::OutcomeUnknown) {
        return last;
    }
    let cause = "this read requires the shard's leader, but no leader is responding; check that a majority of the \
                 shard's replicas are running";
    WireError { message: format!("{cause} (last error: {})", last.message), ..last }
}

pub(crate) fn request(stream: StreamId, shard: ShardId, position: Position, options: ReadOptions) -> v1::ReadRequest {
    v1::ReadRequest {
        shard: Some(to_shard_ref(stream, shard)),
        position: Some(position.into()),
        max_bytes: options.max_bytes,
        wait_ms: u32::try_from(options.wait.as_millis()).unwrap_or(u32::MAX),
        accepts_compressed: true,
        accepts_extended: true,
        accepts_large_headers: true,
        ..v1::ReadRequest::default()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use thalweg_types::{BatchBuilder, Record, Run};

    use super::*;

    #[test]
    fn each_record_of_a_topic_has_the_next_offset_of_its_partition() {
        let mut builder = BatchBuilder::with_capacity(0);
        (0..3).for_each(|_| builder.push(&Record::new("k", "x")).unwrap());
        let plain = builder.finish().unwrap();
        let offsets = |batch: &RecordBatch| {
            let records = records_of(batch, SequenceNumber::shard_start(UnixMillis(0), ShardId(0)), UnixMillis(0));
            Vec::from_iter(records.map(|record| record.partition_offset.map(|at| (at.partition, at.offset))))
        };
        let run = |partition, records, first| Run { partition, records, first, latest_ms: 0 };
        let with = |runs: &[Run], of: &[u16]| RecordBatch::parse(plain.with_offsets(runs, of).unwrap()).unwrap();
        assert_eq!(offsets(&plain), [None; 3]);
        assert_eq!(offsets(&with(&[run(1, 0, 9), run(2, 3, 5)], &[])), [(2, 5), (2, 6), (2, 7)].map(Some));
        assert_eq!(offsets(&with(&[run(1, 1, 9), run(4, 2, 0)], &[4, 1, 4])), [(4, 0), (1, 9), (4, 1)].map(Some));
    }

    fn page(next_index: u64) -> ReadPage {
        let shard_created = UnixMillis(1_000_000);
        let (shard, records) = (ShardId(7), Vec::new());
        ReadPage { shard, records, next_index, millis_behind_latest: 0, end: None, shard_created }
    }

    proptest! {
        #[test]
        fn the_next_number_lies_between_what_was_read_and_what_comes(
            next_index in 0u64..(1 << 43), index in 0u64..(1 << 43), place in 0u32..((1 << 20) - 1), arrived: u32,
        ) {
            let next = page(next_index).next_sequence_number();
            let arrived = UnixMillis(1_000_000 + u64::from(arrived));
            let record = SequenceNumber::new(UnixMillis(1_000_000), ShardId(7), index, place, arrived);
            prop_assert_eq!(record < next, index < next_index);
            prop_assert!(record != next);
            prop_assert_eq!(next < page(index).next_sequence_number(), next_index < index);
            prop_assert_eq!(next.to_string().parse(), Ok(next));
        }
    }
}
