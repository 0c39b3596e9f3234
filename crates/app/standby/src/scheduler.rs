//! Makes the backups of the schedule, and deletes those that are not kept.
//!
//! Holds: only the owner of the location makes and deletes backups, and not while it is a standby that is not open. Old
//! backups are deleted only after a new one was made, and not while another cluster contests the location.

use std::time::Duration;

use parking_lot::Mutex;
use thalweg_backup::scheduled::{Ledger, Schedule};
use thalweg_backup::tiered::TieringProbe;
use thalweg_backup::{BackupError, Free, create_scheduled};
use thalweg_catalog::{
    BackupMark, Catalog, Dispute, OwnedLocation, ScheduleChange, ScheduleSettings, StaleStreams, TroubleCause,
};
use thalweg_ownership::{OwnershipError, is_recorded, suspension};
use thalweg_types::UnixMillis;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};
use tracing::warn;

use crate::{FAILURES_TO_REPORT, Failure, PAUSES, Site, stale};

/// When a new leader first frees the objects that backups share, and when it tries again after a failure.
const SWEEP_SOON: Duration = Duration::from_secs(600);
/// The time between two of these sweeps, each of which reads all backups.
const SWEEP_INTERVAL: Duration = Duration::from_secs(6 * 3600);
/// The longest time for deleting after a backup.
const TIDY_MAX: Duration = Duration::from_secs(60);

impl Site {
    /// Carries out the schedule of backups. Ends with the node.
    pub async fn make_backups(self) {
        let (owner, may_write) = (self.owner(), watch::Sender::new(None));
        let keep = owner.keep(OwnedLocation::Backups, |outcome| {
            let outcome = match outcome {
                // These suspend the schedule, and are reported as the ownership of the cluster.
                Some(Err(OwnershipError::Held | OwnershipError::Verifying)) => None,
                Some(Err(OwnershipError::Displaced(_))) if is_recorded(&self.catalog()) => None,
                outcome => outcome.map(|outcome| outcome.map_err(Failure::from)),
            };
            may_write.send_replace(outcome);
        });
        let due = |catalog: &Catalog| {
            let is_due = catalog.closed_standby().is_none() && suspension(catalog, &self.terms()).is_none();
            let schedule = catalog.backup_schedule().filter(|_| is_due)?;
            let writer = is_recorded(catalog).then(|| catalog.ownership().writer);
            // After such a recovery, the schedule must not trust what it knows of the shards' logs.
            let cluster = catalog.cluster()?;
            Some((schedule.settings.clone(), cluster.id.clone(), writer, cluster.last_loss_ms))
        };
        let (site, may_write) = (&self, &may_write);
        let work = |(settings, cluster, writer, last_loss_ms): (ScheduleSettings, String, Option<u64>, u64)| async move {
            let mut schedule = Schedule::new(cluster, settings.every_secs);
            schedule.writer = writer;
            schedule.last_loss_ms = last_loss_ms;
            schedule.writes_patches = writer.is_some();
            let scheduler = Scheduler { site, settings, schedule, may_write, sweep_failure: Mutex::new(None) };
            futures::future::join(scheduler.back_up(), scheduler.sweep()).await;
        };
        // The keeper comes first, so that it withdraws its answer for an old location before a backup to the new one begins.
        futures::future::join(keep, self.node.while_leading(due, work, || ())).await;
    }
}

struct Scheduler<'a> {
    site: &'a Site,
    settings: ScheduleSettings,
    schedule: Schedule,
    /// Whether the location has this cluster's token; `None` until this node knows.
    may_write: &'a watch::Sender<Option<Result<(), Failure>>>,
    sweep_failure: Mutex<Option<Failure>>,
}

