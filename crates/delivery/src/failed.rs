//! Records that cannot be delivered as they should, as lines for the error output.

use thalweg_client::UserRecord;
use thalweg_objects::FailedRecord;

/// Why a record cannot be delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Cause {
    /// It has no usable value by which records are divided.
    PartitionKey,
    /// The destination takes JSON objects only.
    Format,
    /// The destination refuses it for good.
    Refused,
}

impl Cause {
    pub(crate) const ALL: [Cause; 3] = [Cause::PartitionKey, Cause::Format, Cause::Refused];

    /// Stands in the names of error objects.
    pub(crate) fn error_type(self) -> &'static str {
        match self {
            Cause::PartitionKey => "processing-failed",
            Cause::Format => "format-conversion-failed",
            Cause::Refused => "delivery-failed",
        }
    }

    fn code(self) -> &'static str {
        match self {
            Cause::PartitionKey => "DynamicPartitioning.MetadataExtractionFailed",
            Cause::Format => "DataFormatConversion.ParseError",
            Cause::Refused => "Delivery.Refused",
        }
    }
}

/// A record that goes to the error output.
#[derive(Clone, Debug)]
pub(crate) struct Failed {
    pub(crate) record: UserRecord,
    pub(crate) cause: Cause,
    pub(crate) message: String,
}

impl Failed {
    /// One line, with the record as it was.
    pub(crate) fn line(&self) -> String {
        let Failed { record, cause, message } = self;
        let failed = FailedRecord {
            data: record.data.clone(),
            error_code: cause.code().to_owned(),
            error_message: message.clone(),
            attempts: 1,
            arrived: record.arrived,
            attempt_ended: None,
            partition_key: Some(record.partition_key.clone()),
            sequence_number: Some(record.sequence_number.to_string()),
            sub_sequence_number: record.sub_sequence_number,
        };
        failed.to_line() + "\n"
    }
}
