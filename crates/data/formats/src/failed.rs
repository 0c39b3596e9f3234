//! Records that could not be delivered, as lines of JSON in the error output of a delivery.
//!
//! Amazon Data Firehose has three dialects of these lines: one for functions, one for conversions, one for HTTP
//! endpoints. [`FailedRecord::to_line`] writes the first one, with the place of the record in its stream added.
//! [`FailedRecord::from_line`] reads all three, so that what AWS has written can be delivered again as well.

use base64_simd::STANDARD as BASE64;
use bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;
use thalweg_types::{AttributeFields, Attributes, UnixMillis};

use crate::attributes::{attribute_fields, of_fields};

/// A record that could not be delivered, and why.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FailedRecord {
    /// The record as it came, before any change.
    pub data: Bytes,
    /// What went wrong, as a word for programs, such as `Lambda.FunctionError`.
    pub error_code: String,
    /// What went wrong, for people.
    pub error_message: String,
    /// How often its delivery was tried.
    pub attempts: u64,
    /// When it reached the stream.
    pub arrived: UnixMillis,
    /// When the last attempt ended.
    pub attempt_ended: Option<UnixMillis>,
    /// Its partition key. Lines of AWS have none.
    pub partition_key: Option<String>,
    /// Its position in its shard.
    pub sequence_number: Option<String>,
    /// Its place among the records that a producer library packed into one.
    pub sub_sequence_number: Option<u32>,
    /// For a table: the pass of the delivery over its stream in which the record has failed.
    pub pass: Option<u64>,
    /// Its headers and its producer's time.
    pub attributes: Attributes,
}

/// The line is not one of an error output.
#[derive(Debug, thiserror::Error)]
pub enum FailedRecordError {
    /// It is not JSON of this form.
    #[error("the line is not an error output entry: {0}")]
    Form(#[from] serde_json::Error),
    /// Its data is damaged.
    #[error("`rawData` is not base64, so the record cannot be read")]
    Data,
    /// Its headers are damaged.
    #[error("`recordAttributes` cannot be read: {0}")]
    Attributes(String),
}

/// The members of a line, in the order in which AWS writes them.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Line {
    raw_data: String,
    #[serde(alias = "lastErrorCode", alias = "ErrorCode", default)]
    error_code: String,
    #[serde(alias = "lastErrorMessage", alias = "ErrorMessage", default)]
    error_message: String,
    #[serde(default)]
    attempts_made: u64,
    #[serde(default)]
    arrival_timestamp: UnixMillis,
    #[serde(skip_serializing_if = "Option::is_none")]
    attempt_ending_timestamp: Option<UnixMillis>,
    #[serde(skip_serializing_if = "Option::is_none")]
    partition_key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    sequence_number: Option<String>,
    #[serde(alias = "subsequenceNumber", default, deserialize_with = "number_if_any")]
    #[serde(skip_serializing_if = "Option::is_none")]
    sub_sequence_number: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    delivery_pass: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    record_attributes: Option<AttributeFields>,
    /// Sequence number and place, with a dot between them. Only lines about HTTP endpoints have it.
    #[serde(skip_serializing)]
    data_id: Option<String>,
}

impl FailedRecord {
    /// The record as one line of JSON, without a line break.
    pub fn to_line(&self) -> String {
        let line = Line {
            raw_data: BASE64.encode_to_string(&self.data),
            error_code: self.error_code.clone(),
            error_message: self.error_message.clone(),
            attempts_made: self.attempts,
            arrival_timestamp: self.arrived,
            attempt_ending_timestamp: self.attempt_ended,
            partition_key: self.partition_key.clone(),
            sequence_number: self.sequence_number.clone(),
            sub_sequence_number: self.sub_sequence_number,
            delivery_pass: self.pass,
            record_attributes: Some(self.attributes.view()).filter(|it| !it.is_empty()).map(attribute_fields),
            data_id: None,
        };
        serde_json::to_string(&line).expect("texts and numbers can be written")
    }

    /// Reads a line of any dialect. Only the data must be there.
    pub fn from_line(line: &[u8]) -> Result<FailedRecord, FailedRecordError> {
        let line: Line = serde_json::from_slice(line)?;
        let data = BASE64.decode_to_vec(line.raw_data).map_err(|_| FailedRecordError::Data)?;
        let id = line.data_id.as_deref().map(|id| id.split_once('.').map_or(id, |(number, _)| number).to_owned());
        Ok(FailedRecord {
            data: data.into(),
            error_code: line.error_code,
            error_message: line.error_message,
            attempts: line.attempts_made,
            arrived: line.arrival_timestamp,
            attempt_ended: line.attempt_ending_timestamp,
            partition_key: line.partition_key,
            sequence_number: line.sequence_number.or(id),
            sub_sequence_number: line.sub_sequence_number,
            pass: line.delivery_pass,
            attributes: of_fields(&line.record_attributes.unwrap_or_default())
                .map_err(FailedRecordError::Attributes)?,
        })
    }
}

