//! Parts that PutRecord and PutRecords share: checking a record, choosing its hash key, returning its
//! sequence number.

use std::collections::BTreeMap;
use std::future::Future;
use std::time::Duration;

use bytes::Bytes;
use thalweg_access::Flow;
use thalweg_aws_protocol::{ApiError, ErrorKind, Struct, Value, texts, validate};
use thalweg_catalog::{Distribution, Stream};
use thalweg_client::producers::BUFFER_BYTES;
use thalweg_client::{ProduceError, RecordPosition};
use thalweg_types::{HashKey, Record, ShardId};

use crate::call::Call;
use crate::{Gateway, limits};

/// The partition key of records without one: in a batch every record needs a key. No client can send this key.
pub(crate) const NO_PARTITION_KEY: &str = "\0";

/// The place of a record in its request, for error messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RecordPlace {
    /// The request is the record.
    Only,
    /// The n-th record of the request, from 1.
    Entry(usize),
}

impl RecordPlace {
    fn index(self) -> usize {
        match self {
            RecordPlace::Only => 0,
            RecordPlace::Entry(number) => number - 1,
        }
    }

    /// The path of one of its members, as the service writes it.
    fn member(self, name: &str) -> String {
        match self {
            RecordPlace::Only => name.to_owned(),
            RecordPlace::Entry(number) => format!("records.{number}.member.{name}"),
        }
    }
}

/// Checks a record and determines its hash key. Data and partition key are moved out of the input.
pub(crate) fn record(
    gateway: &Gateway,
    call: &Call,
    stream: &Stream,
    input: &mut Struct,
    place: RecordPlace,
) -> Result<Record, ApiError> {
    let data = match input.take("Data") {
        Some(Value::Blob(data)) => data,
        _ => Bytes::new(),
    };
    let explicit = input.text("ExplicitHashKey").map(hash_key).transpose()?;
    let partition_key = partition_key(stream, input, place)?;
    check_size(stream, &data, &partition_key, place)?;
    let explicit_hash_key = match stream.settings.distribution {
        Distribution::UserPartitionKey => explicit,
        Distribution::Auto => Some(drawn_hash_key(gateway, call, place.index())),
    };
    Ok(Record { partition_key, explicit_hash_key, data })
}

/// A hash key for a record that may go to any shard. A retry must reach the shard that has stored the record.
pub(crate) fn drawn_hash_key(gateway: &Gateway, call: &Call, place: usize) -> HashKey {
    call.invocation.map_or_else(|| HashKey(gateway.ids().hash_key()), |invocation| invocation.hash_key(place))
}

/// The partition key. Only streams that distribute records themselves accept records without one.
fn partition_key(stream: &Stream, input: &mut Struct, place: RecordPlace) -> Result<String, ApiError> {
    match input.take("PartitionKey") {
        Some(Value::Text(key)) if key == NO_PARTITION_KEY => {
            Err(ApiError::new(ErrorKind::InvalidArgument, "A partition key cannot be a single NUL character."))
        }
        Some(Value::Text(key)) => Ok(key),
        _ if stream.settings.distribution == Distribution::Auto => Ok(NO_PARTITION_KEY.to_owned()),
        _ => Err(member_missing(&place.member("partitionKey"))),
    }
}

fn hash_key(text: &str) -> Result<HashKey, ApiError> {
    text.parse().map_err(|_| texts::explicit_hash_key_outside(text))
}

fn check_size(stream: &Stream, data: &Bytes, partition_key: &str, place: RecordPlace) -> Result<(), ApiError> {
    let (bytes, limit) = (data.len() + partition_key.len(), stream.record_bytes_max as usize);
    match bytes > limit {
        true => Err(record_too_long(&place.member("data"), data, bytes, limit)),
        false => Ok(()),
    }
}

/// Uses the service's text for a missing member. The shape cannot check this, because it depends on the
/// stream whether the key is required.
fn member_missing(member: &str) -> ApiError {
    validate::broken(member, None, "Member must not be null")
}

/// Likewise for the size: the shape allows the largest record of any stream, and checks data and key separately.
fn record_too_long(member: &str, data: &Bytes, bytes: usize, limit: usize) -> ApiError {
    let constraint = format!(
        "Member must have length less than or equal to {limit}, partition key included; together they have {bytes} bytes"
    );
    validate::broken(member, Some(&Value::Blob(data.clone())), &constraint)
}

