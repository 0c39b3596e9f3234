//! Carries out the phases of a standby: loads each new backup, and opens it when an operator says so.
//!
//! [`backup`] loads one backup, [`stream`] one of its streams, and [`sealing`] ends the logs. [`writer`] tells the
//! source from its copies, and [`compacted`] finds topics that lack their bases.
//!
//! Holds: shards give up their records with their node only while the backups can be read, or if an operator forces it.

mod backup;
mod compacted;
mod sealing;
mod stream;
mod writer;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_backup::Backup;
use thalweg_backup::follow::{Finder, LoadedUntil, Newest, SavedStream};
use thalweg_backup::location::Store;
use thalweg_catalog::{Catalog, FeatureLevel, Standby, StandbyChange, StandbyPhase, StorageAddress, TroubleCause};
use thalweg_types::{GroupId, StreamId, UnixMillis};
use tokio::time::{Instant, sleep, timeout};
use tracing::warn;

use crate::report::is_overdue;
use crate::{FAILURES_TO_REPORT, Failure, PAUSES, Site, stale};
use writer::Origin;

/// The bounds of the time between two looks at the storage, which is a tenth of the interval of the backups.
const POLL_MIN: Duration = Duration::from_millis(200);
const POLL_MAX: Duration = Duration::from_secs(5);
/// The time between two looks while there is no backup.
const POLL_FIRST: Duration = Duration::from_secs(1);
/// How long the storage may be silent when the standby is being opened. It may be lost with the source.
const OPENING_PATIENCE: Duration = Duration::from_secs(4);
/// How long a second writer is reported after its last backup, although the source's own backups are being loaded.
const SECOND_WRITER_REPORTED: Duration = Duration::from_secs(180);

/// How far this node has loaded the log of each group.
type Loaded = Mutex<BTreeMap<GroupId, LoadedUntil>>;

/// What a follower works for. It begins again when this changes.
#[derive(Clone, PartialEq)]
struct Task {
    from: StorageAddress,
    since: UnixMillis,
    phase: StandbyPhase,
    is_forced: bool,
}

impl Site {
    /// Carries out the standby, if the cluster is one. Ends with the node.
    pub async fn follow_backups(self) {
        let due = |catalog: &Catalog| {
            let Standby { from, since, phase, is_forced, .. } = catalog.closed_standby()?;
            Some(Task { from: from.clone(), since: *since, phase: *phase, is_forced: *is_forced })
        };
        let loaded = Loaded::default();
        let work = |task| {
            let follower = Follower {
                site: &self,
                task,
                loaded: &loaded,
                finder: Finder::default(),
                streams: BTreeMap::new(),
                tables: BTreeMap::new(),
                poll: POLL_FIRST,
                second_writer: None,
            };
            follower.run()
        };
        self.node.while_leading(due, work, || ()).await;
    }
}

struct Follower<'a> {
    site: &'a Site,
    task: Task,
    loaded: &'a Loaded,
    finder: Finder,
    /// The streams of the last backup, by the SHA-256 of their objects.
    streams: BTreeMap<String, Arc<SavedStream>>,
    /// The SHA-256 of each lease table that it has loaded.
    tables: BTreeMap<String, String>,
    poll: Duration,
    /// When it last met a backup of a second writer, and why it refused that.
    second_writer: Option<(Instant, Failure)>,
}

