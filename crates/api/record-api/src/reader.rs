//! One Follow call: the records of a stream or a shard, from a position on. Packed records are unpacked, unless the client
//! asks for whole ones.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use thalweg_catalog::Stream;
use thalweg_client::internal::{KeyProblem, read_problem, read_troubles};
use thalweg_client::{
    BatchStart, Checkpoint, Client, ConsumeError, ConsumerBuilder, EndPosition, RoutingError, ShardProgress,
    StartPosition, UserRecord, UserRecordBatch, UserRecordConsumer,
};
use thalweg_memory::Unsent;
use thalweg_node_handles::{CallerZone, NodeHandles};
use thalweg_proto::attributes;
use thalweg_proto::convert::stream_name;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::heartbeat::HEARTBEAT_INTERVAL;
use thalweg_proto::permit::{CallerPermit, RecordUse};
use thalweg_proto::v1::{
    FollowEnd, FollowPosition, FollowRequest, FollowResponse, GroupStart, Heartbeat, WorkRecord, follow_end,
    group_start,
};
use thalweg_quotas::{Flow, Meter};
use thalweg_sql_filter::Filter;
use thalweg_types::{RecordView, ShardId, StreamId, UnixMillis};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tonic::Status;

use crate::catalog::find_stream;
use crate::chunk::Chunk;
use crate::heartbeats;
use crate::service::PERMIT_INTERVAL;

/// Most bytes of records that are read ahead for a call.
const BUFFER_BYTES: usize = 8 * 1024 * 1024;
/// Responses that may wait for the client.
const RESPONSES_MAX: usize = 4;
/// Most records that a call can begin with by their number. The node keeps the place of each while it looks for them.
const LAST_MAX: u32 = 100_000;
/// How far ahead of the node a client's clock may be when it asks for records until now.
const CLOCKS_DIFFER_MS: u64 = 60_000;

/// How far a call reads ahead: less on a small node, so that it can serve dozens of calls.
pub(crate) fn buffer_bytes(memory: Option<&Unsent>) -> usize {
    memory.map_or(BUFFER_BYTES, |memory| BUFFER_BYTES.min(memory.share().limit_bytes() / 32))
}

/// Begins to read, and serves the call in a task of its own.
pub(crate) async fn serve(
    node: NodeHandles,
    permit: CallerPermit,
    meter: Meter,
    buffer_bytes: usize,
    has_heartbeats: bool,
    zone: CallerZone,
    request: FollowRequest,
) -> Result<mpsc::Receiver<Result<FollowResponse, Status>>, WireError> {
    let name = stream_name(&request.stream_name)?;
    let stream = permit.find(&name, RecordUse::Read, find_stream(&node, &name)).await?;
    if request.stream_id != 0 && request.stream_id != stream.id.0 {
        let text = format!(
            "the positions belong to an earlier stream named `{}`: start again without `positions` and `stream_id`",
            stream.name
        );
        return Err(WireError::new(Reason::InvalidArgument, text));
    }
    if let Some(shard) = request.shard
        && stream.visible_shard(ShardId(shard)).is_none()
    {
        let text = format!("stream `{}` has no shard {shard}, or its records have expired", stream.name);
        return Err(WireError::new(Reason::ShardNotFound, text));
    }
    let filter = Filter::optional(&request.filter)
        .map_err(|error| WireError::new(Reason::InvalidArgument, error.to_string()))?;
    let end = request.end.as_ref().map(|end| end_of(end, stream.id, node.clock.now())).transpose()?;
    let client = zone.reader(&node.client);
    let consumer = client.consumer(&stream.name).since(stream.id).max_buffered_bytes(buffer_bytes);
    let consumer = started(consumer, &request, stream.id)?;
    let consumer = if let Some(end) = end { consumer.until(end) } else { consumer };
    let consumer = if let Some(shard) = request.shard { consumer.shard(ShardId(shard)) } else { consumer };
    let consumer = if request.exact_start { consumer.exact_start() } else { consumer };
    let consumer = if request.whole_records { consumer.whole_records() } else { consumer };
    let consumer = tokio::select! {
        started = consumer.start_user_records() => started.map_err(to_wire)?,
        error = unavailable_shard(&client) => return Err(error),
    };
    let (responses, receiver) = mpsc::channel(RESPONSES_MAX);
    let first = first_response(&consumer, stream.id);
    tokio::spawn(async move {
        let _ = responses.send(Ok(first)).await;
        let status = ReadStatus { client, lags_ms: Mutex::default() };
        let ended = tokio::select! {
            ended = read(&status, consumer, &stream, filter.as_ref(), &permit, &meter, &responses) => ended,
            never = heartbeats::send(&responses, || status.heartbeat(&node)), if has_heartbeats => match never {},
            () = responses.closed() => Ok(()),
            error = node.calls_ended() => Err(error),
            error = zone.failback() => Err(error),
        };
        if let Err(error) = ended {
            let _ = responses.send(Err(error.into())).await;
        }
    });
    Ok(receiver)
}

