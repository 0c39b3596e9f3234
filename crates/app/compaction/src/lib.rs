//! Compaction: the leader of a shard appends the newest record of each key to its log as a *base*, which replaces everything
//! up to a *cut*.
//!
//! ```text
//!   scheduler: which shard is due ─► turn: choose the cut ─► round: map the keys, append the survivors ─► close the base
//!                                     └──► release: copy the commits, and let the catalog delete the ancestors
//! ```
//! Holds: a round leaves out a record only if a newer record of its key precedes the cut, if it has expired or was deleted,
//! or if it is a tombstone that has been in a base for `delete.retention.ms`. Every base covers the shard's ancestors.
//!
//! Read in this order: `due` and `survival` (the rules); `round`, with `key_map`, `superseded` and `pace`; `shard_log` and
//! `ancestors` (where a round reads); `turn`, `release` and `scheduler`. The base itself belongs to [`thalweg_shard`].

mod ancestors;
mod due;
mod error;
mod key_map;
mod pace;
mod release;
mod report;
mod round;
mod scheduler;
mod shard_log;
mod sightings;
mod superseded;
mod survival;
mod turn;

use std::sync::Arc;
use std::time::Duration;

use thalweg_node_handles::NodeHandles;
use thalweg_shard::ShardHost;

pub use report::Report;

/// The settings of one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// Younger records are not compacted. It is also the least time between two rounds of a shard, and between a shard's
    /// first round and the deletion of its ancestors.
    pub window: Duration,
    /// With fewer uncompacted bytes, only the age of the records starts a round.
    pub min_bytes: u64,
    /// The most memory for keys. The node's memory budget may allow less.
    pub memory_bytes: usize,
    /// The size of the first batches of a base. Those of a very large base are up to 16 times as large.
    pub batch_bytes: usize,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            window: Duration::from_secs(900),
            min_bytes: 16 << 20,
            memory_bytes: 128 << 20,
            batch_bytes: 128 << 10,
        }
    }
}

impl Options {
    fn window_ms(&self) -> u64 {
        u64::try_from(self.window.as_millis()).unwrap_or(u64::MAX)
    }
}

/// Compaction on one node. Until the cluster has a compacted topic, it only watches the catalog.
pub struct Compaction {
    /// The replicas.
    pub host: ShardHost,
    /// Client, catalog and clock.
    pub node: NodeHandles,
    /// The settings.
    pub options: Options,
    /// Replaces the problems that the node reports about compaction.
    pub set_problems: Box<dyn Fn(Vec<TopicProblem>) + Send + Sync>,
    /// Receives the figures.
    pub report: Arc<Report>,
}

/// A text for operators, and the topic that it names.
pub type TopicProblem = (thalweg_types::StreamId, String);

impl Compaction {
    /// Compacts the shards that this node leads, for as long as it runs.
    pub async fn run(self) {
        scheduler::run(Arc::new(self)).await;
    }
}
