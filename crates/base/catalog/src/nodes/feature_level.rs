//! Feature levels: which replicated commands and stored formats a version of this program understands.
//!
//! While nodes of two versions run side by side, the older ones must not meet what they cannot apply. So
//! each node reports its level, the catalog holds a level that every node has, and a command is proposed
//! only if the catalog's level reaches [the command's](crate::Command::feature_level).
//!
//! Levels 1 to 6 are released and closed: a node that reports 6 understands exactly what that release did. A new
//! command, field or format needs level 7, with a constant that is named after its feature.
//! `tests/released` fails if a replicated command gains a variant or a field without that.
//!
//! Holds: the level of a catalog never falls, and a node below it cannot join.

use std::fmt;

use serde::{Deserialize, Serialize};

/// What a version understands. Each level includes all lower ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct FeatureLevel(pub u32);

impl FeatureLevel {
    /// The level of the first release, whose nodes report none.
    pub const FIRST: FeatureLevel = FeatureLevel(1);
    /// Nodes name their cluster and themselves on each connection, call the public ports of others with the
    /// credentials of the cluster, and know access keys that are limited to streams, changes of the number of replicas
    /// and new secrets of the cluster.
    /// Their shards keep the positions of consumer groups, and their readers know compressed batches.
    pub const NAMED_PEERS: FeatureLevel = FeatureLevel(2);

    // Level 3 is released. Its three names are only for what that release has.
    /// The event log has [incidents](crate::Incident), and consumer groups may start at a certain record of a shard.
    pub const INCIDENTS: FeatureLevel = FeatureLevel(3);
    /// The nodes have [jobs](crate::Job), whose cursors have notes, and places outside the cluster.
    pub const JOBS: FeatureLevel = FeatureLevel(3);
    /// The nodes accept requests with more than 2,000 plain records.
    pub const LARGE_REQUESTS: FeatureLevel = FeatureLevel(3);

    /// Rights, health and backups cover jobs, and streams have a limit in bytes. This level is released.
    pub const MANAGED_JOBS: FeatureLevel = FeatureLevel(4);

    /// The catalog records who owns the backup and tiering locations, and shards that follow a restore get their ids from
    /// the clock. This level is released.
    pub const OWNERSHIP: FeatureLevel = FeatureLevel(5);

    // Level 6 is released. Its names are only for what that release has.
    /// The catalog has [settings for data movement](crate::Movement), and all nodes report their disks.
    pub const BALANCING: FeatureLevel = FeatureLevel(6);

    /// Shards pack and expire what they remember of producers, and a closed replica takes less of a node's capacity.
    pub const AGEING: FeatureLevel = FeatureLevel(6);

    /// Shards remember the calls of AWS SDKs, and store a retry once.
    pub const SDK_RETRIES: FeatureLevel = FeatureLevel(6);

    /// A batch can name the batch that it follows, so a front sends it before that one is committed.
    pub const PIPELINED_APPENDS: FeatureLevel = FeatureLevel(6);

    /// A leader can leave the records of a read to the replica in the reader's zone.
    pub const ZONE_READS: FeatureLevel = FeatureLevel(6);

    /// An offset gap also covers partitions that are added later, and those whose last offset is unknown.
    pub const COMPLETE_GAPS: FeatureLevel = FeatureLevel(6);

    /// A delivery can load the compacted records of a topic.
    pub const COMPACTED_LOADS: FeatureLevel = FeatureLevel(6);

    /// The plan of a delivery lists the schemas that it could not use.
    pub const PLANNED_SCHEMAS: FeatureLevel = FeatureLevel(6);

    /// The notes of a delivery track the stored results of its function, and omit the secret parts of a service's address.
    pub const TIDY_NOTES: FeatureLevel = FeatureLevel(6);

    /// Deleting the stream of a Firehose stream deletes its connections.
    pub const FIREHOSE_CLEANUP: FeatureLevel = FeatureLevel(6);

    /// A lease table stores when its leases were last renewed.
    pub const LEASE_ACTIVITY: FeatureLevel = FeatureLevel(6);

    /// A change of the catalog can depend on a version, and can consist of several steps.
    pub const TRANSACTIONS: FeatureLevel = FeatureLevel(6);

    /// The catalog lists the console sessions that have logged out.
    pub const LOGOUTS: FeatureLevel = FeatureLevel(6);

    /// The cursor of a delivery names the table that received its last record.
    pub const CURSOR_DESTINATIONS: FeatureLevel = FeatureLevel(6);

    /// A standby remembers that a lower retention was hiding records while it loaded a stream.
    pub const HIDDEN_AT_LOAD: FeatureLevel = FeatureLevel(6);

    /// A standby records which of its consumer positions are unreliable.
    pub const POSITION_WARNINGS: FeatureLevel = FeatureLevel(6);

    /// The calls of a function avoid unfit nodes.
    pub const FIT_FUNCTION_NODES: FeatureLevel = FeatureLevel(6);

    /// Video streams have index records.
    pub const VIDEO_INDEX: FeatureLevel = FeatureLevel(6);

    /// Kafka groups and lease tables record the access key that has created them.
    pub const CREATORS: FeatureLevel = FeatureLevel(6);

    /// A new `--delete-where` condition refuses values of another type.
    pub const TYPED_DELETES: FeatureLevel = FeatureLevel(6);

    /// A `--map` rule can convert .NET ticks.
    pub const TICKS: FeatureLevel = FeatureLevel(6);

    /// A shard's snapshot contains its whole state, and its replicas compare and repair their states.
    pub const AGREEMENT: FeatureLevel = FeatureLevel(7);

    /// A recovery continues shards while the controller lives, and sets unknown replicas aside.
    pub const RECOVERY: FeatureLevel = FeatureLevel(7);

    /// An operator can pause repairs.
    pub const PAUSED_REPAIRS: FeatureLevel = FeatureLevel(7);

    /// A restored topic keeps its topic ID, so nodes offer the Kafka requests that use IDs, and the consumer protocol.
    pub const TOPIC_IDS: FeatureLevel = FeatureLevel(7);

    /// A committed Kafka offset has a leader epoch.
    pub const COMMIT_EPOCHS: FeatureLevel = FeatureLevel(7);

    /// A standby records that it had no room for a backup.
    pub const STANDBY_REFUSALS: FeatureLevel = FeatureLevel(7);

    /// The level of this version. It is not released yet.
    pub const CURRENT: FeatureLevel = FeatureLevel(7);

    /// The level that a node reported, where 0 stands for a version that reports none.
    pub fn reported(level: u32) -> FeatureLevel {
        FeatureLevel(level).max(FeatureLevel::FIRST)
    }

    pub(crate) fn is_first(&self) -> bool {
        *self == FeatureLevel::FIRST
    }
}

impl Default for FeatureLevel {
    fn default() -> FeatureLevel {
        FeatureLevel::FIRST
    }
}

impl fmt::Display for FeatureLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
