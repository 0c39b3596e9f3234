//! The bytes that cross zones.

use std::sync::Arc;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use thalweg_node_handles::{CrossZoneBytes, Traffic};

use super::encode::{Encoded, counters};

#[derive(Debug)]
pub(crate) struct ZoneMetrics(pub(crate) Arc<CrossZoneBytes>);

impl Collector for ZoneMetrics {
    fn encode(&self, mut to: DescriptorEncoder<'_>) -> Encoded {
        let kinds =
            [("replication", Traffic::Replication), ("forwarded", Traffic::Forwarded), ("client", Traffic::Client)];
        let values = kinds.into_iter().flat_map(|(name, traffic)| {
            self.0.totals(traffic).map(|(direction, bytes)| ([("traffic", name), ("direction", direction)], bytes))
        });
        counters(&mut to, "cross_zone_bytes", "Bytes that this node exchanged with callers in other zones", values)
    }
}
