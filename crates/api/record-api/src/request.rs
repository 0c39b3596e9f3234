//! The check of a request to write records, before anything is sent. Pure.

use std::time::Duration;

use thalweg_proto::convert::{optional_hash_key, stream_name};
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::v1::{ProducerTag, PutFailure, PutRecord, PutRequest, PutResult, error};
use thalweg_types::limits::PARTITION_KEY_CHARS_MAX;
use thalweg_types::{HashKey, Record, StreamName};

use crate::size;

const TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);
const TIMEOUT_MAX: Duration = Duration::from_secs(60);

/// A record of a request, with its place there.
#[derive(Clone, Debug)]
pub(crate) struct Placed {
    pub(crate) place: usize,
    pub(crate) record: Record,
    pub(crate) hash_key: HashKey,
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
                is_retry: request.is_retry,
            }),
            bytes => return Err(invalid(format!("`producer_id` has {bytes} bytes; it must have 16, or none"))),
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
        for (place, record) in request.records.into_iter().enumerate() {
            match placed(place, record) {
                Ok(record) => records.push(record),
                Err(error) => results[place] = Some(failed(&error, false)),
            }
        }
        Ok(Put { stream, tag, timeout, records, results })
    }

    /// Takes out the records that are larger than their stream allows.
    pub(crate) fn refuse_above(&mut self, limit: usize) {
        for Placed { place, record, .. } in self.records.extract_if(.., |one| one.record.counted_bytes() > limit) {
            let (data, key) = (record.data.len(), record.partition_key.len());
            let text = format!(
                "the record has {} bytes ({data} of data and {key} of partition key); the stream allows {limit}",
                data + key
            );
            self.results[place] = Some(failed(&invalid(text), false));
        }
    }
}

pub(crate) fn bytes_of(record: &PutRecord) -> usize {
    record.data.len() + record.partition_key.len()
}

fn placed(place: usize, record: PutRecord) -> Result<Placed, WireError> {
    match record.partition_key.chars().count() {
        0 => return Err(invalid("the partition key is empty: it must have 1 to 256 characters")),
        1..=PARTITION_KEY_CHARS_MAX => {}
        chars => {
            return Err(invalid(format!(
                "the partition key has {chars} characters; it may have {PARTITION_KEY_CHARS_MAX}"
            )));
        }
    }
    let explicit_hash_key = optional_hash_key(&record.explicit_hash_key)?;
    let record = Record { partition_key: record.partition_key, explicit_hash_key, data: record.data };
    Ok(Placed { place, hash_key: record.hash_key(), record })
}

fn invalid(text: impl Into<String>) -> WireError {
    WireError::new(Reason::InvalidArgument, text)
}

/// The results of a request. A record without one is not known to be written.
pub(crate) fn complete(results: Vec<Option<PutResult>>) -> Vec<PutResult> {
    let lost = || failed(&WireError::new(Reason::Internal, "the node has lost the outcome of the record"), true);
    results.into_iter().map(|result| result.unwrap_or_else(lost)).collect()
}

/// The result of a record that is not known to be written.
pub(crate) fn failed(error: &WireError, perhaps_applied: bool) -> PutResult {
    PutResult { failure: Some(failure(error, perhaps_applied)), ..PutResult::default() }
}

/// The message for an error.
pub(crate) fn failure(error: &WireError, perhaps_applied: bool) -> PutFailure {
    let reason = error::Reason::from_str_name(error.reason.as_str()).unwrap_or_default();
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
        assert!(says(PutRequest { producer_id: vec![1; 3].into(), ..request(&["a"]) }).contains("it must have 16"));
        assert!(says(PutRequest { producer_id: vec![1; 16].into(), ..request(&["a"]) }).contains("starts at 1"));
        assert!(says(PutRequest { stream_name: "a b".to_owned(), ..request(&["a"]) }).contains("a b"));
    }

    #[test]
    fn every_reason_is_one_of_the_public_enum() {
        for reason in Reason::ALL {
            assert!(error::Reason::from_str_name(reason.as_str()).is_some(), "{reason} is missing in error.proto");
        }
    }
}