impl Follower<'_> {
    async fn run(mut self) {
        let mut failures = 0;
        loop {
            let done = match self.task.phase {
                StandbyPhase::Following => match self.follow().await {
                    Ok(remark) => Ok(self.or_refusal(remark)),
                    Err(failure) => Err(after_refusal(self.refusal(), failure)),
                },
                StandbyPhase::Opening => self.load_last().await.map(|()| None),
                StandbyPhase::Sealing | StandbyPhase::Open => self.seal().await.map(|()| None),
            };
            let pause = match done {
                Ok(remark) => {
                    failures = 0;
                    self.note(remark).await;
                    self.poll
                }
                Err(failure) => {
                    warn!(why = failure.0.text, "the standby cannot continue; retrying");
                    failures += 1;
                    // An operator waits for the opening.
                    if failures >= FAILURES_TO_REPORT || self.task.phase != StandbyPhase::Following {
                        self.note(Some(failure)).await;
                    }
                    PAUSES.pause(failures - 1).min(POLL_MAX)
                }
            };
            sleep(pause).await;
        }
    }

    async fn note(&self, failure: Option<Failure>) {
        let trouble = failure.map(|failure| failure.0);
        if self.standby().is_ok_and(|standby| standby.trouble != trouble)
            && let Err(error) = self.site.change_standby(StandbyChange::Note { trouble }).await
        {
            warn!(%error, "cannot record the standby's status");
        }
    }

    fn standby(&self) -> Result<Standby, Failure> {
        let standby = self.site.catalog().closed_standby().cloned();
        standby.ok_or_else(|| Failure::new(TroubleCause::Cluster, "the cluster is no longer a standby"))
    }

    fn refusal(&self) -> Option<Failure> {
        self.standby().ok()?.refusal.map(Failure)
    }

    /// How an attempt is judged. It also fails if it has only found an older backup than the one that did not fit.
    fn or_refusal(&self, failure: Option<Failure>) -> Option<Failure> {
        failure.map(|failure| after_refusal(self.refusal(), failure)).or_else(|| self.refusal())
    }

    /// The time of the newest backup that was loaded as a whole.
    fn loaded_at(&self) -> Result<Option<UnixMillis>, Failure> {
        Ok(self.standby()?.loaded.map(|loaded| loaded.created_at))
    }

    /// Loads the newest backup. Returns what is wrong with the backups if that was possible.
    async fn follow(&mut self) -> Result<Option<Failure>, Failure> {
        let store = self.site.store(&self.task.from)?;
        let newest = self.look(&store).await?;
        if let Some(backup) = &newest.backup {
            self.poll = backup
                .schedule_secs
                .map_or(POLL_MAX, |secs| Duration::from_secs(secs.into()) / 10)
                .clamp(POLL_MIN, POLL_MAX);
            self.load_if_needed(&store, backup).await?;
        }
        self.second_writer.take_if(|(met, _)| met.elapsed() >= SECOND_WRITER_REPORTED);
        let second_writer = self.second_writer.as_ref().map(|(_, failure)| failure.clone());
        Ok(second_writer.or_else(|| remark(&newest, self.site.node.clock.now())))
    }

    async fn look(&mut self, store: &Store) -> Result<Newest, Failure> {
        let source = match self.standby()?.cluster {
            Some(source) => Some(source),
            None => self.site.find_source(store).await?.map(|writer| writer.cluster),
        };
        match source {
            Some(source) => Ok(self.finder.newest(store, &source, self.site.node.clock.now()).await?),
            None => Ok(Newest::default()),
        }
    }

    async fn load_if_needed(&mut self, store: &Store, backup: &Arc<Backup>) -> Result<(), Failure> {
        let (catalog, standby) = (self.site.catalog(), self.standby()?);
        let is_in_place =
            |source| catalog.followed_stream(source).is_some() && catalog.stranded_shards(source).next().is_none();
        let is_whole = standby.is_complete() && catalog.standby_streams().all(|(source, _)| is_in_place(source));
        let is_loaded = standby.loaded.as_ref().is_some_and(|loaded| !backup.is_newer_than(loaded));
        if is_whole && is_loaded {
            return Ok(());
        }
        if backup.set_back_ms.is_some_and(|set_back_ms| (1..set_back_ms).contains(&standby.begun.0)) {
            let text = "the standby has records that the source does not have, because the source was rolled back or \
                recovered, or a copy of it has written a backup to the same location. To keep these records, promote \
                the standby with `thalweg standby open`; `standby remainder` then finds the records that the source has \
                accepted since `thalweg admin rolled-back` or `admin recover` ran there. To discard them, run `standby \
                stop` and then `standby follow`";
            return Err(Failure::new(TroubleCause::OtherCluster, text));
        }
        let Some(time) = backup.load_time(standby.loaded.as_ref(), standby.begun, self.site.node.clock.now()) else {
            let id = &backup.id;
            let text = match backup.order().0 > backup.created_ms {
                true => format!(
                    "backup {id} is dated before one that the standby has loaded, because the source's clock has gone \
                     back. Correct the clock, or wait until it has caught up"
                ),
                false => format!("the backup that was being loaded has disappeared; the newest is now {id}"),
            };
            return Err(Failure::new(TroubleCause::NoBackup, text));
        };
        self.check_writer(store, backup, &standby).await?;
        let loaded = self.load(store, backup, time).await;
        if let Err(failure) = &loaded {
            self.note_if_refused(time, failure.clone()).await?;
        }
        loaded
    }

    /// Stores a lack of room in the catalog, where it outlasts this attempt and this leader.
    async fn note_if_refused(&self, backup: UnixMillis, Failure(why): Failure) -> Result<(), Failure> {
        let is_new =
            why.cause == TroubleCause::Incomplete && self.refusal().is_none() && self.loaded_at()? < Some(backup);
        if is_new && self.site.catalog().feature_level() >= FeatureLevel::STANDBY_REFUSALS {
            self.site.change_standby(StandbyChange::NoteRefusal { backup, why }).await?;
        }
        Ok(())
    }

    /// Refuses a backup that a second cluster has written under the id of the source.
    async fn check_writer(&mut self, store: &Store, backup: &Backup, standby: &Standby) -> Result<(), Failure> {
        let catalog = self.site.catalog();
        let listed: BTreeSet<StreamId> = backup.streams.iter().map(|stream| stream.stream_id).collect();
        let lacking = catalog.standby_streams().find(|(source, _)| !listed.contains(source));
        let evidence = match writer::origin(standby.writer, backup, lacking.map(|(_, stream)| &stream.name)) {
            Origin::Source => return Ok(()),
            Origin::SecondWriter(evidence) => evidence,
            Origin::ManualWithout(stream) => {
                let writers = self.site.other_writers(store).await?;
                if !writers.iter().any(|writer| writer.cluster == backup.cluster && writer.is_writing) {
                    return Ok(());
                }
                // The next scheduled backup settles whether the source has deleted the stream.
                let text = format!("backup {} is a manual backup without stream {stream}, so it is skipped", backup.id);
                return Err(Failure::new(TroubleCause::OtherCluster, text));
            }
        };
        let text = format!(
            "a second cluster writes backups with the source's cluster id, so the standby skips those backups: \
             {evidence}"
        );
        let failure = Failure::new(TroubleCause::OtherCluster, text);
        self.second_writer = Some((Instant::now(), failure.clone()));
        Err(failure)
    }

    /// Loads what is new for the last time, as far as the storage allows.
    async fn load_last(&mut self) -> Result<(), Failure> {
        let failure = self.load_newest_in_time().await.err();
        let unread = self.or_refusal(failure);
        let (is_complete, catalog) = (self.standby()?.is_complete(), self.site.catalog());
        let is_stranded = catalog.standby_streams().any(|(source, _)| catalog.stranded_shards(source).next().is_some());
        match unread {
            _ if self.task.is_forced => {}
            Some(failure) if failure.prevents_opening() => return Err(failure),
            Some(failure) if !is_complete => return Err(incomplete(&failure)),
            // It has to wait for the storage anyway, which may have a newer backup.
            Some(failure) if is_stranded && failure.0.cause == TroubleCause::Storage => {
                return Err(incomplete(&failure));
            }
            _ => {}
        }
        let unread = match self.missing_bases(unread.as_ref()).await?.or_else(|| outdated(&catalog)) {
            Some(loss) if !self.task.is_forced => return Err(loss),
            loss => loss.or(unread),
        };
        self.warn_of_deleted_input().await?;
        Ok(self.site.change_standby(StandbyChange::Seal { unread: unread.map(|failure| failure.0) }).await?)
    }

    async fn load_newest_in_time(&mut self) -> Result<(), Failure> {
        let store = self.site.store(&self.task.from)?;
        let newest = in_opening_time(self.look(&store)).await?;
        self.load_if_needed(&store, newest.backup.as_ref().ok_or_else(no_backup)?).await?;
        newest.unreadable.map_or(Ok(()), |error| Err(Failure::new(TroubleCause::Damaged, error.to_string())))
    }
}

