//! The partitions in a shard of a topic: counted offsets, and reads by offset.
//!
//! ```text
//!   index      7          8          9 (table)                 10
//!   runs     p0 0..3    p1 0..2    p0 3..4, p1 2..2, p2 0..0   p1 2..9
//! ```
//! The leader [`stamp`]s each batch with a run of offsets for each partition that it has records of. Every so often a batch
//! is a *table*: it also has an empty run for each other partition. So the offsets at any index are known after a short
//! [`seek`], and an offset is found by a binary search, without an index that backups or object storage would have to keep.
//! The replicated state has only the [`ends`], and the [`starts`] of partitions whose oldest records were [`removed`].
//! [`read`] serves many partitions with one pass over the log, [`times`] finds records by time, and [`commits`] are the
//! positions of Kafka's groups. In a compacted topic, the offsets below the horizon are read from the [`base`].
//!
//! The cost of a consumer should not depend on the other partitions. So [`readers`] share an [`index`] in memory, with which a
//! pass can [`select`] the batches that it needs, and an append wakes only its own [`waiters`]. A batch with several
//! partitions is decoded once for all of them, and kept in a [`cache`].
//!
//! Holds: the offsets of a partition rise with the log, and are counted without gaps unless a proposed batch is refused.

mod base;
pub(crate) mod cache;
pub(crate) mod commits;
pub(crate) mod ends;
pub(crate) mod index;
pub(crate) mod inherited;
pub(crate) mod read;
pub(crate) mod readers;
pub(crate) mod removed;
pub(crate) mod seek;
mod select;
pub(crate) mod stamp;
pub(crate) mod starts;
pub(crate) mod times;
mod waiters;
