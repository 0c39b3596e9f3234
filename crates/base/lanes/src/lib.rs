//! Which records a handler gets next, and up to where a shard is done, for triggers, the Rust worker and `thalweg work`.
//! Pure: time is an argument, a [`Duration`](std::time::Duration) since any start that the caller chooses.
//!
//! ```text
//!   add ──► lane ──► start ──► handler ──► finish ──┬─ done ─────────────────────────────► done up to here
//!            ▲                                      ├─ later, failed: pause or halve ─┐         ▲
//!            └──────────────────────────────────────│─────────────────────────────────┘         │
//!                                                   └─ refused, no retry left, too old ─► dead letter written
//! ```
//! The caller does all I/O. It chooses the lane of each record: its partition key, a hash of it, or one lane for all. It
//! also bounds the calls that run at a time and the records that it adds.
//!
//! Holds: the records of a lane are first handed out in order, and none is finished before an earlier one of its lane. A
//! position never passes a record that is neither done nor written as a dead letter. Memory is proportional to the
//! unfinished records. Only a record that has failed alone is given up for a failure, unless [`Blame`] says otherwise.
//!
//! Read in this order: [`rules`], [`task`], [`lane`], [`batch_limit`], [`positions`], [`lanes`].

mod batch_limit;
mod diagnosis;
mod lane;
mod lanes;
mod positions;
mod rules;
mod task;

pub use diagnosis::may_probe;
pub use lanes::Lanes;
pub use rules::{Blame, Rules};
pub use task::{Answer, Cause, Finished, GivenUp, Incoming, Task, Work};
