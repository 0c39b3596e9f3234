//! Assesses readers again and again, for the metrics of a node.
//!
//! Holds: one node reports each reader: the leader of its stream's first shard, or of the lease tables for a schedule.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::join;
use parking_lot::Mutex;
use thalweg_catalog::Stream;
use thalweg_proto::permit::CallerPermit;
use thalweg_proto::v1::ReaderHealth;
use thalweg_types::HashKey;

use crate::Health;
use crate::assess::{Observation, assess};
use crate::refused_commits::add_refusals;

const INTERVAL: Duration = Duration::from_secs(10);
/// Streams that are measured at the same time.
const STREAMS_AT_ONCE: usize = 8;

/// The health of the readers that this node reports.
#[derive(Debug, Default)]
pub struct HealthMonitor(Mutex<Arc<[ReaderHealth]>>);

impl HealthMonitor {
    /// Keeps it up to date for as long as it runs.
    pub async fn watch(self: Arc<Self>, health: Arc<Health>) {
        loop {
            tokio::time::sleep(INTERVAL).await;
            let seen = reported(&health).await;
            let now = health.node.clock.now();
            *self.0.lock() = seen.into_iter().map(|seen| assess(seen, now)).collect();
        }
    }

    /// What was assessed last.
    pub fn readers(&self) -> Arc<[ReaderHealth]> {
        self.0.lock().clone()
    }
}

async fn reported(health: &Health) -> Vec<Observation> {
    let catalog = health.node.catalog.borrow().clone();
    health.error_outputs.prune(&catalog);
    let reports = |stream: &&Arc<Stream>| {
        stream.serves() && stream.shard_for(HashKey::MIN).is_some_and(|shard| health.shards.leads(stream.id, shard.id))
    };
    let streams: Vec<&Arc<Stream>> = catalog.streams().filter(reports).collect();
    let owned: Vec<Arc<Stream>> = streams.iter().copied().cloned().collect();
    let catalog = &catalog;
    let survey = &health.survey(Duration::ZERO);
    let observe = |stream: Arc<Stream>| async move {
        match stream.name.is_internal() {
            true => health.schedules(catalog).await.unwrap_or_default(),
            false => {
                health.observe(catalog, &stream, &|_, _| true, &CallerPermit::everything(), survey.clone(), 0).await
            }
        }
    };
    let observing = futures::stream::iter(owned).map(observe).buffered(STREAMS_AT_ONCE).concat();
    let (mut seen, refused) = join(observing, health.refused_commits(catalog, &streams)).await;
    // A controller without a leader has an alert of its own.
    add_refusals(&mut seen, refused.unwrap_or_default());
    seen
}
