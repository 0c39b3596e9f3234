//! Deletes the groups that have had neither members nor commits for too long.
//!
//! Holds: a new coordinator measures the idle time from its own start, so a group may expire late, but never early.

use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_catalog::{Catalog, CatalogOperation};
use thalweg_types::StreamName;
use tokio::time::{Instant, sleep};

use crate::Kafka;

const EXPIRY_INTERVAL: Duration = Duration::from_secs(3_600);

/// When each group of the catalog was last used, as far as this coordinator has seen.
#[derive(Default)]
pub(super) struct LastUse(BTreeMap<String, Instant>);

impl LastUse {
    /// Starts the idle time of new groups, and forgets those that were deleted.
    fn follow<'g>(&mut self, groups: impl Iterator<Item = &'g str>, now: Instant) {
        self.0 = groups.map(|group| (group.to_owned(), self.0.get(group).copied().unwrap_or(now))).collect();
    }

    fn renew(&mut self, group: &str, now: Instant) {
        if let Some(used) = self.0.get_mut(group) {
            *used = now;
        }
    }

    fn idle_time(&self, group: &str, now: Instant) -> Duration {
        self.0.get(group).map_or(Duration::ZERO, |used| now - *used)
    }
}

/// Each group of Kafka's clients in each stream, with the longest time that it may be idle there.
fn saved_groups(catalog: &Catalog) -> Vec<(&StreamName, &str, Duration)> {
    let groups = catalog.streams().flat_map(|stream| {
        let idle_max = Duration::from_millis(stream.kafka_group_idle_ms_max());
        let groups = stream.groups.values().filter(|group| group.is_kafka);
        groups.map(move |group| (&stream.name, group.name.as_str(), idle_max))
    });
    groups.collect()
}

impl Kafka {
    /// Keeps a group of the catalog from expiring.
    pub(super) fn note_use(&self, group: &str) {
        if let Some(tenure) = self.coordinator.tenure.lock().as_mut() {
            tenure.used.renew(group, Instant::now());
        }
    }

    pub(super) async fn expire_groups(&self) {
        loop {
            sleep(EXPIRY_INTERVAL).await;
            let catalog = self.parts.node.catalog.borrow().clone();
            let saved = saved_groups(&catalog);
            if let Some(tenure) = self.coordinator.tenure.lock().as_mut() {
                tenure.used.follow(saved.iter().map(|(_, group, _)| *group), Instant::now());
            }
            for (stream, group, idle_max) in saved {
                // Each group is checked just before its deletion, because it may return while others are deleted.
                if self.idle_time(group) > idle_max {
                    let deletion = CatalogOperation::DeleteGroup { stream: stream.clone(), group: group.to_owned() };
                    let is_deleted = (self.parts.node.change)(deletion).await.is_ok();
                    tracing::info!(%stream, group, is_deleted, "a Kafka group is no longer in use");
                }
            }
        }
    }

    fn idle_time(&self, group: &str) -> Duration {
        let tenure = self.coordinator.tenure.lock();
        let without_members = tenure.as_ref().filter(|tenure| !tenure.groups.contains_key(group));
        without_members.map_or(Duration::ZERO, |tenure| tenure.used.idle_time(group, Instant::now()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_idle_time_begins_with_the_last_use_or_when_the_coordinator_first_sees_the_group() {
        let start = Instant::now();
        let hour = |hours: u32| start + EXPIRY_INTERVAL * hours;
        let mut used = LastUse::default();
        used.follow(["idle", "busy", "deleted"].into_iter(), hour(0));
        used.renew("busy", hour(2));
        used.follow(["idle", "busy", "new"].into_iter(), hour(3));
        let idle = ["idle", "busy", "new", "deleted"].map(|group| used.idle_time(group, hour(4)));
        assert_eq!(idle, [4, 2, 1, 0].map(|hours: u32| EXPIRY_INTERVAL * hours));
    }
}
