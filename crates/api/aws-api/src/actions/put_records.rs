//! PutRecords: returns the results in the order of the request, with an error only for records that were
//! not written.

use thalweg_aws_protocol::{ApiError, ErrorKind, Struct, Value, texts};
use thalweg_catalog::Stream;
use thalweg_client::internal::WrittenAtRest;
use thalweg_types::Record;

use crate::actions::{encryption, put};
use crate::call::Call;
use crate::output::HandlerOutput;
use crate::resources::target;
use crate::{Gateway, failure};

/// Maximum size of the data and partition keys of all records in a request.
const REQUEST_BYTES_MAX: usize = 10 * 1024 * 1024;

pub(crate) async fn handle(gateway: &Gateway, call: &Call, mut input: Struct) -> Result<HandlerOutput, ApiError> {
    let stream = target::serving_stream(gateway, call, &input)?;
    let records = records(gateway, &stream, &mut input)?;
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
fn records(gateway: &Gateway, stream: &Stream, input: &mut Struct) -> Result<Vec<Record>, ApiError> {
    let Some(Value::List(entries)) = input.take("Records") else { return Ok(Vec::new()) };
    let entries = entries.into_iter().filter_map(|entry| match entry {
        Value::Struct(entry) => Some(entry),
        _ => None,
    });
    let records: Vec<Record> = entries
        .enumerate()
        .map(|(at, mut entry)| put::record(gateway, stream, &mut entry, put::RecordPlace::Entry(at + 1)))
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
    let mut throttled = put::charge(gateway, call, stream, &records).await;
    let admitted = records.into_iter().enumerate().filter(|(place, _)| !throttled.contains_key(place));
    let admitted: Vec<Record> = admitted.map(|(_, record)| record).collect();
    let count = admitted.len();
    if count == 0 {
        let is_encrypted = encryption::key_id(gateway, stream).is_some();
        return Ok(put::Written { outcomes: throttled.into_values().map(Err).collect(), is_encrypted });
    }
    let producer = gateway.producers().of(&stream.name, stream.id);
    let WrittenAtRest { outcomes: delivered, encrypted_records } =
        match put::with_room(producer.send_all(admitted)).await {
            Ok(deliveries) => WrittenAtRest::of(deliveries).await,
            Err(error) => WrittenAtRest { outcomes: vec![Err(error); count], encrypted_records: 0 },
        };
    let (mut delivered, catalog) = (delivered.into_iter(), gateway.catalog());
    let refused = |error| failure::of_produce(&catalog, call, stream, &error);
    let outcomes = (0..bytes.len()).filter_map(|place| match throttled.remove(&place) {
        Some(refusal) => Some(Err(refusal)),
        None => delivered.next().map(|outcome| outcome.map_err(refused)),
    });
    let outcomes: Vec<_> = outcomes.collect();
    let written = outcomes.iter().zip(bytes).filter_map(|(outcome, bytes)| Some((*outcome.as_ref().ok()?, bytes)));
    put::count(gateway, stream, written);
    let is_encrypted = match outcomes.iter().flatten().count() {
        0 => stream.encryption.key.is_some(),
        written_records => encrypted_records == written_records,
    };
    Ok(put::Written { outcomes, is_encrypted: is_encrypted || encryption::pretends(gateway, stream) })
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
