//! The ownership of the cluster: its service, its problems and its metric.

use thalweg_controller::Topic;
use thalweg_proto::v1::ownership_service_server::OwnershipServiceServer;

use super::{Front, FrontParts};
use crate::metrics::ownership::OwnershipMetrics;

pub(super) fn front(parts: &FrontParts<'_>) -> Front {
    let problems = parts.core.controller().problems();
    Front::default()
        .service(OwnershipServiceServer::new(parts.owner()))
        .metrics(None, OwnershipMetrics { node: parts.node.clone() })
        .task(parts.owner().report(move |texts| problems.set(Topic::Ownership, texts)))
}
