//! The public RecordService: checks a request, finds the replica, answers.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures::Stream;
use thalweg_catalog::FeatureLevel;
use thalweg_memory::Unsent;
use thalweg_proto::convert;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::failure_log::FailureLog;
use thalweg_proto::permit::{CallerPermit, RecordUse};
use thalweg_proto::v1::record_service_server::RecordService;
use thalweg_proto::v1::{
    AppendRequest, AppendResponse, AppendStreamRequest, AppendStreamResponse, ChargeRequest, ChargeResponse,
    ReadRequest, ReadResponse, ShardBase, ShardLimits, TailRequest, TailResponse, TieredRecords,
};
use thalweg_quotas::{Flow, Meter};
use thalweg_types::BatchFormat;
use thalweg_types::calls::BatchCalls;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tonic::{Request, Response, Status, Streaming};

use super::metered_tail::MeteredTail;
use super::position::Accepted;
use super::wire::ErrorMapper;
use super::{Directory, append_stream, position, tail_stream, wire};
use crate::append::{APPEND_TIMEOUT_MAX, AppendError, Appended};
use crate::calls::CallCheck;
use crate::command::{Numbering, ProducerTag};
use crate::host::ShardHost;
use crate::read::{Batches, ReadError, ReadPosition, StartPosition};
use crate::replica::Replica;
use crate::replica::allowance::{Charge, Rates};
use crate::state::ClosedBase;

/// How long an append waits if the caller sets no timeout.
const APPEND_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a read may wait for a first record.
const READ_WAIT_MAX: Duration = Duration::from_secs(30);
/// Bytes of a page if the caller sets no limit.
const READ_BYTES: usize = 1024 * 1024;
/// Bytes of a tail's page if the caller sets no limit.
const TAIL_BYTES: usize = 256 * 1024;
/// Bytes of any page.
const PAGE_BYTES_MAX: usize = 10 * 1024 * 1024;
/// Maximum length of a subscriber's name.
const SUBSCRIBER_BYTES_MAX: usize = 512;

/// Answers clients. Cheap to clone.
#[derive(Clone)]
pub struct RecordApi {
    pub(super) host: ShardHost,
    pub(super) directory: Arc<dyn Directory>,
    /// Lines about batches that were not appended. The port that received a call writes those about whole calls.
    pub(super) failures: Arc<FailureLog>,
}

/// A valid append, and the replica on this node for which it is meant.
pub(super) struct CheckedAppend {
    pub(super) replica: Arc<Replica>,
    pub(super) batch: bytes::Bytes,
    pub(super) tag: Option<ProducerTag>,
    pub(super) check: CallCheck,
    pub(super) timeout: Duration,
}

type Responses<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

impl RecordApi {
    /// For the shards of this host.
    pub fn new(host: ShardHost, directory: Arc<dyn Directory>) -> RecordApi {
        RecordApi { host, directory, failures: Arc::default() }
    }

    /// The replica of a shard, if the caller may use its stream like this.
    fn replica(
        &self,
        permit: &CallerPermit,
        record_use: RecordUse<'_>,
        shard: Option<&thalweg_proto::v1::ShardRef>,
    ) -> Result<Arc<Replica>, WireError> {
        let (stream, shard) = convert::shard_ref(shard)?;
        permit.check(stream, record_use)?;
        wire::find(&self.host, &*self.directory, stream, shard)
    }

    pub(super) async fn check_append(
        &self,
        permit: &CallerPermit,
        meter: &Meter,
        request: AppendRequest,
    ) -> Result<CheckedAppend, WireError> {
        let tag = request.producer.as_ref().map(producer_tag).transpose()?;
        let timeout = match request.timeout_ms {
            0 => APPEND_TIMEOUT,
            ms => Duration::from_millis(u64::from(ms)).min(APPEND_TIMEOUT_MAX),
        };
        let replica = self.replica(permit, RecordUse::Append, request.shard.as_ref())?;
        // No quota counts the calls, so only nodes may send them. Without its calls, a batch is always written.
        let accepts_calls = meter.is_exempt() && replica.node().feature_level() >= FeatureLevel::SDK_RETRIES;
        let calls = if accepts_calls { BatchCalls::parse(&request.calls) } else { Some(BatchCalls::default()) };
        let calls =
            calls.ok_or_else(|| WireError::new(Reason::InvalidArgument, "`calls` is malformed: leave it empty"))?;
        let check = self.host.call_check(&replica, calls).await;
        Ok(CheckedAppend { replica, check, batch: request.batch, tag, timeout })
    }

