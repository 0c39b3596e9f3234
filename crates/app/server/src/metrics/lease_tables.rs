//! The sizes of the lease tables, as this node's replica has them.

use std::sync::Arc;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::registry::Unit;
use thalweg_controller::ClusterImage;
use thalweg_lease_tables::limits::{TABLE_BYTES_MAX, TOTAL_BYTES_MAX};
use thalweg_lease_tables::{TableUsage, Tables};
use thalweg_shard::ShardHost;
use thalweg_types::StreamName;
use tokio::sync::watch;

use super::encode::{Encoded, gauge, gauges};

pub(crate) struct LeaseTableMetrics {
    pub(crate) host: ShardHost,
    pub(crate) image: watch::Receiver<Arc<ClusterImage>>,
}

impl std::fmt::Debug for LeaseTableMetrics {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("LeaseTableMetrics")
    }
}

impl LeaseTableMetrics {
    fn tables(&self) -> Option<Tables> {
        let stream = self.image.borrow().catalog.stream(&StreamName::of_lease_tables())?.clone();
        stream.shards.iter().find_map(|shard| Some(self.host.replica_of(shard.group)?.tables()))
    }
}

impl Collector for LeaseTableMetrics {
    fn encode(&self, mut to: DescriptorEncoder<'_>) -> Encoded {
        let tables = self.tables().unwrap_or_default();
        let usage: Vec<TableUsage> = tables.usage().collect();
        let each = |value: fn(&TableUsage) -> usize| {
            usage.iter().map(move |table| ([("table", table.name.clone())], value(table) as i64))
        };
        gauges(
            &mut to,
            "items",
            "Items in a table, on the nodes that have a replica",
            None,
            each(|table| table.items),
        )?;
        let help = "Size of a table, on the nodes that have a replica";
        gauges(&mut to, "size", help, Some(&Unit::Bytes), each(|table| table.bytes))?;
        let largest = usage.iter().map(|table| table.bytes).max().unwrap_or(0);
        let used = (largest as f64 / TABLE_BYTES_MAX as f64).max(tables.bytes() as f64 / TOTAL_BYTES_MAX as f64);
        let help = "Fraction of the per-table or total size limit in use, whichever is higher; new items are rejected \
            at 0.83 and above";
        gauge(&mut to, "used_ratio", help, None, used)
    }
}
