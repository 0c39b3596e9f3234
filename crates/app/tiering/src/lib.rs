//! Tiering: old records leave the disks for object storage, and stay readable there until they expire.
//!
//! ```text
//!   leader of a shard:        due ─► upload: write an object, read it back ─► Cut in the shard's log ─► replicas trim
//!   any replica:              read below the cut ─► cold: find the object by its name, fetch blocks, read ahead
//!   the controller's leader:  claim: renew the cluster's token ─► sweep: find damage, delete what has expired
//! ```
//! Holds: a record leaves the log only after an object with it was read back and found in a listing. An object is deleted
//! only if its records expired `delete_after` ago, no backup names it, and the storage has this cluster's token and no
//! rival's. While the storage fails, nothing leaves the log and nothing is deleted.
//!
//! Read in this order: `due`, `upload` and `uploader`; `cold`; `claim`, `owner` and `sweep`; `service`. Then `lost`
//! (missing and abandoned objects), `relocation` (another location) and `definitions` (for restores). The names and the
//! format of the objects are in [`thalweg_backup::tiered`].

mod claim;
mod cold;
mod definitions;
mod due;
mod lost;
mod owner;
mod relocation;
mod report;
mod service;
mod storage;
mod sweep;
mod upload;
mod uploader;

use std::sync::Arc;

use thalweg_backup::OpenStore;
use thalweg_catalog::Catalog;
use thalweg_memory::Purpose;
use thalweg_node_handles::NodeHandles;
use thalweg_shard::ShardHost;

use cold::Cold;
use definitions::Definitions;
pub use report::{Counts, Report};
use storage::Storages;

const NO_STORAGE: &str = "streams with tiering keep all records on the local disks, because the cluster has no storage \
    for tiered records: run `thalweg tiering create`, or change the streams to `--keep-local all`";

/// What tiering uses of its node.
pub struct Parts {
    /// The replicas.
    pub host: ShardHost,
    /// Client, catalog and clock.
    pub node: NodeHandles,
    /// Opens the storage.
    pub stores: OpenStore,
    /// Gets the progress and the problems.
    pub report: Arc<Report>,
}

/// Tiering on one node. Until the cluster has storage for it, its tasks only wait for that.
pub struct Tiering {
    host: ShardHost,
    node: NodeHandles,
    storages: Storages,
    report: Arc<Report>,
    cold: Arc<Cold>,
    definitions: Definitions,
}

impl Tiering {
    /// Lets the replicas of the node read tiered records.
    pub fn new(Parts { host, node, stores, report }: Parts) -> Arc<Tiering> {
        let storages = Storages { catalog: node.catalog.clone(), open: stores };
        let memory = host.memory().share(Purpose::ColdReads).clone();
        let cold = Arc::new(Cold::new(storages.clone(), memory, report.clone()));
        host.read_cold_from(cold.clone());
        let tiering = Tiering { host, node, storages, report, cold, definitions: Definitions::default() };
        tiering.show_recorded();
        Arc::new(tiering)
    }

    fn leads_controller(&self) -> bool {
        *self.node.leads_controller.borrow()
    }

    /// Tiers, renews the claim and deletes, for as long as the node runs.
    pub async fn run(self: Arc<Self>) {
        let mut catalog = self.node.catalog.clone();
        let has_storage = |catalog: &Arc<Catalog>| {
            // Restores and standbys bring the setting along.
            let is_asked = || catalog.streams().any(|stream| stream.settings.keep_local_secs.is_some());
            let problem = (catalog.tiering().is_none() && is_asked()).then(|| NO_STORAGE.to_owned());
            self.report.set_problem(report::Topic::Uploads, problem);
            catalog.tiering().is_some()
        };
        if catalog.wait_for(has_storage).await.is_ok() {
            tokio::join!(
                uploader::run(&self),
                owner::run(&self),
                sweep::run(&self),
                self.cold.forget_idle(),
                definitions::run(&self),
                lost::run(&self),
                relocation::run(&self)
            );
        }
    }
}
