//! The check of a request to write records, before anything is sent. Pure.

use std::time::Duration;

use thalweg_client::internal::KeyProblem;
use thalweg_proto::attributes;
use thalweg_proto::convert::{optional_hash_key, stream_name};
use thalweg_proto::errors::{Reason, WireError, not_upgraded};
use thalweg_proto::v1::{Header, ProducerTag, PutFailure, PutRecord, PutRequest, PutResult, error};
use thalweg_types::limits::{BATCH_BYTES_MAX, PARTITION_KEY_CHARS_MAX, RECORD_BYTES_MAX};
use thalweg_types::{Attributes, BatchFormat, HashKey, Record, RecordRef, StreamName};

use crate::size;

const TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);
/// As long as a client may repeat a request.
const TIMEOUT_MAX: Duration = Duration::from_secs(600);
/// Bytes of the header of a batch.
const BATCH_HEADER_BYTES: usize = 64;

/// A record of a request, with its place there.
#[derive(Clone, Debug)]
pub(crate) struct Placed {
    pub(crate) place: usize,
    pub(crate) record: Record,
    pub(crate) attributes: Attributes,
    pub(crate) hash_key: HashKey,
}

impl Placed {
    /// The record with its attributes.
    pub(crate) fn whole(&self) -> RecordRef<'_> {
        RecordRef::of(&self.record, self.attributes.view())
    }
}

/// A request that may be carried out.
#[derive(Debug)]
pub(crate) struct Put {
    pub(crate) stream: StreamName,
    /// Absent if retries are not to be recognised.
    pub(crate) tag: Option<ProducerTag>,
    pub(crate) timeout: Duration,
    /// The records that may be written.
    pub(crate) records: Vec<Placed>,
    /// One for each record. So far only those that cannot be written have theirs.
    pub(crate) results: Vec<Option<PutResult>>,
    /// The places of the records with a `traceparent`, and that text.
    traces: Vec<(usize, String)>,
}

impl Put {
    /// Checks a request.
    pub(crate) fn of(request: PutRequest) -> Result<Put, WireError> {
        let stream = stream_name(&request.stream_name)?;
        let tag = match request.producer_id.len() {
            0 => None,
            16 if request.number == 0 => return Err(invalid("`number` is missing: it starts at 1")),
            16 => Some(ProducerTag {
                producer_id: request.producer_id,
                sequence: request.number,
                has_gaps: true,
                follows: None,
                is_retry: request.is_retry,
            }),
            bytes => return Err(invalid(format!("`producer_id` is {bytes} bytes long; it must be 16 bytes or empty"))),
        };
        let timeout = match request.timeout_ms {
            0 => TIMEOUT_DEFAULT,
            ms => Duration::from_millis(u64::from(ms)).min(TIMEOUT_MAX),
        };
        let (count, bytes) = (request.records.len(), request.records.iter().map(bytes_of).sum::<usize>());
        if let Some(text) = size::refusal(count, bytes) {
            return Err(invalid(text));
        }
        let (mut records, mut results) = (Vec::with_capacity(count), vec![None; count]);
        let mut traces = Vec::new();
        for (place, mut record) in request.records.into_iter().enumerate() {
            if !record.traceparent.is_empty() {
                traces.push((place, std::mem::take(&mut record.traceparent)));
            }
            match placed(place, record) {
                Ok(record) => records.push(record),
                Err(error) => results[place] = Some(failed(&error, false)),
            }
        }
        let put = Put { stream, tag, timeout, records, results, traces };
        if count > 1 && put.batch_bytes() > BATCH_BYTES_MAX {
            let bytes = put.batch_bytes();
            let text = format!(
                "the records and their headers total {bytes} bytes, which exceeds the maximum of {BATCH_BYTES_MAX}"
            );
            return Err(invalid(format!("{text}: send fewer records per request")));
        }
        Ok(put)
    }

    /// The size of a batch with all records.
    fn batch_bytes(&self) -> usize {
        BATCH_HEADER_BYTES + self.records.iter().map(|one| one.whole().encoded_bytes()).sum::<usize>()
    }

    /// Whether a record needs this format or a higher one.
    pub(crate) fn needs(&self, format: BatchFormat) -> bool {
        self.records.iter().any(|one| one.attributes.view().format() >= format)
    }