/// The result of writing the records of one request.
pub(crate) struct Written<T = RecordPosition> {
    /// The outcome of each record, in order.
    pub(crate) outcomes: Vec<Result<T, ApiError>>,
    /// Whether all records that were written are reported as encrypted.
    pub(crate) is_encrypted: bool,
}

impl<T> Written<T> {
    pub(crate) fn encryption_type(&self) -> Option<&'static str> {
        self.is_encrypted.then_some("KMS")
    }

    /// Fails the whole request if an unusable key has refused every record. Otherwise the caller needs each outcome.
    pub(crate) fn check_key(&self) -> Result<(), ApiError> {
        let all_refused = self.outcomes.iter().all(|outcome| outcome.as_ref().is_err_and(|error| error.kind.is_kms()));
        match self.outcomes.first() {
            Some(Err(error)) if all_refused => Err(error.clone()),
            _ => Ok(()),
        }
    }
}

/// The answer for a record that was written.
pub(crate) fn written(position: RecordPosition) -> Struct {
    Struct::new()
        .with("SequenceNumber", position.sequence_number.to_string())
        .with("ShardId", position.shard.to_string())
}

/// The errors for records that exceed a quota or the stream's limits, by the index of the record. A quota refuses only
/// the last records of a request, so their retry keeps the order.
pub(crate) async fn charge(
    gateway: &Gateway,
    call: &Call,
    stream: &Stream,
    records: &[Record],
) -> BTreeMap<usize, ApiError> {
    let meter = limits::meter(gateway, call);
    let mut errors = BTreeMap::new();
    if let Err((admitted, throttle)) =
        meter.admit_first(Flow::Write, &stream.name, records.iter().map(Record::counted_bytes))
    {
        let error = limits::over_quota(ErrorKind::ProvisionedThroughputExceeded, &throttle);
        errors.extend((admitted..records.len()).map(|place| (place, error.clone())));
    }
    let admitted = &records[..records.len() - errors.len()];
    let refused = limits::admit_writes(gateway, stream, admitted).await.into_iter();
    let throttled = refused.map(|(place, shard)| {
        meter.refund(Flow::Write, &stream.name, records[place].counted_bytes());
        gateway.counts().count(&stream.name, shard, |counts| counts.write_throttled += 1);
        (place, texts::write_throttled(shard, &stream.name, &call.account))
    });
    errors.extend(throttled);
    errors
}

/// Counts the written records of a request with their bytes, once for each shard.
pub(crate) fn count(gateway: &Gateway, stream: &Stream, written: impl IntoIterator<Item = (RecordPosition, usize)>) {
    let mut shards: BTreeMap<ShardId, (u64, u64)> = BTreeMap::new();
    for (position, bytes) in written {
        let (all_records, all_bytes) = shards.entry(position.shard).or_default();
        *all_records += 1;
        *all_bytes += bytes as u64;
    }
    for (shard, (records, bytes)) in shards {
        gateway.counts().count(&stream.name, shard, |counts| {
            counts.incoming_records += records;
            counts.incoming_bytes += bytes;
        });
    }
}

/// How long records wait for room in their stream's buffer. Together with the deadline for delivery this
/// is less than the 10 s after which SDKs give up a call.
const ROOM_TIMEOUT: Duration = Duration::from_millis(1_500);

/// Passes records to a producer. If its buffer stays full until the timeout, nothing was written.
pub(crate) async fn with_room<T>(taken: impl Future<Output = Result<T, ProduceError>>) -> Result<T, ProduceError> {
    let full = Err(ProduceError::Full { limit_bytes: BUFFER_BYTES });
    tokio::time::timeout(ROOM_TIMEOUT, taken).await.unwrap_or(full)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_put_waits_for_room_only_so_long_and_was_then_certainly_not_written() {
        let never = std::future::pending::<Result<(), ProduceError>>();
        let error = with_room(never).await.unwrap_err();
        assert!(matches!(error, ProduceError::Full { .. }) && !error.perhaps_applied());
    }
}
