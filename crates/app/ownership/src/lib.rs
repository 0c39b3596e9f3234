//! Ownership: of a cluster and its copies, only one may run jobs and write to the backup and tiering locations.
//!
//! ```text
//!   the nodes start at other addresses ────────────────► held: no jobs, no writes ── confirm-move ──► verifying
//!   verifying: no other cluster renews the token ──────► owner
//!   a location has a token that this cluster never drew ► displaced: no writes there
//!   a standby has left the mark of a takeover ─────────► displaced: no jobs
//!   any state ── take-over ────────────────────────────► owner
//! ```
//! The owner renews a token at each location. `token` has the rule that compares tokens, and `place` the files in the
//! storage. `keeper` looks, renews and objects, `start` checks before a node runs its first job, and `takeover` carries out
//! the operator's decision. `state` derives what operators see, and `service` serves it.
//!
//! Holds: without an operator's takeover, no cluster writes to a location whose token another running cluster renews.
//! `docs/operating/ownership.md` describes the states for operators.

mod keeper;
mod place;
mod service;
mod start;
mod state;
mod takeover;
mod token;

use std::sync::Arc;

use thalweg_backup::{OpenStore, StoreError};
use thalweg_catalog::{Catalog, CatalogOperation, FeatureLevel, JobTerms, OwnedLocation, OwnershipChange};
use thalweg_node_handles::NodeHandles;
use thalweg_proto::errors::WireError;

pub use place::{OWNER, RIVALS, has_recent_objection, tiering_tokens};
pub use state::{Permission, describe, permission, suspension};
pub use token::{Verdict, judge};

/// The ownership of the cluster, as one node keeps it. Cheap to clone.
#[derive(Clone)]
pub struct Owner {
    /// The client, catalog and clock of the node.
    pub node: NodeHandles,
    /// Opens storage.
    pub stores: OpenStore,
}

/// Why the cluster may not write to a location at the moment.
#[derive(Debug, thiserror::Error)]
pub enum OwnershipError {
    /// The storage refuses or does not answer.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The catalog cannot be read or changed.
    #[error("{}", .0.message)]
    Catalog(#[from] WireError),
    /// The storage does not list the token that it has just acknowledged as the newest one.
    #[error("the storage at {0} acknowledged the cluster's ownership token, but does not list it as the newest one")]
    NotStored(String),
    /// The cluster has moved, and an operator has not confirmed that.
    #[error(
        "this cluster may be a copy of another one; if it was moved and the original is gone, run `thalweg admin \
         confirm-move`"
    )]
    Held,
    /// The cluster has moved, and waits to see whether the original renews the token.
    #[error("the cluster has moved, and is verifying that the original no longer uses the location")]
    Verifying,
    /// Another cluster has the newest token.
    #[error("{}", state::displaced(*.0))]
    Displaced(OwnedLocation),
    /// The tiering location has no token, although the cluster has written objects.
    #[error(
        "{0} lacks the objects of this cluster: correct the connection, or change the address with `thalweg tiering \
         change`. If the objects are permanently lost, run `thalweg tiering claim`"
    )]
    Lost(String),
}

impl Owner {
    fn catalog(&self) -> Arc<Catalog> {
        self.node.catalog.borrow().clone()
    }

    fn terms(&self) -> JobTerms {
        self.node.job_terms.borrow().clone()
    }

    /// Changes the ownership in the catalog.
    pub async fn change(&self, change: OwnershipChange) -> Result<(), WireError> {
        (self.node.change)(CatalogOperation::ChangeOwnership { change }).await.map(drop)
    }

    /// A number that no other process draws.
    pub fn draw_token(&self) -> u64 {
        self.node.seed ^ self.node.clock.now().0
    }
}

/// Whether the catalog can store the ownership. During an upgrade, only tiering has a token, and no dispute holds jobs.
pub fn is_recorded(catalog: &Catalog) -> bool {
    catalog.feature_level() >= FeatureLevel::OWNERSHIP
}
