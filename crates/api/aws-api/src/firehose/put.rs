//! PutRecord and PutRecordBatch.

use bytes::Bytes;
use thalweg_aws_protocol::firehose::{DeliverySource, DeliveryStream, texts};
use thalweg_aws_protocol::{ApiError, ErrorKind, Struct, Value};

use super::named;
use super::store::DeliveryStreams;
use crate::call::Call;

/// Most bytes of the records of one request.
const BATCH_BYTES_MAX: usize = 4 * 1024 * 1024;

pub(super) async fn one(store: &impl DeliveryStreams, call: &Call, mut input: Struct) -> Result<Struct, ApiError> {
    let stream = written_to(store, call, &input).await?;
    let record = input.take_structure("Record").map(data).unwrap_or_default();
    let mut written = store.put(&stream, vec![record]).await?;
    let outcome = written.outcomes.pop();
    let id = outcome.unwrap_or_else(|| Err(ApiError::bare(ErrorKind::InternalFailure))).map_err(|error| {
        // This API has one error for all that passes by itself.
        let kind = if is_busy(error.kind) { ErrorKind::ServiceUnavailable } else { error.kind };
        ApiError { kind, ..error }
    })?;
    Ok(Struct::new().with("RecordId", id).with("Encrypted", written.is_encrypted))
}

pub(super) async fn batch(store: &impl DeliveryStreams, call: &Call, mut input: Struct) -> Result<Struct, ApiError> {
    let stream = written_to(store, call, &input).await?;
    let Some(Value::List(records)) = input.take("Records") else { return Err(ApiError::bare(ErrorKind::Validation)) };
    let records = records.into_iter().map(|record| match record {
        Value::Struct(record) => data(record),
        _ => Bytes::new(),
    });
    let records: Vec<Bytes> = records.collect();
    let bytes: usize = records.iter().map(Bytes::len).sum();
    if bytes > BATCH_BYTES_MAX {
        let text = format!("Records size exceeds 4 MB limit: the records have {bytes} bytes");
        return Err(ApiError::new(ErrorKind::InvalidArgument, text));
    }
    let written = store.put(&stream, records).await?;
    written.check_key()?;
    let outcomes = written.outcomes;
    let failed = outcomes.iter().filter(|outcome| outcome.is_err()).count();
    let responses: Value = outcomes.into_iter().map(response).collect();
    Ok(Struct::new()
        .with("FailedPutCount", failed as i64)
        .with("Encrypted", written.is_encrypted)
        .with("RequestResponses", responses))
}

/// The delivery stream of a request, if clients may write to it.
async fn written_to(store: &impl DeliveryStreams, call: &Call, input: &Struct) -> Result<DeliveryStream, ApiError> {
    let stream = named(store, call, input).await?;
    match stream.source {
        DeliverySource::DirectPut { .. } => Ok(stream),
        DeliverySource::KinesisStream { .. } => Err(texts::not_direct_put(&stream.name)),
    }
}

fn data(mut record: Struct) -> Bytes {
    match record.take("Data") {
        Some(Value::Blob(data)) => data,
        _ => Bytes::new(),
    }
}

fn is_busy(kind: ErrorKind) -> bool {
    matches!(kind, ErrorKind::ProvisionedThroughputExceeded | ErrorKind::ServiceUnavailable)
}

/// The answer for one record. Clients repeat those with an error code.
fn response(outcome: Result<String, ApiError>) -> Struct {
    match outcome {
        Ok(id) => Struct::new().with("RecordId", id),
        Err(error) => {
            let code = if is_busy(error.kind) { "ServiceUnavailableException" } else { "InternalFailure" };
            Struct::new().with("ErrorCode", code).with("ErrorMessage", error.message.unwrap_or_default())
        }
    }
}
