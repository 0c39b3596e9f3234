//! Scheduled backups, and the standby that this cluster may be: their service, their work and their metrics.

use std::sync::Arc;

use thalweg_controller::Topic;
use thalweg_memory::Purpose;
use thalweg_proto::v1::standby_service_server::StandbyServiceServer;
use thalweg_standby::Site;

use super::{Front, FrontParts};
use crate::metrics::standby::StandbyMetrics;

pub(super) fn front(parts: &FrontParts<'_>) -> Front {
    let (id, host) = (parts.core.id(), parts.core.host().clone());
    let site = Site {
        node: parts.node.clone(),
        stores: parts.stores.clone(),
        memory: host.memory().share(Purpose::Backups).clone(),
        reaches: Arc::new(move |node| node == id || host.reaches(node)),
    };
    let problems = parts.core.controller().problems();
    Front::default()
        .service(StandbyServiceServer::new(site.clone()))
        .metrics(None, StandbyMetrics { catalog: parts.node.catalog.clone(), clock: parts.node.clock.clone() })
        .task(site.clone().make_backups())
        .task(site.clone().follow_backups())
        .task(site.clone().watch_source())
        .task(site.report(move |texts| problems.set(Topic::SecondSite, texts)))
}