/// Resolves if a shard without a leader delays the start. The error names the shard, so it has to precede the client's
/// deadline. A heartbeat cannot report this, because the first response promises that reading has begun.
async fn unavailable_shard(client: &Client) -> WireError {
    while read_troubles(client).iter().all(WireError::is_tiered) {
        tokio::time::sleep(HEARTBEAT_INTERVAL / 5).await;
    }
    WireError::new(Reason::Unavailable, read_problem(client))
}

/// What the heartbeats of a call report.
struct ReadStatus {
    /// Reads only for this call.
    client: Client,
    /// The shards that are behind.
    lags_ms: Mutex<BTreeMap<ShardId, u64>>,
}

impl ReadStatus {
    fn note(&self, batch: &UserRecordBatch) {
        match batch.millis_behind_latest {
            0 => self.lags_ms.lock().remove(&batch.shard),
            lag_ms => self.lags_ms.lock().insert(batch.shard, lag_ms),
        };
    }

    fn heartbeat(&self, node: &NodeHandles) -> FollowResponse {
        let lag_ms = self.lags_ms.lock().values().copied().max().unwrap_or(0);
        let problem = node.problem_or_isolation(read_problem(&self.client));
        let heartbeat = Heartbeat { problem, lag_ms, ..Heartbeat::default() };
        FollowResponse { heartbeat: Some(heartbeat), ..FollowResponse::default() }
    }
}

/// Where reading begins, and where it will end.
fn first_response(consumer: &UserRecordConsumer, stream: StreamId) -> FollowResponse {
    let mut positions: Vec<_> =
        consumer.checkpoint().shards().map(|(shard, progress)| to_position(shard, progress)).collect();
    for (shard, skip) in consumer.skips() {
        positions.iter_mut().filter(|at| at.shard == shard.0).for_each(|at| at.skip_records = skip.records);
    }
    let ends = consumer.ends().into_iter().flat_map(Checkpoint::shards);
    let ends = ends.map(|(shard, progress)| to_position(shard, progress)).collect();
    FollowResponse { positions, ends, stream_id: stream.0, ..FollowResponse::default() }
}

async fn read(
    status: &ReadStatus,
    mut consumer: UserRecordConsumer,
    stream: &Stream,
    filter: Option<&Filter>,
    permit: &CallerPermit,
    meter: &Meter,
    responses: &mpsc::Sender<Result<FollowResponse, Status>>,
) -> Result<(), WireError> {
    let mut checked = Instant::now();
    loop {
        let Ok(next) = tokio::time::timeout(PERMIT_INTERVAL, consumer.next()).await else {
            permit.check(stream.id, RecordUse::Read)?;
            // The client learns why nothing comes, and continues at its positions.
            match status.client.read_trouble() {
                Some(error) if error.is_tiered() => return Err(error),
                // The libraries would stop at the original reason.
                Some(error) if KeyProblem::of(&error).is_some() => {
                    return Err(WireError { reason: Reason::Unavailable, ..error });
                }
                _ => continue,
            }
        };
        let Some(batch) = next else { return Ok(()) };
        let batch = batch.map_err(to_wire)?;
        status.note(&batch);
        // Records count before the filter, because the node has read them.
        let bytes = batch.records.iter().map(UserRecord::counted_bytes).sum();
        meter.pay(Flow::Read, &stream.name, bytes).await;
        for mut response in of_batch(batch).into_responses(stream.id) {
            if let Some(filter) = filter {
                apply(filter, &mut response);
            }
            if checked.elapsed() > PERMIT_INTERVAL {
                permit.check(stream.id, RecordUse::Read)?;
                checked = Instant::now();
            }
            if responses.send(Ok(response)).await.is_err() {
                return Ok(());
            }
        }
    }
}

