//! The upkeep of access keys: reporting their last use to the catalog, and the metric about their expiry.

use std::sync::Arc;
use std::time::Duration;

use thalweg_access::Access;
use thalweg_catalog::{CatalogOperation, FeatureLevel, KeyChange};
use thalweg_node_handles::NodeHandles;

use super::{Front, FrontParts};
use crate::metrics::access_keys::KeyMetrics;

/// The least time between two reports of a node.
const REPORT_INTERVAL: Duration = Duration::from_secs(2);
/// How long a shutdown waits for the last report.
const LAST_REPORT_TIMEOUT: Duration = Duration::from_millis(500);

pub(super) fn front(parts: &FrontParts<'_>) -> Front {
    let Some(http) = parts.http else { return Front::default() };
    let reporter = UseReporter { access: http.access.clone(), node: parts.node.clone() };
    Front::default().metrics(None, KeyMetrics { node: parts.node.clone() }).task(reporter.clone().run()).drain(
        move || async move {
            let _ = tokio::time::timeout(LAST_REPORT_TIMEOUT, reporter.report()).await;
        },
    )
}

#[derive(Clone)]
struct UseReporter {
    access: Arc<Access>,
    node: NodeHandles,
}

impl UseReporter {
    async fn run(self) {
        loop {
            tokio::time::sleep(REPORT_INTERVAL).await;
            self.report().await;
        }
    }

    /// Uses that cannot be reported now are kept for the next attempt.
    async fn report(&self) {
        let uses = self.access.unreported_uses();
        if uses.is_empty() || self.access.catalog().feature_level() < FeatureLevel::OWNERSHIP {
            return;
        }
        let change = Box::new(KeyChange::NoteUses { uses: uses.clone() });
        match (self.node.change)(CatalogOperation::ChangeKeys { change }).await {
            Ok(_) => self.access.mark_uses_reported(&uses),
            Err(error) => tracing::debug!(%error, "cannot record the last use of access keys yet"),
        }
    }
}
