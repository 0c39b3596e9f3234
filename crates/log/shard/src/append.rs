//! Appending to a shard: admission, order, duplicates, and the wait for the commit.
//!
//! ```text
//! submit ─► parse ─► admission ─► [order lock: decide ─► stamp ─► encrypt ─► propose] ─► SubmittedAppend
//!             rules, permits        InFlight + applied state                           └─► outcome
//! ```
//! Holds: batches of a shard are proposed in the order in which `submit` was called. A batch with a
//! producer tag is proposed at most once at a time: a retry shares the outcome of the attempt that is in
//! flight, or is deferred if that attempt is part of a merged entry.
//! If a leader proposes a duplicate by mistake, `state::ReplicatedState::apply` rejects it. A
//! batch waits here only if the budgets of shard and node allow its bytes.

mod admission;
#[cfg(test)]
mod agreement_test;
mod appender;
mod error;
mod in_flight;
mod leader_hint;
mod pending_append;
mod sealed_answer;

pub(crate) use admission::admit;
pub(crate) use appender::{APPEND_TIMEOUT_MAX, Appender};
pub use error::{AppendError, Appended};
pub(crate) use leader_hint::WAITING_REFUSALS_MAX;
pub use pending_append::SubmittedAppend;
pub(crate) use pending_append::to_append_error;
