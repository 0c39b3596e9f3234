//! Scheduled backups, and the standby that this cluster may be: their service, their work and their metrics.

use std::sync::Arc;

use thalweg_memory::Purpose;
use thalweg_proto::v1::standby_service_server::StandbyServiceServer;
use thalweg_standby::Site;
use tokio::sync::watch;

use super::{Front, FrontParts};
use crate::metrics::standby::StandbyMetrics;

pub(super) fn front(parts: &FrontParts<'_>) -> Front {
    let (id, host) = (parts.core.id(), parts.core.host().clone());
    let (leading, leads) = watch::channel(false);
    let mut image = parts.core.image();
    let watch_leader = async move {
        loop {
            let leads_now = image.borrow_and_update().controller_leader == Some(id);
            leading.send_if_modified(|leads| std::mem::replace(leads, leads_now) != leads_now);
            if image.changed().await.is_err() {
                return;
            }
        }
    };
    let site = Site {
        node: parts.node.clone(),
        stores: parts.stores.clone(),
        memory: host.memory().share(Purpose::Backups).clone(),
        leads,
        reaches: Arc::new(move |node| node == id || host.reaches(node)),
    };
    let problems = parts.core.controller().problems();
    Front::default()
        .service(StandbyServiceServer::new(site.clone()))
        .metrics(None, StandbyMetrics { catalog: parts.node.catalog.clone(), clock: parts.node.clock.clone() })
        .task(watch_leader)
        .task(site.clone().make_backups())
        .task(site.clone().follow_backups())
        .task(site.report(move |texts| problems.set("second site", texts)))
}
