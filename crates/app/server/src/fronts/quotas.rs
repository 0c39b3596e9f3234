//! Quotas: their service, the reports between nodes, and their metrics.

use thalweg_proto::v1::quota_service_server::QuotaServiceServer;

use super::{Front, FrontParts};
use crate::metrics::quotas::QuotaMetrics;
use crate::quotas::Quotas;

pub(super) fn front(parts: &FrontParts<'_>) -> Front {
    let Some(http) = parts.http else { return Front::default() };
    let quotas = Quotas {
        node: parts.node.clone(),
        access: http.access.clone(),
        host: parts.core.host().clone(),
        image: parts.core.image(),
    };
    Front::default()
        .service(QuotaServiceServer::new(quotas.clone()))
        .metrics(Some("quota"), QuotaMetrics(quotas.clone()))
        .task(quotas.report_traffic())
}
