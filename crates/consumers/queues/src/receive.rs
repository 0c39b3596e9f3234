//! Serves a receive: waits for a shard with visible records, and takes them there.
//!
//! Holds: records that were taken for a caller that has gone are given back, and that receive does not count.

use std::sync::Arc;
use std::time::Duration;

use thalweg_catalog::VISIBILITY_MS_MAX;
use thalweg_client::internal::{CallsEnd, KeyProblem};
use thalweg_client::{CallError, UserRecord};
use thalweg_proto::attributes;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::receipt::RECEIPTS_MAX;
use thalweg_proto::v1::settle_request::What;
use thalweg_proto::v1::{self, ReceiveRequest, ReceiveResponse, ReceivedRecord, WorkRecord};
use thalweg_quotas::{Flow, Meter};
use thalweg_types::{HashRange, ShardId};
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::image::QueueImage;
use crate::service::{QueueApi, in_range};
use crate::supply::Portion;
use crate::watch::Watch;

const LIMIT_DEFAULT: u32 = 10;
const WAIT_MS_DEFAULT: u64 = 9_000;
/// A node that has served no receive lately needs a moment to hear from all shards.
const WAIT_MS_MIN: u64 = 1_000;
const WAIT_MS_MAX: u64 = 20_000;
/// How long a receive waits before it asks another shard after one has failed.
const FAILURE_PAUSE: Duration = Duration::from_millis(200);
/// Most bytes of a response with unpacked records.
const UNPACKED_BYTES_MAX: usize = 12 * 1024 * 1024;

impl QueueApi {
    pub(crate) async fn receive_records(
        &self,
        meter: &Meter,
        request: ReceiveRequest,
    ) -> Result<ReceiveResponse, WireError> {
        let limit = if request.limit == 0 { LIMIT_DEFAULT } else { request.limit };
        let wait_ms = if request.wait_ms == 0 { WAIT_MS_DEFAULT } else { request.wait_ms };
        in_range("limit", limit.into(), 1..=RECEIPTS_MAX as u64)?;
        in_range("wait_ms", wait_ms, WAIT_MS_MIN..=WAIT_MS_MAX)?;
        in_range("visibility_ms", request.visibility_ms.unwrap_or(0), 0..=VISIBILITY_MS_MAX)?;
        let request = ReceiveRequest { limit, ..request };
        let deadline = Instant::now() + Duration::from_millis(wait_ms);
        // The workers of a queue count as one reader, so that a new connection does not escape the debt of the last.
        let meter = meter.clone().for_reader(&request.queue);
        let response = self.wait_for_records(&meter, &request, deadline).await?;
        if !request.dead_letters {
            self.counts.count(&request.queue, |served| {
                served.received += response.records.len() as u64;
                served.empty_receives += u64::from(response.records.is_empty());
            });
        }
        Ok(response)
    }

    async fn wait_for_records(
        &self,
        meter: &Meter,
        request: &ReceiveRequest,
        mut deadline: Instant,
    ) -> Result<ReceiveResponse, WireError> {
        let (mut catalog, mut calls_end) = (self.node.catalog.clone(), self.node.calls_end.clone());
        let mut is_late = false;
        let mut key_error = None;
        loop {
            catalog.mark_unchanged();
            let image = self.image(&request.queue).await?;
            let watch = self.watches.of(&self.node, &image, request.dead_letters);
            let visibility_ms = request.visibility_ms.unwrap_or(image.definition.visibility_ms);
            let time_limit_ms = image.definition.time_limit_ms;
            let respond = |records| {
                let full = watch.with(|supply| !supply.full().is_empty());
                ReceiveResponse { records, visibility_ms, time_limit_ms, full, problem: watch.problem() }
            };
            // The wait comes before the records are taken, so that it does not use up their visibility timeout.
            let stream = image.stream.name.clone();
            if !is_late && meter.applies_to(&stream) {
                if meter.check(Flow::Read, &stream).is_err() {
                    // Passes the wake-up on to a receive that may have another quota.
                    watch.with(|_| ());
                }
                tokio::select! {
                    biased;
                    _ = tokio::time::timeout_at(deadline, meter.wait(Flow::Read, &stream)) => {}
                    () = async { drop(calls_end.wait_for(Option::is_some).await) } => is_late = true,
                }
                // The queue may have been paused or deleted meanwhile.
                if catalog.has_changed().unwrap_or(false) && Instant::now() < deadline {
                    continue;
                }
            }
            if is_late || Instant::now() >= deadline {
                // After an empty response, the worker would stay here. A node that stops closes the connection instead.
                if *calls_end.borrow() == Some(CallsEnd::CutOff) {
                    return Err(CallsEnd::CutOff.into());
                }
                return key_error.map_or_else(|| Ok(respond(Vec::new())), Err);
            }
            // Operators pause a queue to look into its dead letters.
            let hands_out = request.dead_letters || !image.is_paused();
            if hands_out && let Some(shard) = watch.with(|supply| supply.ask(request.limit)) {
                let (answer, taken) = oneshot::channel();
                let taking = Taking { image, watch: watch.clone(), shard, request: request.clone(), visibility_ms };
                tokio::spawn(taking.run(self.clone(), answer));
                // A node that is cut off sends its clients away for a shorter time than this call needs to fail.
                let taken = tokio::select! {
                    biased;
                    taken = taken => taken,
                    true = async { calls_end.wait_for(|end| *end == Some(CallsEnd::CutOff)).await.is_ok() } => {
                        return Err(CallsEnd::CutOff.into());
                    }
                };
                match taken {
                    Ok(Ok(records)) if !records.is_empty() => {
                        meter.charge(Flow::Read, &stream, counted_bytes(&records));
                        return Ok(respond(records));
                    }
                    Ok(Err(error)) => {
                        // Other shards get a moment to provide records.
                        deadline = deadline.min(Instant::now() + Duration::from_millis(WAIT_MS_MIN));
                        // Workers of released libraries exit on a reason that they do not know.
                        key_error = Some(WireError { reason: Reason::Unavailable, ..error });
                        continue;
                    }
                    _ => continue,
                }
            }
            tokio::select! {
                () = watch.stocked.notified(), if hands_out => {}
                Ok(()) = catalog.changed() => {}
                () = tokio::time::sleep_until(deadline) => {}
                () = async { drop(calls_end.wait_for(Option::is_some).await) } => is_late = true,
            }
        }
    }
}

