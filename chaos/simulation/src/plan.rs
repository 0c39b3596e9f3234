//! Everything that determines a run: the cluster, the load, the features in use, and the schedule of faults.
//!
//! The [generator](crate::generator) draws a plan from a seed, and a plan that once failed is [recorded](crate::recorded).
//! An event that is impossible when its time comes is skipped.
//!
//! Holds: a plan is plain data, and the run depends on nothing else. A new field needs a default that changes no recorded
//! plan.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use thalweg_marks::Point;

use crate::faults::{Event, FaultKind};
use crate::features::Features;
use crate::store::StorePlan;

/// A cluster, a load and a schedule.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Plan {
    /// The source of all randomness during the run.
    pub seed: u64,
    /// Number of nodes that form the cluster. Their ids are 1 … n.
    pub nodes: u64,
    /// Number of machines that may join later. Their ids are n + 1 … n + spares.
    pub spares: u64,
    /// Number of zones. The nodes are assigned to them in turn.
    pub zones: u64,
    /// Duration of load and faults.
    pub load_ms: u64,
    /// Initial number of shards of the stream.
    pub shards: u32,
    /// Settings of the nodes.
    pub tuning: Tuning,
    /// What the clients that every run has do.
    pub load: Load,
    /// The other clients and operators.
    pub features: Features,
    /// Maximum latency of messages without a fault, in milliseconds.
    pub latency_ms_max: u64,
    /// Length of a simulation step. Shorter times cannot be distinguished.
    pub tick_ms: u64,
    /// The only node whose disk may lose acknowledged data.
    pub victim: u64,
    /// Initial clock errors in milliseconds, by node.
    pub skew_ms: Vec<i64>,
    /// How the object storage fails.
    #[serde(default)]
    pub store: StorePlan,
    /// Where the tasks of the nodes are slow.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub delays: Vec<Delay>,
    /// A fault of one node that begins when all others have ended. It lasts until the other nodes have shown that they
    /// serve every shard.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lasting_fault: Option<Event>,
    /// The events, ordered by time.
    pub events: Vec<Event>,
}

/// Settings of the nodes.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Tuning {
    /// Size of a segment of the log.
    pub segment_bytes: u64,
    /// Maximum size of the recent entries in memory.
    pub cache_bytes: u64,
    /// Number of bytes from which on the mover starts.
    pub move_bytes: u64,
    /// Number of bytes in the log above which entries are moved at once.
    pub hot_tail_bytes: u64,
    /// Maximum size of the log.
    pub wal_bytes_max: u64,
    /// Disk space that appends leave free. The log raises it to [`Tuning::reserve_bytes_min`].
    pub reserve_bytes: u64,
    /// Maximum number of bytes that wait for the writer.
    pub queue_bytes_max: u64,
    /// Maximum size of one write.
    pub batch_bytes_max: u64,
    /// Time without contact after which a node is declared dead.
    pub node_dead_after: Duration,
    /// Interval of the retention checks.
    pub retention_interval: Duration,
    /// Interval at which leaders compare their replicas; `None` for that of a real node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compare_interval: Option<Duration>,
}

impl Tuning {
    /// The size limit of the catalog. A snapshot must fit into a segment, and also contains up to a thousand events.
    pub(crate) fn catalog_bytes_max(&self) -> u64 {
        self.segment_bytes / 8
    }

    /// The smallest reserve that the log accepts.
    pub fn reserve_bytes_min(&self) -> u64 {
        4 * self.segment_bytes
    }
}

/// What the producers and readers of the Rust client do.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Load {
    /// Number of idempotent producers.
    pub producers: u32,
    /// Records a second of each producer.
    pub records_per_second: u32,
    /// Number of partition keys.
    pub keys: u64,
    /// Percentage of records with the same key.
    pub hot_percent: u32,
    /// Maximum size of a record.
    pub record_bytes_max: usize,
    /// Maximum number of records in a batch. A producer has several batches in flight only if they are full.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub batch_records_max: Option<usize>,
    /// Time after which a producer gives up a record.
    pub delivery_deadline: Duration,
    /// Number of readers that follow the stream.
    pub tails: u32,
    /// Number of readers that read everything repeatedly.
    pub catch_ups: u32,
    /// Pause of a slow reader between two pages, in milliseconds.
    pub slow_reader_ms: u64,
}

/// Random pauses of the tasks that reach a point in the code of a node.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Delay {
    /// Where the tasks pause.
    #[serde(with = "crate::marks::point_name")]
    pub point: Point,
    /// Percentage of the tasks that pause.
    pub percent: u32,
    /// The longest pause.
    pub ms_max: u64,
}

impl Plan {
    /// The zone of the node or client with this number.
    pub(crate) fn zone(&self, number: u64) -> String {
        format!("zone-{}", number % self.zones)
    }

    /// Whether the schedule has an event of this kind.
    pub(crate) fn has(&self, kind: FaultKind) -> bool {
        self.events.iter().any(|event| event.kind == kind)
    }

    /// About how many records are written to the stream under load per second.
    pub(crate) fn records_per_second(&self) -> u32 {
        let Features { plain_producers, pipelined_producers, sdk_producers, .. } = self.features;
        let thin = 20 * (plain_producers + sdk_producers) + 80 * pipelined_producers;
        self.load.producers * self.load.records_per_second + thin
    }

    /// The limit of the pause between two requests of a burst. Requests of one step have the same arrival time, so a
    /// trim can only divide a burst that lasts several steps.
    pub(crate) fn burst_gap_ms_max(&self, usual_ms: u64) -> u64 {
        if self.has(FaultKind::Trim) { 2 * self.tick_ms } else { usual_ms }
    }
}
