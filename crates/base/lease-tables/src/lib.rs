//! Lease tables: the part of DynamoDB that the Kinesis Client Library uses, as pure code.
//!
//! ```text
//!   operation, JSON ──► Request ──┬─ Read ──────────────────────────► Tables::read  ──┬─► JSON
//!                                 └─ Write ──► an entry of a log ───► Tables::apply ──┘   or Refusal
//! ```
//! Read in this order: [`Value`] and [`Number`] (what an item contains), `condition` and `update` (what a write checks
//! and changes), `expression` (their text form), [`Request`] (the operations), [`Tables`] (the state). [`limits`] has
//! all bounds.
//!
//! Holds: whatever a request contains beyond that part is refused by name, unless it is one of the `recorded`
//! settings. A refused write changes nothing. [`Tables::apply`] is total and deterministic.

mod condition;
mod definition;
mod expression;
pub mod limits;
mod members;
mod number;
mod operation;
mod packed;
mod recorded;
mod refusal;
mod request;
mod store;
mod update;
mod value;

pub use definition::{Definition, Index};
pub use number::Number;
pub use operation::Operation;
pub use refusal::{CancellationReason, Refusal, RefusalKind};
pub use request::{Read, Request, Write, checked_name};
pub use store::activity::{Activity, RecentActivity};
pub use store::leases::{Lease, LeasePage, LeaseTable, lease_attributes, split_key};
pub use store::{Answer, Malformed, TableUsage, Tables};
pub use value::{Binary, Item, Value};