async fn in_opening_time<T>(read: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    let silent =
        |_| Failure::new(TroubleCause::Storage, format!("the storage did not respond within {OPENING_PATIENCE:?}"));
    timeout(OPENING_PATIENCE, read).await.map_err(silent)?
}

/// A failure for another reason, such as a lost storage, does not show that the standby has room now.
fn after_refusal(refusal: Option<Failure>, failure: Failure) -> Failure {
    match refusal {
        Some(Failure(refusal)) if failure.0.cause != TroubleCause::Incomplete => {
            let text = format!("{}; the last attempt failed for another reason: {}", refusal.text, failure.0.text);
            Failure::new(TroubleCause::Incomplete, text)
        }
        _ => failure,
    }
}

fn incomplete(failure: &Failure) -> Failure {
    Failure::new(
        TroubleCause::Incomplete,
        format!("the standby lacks records, and cannot load them: {}", failure.0.text),
    )
}

/// The loss that a promotion would cause in streams that the source has repaired.
fn outdated(catalog: &Catalog) -> Option<Failure> {
    let names = Vec::from_iter(stale::outdated(catalog).map(|stream| stream.name.as_str()));
    let text = format!("{}; affected streams: {}", stale::OUTDATED, names.join(", "));
    (!names.is_empty()).then(|| Failure::new(TroubleCause::Incomplete, text))
}

