//! Converts values between the Kinesis API and the cluster.
//!
//! [`present`] makes the structures of answers, and [`page`] encodes their records. [`settings`] reads and writes the
//! settings of streams. [`read`] and [`page_tokens`] convert what clients send back to continue.

pub(crate) mod page;
pub(crate) mod page_tokens;
pub(crate) mod present;
pub(crate) mod read;
pub(crate) mod settings;
