//! Reads the time of a delivery's last refusal from its error output, for the health of deliveries that have lost counts.

use std::sync::Arc;

use thalweg_catalog::{Catalog, ConsumerGroup};
use thalweg_types::UnixMillis;
use tokio::sync::{Mutex, watch};

use crate::definition::Parsed;
use crate::error::TargetError;
use crate::outside::Outside;
use crate::retry::listing;
use crate::retry::owners::Owners;
use crate::target::Target;

/// Searches the error outputs of all deliveries.
pub struct Refusals {
    catalog: watch::Receiver<Arc<Catalog>>,
    outside: Outside,
    turn: Mutex<()>,
}

impl Refusals {
    /// Uses the connections in the catalog.
    pub fn new(catalog: watch::Receiver<Arc<Catalog>>, outside: Outside) -> Refusals {
        Refusals { catalog, outside, turn: Mutex::default() }
    }

    /// When the group's delivery or a predecessor wrote the newest object that is still in the error output.
    pub async fn last(&self, group: &ConsumerGroup) -> Result<Option<UnixMillis>, String> {
        self.search(group).await.map_err(|error| {
            tracing::warn!(delivery = group.job_name(), %error, "cannot check the error output for refused records");
            error.to_string()
        })
    }

    async fn search(&self, group: &ConsumerGroup) -> Result<Option<UnixMillis>, TargetError> {
        let (Some(name), Some(job)) = (group.job_name(), &group.job) else { return Ok(None) };
        let catalog = self.catalog.borrow().clone();
        let parsed = Parsed::of_job(job, name, catalog.feature_level())?;
        let target = Target::of(&parsed, &*catalog, &self.outside, None)?;
        let (Some(errors), Some(output)) = (&target.errors, &parsed.errors) else { return Ok(None) };
        let owners = Owners::of(group, &parsed.definition, &target, &catalog).await?;
        listing::last_written(&**errors, output.template(), &owners, &self.turn).await
    }
}
