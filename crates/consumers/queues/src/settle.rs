//! Serves the calls with receipts: sends each receipt to the leader of its shard, and joins the answers.

use std::collections::BTreeMap;

use futures::StreamExt;
use thalweg_catalog::VISIBILITY_MS_MAX;
use thalweg_client::CallError;
use thalweg_client::internal::CallsEnd;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::receipt::{RECEIPTS_MAX, Receipt};
use thalweg_proto::v1::settle_request::What;
use thalweg_proto::v1::{self, FailedReceipt, ReceiptFailure, ReceiptsResponse};
use thalweg_types::{SequenceNumber, ShardId};

use crate::image::QueueImage;
use crate::service::{QueueApi, SHARDS_AT_ONCE, in_range, invalid};

/// What all calls with receipts have.
struct Common<'w> {
    queue: &'w str,
    receipts: &'w mut Vec<String>,
    dead_letters: bool,
}

fn common(what: &mut What) -> Common<'_> {
    let (queue, receipts, dead_letters) = match what {
        What::Ack(request) => (&request.queue, &mut request.receipts, request.dead_letters),
        What::Extend(request) => (&request.queue, &mut request.receipts, request.dead_letters),
        What::Reject(request) => (&request.queue, &mut request.receipts, false),
        What::Restore(request) => (&request.queue, &mut request.receipts, true),
    };
    Common { queue, receipts, dead_letters }
}

fn check(what: &What) -> Result<(), WireError> {
    match what {
        What::Extend(request) => in_range("visibility_ms", request.visibility_ms, 0..=VISIBILITY_MS_MAX),
        What::Reject(request) if request.give_up && (request.unhandled || request.delay_ms.is_some()) => {
            Err(invalid("dead-lettered records are not redelivered: omit `unhandled` and `delay_ms`"))
        }
        What::Reject(request) => in_range("delay_ms", request.delay_ms.unwrap_or(0), 0..=VISIBILITY_MS_MAX),
        What::Ack(_) | What::Restore(_) => Ok(()),
    }
}

/// The shard of a receipt of this queue, or of the sequence number of a dead letter.
fn shard_of(text: &str, image: &QueueImage, dead_letters: bool) -> Result<ShardId, (ReceiptFailure, &'static str)> {
    if dead_letters && let Ok(number) = text.parse::<SequenceNumber>() {
        let shard = image.stream.visible_shard(number.shard()).map(|shard| shard.id);
        return shard.ok_or((ReceiptFailure::NotInFlight, "the record has expired or belongs to another stream"));
    }
    let receipt = Receipt::parse(text)
        .ok_or((ReceiptFailure::Invalid, "invalid receipt; use one that a receive call returned"))?;
    match (receipt.is_dead_letter, dead_letters) {
        (true, false) => {
            Err((ReceiptFailure::Invalid, "this receipt belongs to a dead letter; use the dead-letter operations"))
        }
        (false, true) => Err((ReceiptFailure::Invalid, "this receipt does not belong to a dead letter")),
        _ if image.is_older_than(receipt.generation, receipt.shard) => Err((
            ReceiptFailure::Unknown,
            "this node does not yet know about the record's shard or the queue's latest seek",
        )),
        _ if receipt.generation != image.group.generation => Err((
            ReceiptFailure::NotInFlight,
            "the receipt belongs to another queue, or was issued before this queue's latest seek",
        )),
        _ if image.stream.visible_shard(receipt.shard).is_none() => {
            Err((ReceiptFailure::NotInFlight, "the record has expired"))
        }
        _ => Ok(receipt.shard),
    }
}

