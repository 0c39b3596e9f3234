//! Reading a shard: positions, pages of whole batches, tails.
//!
//! ```text
//! position ─► resolve ─► ReadPosition ─► data (log, cold objects) ─► page ─► caller
//!                          ▲                                     │
//!                          └──────────── tail waits for events ◄───┘
//! ```
//! Holds: only committed and applied entries are served, each batch once, in order, whole and as it was sent. A position
//! below the trim point silently moves up to it. The end of a shard is reported only when everything in it has been read
//! and the catalog has named the children. A tail may have a name ([`subscriptions`]); only the leader serves such
//! tails, and one for each name. Encrypted batches are decrypted last, in `plain`.

mod cold;
mod data;
mod error;
mod follower;
mod glance;
mod memo;
mod page;
mod page_size;
mod plain;
mod position;
mod repair;
mod reserved;
mod search;
mod sparse;
mod subscription;
pub(crate) mod subscriptions;
mod tail;
mod unconfirmed;

pub use cold::{ColdError, ColdRange, ColdRecords};
pub(crate) use data::{Batches, as_data, batches_from, data_from};
pub use data::{DataEntry, DataPage};
pub use error::ReadError;
pub(crate) use memo::{ColdMemo, Memo};
pub(crate) use page::read_page;
pub use page::{Page, ReadBatch, ReadPosition};
pub(crate) use page_size::CompressedPart;
pub(crate) use plain::Form;
pub use plain::PlainEntry;
pub use position::StartPosition;
pub(crate) use position::resolve;
pub(crate) use reserved::read_reserved;
pub(crate) use search::{Search, first_from, first_since, last_before};
pub(crate) use sparse::data_at;
pub(crate) use subscription::{EndSignal, Subscription};
pub(crate) use tail::Tail;

pub use subscriptions::SubscriptionError;
