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
        let help = "Age of the oldest record of the group that is not handled, in the shards that this node leads";
        let values = lags.iter().map(|(name, lag)| (labels(name), (lag.millis_behind / 1_000) as i64));
        gauges(to, "lag", help, seconds, values)?;
        let help = "Time until the oldest record that is not handled expires, in the shards that this node leads";
        let values = lags.iter().map(|(name, lag)| (labels(name), (lag.millis_to_loss / 1_000) as i64));
        gauges(to, "loses_records_in", help, seconds, values)?;
        let help = "Size of the records of the group that are not handled, in the shards that this node leads";
        let values = lags.iter().map(|(name, lag)| (labels(name), lag.bytes_behind as i64));
        gauges(to, "lag", help, Some(&Unit::Bytes), values)?;
        let help = "Workers of the group; one node reports each group";
        let values = members.iter().map(|(name, summary)| (labels(name), summary.members as i64));
        gauges(to, "members", help, None, values)?;
        let help = "Workers of the group that have no shard";
        let values = members.iter().map(|(name, summary)| (labels(name), summary.idle as i64));
        gauges(to, "idle_members", help, None, values)?;
        let help = "1 if the workers of the group are Kafka's clients";
        let values = members.iter().map(|(name, summary)| (labels(name), i64::from(summary.is_kafka)));
        gauges(to, "is_kafka", help, None, values)?;
        let help = "Longest time for which a worker of the group has not acknowledged a record";
        let values = members.iter().map(|(name, summary)| (labels(name), (summary.oldest_unacked_ms / 1_000) as i64));
        gauges(to, "oldest_unacked", help, seconds, values)?;
        let help = "Times that a worker of the group, connected to this node, got a shard";
        counters(to, "leases", help, counts.iter().map(|(name, counts)| (labels(name), counts.begun)))?;
        let help = "Acknowledgements refused because another worker had the shard already";
        counters(to, "refused_acks", help, counts.iter().map(|(name, counts)| (labels(name), counts.refused_acks)))
    }
}

fn labels(name: &ConsumerGroupName) -> [(&'static str, String); 2] {
    [("stream", name.stream.to_string()), ("group", name.group.clone())]
}
