//! Metrics of the Kinesis front, with labels for the shard and the enhanced fan-out consumer.

use std::sync::Arc;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use serde::{Deserialize, Serialize};
use thalweg_aws_api::{FollowerState, Gateway, ShardCounts, ShardKey};
use thalweg_catalog::{Catalog, ShardMetric};
use thalweg_controller::ClusterImage;
use tokio::sync::watch;

use super::encode::{Encoded, counters, gauges};

/// Which shards have series of their own.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ShardMetrics {
    /// All shards that are used through the node.
    #[default]
    All,
    /// Those of streams for which the metric was enabled with `EnableEnhancedMonitoring`.
    Monitored,
}

/// Reads the front's counts at every scrape.
pub(crate) struct KinesisMetrics {
    pub(crate) gateway: Gateway,
    pub(crate) image: watch::Receiver<Arc<ClusterImage>>,
    pub(crate) shown: ShardMetrics,
}

impl std::fmt::Debug for KinesisMetrics {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("metrics of the Kinesis front")
    }
}

/// A metric of shards: its name, what it means, and where its value is.
type ShardCounter = (ShardMetric, &'static str, &'static str, fn(&ShardCounts) -> u64);

/// Named as in CloudWatch, but in snake case.
const SHARD_COUNTERS: [ShardCounter; 6] = [
    (ShardMetric::IncomingBytes, "incoming_bytes", "Bytes written through this node", |counts| counts.incoming_bytes),
    (ShardMetric::IncomingRecords, "incoming_records", "Records written through this node", |counts| {
        counts.incoming_records
    }),
    (ShardMetric::OutgoingBytes, "outgoing_bytes", "Bytes read through this node", |counts| counts.outgoing_bytes),
    (ShardMetric::OutgoingRecords, "outgoing_records", "Records read through this node", |counts| {
        counts.outgoing_records
    }),
    (
        ShardMetric::WriteProvisionedThroughputExceeded,
        "write_provisioned_throughput_exceeded",
        "Records throttled by the shard's limits",
        |counts| counts.write_throttled,
    ),
    (
        ShardMetric::ReadProvisionedThroughputExceeded,
        "read_provisioned_throughput_exceeded",
        "Reads throttled by the shard's limits",
        |counts| counts.read_throttled,
    ),
];

type FollowerGauge = (&'static str, &'static str, fn(&FollowerState) -> u64);

const FOLLOWER_GAUGES: [FollowerGauge; 2] = [
    ("consumer_lag_milliseconds", "How far a consumer is behind the newest record", |state| state.lag_ms),
    ("consumer_expires_in_milliseconds", "Time until the oldest unread record expires", |state| state.expires_in_ms),
];

fn labels((stream, shard): &ShardKey) -> [(&'static str, String); 2] {
    [("stream", stream.to_string()), ("shard", shard.to_string())]
}

impl KinesisMetrics {
    /// Whether the shards of a stream have series of this metric.
    fn shows(&self, catalog: &Catalog, (stream, _): &ShardKey, metric: ShardMetric) -> bool {
        let is_monitored = || catalog.stream(stream).is_some_and(|stream| stream.settings.monitoring.contains(&metric));
        self.shown == ShardMetrics::All || is_monitored()
    }
}

impl Collector for KinesisMetrics {
    fn encode(&self, mut to: DescriptorEncoder<'_>) -> Encoded {
        let (metrics, catalog) = (self.gateway.metrics(), self.image.borrow().catalog.clone());
        let shards = metrics.shards();
        for (metric, name, help, value) in SHARD_COUNTERS {
            let shown = shards.iter().filter(|(key, _)| self.shows(&catalog, key, metric));
            counters(&mut to, name, help, shown.map(|(key, counts)| (labels(key), value(counts))))?;
        }
        let help = "How far behind the newest record the last GetRecords was";
        let age = ShardMetric::IteratorAgeMilliseconds;
        let shown = shards.iter().filter(|(key, _)| self.shows(&catalog, key, age));
        let ages = shown.map(|(key, counts)| (labels(key), counts.iterator_age_ms as i64));
        gauges(&mut to, "iterator_age_milliseconds", help, None, ages)?;
        let followers = metrics.followers();
        for (name, help, value) in FOLLOWER_GAUGES {
            let shown = followers.iter().filter(|((key, _), _)| self.shows(&catalog, key, age));
            let values = shown.map(|((key, consumer), state)| {
                let [stream, shard] = labels(key);
                ([stream, shard, ("consumer", consumer.clone())], value(state) as i64)
            });
            gauges(&mut to, name, help, None, values)?;
        }
        Ok(())
    }
}
