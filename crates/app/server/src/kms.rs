//! AWS KMS as a source of keys for the node's keyring.
//!
//! ```text
//!   reads, writes ──► cache of one named key ◄──► its task ──► endpoint ──► AWS KMS
//! ```
//! Holds: only the task of a named key calls KMS for it, one call at a time for each version of its connection.
//! Reads and writes merely wait for the cache, so neither their number nor their cancellation affects the traffic to KMS.

mod cache;
mod endpoint;
mod named_key;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use thalweg_catalog::{Catalog, KmsKey};
use thalweg_delivery::Outside;
use thalweg_encryption::{Key, KeyError, KeyService};
use thalweg_types::{KeyName, KeyVersion};
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

use cache::Call;
use endpoint::{Endpoint, Settings};
use named_key::NamedKey;

/// Verifies that this node can generate and decrypt a data key with a KMS key that the catalog need not contain yet.
pub(crate) async fn check(outside: &Outside, catalog: &Catalog, name: &KeyName, key: &KmsKey) -> Result<(), KeyError> {
    Endpoint::new(name.clone(), Settings::of(key, catalog), outside).call(&Call::Generate).await.map(drop)
}

/// The data keys of all KMS keys in the catalog.
pub(crate) struct KmsKeys {
    catalog: watch::Receiver<Arc<Catalog>>,
    outside: Outside,
    recheck: Duration,
    running: Mutex<BTreeMap<KeyName, Running>>,
}

struct Running {
    key: Arc<NamedKey>,
    _task: AbortOnDropHandle<()>,
}

impl KmsKeys {
    pub(crate) fn new(catalog: watch::Receiver<Arc<Catalog>>, outside: Outside, recheck: Duration) -> KmsKeys {
        KmsKeys { catalog, outside, recheck, running: Mutex::default() }
    }

    /// Keeps a task running for each KMS key, so that failures are noticed without traffic, and a follower has its
    /// data key before it becomes a leader.
    pub(crate) async fn follow_catalog(self: Arc<Self>) {
        let mut images = self.catalog.clone();
        loop {
            self.running.lock().retain(|name, _| self.catalog.borrow().kms_key(name).is_some());
            let image = images.borrow().clone();
            for (name, _) in image.kms_keys() {
                // An error means that a newer image has removed the key.
                let _ = self.named(name);
            }
            drop(image);
            if images.changed().await.is_err() {
                return;
            }
        }
    }

    /// Consults the catalog each time, because a shard may act on an image before [`Self::follow_catalog`] does.
    fn named(&self, name: &KeyName) -> Result<Arc<NamedKey>, KeyError> {
        let mut running = self.running.lock();
        let image = self.catalog.borrow().clone();
        let key = image.kms_key(name).ok_or_else(|| KeyError::Missing { key: KeyVersion::kms(name.clone()) })?;
        let settings = Settings::of(key, &image);
        if let Some(Running { key, .. }) = running.get(name) {
            key.configure(settings);
            return Ok(key.clone());
        }
        let key = Arc::new(NamedKey::new(name.clone(), settings, self.recheck));
        let task = AbortOnDropHandle::new(tokio::spawn(key.clone().run(self.outside.clone())));
        running.insert(name.clone(), Running { key: key.clone(), _task: task });
        Ok(key)
    }
}

#[tonic::async_trait]
impl KeyService for KmsKeys {
    async fn write_key(&self, name: &KeyName) -> Result<Key, KeyError> {
        self.named(name)?.get(|cache, now| cache.write_key(now)).await
    }

    async fn read_key(&self, name: &KeyName, wrapped: &Bytes) -> Result<Key, KeyError> {
        self.named(name)?.get(|cache, now| cache.read_key(wrapped, now)).await
    }

    fn failures(&self) -> Vec<KeyError> {
        self.running.lock().values().filter_map(|running| running.key.failure()).collect()
    }
}
