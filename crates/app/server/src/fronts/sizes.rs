//! The sizes of streams: their service, their limits and their metrics.

use thalweg_proto::v1::size_service_server::SizeServiceServer;
use tokio::sync::watch;

use super::{Front, FrontParts};
use crate::metrics::sizes::SizeMetrics;

pub(super) fn front(parts: &FrontParts<'_>) -> Front {
    let sizes = &parts.sizes;
    let (results, limited) = watch::channel(Vec::new());
    Front::default()
        .service(SizeServiceServer::new(sizes.clone()))
        .metrics(Some("stream"), SizeMetrics { sizes: sizes.clone(), limited: limited.clone() })
        .task(sizes.clone().grant_room(results))
        .task(sizes.clone().drop_and_report(limited, parts.core.controller().problems()))
}