    /// Counts the answer to a batch that arrived at `since`, and converts it into a message.
    pub(super) async fn append_answer(
        &self,
        replica: &Replica,
        check: &CallCheck,
        since: Instant,
        outcome: Result<Appended, AppendError>,
    ) -> Result<AppendResponse, WireError> {
        let spec = replica.spec();
        let outcome = match outcome {
            Err(AppendError::Repeated) => match check.confirm(replica).await {
                Ok(repeated_records) if repeated_records.is_empty() => Err(AppendError::Repeated),
                Ok(repeated_records) => return Ok(AppendResponse { repeated_records, ..AppendResponse::default() }),
                Err(error) => Err(error),
            },
            outcome => outcome,
        };
        let appended =
            outcome.map_err(|error| ErrorMapper { directory: &*self.directory, spec: &spec }.append(error))?;
        let metrics = self.host.metrics();
        metrics.appends.add(1);
        metrics.duplicates.add(u64::from(appended.duplicate));
        metrics.append_latency.record(since.elapsed());
        Ok(AppendResponse {
            first_sequence_number: appended.first.to_string(),
            record_count: appended.record_count,
            arrived_ms: appended.arrived.0,
            duplicate: appended.duplicate,
            first_offset: appended.first_offset.map(|(_, offset)| offset),
            removed_until: appended.first_offset.map_or(0, |(partition, _)| replica.removed_until(partition)),
            encrypted: appended.is_encrypted,
            repeated_records: Vec::new(),
        })
    }

    pub(super) fn read_error(&self, replica: &Replica, error: ReadError) -> WireError {
        ErrorMapper { directory: &*self.directory, spec: &replica.spec() }.read(error)
    }

    pub(super) fn count(&self, error: WireError) -> WireError {
        self.host.metrics().count_error(error.reason);
        error
    }

    async fn append_one(
        &self,
        permit: &CallerPermit,
        meter: &Meter,
        request: AppendRequest,
    ) -> Result<AppendResponse, WireError> {
        let since = Instant::now();
        let CheckedAppend { replica, batch, tag, check, timeout } = self.check_append(permit, meter, request).await?;
        let is_lookup = batch.is_empty() && !check.calls.is_empty();
        let outcome = match is_lookup {
            false => replica.append_metered(batch, tag, &check, meter, timeout).await,
            true if !replica.is_leading() => return Err(self.read_error(&replica, replica.not_leader())),
            true if check.repeated_records().is_empty() => return Ok(AppendResponse::default()),
            true => Err(AppendError::Repeated),
        };
        self.append_answer(&replica, &check, since, outcome).await
    }

