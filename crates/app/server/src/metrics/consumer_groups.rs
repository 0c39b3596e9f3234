//! Metrics about consumer groups.

use std::sync::Arc;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::registry::Unit;
use thalweg_consumer_groups::{ConsumerGroupMonitor, ConsumerGroupName};

use super::encode::{Encoded, counters, gauges};

/// What a node knows of the consumer groups.
pub(crate) struct ConsumerGroupMetrics(pub(crate) Arc<ConsumerGroupMonitor>);

impl std::fmt::Debug for ConsumerGroupMetrics {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ConsumerGroupMetrics")
    }
}

impl Collector for ConsumerGroupMetrics {
    fn encode(&self, mut to: DescriptorEncoder<'_>) -> Encoded {
        let (to, seconds) = (&mut to, Some(&Unit::Seconds));
        let (lags, members, counts) = (self.0.lags(), self.0.member_summaries(), self.0.counts());
        let help = "Age of the group's oldest unprocessed record, in the shards that this node leads";
        let values = lags.iter().map(|(name, lag)| (labels(name), (lag.millis_behind / 1_000) as i64));
        gauges(to, "lag", help, seconds, values)?;
        let help = "Time until the oldest unprocessed record expires, in the shards that this node leads";
        let values = lags.iter().filter_map(|(name, lag)| Some((labels(name), (lag.millis_to_loss? / 1_000) as i64)));
        gauges(to, "loses_records_in", help, seconds, values)?;
        let help = "Size of the group's unprocessed records, in the shards that this node leads";
        let values = lags.iter().map(|(name, lag)| (labels(name), lag.bytes_behind as i64));
        gauges(to, "lag", help, Some(&Unit::Bytes), values)?;
        let help = "Workers in the group; each group is reported by one node";
        let values = members.iter().map(|(name, summary)| (labels(name), summary.members as i64));
        gauges(to, "members", help, None, values)?;
        let help = "Workers in the group with no assigned shard";
        let values = members.iter().map(|(name, summary)| (labels(name), summary.idle as i64));
        gauges(to, "idle_members", help, None, values)?;
        let help = "1 if the group's workers are Kafka clients";
        let values = members.iter().map(|(name, summary)| (labels(name), i64::from(summary.is_kafka)));
        gauges(to, "is_kafka", help, None, values)?;
        let help = "Longest time for which a worker in the group has held a record without acknowledging it";
        let values = members.iter().map(|(name, summary)| (labels(name), (summary.oldest_unacked_ms / 1_000) as i64));
        gauges(to, "oldest_unacked", help, seconds, values)?;
        let help = "Shard assignments to the group's workers that are connected to this node";
        counters(to, "leases", help, counts.iter().map(|(name, counts)| (labels(name), counts.begun)))?;
        let help = "Acknowledgements rejected because the shard had been reassigned to another worker";
        counters(to, "refused_acks", help, counts.iter().map(|(name, counts)| (labels(name), counts.refused_acks)))
    }
}

fn labels(name: &ConsumerGroupName) -> [(&'static str, String); 2] {
    [("stream", name.stream.to_string()), ("group", name.group.clone())]
}
