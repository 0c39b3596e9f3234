//! The texts of errors that depend on what exists. Those about a configuration are in [`super::rules`].

use crate::{ApiError, ErrorKind};

pub(super) fn invalid(text: impl Into<String>) -> ApiError {
    ApiError::new(ErrorKind::InvalidArgument, text)
}

/// No delivery stream has this name.
pub fn not_found(name: &str, account: &str) -> ApiError {
    ApiError::new(ErrorKind::ResourceNotFound, format!("Firehose {name} under account {account} not found."))
}

/// A new delivery stream with the name of another one.
pub fn exists(name: &str, account: &str) -> ApiError {
    ApiError::new(ErrorKind::ResourceInUse, format!("Firehose {name} under accountId {account} already exists"))
}

/// A new delivery stream with the name of a delivery that this API does not show.
pub fn name_of_other_delivery(name: &str) -> ApiError {
    let text = format!(
        "The name {name} is already used by a delivery created with `thalweg deliver`, or by one in another region: \
         choose another name."
    );
    ApiError::new(ErrorKind::ResourceInUse, text)
}

/// A change of a destination that names another version than the current one.
pub fn version_differs(name: &str, current: u64, given: &str) -> ApiError {
    let text = format!(
        "Cannot update firehose: {name} since the current version id: {current} and specified version id: {given} do \
         not match"
    );
    ApiError::new(ErrorKind::ConcurrentModification, text)
}

/// A change of a destination that the delivery stream does not have.
pub fn destination_unknown(given: &str) -> ApiError {
    invalid(format!("Destination Id {given} not found"))
}

/// A record for a delivery stream that reads a Kinesis stream.
pub fn not_direct_put(name: &str) -> ApiError {
    invalid(format!(
        "This operation is not permitted on KinesisStreamAsSource delivery stream type: {name} reads a Kinesis stream, so \
         put the records there."
    ))
}
