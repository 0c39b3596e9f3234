//! Metrics of the agreement of replicas.

use std::fmt;
use std::sync::Arc;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;

use super::encode::{Encoded, gauge};
use crate::agreement::Agreement;

/// Reads the counts of the last report at every scrape.
pub(crate) struct AgreementMetrics(pub(crate) Arc<Agreement>);

impl fmt::Debug for AgreementMetrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("AgreementMetrics")
    }
}

impl Collector for AgreementMetrics {
    fn encode(&self, mut to: DescriptorEncoder<'_>) -> Encoded {
        let counts = self.0.counts();
        let help = "Shards with a replica on this node whose replicas disagree";
        gauge(&mut to, "disputed_shards", help, None, counts.disputed_shards as i64)?;
        let help = "1 on the controller's leader while the replicas of the catalog disagree";
        gauge(&mut to, "catalog_disputed", help, None, i64::from(counts.is_catalog_disputed))?;
        let help = "Replicas on this node that hide records until they are repaired";
        gauge(&mut to, "hiding_replicas", help, None, counts.hiding_replicas as i64)?;
        let help = "Shards led by this node whose repair keeps failing";
        gauge(&mut to, "failing_repairs", help, None, counts.failing_repairs as i64)?;
        let help = "Restored batches of this node's replicas that have yet to be appended at new positions";
        gauge(&mut to, "pending_copies", help, None, counts.pending_copies as i64)?;
        let help = "Shards with a replica on this node whose repaired gap has not been acknowledged";
        gauge(&mut to, "unacknowledged_gaps", help, None, counts.unacknowledged_gaps as i64)
    }
}