    /// Takes out the records that need this format or a higher one, for a cluster that does not know it yet.
    pub(crate) fn refuse(&mut self, format: BatchFormat) {
        let refusal = not_upgraded(Reason::InvalidArgument, format.feature());
        for Placed { place, .. } in self.records.extract_if(.., |one| one.attributes.view().format() >= format) {
            self.results[place] = Some(failed(&refusal, false));
        }
    }

    /// Makes a header of each `traceparent` for which its record and the request have room. `limit` is that of a record.
    pub(crate) fn add_traces(&mut self, limit: usize) {
        if self.traces.is_empty() {
            return;
        }
        // A batch may be larger by 64 KiB. That covers the length that precedes new attributes, in the last record too.
        let mut spare_bytes = RECORD_BYTES_MAX.saturating_sub(self.batch_bytes());
        for (place, trace) in std::mem::take(&mut self.traces) {
            let Ok(at) = self.records.binary_search_by_key(&place, |one| one.place) else { continue };
            let one = &mut self.records[at];
            let before = one.whole().encoded_bytes();
            let allowed = spare_bytes.min(limit.saturating_sub(one.whole().counted_bytes()));
            if let Some(traced) = one.attributes.traced(&trace, allowed) {
                one.attributes = traced;
                spare_bytes = spare_bytes.saturating_sub(one.whole().encoded_bytes() - before);
            }
        }
    }

    /// Takes out the records that are larger than their stream allows.
    pub(crate) fn refuse_above(&mut self, limit: usize) {
        for Placed { place, record, attributes, .. } in
            self.records.extract_if(.., |one| one.whole().counted_bytes() > limit)
        {
            let (data, key) = (record.data.len(), record.partition_key.len());
            let parts = match attributes.counted_bytes() {
                0 => format!("{data} of data and {key} of partition key"),
                headers => format!("{data} of data, {key} of partition key and {headers} of headers"),
            };
            let text = format!(
                "the record size of {} bytes ({parts}) exceeds the stream's maximum of {limit}",
                data + key + attributes.counted_bytes()
            );
            self.results[place] = Some(failed(&invalid(text), false));
        }
    }
}

/// Bytes that count towards the size of a request. Its client need not know how a batch frames them.
pub(crate) fn bytes_of(record: &PutRecord) -> usize {
    let of_header = |header: &Header| header.name.len() + header.value.as_ref().map_or(0, |value| value.len());
    record.data.len() + record.partition_key.len() + record.headers.iter().map(of_header).sum::<usize>()
}

fn placed(place: usize, record: PutRecord) -> Result<Placed, WireError> {
    match record.partition_key.chars().count() {
        0 => return Err(invalid("the partition key is empty: it must have 1 to 256 characters")),
        1..=PARTITION_KEY_CHARS_MAX => {}
        chars => {
            return Err(invalid(format!(
                "the partition key has {chars} characters; the maximum is {PARTITION_KEY_CHARS_MAX}"
            )));
        }
    }
    let explicit_hash_key = optional_hash_key(&record.explicit_hash_key)?;
    let attributes = attributes::of_put(&record)?;
    let record = Record { partition_key: record.partition_key, explicit_hash_key, data: record.data };
    Ok(Placed { place, hash_key: record.hash_key(), record, attributes })
}

fn invalid(text: impl Into<String>) -> WireError {
    WireError::new(Reason::InvalidArgument, text)
}

/// The results of a request. A record without one is not known to be written.
pub(crate) fn complete(results: Vec<Option<PutResult>>) -> Vec<PutResult> {
    let lost =
        || failed(&WireError::new(Reason::Internal, "the node cannot determine whether the record was written"), true);
    results.into_iter().map(|result| result.unwrap_or_else(lost)).collect()
}

/// The result of a record that is not known to be written.
pub(crate) fn failed(error: &WireError, perhaps_applied: bool) -> PutResult {
    PutResult { failure: Some(failure(error, perhaps_applied)), ..PutResult::default() }
}

