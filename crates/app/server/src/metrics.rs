//! All metrics of a node for Prometheus, read at each scrape.
//!
//! Holds: the number of series depends on the number of shards only for the metrics in [`kinesis`] and [`kcl`], and there
//! only as the setting `shard_metrics` says.

pub(crate) mod access_keys;
pub(crate) mod agreement;
pub(crate) mod calls;
mod cluster;
pub(crate) mod compaction;
pub(crate) mod consumer_groups;
pub(crate) mod deliveries;
mod encode;
pub(crate) mod encryption;
pub(crate) mod kcl;
pub(crate) mod kinesis;
pub(crate) mod lease_tables;
pub(crate) mod memory;
pub(crate) mod oidc;
pub(crate) mod ownership;
mod process;
pub(crate) mod queues;
pub(crate) mod quotas;
pub(crate) mod readers;
pub(crate) mod sizes;
pub(crate) mod standby;
mod text;
pub(crate) mod tiering;
pub(crate) mod triggers;
pub(crate) mod video;
pub(crate) mod zones;

use std::sync::Arc;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::registry::{Registry, Unit};
use thalweg_catalog::ReplicaReports;
use thalweg_controller::{ClusterImage, Membership, Problems, Severity, Topic};
use thalweg_raft::{AgreedClock, Fitness, RaftGroups};
use thalweg_shard::ShardHost;
use thalweg_storage::{Health, NodeLog};
use thalweg_types::{GroupId, NodeId};
use tokio::sync::watch;

use crate::descriptors::Refusals;
use crate::health::checks::Checks;
use crate::health::fitness::is_disk_stalled;
use crate::ports::public::Connections;
use crate::tls::Tls;
use encode::{Encoded, counter, counters, gauge, gauges, histogram, latencies};
pub use kinesis::ShardMetrics;
use process::ProcessMetrics;
pub(crate) use text::answer;

/// Sources of the metrics.
pub(crate) struct Sources {
    pub(crate) node: NodeId,
    pub(crate) log: NodeLog,
    pub(crate) groups: RaftGroups,
    pub(crate) host: ShardHost,
    pub(crate) image: watch::Receiver<Arc<ClusterImage>>,
    pub(crate) membership: watch::Receiver<Membership>,
    pub(crate) refusals: Refusals,
    pub(crate) reports: watch::Receiver<Arc<ReplicaReports>>,
    pub(crate) checks: Checks,
    pub(crate) tls: Option<Tls>,
    pub(crate) problems: Problems,
    pub(crate) agreed_clock: AgreedClock,
    pub(crate) disk_seconds_left: watch::Receiver<f64>,
    pub(crate) connections: Connections,
}

impl std::fmt::Debug for Sources {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "metrics of node {}", self.node)
    }
}

