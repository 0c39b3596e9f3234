//! The Kafka groups whose partitions the coordinator assigns (KIP-848). Their members exist only in its memory, so this is
//! how its successor learns that partitions may have owners.
//!
//! Holds: a removal that was decided before a group was registered again has no effect.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::kafka::check_kafka_group_name;
use crate::{Applied, Catalog, Outcome};

/// Most registered groups. While there are so many, every group counts as registered.
pub const ASSIGNED_GROUPS_MAX: usize = 16_000;

/// A change of the registered groups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AssignedGroupChange {
    /// Registers a group, or renews its registration.
    Register(String),
    /// Removes those groups whose registrations still have these revisions.
    Remove(BTreeMap<String, u64>),
}

impl Catalog {
    /// The registered groups, each with the revision of its registration.
    pub fn assigned_groups(&self) -> impl Iterator<Item = (&String, u64)> {
        self.assigned_groups.iter().map(|(group, revision)| (group, *revision))
    }

    /// The revision of a group's registration; 0 if it only counts as registered, because the list is full.
    pub fn assigned_group(&self, group: &str) -> Option<u64> {
        self.assigned_groups.get(group).copied().or((self.assigned_groups.len() >= ASSIGNED_GROUPS_MAX).then_some(0))
    }

    pub(crate) fn change_assigned_groups(&mut self, change: &AssignedGroupChange) -> Outcome {
        let is_changed = match change {
            AssignedGroupChange::Register(group) => {
                check_kafka_group_name(group)?;
                let fits = self.assigned_group(group) != Some(0);
                if fits {
                    self.assigned_groups.insert(group.clone(), self.revision + 1);
                }
                fits
            }
            AssignedGroupChange::Remove(groups) => {
                let before = self.assigned_groups.len();
                for (group, revision) in groups {
                    if self.assigned_groups.get(group) == Some(revision) {
                        self.assigned_groups.remove(group);
                    }
                }
                self.assigned_groups.len() < before
            }
        };
        Ok(if is_changed { Applied::Changed } else { Applied::Unchanged })
    }
}
