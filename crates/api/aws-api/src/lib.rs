//! The HTTP front of a node for clients of Amazon Kinesis and Amazon Data Firehose.
//!
//! ```text
//!   POST / ──► http ──► signature ──► decode, validate ──► authorize ──────► actions/* ──► encode ──► answer
//!              wire                   (kinesis crate)      subject, freshness  │    │
//!                                                          (access crate)      │    client (changes, records)
//!                                                                              catalog image (reads)
//! ```
//! Read in this order: [`Gateway`] (which service a request is for), [`pipeline`] (the steps of every request),
//! [`kinesis`] (one service in it), [`http`] (the checks before a body is
//! parsed), [`resources`] (what a request names, and whether it exists), [`authorization`], [`actions`] (the handlers),
//! [`conversions`] (values of the API and of the cluster), [`failure`] (the only mapping from the cluster's errors to
//! Kinesis errors). [`firehose`], [`video`] and [`lambda`] have other APIs, [`cloudwatch`] takes the metrics of the KCL, and
//! [`monitoring`] the metrics. [`sts`], [`other_services`] and [`reset`] are what tests expect of an emulator.
//!
//! Holds: any node can answer any request. Nothing that a client needs again (iterators, page tokens) is
//! kept in memory. A refused request costs the cluster nothing, or a share of a round that many requests
//! share. The memory for requests and pages is bounded.

mod actions;
mod authorization;
mod call;
mod cloudwatch;
mod config;
mod conversions;
mod failure;
mod firehose;
mod gateway;
mod http;
mod invocation;
mod kinesis;
mod lambda;
mod limits;
mod monitoring;
mod other_services;
mod output;
mod pipeline;
mod reset;
mod resources;
mod sts;
mod subscription;
mod tables;
#[cfg(test)]
mod testing;
mod video;

pub use cloudwatch::KclReportSink;
pub use config::{AccountLimits, GatewayConfig, Regions};
pub use gateway::{Gateway, GatewayParts};
pub use http::{HtmlPage, refusal, unavailable};
pub use monitoring::metrics::{FollowerState, Metrics, ShardCounts, ShardKey};
pub use reset::Reset;
pub use video::VideoCounts;
