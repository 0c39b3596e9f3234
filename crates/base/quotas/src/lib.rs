//! Meters the traffic of teams against the rates of their quotas.
//!
//! ```text
//!   front ──► Meter (one caller) ──► Meters (one node) ──► Rate (one quota, one direction)
//!                                       ▲      │
//!                                       └──────┴── reports to and from the other nodes
//! ```
//! The node that a client calls counts the client's bytes. The leader of a shard could not, because fronts call it with
//! the nodes' key and mix the records of several callers in one batch. Read in this order: [`Meter`], [`rate`], [`Meters`].
//!
//! Holds: calls with the nodes' key are exempt, so each byte counts once. No call waits for another node.

mod meter;
#[cfg(test)]
mod meter_test;
mod meters;
mod rate;
mod readers;
mod throttle;

pub use meter::Meter;
pub use meters::{Meters, REPORT_INTERVAL};
pub use rate::Totals;
pub use throttle::{Flow, Throttle};
