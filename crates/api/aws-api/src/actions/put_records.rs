//! PutRecords: returns the results in the order of the request, with an error only for records that were
//! not written.

mod retries;

use thalweg_access::Flow;
use thalweg_aws_protocol::{ApiError, ErrorKind, Struct, Value, texts};
use thalweg_catalog::Stream;
use thalweg_client::internal::WrittenAtRest;
use thalweg_client::internal::calls::{self, SentCall};
use thalweg_types::Record;
use tokio::time::Instant;

use crate::actions::{encryption, put};
use crate::call::Call;
use crate::output::HandlerOutput;
use crate::resources::target;
use crate::{Gateway, failure, limits};

/// Maximum size of the data and partition keys of all records in a request.
const REQUEST_BYTES_MAX: usize = 10 * 1024 * 1024;

pub(crate) async fn handle(gateway: &Gateway, call: &Call, mut input: Struct) -> Result<HandlerOutput, ApiError> {
    let stream = target::serving_stream(gateway, call, &input)?;
    let records = records(gateway, call, &stream, &mut input)?;
    call.end_dry_run(input.flag("DryRun"))?;
    let written = written(gateway, call, &stream, records).await?;
    written.check_key()?;
    let encryption_type = written.encryption_type();
    let outcomes = written.outcomes;
    let failed = outcomes.iter().filter(|outcome| outcome.is_err()).count() as i64;
    let mut failures = outcomes.iter().filter_map(|outcome| outcome.as_ref().err());
    if let Some(first) = failures.find(|error| error.kind != ErrorKind::ProvisionedThroughputExceeded) {
        gateway.note_failed_records(&call.operation, first);
    }
    let results = outcomes.into_iter().map(|outcome| match outcome {
        Ok(position) => put::written(position),
        Err(error) => entry_of(&error),
    });
    let output = Struct::new().with("FailedRecordCount", failed).with("Records", results.collect::<Value>());
    Ok(output.with_some("EncryptionType", encryption_type).into())
}

/// The records of a request, moved out of it.
fn records(gateway: &Gateway, call: &Call, stream: &Stream, input: &mut Struct) -> Result<Vec<Record>, ApiError> {
    let Some(Value::List(entries)) = input.take("Records") else { return Ok(Vec::new()) };
    let entries = entries.into_iter().filter_map(|entry| match entry {
        Value::Struct(entry) => Some(entry),
        _ => None,
    });
    let records: Vec<Record> = entries
        .enumerate()
        .map(|(at, mut entry)| put::record(gateway, call, stream, &mut entry, put::RecordPlace::Entry(at + 1)))
        .collect::<Result<_, _>>()?;
    match records.iter().map(Record::counted_bytes).sum::<usize>() {
        bytes if bytes > REQUEST_BYTES_MAX => {
            Err(ApiError::new(ErrorKind::InvalidArgument, "Records size exceeds 10 MB limit"))
        }
        _ => Ok(records),
    }
}

/// Writes the records that the stream's limits admit. A node that is cut off fails the whole request, because SDKs
/// retry failed requests but not failed entries.
pub(crate) async fn written(
    gateway: &Gateway,
    call: &Call,
    stream: &Stream,
    records: Vec<Record>,
) -> Result<put::Written, ApiError> {
    if gateway.is_cut_off() {
        let text = "This node is cut off from the other nodes, and has written nothing. Retry on another node, or check \
                    that a majority of the nodes is running.";
        return Err(ApiError::new(ErrorKind::ServiceUnavailable, text));
    }
    let bytes: Vec<usize> = records.iter().map(Record::counted_bytes).collect();
    let retry = retries::Retry::of(call, &records);
    let mut throttled = put::charge(gateway, call, stream, &records).await;
    let (places, admitted): (Vec<usize>, Vec<Record>) =
        records.into_iter().enumerate().filter(|(place, _)| !throttled.contains_key(place)).unzip();
    let began = Instant::now();
    let WrittenAtRest { outcomes: delivered, mut encrypted_records, repeated } =
        deliver(gateway, call, stream, admitted, &places).await;
    let mut new_positions = Vec::from_iter(delivered.iter().map(|outcome| outcome.as_ref().ok().copied()));
    for at in repeated {
        new_positions[at] = None;
        limits::meter(gateway, call).refund(Flow::Write, &stream.name, bytes[places[at]]);
    }
    let written =
        new_positions.into_iter().zip(&places).filter_map(|(position, place)| Some((position?, bytes[*place])));
    put::count(gateway, stream, written);
    let catalog = gateway.catalog();
    let refused = |error| failure::of_produce(&catalog, call, stream, &error);
    if let Some(unknown) = retries::left_to_sdk(call.invocation, &delivered, began.elapsed()) {
        return Err(refused(unknown.clone()));
    }
    let mut delivered = delivered.into_iter();
    let outcomes = (0..bytes.len()).filter_map(|place| match throttled.remove(&place) {
        Some(refusal) => Some(Err(refusal)),
        None => delivered.next().map(|outcome| outcome.map_err(refused)),
    });
    let mut outcomes: Vec<_> = outcomes.collect();
    if let Some(retry) = retry {
        encrypted_records += retry.find_throttled(gateway, stream, &mut outcomes).await;
    }
    let is_encrypted = match outcomes.iter().flatten().count() {
        0 if places.is_empty() => encryption::key_id(gateway, stream).is_some(),
        0 => stream.encryption.key.is_some(),
        written_records => encrypted_records == written_records,
    };
    Ok(put::Written { outcomes, is_encrypted: is_encrypted || encryption::pretends(gateway, stream) })
}

/// Passes records to the stream's producer, and waits for their outcomes. `places` are their indexes in the request.
async fn deliver(
    gateway: &Gateway,
    call: &Call,
    stream: &Stream,
    records: Vec<Record>,
    places: &[usize],
) -> WrittenAtRest {
    let unsent = |outcomes| WrittenAtRest { outcomes, encrypted_records: 0, repeated: Vec::new() };
    if records.is_empty() {
        return unsent(Vec::new());
    }
    let sent = call.invocation.map(|invocation| SentCall {
        attempt: invocation.attempt,
        places: places.iter().map(|place| *place as u16).collect(),
    });
    let producer = gateway.producers().of(&stream.name, stream.id);
    match put::with_room(calls::send(&producer, records, sent)).await {
        Ok(deliveries) => WrittenAtRest::of(deliveries).await,
        Err(error) => unsent(vec![Err(error); places.len()]),
    }
}

/// The service has only two error codes for records, and gives no details of internal failures. A full disk and an
/// unusable key are named, because the caller's operator can help.
fn entry_of(error: &ApiError) -> Struct {
    let message = || error.message.clone().unwrap_or_default();
    let (code, message) = match error.kind {
        ErrorKind::ProvisionedThroughputExceeded => (error.kind.name(), message()),
        kind if kind == ErrorKind::ServiceUnavailable || kind.is_kms() => (texts::RECORD_FAILURE_CODE, message()),
        _ => (texts::RECORD_FAILURE_CODE, texts::RECORD_FAILURE_TEXT.to_owned()),
    };
    Struct::new().with("ErrorCode", code).with("ErrorMessage", message)
}
