//! The contracts of Kinesis and Firehose as pure code: the rules for requests, and the form of answers.
//!
//! ```text
//!   body ──► codec ──► Struct ──► validate ──►  (gateway)  ──► Struct ──► codec ──► body
//!               ▲                    ▲                            or ApiError ──►
//!               └──── model: operations and shapes as data ────┘
//!   also: sign (SigV4), token (iterators and pages), arn (names), event (frames of subscriptions)
//! ```
//! [`service`] matches a request to its service. [`firehose`] has what only Firehose checks and answers.
//!
//! Holds: no input causes a panic or takes memory out of proportion to its size. A request with several
//! errors gets the one that the service would report first. Nothing reads a clock or draws random numbers.

pub mod arn;
pub mod channel;
pub mod codec;
pub mod error;
pub mod event;
pub mod firehose;
pub mod model;
pub mod service;
pub mod sign;
pub mod texts;
pub mod token;
pub mod validate;
pub mod value;

pub use codec::{Format, decode, encode};
pub use error::{ApiError, ErrorKind};
pub use model::{FirehoseOperation, Operation};
pub use service::{Service, ServiceOperation};
pub use validate::validate;
pub use value::{Struct, Value};
