//! Single shards, which the caller chooses. Producers and consumers of whole streams do that by themselves.
//!
//! [`read`] returns one page, [`tail`] follows the shard page by page, and [`raw`] appends packed batches.

pub mod raw;
pub mod read;
pub(crate) mod record;
pub mod tail;