/// The message for an error.
pub(crate) fn failure(error: &WireError, perhaps_applied: bool) -> PutFailure {
    let reason = match KeyProblem::of(error) {
        // Producers should retry during an outage of AWS KMS.
        Some(KeyProblem::Unreachable) => error::Reason::Unavailable,
        _ => error::Reason::from_str_name(error.reason.as_str()).unwrap_or_default(),
    };
    PutFailure { reason: reason.into(), message: error.message.clone(), perhaps_applied }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(keys: &[&str]) -> PutRequest {
        let record = |key: &&str| PutRecord { partition_key: (*key).to_owned(), ..PutRecord::default() };
        PutRequest {
            stream_name: "orders".to_owned(),
            records: keys.iter().map(record).collect(),
            ..Default::default()
        }
    }

    #[test]
    fn a_record_that_cannot_be_written_does_not_stop_the_others() {
        let put = Put::of(request(&["a", "", "b"])).unwrap();
        assert_eq!(put.records.iter().map(|one| one.place).collect::<Vec<_>>(), [0, 2]);
        let failure = put.results[1].clone().unwrap().failure.unwrap();
        assert_eq!((failure.reason(), failure.perhaps_applied), (error::Reason::InvalidArgument, false));
    }

    #[test]
    fn a_request_says_what_is_wrong_with_it() {
        let says = |request: PutRequest| Put::of(request).unwrap_err().message;
        assert!(says(request(&[])).contains("1 to 10000"));
        assert!(says(request(&vec!["a"; 10_001])).contains("10001 records"));
        assert!(says(PutRequest { producer_id: vec![1; 3].into(), ..request(&["a"]) }).contains("it must be 16"));
        assert!(says(PutRequest { producer_id: vec![1; 16].into(), ..request(&["a"]) }).contains("starts at 1"));
        assert!(says(PutRequest { stream_name: "a b".to_owned(), ..request(&["a"]) }).contains("a b"));
    }

    #[test]
    fn every_reason_is_one_of_the_public_enum() {
        for reason in Reason::ALL {
            assert!(error::Reason::from_str_name(reason.as_str()).is_some(), "{reason} is missing in error.proto");
        }
    }

    fn with_headers(count: usize) -> PutRecord {
        let headers = vec![Header { name: "n".to_owned(), value: None }; count];
        PutRecord { partition_key: "k".to_owned(), headers, traceparent: "00-1".to_owned(), ..PutRecord::default() }
    }

    fn put(records: Vec<PutRecord>) -> Result<Put, WireError> {
        Put::of(PutRequest { records, ..request(&[]) })
    }

    fn message(put: &Put, place: usize) -> String {
        put.results[place].clone().unwrap().failure.unwrap().message
    }

    #[test]
    fn headers_that_are_too_large_or_too_new_fail_their_record_alone() {
        let mut put = put([129, 100, 1, 0].map(with_headers).into()).unwrap();
        put.refuse(BatchFormat::LargeHeaders);
        put.refuse_above(500);
        put.refuse(BatchFormat::Extended);
        assert!(message(&put, 0).contains("more than 128 headers"));
        assert!(message(&put, 1).contains("701 of headers"));
        assert!(message(&put, 2).contains("upgrade them"));
        assert_eq!(Vec::from_iter(put.records.iter().map(|one| one.place)), [3]);
    }

    #[test]
    fn a_trace_is_left_out_where_it_has_no_room() {
        let large = PutRecord { data: vec![0; 1_990].into(), ..with_headers(0) };
        let mut put = put(vec![with_headers(0), with_headers(128), large]).unwrap();
        put.add_traces(2_000);
        let traces = put.records.iter().map(|one| one.attributes.view().header("traceparent"));
        assert_eq!(Vec::from_iter(traces), [Some(&b"00-1"[..]), None, None]);
    }

    #[test]
    fn the_records_of_a_request_fit_into_one_batch_with_their_headers_and_traces() {
        let data = Record::new("k", vec![0; RECORD_BYTES_MAX / 2_000 - 130]).data;
        let records = |headers| vec![PutRecord { data: data.clone(), ..with_headers(headers) }; 2_000];
        assert!(put(records(128)).unwrap_err().message.contains("send fewer records per request"));
        let mut put = put(records(16)).unwrap();
        put.add_traces(RECORD_BYTES_MAX);
        let traced = put.records.iter().filter(|one| one.attributes.view().header("traceparent").is_some()).count();
        assert!((1..2_000).contains(&traced) && put.batch_bytes() <= BATCH_BYTES_MAX, "{traced}");
    }
}
