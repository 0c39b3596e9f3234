//! The metric about the ownership of the cluster. It follows from the catalog, so every node reports it.

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use thalweg_node_handles::NodeHandles;
use thalweg_proto::v1::OwnershipState;

use super::encode::{Encoded, gauge};

pub(crate) struct OwnershipMetrics {
    pub(crate) node: NodeHandles,
}

impl std::fmt::Debug for OwnershipMetrics {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("OwnershipMetrics")
    }
}

impl Collector for OwnershipMetrics {
    fn encode(&self, mut to: DescriptorEncoder<'_>) -> Encoded {
        let (catalog, terms) = (self.node.catalog.borrow().clone(), self.node.job_terms.borrow().clone());
        let state = thalweg_ownership::describe(&catalog, &terms).state();
        let is_disputed = matches!(state, OwnershipState::Contested | OwnershipState::Displaced);
        let help =
            "1 while another cluster owns, or also claims, this cluster's jobs or its backup or tiering location";
        gauge(&mut to, "ownership_disputed", help, None, i64::from(is_disputed))
    }
}
