//! When the workers of a KCL application last renewed a lease. Leases contain no time, so the leader notes it.
//!
//! Holds: the stored time is at most [`STORE_INTERVAL_MS`] older than the one that the leader remembers. A table without
//! any activity has not been used since the cluster began to note it.

use imbl::OrdMap;
use serde::{Deserialize, Serialize};
use thalweg_types::UnixMillis;

use super::Tables;
use super::leases::{LEASE_KEY, split_key};
use crate::recorded::Setting;
use crate::request::{Change, Command, ItemWrite};
use crate::{Item, Write};

const STORE_INTERVAL_MS: u64 = 10_000;
/// A renewal after a longer pause is a new start of the application.
const RESTART_AFTER_MS: u64 = 120_000;

/// Times in milliseconds since the epoch; 0 if no worker has held a lease yet. The newer value is the greater one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Activity {
    /// When a worker last took, renewed or checkpointed a lease.
    pub renewed_ms: u64,
    /// When the workers last started.
    pub started_ms: u64,
}

impl Activity {
    fn renewed(self, now: UnixMillis) -> Activity {
        let is_start = now.0.saturating_sub(self.renewed_ms) > RESTART_AFTER_MS;
        Activity { renewed_ms: now.0, started_ms: if is_start { now.0 } else { self.started_ms } }
    }
}

/// What a leader has seen, by table. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct RecentActivity(OrdMap<String, Activity>);

impl RecentActivity {
    /// Notes the writes that a leader is about to propose. Returns further writes that store the activity, which replicas
    /// below feature level 6 cannot read.
    pub fn note(&mut self, writes: &[Write], tables: &Tables, now: UnixMillis) -> Vec<Write> {
        if self.0.len() > tables.tables.len() {
            self.0 = std::mem::take(&mut self.0).into_iter().filter(|(name, _)| tables.table(name).is_ok()).collect();
        }
        let mut unstored = OrdMap::new();
        for Write(command) in writes {
            let (table, is_renewal) = match command {
                Command::Create { table, definition, .. } | Command::Load { table, definition, .. }
                    if definition.key == LEASE_KEY =>
                {
                    (table, false)
                }
                Command::Item(write, _) if is_renewal(write) && tables.table(&write.table).is_ok() => {
                    (&write.table, true)
                }
                _ => continue,
            };
            let known = self.of(table, tables).unwrap_or_default();
            let activity = if is_renewal { known.renewed(now) } else { known };
            self.0.insert(table.clone(), activity);
            let is_current = |stored: Activity| stored.renewed_ms.abs_diff(now.0) < STORE_INTERVAL_MS;
            if !is_renewal || !stored(table, tables).is_some_and(is_current) {
                unstored.insert(table.clone(), activity);
            }
        }
        let store = |(table, activity)| Write(Command::Record { table, settings: vec![Setting::Activity(activity)] });
        unstored.into_iter().map(store).collect()
    }

    pub(super) fn of(&self, table: &str, tables: &Tables) -> Option<Activity> {
        self.0.get(table).copied().max(stored(table, tables))
    }
}

fn stored(table: &str, tables: &Tables) -> Option<Activity> {
    tables.tables.get(table)?.recorded.activity
}

fn is_renewal(write: &ItemWrite) -> bool {
    let is_lease = |item: &Item| item.get(LEASE_KEY).and_then(|key| split_key(key.as_text()?)).is_some();
    match &write.change {
        Change::Update(key, _) => is_lease(key),
        Change::Put(item) => is_lease(item) && item.contains_key("leaseOwner"),
        Change::Delete(_) | Change::Check(_) => false,
    }
}
