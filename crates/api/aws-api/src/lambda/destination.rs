//! What the destination of a mapping means here. Pure.
//!
//! ```text
//!   a stream           ──► that stream
//!   a queue, a topic   ──► the stream of that name
//!   a bucket           ──► the stream SOURCE.FUNCTION.dead ──► a delivery ──► the bucket
//!   none               ──► the stream SOURCE.FUNCTION.dead, if the mapping gives records up
//! ```
//! Holds: every record that a mapping gives up is in a stream.

use thalweg_types::StreamName;

use super::constraints::{self, Arn};
use super::error::LambdaError;
use crate::call::Call;

pub(super) const MEMBER: &str = "destinationConfig.onFailure.destination";
const OWN_SUFFIX: &str = ".dead";

/// What the ARN in `OnFailure` names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Destination<'a> {
    None,
    Stream,
    QueueOrTopic(&'a str),
    Bucket(&'a str),
}

impl Destination<'_> {
    pub(super) fn of(arn: &str) -> Result<Destination<'_>, LambdaError> {
        if arn.is_empty() {
            return Ok(Destination::None);
        }
        let Arn { service, resource } = constraints::arn(MEMBER, arn)?;
        let is_name = resource.parse::<StreamName>().is_ok_and(|name| name.region().is_none());
        match service {
            "kinesis" => Ok(Destination::Stream),
            "sqs" | "sns" if is_name => Ok(Destination::QueueOrTopic(resource)),
            "s3" if is_name => Ok(Destination::Bucket(resource)),
            "sqs" | "sns" | "s3" => {
                Err(LambdaError::violation(MEMBER, arn, "end with a name of 1 to 128 characters of a-z A-Z 0-9 _ . -"))
            }
            _ => Err(refused(arn, "it is not a stream, queue, topic or bucket")),
        }
    }
}

/// The refusal of a destination, with the line to change.
pub(super) fn refused(arn: &str, why: &str) -> LambdaError {
    LambdaError::invalid(format!(
        "The destination {arn} cannot be used: {why}. To keep the records in a stream, change \
         DestinationConfig.OnFailure.Destination (in Terraform, destination_arn) to the ARN of a stream, a queue or a \
         topic, or leave it out."
    ))
}

/// The stream that a client calls `name`.
pub(super) fn stream_named(call: &Call, name: &str) -> Result<StreamName, LambdaError> {
    call.scope.name(name).map_err(|error| LambdaError::invalid(error.to_string()))
}

/// The name of the dead-letter stream of a mapping that names none. It begins as that of the source, so that the same
/// pattern of an access key covers both.
pub(super) fn own_stream(source: &StreamName, function: &str, qualifier: Option<&str>) -> String {
    let parts = Vec::from_iter([source.local(), function].into_iter().chain(qualifier)).join(".");
    let fitting = parts.chars().filter(|letter| letter.is_ascii_alphanumeric() || "_.-".contains(*letter));
    fitting.take(StreamName::CHARS_MAX - OWN_SUFFIX.len()).chain(OWN_SUFFIX.chars()).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn every_mapping_has_a_name_for_its_stream(source in "[a-z]{1,128}", function: String, qualifier: Option<String>) {
            let name = own_stream(&source.parse().unwrap(), &function, qualifier.as_deref());
            prop_assert!(name.parse::<StreamName>().is_ok_and(|name| name.region().is_none()));
        }
    }
}
