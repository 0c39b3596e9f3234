//! Metrics of compaction.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::registry::Unit;
use thalweg_compaction::Report;

use super::encode::{Encoded, counter, gauge};

/// Reads the report at every scrape.
#[derive(Debug)]
pub(crate) struct CompactionMetrics(pub(crate) Arc<Report>);

impl Collector for CompactionMetrics {
    fn encode(&self, mut to: DescriptorEncoder<'_>) -> Encoded {
        let value = |figure: &AtomicU64| figure.load(Ordering::Relaxed);
        let help = "Compaction rounds that this node has completed";
        counter(&mut to, "rounds", help, None, value(&self.0.rounds))?;
        let help = "Failed attempts to compact a shard or to delete the closed shards that it replaces";
        counter(&mut to, "failures", help, None, value(&self.0.failures))?;
        let help = "Records that compaction has removed on this node";
        counter(&mut to, "removed_records", help, None, value(&self.0.removed_records))?;
        let help = "Size of the compacted batches that this node has appended as a leader";
        counter(&mut to, "written", help, Some(&Unit::Bytes), value(&self.0.written_bytes))?;
        let help = "Shards led by this node whose compaction is waiting or running";
        gauge(&mut to, "due_shards", help, None, value(&self.0.due_shards) as i64)?;
        let help = "How long the oldest unfinished compaction on this node has been due";
        gauge(&mut to, "overdue", help, Some(&Unit::Seconds), value(&self.0.overdue_seconds) as i64)?;
        let help = "Shards led by this node whose compaction keeps failing";
        gauge(&mut to, "failing_shards", help, None, value(&self.0.failing_shards) as i64)
    }
}