    async fn read_one(
        &self,
        permit: &CallerPermit,
        meter: &Meter,
        memory: Option<Unsent>,
        request: ReadRequest,
    ) -> Result<ReadResponse, WireError> {
        let replica = self.replica(permit, RecordUse::Read, request.shard.as_ref())?;
        let start = position::start_position(request.position.as_ref())?;
        let wait = Duration::from_millis(u64::from(request.wait_ms)).min(READ_WAIT_MAX);
        let stream = replica.spec().stream.clone();
        // Clients read at `Latest` to find the end of a shard, which costs nothing.
        if start != StartPosition::Latest {
            meter.check(Flow::Read, &stream)?;
        }
        let max_bytes = meter.page_bytes(&stream, page_bytes(request.max_bytes, READ_BYTES));
        let kinds = if request.with_base { Batches::WithBase } else { Batches::Appended };
        let failed = |error| self.read_error(&replica, error);
        replica.wait_for_deferred(request.min_applied_index).await.map_err(failed)?;
        let from = replica.resolve(start).await.map_err(failed)?;
        if let Some(deferred) = deferral(&replica, &request, from) {
            return Ok(deferred);
        }
        let tail = replica.tail(from, max_bytes).of(kinds).in_form(position::form(request.accepts_encrypted));
        let mut page = tail.within(memory).next_page(wait).await.map_err(failed)?;
        // The records have arrived during the wait, or are the rest of a batch.
        let first = page.batches.first().map(|first| ReadPosition::at(first.facts.index));
        if let Some(deferred) = first.and_then(|first| deferral(&replica, &request, first)) {
            return Ok(deferred);
        }
        position::cut_for_earliest_backup(&mut page, &request, start);
        // Read after the page, so that a backup notices a round that has trimmed the batches it asked for.
        let (awaits_base, base) = replica.state().with(|state| (state.awaits_base(), state.bases().current.clone()));
        if awaits_base && request.with_base {
            return Err(self.read_error(&replica, ReadError::base_awaited()));
        }
        let base = base.as_deref().map(to_shard_base);
        match start {
            // A retry would begin after these records.
            StartPosition::Latest => meter.pay(Flow::Read, &stream, page.counted_bytes()).await,
            _ => meter.admit(Flow::Read, &stream, page.counted_bytes())?,
        }
        // Read after the page, so that it covers every batch before the end that a backup receives.
        let has_large_headers = replica.state().with(|state| state.has_large_headers());
        let has_deleted_records = replica.state().with(|state| !state.start_offsets().is_empty());
        let is_earlier = position::is_of_earlier_backup(&request, start);
        let would_decrypt = is_earlier || position::is_of_earliest_backup(&request, start);
        let unsupported = [
            (would_decrypt && replica.may_be_encrypted(), "encrypted records"),
            (is_earlier && has_large_headers, "records with large headers"),
            (is_earlier && has_deleted_records, "deleted records"),
        ];
        if let Some((_, what)) = unsupported.iter().find(|(applies, _)| *applies) {
            let text = format!(
                "the stream has {what}, which this version of the program cannot back up: upgrade the program (other \
                 readers: set `accepts_large_headers` or `max_bytes`)"
            );
            return Err(WireError::new(Reason::InvalidArgument, text));
        }
        let format = BatchFormat::accepted(request.accepts_extended, request.accepts_large_headers);
        let accepted = Accepted { compressed: request.accepts_compressed, format };
        let response = position::to_response(page, &replica.spec(), accepted);
        let tiered = if start == StartPosition::Latest { tiered_records(&replica) } else { None };
        let write_load_percent = (replica.write_load() * 100.0).round() as u32;
        // A backup without a majority is not refused above. Without this index it does not mark its objects as having
        // their headers, so later backups do not reuse them.
        let is_complete = !has_large_headers || format == BatchFormat::LargeHeaders;
        let first_extended = replica.state().with(|state| state.first_extended());
        let first_extended_index = first_extended.filter(|_| is_complete).unwrap_or(0);
        Ok(ReadResponse { write_load_percent, tiered, first_extended_index, has_large_headers, base, ..response })
    }

    fn charge_one(
        &self,
        permit: &CallerPermit,
        meter: &Meter,
        request: ChargeRequest,
    ) -> Result<ChargeResponse, WireError> {
        // A charge takes from what others may write or read, so it needs the same right.
        let record_use = if request.record_bytes.is_empty() { RecordUse::Read } else { RecordUse::Append };
        let replica = self.replica(permit, record_use, request.shard.as_ref())?;
        // Changed limits reset the buckets, so only a node may state them. Its catalog may be newer than this one.
        let limits = if meter.is_exempt() { request.limits.unwrap_or_default() } else { limits_of(&replica)? };
        let rates = rates(&limits);
        let bytes_read = request.bytes_read.min(PAGE_BYTES_MAX as u64);
        let charge = Charge { records: request.record_bytes, reads: request.reads, bytes_read };
        let charged = replica.charge(&rates, &charge).map_err(|error| self.read_error(&replica, error))?;
        Ok(ChargeResponse { refused_records: charged.refused_records, read_refused: charged.read_refused })
    }

