//! The operations that take receipt handles: they acknowledge, hide and restore records and dead letters.
//!
//! Holds: each entry of a request is in exactly one list of the answer, in the order of the request. An entry whose
//! outcome is unknown has the code `InternalFailureException`.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::try_join_all;
use thalweg_aws_protocol::{ApiError, ErrorKind, Struct, Value};
use thalweg_client::queue::{FailedReceipt, ReceiptFailure};
use thalweg_client::{CallError, Queue};

use super::{find, rules};
use crate::Gateway;
use crate::call::Call;
use crate::output::HandlerOutput;

/// AcknowledgeQueueRecords and AcknowledgeDeadLetterQueueRecords.
pub(crate) async fn acknowledge(gateway: &Gateway, call: &Call, input: &Struct) -> Result<HandlerOutput, ApiError> {
    perform(gateway, call, input, |queue, receipts, _| async move { queue.ack(receipts).await }).await
}

/// UpdateQueueRecordsVisibility and UpdateDeadLetterQueueRecordsVisibility.
pub(crate) async fn hide(gateway: &Gateway, call: &Call, input: &Struct) -> Result<HandlerOutput, ApiError> {
    perform(gateway, call, input, |queue, receipts, time| async move { queue.extend(receipts, time).await }).await
}

/// RestoreDeadLetterQueueRecords.
pub(crate) async fn restore(gateway: &Gateway, call: &Call, input: &Struct) -> Result<HandlerOutput, ApiError> {
    perform(gateway, call, input, |queue, receipts, _| async move { queue.restore(receipts).await }).await
}

/// Makes one native call for each visibility timeout of the entries, and so a single one if they have none.
async fn perform<F>(
    gateway: &Gateway,
    call: &Call,
    input: &Struct,
    change: impl Fn(Queue, Vec<String>, Duration) -> F,
) -> Result<HandlerOutput, ApiError>
where
    F: Future<Output = Result<Vec<FailedReceipt>, CallError>>,
{
    let queue = find::named(gateway, call, input)?;
    let handles: Vec<&str> = input.structures("Entries").filter_map(|entry| entry.text("ReceiptHandle")).collect();
    let mut by_visibility: BTreeMap<u64, Vec<usize>> = BTreeMap::new();
    for (place, entry) in input.structures("Entries").enumerate() {
        by_visibility.entry(rules::visibility_ms(entry).unwrap_or(0)).or_default().push(place);
    }
    let mut changes = Vec::new();
    for (visibility_ms, places) in &by_visibility {
        let receipts = places.iter().map(|place| handles[*place].to_owned()).collect();
        changes.push(change(super::records(gateway, call, &queue), receipts, Duration::from_millis(*visibility_ms)));
    }
    let outcomes = try_join_all(changes).await.map_err(|error| super::failed(gateway, call, &queue, &error))?;
    let mut failures = BTreeMap::new();
    for (places, failed) in by_visibility.values().zip(outcomes) {
        failures.extend(failed.into_iter().filter_map(|failed| Some((*places.get(failed.index as usize)?, failed))));
    }
    Ok(answer(&handles, &failures).into())
}

fn answer(handles: &[&str], failures: &BTreeMap<usize, FailedReceipt>) -> Struct {
    let (mut successful, mut failed) = (Vec::<Value>::new(), Vec::<Value>::new());
    for (place, handle) in handles.iter().enumerate() {
        let entry = Struct::new().with("ReceiptHandle", *handle);
        match failures.get(&place) {
            None => successful.push(entry.into()),
            Some(failure) => {
                let entry = entry.with("ErrorCode", kind_of(failure.failure()).name());
                failed.push(entry.with("ErrorMessage", failure.message.as_str()).into());
            }
        }
    }
    Struct::new().with("Successful", successful).with("Failed", failed)
}

fn kind_of(failure: ReceiptFailure) -> ErrorKind {
    match failure {
        ReceiptFailure::Invalid => ErrorKind::InvalidArgument,
        ReceiptFailure::NotInFlight => ErrorKind::ResourceNotFound,
        ReceiptFailure::Unknown | ReceiptFailure::Unspecified => ErrorKind::InternalFailure,
    }
}
