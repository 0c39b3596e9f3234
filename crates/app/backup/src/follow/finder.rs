//! Finds the newest backup that a standby can load: one that lists all streams of its source.
//!
//! Holds: a look costs one listing, and one read for each new backup that is not older than the one that it finds.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::StreamExt;
use thalweg_types::UnixMillis;

use crate::location::Store;
use crate::manifest::{self, Backup};
use crate::order::newest_first;
use crate::{BackupError, ManifestError, layout};

/// How far the clock of the source may be ahead. A standby loads no older backup after a newer one, so a backup from a
/// clock that is far ahead would stop it.
const AHEAD_MS_MAX: u64 = 5 * 60_000;

pub(super) fn is_plausible(time: UnixMillis, now: UnixMillis) -> bool {
    time.0 <= now.0.saturating_add(AHEAD_MS_MAX)
}

/// Watches the backups at one location.
#[derive(Debug, Default)]
pub struct Finder {
    /// Backups that cannot be loaded, with their cluster if it is another one.
    passed_over: BTreeMap<String, Option<String>>,
    /// Backups from a clock that is far ahead, with their creation times. An id does not show that time.
    ahead: BTreeMap<String, UnixMillis>,
    found: Option<Arc<Backup>>,
}

/// The result of a look.
#[derive(Debug, Default)]
pub struct Newest {
    /// The backup.
    pub backup: Option<Arc<Backup>>,
    /// Why a newer one cannot be read.
    pub unreadable: Option<ManifestError>,
    /// Another cluster that has made a newer one.
    pub other_cluster: Option<String>,
}

pub(super) fn is_loadable(backup: &Backup) -> bool {
    // A backup by hand names no cluster if it has no streams.
    let has_all = backup.lists_everything() && backup.has_all_jobs;
    has_all && !backup.without_majority && !backup.cluster.is_empty()
}

impl Finder {
    /// Looks for the newest backup of a cluster, which is the same in all calls.
    pub async fn newest(&mut self, store: &Store, cluster: &str, now: UnixMillis) -> Result<Newest, BackupError> {
        let ids = manifest::ids(store).await?;
        self.passed_over.retain(|id, _| ids.contains(id));
        self.ahead.retain(|id, created| ids.contains(id) && !is_plausible(*created, now));
        let mut newest = Newest::default();
        let is_candidate = |id: &String| !self.ahead.contains_key(id) && !self.passed_over.contains_key(id);
        let ids = Vec::from_iter(ids.into_iter().filter(is_candidate));
        let known = &self.found.clone();
        let read = |id: String| async move {
            match known.clone().filter(|known| known.id == id) {
                Some(known) => Ok(known),
                None => manifest::read_backup(store, &id).await.map(Arc::new),
            }
        };
        let mut backups = newest_first(&ids, read).boxed();
        while newest.backup.is_none()
            && let Some(read) = backups.next().await
        {
            match read {
                Ok(backup) if !is_plausible(UnixMillis(backup.created_ms), now) => {
                    self.ahead.insert(backup.id.clone(), UnixMillis(backup.created_ms));
                }
                Ok(backup) if is_loadable(&backup) && backup.cluster == cluster => newest.backup = Some(backup),
                Ok(backup) => {
                    self.passed_over.insert(backup.id.clone(), is_loadable(&backup).then(|| backup.cluster.clone()));
                }
                Err(BackupError::Manifest(ManifestError::Unknown { .. })) => {}
                Err(BackupError::Manifest(error)) => newest.unreadable = newest.unreadable.or(Some(error)),
                Err(error) => return Err(error),
            }
        }
        let found_at = newest.backup.as_ref().and_then(|found| layout::time_of_backup(&found.id));
        let mut newer = self.passed_over.iter().rev().take_while(|(id, _)| layout::time_of_backup(id) >= found_at);
        newest.other_cluster = newer.find_map(|(_, cluster)| cluster.clone());
        self.found.clone_from(&newest.backup);
        Ok(newest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::Made;
    use crate::order::order_test::back_up;

    async fn write(store: &Store, ms: u64, cluster: &str, made: Made) {
        manifest::write_backup(store, UnixMillis(ms), cluster.to_owned(), made, Vec::new(), Vec::new()).await.unwrap();
    }

    #[tokio::test]
    async fn a_backup_from_a_clock_that_was_ahead_does_not_become_the_newest_when_its_time_comes() {
        let (store, mut finder) = (Store::in_memory(), Finder::default());
        back_up(&store, 9_000_000, Some(30)).await;
        let last = back_up(&store, 1_000, Some(30)).await;
        for now in [1_000, 9_000_000].map(UnixMillis) {
            assert_eq!(finder.newest(&store, "a", now).await.unwrap().backup.as_deref(), Some(&last));
        }
    }

    #[tokio::test]
    async fn only_a_complete_backup_of_the_source_from_a_plausible_time_is_found() {
        let (store, mut finder) = (Store::in_memory(), Finder::default());
        let whole = Made { all_streams: true, has_all_jobs: true, ..Made::default() };
        for ms in [1_000, 2_100, 2_900, 2_500, 9_000_000] {
            write(&store, ms, "a", whole.clone()).await;
        }
        write(&store, 3_000, "a", Made::default()).await;
        write(&store, 3_500, "a", Made { has_all_jobs: false, ..whole.clone() }).await;
        write(&store, 4_000, "a", Made { missing_tables: true, ..whole.clone() }).await;
        write(&store, 5_000, "a", Made { without_majority: true, ..whole.clone() }).await;
        write(&store, 6_000, "b", whole).await;
        store.put(&layout::backup_object("19700101T000007Z-00000000"), vec!["cut".into()]).await.unwrap();
        for _ in 0..2 {
            let newest = finder.newest(&store, "a", UnixMillis(8_000)).await.unwrap();
            assert_eq!((newest.backup.unwrap().created_ms, newest.other_cluster.as_deref()), (2_900, Some("b")));
            assert!(newest.unreadable.is_some());
        }
        let writers = crate::follow::writers(&store, UnixMillis(8_000)).await.unwrap();
        assert_eq!(Vec::from_iter(writers.iter().map(|writer| &writer.cluster)), ["a", "b"]);
    }
}
