//! What requests wait for in the catalog of their node.

use std::sync::Arc;
use std::time::Duration;

use thalweg_catalog::{Catalog, FeatureLevel, Stream};
use thalweg_node_handles::{NodeHandles, catalog_with};
use thalweg_proto::errors::{Reason, WireError, not_upgraded};
use thalweg_types::StreamName;

/// How long a new cluster may take to find out that all its nodes know rising numbers.
const UPGRADE_TIMEOUT: Duration = Duration::from_secs(3);

/// The stream in the newest catalog. If it is missing, it may have been created at another node a moment ago.
pub(crate) async fn find_stream(node: &NodeHandles, name: &StreamName) -> Result<Arc<Stream>, WireError> {
    let serves = |catalog: &Catalog| catalog.stream(name).is_some_and(|stream| stream.serves());
    let unknown = || {
        let text = format!("stream `{name}` does not exist; create it first");
        node.lookup.missing(WireError::new(Reason::StreamNotFound, text))
    };
    catalog_with(&node.catalog, serves).await.stream(name).cloned().ok_or_else(unknown)
}

/// Replicas of an earlier version do not understand the numbers of requests.
pub(crate) async fn must_be_upgraded(node: &NodeHandles) -> Result<(), WireError> {
    let mut catalog = node.catalog.clone();
    let upgraded = catalog.wait_for(|catalog| catalog.feature_level() >= FeatureLevel::NAMED_PEERS);
    match tokio::time::timeout(UPGRADE_TIMEOUT, upgraded).await {
        Ok(Ok(_)) => Ok(()),
        _ => Err(not_upgraded(Reason::InUse, "requests with a `producer_id`")),
    }
}
