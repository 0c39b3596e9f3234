//! ReceiveQueueRecords and ReceiveDeadLetterQueueRecords: long polls.
//!
//! Holds: a call that waits holds no memory for an answer, and the number of such calls is bounded. It ends soon after
//! its wait, when its queue is deleted, when its caller loses the right to it, and when the node stops.
//! Records for which the node has no memory are given back.

use std::time::Duration;

use thalweg_access::Flow;
use thalweg_aws_protocol::{ApiError, ErrorKind, Operation, Struct, Value};
use thalweg_client::Rejection;
use thalweg_client::internal::CallsEnd;
use thalweg_client::queue::ReceivedRecord;
use thalweg_memory::{Budget, Share};
use thalweg_types::UnixMillis;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::find::{self, Found};
use super::rules;
use crate::actions::put::NO_PARTITION_KEY;
use crate::authorization::authorize::revocation;
use crate::call::Call;
use crate::http::PageSize;
use crate::output::HandlerOutput;
use crate::{Gateway, limits};

/// Default number of records of an answer.
const LIMIT: usize = 10;
/// Default time that a call waits for a record.
const WAIT: Duration = Duration::from_secs(9);
/// How long after its wait a call is answered without the native answer. The read timeout of some SDKs is only a second
/// longer than the default wait.
const LATE_MAX: Duration = Duration::from_millis(500);
/// How long a call waits until records are given back. Otherwise they come again after their visibility timeout.
const GIVING_BACK_MAX: Duration = Duration::from_secs(2);
/// Most bytes of a request. Its body stays in memory while it waits.
const REQUEST_BYTES_MAX: usize = 16 * 1024;

/// Most calls that wait at a time. Each takes one of the 4,096 streams of the connection that all native calls of the
/// front share.
const LONG_POLLS_MAX: usize = 2_000;

/// The calls of a node that wait for records. Cheap to clone.
#[derive(Clone)]
pub(crate) struct LongPolls {
    /// A permit for each call that may begin.
    pub(crate) free: Share,
    /// Why the node ends long calls, while it does.
    pub(crate) stop: watch::Receiver<Option<CallsEnd>>,
}

impl LongPolls {
    pub(crate) fn new(memory: &Budget) -> LongPolls {
        LongPolls { free: memory.pool("long_polls", LONG_POLLS_MAX), stop: watch::channel(None).1 }
    }

    /// Returns true when long calls have to end, and false if the gateway has no such signal.
    pub(crate) async fn until_stopped(&self) -> bool {
        self.stop.clone().wait_for(Option::is_some).await.is_ok()
    }
}

/// Refuses a long poll with a large body.
pub(crate) fn check_size(operation: Operation, bytes: usize) -> Result<(), ApiError> {
    let waits = matches!(operation, Operation::ReceiveQueueRecords | Operation::ReceiveDeadLetterQueueRecords);
    if !waits || bytes <= REQUEST_BYTES_MAX {
        return Ok(());
    }
    let text = format!("Request size {bytes} exceeds the maximum of {REQUEST_BYTES_MAX} bytes for {operation}.");
    Err(ApiError::new(ErrorKind::RequestEntityTooLarge, text))
}

pub(crate) async fn handle(gateway: &Gateway, call: &Call, input: &Struct) -> Result<HandlerOutput, ApiError> {
    let queue = find::named(gateway, call, input)?;
    let meter = limits::meter(gateway, call);
    meter
        .check(Flow::Read, &queue.stream.name)
        .map_err(|throttle| limits::over_quota(ErrorKind::Throttling, &throttle))?;
    let received = wait_for_records(gateway, call, &queue, input).await?;
    if received.is_empty() {
        return Ok(answer(received).into());
    }
    // The native call names the queue by its name, so these may be records of a later queue, and of another stream.
    let is_same = queue.is_in(&gateway.catalog());
    if is_same && let Some(room) = gateway.answers(call).room_now(size(&received)) {
        meter.charge(Flow::Read, &queue.stream.name, size(&received).bytes as usize);
        return Ok(HandlerOutput::Page(answer(received), room));
    }
    let receipts = received.into_iter().map(|record| record.receipt).collect();
    give_back(gateway, call, &queue, receipts).await;
    let text = "this node has too many responses in flight; try again in a moment";
    Err(if is_same { ApiError::new(ErrorKind::Throttling, text) } else { find::unknown(call, &queue.arn(call)) })
}

