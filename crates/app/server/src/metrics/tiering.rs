//! Metrics of tiering.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::registry::Unit;
use thalweg_node_handles::NodeHandles;
use thalweg_tiering::Report;

use super::encode::{Encoded, counter, counters, gauge, gauges};

/// Reads the report at every scrape.
pub(crate) struct TieringMetrics {
    pub(crate) report: Arc<Report>,
    pub(crate) node: NodeHandles,
}

impl fmt::Debug for TieringMetrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("metrics of tiering")
    }
}

impl Collector for TieringMetrics {
    fn encode(&self, mut to: DescriptorEncoder<'_>) -> Encoded {
        let (to, counts) = (&mut to, &self.report.counts);
        let (catalog, now) = (self.node.catalog.borrow().clone(), self.node.clock.now());
        let help = "How long records have been waiting to be tiered, in the slowest shard of the stream on this node";
        let values = catalog.streams().filter(|stream| stream.settings.keep_local_secs.is_some()).map(|stream| {
            let behind = stream.shards.iter().map(|shard| self.report.behind((stream.id, shard.id), now)).max();
            ([("stream", stream.name.to_string())], behind.unwrap_or_default().as_secs() as i64)
        });
        gauges(to, "behind", help, Some(&Unit::Seconds), values)?;
        let help = "1 while this node knows of a tiered object that is missing or damaged";
        gauge(to, "damaged", help, None, i64::from(self.report.has_damage()))?;
        let help = "1 while this node leads the controller and cannot delete expired objects";
        gauge(to, "deletions_stopped", help, None, i64::from(self.report.are_deletions_stopped()))?;
        let count = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let bytes = Some(&Unit::Bytes);
        counter(
            to,
            "written",
            "Size of the tiered objects that this node has written",
            bytes,
            count(&counts.written_bytes),
        )?;
        counter(
            to,
            "read",
            "Bytes that this node has fetched for readers of tiered records",
            bytes,
            count(&counts.read_bytes),
        )?;
        counter(
            to,
            "deleted_objects",
            "Expired objects that this node has deleted",
            None,
            count(&counts.deleted_objects),
        )?;
        let errors = [("write", &counts.write_errors), ("read", &counts.read_errors)];
        let errors = errors.map(|(operation, errors)| ([("operation", operation)], count(errors)));
        counters(to, "errors", "Failed attempts to tier records or to fetch them", errors)
    }
}
