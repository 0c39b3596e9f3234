//! The memory budget of this node, and how much of each share is in use.

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::registry::Unit;
use thalweg_memory::{Budget, Purpose, Share};

use super::encode::{Encoded, gauge, gauges};

#[derive(Debug)]
pub(crate) struct MemoryMetrics(pub(crate) Budget);

impl Collector for MemoryMetrics {
    fn encode(&self, mut to: DescriptorEncoder<'_>) -> Encoded {
        let bytes = Some(&Unit::Bytes);
        let each = |value: fn(&Share) -> usize| {
            Purpose::ALL.map(|purpose| ([("share", purpose.name())], value(self.0.share(purpose)) as i64))
        };
        let limit = i64::try_from(self.0.limit_bytes()).unwrap_or(i64::MAX);
        gauge(&mut to, "limit", "Memory budget of this node", bytes, limit)?;
        let help = "Estimated memory used by queues and lease tables; it reduces the memory budget that is available \
            for other purposes";
        gauge(&mut to, "replicated", help, bytes, self.0.replicated_bytes() as i64)?;
        gauges(
            &mut to,
            "share_limit",
            "Current limit of each share of the memory budget; a share is the part set aside for one purpose",
            bytes,
            each(Share::limit_bytes),
        )?;
        gauges(
            &mut to,
            "share_used",
            "Memory in use in each share of the memory budget",
            bytes,
            each(Share::used_bytes),
        )?;
        gauges(
            &mut to,
            "share_waiting",
            "Allocations waiting for free memory in each share of the memory budget",
            None,
            each(Share::waiting),
        )
    }
}
