//! What the parts of this crate use of their node.

use std::sync::Arc;
use std::time::Duration;

use thalweg_catalog::{Catalog, FeatureLevel, Stream};
use thalweg_client::Client;
use thalweg_proto::errors::{Reason, WireError, not_upgraded};
use thalweg_types::{Clock, StreamName};
use tokio::sync::watch;

/// How long a stream that is missing in this node's catalog may take to arrive there.
const CATALOG_DELAY_MAX: Duration = Duration::from_secs(1);
/// How long a new cluster may take to find out that all its nodes know rising numbers.
const UPGRADE_TIMEOUT: Duration = Duration::from_secs(3);

/// What the service needs of its node.
#[derive(Clone)]
pub struct Parts {
    /// Calls the leaders of shards with the credentials of this node.
    pub client: Client,
    /// The catalog of this node.
    pub catalog: watch::Receiver<Arc<Catalog>>,
    /// The clock of this node.
    pub clock: Arc<dyn Clock>,
    /// Why the node ends its calls, once it does, such as "stops". Clients continue at another node.
    pub calls_end: watch::Receiver<Option<&'static str>>,
    /// Most bytes of records that are being written for the clients of this node. Further requests wait.
    pub room_bytes: usize,
}

impl Parts {
    /// The stream in the newest catalog. If it is missing, it may have been created at another node a moment ago.
    pub(crate) async fn stream(&self, name: &StreamName) -> Result<Arc<Stream>, WireError> {
        let mut catalog = self.catalog.clone();
        let found = catalog.wait_for(|catalog| catalog.stream(name).is_some_and(|stream| stream.serves()));
        let _ = tokio::time::timeout(CATALOG_DELAY_MAX, found).await;
        let unknown = || {
            let text = format!("stream `{name}` does not exist; create it first");
            WireError::new(Reason::StreamNotFound, text)
        };
        self.catalog.borrow().stream(name).cloned().ok_or_else(unknown)
    }

    /// Replicas of an earlier version do not understand the numbers of requests.
    pub(crate) async fn must_be_upgraded(&self) -> Result<(), WireError> {
        let mut catalog = self.catalog.clone();
        let upgraded = catalog.wait_for(|catalog| catalog.feature_level() >= FeatureLevel::NAMED_PEERS);
        match tokio::time::timeout(UPGRADE_TIMEOUT, upgraded).await {
            Ok(Ok(_)) => Ok(()),
            _ => Err(not_upgraded(Reason::InUse, "requests with a `producer_id`")),
        }
    }
}
