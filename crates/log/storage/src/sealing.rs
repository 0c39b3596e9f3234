//! Encrypts what the controller's group writes to this node's disk, because the catalog contains secrets.
//!
//! The log seals the bodies of entries and the checkpoints when it takes them, and opens them when it returns them. So
//! other nodes get plain bytes, and each node can have a key of its own or none. Bytes without the mark of [`SealingKey`] are
//! plain: they were written before the node had a key.

use thalweg_sealing::SealingKey;
use tokio::sync::watch;

/// Whether a node seals its secrets, and with which key. It may begin while it runs. Clones share it.
#[derive(Clone, Debug)]
pub struct Sealing(watch::Sender<Option<SealingKey>>);

impl Sealing {
    /// The key, once the node seals.
    pub fn key(&self) -> Option<SealingKey> {
        self.0.borrow().clone()
    }

    /// Seals with `key` from now on.
    pub fn begin(&self, key: SealingKey) {
        self.0.send_replace(Some(key));
    }

    /// Follows whether the node seals.
    pub fn subscribe(&self) -> watch::Receiver<Option<SealingKey>> {
        self.0.subscribe()
    }
}

impl From<Option<SealingKey>> for Sealing {
    fn from(key: Option<SealingKey>) -> Sealing {
        Sealing(watch::Sender::new(key))
    }
}

impl Default for Sealing {
    fn default() -> Sealing {
        Sealing::from(None)
    }
}

impl PartialEq for Sealing {
    fn eq(&self, other: &Sealing) -> bool {
        self.key() == other.key()
    }
}

impl Eq for Sealing {}
