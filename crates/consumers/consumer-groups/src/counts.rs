//! Counts how often shards change hands, for the metrics of a node.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use thalweg_catalog::Catalog;

use crate::context::ConsumerGroupImage;
use crate::monitor::ConsumerGroupName;

/// What has happened to the workers of a group that a node serves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeaseCounts {
    /// Times that a worker got a shard.
    pub begun: u64,
    /// Times that an acknowledgement was refused, because another worker had the shard already.
    pub refused_acks: u64,
}

/// The counts of all groups.
#[derive(Debug, Default)]
pub struct ConsumerGroupCounts(Mutex<BTreeMap<ConsumerGroupName, LeaseCounts>>);

impl ConsumerGroupCounts {
    pub(crate) fn count(&self, image: &ConsumerGroupImage, count: impl FnOnce(&mut LeaseCounts)) {
        count(self.0.lock().entry(image.name()).or_default());
    }

    /// Forgets the groups that `catalog` lacks.
    pub(crate) fn retain(&self, catalog: &Catalog) {
        let exists = |name: &ConsumerGroupName| {
            catalog.stream(&name.stream).is_some_and(|stream| stream.groups.contains_key(&name.group))
        };
        self.0.lock().retain(|name, _| exists(name));
    }

    pub(crate) fn all(&self) -> BTreeMap<ConsumerGroupName, LeaseCounts> {
        self.0.lock().clone()
    }
}
