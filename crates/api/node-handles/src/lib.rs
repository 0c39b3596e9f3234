//! What a service uses of the node that runs it.
//!
//! The server makes one [`NodeHandles`] and gives a clone to plain records, consumer groups, jobs, queues and functions.
//! So these crates need neither the controller nor each other to reach their node.

pub mod compression;
mod leading;
mod lookup;
mod zone;

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use thalweg_catalog::{AccountPatch, Applied, Catalog, CatalogOperation, FeatureLevel, JobTerms, Shard};
use thalweg_client::Client;
use thalweg_client::internal::CallsEnd;
use thalweg_proto::errors::WireError;
use thalweg_types::{Clock, UnixMillis};
use tokio::sync::watch;

pub use lookup::{Lookup, find_stream};
pub use zone::{CallerZone, CrossZoneBytes, Traffic};

/// How long a change that another node has confirmed may take to arrive in this node's catalog.
pub const CATALOG_DELAY_MAX: Duration = Duration::from_secs(1);
/// How long a new cluster may take to raise its feature level.
const UPGRADE_TIMEOUT: Duration = Duration::from_secs(3);

/// Carries out a change of the catalog, and resolves when this node's catalog contains it.
pub type ChangeCatalog = Arc<dyn Fn(CatalogOperation) -> BoxFuture<'static, Result<Applied, WireError>> + Send + Sync>;

/// The handles of one node. Cheap to clone.
#[derive(Clone)]
pub struct NodeHandles {
    /// Calls the leaders of shards with the credentials of this node.
    pub client: Client,
    /// The catalog of this node.
    pub catalog: watch::Receiver<Arc<Catalog>>,
    /// Whether jobs are held, and what the settings of the nodes allow them.
    pub job_terms: watch::Receiver<JobTerms>,
    /// Whether this node leads the controller, as far as it knows.
    pub leads_controller: watch::Receiver<bool>,
    /// Changes the catalog.
    pub change: ChangeCatalog,
    /// The clock of this node.
    pub clock: Arc<dyn Clock>,
    /// A time that has certainly been reached, even if `clock` has jumped ahead or was wrong from the start.
    pub time_lower_bound: Arc<dyn Fn() -> UnixMillis + Send + Sync>,
    /// Why the node ends its calls, once it does. Clients continue at another node.
    pub calls_end: watch::Receiver<Option<CallsEnd>>,
    /// Whether the node has lost contact with its cluster. It ends its calls only from time to time then.
    pub is_cut_off: Arc<dyn Fn() -> bool + Send + Sync>,
    /// Finds what a call names.
    pub lookup: Lookup,
    /// Whether the controller has reported that a shard has no leader or no quorum.
    pub is_unavailable: Arc<dyn Fn(&Shard) -> bool + Send + Sync>,
    /// Distinguishes the calls of this node from those of others.
    pub seed: u64,
    /// Counts the traffic with other zones.
    pub cross_zone: Arc<CrossZoneBytes>,
}

impl NodeHandles {
    /// Whether all nodes have this feature level. It waits for that only in a new cluster.
    pub async fn has_level(&self, level: FeatureLevel) -> bool {
        let patience = if self.job_terms.borrow().is_upgrading { Duration::ZERO } else { UPGRADE_TIMEOUT };
        let mut catalog = self.catalog.clone();
        let _ = tokio::time::timeout(patience, catalog.wait_for(|catalog| catalog.feature_level() >= level)).await;
        self.catalog.borrow().feature_level() >= level
    }

    /// A catalog with every change that was made before the call. It waits for a quorum of the controller.
    pub async fn confirmed_catalog(&self) -> Result<Arc<Catalog>, WireError> {
        (self.change)(CatalogOperation::UpdateAccount { patch: AccountPatch::default() }).await?;
        Ok(self.catalog.borrow().clone())
    }

    /// Resolves when the node ends its calls, with the error for their clients.
    pub async fn calls_ended(&self) -> WireError {
        let cause = self.calls_end.clone().wait_for(Option::is_some).await.ok().and_then(|cause| *cause);
        cause.unwrap_or(CallsEnd::Stopping).into()
    }

    /// The problem for a heartbeat. A new call needs seconds to find one, and must not look healthy on a cut-off node.
    pub fn problem_or_isolation(&self, problem: String) -> String {
        if problem.is_empty() && (self.is_cut_off)() { CallsEnd::CutOff.to_string() } else { problem }
    }

    /// Whether deliveries and triggers wait for an operator. [`thalweg_catalog::JOBS_HELD`] is the text for it.
    pub fn holds_jobs(&self) -> bool {
        self.job_terms.borrow().is_held
    }
}

/// The newest catalog, once it has what a call names or [`CATALOG_DELAY_MAX`] has passed. What is missing at first may
/// have been created at another node a moment ago.
pub async fn catalog_with(catalog: &watch::Receiver<Arc<Catalog>>, has: impl Fn(&Catalog) -> bool) -> Arc<Catalog> {
    let mut catalog = catalog.clone();
    let _ = tokio::time::timeout(CATALOG_DELAY_MAX, catalog.wait_for(|catalog| has(catalog))).await;
    catalog.borrow().clone()
}
