//! What nodes do for a second site: scheduled backups, and the standby that loads them.
//!
//! ```text
//!   site A: scheduler ──backups──► storage ──► site B: follower ──► loading shards ──open──► streams
//! ```
//! The catalog has the schedule and the standby, and `service` changes them. The node that leads the controller does the
//! work, as a client of its own cluster: `scheduler` at one site, `follower` at the other. `source` finds and watches the
//! other site, and `report` says how both are, with the streams that `stale` lists.
//!
//! Holds: all that must outlast a leader is in the catalog, in the logs of shards, or in the storage. Work may be dropped at
//! any point, and the next leader repeats it.

mod follower;
mod report;
mod scheduler;
mod service;
mod source;
mod stale;

use std::sync::Arc;
use std::time::Duration;

use thalweg_backup::location::Store;
use thalweg_backup::{BackupError, Memory, OpenStore};
use thalweg_catalog::{
    BackupTrouble, Catalog, CatalogOperation, JobTerms, ScheduleChange, StandbyChange, StorageAddress, TroubleCause,
};
use thalweg_client::Client;
use thalweg_memory::Share;
use thalweg_node_handles::NodeHandles;
use thalweg_ownership::{Owner, OwnershipError};
use thalweg_proto::errors::{Reason, WireError};
use thalweg_types::{Backoff, NodeId};

/// The time limit of each call to the cluster.
const CALL_TIMEOUT: Duration = Duration::from_secs(15);
/// The pauses after failures in a row.
const PAUSES: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(15));
/// Failures in a row from which on they are reported. A single one is usual when a leader changes.
const FAILURES_TO_REPORT: u32 = 2;

/// The work of one node. Cheap to clone.
#[derive(Clone)]
pub struct Site {
    /// Its client, catalog and clock.
    pub node: NodeHandles,
    /// Opens storage.
    pub stores: OpenStore,
    /// The memory for records on their way to and from the storage.
    pub memory: Share,
    /// Whether this node is in contact with a node, which may be itself.
    pub reaches: Arc<dyn Fn(NodeId) -> bool + Send + Sync>,
}

impl Site {
    fn catalog(&self) -> Arc<Catalog> {
        self.node.catalog.borrow().clone()
    }

    fn terms(&self) -> JobTerms {
        self.node.job_terms.borrow().clone()
    }

    fn owner(&self) -> Owner {
        Owner { node: self.node.clone(), stores: self.stores.clone() }
    }

    fn client(&self) -> Client {
        self.node.client.with_request_timeout(CALL_TIMEOUT)
    }

    fn store(&self, address: &StorageAddress) -> Result<Store, BackupError> {
        Ok((self.stores)(address)?)
    }

    fn memory(&self) -> Memory {
        Memory::within(self.memory.clone())
    }

    async fn change_schedule(&self, change: ScheduleChange) -> Result<(), WireError> {
        (self.node.change)(CatalogOperation::ChangeBackupSchedule { change: Box::new(change) }).await.map(drop)
    }

    async fn change_standby(&self, change: StandbyChange) -> Result<(), WireError> {
        (self.node.change)(CatalogOperation::ChangeStandby { change: Box::new(change) }).await.map(drop)
    }
}

/// Why an attempt has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Failure(BackupTrouble);

impl Failure {
    fn new(cause: TroubleCause, text: impl AsRef<str>) -> Failure {
        Failure(BackupTrouble::new(cause, text.as_ref()))
    }

    /// The same failure, which has happened to `what`.
    fn of(self, what: impl std::fmt::Display) -> Failure {
        Failure::new(self.0.cause, format!("{what}: {}", self.0.text))
    }

    /// Whether this failure blocks a promotion without `--force`, even if an earlier backup is fully loaded.
    fn prevents_opening(&self) -> bool {
        matches!(self.0.cause, TroubleCause::Cluster | TroubleCause::Incomplete)
    }
}

impl From<BackupError> for Failure {
    fn from(error: BackupError) -> Failure {
        let cause = match &error {
            // The storage itself works, so the other streams can continue.
            BackupError::Store(error) if error.is_archived() => TroubleCause::Damaged,
            BackupError::Store(_) => TroubleCause::Storage,
            BackupError::Manifest(_) | BackupError::Damaged { .. } => TroubleCause::Damaged,
            BackupError::NotOwner => TroubleCause::OtherCluster,
            BackupError::Call(_) | BackupError::Table(_) | BackupError::Read(_) => TroubleCause::Cluster,
        };
        Failure::new(cause, error.to_string())
    }
}

impl From<OwnershipError> for Failure {
    fn from(error: OwnershipError) -> Failure {
        let cause = match error {
            OwnershipError::Store(_) | OwnershipError::NotStored(_) | OwnershipError::Lost(_) => TroubleCause::Storage,
            OwnershipError::Catalog(_) => TroubleCause::Cluster,
            OwnershipError::Held | OwnershipError::Verifying | OwnershipError::Displaced(_) => {
                TroubleCause::OtherCluster
            }
        };
        Failure::new(cause, error.to_string())
    }
}

impl From<WireError> for Failure {
    fn from(error: WireError) -> Failure {
        // Waiting does not make room in the catalog, so a promotion has to ask the operator.
        let is_full = error.reason == Reason::LimitExceeded;
        Failure::new(if is_full { TroubleCause::Incomplete } else { TroubleCause::Cluster }, error.message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_catalog_is_not_reported_as_an_outage() {
        let cause = |reason| Failure::from(WireError::new(reason, "refused")).of("stream orders").0.cause;
        assert_eq!(cause(Reason::LimitExceeded), TroubleCause::Incomplete);
        assert_eq!(cause(Reason::Unavailable), TroubleCause::Cluster);
    }
}
