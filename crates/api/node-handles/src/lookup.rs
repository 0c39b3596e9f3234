//! Finds what a call names in the catalog of this node.
//!
//! Holds: a node reports "not found" only while it receives catalog changes.

use std::sync::Arc;

use thalweg_catalog::{Catalog, Stream};
use thalweg_proto::errors::{Reason, WireError};
use thalweg_types::StreamName;
use tokio::sync::watch;

use crate::catalog_with;

/// The catalog of a node, which may lag behind the controller. Cheap to clone.
#[derive(Clone)]
pub struct Lookup {
    /// The catalog of this node.
    pub catalog: watch::Receiver<Arc<Catalog>>,
    /// Whether the node receives catalog changes from the controller's leader.
    pub follows_controller: Arc<dyn Fn() -> bool + Send + Sync>,
}

impl Lookup {
    /// Repeats `find` for a moment while it fails, because another node may just have created what it looks for.
    pub async fn find<T>(&self, find: impl Fn(&Catalog) -> Result<T, WireError>) -> Result<T, WireError> {
        let catalog = catalog_with(&self.catalog, |catalog| find(catalog).is_ok()).await;
        find(&catalog).map_err(|error| self.missing(error))
    }

    /// The stream of this name.
    pub async fn stream(&self, name: &StreamName) -> Result<Arc<Stream>, WireError> {
        self.find(|catalog| find_stream(catalog, name).cloned()).await
    }

    /// The error for something that this node's catalog lacks. Clients give up on "not found", so they get a temporary
    /// error instead while the catalog may be outdated.
    pub fn missing(&self, not_found: WireError) -> WireError {
        if (self.follows_controller)() {
            return not_found;
        }
        let text = format!(
            "this node cannot reach the controller: try another node, or see `thalweg status`. According to its possibly \
             outdated catalog, {}",
            not_found.message
        );
        WireError::new(Reason::Unavailable, text)
    }
}

/// The stream of this name in one version of the catalog.
pub fn find_stream<'c>(catalog: &'c Catalog, name: &StreamName) -> Result<&'c Arc<Stream>, WireError> {
    catalog
        .stream(name)
        .ok_or_else(|| WireError::new(Reason::StreamNotFound, format!("stream `{name}` does not exist")))
}
