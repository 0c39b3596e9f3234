//! The Work call of one member: records go out, acknowledgements come in.
//!
//! ```text
//!   requests ──► session ──► lease (one a shard) ──► responses
//!                  ▲  │ report each second
//!                  │  ▼
//!                 advice: which shards to hold
//! ```
//! Holds: the session never waits for its client. A handler that takes long delays only the records of its own member,
//! and the member keeps its shards.

mod checkpoint;
mod credit;
mod delivery;
mod lease;
mod outbox;
mod progress;
mod session;
mod waits;

pub(crate) use session::serve;
