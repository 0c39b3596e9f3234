//! Opens the storage in which the cluster keeps objects of its own: tiered records, and backups.
//!
//! An address means what it means for a delivery. Holds: storage is opened again when its connection has changed, and
//! otherwise keeps its network connections.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_backup::location::Store;
use thalweg_backup::{Location, OpenStore, S3Access, StoreError};
use thalweg_catalog::{Catalog, Place, StorageAddress};
use thalweg_delivery::{Outside, PlacelessBuckets};
use thalweg_egress::bucket::as_typed;
use tokio::sync::watch;

/// How long storage may be silent.
const PATIENCE: Duration = Duration::from_secs(30);
/// More addresses than a cluster uses. Those of refused requests are forgotten beyond this.
const OPEN_MAX: usize = 8;

/// The stores of a node with these settings and this catalog.
pub(crate) fn opener(outside: Outside, catalog: watch::Receiver<Arc<Catalog>>) -> OpenStore {
    let open = Mutex::new(BTreeMap::<StorageAddress, (Option<Arc<Place>>, Store)>::new());
    Arc::new(move |address| {
        let place = address.place().and_then(|name| catalog.borrow().place(name).cloned());
        let mut open = open.lock();
        if let Some((_, store)) = open.get(address).filter(|(known, _)| *known == place) {
            return Ok(store.clone());
        }
        let store = open_store(address, place.as_deref(), &outside)?;
        if open.len() >= OPEN_MAX {
            open.clear();
        }
        open.insert(address.clone(), (place, store.clone()));
        Ok(store)
    })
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
