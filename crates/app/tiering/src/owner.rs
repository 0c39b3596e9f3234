//! The controller's leader renews the cluster's claim to the objects. Records are tiered only up to the last renewal.

use thalweg_catalog::OwnedLocation;
use thalweg_ownership::{Owner, OwnershipError};

use crate::Tiering;
use crate::report::Topic;

pub(crate) async fn run(tiering: &Tiering) {
    let report = |outcome: Option<Result<(), OwnershipError>>| {
        // Verifying ends by itself, within the time for which records may wait anyway.
        let error = outcome.and_then(Result::err).filter(|error| !matches!(error, OwnershipError::Verifying));
        let problem = error.map(|error| format!("tiering and the deletion of tiered objects are suspended: {error}"));
        tiering.report.set_problem(Topic::Claim, problem);
    };
    tiering.owner().keep(OwnedLocation::Tiering, report).await;
}

impl Tiering {
    pub(crate) fn owner(&self) -> Owner {
        Owner { node: self.node.clone(), stores: self.storages.open.clone() }
    }

    /// A number that no other process draws.
    pub(crate) fn draw_token(&self) -> u64 {
        self.owner().draw_token()
    }
}
