//! Who sends a request, and whether they may do what it asks.
//!
//! [`signature`] identifies the caller of a request. [`authorize`] asks [`thalweg_access`] about a Kinesis operation,
//! as the Firehose API and gRPC do about theirs.

pub(crate) mod authorize;
pub(crate) mod signature;
