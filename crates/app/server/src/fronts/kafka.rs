//! The Kafka front, and what it needs of the shards.

use std::sync::Arc;

use thalweg_controller::ClusterImage;
use thalweg_kafka::{ClusterView, Kafka, KafkaParts};
use thalweg_node_handles::NodeHandles;
use thalweg_shard::partition_service;
use thalweg_types::{GroupId, NodeId};

use super::{Calling, Front, FrontParts, HttpParts};
use crate::core::Core;
use crate::metrics::calls::CallMetrics;
use crate::ports::grpc::ImageDirectory;

/// A node whose front is switched off still leads shards of topics.
pub(super) fn front(parts: &FrontParts<'_>) -> Front {
    let directory = Arc::new(ImageDirectory { image: parts.core.image() });
    let front = Front::default().service(partition_service(parts.core.host().clone(), directory));
    match &parts.kafka {
        Some(kafka) => front.metrics(None, CallMetrics::of_kafka(kafka.calls())).task(kafka.clone().coordinate()),
        None => front,
    }
}

/// `None` if the node has no public port, or the front is switched off.
pub(super) fn kafka(
    core: &Core,
    calling: &Calling,
    http: Option<HttpParts<'_>>,
    node: NodeHandles,
) -> Option<Arc<Kafka>> {
    let HttpParts { access, .. } = http.filter(|http| http.config.kafka)?;
    let (image, own) = (core.image(), (core.id(), calling.address.clone()));
    Some(Kafka::new(KafkaParts {
        node,
        access: access.clone(),
        memory: core.host().memory().clone(),
        cluster: Arc::new(move || Arc::new(View { image: image.borrow().clone(), own: own.clone() })),
    }))
}

struct View {
    image: Arc<ClusterImage>,
    own: (NodeId, String),
}

impl ClusterView for View {
    fn nodes(&self) -> Vec<(NodeId, String)> {
        let others = self.image.connected.iter().filter(|node| **node != self.own.0);
        let others = others.filter_map(|node| Some((*node, self.image.public_address(*node)?.to_owned())));
        let mut nodes = Vec::from_iter(others.chain([self.own.clone()]));
        nodes.sort_unstable();
        nodes
    }

    fn leader(&self, group: GroupId) -> Option<NodeId> {
        self.image.leader(group)
    }

    fn controller(&self) -> Option<NodeId> {
        self.image.controller_leader
    }
}
