//! The disk of a node and the sizes of its replicas, on their way to the controller's leader.
//!
//! They change with every write, so they travel with the next report and wake no task. Only the leader keeps them.

use std::sync::Arc;

use imbl::OrdMap;
use parking_lot::Mutex;
use thalweg_catalog::changed;
use thalweg_proto::peer::{DiskUsage, ReplicaUsage};
use thalweg_types::GroupId;

/// What one node has measured.
#[derive(Clone, Debug, Default)]
pub(crate) struct Usage {
    pub(crate) disk: Option<DiskUsage>,
    pub(crate) replicas: OrdMap<GroupId, ReplicaUsage>,
}

impl Usage {
    /// The replicas that differ from `before`, including those that are gone.
    pub(crate) fn changes_since(&self, before: &Usage) -> Vec<ReplicaUsage> {
        let gone = |group: &GroupId| ReplicaUsage { group: group.0, ..ReplicaUsage::default() };
        changed(&before.replicas, &self.replicas).map(|(group, _, now)| now.copied().unwrap_or(gone(group))).collect()
    }

    pub(crate) fn apply(&mut self, disk: Option<DiskUsage>, changes: &[ReplicaUsage]) {
        self.disk = disk;
        for replica in changes {
            match replica.applied {
                0 => self.replicas.remove(&GroupId(replica.group)),
                _ => self.replicas.insert(GroupId(replica.group), *replica),
            };
        }
    }
}

/// The measurements that this node reports to the controller. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct UsageReports(Arc<Mutex<Usage>>);

impl UsageReports {
    /// Replaces all measurements.
    pub fn set(&self, disk: Option<DiskUsage>, replicas: &[ReplicaUsage]) {
        let mut usage = Usage::default();
        usage.apply(disk, replicas);
        *self.0.lock() = usage;
    }

    pub(crate) fn get(&self) -> Usage {
        self.0.lock().clone()
    }
}
