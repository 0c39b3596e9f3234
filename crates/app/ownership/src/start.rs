//! The check that a node makes before it runs its first job.
//!
//! Without it, a copy or a site that was replaced would call webhooks during its first seconds, before the controller's
//! leader has looked at the locations.
//!
//! Holds: storage that fails delays the jobs by [`PATIENCE`] at most. It must not stop jobs that do not need it.

use std::time::Duration;

use futures::future::join_all;
use thalweg_catalog::{Catalog, FeatureLevel, JobTerms, OwnedLocation};
use tokio::time::timeout;
use tracing::warn;

use crate::place::Place;
use crate::{Owner, OwnershipError};

/// How long the check may take, once the node has a catalog.
const PATIENCE: Duration = Duration::from_secs(5);

impl Owner {
    /// Returns when the node knows whether its jobs are held, or cannot find that out.
    pub async fn check_at_start(&self) {
        let (mut catalog, mut terms) = (self.node.catalog.clone(), self.node.job_terms.clone());
        if catalog.wait_for(|catalog| catalog.cluster().is_some()).await.is_err() {
            return;
        }
        let heard = async { terms.wait_for(|terms| has_heard_majority(&self.catalog(), terms)).await.map(drop) };
        let looks = OwnedLocation::ALL.map(async |location| {
            if let Err(error) = self.inspect_in_time(location).await {
                warn!(
                    %error, location = location.name(),
                    "cannot check which cluster owns a storage location; starting the jobs anyway"
                );
            }
        });
        let _ = tokio::join!(timeout(PATIENCE, heard), join_all(looks));
    }

    async fn inspect_in_time(&self, location: OwnedLocation) -> Result<(), OwnershipError> {
        let Some(place) = Place::open(&self.catalog(), location, &self.stores)? else { return Ok(()) };
        crate::takeover::in_time(PATIENCE, self.inspect(&place)).await.map(drop)
    }
}

/// If only some nodes of a copy have new addresses, only some notice the move. Every majority contains one of them, and its
/// hold arrives together with its settings. Nodes below level 4 report no settings, so waiting for them is futile.
fn has_heard_majority(catalog: &Catalog, terms: &JobTerms) -> bool {
    let voters = catalog.controller_voters();
    let may_not_report = terms.is_upgrading && catalog.feature_level() < FeatureLevel::MANAGED_JOBS;
    may_not_report || voters.iter().filter(|voter| terms.outgoing.contains_key(voter)).count() * 2 > voters.len()
}

#[cfg(test)]
mod tests {
    use thalweg_catalog::Command;

    use super::*;

    #[test]
    fn an_upgrade_skips_the_wait_for_a_majority_only_if_older_nodes_cannot_report() {
        let (mut catalog, terms) = (Catalog::new(), JobTerms { is_upgrading: true, ..JobTerms::default() });
        assert!(has_heard_majority(&catalog, &terms));
        catalog.apply(&Command::RaiseFeatureLevel { to: FeatureLevel::OWNERSHIP }).unwrap();
        assert!(!has_heard_majority(&catalog, &terms));
    }
}
