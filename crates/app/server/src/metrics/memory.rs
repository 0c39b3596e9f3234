//! The memory budget of this node, and how much of each share is in use.

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::registry::Unit;
use thalweg_memory::{Budget, Purpose, Share, TenantUse};

use super::encode::{Encoded, counters, gauge, gauges};

/// Most tenants of one pool in the metrics. Without access keys, every client address is a tenant.
const TENANTS_MAX: usize = 20;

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
        let help = "Estimated memory used by queues, lease tables and producers; it reduces the memory budget that is \
            available for other purposes";
        gauge(&mut to, "replicated", help, bytes, self.0.replicated_bytes() as i64)?;
        let help = "Estimated memory used by the replicas of closed shards; it also reduces the memory budget";
        gauge(&mut to, "closed_replicas", help, bytes, self.0.closed_replica_bytes() as i64)?;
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
        )?;
        self.encode_pools(&mut to)
    }
}

impl MemoryMetrics {
    fn encode_pools(&self, to: &mut DescriptorEncoder<'_>) -> Encoded {
        let pools = self.0.pools();
        let limits = pools.iter().map(|(pool, share)| ([("pool", *pool)], share.limit_bytes() as i64));
        gauges(to, "pool_limit", "Size of each pool that clients share, in bytes or slots", None, limits)?;
        let mut tenants: Vec<([(&str, String); 2], TenantUse)> = Vec::new();
        for (pool, share) in &pools {
            let mut all = share.tenants();
            all.sort_by_key(|of| std::cmp::Reverse((of.held_back.over_share_at, of.used_bytes)));
            let labelled = |of: TenantUse| ([("pool", (*pool).to_owned()), ("tenant", of.tenant.to_string())], of);
            tenants.extend(all.into_iter().take(TENANTS_MAX).map(labelled));
        }
        let used = tenants.iter().map(|(labels, of)| (labels.clone(), of.used_bytes as i64));
        gauges(to, "pool_used", "Bytes or slots of a pool that an access key or a client address holds", None, used)?;
        let held_back = tenants.iter().map(|(labels, of)| (labels.clone(), of.held_back.count));
        let help = "Times that an access key or a client address had to wait for a pool, or was refused";
        counters(to, "pool_held_back", help, held_back)
    }
}
