//! The copy of the catalog on this node's disk, from which a recovery can start although the node is no voter.
//!
//! ```text
//!   whole catalog │ changes │ changes │ …          written again as a whole when the changes outweigh it
//! ```
//! Holds: the node opens no replica of a new group before it has tried to save a catalog that knows the group. So the newest
//! catalog on the surviving disks knows every replica on them. If saving fails, the replica opens nevertheless, and a
//! recovery sets it aside.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_catalog::{Catalog, Changes};
use thalweg_types::GroupId;
use tokio::sync::watch;
use tracing::warn;

use crate::services::forward::Forwarder;
use crate::services::wait;
use crate::{Problems, Severity, Topic};

/// The changes after a small catalog may take this many bytes.
const CHANGES_BYTES_MIN: usize = 256 * 1024;
/// Pause after a failed attempt.
const RETRY: Duration = Duration::from_secs(5);

/// Keeps a list of records across restarts. Each call returns once its effect is on stable storage.
pub trait CatalogStore: Send + Sync + 'static {
    /// The records in the order in which they were saved, up to the first damaged one.
    fn load(&self) -> io::Result<Vec<Vec<u8>>>;

    /// Replaces all records with one. After a crash, the store has either the old records or the new one.
    fn replace(&self, record: &[u8]) -> io::Result<()>;

    /// Adds a record. May be called only after a `replace`, and not after a failure.
    fn append(&self, record: &[u8]) -> io::Result<()>;
}

/// The newest catalog in a store; an empty one if it has none.
pub fn load_catalog(store: &dyn CatalogStore) -> io::Result<Catalog> {
    let records = store.load()?;
    let Some((whole, changes)) = records.split_first() else { return Ok(Catalog::new()) };
    let mut catalog = Catalog::decode(whole).map_err(io::Error::other)?;
    for changes in changes {
        let changes = Changes::decode(changes).map_err(io::Error::other)?;
        catalog = catalog.with_unverified(changes).map_err(io::Error::other)?;
    }
    Ok(catalog)
}

/// The catalog that this node has saved last.
pub(crate) struct SavedCatalog {
    store: Arc<dyn CatalogStore>,
    catalog: Mutex<Arc<Catalog>>,
    /// The node has tried to save a catalog that knows all groups with lower ids.
    pub(crate) groups_below: watch::Sender<GroupId>,
}

impl SavedCatalog {
    /// A copy that cannot be read is no reason to stay down, because the node gets a new one from its cluster.
    pub(crate) fn load(store: Arc<dyn CatalogStore>) -> SavedCatalog {
        let catalog = load_catalog(&*store).unwrap_or_else(|error| {
            warn!(%error, "cannot read this node's copy of the catalog");
            Catalog::new()
        });
        SavedCatalog {
            store,
            groups_below: watch::Sender::new(catalog.next_group()),
            catalog: Arc::new(catalog).into(),
        }
    }

    pub(crate) fn get(&self) -> Arc<Catalog> {
        self.catalog.lock().clone()
    }

    /// Returns how many bytes of changes may follow. `bytes_left` is the previous result, or `None` after a start or a failure.
    fn save(&self, catalog: &Arc<Catalog>, bytes_left: Option<usize>) -> io::Result<usize> {
        let changes = bytes_left.and_then(|bytes_left| {
            let changes = catalog.changes_since(&self.get()).encode();
            Some((bytes_left.checked_sub(changes.len())?, changes))
        });
        let bytes_left = match changes {
            Some((bytes_left, changes)) => self.store.append(&changes).map(|()| bytes_left)?,
            None => {
                let whole = catalog.encode();
                self.store.replace(&whole).map(|()| whole.len().max(CHANGES_BYTES_MIN))?
            }
        };
        *self.catalog.lock() = catalog.clone();
        Ok(bytes_left)
    }
}

/// Saves each catalog that this node receives, for as long as it runs.
pub(crate) async fn run(forwarder: Arc<Forwarder>, problems: Problems) {
    let saved = &forwarder.node.saved_catalog;
    let mut received = forwarder.node.catalog.subscribe();
    let mut bytes_left = None;
    loop {
        let saved_revision = bytes_left.map_or(0, |_| saved.get().revision());
        let Ok(mut catalog) = received.wait_for(|it| it.revision() > saved_revision).await.map(|it| it.clone()) else {
            return;
        };
        if catalog.revision() < saved.get().revision() {
            // A deposed leader sends outdated catalogs. Only a rollback of the voters' disks makes a saved one invalid.
            catalog = wait::confirmed(&forwarder).await;
        }
        let outcome = saved.save(&catalog, bytes_left);
        saved.groups_below.send_replace(catalog.next_group());
        let problem = outcome.as_ref().err().map(|error| {
            let text = format!(
                "cannot save the node's copy of the catalog ({error}), so a recovery from this node alone would start \
                 from an older one. Check the free space and the permissions of the data directory"
            );
            (Severity::Warning, text)
        });
        problems.set_with_severity(Topic::SavedCatalog, problem);
        bytes_left = outcome.ok();
        if bytes_left.is_none() {
            let _ = tokio::time::timeout(RETRY, received.changed()).await.is_ok();
        }
    }
}

/// Keeps the records in memory only, for tests.
#[derive(Debug, Default)]
pub struct MemoryCatalogStore(Mutex<Vec<Vec<u8>>>);

impl CatalogStore for MemoryCatalogStore {
    fn load(&self) -> io::Result<Vec<Vec<u8>>> {
        Ok(self.0.lock().clone())
    }

    fn replace(&self, record: &[u8]) -> io::Result<()> {
        *self.0.lock() = vec![record.to_vec()];
        Ok(())
    }

    fn append(&self, record: &[u8]) -> io::Result<()> {
        self.0.lock().push(record.to_vec());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{formed, register};

    #[test]
    fn each_saved_catalog_loads_again_and_the_store_stays_near_its_size() {
        let store = Arc::new(MemoryCatalogStore::default());
        let saved = SavedCatalog::load(store.clone());
        let (mut catalog, mut bytes_left, mut rewrites) = (formed(3), None, 0);
        for node in 1..=1_000 {
            register(&mut catalog, node);
            bytes_left = Some(saved.save(&Arc::new(catalog.clone()), bytes_left).unwrap());
            let records = store.load().unwrap();
            rewrites += usize::from(records.len() == 1);
            assert!(records.concat().len() <= 2 * CHANGES_BYTES_MIN.max(catalog.bytes() as usize));
            if node % 100 == 0 {
                assert_eq!(load_catalog(&*store).unwrap(), catalog);
            }
        }
        assert!((2..10).contains(&rewrites), "{rewrites}");
        assert_eq!(*SavedCatalog::load(store).get(), catalog);
    }
}
