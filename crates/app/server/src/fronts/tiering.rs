//! Tiering: its service, its tasks, and the reads of tiered records.

use thalweg_controller::Topic;
use thalweg_proto::v1::tiering_service_server::TieringServiceServer;
use thalweg_tiering::{Parts, Tiering};

use super::{Front, FrontParts};
use crate::metrics::tiering::TieringMetrics;

pub(super) fn front(parts: &FrontParts<'_>) -> Front {
    let (core, report) = (parts.core, parts.sizes.tiering.clone());
    let problems = core.controller().problems();
    let tiering = Tiering::new(Parts {
        host: core.host().clone(),
        node: parts.node.clone(),
        stores: parts.stores.clone(),
        report: report.clone(),
    });
    Front::default()
        .service(TieringServiceServer::from_arc(tiering.clone()))
        .metrics(Some("tiering"), TieringMetrics { report: report.clone(), node: parts.node.clone() })
        .task(tiering.run())
        .task(async move { report.follow_problems(|texts| problems.set(Topic::Tiering, texts)).await })
}
