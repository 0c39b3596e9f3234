//! Who sends a request, and whether they may do what it asks.
//!
//! [`signature`] identifies the caller of a request. [`authorize`] asks [`thalweg_access`] about a Kinesis operation,
//! and [`permit`] about the further resources that handlers find. Both add what is allowed to the grant of the request.

pub(crate) mod authorize;
pub(crate) mod permit;
pub(crate) mod signature;
pub(crate) mod tenant;