impl Scheduler<'_> {
    async fn back_up(&self) {
        let every = Duration::from_secs(self.settings.every_secs.into());
        let last = self.site.catalog().backup_schedule().and_then(|schedule| schedule.last.clone());
        sleep(first_pause(last.map(|last| last.created_at), every, self.site.node.clock.now())).await;
        let mut ledger = Ledger::new(self.schedule.cluster.clone());
        let mut tiering = TieringProbe::default();
        let (mut failures, mut tidy_failure) = (0, None);
        loop {
            let began = Instant::now();
            let made = self.make(&mut tiering).await;
            let is_written = made.is_ok();
            let pause = match made.and_then(|made| made) {
                Ok(mark) => {
                    failures = 0;
                    let failure = tidy_failure.clone().or_else(|| self.sweep_failure.lock().clone());
                    self.note(Some(mark), failure.map(|failure: Failure| failure.of("old backups cannot be deleted")))
                        .await;
                    every
                }
                Err(failure) => {
                    warn!(why = failure.0.text, "a scheduled backup has failed; trying again");
                    failures += 1;
                    if failures >= FAILURES_TO_REPORT {
                        self.note(None, Some(failure)).await;
                    }
                    (began.elapsed() + PAUSES.pause(failures)).min(every)
                }
            };
            if is_written && !self.is_contested() {
                tidy_failure = self.tidy(&mut ledger, Instant::now() + TIDY_MAX.min(every / 2)).await.err();
            }
            sleep_until(began + pause).await;
        }
    }

    /// Makes a backup. The inner failure is that of one which was written, and is partial.
    async fn make(&self, tiering: &mut TieringProbe) -> Result<Result<BackupMark, Failure>, Failure> {
        self.wait_for_token().await?;
        let (site, now) = (self.site, self.site.node.clock.now());
        let store = site.store(&self.settings.to)?;
        let catalog = site.node.confirmed_catalog().await?;
        let all =
            Vec::from_iter(catalog.streams().map(|stream| stream.name.clone()).filter(|name| !name.is_internal()));
        let mut schedule = self.schedule.clone();
        schedule.refers_to_tiered = catalog.tiering().is_some()
            && tiering.is_location(&site.client(), &store, now.0).await.map_err(BackupError::from)?;
        let created = create_scheduled(&site.client(), &store, &schedule, &all, &site.memory(), now).await?;
        if created.backup.has_replica_warnings() {
            warn!(backup = created.backup.id, "a scheduled backup may lack records; `thalweg backup verify` shows why");
        }
        if !created.backup.lists_everything() {
            let cause = created.outage.unwrap_or_default();
            return Ok(Err(Failure::new(TroubleCause::Cluster, cause).of("the backups are partial")));
        }
        let noted = self.note_stale(StaleStreams::new(stale::of_backup(&created.backup))).await;
        Ok(noted.map(|()| BackupMark { id: created.backup.id, created_at: now }))
    }

    async fn wait_for_token(&self) -> Result<(), Failure> {
        let mut may_write = self.may_write.subscribe();
        let known = may_write.wait_for(Option::is_some).await.ok().and_then(|known| known.clone());
        known.expect("the scheduler borrows the sender")
    }

    /// Whether a cluster that may be the original objects to this one. It would need the older backups.
    fn is_contested(&self) -> bool {
        self.site.catalog().dispute(OwnedLocation::Backups) == Some(&Dispute::Contested)
    }

    /// Comes before the note of the backup, so that the catalog never shows a stale stream as protected.
    async fn note_stale(&self, stale: StaleStreams) -> Result<(), Failure> {
        let catalog = self.site.catalog();
        if !is_recorded(&catalog) {
            return stale::as_failure(&stale);
        }
        if catalog.backup_schedule().is_some_and(|schedule| schedule.stale != stale) {
            self.site.change_schedule(ScheduleChange::NoteStale { to: self.settings.to.clone(), stale }).await?;
        }
        Ok(())
    }

    async fn note(&self, made: Option<BackupMark>, failure: Option<Failure>) {
        let note =
            ScheduleChange::Note { to: self.settings.to.clone(), made, trouble: failure.map(|failure| failure.0) };
        if let Err(error) = self.site.change_schedule(note).await {
            warn!(%error, "cannot record the outcome of a scheduled backup");
        }
    }

    async fn tidy(&self, ledger: &mut Ledger, deadline: Instant) -> Result<(), Failure> {
        let keep = Duration::from_secs(self.settings.keep_secs.into());
        Ok(ledger.tidy(&self.site.store(&self.settings.to)?, keep, self.site.node.clock.now(), deadline).await?)
    }

    /// Frees large record objects, and what interrupted work has left, as `backup delete` does. Backups go on meanwhile.
    async fn sweep(&self) {
        let mut pause = SWEEP_SOON;
        loop {
            sleep(pause).await;
            let failure = self.sweep_once().await.err();
            pause = if failure.is_some() { SWEEP_SOON } else { SWEEP_INTERVAL };
            *self.sweep_failure.lock() = failure;
        }
    }

    async fn sweep_once(&self) -> Result<(), Failure> {
        self.wait_for_token().await?;
        if self.is_contested() {
            return Ok(());
        }
        let store = self.site.store(&self.settings.to)?;
        let swept = thalweg_backup::delete(&store, &[], Free::Later, self.site.node.clock.now()).await?;
        swept.unreadable.map_or(Ok(()), |why| Err(Failure::new(TroubleCause::Damaged, why)))
    }
}

/// How long a new leader waits. The last backup may be from a clock that was ahead.
fn first_pause(last: Option<UnixMillis>, every: Duration, now: UnixMillis) -> Duration {
    last.map_or(Duration::ZERO, |last| every.saturating_sub(Duration::from_millis(now.0.saturating_sub(last.0))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_leader_keeps_the_interval_and_never_waits_longer() {
        let pause = |last: Option<u64>| {
            first_pause(last.map(UnixMillis), Duration::from_secs(30), UnixMillis(100_000)).as_secs()
        };
        assert_eq!([None, Some(90_000), Some(1), Some(999_999)].map(pause), [0, 20, 0, 30]);
    }
}
