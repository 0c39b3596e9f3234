//! Pipelined appends of one call.
//!
//! ```text
//! call ─► permits ─► queue of the shard: submit in order ─► outcomes in order ─► responses
//! ```
//! Holds: the batches of one shard are submitted and answered in the order in which they came, and shards
//! do not delay each other. The number and bytes of unanswered batches are bounded; at the bound, the
//! call is not read. The number of queues has the same bound, however many shards the call names over
//! time.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::StreamExt;
use futures::stream::FuturesOrdered;
use thalweg_proto::errors::WireError;
use thalweg_proto::heartbeat::{HEARTBEAT_INTERVAL, HEARTBEATS_HEADER};
use thalweg_proto::permit::CallerPermit;
use thalweg_proto::v1::append_stream_response::Outcome;
use thalweg_proto::v1::{AppendFailure, AppendRequest, AppendResponse, AppendStreamRequest, AppendStreamResponse};
use thalweg_quotas::Meter;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::Instant;
use tonic::{Request, Status, Streaming};

use super::record::RecordApi;

/// Batches on their way in one call.
pub(super) const BATCHES_MAX: usize = 64;
/// Bytes on their way in one call; at least a largest batch.
const BYTES_MAX: usize = 16 * 1024 * 1024;

/// One batch, and its share of the bounds until it is answered.
struct QueuedAppend {
    request_id: u64,
    append: AppendRequest,
    permits: StreamPermits,
}

/// Held, not read. The queue's part is dropped first, so that a task that waits for the call's part then
/// sees which queues are idle.
struct StreamPermits {
    _in_queue: Arc<()>,
    _in_call: [OwnedSemaphorePermit; 2],
}

/// The queue for the batches of one shard.
struct ShardQueue {
    appends: mpsc::Sender<QueuedAppend>,
    /// Shared with each of its batches until that is answered.
    permits: Arc<()>,
}

type Responses = mpsc::Sender<Result<AppendStreamResponse, Status>>;

pub(super) async fn run(api: RecordApi, call: Request<Streaming<AppendStreamRequest>>, responses: Responses) {
    let wants_heartbeats = call.metadata().contains_key(HEARTBEATS_HEADER);
    let permit = CallerPermit::of(&call);
    let meter = Meter::of(call.extensions());
    tokio::select! {
        biased;
        () = dispatch(api, permit, meter, call.into_inner(), responses.clone()) => {}
        () = send_heartbeats(responses), if wants_heartbeats => {}
    }
}

async fn send_heartbeats(responses: Responses) {
    loop {
        tokio::time::sleep(HEARTBEAT_INTERVAL).await;
        // Responses that are already waiting serve the same purpose.
        let _ = responses.try_send(Ok(AppendStreamResponse::default()));
    }
}

async fn dispatch(
    api: RecordApi,
    permit: CallerPermit,
    meter: Meter,
    mut calls: Streaming<AppendStreamRequest>,
    responses: Responses,
) {
    let (batches, bytes) = (Arc::new(Semaphore::new(BATCHES_MAX)), Arc::new(Semaphore::new(BYTES_MAX)));
    let mut queues: BTreeMap<(u64, u32), ShardQueue> = BTreeMap::new();
    while let Ok(Some(AppendStreamRequest { request_id, append })) = calls.message().await {
        let append = append.unwrap_or_default();
        let size = append.batch.len().min(BYTES_MAX) as u32;
        let permits = (batches.clone().acquire_owned().await, bytes.clone().acquire_many_owned(size).await);
        let (Ok(batch_permit), Ok(byte_permits)) = permits else { return };
        let shard = append.shard.unwrap_or_default();
        let shard = (shard.stream_id, shard.shard);
        if queues.len() >= BATCHES_MAX && !queues.contains_key(&shard) {
            queues.retain(|_, queue| queue.is_busy());
        }
        let queue = queues.entry(shard).or_insert_with(|| ShardQueue::open(&api, &permit, &meter, &responses));
        let permits = StreamPermits { _in_queue: queue.permits.clone(), _in_call: [batch_permit, byte_permits] };
        if queue.appends.send(QueuedAppend { request_id, append, permits }).await.is_err() {
            return;
        }
    }
}

impl ShardQueue {
    fn open(api: &RecordApi, permit: &CallerPermit, meter: &Meter, responses: &Responses) -> ShardQueue {
        let (appends, receiver) = mpsc::channel(BATCHES_MAX);
        tokio::spawn(run_queue(api.clone(), permit.clone(), meter.clone(), receiver, responses.clone()));
        ShardQueue { appends, permits: Arc::default() }
    }

    /// Whether a batch that comes now would have to wait behind others.
    fn is_busy(&self) -> bool {
        Arc::strong_count(&self.permits) > 1
    }
}

/// Submits the batches of one shard and sends their answers. Ends when the queue is dropped, or the caller
/// has disconnected.
async fn run_queue(
    api: RecordApi,
    permit: CallerPermit,
    meter: Meter,
    mut appends: mpsc::Receiver<QueuedAppend>,
    responses: Responses,
) {
    let mut pending = FuturesOrdered::new();
    let mut open = true;
    while open || !pending.is_empty() {
        tokio::select! {
            queued = appends.recv(), if open => match queued {
                Some(queued) => pending.push_back(submit(&api, &permit, &meter, queued).await),
                None => open = false,
            },
            // The permits are returned after the answer was sent, so that a caller that does not read its
            // answers can send no more.
            Some((answer, _permits)) = pending.next() => if responses.send(Ok(answer)).await.is_err() { return },
        }
    }
}

/// Puts the batch into its shard's queue. The future that it returns waits for the outcome.
async fn submit(
    api: &RecordApi,
    permit: &CallerPermit,
    meter: &Meter,
    queued: QueuedAppend,
) -> impl Future<Output = (AppendStreamResponse, StreamPermits)> + use<> {
    let QueuedAppend { request_id, mut append, permits } = queued;
    let api = api.clone();
    let since = Instant::now();
    let request_ids = std::mem::take(&mut append.request_ids);
    let submitted = match api.check_append(permit, meter, append).await {
        Err(error) => Err(error),
        Ok(append) => {
            let submitted =
                append.replica.submit_metered(append.batch, append.tag, &append.check, meter, append.timeout).await;
            Ok((append.replica, append.check, append.timeout, submitted))
        }
    };
    async move {
        let answer = match submitted {
            Err(error) => Err(error),
            Ok((replica, check, timeout, submitted)) => {
                let outcome = match submitted {
                    Ok(submitted) => submitted.outcome(timeout.saturating_sub(since.elapsed())).await,
                    Err(error) => Err(error),
                };
                api.append_answer(&replica, &check, since, outcome).await
            }
        };
        if let Err(error) = &answer {
            api.failures.note("AppendStream", Some(&request_ids.join(",")), error);
        }
        (to_answer(request_id, answer.map_err(|error| api.count(error))), permits)
    }
}

fn to_answer(request_id: u64, answer: Result<AppendResponse, WireError>) -> AppendStreamResponse {
    let outcome = match answer {
        Ok(appended) => Outcome::Appended(appended),
        Err(error) => Outcome::Failed(AppendFailure {
            code: error.reason.code() as i32,
            reason: error.reason.as_str().to_owned(),
            perhaps_applied: error.perhaps_applied(),
            message: error.message,
            metadata: error.metadata,
        }),
    };
    AppendStreamResponse { request_id, outcome: Some(outcome) }
}
