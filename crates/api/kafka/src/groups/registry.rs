//! Keeps the catalog's list of the groups that may have members of the consumer protocol.
//!
//! Holds: a group is in that list before a member receives a partition. It is removed only when two checks, a minute apart,
//! have found it without such members.

use std::collections::BTreeMap;

use thalweg_catalog::{AssignedGroupChange, Catalog, CatalogOperation};
use tokio::time::sleep;

use super::group::TAKEOVER;
use crate::Kafka;
use crate::failure::{Code, Result};

/// Bounds the size of one command.
const REMOVALS_MAX: usize = 256;

/// The registrations that were unused at the last check, with their revisions. Their removal may be under way.
pub(super) struct Unused(BTreeMap<String, u64>);

impl Unused {
    /// The last coordinator may have been removing any of them.
    pub(super) fn all_of(catalog: &Catalog) -> Unused {
        Unused(catalog.assigned_groups().map(|(group, revision)| (group.clone(), revision)).collect())
    }

    /// Whether a heartbeat has to register its group. A member that is not joining has kept the registration in use.
    fn needs_registration(&self, catalog: &Catalog, group: &str, is_joining: bool) -> bool {
        catalog.assigned_group(group).is_none_or(|revision| is_joining && self.0.get(group) == Some(&revision))
    }

    /// Returns the registrations that were unused at the last check too.
    fn check(&mut self, catalog: &Catalog, is_used: impl Fn(&str) -> bool) -> Vec<(String, u64)> {
        let mut unused = Unused::all_of(catalog);
        unused.0.retain(|group, _| !is_used(group));
        let mut before = std::mem::replace(self, unused).0;
        before.retain(|group, revision| self.0.get(group) == Some(revision));
        before.into_iter().collect()
    }
}

impl Kafka {
    /// Call this after a member was admitted, so that no later check finds the group unused.
    pub(super) async fn register(&self, group: &str, is_joining: bool) -> Result<()> {
        let catalog = self.parts.node.catalog.borrow().clone();
        let is_needed =
            self.coordinator.tenure.lock().as_ref().map(|it| it.unused.needs_registration(&catalog, group, is_joining));
        if is_needed.ok_or(Code::NotCoordinator)? {
            let registration = CatalogOperation::ChangeAssignedGroups(AssignedGroupChange::Register(group.to_owned()));
            let registered = (self.parts.node.change)(registration).await;
            registered.map_err(|error| Code::CoordinatorNotAvailable.because(error.to_string()))?;
        }
        Ok(())
    }

    pub(super) async fn remove_unused_registrations(&self) {
        loop {
            sleep(TAKEOVER).await;
            let catalog = self.parts.node.catalog.borrow().clone();
            let due = self.coordinator.tenure.lock().as_mut().map(|tenure| {
                tenure.lingering.retain(|name, _| tenure.unused.0.get(name).copied() != catalog.assigned_group(name));
                tenure.unused.check(&catalog, |name| tenure.groups.get(name).is_some_and(|it| it.may_have_consumers()))
            });
            for groups in due.unwrap_or_default().chunks(REMOVALS_MAX) {
                let removal = AssignedGroupChange::Remove(groups.iter().cloned().collect());
                // The next check repeats a removal that has failed.
                let _ = (self.parts.node.change)(CatalogOperation::ChangeAssignedGroups(removal)).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use thalweg_catalog::Command;

    use super::*;

    proptest! {
        /// A removal can take any time to reach the catalog, and can outlast its coordinator.
        #[test]
        fn a_group_is_registered_while_it_has_a_member_and_not_for_long_afterwards(
            steps in prop::collection::vec(0..5u8, 0..40),
        ) {
            let mut catalog = Catalog::default();
            let mut unused = Unused::all_of(&catalog);
            let mut has_member = false;
            let mut removals = Vec::new();
            let apply = |catalog: &mut Catalog, change| catalog.apply(&Command::ChangeAssignedGroups(change)).unwrap();
            for step in steps.into_iter().chain([1, 2, 2, 3]) {
                match step {
                    0 if !has_member => {
                        has_member = true;
                        if unused.needs_registration(&catalog, "g", true) {
                            apply(&mut catalog, AssignedGroupChange::Register("g".to_owned()));
                        }
                    }
                    0 | 1 => has_member = false,
                    2 => removals.push(BTreeMap::from_iter(unused.check(&catalog, |_| has_member))),
                    3 => removals.drain(..).for_each(|it| _ = apply(&mut catalog, AssignedGroupChange::Remove(it))),
                    _ => unused = Unused::all_of(&catalog),
                }
                prop_assert!(!has_member || catalog.assigned_group("g").is_some());
            }
            prop_assert_eq!(catalog.assigned_group("g"), None);
        }
    }
}