/// Drops the records that do not pass. The positions stay, because they count all records of a batch.
fn apply(filter: &Filter, response: &mut FollowResponse) {
    let shard = ShardId(response.positions.first().map_or(0, |position| position.shard));
    response.records.retain(|record| {
        let WorkRecord { arrived_ms, partition_key, data, .. } = record;
        let attributes = attributes::of_work(record).expect("they are those of a stored record");
        filter.passes(RecordView {
            shard,
            arrived: UnixMillis(*arrived_ms),
            partition_key,
            attributes: attributes.view(),
            data,
        })
    });
}

/// Sets where to begin.
fn started(
    mut consumer: ConsumerBuilder,
    request: &FollowRequest,
    stream: StreamId,
) -> Result<ConsumerBuilder, WireError> {
    let start = start_of(request.start.as_ref());
    if request.positions.is_empty() {
        return match request.last {
            0 => Ok(consumer.from(start)),
            last @ 1..=LAST_MAX => Ok(consumer.last(last)),
            last => {
                let text =
                    format!("`last` is {last}, which exceeds the maximum of {LAST_MAX}: start at a timestamp instead");
                Err(WireError::new(Reason::InvalidArgument, text))
            }
        };
    }
    for position in request.positions.iter().filter(|position| !position.is_finished) {
        let skip = BatchStart { index: position.next_index, records: position.skip_records };
        consumer = consumer.skip(ShardId(position.shard), skip);
    }
    let since = if let StartPosition::At(time) = start { Some(time) } else { None };
    Ok(consumer.from(StartPosition::Resume(checkpoint(stream, since, &request.positions))))
}

fn end_of(end: &FollowEnd, stream: StreamId, now: UnixMillis) -> Result<EndPosition, WireError> {
    if !end.positions.is_empty() {
        return Ok(EndPosition::SameAs(checkpoint(stream, None, &end.positions)));
    }
    match end.at {
        Some(follow_end::At::AtTimestampMs(ms)) if ms > now.0 + CLOCKS_DIFFER_MS => {
            let text =
                "the end time is in the future: omit it to follow new records, and cancel the call when you are done";
            Err(WireError::new(Reason::InvalidArgument, text))
        }
        Some(follow_end::At::AtTimestampMs(ms)) => Ok(EndPosition::Before(UnixMillis(ms))),
        Some(follow_end::At::Now(_)) | None => Ok(EndPosition::Now),
    }
}

fn checkpoint(stream: StreamId, since: Option<UnixMillis>, positions: &[FollowPosition]) -> Checkpoint {
    let mut checkpoint = Checkpoint::new(stream, since);
    for position in positions {
        let progress = match position.is_finished {
            true => ShardProgress::Finished,
            false => ShardProgress::ReadTo(position.next_index),
        };
        checkpoint.note(ShardId(position.shard), progress);
    }
    checkpoint
}

fn start_of(start: Option<&GroupStart>) -> StartPosition {
    match start.and_then(|start| start.at) {
        Some(group_start::At::Latest(true)) => StartPosition::Latest,
        Some(group_start::At::AtTimestampMs(ms)) => StartPosition::At(UnixMillis(ms)),
        _ => StartPosition::TrimHorizon,
    }
}

fn to_position(shard: ShardId, progress: ShardProgress) -> FollowPosition {
    let (next_index, is_finished) = match progress {
        ShardProgress::ReadTo(next_index) => (next_index, false),
        ShardProgress::Finished => (0, true),
    };
    FollowPosition { shard: shard.0, next_index, is_finished, skip_records: 0 }
}

fn of_batch(batch: UserRecordBatch) -> Chunk {
    let position = to_position(batch.shard, batch.progress);
    Chunk { records: batch.records, skipped: batch.skipped, position, millis_behind_latest: batch.millis_behind_latest }
}

fn to_wire(error: ConsumeError) -> WireError {
    let reason = match &error {
        ConsumeError::Refused { error, .. } => return error.clone(),
        ConsumeError::Routing(RoutingError::StreamNotFound { .. }) => Reason::StreamNotFound,
        ConsumeError::Routing(RoutingError::Unreachable { .. }) => Reason::Unavailable,
        ConsumeError::OtherStream { .. } => Reason::InvalidArgument,
        ConsumeError::Damaged { .. } => Reason::CorruptData,
    };
    WireError::new(reason, error.to_string())
}
