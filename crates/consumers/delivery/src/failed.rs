//! Records that cannot be delivered as they should, as lines for the error output.

use serde::{Deserialize, Serialize};
use thalweg_client::UserRecord;
use thalweg_formats::FailedRecord;

/// Why a record cannot be delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Cause {
    /// It has no usable value by which records are divided.
    PartitionKey,
    /// The destination takes JSON objects only.
    Format,
    /// The destination refuses it for good.
    Refused,
    /// The function has thrown, timed out or died in each attempt.
    FunctionError,
    /// Its answer lacks the record.
    MissingRecordId,
    /// Its answer has the record twice.
    DuplicatedRecordId,
    /// It says that it cannot handle the record.
    ProcessingFailed,
    /// Its answer for the record cannot be understood.
    InvalidReturnFormat,
    /// The record cannot be decompressed, or lacks the envelope of its messages.
    Decompression,
    /// The record cannot be divided.
    Split,
}

impl Cause {
    pub(crate) const ALL: [Cause; 10] = [
        Cause::PartitionKey,
        Cause::Format,
        Cause::Refused,
        Cause::FunctionError,
        Cause::MissingRecordId,
        Cause::DuplicatedRecordId,
        Cause::ProcessingFailed,
        Cause::InvalidReturnFormat,
        Cause::Decompression,
        Cause::Split,
    ];

    /// Stands in the names of error objects.
    pub(crate) fn error_type(self) -> &'static str {
        match self {
            Cause::PartitionKey
            | Cause::FunctionError
            | Cause::MissingRecordId
            | Cause::DuplicatedRecordId
            | Cause::ProcessingFailed
            | Cause::InvalidReturnFormat
            | Cause::Split => "processing-failed",
            Cause::Decompression => "decompression-failed",
            Cause::Format => "format-conversion-failed",
            Cause::Refused => "delivery-failed",
        }
    }

    /// The cause with this `errorCode`.
    pub(crate) fn of_code(code: &str) -> Option<Cause> {
        Cause::ALL.into_iter().find(|cause| cause.code() == code)
    }

    fn code(self) -> &'static str {
        match self {
            Cause::PartitionKey => "DynamicPartitioning.MetadataExtractionFailed",
            Cause::Format => "DataFormatConversion.ParseError",
            Cause::Refused => "Delivery.Refused",
            Cause::FunctionError => "Lambda.FunctionError",
            Cause::MissingRecordId => "Lambda.MissingRecordId",
            Cause::DuplicatedRecordId => "Lambda.DuplicatedRecordId",
            Cause::ProcessingFailed => "Lambda.ProcessingFailedStatus",
            Cause::InvalidReturnFormat => "Lambda.InvalidReturnFormat",
            Cause::Decompression => "Decompression.Failed",
            Cause::Split => "RecordDeAggregation.Failed",
        }
    }
}

/// A record that goes to the error output.
#[derive(Clone, Debug)]
pub(crate) struct Failed {
    pub(crate) record: UserRecord,
    pub(crate) cause: Cause,
    pub(crate) message: String,
    pub(crate) attempts: u32,
}

impl Failed {
    /// A record that was tried once.
    pub(crate) fn new(record: UserRecord, cause: Cause, message: String) -> Failed {
        Failed { record, cause, message, attempts: 1 }
    }

    /// One line, with the record as it was. Only a delivery into a table has a pass.
    pub(crate) fn line(&self, pass: Option<u64>) -> String {
        let Failed { record, cause, message, attempts } = self;
        let failed = FailedRecord {
            data: record.data.clone(),
            error_code: cause.code().to_owned(),
            error_message: message.clone(),
            attempts: (*attempts).into(),
            arrived: record.arrived,
            attempt_ended: None,
            partition_key: Some(record.partition_key.clone()),
            sequence_number: Some(record.sequence_number.to_string()),
            sub_sequence_number: record.sub_sequence_number,
            pass,
            attributes: record.attributes.clone(),
        };
        failed.to_line() + "\n"
    }
}
