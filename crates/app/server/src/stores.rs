//! Opens the storage in which the cluster keeps objects of its own: tiered records, and backups.
//!
//! An address means what it means for a delivery. Holds: storage is opened again when its connection has changed, and
//! otherwise keeps its network connections. Credentials that the storage rejects do not replace working ones, if
//! those [may stand in](Place::may_stand_in_for) for them.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_backup::location::Store;
use thalweg_backup::{Location, OpenStore, S3Access, StoreError};
use thalweg_catalog::{Catalog, Place, StorageAddress};
use thalweg_controller::{Problems, Topic};
use thalweg_delivery::{Outside, PlacelessBuckets};
use thalweg_egress::bucket::as_typed;
use tokio::sync::watch;
use tokio::time::timeout;

/// How long storage may be silent.
const PATIENCE: Duration = Duration::from_secs(30);
/// More addresses than a cluster uses. Those of refused requests are forgotten beyond this.
const OPEN_MAX: usize = 8;
/// The time limit of a request that tests credentials, and the pause after a failed test.
const TRIAL_TIME: Duration = Duration::from_secs(5);

/// The stores of a node with these settings and this catalog.
pub(crate) struct Stores {
    outside: Outside,
    catalog: watch::Receiver<Arc<Catalog>>,
    open: Mutex<BTreeMap<StorageAddress, Opened>>,
}

#[derive(Clone)]
struct Opened {
    place: Option<Arc<Place>>,
    store: Store,
}

impl Stores {
    pub(crate) fn new(outside: Outside, catalog: watch::Receiver<Arc<Catalog>>) -> Arc<Stores> {
        Arc::new(Stores { outside, catalog, open: Mutex::default() })
    }

    pub(crate) fn opener(self: Arc<Self>) -> OpenStore {
        Arc::new(move |address| self.get(address))
    }

    fn get(&self, address: &StorageAddress) -> Result<Store, StoreError> {
        let catalog = self.catalog.borrow().clone();
        let place = address.place().and_then(|name| catalog.place(name).cloned());
        let is_used = |address: &StorageAddress| catalog.storage_addresses().iter().any(|(_, used)| *used == address);
        let mut open = self.open.lock();
        if let Some(known) = open.get(address)
            && (known.place == place || is_used(address) && known.new_credentials(&catalog).is_some())
        {
            return Ok(known.store.clone());
        }
        let store = open_store(address, place.as_deref(), &self.outside)?;
        if open.len() >= OPEN_MAX {
            open.retain(|address, _| is_used(address));
        }
        open.insert(address.clone(), Opened { place, store: store.clone() });
        Ok(store)
    }

    /// Tests the changed credentials of the stores in use, until they work or the previous ones fail too.
    pub(crate) async fn try_changes(self: Arc<Self>, problems: Problems) {
        let mut catalogs = self.catalog.clone();
        loop {
            let catalog = catalogs.borrow_and_update().clone();
            let mut refused = Vec::new();
            for (purpose, address) in catalog.storage_addresses() {
                if address.place().is_some() && self.keeps_previous(address, &catalog).await {
                    refused.push(format!(
                        "the storage of {purpose} rejects the changed settings of its connection. The node keeps the \
                         previous ones until the new ones work; correct them with `thalweg connection change` before \
                         the node restarts"
                    ));
                }
            }
            problems.set(Topic::Connections, refused.iter().cloned());
            if !refused.is_empty() {
                let is_changed = |newest: &Arc<Catalog>| !newest.places().eq(catalog.places());
                let _ = timeout(TRIAL_TIME, catalogs.wait_for(is_changed)).await;
            } else if catalogs.changed().await.is_err() {
                return;
            }
        }
    }

    async fn keeps_previous(&self, address: &StorageAddress, catalog: &Catalog) -> bool {
        // A node that has not used the store yet needs the previous credentials too.
        let known = self.get(address).ok().and_then(|_| self.open.lock().get(address).cloned());
        let Some(known) = known else { return false };
        let Some(place) = known.new_credentials(catalog) else { return false };
        let changed = open_store(address, Some(place), &self.outside).ok();
        if !works(changed.as_ref()).await && works(Some(&known.store)).await {
            return true;
        }
        match changed {
            Some(store) => self.open.lock().insert(address.clone(), Opened { place: Some(place.clone()), store }),
            None => self.open.lock().remove(address),
        };
        false
    }
}

impl Opened {
    /// The connection in the catalog, if it has changed and has to pass a trial.
    fn new_credentials<'a>(&self, catalog: &'a Catalog) -> Option<&'a Arc<Place>> {
        let known = self.place.as_ref()?;
        catalog.place(&known.name).filter(|place| *place != known && known.may_stand_in_for(place))
    }
}

async fn works(store: Option<&Store>) -> bool {
    let Some(store) = store else { return false };
    timeout(TRIAL_TIME, store.is_listable()).await.unwrap_or(false)
}

fn open_store(address: &StorageAddress, place: Option<&Place>, outside: &Outside) -> Result<Store, StoreError> {
    let refused = |text: String| StoreError::Object(text);
    let location: Location = address.url.parse().map_err(|error| refused(format!("{error}")))?;
    let path = match (&location, place) {
        (Location::Bucket { bucket, prefix }, Some(place)) => {
            let access = S3Access { timeout: Some(PATIENCE), ..outside.keys.access(place, bucket)? };
            return Store::bucket(bucket, prefix, &access, Some(&outside.outgoing));
        }
        (Location::Bucket { bucket, prefix }, None) => {
            if address.connection.is_some() || !matches!(outside.placeless, PlacelessBuckets::Folders) {
                let name = address.place().unwrap_or(Place::DEFAULT);
                let remedy = format!("create it with `thalweg connection create {name}`");
                return Err(refused(format!("the cluster has no connection `{name}`: {remedy}")));
            }
            format!("{}/{prefix}", bucket.name)
        }
        (Location::Folder(_), _) if address.place().is_some() => {
            let forms = "s3://BUCKET/PREFIX, az://CONTAINER/PREFIX or file:///FOLDER";
            return Err(refused(format!("invalid storage address `{}`: use {forms}", address.url.escape_debug())));
        }
        (Location::Folder(folder), _) => folder.to_string_lossy().into_owned(),
    };
    let root = outside.folder.clone();
    let root = root
        .ok_or_else(|| refused("this node has no folder in which to store objects: set `outgoing_dir`".to_owned()))?;
    // `..` is encoded, so that the folder stays within the root.
    let folder: PathBuf = as_typed(&path).parts().fold(root, |folder, part| folder.join(part.as_ref()));
    Location::Folder(folder).create(&S3Access::default())
}
