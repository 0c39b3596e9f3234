//! Amazon Data Firehose beyond its model: what it checks in a request, what it keeps, and what it answers, as pure
//! functions.
//!
//! ```text
//!   CreateDeliveryStream ──► definition ──► rules ──► DeliveryStream ──► description ──► DescribeDeliveryStream
//!                                             ▲            │
//!   UpdateDestination ──► merge ──────────────┴────────────┘
//! ```
//! Holds: a configuration is kept as it was given, member for member, and its defaults are added when it is described. A
//! description never has a secret. Rules run in the service's order and have its texts, where these are recorded.

mod definition;
mod description;
mod merge;
pub mod redshift;
pub mod rules;
pub mod texts;

pub use definition::{
    DeliverySource, DeliveryStream, DeliveryStreamStatus, Destination, DestinationKind, described_tags, tags,
};
