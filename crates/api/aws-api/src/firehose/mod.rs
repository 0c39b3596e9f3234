//! The API of Amazon Data Firehose: delivery streams, each of which is a delivery of Thalweg.
//!
//! ```text
//!   PutRecord ──► stream `firehose.NAME` ──┐
//!                                          ├──► delivery NAME ──► S3      (the nodes deliver by themselves)
//!   a Kinesis stream as source ────────────┘
//! ```
//! A delivery stream that clients write to owns its stream, which is created and deleted with it. [`store`] says what the
//! handlers need of the cluster. The rules for requests and the form of answers are in the `kinesis` crate.
//!
//! Holds: an operation needs the permission for what it does to the stream and its delivery, so that this API opens no
//! way around access keys and policies.

mod cluster_store;
#[cfg(test)]
mod handlers_test;
mod manage;
#[cfg(test)]
mod memory_store;
mod places;
mod put;
mod secrets;
mod settings;
mod store;
mod tags;

use thalweg_aws_protocol::firehose::{DeliveryStream, texts};
use thalweg_aws_protocol::{ApiError, ErrorKind, FirehoseOperation, Struct};

use crate::Gateway;
use crate::call::Call;
use crate::output::HandlerOutput;
use cluster_store::ClusterStore;
pub(crate) use places::{ChosenPlaces, IcebergCatalog, place_of_role};
pub(crate) use settings::bucket_address;
use store::DeliveryStreams;

/// How the names of streams and places begin that belong to a delivery stream.
const OWN_PREFIX: &str = thalweg_access::FIREHOSE_PREFIX;
/// Most bytes of a request without records. It bounds what lists without a limit take once they are read.
const REQUEST_BYTES_MAX: usize = 256 * 1024;

/// Refuses a request that is too large before it is read.
pub(crate) fn check_size(operation: FirehoseOperation, bytes: usize) -> Result<(), ApiError> {
    let has_records = matches!(operation, FirehoseOperation::PutRecord | FirehoseOperation::PutRecordBatch);
    if has_records || bytes <= REQUEST_BYTES_MAX {
        return Ok(());
    }
    let text = format!("Request size {bytes} exceeds the maximum of {REQUEST_BYTES_MAX} bytes for {operation}.");
    Err(ApiError::new(ErrorKind::RequestEntityTooLarge, text))
}

/// Performs a request whose form has been checked.
pub(crate) async fn perform(
    gateway: &Gateway,
    call: &Call,
    operation: FirehoseOperation,
    input: Struct,
) -> Result<HandlerOutput, ApiError> {
    let store = ClusterStore::new(gateway, call, operation);
    match answer(&store, call, operation, input).await {
        // This API has one error for all problems with a key.
        Err(error) if error.kind.is_kms() => Err(ApiError { kind: ErrorKind::InvalidKmsResource, ..error }),
        answered => Ok(answered?.into()),
    }
}

async fn answer(
    store: &impl DeliveryStreams,
    call: &Call,
    operation: FirehoseOperation,
    input: Struct,
) -> Result<Struct, ApiError> {
    match operation {
        FirehoseOperation::PutRecord => put::one(store, call, input).await,
        FirehoseOperation::PutRecordBatch => put::batch(store, call, input).await,
        FirehoseOperation::CreateDeliveryStream => manage::create(store, call, input).await,
        FirehoseOperation::DeleteDeliveryStream => manage::delete(store, call, &input).await,
        FirehoseOperation::DescribeDeliveryStream => manage::describe(store, call, &input).await,
        FirehoseOperation::ListDeliveryStreams => manage::list(store, &input).await,
        FirehoseOperation::UpdateDestination => manage::update(store, call, input).await,
        FirehoseOperation::StartDeliveryStreamEncryption => manage::start_encryption(store, call, input).await,
        FirehoseOperation::StopDeliveryStreamEncryption => manage::stop_encryption(store, call, &input).await,
        FirehoseOperation::TagDeliveryStream => tags::add(store, call, &input).await,
        FirehoseOperation::UntagDeliveryStream => tags::remove(store, call, &input).await,
        FirehoseOperation::ListTagsForDeliveryStream => tags::list(store, call, &input).await,
    }
}

fn arn(call: &Call, name: &str) -> String {
    format!("arn:aws:firehose:{}:{}:deliverystream/{name}", call.region, call.account)
}

/// The delivery stream that a request names.
async fn named(store: &impl DeliveryStreams, call: &Call, input: &Struct) -> Result<DeliveryStream, ApiError> {
    let name = input.text("DeliveryStreamName").unwrap_or_default();
    let found = store.find(name).await?;
    found.ok_or_else(|| texts::not_found(name, &call.account))
}