async fn wait_for_records(
    gateway: &Gateway,
    call: &Call,
    queue: &Found,
    input: &Struct,
) -> Result<Vec<ReceivedRecord>, ApiError> {
    let long_polls = gateway.long_polls();
    let LongPolls { free, stop } = &long_polls;
    // After an empty answer the caller would be back at once; after an error it pauses.
    if stop.borrow().is_some() {
        return Err(ApiError::new(
            ErrorKind::ServiceUnavailable,
            "this node is stopping or is cut off; try again later or on another node",
        ));
    }
    let text = "this node has too many receive calls waiting; try again in a moment or on another node";
    let _permit = call.share_of(free).reserve_or_refuse(1).ok_or_else(|| ApiError::new(ErrorKind::Throttling, text))?;
    let limit = input.int("Limit").map_or(LIMIT, |limit| limit as usize);
    let wait = input.int("WaitTimeSeconds").map_or(WAIT, |seconds| Duration::from_secs(seconds as u64));
    let mut records = super::records(gateway, call, queue);
    if let Some(visibility_ms) = rules::visibility_ms(input) {
        records = records.visibility(Duration::from_millis(visibility_ms));
    }
    let mut catalogs = gateway.catalogs();
    let deleted = async { catalogs.wait_for(|catalog| !queue.is_in(catalog)).await.is_ok() };
    let stopped = long_polls.until_stopped();
    tokio::select! {
        biased;
        revoked = revocation(gateway, call, input) => Err(revoked),
        received = records.receive(limit, wait) => {
            received.map(|received| received.records).map_err(|error| super::failed(gateway, call, queue, &error))
        }
        true = deleted => Err(find::unknown(call, &queue.arn(call))),
        true = stopped => Ok(Vec::new()),
        () = sleep(wait + LATE_MAX) => Ok(Vec::new()),
    }
}

/// Makes records visible again. The receive does not count, except for dead letters, whose count has no effect.
async fn give_back(gateway: &Gateway, call: &Call, queue: &Found, receipts: Vec<String>) {
    let records = super::records(gateway, call, queue);
    let given = async {
        match super::is_for_dead_letters(call) {
            true => records.extend(receipts, Duration::ZERO).await,
            false => records.reject(receipts, Rejection::Unhandled { delay: Duration::ZERO }).await,
        }
    };
    if !matches!(timeout(GIVING_BACK_MAX, given).await, Ok(Ok(_))) {
        tracing::debug!(
            queue = queue.name,
            "cannot return records to the queue; they will be redelivered after the visibility timeout"
        );
    }
}

fn size(received: &[ReceivedRecord]) -> PageSize {
    let records = received.iter().flat_map(|received| &received.records);
    let bytes: usize = records.map(|record| record.data.len() + record.partition_key.len()).sum();
    // These records also become structures, which makes each count several times.
    PageSize { bytes: u32::try_from(bytes).unwrap_or(u32::MAX), records: 4 * received.len() }
}

fn answer(received: Vec<ReceivedRecord>) -> Struct {
    Struct::new().with("QueueRecords", received.into_iter().filter_map(shown).collect::<Value>())
}

/// A `QueueRecord`. Records are not unpacked, so each receipt has exactly one.
fn shown(received: ReceivedRecord) -> Option<Struct> {
    let record = received.records.into_iter().next()?;
    let shown = Struct::new()
        .with("ReceiptHandle", received.receipt)
        .with("RecordId", record.sequence_number)
        .with_some("PartitionKey", Some(record.partition_key).filter(|key| key != NO_PARTITION_KEY))
        .with("Data", record.data)
        .with("ApproximateArrivalTimestamp", UnixMillis(record.arrived_ms))
        .with("FirstReceiveTimestamp", UnixMillis(received.first_received_ms))
        .with("ReceiveCount", received.receive_count);
    Some(shown)
}
