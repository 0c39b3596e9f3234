//! Metrics about deliveries. How far they are behind is among those of consumer groups.

use std::sync::Arc;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use thalweg_catalog::JobKind;
use thalweg_controller::ClusterImage;
use thalweg_delivery::{Delivered, DeliveryCounts};
use tokio::sync::watch;

use super::encode::{Encoded, counters};

type Count = fn(&Delivered) -> u64;

/// What a node has delivered.
pub(crate) struct DeliveryMetrics {
    pub(crate) counts: Arc<DeliveryCounts>,
    pub(crate) image: watch::Receiver<Arc<ClusterImage>>,
}

impl std::fmt::Debug for DeliveryMetrics {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("DeliveryMetrics")
    }
}

impl Collector for DeliveryMetrics {
    fn encode(&self, mut to: DescriptorEncoder<'_>) -> Encoded {
        let catalog = self.image.borrow().catalog.clone();
        let all = self.counts.all(|name| catalog.find_job(JobKind::Deliver, name).is_some());
        let counts: [(&str, &str, Count); 5] = [
            ("records", "Records that this node has delivered", |delivered| delivered.records),
            ("bytes", "Bytes of records that this node has delivered, before compression", |delivered| delivered.bytes),
            ("refused_records", "Records written to the error output", |delivered| delivered.refused),
            ("unmapped_records", "Delivered records with fields that could not be mapped to a column", |delivered| {
                delivered.unmapped
            }),
            ("failures", "Failed attempts after which the delivery backed off", |delivered| delivered.failures),
        ];
        for (name, help, count) in counts {
            let values = all.iter().map(|(delivery, delivered)| ([("delivery", delivery.clone())], count(delivered)));
            counters(&mut to, name, help, values)?;
        }
        Ok(())
    }
}
