//! The source of a standby: which cluster to follow, and whether it is running again after the standby was opened.
//!
//! Holds: this module only reads, so an open standby affects its source only through an explicit takeover.

use std::time::Duration;

use thalweg_backup::follow::{Finder, Writer, last_active, writers};
use thalweg_backup::location::Store;
use thalweg_backup::owners::{RENEWAL_INTERVAL_MAX, Signs};
use thalweg_catalog::{Catalog, OwnershipChange, StandbyPhase, StorageAddress, TroubleCause};
use thalweg_types::UnixMillis;
use tracing::debug;

use crate::{Failure, Site};

impl Site {
    /// The other clusters that have written to a location.
    pub(crate) async fn other_writers(&self, store: &Store) -> Result<Vec<Writer>, Failure> {
        let mut found = writers(store, self.node.clock.now()).await?;
        let catalog = self.catalog();
        found.retain(|writer| catalog.cluster().is_none_or(|own| own.id != writer.cluster));
        Ok(found)
    }

    /// The cluster to follow at a location; `None` if no cluster has written there.
    pub(crate) async fn find_source(&self, store: &Store) -> Result<Option<Writer>, Failure> {
        choose(self.other_writers(store).await?)
    }

    /// Records in the catalog whether the source of this open standby is running. Ends with the node.
    pub async fn watch_source(self) {
        let due = |catalog: &Catalog| {
            let standby = catalog.standby().filter(|standby| standby.phase == StandbyPhase::Open)?;
            let source = (standby.from.clone(), standby.cluster.clone()?, standby.opened_at?);
            thalweg_ownership::is_recorded(catalog).then_some(source)
        };
        let site = &self;
        let work = |(from, source, opened_at): (StorageAddress, String, UnixMillis)| async move {
            let mut watch = SourceWatch { site, finder: Finder::default(), interval: Duration::from_secs(5) };
            loop {
                // The storage may be lost together with the source, which is no problem of this site.
                if let Err(failure) = watch.look(&from, &source, opened_at).await {
                    debug!(why = failure.0.text, "cannot check whether the source of this standby is running");
                    watch.interval = (watch.interval * 2).min(RENEWAL_INTERVAL_MAX);
                }
                tokio::time::sleep(watch.interval).await;
            }
        };
        self.node.while_leading(due, work, || ()).await;
    }
}

struct SourceWatch<'a> {
    site: &'a Site,
    finder: Finder,
    interval: Duration,
}

impl SourceWatch<'_> {
    async fn look(&mut self, from: &StorageAddress, source: &str, opened_at: UnixMillis) -> Result<(), Failure> {
        let (store, now) = (self.site.store(from)?, self.site.node.clock.now());
        let newest = self.finder.newest(&store, source, now).await?.backup;
        let every =
            newest.as_ref().and_then(|backup| backup.schedule_secs).map(|secs| Duration::from_secs(secs.into()));
        self.interval = every.map_or(RENEWAL_INTERVAL_MAX, |every| every.min(RENEWAL_INTERVAL_MAX));
        let signs = Signs::list(&store).await.map_err(thalweg_backup::BackupError::from)?;
        let is_running = last_active(source, newest.as_deref(), &signs, now).is_some_and(|active| active > opened_at);
        if self.site.catalog().ownership().is_source_running != is_running {
            self.site.owner().change(OwnershipChange::NoteSource { is_running }).await?;
        }
        Ok(())
    }
}

/// The only cluster, or else the only one that is still writing.
fn choose(mut writers: Vec<Writer>) -> Result<Option<Writer>, Failure> {
    if writers.iter().any(|writer| writer.is_writing) {
        writers.retain(|writer| writer.is_writing);
    }
    if writers.len() <= 1 {
        return Ok(writers.pop());
    }
    let describe = |writer: &Writer| match &writer.last_backup {
        Some(id) => format!("{} (last backup {id})", writer.cluster),
        None => format!("{} (no backup yet)", writer.cluster),
    };
    let (all, how) = (Vec::from_iter(writers.iter().map(describe)), if writers[0].is_writing { "all" } else { "none" });
    let text = format!(
        "the location has backups of several clusters, {how} of which are still writing: {}. Choose one with \
         --source-cluster; run `thalweg status` on a cluster to see its id",
        all.join(", ")
    );
    Err(Failure::new(TroubleCause::OtherCluster, text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_source_is_the_only_cluster_or_the_only_one_that_is_still_writing() {
        let chosen = |writing: &[bool]| {
            let writer = |(id, is_writing): (usize, &bool)| Writer {
                cluster: id.to_string(),
                last_backup: Some(format!("backup-{id}")),
                is_writing: *is_writing,
            };
            choose(writing.iter().enumerate().map(writer).collect()).map(|it| it.map(|writer| writer.cluster))
        };
        assert_eq!(chosen(&[]), Ok(None));
        assert_eq!(chosen(&[false]), Ok(Some("0".to_owned())));
        assert_eq!(chosen(&[false, true, false]), Ok(Some("1".to_owned())));
        assert!(chosen(&[false, false]).unwrap_err().0.text.contains("0 (last backup backup-0), 1 (last"));
        assert!(chosen(&[true, false, true]).unwrap_err().0.text.contains("0 (last backup backup-0), 2 (last"));
    }
}