    async fn open_tail(
        &self,
        permit: CallerPermit,
        meter: Meter,
        memory: Option<Unsent>,
        request: TailRequest,
    ) -> Result<Responses<TailResponse>, WireError> {
        let name = request.subscriber.clone();
        let format = BatchFormat::accepted(request.accepts_extended, request.accepts_large_headers);
        let accepted = Accepted { compressed: request.accepts_compressed, format };
        let record_use = if name.is_empty() { RecordUse::Read } else { RecordUse::Subscribe(&name) };
        let replica = self.replica(&permit, record_use, request.shard.as_ref())?;
        let start = position::start_position(request.position.as_ref())?;
        let max_bytes = page_bytes(request.max_bytes, TAIL_BYTES);
        let form = position::form(request.accepts_encrypted);
        let subscriber = subscriber(request.subscriber)?;
        let tail = async {
            // Resolve the position first: an invalid one must not cost another tail its place.
            let from = replica.resolve(start).await?;
            if request.requires_current {
                // The reader may know of more commits than this follower, which gets them in line with the entries.
                replica.wait_for_deferred(from.index.saturating_sub(1)).await?;
            }
            let tail = replica.tail(from, max_bytes).in_form(form).within(memory);
            let tail = tail.requiring_current(request.requires_current).omitting_records(request.omits_records);
            match subscriber {
                Some(name) => Ok(tail.named(replica.subscribe(name, request.subscription_id).await?)),
                None => Ok(tail),
            }
        };
        let tail = tail.await.map_err(|error| self.read_error(&replica, error))?;
        let tail = MeteredTail { tail, meter, stream: replica.spec().stream.clone(), max_bytes };
        let stream = replica.spec().stream_id;
        let check = move || {
            let record_use = if name.is_empty() { RecordUse::Read } else { RecordUse::Subscribe(&name) };
            permit.check(stream, record_use)
        };
        Ok(Box::pin(tail_stream::pages(self.clone(), replica, tail, accepted, check)))
    }
}

/// The response that leaves the records to another replica. Nodes of earlier releases would not wait for its index.
fn deferral(replica: &Replica, request: &ReadRequest, from: ReadPosition) -> Option<ReadResponse> {
    if !request.defers_records || replica.node().feature_level() < FeatureLevel::ZONE_READS {
        return None;
    }
    Some(ReadResponse { deferred_index: replica.deferred_index(from)?, ..ReadResponse::default() })
}

fn to_shard_base(ClosedBase { base, closing_index, closing }: &ClosedBase) -> ShardBase {
    ShardBase {
        cut_index: base.cut.index,
        closing_index: *closing_index,
        cut_arrived_ms: base.cut.arrived.0,
        closed_ms: closing.at.0,
        records: base.records(),
        bytes: base.bytes,
    }
}

fn tiered_records(replica: &Replica) -> Option<TieredRecords> {
    let extent = replica.extent();
    let cold = Some(extent.cold()).filter(|cold| !cold.is_empty())?;
    let folder = replica.node().catalog()?.tiering()?.folder.clone();
    let last_arrived_ms = extent.tiered.map_or(0, |tiered| tiered.last.arrived.0);
    Some(TieredRecords { folder, first_index: cold.start, next_index: cold.end, last_arrived_ms })
}

fn producer_tag(tag: &thalweg_proto::v1::ProducerTag) -> Result<ProducerTag, WireError> {
    let (producer, sequence) = convert::producer_tag(tag)?;
    let numbering = match tag.follows {
        Some(previous) if tag.has_gaps && previous < sequence => Numbering::After { previous },
        Some(_) => {
            return Err(WireError::new(Reason::InvalidArgument, "`follows` needs `has_gaps` and a higher `sequence`"));
        }
        None if tag.has_gaps => Numbering::Rising { is_retry: tag.is_retry },
        None => Numbering::Consecutive,
    };
    Ok(ProducerTag { producer, sequence, numbering })
}

