//! The storage that the catalog names at the moment, and why work on it fails.

use std::sync::Arc;

use thalweg_backup::location::Store;
use thalweg_backup::tiered::TierStore;
use thalweg_backup::{BackupError, OpenStore, StoreError};
use thalweg_catalog::{Catalog, Claim, StorageAddress};
use thalweg_ownership::OwnershipError;
use thalweg_proto::errors::WireError;
use thalweg_shard::ChangeError;
use thalweg_shard::read::ReadError;
use tokio::sync::watch;

/// Why a step of tiering failed. It is tried again later.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TierError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("cannot determine which objects the backups at this location need: {0}")]
    Backup(#[from] BackupError),
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Change(#[from] ChangeError),
    #[error("{}", .0.message)]
    Catalog(#[from] WireError),
    #[error("a batch on this node's disk is damaged: {0}")]
    Batch(String),
    #[error(
        "the storage has acknowledged the object {0}, but then did not list it, or did not return the same content"
    )]
    NotStored(String),
    #[error(
        "the object {object} {problem}; restore access to the previous location or, if that location is permanently \
         lost, abandon the object's records with `thalweg tiering abandon '{object}'`. Copying the object failed: \
         {cause}"
    )]
    NotCopied { object: String, problem: String, cause: Box<TierError> },
    #[error(transparent)]
    NotOwner(#[from] OwnershipError),
    #[error(
        "a copy of this cluster has tried to use the storage within the last week. That cluster may be the original; \
         if it is not, stop it, and run `thalweg admin take-over` or `thalweg tiering claim` on this cluster"
    )]
    Contested,
    #[error("the cluster is still taking over the tiering location")]
    TakingOver,
    #[error("no tiering location is configured on this node yet")]
    NoStorage,
}

/// Opens the storage. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Storages {
    pub(crate) catalog: watch::Receiver<Arc<Catalog>>,
    pub(crate) open: OpenStore,
}

/// The cluster's folder at an address.
#[derive(Clone)]
pub(crate) struct Storage {
    /// The whole location, which may have backups too.
    pub(crate) store: Store,
    pub(crate) objects: TierStore,
    /// The name of the cluster's folder.
    pub(crate) folder: String,
    url: String,
}

impl Storages {
    pub(crate) fn catalog(&self) -> Arc<Catalog> {
        self.catalog.borrow().clone()
    }

    pub(crate) fn claim(&self) -> Claim {
        self.catalog().tiering().map(|tiering| tiering.claim).unwrap_or_default()
    }

    /// The storage in the catalog.
    pub(crate) fn current(&self) -> Result<Storage, TierError> {
        let catalog = self.catalog();
        self.at(&catalog.tiering().ok_or(TierError::NoStorage)?.storage)
    }

    /// The storage as it would be at this address.
    pub(crate) fn at(&self, address: &StorageAddress) -> Result<Storage, TierError> {
        let catalog = self.catalog();
        let folder = catalog.tiering().map(|tiering| &tiering.folder).or(catalog.cluster().map(|cluster| &cluster.id));
        let store = (self.open)(address)?;
        let folder = folder.ok_or(TierError::NoStorage)?.clone();
        let objects = TierStore::new(store.clone(), &folder);
        Ok(Storage { store, objects, folder, url: address.url.trim_end_matches('/').to_owned() })
    }
}

impl Storage {
    /// The address of an object or a folder, for people.
    pub(crate) fn address(&self, name: &str) -> String {
        format!("{}/{name}", self.url)
    }
}