/// The bytes that count towards a quota.
fn counted_bytes(deliveries: &[ReceivedRecord]) -> usize {
    let bytes = |record: &WorkRecord| {
        let attributes = attributes::of_work(record).map_or(0, |attributes| attributes.counted_bytes());
        record.data.len() + record.partition_key.len() + attributes
    };
    deliveries.iter().flat_map(|delivery| &delivery.records).map(bytes).sum()
}

/// One call to the leader of a shard. It goes on if the caller has gone.
struct Taking {
    image: Arc<QueueImage>,
    watch: Arc<Watch>,
    shard: ShardId,
    request: ReceiveRequest,
    visibility_ms: u64,
}

impl Taking {
    /// Answers with an error only if the leader cannot use the encryption key.
    async fn run(self, api: QueueApi, answer: oneshot::Sender<Result<Vec<ReceivedRecord>, WireError>>) {
        let Taking { image, watch, shard, request, visibility_ms } = self;
        let ReceiveRequest { limit, dead_letters, whole_records, accepts_large_headers, .. } = request;
        let (queue, in_shard) = (Some(image.reference.clone()), Some(image.in_shard(shard)));
        let take = v1::TakeRequest { queue, shard: in_shard, limit, visibility_ms, dead_letters };
        let taken = api.shards(&image).take(shard, take).await;
        if let Err(error) = &taken {
            tracing::debug!(queue = image.name(), shard = shard.0, %error, "cannot receive records from a shard");
            // The leader may still say that records are visible, such as when its disk cannot be read.
            tokio::time::sleep(FAILURE_PAUSE).await;
        }
        let v1::TakeResponse { mut records, supply } = match taken {
            Err(CallError::Refused(error)) if KeyProblem::of(&error).is_some() => {
                watch.with(|all| all.answered(shard, limit, Portion::UpToLimit, None));
                let _ = answer.send(Err(error));
                return;
            }
            taken => taken.unwrap_or_default(),
        };
        watch.with(|all| all.answered(shard, limit, Portion::of(&records), supply));
        let mut unwanted = match image.stream.visible_shard(shard) {
            Some(shard) if !whole_records => unpack_all(&mut records, &shard.range),
            _ => Vec::new(),
        };
        if !accepts_large_headers {
            records.iter_mut().flat_map(|delivery| &mut delivery.records).for_each(attributes::downgrade);
        }
        unwanted.extend(answer.send(Ok(records)).err().and_then(Result::ok).unwrap_or_default());
        if unwanted.is_empty() {
            return;
        }
        let receipts = unwanted.into_iter().map(|record| record.receipt).collect();
        let give_back = What::Reject(v1::RejectRequest { receipts, unhandled: true, ..Default::default() });
        // If this fails, they come again after their visibility.
        let _ = api.settle_in(&image, shard, give_back).await;
    }
}

/// Unpacks what the Kinesis Producer Library has packed. Many small records grow by that, so it removes and returns the
/// deliveries that do not fit into a response.
fn unpack_all(deliveries: &mut Vec<ReceivedRecord>, range: &HashRange) -> Vec<ReceivedRecord> {
    let mut bytes = 0;
    let too_large = deliveries.iter_mut().position(|delivery| {
        let shard = ShardId(delivery.shard);
        if let Some(packed) = delivery.records.first().and_then(|record| unpack(record, shard, range)) {
            bytes += packed.iter().map(UserRecord::message_bytes).sum::<usize>();
            delivery.records = packed.into_iter().map(WorkRecord::from).collect();
        }
        bytes > UNPACKED_BYTES_MAX
    });
    too_large.map(|at| deliveries.split_off(at.max(1))).unwrap_or_default()
}

/// `None` if the record was written alone.
fn unpack(record: &WorkRecord, shard: ShardId, range: &HashRange) -> Option<Vec<UserRecord>> {
    if !thalweg_types::looks_packed(&record.data) {
        return None;
    }
    Some(UserRecord::from_wire(shard, record.clone()).ok()?.parts(range)?.records)
}
