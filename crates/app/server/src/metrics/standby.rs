//! Metrics about scheduled backups and the standby. They follow from the catalog, so they go on rising without a leader.

use std::sync::Arc;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::registry::Unit;
use thalweg_catalog::Catalog;
use thalweg_types::{Clock, UnixMillis};
use tokio::sync::watch;

use super::encode::{Encoded, gauge};

pub(crate) struct StandbyMetrics {
    pub(crate) catalog: watch::Receiver<Arc<Catalog>>,
    pub(crate) clock: Arc<dyn Clock>,
}

impl std::fmt::Debug for StandbyMetrics {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("StandbyMetrics")
    }
}

impl Collector for StandbyMetrics {
    fn encode(&self, mut to: DescriptorEncoder<'_>) -> Encoded {
        let (catalog, now) = (self.catalog.borrow().clone(), self.clock.now());
        let since = |time: UnixMillis| (now.0.saturating_sub(time.0) / 1000) as i64;
        let mut seconds = |name, help, value: Option<i64>| {
            value.map_or(Ok(()), |value| gauge(&mut to, name, help, Some(&Unit::Seconds), value))
        };
        let help = "Time since the last scheduled backup began, or since the oldest copy of a stream that it could not \
            update. Reported by every node of a cluster with a backup schedule";
        seconds("backup_age", help, catalog.backed_up_until().map(since))?;
        let every = catalog.backup_schedule().map(|schedule| schedule.settings.every_secs.into());
        seconds("backup_interval", "Interval between scheduled backups", every)?;
        let help = "How far the standby is behind its source; records written in this time would be lost if the source \
            failed. Reported by every node of a standby until it is promoted";
        seconds("standby_behind", help, catalog.closed_standby().map(|standby| since(standby.loaded_until())))
    }
}