/// Metrics that are not those of the core, each with the word that follows `thalweg_` in their names, if they share one.
pub(crate) type Collectors = Vec<(Option<&'static str>, Box<dyn Collector>)>;

/// A registry that reads its sources at every scrape.
pub(crate) fn registry(sources: Sources, others: Collectors) -> Registry {
    let mut registry = Registry::default();
    let ours = registry.sub_registry_with_prefix("thalweg");
    ours.register_collector(Box::new(sources));
    for (prefix, collector) in others {
        match prefix {
            Some(prefix) => ours.sub_registry_with_prefix(prefix).register_collector(collector),
            None => ours.register_collector(collector),
        }
    }
    registry.register_collector(Box::new(ProcessMetrics));
    registry
}

/// The first bucket of sync durations that is reported: below 64 microseconds, with all faster syncs.
const FIRST_SYNC_BUCKET: usize = 6;

impl Collector for Sources {
    fn encode(&self, mut to: DescriptorEncoder<'_>) -> Encoded {
        let version = [([("version", env!("CARGO_PKG_VERSION"))], 1)];
        gauges(&mut to, "build_info", "Always 1; the label contains this node's version", None, version)?;
        self.encode_problems(&mut to)?;
        self.encode_storage(&mut to)?;
        self.encode_shards(&mut to)?;
        self.encode_connections(&mut to)?;
        self.encode_cluster(&mut to)?;
        self.encode_certificates(&mut to)
    }
}

impl Sources {
    fn encode_problems(&self, to: &mut DescriptorEncoder<'_>) -> Encoded {
        let series = Topic::all().flat_map(|topic| {
            [(Severity::Error, "error"), (Severity::Warning, "warning")].map(|(severity, name)| {
                ([("topic", topic.label()), ("severity", name.to_owned())], self.problems.count(topic, severity) as i64)
            })
        });
        gauges(
            to,
            "problems",
            "Current errors and warnings of this node, which `thalweg status` explains",
            None,
            series,
        )
    }

    fn encode_storage(&self, to: &mut DescriptorEncoder<'_>) -> Encoded {
        let (stats, bytes) = (self.log.stats(), Some(&Unit::Bytes));
        counter(to, "wal_appended", "Bytes of entries written to the write-ahead log", bytes, stats.appended_bytes)?;
        counter(to, "wal_blocks", "Group commits to the write-ahead log", None, stats.blocks)?;
        counter(to, "wal_syncs", "Syncs of the write-ahead log", None, stats.syncs)?;
        counter(to, "store_moved", "Bytes of entries moved to the record store", bytes, stats.moved_bytes)?;
        counter(to, "store_moves", "Rounds in which entries were moved to the record store", None, stats.moves)?;
        counter(to, "corrupt_entries", "Entries whose stored bytes were found damaged", None, stats.corrupt_entries)?;
        let gauges = [
            ("wal_queued", "Bytes of entries waiting to be written", stats.queued_bytes),
            ("wal_hot_tail", "Bytes of entries that are only in the write-ahead log", stats.hot_tail_bytes),
            ("wal", "Size of the write-ahead log on disk", stats.wal_bytes),
            (
                "wal_kept",
                "Size of the log segments that the record store references instead of copying",
                stats.kept_bytes,
            ),
            ("cache", "Size of the recent entries in memory", stats.cache_bytes),
            ("store", "Size of the record store on disk", stats.store_bytes),
            ("disk_free", "Free disk space", stats.free_bytes),
            ("disk_reserve", "Free space below which records are refused", stats.reserve_bytes),
        ];
        for (name, help, value) in gauges {
            gauge(to, name, help, bytes, value as i64)?;
        }
        let help = "Estimated time until free space drops to the reserve, by write rates and retention; +Inf if \
                    usage levels off first";
        gauge(to, "disk_full_in", help, Some(&Unit::Seconds), *self.disk_seconds_left.borrow())?;
        let is_fit = self.groups.fitness(self.node, GroupId::CONTROLLER) == Fitness::Fit && !self.checks.is_cut_off();
        let help = "0 while this node avoids leadership because of a current or recent fault of its disk or links, otherwise 1";
        gauge(to, "fit_to_lead", help, None, i64::from(is_fit))?;
        let is_stalled = is_disk_stalled(&self.groups.findings());
        let takes_writes = i64::from(!is_stalled && *self.log.health().borrow() == Health::Ok);
        gauge(
            to,
            "disk_takes_writes",
            "1 while the log accepts writes, 0 when its disk is full, is stalled or has failed",
            None,
            takes_writes,
        )?;
        let takes_moves = i64::from(self.log.store_refusal().borrow().is_none());
        gauge(
            to,
            "store_takes_writes",
            "1 while the record store accepts records from the log, otherwise 0",
            None,
            takes_moves,
        )?;
        let damaged = i64::from(self.log.store_damage().is_some());
        gauge(to, "store_damaged", "1 if the record store has found damage in its own files", None, damaged)?;
        let help = "1 if the node would fail to restart, because `sealing_key_file` cannot decrypt its secrets";
        gauge(to, "sealing_key_lost", help, None, self.problems.count(Topic::SealingKeyFile, Severity::Error) as i64)?;
        self.encode_sync_latency(to, &stats.sync_micros)
    }

    fn encode_sync_latency(&self, to: &mut DescriptorEncoder<'_>, buckets: &[u64]) -> Encoded {
        // Bucket i counts syncs of 2^(i-1) to 2^i microseconds. The sum takes the middle of that range for each.
        let seconds = |i: usize| (1u64 << i) as f64 / 1e6;
        let (fast, slow) = buckets.split_at(FIRST_SYNC_BUCKET + 1);
        let slow = slow.iter().zip(FIRST_SYNC_BUCKET + 1..).map(|(count, i)| (seconds(i), *count));
        let first = (seconds(FIRST_SYNC_BUCKET), fast.iter().sum());
        let bounds: Vec<(f64, u64)> = std::iter::once(first).chain(slow).chain([(f64::INFINITY, 0)]).collect();
        let sum = buckets.iter().enumerate().map(|(i, count)| 0.75 * seconds(i) * *count as f64).sum();
        histogram(to, "wal_sync", "Duration of syncs of the write-ahead log", &bounds, sum)
    }

    fn encode_shards(&self, to: &mut DescriptorEncoder<'_>) -> Encoded {
        let (shards, bytes) = (self.host.metrics(), Some(&Unit::Bytes));
        counter(to, "appends", "Record batches acknowledged", None, shards.appends.get())?;
        counter(
            to,
            "append_duplicates",
            "Retried record batches that were acknowledged as duplicates",
            None,
            shards.duplicates.get(),
        )?;
        let help = "Records in retries of AWS SDKs that were already stored";
        counter(to, "sdk_duplicate_records", help, None, shards.repeated_records.get())?;
        let help = "Calls of AWS SDKs that a replica forgot early for lack of memory";
        counter(to, "sdk_evicted_calls", help, None, shards.evicted_calls.get())?;
        counter(to, "append_records", "Records acknowledged", None, shards.append_records.get())?;
        counter(
            to,
            "append",
            "Bytes of record batches acknowledged, before compression",
            bytes,
            shards.append_bytes.get(),
        )?;
        counter(to, "read_pages", "Pages of records sent to readers", None, shards.read_pages.get())?;
        counter(
            to,
            "read",
            "Bytes of record batches sent to readers, before compression",
            bytes,
            shards.read_bytes.get(),
        )?;
        let help = "Bytes of record batches loaded for reads of partitions, including other partitions' records";
        counter(to, "partition_loaded", help, bytes, shards.partition_loaded_bytes.get())?;
        gauge(to, "tail_readers", "Open streaming reads that tail a shard", None, shards.tail_readers())?;
        gauge(
            to,
            "subscriptions",
            "Open streaming reads that tail a shard for a named consumer",
            None,
            shards.subscriptions(),
        )?;
        let help = "Time from the arrival of a record batch to its acknowledgement";
        latencies(to, "append", help, &shards.append_latency)?;
        latencies(to, "commit", "Time from proposing a record batch to its commit", &shards.commit_latency)?;
        let help = "Duration of record reads, excluding time spent waiting for new records";
        latencies(to, "read", help, &shards.read_latency)?;
        let errors = shards.errors().map(|(reason, count)| ([("reason", reason.as_str())], count));
        counters(to, "errors", "Calls that returned an error", errors)
    }

    fn encode_connections(&self, to: &mut DescriptorEncoder<'_>) -> Encoded {
        gauge(to, "connections", "Open client connections", None, self.connections.open() as i64)?;
        let help = "Connections closed immediately, because the open file limit or the connection limit was reached";
        counter(to, "connections_refused", help, None, self.refusals.count())
    }
}
