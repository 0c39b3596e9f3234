//! The leases of one application in one stream, and the position in each shard that follows from them. Pure.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_catalog::{ConsumerGroup, GroupShardStart, Shard, Stream};
use thalweg_client::internal::{Lease, LeaseTable};
use thalweg_proto::v1::KclPositions;
use thalweg_types::{SequenceNumber, ShardId, UnixMillis};

pub(super) const SHARD_END: &str = "SHARD_END";
pub(super) const TRIM_HORIZON: &str = "TRIM_HORIZON";

/// The leases of one table that have the same prefix, and so belong to the same stream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KclCheckpoints {
    /// The table, whose name stands for the application.
    pub table: LeaseTable,
    pub(super) prefix: String,
    pub(super) leases: BTreeMap<ShardId, Lease>,
}

impl KclCheckpoints {
    pub(super) fn of_table(table: &LeaseTable, leases: Vec<Lease>) -> Vec<KclCheckpoints> {
        let mut by_prefix = BTreeMap::<String, BTreeMap<ShardId, Lease>>::new();
        for lease in leases {
            by_prefix.entry(lease.prefix.clone()).or_default().insert(ShardId(lease.shard), lease);
        }
        by_prefix.into_iter().map(|(prefix, leases)| KclCheckpoints { table: table.clone(), prefix, leases }).collect()
    }

    /// When a worker last renewed a lease; 0 if none is known to have.
    pub(super) fn renewed_ms(&self) -> u64 {
        self.table.activity.map_or(0, |activity| activity.renewed_ms)
    }

    /// Where the application is in each shard of its stream.
    pub fn positions(&self, stream: &Stream) -> KclPositions {
        // The KCL deletes the leases of finished shards, and creates a child's lease only when its parents are finished.
        let mut passed = BTreeSet::new();
        let mut after = Vec::new();
        for shard in Vec::from_iter(stream.visible_shards()).into_iter().rev() {
            let checkpoint = self.leases.get(&shard.id).map(|lease| lease.checkpoint.as_str());
            let checkpoint = checkpoint.or(passed.contains(&shard.id).then_some(SHARD_END));
            if checkpoint.is_some() {
                passed.extend(shard.parents.iter().copied());
            }
            let position = position(checkpoint.unwrap_or(TRIM_HORIZON), shard);
            after.extend(position.map(|number| (shard.id.0, number.to_string())));
        }
        KclPositions {
            application: self.table.name.clone(),
            after: after.into_iter().collect(),
            since_ms: self.table.activity.map_or(0, |activity| activity.started_ms).max(self.table.created_ms),
            caught_up: Vec::new(),
        }
    }
}

/// `None` if only the workers know where they began.
fn position(checkpoint: &str, shard: &Shard) -> Option<SequenceNumber> {
    match checkpoint {
        "LATEST" | "AT_TIMESTAMP" => None,
        SHARD_END => Some(SequenceNumber::shard_end(shard.created_at, shard.id)),
        _ => Some(checkpoint.parse().ok().filter(|number| owns(shard, *number)).unwrap_or(shard.starting())),
    }
}

pub(super) fn owns(shard: &Shard, number: SequenceNumber) -> bool {
    number.shard() == shard.id && number.created_secs() == shard.created_at.secs()
}

/// A group that starts at an application's position in one shard, so that the shard can measure it like any reader.
pub fn kcl_group(positions: &KclPositions, shard: ShardId) -> ConsumerGroup {
    let after = positions.after.get(&shard.0).and_then(|number| number.parse().ok());
    ConsumerGroup {
        since: Some(UnixMillis(positions.since_ms)),
        shard_starts: after.map(|after| (shard, GroupShardStart { generation: 0, after })).into_iter().collect(),
        ..ConsumerGroup::unregistered("")
    }
}