fn no_backup() -> Failure {
    Failure::new(TroubleCause::NoBackup, "the location has no complete backup of all streams of the source")
}

/// What keeps a standby behind although it has loaded the newest backup.
fn remark(newest: &Newest, now: UnixMillis) -> Option<Failure> {
    if let Some(error) = &newest.unreadable {
        return Some(Failure::new(TroubleCause::Damaged, error.to_string()));
    }
    let is_stale =
        |backup: &Backup| backup.schedule_secs.is_some_and(|secs| is_overdue(UnixMillis(backup.created_ms), secs, now));
    match (&newest.backup, &newest.other_cluster) {
        (Some(backup), _) if !is_stale(backup) => None,
        (_, Some(other)) => {
            Some(Failure::new(TroubleCause::OtherCluster, format!("the newest backups are from cluster {other}")))
        }
        (Some(backup), None) => {
            Some(Failure::new(TroubleCause::NoBackup, format!("there is no complete backup newer than {}", backup.id)))
        }
        (None, None) => Some(no_backup()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_source_that_has_stopped_or_changed_its_id_is_named() {
        let cause = |schedule_secs, other: Option<&str>, now_secs: u64| {
            let backup = Some(Arc::new(Backup { schedule_secs, ..Backup::default() }));
            let newest = Newest { backup, unreadable: None, other_cluster: other.map(str::to_owned) };
            remark(&newest, UnixMillis(now_secs * 1000)).map(|failure| failure.0.cause)
        };
        assert_eq!(cause(Some(30), Some("b"), 60), None, "two clusters may share a location");
        assert_eq!(cause(Some(30), None, 600), Some(TroubleCause::NoBackup));
        assert_eq!(cause(Some(30), Some("b"), 600), Some(TroubleCause::OtherCluster));
        assert_eq!(cause(None, None, 600), None, "backups by hand have no interval");
        assert_eq!(remark(&Newest::default(), UnixMillis(0)), Some(no_backup()));
    }
}
