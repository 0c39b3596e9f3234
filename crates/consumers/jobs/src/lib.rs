//! Jobs: what the nodes do with the records of streams by themselves.
//!
//! ```text
//!   catalog ──► choose: is it this node? ──► NodeMember ──► Work::run
//!               (pure)                       its shards     what a job of this kind does
//! ```
//! A job is a consumer group whose members are nodes: the catalog holds its definition, the shards hold its positions, and
//! the adviser divides the shards if several nodes work on it.
//!
//! Holds: the work may end at any point, because the node dies or the job changes. What was begun stands in the notes of
//! the shards, and the next node completes it.

mod admin;
mod bounds;
mod choose;
mod counts;
mod runner;

pub use admin::{FoundJob, JobAdmin};
pub use bounds::within;
pub use counts::JobCounts;
pub use runner::{Runner, Work};
