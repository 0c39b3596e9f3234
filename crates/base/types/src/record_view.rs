//! A stored record, borrowed.

use crate::{AttributeView, ShardId, UnixMillis};

/// What a filter sees of a record.
#[derive(Clone, Copy, Debug)]
pub struct RecordView<'r> {
    /// The column `_shard`.
    pub shard: ShardId,
    /// The column `_time`.
    pub arrived: UnixMillis,
    /// The column `_key`.
    pub partition_key: &'r str,
    /// The source of `header(…)` and of the column `_producer_time`.
    pub attributes: AttributeView<'r>,
    /// The column `_data`, and the source of all members.
    pub data: &'r [u8],
}
