//! What a reshard does to its parents, and what has requested it.

use serde::{Deserialize, Serialize};
use thalweg_types::{HashKey, ShardId};

use crate::on_demand::ScalingReason;

/// A split, a merge or a replacement, and its parents.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReshardKind {
    /// Replaces one shard by two.
    Split {
        /// The parent.
        shard: ShardId,
        /// First hash key of the upper child; by default the middle of the range.
        at: Option<HashKey>,
    },
    /// Replaces two adjacent shards by one.
    Merge {
        /// The parent with the lower range.
        shard: ShardId,
        /// The parent whose range starts where the other one's ends.
        adjacent: ShardId,
    },
    /// Replaces a shard by one with the same range, because it is [stale](crate::rollback) or lacks new partitions.
    Replace {
        /// The parent.
        shard: ShardId,
    },
}

impl ReshardKind {
    /// The shards that it closes.
    pub fn parents(&self) -> Vec<ShardId> {
        match *self {
            ReshardKind::Split { shard, .. } | ReshardKind::Replace { shard } => vec![shard],
            ReshardKind::Merge { shard, adjacent } => vec![shard, adjacent],
        }
    }

    /// The number of shards that it opens.
    pub fn child_count(&self) -> usize {
        match self {
            ReshardKind::Split { .. } => 2,
            ReshardKind::Merge { .. } | ReshardKind::Replace { .. } => 1,
        }
    }
}

/// What requested a reshard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReshardCause {
    /// A user. The stream must be Active.
    Requested,
    /// A scaling of the stream, or a change of its partitions. Several steps may run at the same time.
    Scaling,
    /// The cluster, because of the traffic of an on-demand stream. Several may run at the same time.
    OnDemand(ScalingReason),
    /// A rollback of all disks, or a recovery. Several replacements may run at the same time.
    Rollback,
}
