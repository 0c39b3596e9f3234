//! Metrics about triggers. How far they are behind is among those of consumer groups.

use std::sync::Arc;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use thalweg_catalog::JobKind;
use thalweg_controller::ClusterImage;
use thalweg_triggers::{TriggerCounts, Triggered};
use tokio::sync::watch;

use super::encode::{Encoded, counters};

type Count = fn(&Triggered) -> u64;

/// What a node has done for triggers.
pub(crate) struct TriggerMetrics {
    pub(crate) counts: Arc<TriggerCounts>,
    pub(crate) image: watch::Receiver<Arc<ClusterImage>>,
}

impl std::fmt::Debug for TriggerMetrics {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("TriggerMetrics")
    }
}

impl Collector for TriggerMetrics {
    fn encode(&self, mut to: DescriptorEncoder<'_>) -> Encoded {
        let catalog = self.image.borrow().catalog.clone();
        let all = self.counts.all(|name| catalog.find_job(JobKind::Trigger, name).is_some());
        let counts: [(&str, &str, Count); 5] = [
            ("calls", "Webhook or function calls that this node has made", |done| done.calls),
            ("failed_calls", "Calls that failed completely or partially, or did not reach the receiver", |done| {
                done.failed_calls
            }),
            ("records", "Records that the receiver has accepted", |done| done.records),
            ("filtered_records", "Records that matched no filter", |done| done.filtered),
            ("dead_letters", "Records written as dead letters", |done| done.dead_letters),
        ];
        for (name, help, count) in counts {
            let values = all.iter().map(|(trigger, done)| ([("trigger", trigger.clone())], count(done)));
            counters(&mut to, name, help, values)?;
        }
        Ok(())
    }
}
