//! The features of the product that a run may use besides plain writes and reads.
//!
//! Holds: any [`Feature`] can meet any other in one run, and a long search requires that each pair has done so.

use std::fmt;

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

use crate::workload::delivery::DeliveryPlan;
use crate::workload::encryption::EncryptionPlan;
use crate::workload::failover::FailoverPlan;
use crate::workload::kafka::compacted::CompactionPlan;
use crate::workload::queue::QueuePlan;
use crate::workload::tables::TablesPlan;
use crate::workload::tiering::TieringPlan;
use crate::workload::trigger::TriggerPlan;

/// A workload, an action of an operator or a kind of fault that the generator draws independently of all others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Feature {
    /// Producers of plain records, which retry on any node.
    PlainPuts,
    /// Producers with eight requests in flight, which may ask for partial responses.
    Pipelining,
    /// PutRecord and PutRecords of Kinesis, with the retries of an AWS SDK.
    KinesisPuts,
    /// Kafka's producers and consumers, which may delete records and add partitions.
    Kafka,
    /// A compacted topic, which is also backed up and restored.
    Compaction,
    /// Clients that read from the replicas in their zones.
    ZoneReads,
    /// A consumer group.
    Workers,
    /// A queue.
    Queue,
    /// A trigger.
    Trigger,
    /// A delivery to a bucket.
    Delivery,
    /// Clients of a lease table.
    Tables,
    /// Tiering to object storage.
    Tiering,
    /// Backups, and a restore with the jobs.
    Backups,
    /// Scheduled backups, and a standby that is promoted.
    Standby,
    /// Encryption at rest, with rotations and missing keys.
    Encryption,
    /// Splits and merges, each followed by a fault.
    Reshards,
    /// Trims while a node is absent, so that its replicas need snapshots.
    Trims,
    /// An outage longer than the retention, or a leap of all clocks.
    Expiry,
    /// An operator who restarts or replaces one node after the other, by their readiness.
    Rolling,
    /// Copies of a node or of the cluster, old disks and lost fence files.
    Accidents,
    /// Pauses and faults at named points in the code of the nodes.
    Delays,
    /// A fault of one node that does not end until the others have served every shard.
    LastingFault,
}

impl Feature {
    /// All features.
    pub fn all() -> impl Iterator<Item = Feature> + Clone {
        Feature::value_variants().iter().copied()
    }

    /// The beginning of the coverage entries which show that the feature was at work, and not merely planned.
    pub(crate) fn evidence(self) -> &'static str {
        match self {
            Feature::PlainPuts => "plain records written",
            Feature::Pipelining => "eight requests in flight",
            Feature::KinesisPuts => "kinesis: record written",
            Feature::Kafka => "kafka: streams judged",
            Feature::Compaction => "compaction: backup restored",
            Feature::ZoneReads => "client in a zone",
            Feature::Workers => "worker handled a batch",
            Feature::Queue => "queue Ack",
            Feature::Trigger => "call taken",
            Feature::Delivery => "object written",
            Feature::Tables => "table write",
            Feature::Tiering => "tiering: cut",
            Feature::Backups => "operator: backup restored",
            Feature::Standby => "failover: standby judged",
            Feature::Encryption => "encryption: record batch",
            Feature::Reshards => "operation split done",
            Feature::Trims => "operator: stream trimmed",
            Feature::Expiry => "time has moved",
            Feature::Rolling => "rolling: next node",
            Feature::Accidents => "accident",
            Feature::Delays => "pause at",
            Feature::LastingFault => "lasting fault: served",
        }
    }
}

impl fmt::Display for Feature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.to_possible_value().expect("no variant is skipped").get_name())
    }
}

/// The clients and operators of a run, with their settings.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Features {
    /// A reader repeatedly asks for the position of the newest record.
    pub probes_latest: bool,
    /// A client sends batches to shards that do not own their keys.
    pub misdirects: bool,
    /// Producers of plain records that send one request at a time.
    pub plain_producers: u32,
    /// Producers of plain records that keep several requests in flight.
    pub pipelined_producers: u32,
    /// Whether the pipelined producers ask for partial responses.
    pub asks_partial_responses: bool,
    /// Producers that call the Kinesis API.
    pub sdk_producers: u32,
    /// Workers of a consumer group.
    pub workers: u32,
    /// A trigger.
    pub trigger: Option<TriggerPlan>,
    /// A queue.
    pub queue: Option<QueuePlan>,
    /// Clients of a lease table.
    pub tables: Option<TablesPlan>,
    /// A delivery.
    pub delivery: Option<DeliveryPlan>,
    /// An operator makes backups and restores one.
    pub backs_up: bool,
    /// Tiering.
    pub tiering: Option<TieringPlan>,
    /// A standby that an operator opens.
    pub failover: Option<FailoverPlan>,
    /// Kafka's clients, with streams of their own.
    pub has_kafka: bool,
    /// Kafka's clients also delete records and add partitions.
    pub changes_topic: bool,
    /// Kafka's clients also form a group in the consumer protocol.
    pub has_kafka_members: bool,
    /// An operator moves that group. After a recent seek, a new coordinator adopts no member, so adoptions need other runs.
    pub seeks_kafka_group: bool,
    /// A compacted topic, with Kafka clients of its own.
    pub compaction: Option<CompactionPlan>,
    /// Encryption at rest, with rotations and missing keys.
    pub encryption: Option<EncryptionPlan>,
    /// The probes of [`crate::progress`]. The stream is encrypted, so that a node can lack its key.
    pub checks_progress: bool,
    /// Clients read from the replicas in their zones.
    pub has_zones: bool,
}
