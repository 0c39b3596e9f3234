//! Metrics about queues. The age of their oldest record that is not done is among those of consumer groups.

use std::sync::Arc;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use thalweg_catalog::{Catalog, JobKind};
use thalweg_controller::ClusterImage;
use thalweg_queues::{QueueCounts, Served};
use thalweg_shard::LeaderCheck;
use thalweg_shard::queue::QueueTally;
use tokio::sync::watch;

use super::encode::{Encoded, counters, gauges};

/// A metric: its name, its help, and how it is read from a `T`.
type Metric<T> = (&'static str, &'static str, fn(&T) -> u64);

const SERVED: [Metric<Served>; 5] = [
    ("received_records", "Records that this node has delivered to workers", |served| served.received),
    ("acknowledged_records", "Records that workers have acknowledged through this node", |served| served.acknowledged),
    ("rejected_records", "Records that workers failed to process", |served| served.rejected),
    ("restored_dead_letters", "Dead letters that were made visible again", |served| served.restored),
    ("empty_receives", "Receive calls that returned no records", |served| served.empty_receives),
];

const TALLIED: [Metric<QueueTally>; 4] = [
    ("visible_records", "Records waiting for a worker, in the shards that this node leads", |tally| tally.visible),
    (
        "in_flight_records",
        "Records being processed or waiting for a retry, in the shards that this node leads",
        |tally| tally.in_flight,
    ),
    ("dead_letters", "Dead letters in the shards that this node leads", |tally| {
        tally.visible_dead_letters + tally.in_flight_dead_letters
    }),
    (
        "full_shards",
        "Shards led by this node that deliver no new records, because too many are unacknowledged",
        |tally| tally.is_full.into(),
    ),
];

/// What a node has done for queues, and what they hold in the shards that it leads.
pub(crate) struct QueueMetrics {
    pub(crate) counts: Arc<QueueCounts>,
    pub(crate) image: watch::Receiver<Arc<ClusterImage>>,
    pub(crate) leaders: LeaderCheck,
}

impl std::fmt::Debug for QueueMetrics {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("QueueMetrics")
    }
}

impl QueueMetrics {
    /// For each queue, its name and its counts in the shards that this node leads.
    fn tallies(&self, catalog: &Catalog) -> Vec<(String, Vec<QueueTally>)> {
        let queues = catalog.jobs().filter(|(_, group, _)| group.is_queue());
        let tallies = queues.map(|(stream, group, _)| {
            let open_shards = stream.open_shards().count() as u32;
            let led = stream.visible_shards().filter_map(|shard| self.leaders.leader(stream.id, shard.id).ok());
            let tallies = led.filter_map(|replica| replica.queue_tally(group, open_shards));
            (group.job_name().unwrap_or_default().to_owned(), tallies.collect())
        });
        tallies.collect()
    }
}

impl Collector for QueueMetrics {
    fn encode(&self, mut to: DescriptorEncoder<'_>) -> Encoded {
        let catalog = self.image.borrow().catalog.clone();
        let tallies = self.tallies(&catalog);
        // A queue has its counters before its first call, so that rates include that call.
        tallies.iter().for_each(|(queue, _)| self.counts.count(queue, |_| {}));
        let all = self.counts.all(|name| catalog.find_job(JobKind::Queue, name).is_some());
        for (name, help, count) in SERVED {
            counters(
                &mut to,
                name,
                help,
                all.iter().map(|(queue, served)| ([("queue", queue.clone())], count(served))),
            )?;
        }
        for (name, help, count) in TALLIED {
            let sum = |tallies: &[QueueTally]| tallies.iter().map(count).sum::<u64>() as i64;
            gauges(
                &mut to,
                name,
                help,
                None,
                tallies.iter().map(|(queue, tallies)| ([("queue", queue.clone())], sum(tallies))),
            )?;
        }
        Ok(())
    }
}
