//! Backups that a cluster makes by itself, perhaps thousands a day.
//!
//! Each adds a small record object for each shard with new records. [`merge`] lets a later backup write them as one,
//! [`keep`] thins the backups out, and the [`Ledger`] deletes them with their small objects. Each backup builds on
//! the [`previous`] one, and [`probes`] watch the shards that could not be read.
//!
//! Holds: the small record objects of a schedule (`.recent`), and its objects of streams and tables, are never part of
//! another backup. So they can be deleted as soon as no backup of the schedule uses them. Its large record objects are
//! shared with other backups, and are left to [`crate::deletion`].

mod keep;
mod ledger;
pub(crate) mod merge;
pub(crate) mod previous;
pub(crate) mod probes;

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
pub use ledger::Ledger;
use object_store::path::Path;

use crate::BackupError;
use crate::location::Store;
use crate::set_back::Known;
use previous::Previous;
use probes::Probes;

/// The schedule that a backup belongs to. Clones share what one backup passes on to the next.
#[derive(Clone, Debug)]
pub struct Schedule {
    /// The id of the cluster.
    pub cluster: String,
    /// Its interval.
    pub every_secs: u32,
    /// See [`crate::Backup::writer`].
    pub writer: Option<u64>,
    /// Whether large objects of streams may be written as patches. Nodes below feature level 5 cannot read those.
    pub writes_patches: bool,
    /// Whether backups may refer to tiered objects at their location. If the cluster tiers to another location, any such
    /// objects are leftovers that nothing checks and that an operator may delete.
    pub refers_to_tiered: bool,
    /// See [`thalweg_client::ClusterDescription::last_loss_ms`].
    pub last_loss_ms: u64,
    pub(crate) probes: Arc<Probes>,
    previous: Arc<Mutex<Option<Previous>>>,
    /// Each object is compared with its shard only once. A shard's log can be replaced only by a recovery, which restarts
    /// the schedule, or by a rollback, which restarts the node.
    pub(crate) known: Known,
}

impl Schedule {
    /// That of the cluster with this id.
    pub fn new(cluster: String, every_secs: u32) -> Schedule {
        Schedule {
            cluster,
            every_secs,
            writer: None,
            writes_patches: false,
            refers_to_tiered: true,
            last_loss_ms: 0,
            probes: Arc::new(Probes::new(Duration::from_secs(every_secs.max(1).into()))),
            previous: Arc::default(),
            known: Known::default(),
        }
    }

    pub(crate) fn replace_previous(&self, previous: Option<Previous>) -> Option<Previous> {
        std::mem::replace(&mut self.previous.lock().unwrap_or_else(PoisonError::into_inner), previous)
    }
}

/// Fails unless objects can be listed, written and deleted at a location.
pub async fn check_access(store: &Store) -> Result<(), BackupError> {
    let probe = Path::from("access-check");
    crate::manifest::exist(store).await?;
    store.put(&probe, vec![Bytes::from_static(b"A node has checked that it may write here.\n")]).await?;
    Ok(store.delete(&probe).await?)
}