impl QueueApi {
    pub(crate) async fn settle(&self, mut what: What) -> Result<ReceiptsResponse, WireError> {
        check(&what)?;
        let mut calls_end = self.node.calls_end.clone();
        let was_ending_calls = calls_end.borrow_and_update().is_some();
        let Common { queue, receipts, dead_letters } = common(&mut what);
        let receipts = std::mem::take(receipts);
        in_range("the number of receipts", receipts.len() as u64, 1..=RECEIPTS_MAX as u64)?;
        // Another node may have handed the records out, by a catalog that this one does not have yet.
        let parsed = || receipts.iter().filter_map(|text| Receipt::parse(text));
        let is_known = |image: &QueueImage| {
            let is_known = |receipt: Receipt| !image.is_older_than(receipt.generation, receipt.shard);
            parsed().all(is_known)
        };
        let image = self.image_that(queue, is_known).await?;
        let (mut by_shard, mut failed) = (BTreeMap::<ShardId, Vec<u32>>::new(), Vec::new());
        for (index, text) in (0..).zip(&receipts) {
            match shard_of(text, &image, dead_letters) {
                Ok(shard) => by_shard.entry(shard).or_default().push(index),
                Err((failure, message)) => failed.push(to_failure(index, failure, message)),
            }
        }
        let calls = by_shard.into_iter().map(|(shard, indexes)| {
            let mut what = what.clone();
            *common(&mut what).receipts = indexes.iter().map(|index| receipts[*index as usize].clone()).collect();
            self.failures_in(&image, shard, what, indexes)
        });
        let calls: Vec<_> = calls.collect();
        failed.extend(futures::stream::iter(calls).buffer_unordered(SHARDS_AT_ONCE).concat().await);
        // After a response, a worker that knows all nodes by one name would repeat the call on this connection.
        let unknown = failed.iter().filter(|failed| failed.failure() == ReceiptFailure::Unknown).count();
        if unknown == receipts.len() && (was_ending_calls || calls_end.has_changed().unwrap_or(false)) {
            let cause = calls_end.borrow().unwrap_or(CallsEnd::CutOff);
            return Err(WireError { reason: Reason::OutcomeUnknown, ..cause.into() });
        }
        failed.sort_by_key(|failed| failed.index);
        self.count(&image, &what, (receipts.len() - failed.len()) as u64);
        Ok(ReceiptsResponse { failed })
    }

    /// The failures of the receipts of one shard, which have these places in the request.
    async fn failures_in(
        &self,
        image: &QueueImage,
        shard: ShardId,
        what: What,
        indexes: Vec<u32>,
    ) -> Vec<FailedReceipt> {
        match self.settle_in(image, shard, what).await {
            Ok(ReceiptsResponse { failed }) => {
                let placed = |failed: FailedReceipt| {
                    Some(FailedReceipt { index: *indexes.get(failed.index as usize)?, ..failed })
                };
                failed.into_iter().filter_map(placed).collect()
            }
            Err(error) => {
                tracing::debug!(queue = image.name(), shard = shard.0, %error, "cannot settle records in a shard");
                indexes.iter().map(|index| to_failure(*index, ReceiptFailure::Unknown, &error.to_string())).collect()
            }
        }
    }

    pub(crate) async fn settle_in(
        &self,
        image: &QueueImage,
        shard: ShardId,
        what: What,
    ) -> Result<ReceiptsResponse, CallError> {
        let (queue, what) = (Some(image.reference.clone()), Some(what));
        self.shards(image).settle(shard, v1::SettleRequest { queue, shard: Some(image.in_shard(shard)), what }).await
    }

    fn count(&self, image: &QueueImage, what: &What, records: u64) {
        self.counts.count(image.name(), |served| match what {
            What::Ack(request) if !request.dead_letters => served.acknowledged += records,
            What::Reject(request) if !request.unhandled => served.rejected += records,
            What::Restore(_) => served.restored += records,
            What::Ack(_) | What::Reject(_) | What::Extend(_) => {}
        });
    }
}

fn to_failure(index: u32, failure: ReceiptFailure, message: &str) -> FailedReceipt {
    FailedReceipt { index, failure: failure.into(), message: message.to_owned() }
}