fn subscriber(name: String) -> Result<Option<String>, WireError> {
    match name.len() {
        0 => Ok(None),
        1..=SUBSCRIBER_BYTES_MAX => Ok(Some(name)),
        bytes => {
            let message =
                format!("`subscriber` has {bytes} bytes, which exceeds the maximum of {SUBSCRIBER_BYTES_MAX}");
            Err(WireError::new(Reason::InvalidArgument, message))
        }
    }
}

fn limits_of(replica: &Replica) -> Result<ShardLimits, WireError> {
    let catalog = replica.node().catalog();
    let stream = catalog.as_ref().and_then(|catalog| catalog.stream_by_id(replica.spec().stream_id));
    let unknown = || WireError::new(Reason::Unavailable, "this node does not know the stream's limits yet: try again");
    Ok(thalweg_proto::wire::to_shard_limits(&stream.ok_or_else(unknown)?.settings.limits.shard_limits()))
}

fn rates(limits: &ShardLimits) -> Rates {
    let bytes = |limit: Option<u64>| limit.map_or(f64::INFINITY, |limit| limit as f64);
    let count = |limit: Option<u32>| limit.map_or(f64::INFINITY, f64::from);
    Rates {
        write_bytes: bytes(limits.write_bytes_per_second),
        write_records: count(limits.write_records_per_second),
        read_bytes: bytes(limits.read_bytes_per_second),
        read_calls: count(limits.read_calls_per_second),
    }
}

fn page_bytes(asked: u32, default: usize) -> usize {
    if asked == 0 { default } else { (asked as usize).min(PAGE_BYTES_MAX) }
}

#[tonic::async_trait]
impl RecordService for RecordApi {
    type AppendStreamStream = Responses<AppendStreamResponse>;
    type TailStream = Responses<TailResponse>;

    async fn append(&self, request: Request<AppendRequest>) -> Result<Response<AppendResponse>, Status> {
        let answer =
            self.append_one(&CallerPermit::of(&request), &Meter::of(request.extensions()), request.into_inner()).await;
        Ok(Response::new(answer.map_err(|error| self.count(error))?))
    }

    async fn append_stream(
        &self,
        request: Request<Streaming<AppendStreamRequest>>,
    ) -> Result<Response<Self::AppendStreamStream>, Status> {
        let (responses, mut receiver) = mpsc::channel(append_stream::BATCHES_MAX);
        tokio::spawn(append_stream::run(self.clone(), request, responses));
        let responses = futures::stream::poll_fn(move |context| receiver.poll_recv(context));
        Ok(Response::new(Box::pin(responses)))
    }

    async fn read(&self, request: Request<ReadRequest>) -> Result<Response<ReadResponse>, Status> {
        let memory = request.extensions().get().cloned();
        let answer = self
            .read_one(&CallerPermit::of(&request), &Meter::of(request.extensions()), memory, request.into_inner())
            .await;
        Ok(Response::new(answer.map_err(|error| self.count(error))?))
    }

    async fn charge(&self, request: Request<ChargeRequest>) -> Result<Response<ChargeResponse>, Status> {
        let answer =
            self.charge_one(&CallerPermit::of(&request), &Meter::of(request.extensions()), request.into_inner());
        Ok(Response::new(answer.map_err(|error| self.count(error))?))
    }

    async fn tail(&self, request: Request<TailRequest>) -> Result<Response<Self::TailStream>, Status> {
        let memory = request.extensions().get().cloned();
        let answer = self
            .open_tail(CallerPermit::of(&request), Meter::of(request.extensions()), memory, request.into_inner())
            .await;
        Ok(Response::new(answer.map_err(|error| self.count(error))?))
    }
}