/// AWS writes an empty text or null where there is no place.
fn number_if_any<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u32>, D::Error> {
    let number = Value::deserialize(deserializer)?;
    Ok(number.as_u64().and_then(|number| u32::try_from(number).ok()))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_line_has_the_members_of_amazon_data_firehose() {
        let record = FailedRecord {
            data: Bytes::from_static(b"hello"),
            error_code: "Lambda.FunctionError".to_owned(),
            error_message: "it \"threw\"".to_owned(),
            attempts: 4,
            arrived: UnixMillis(1_594_265_943_615),
            partition_key: Some("k".to_owned()),
            sequence_number: Some("495".to_owned()),
            ..FailedRecord::default()
        };
        let expected = "{\"rawData\":\"aGVsbG8=\",\"errorCode\":\"Lambda.FunctionError\",\
            \"errorMessage\":\"it \\\"threw\\\"\",\"attemptsMade\":4,\"arrivalTimestamp\":1594265943615,\
            \"partitionKey\":\"k\",\"sequenceNumber\":\"495\"}";
        assert_eq!(record.to_line(), expected);
    }

    #[test]
    fn the_lines_of_functions_conversions_and_endpoints_are_read() {
        let function = r#"{"rawData":"aGVsbG8=","errorCode":"Lambda.FunctionError","errorMessage":"m","attemptsMade":4,
            "arrivalTimestamp":1594265943615,"attemptEndingTimestamp":1594266081318,"lambdaARN":"arn:aws:lambda:…"}"#;
        let conversion = r#"{"attemptsMade":4,"arrivalTimestamp":1594265943615,"lastErrorCode":"Lambda.FunctionError",
            "lastErrorMessage":"m","attemptEndingTimestamp":1594266081318,"rawData":"aGVsbG8=","sequenceNumber":"495",
            "subSequenceNumber":null,"dataCatalogTable":{"catalogId":null,"databaseName":"d"}}"#;
        let endpoint = r#"{"attemptsMade":4,"arrivalTimestamp":1594265943615,"errorCode":"Lambda.FunctionError",
            "errorMessage":"m","attemptEndingTimestamp":1594266081318,"rawData":"aGVsbG8=","subsequenceNumber":0,
            "dataId":"495.0"}"#;
        let read = |line: &str| FailedRecord::from_line(line.as_bytes()).unwrap();
        let expected = FailedRecord {
            data: Bytes::from_static(b"hello"),
            error_code: "Lambda.FunctionError".to_owned(),
            error_message: "m".to_owned(),
            attempts: 4,
            arrived: UnixMillis(1_594_265_943_615),
            attempt_ended: Some(UnixMillis(1_594_266_081_318)),
            ..FailedRecord::default()
        };
        assert_eq!(read(function), expected);
        let placed = FailedRecord { sequence_number: Some("495".to_owned()), ..expected };
        assert_eq!(read(conversion), placed);
        assert_eq!(read(endpoint), FailedRecord { sub_sequence_number: Some(0), ..placed });
    }

    #[test]
    fn another_line_is_refused() {
        let refused = |line: &str| FailedRecord::from_line(line.as_bytes()).unwrap_err().to_string();
        assert!(refused("{\"a\": 1}").contains("missing field `rawData`"));
        assert!(refused("hello").contains("not an error output entry"));
        assert!(refused("{\"rawData\": \"?\"}").contains("not base64"));
    }

    proptest! {
        #[test]
        fn every_record_comes_back_from_its_line(
            data in any::<Vec<u8>>(), texts in any::<(String, String, Option<String>, Option<String>)>(),
            numbers in any::<(u64, u64, Option<u64>, Option<u32>, Option<u64>)>(),
        ) {
            let record = FailedRecord {
                data: data.into(),
                error_code: texts.0,
                error_message: texts.1,
                attempts: numbers.0,
                arrived: UnixMillis(numbers.1),
                attempt_ended: numbers.2.map(UnixMillis),
                partition_key: texts.2,
                sequence_number: texts.3,
                sub_sequence_number: numbers.3,
                pass: numbers.4,
                attributes: numbers.4.map(|_| crate::attributes::tests::example()).unwrap_or_default(),
            };
            let line = record.to_line();
            prop_assert!(!line.contains('\n'));
            prop_assert_eq!(FailedRecord::from_line(line.as_bytes()).unwrap(), record);
        }
    }
}
