//! How the schedule and the standby are, for callers and among the problems of the node that leads. The rules are pure.
//!
//! Holds: a problem names no stream and no object, because every access key may read it.

use std::collections::BTreeSet;
use std::time::Duration;

use thalweg_catalog::{
    BackupTrouble, Catalog, JOBS_HELD, JobTerms, StaleStreams, StandbyPhase, StorageAddress, TroubleCause,
};
use thalweg_ownership::suspension;
use thalweg_proto::v1::{
    BackupFailure, BackupLocation, BackupScheduleDescription, SourceStream, StandbyDescription, StandbyState,
};
use thalweg_types::UnixMillis;

use crate::{Site, stale};

/// Time between two looks at the problems.
const INTERVAL: Duration = Duration::from_secs(1);

impl Site {
    /// Tells `problems` what needs attention, while this node leads. Ends with the node.
    pub async fn report(self, set: impl Fn(Vec<String>) + Send + Sync) {
        let due = |catalog: &Catalog| {
            (catalog.backup_schedule().is_some() || catalog.closed_standby().is_some()).then_some(())
        };
        let work = |()| async {
            loop {
                set(problems(&self.catalog(), &self.terms(), self.node.clock.now()));
                tokio::time::sleep(INTERVAL).await;
            }
        };
        self.node.while_leading(due, work, || set(Vec::new())).await;
    }
}

/// Whether the backup after the one of this time should have been there long ago.
pub(crate) fn is_overdue(last: UnixMillis, every_secs: u32, now: UnixMillis) -> bool {
    now.0.saturating_sub(last.0) > (2 * u64::from(every_secs) + 120) * 1000
}

fn problems(catalog: &Catalog, terms: &JobTerms, now: UnixMillis) -> Vec<String> {
    let told = |what: &str, trouble: &BackupTrouble, command: &str| {
        let (cause, remedy) = explained(trouble.cause);
        format!("{what}, because {cause}: {remedy}; `thalweg {command}` shows the error")
    };
    if let Some(standby) = catalog.closed_standby() {
        let reloads = "the standby is reloading the shards of a lost or draining node, and cannot be promoted until it \
            has finished";
        let trouble =
            standby.trouble.as_ref().map(|trouble| told("the standby makes no progress", trouble, "standby status"));
        let outdated = stale::outdated(catalog).next().map(|_| stale::OUTDATED);
        let stale = behind(&standby.stale, "the standby lacks", "standby status");
        let recalled = "the standby lacks old records that a lower retention was hiding when it loaded their stream, and \
            that the source has brought back since: run `thalweg standby stop` and then `thalweg standby follow` again";
        let lacks = [
            standby.reloading_from.map(|_| reloads),
            catalog.streams_lacking_recalled().next().map(|_| recalled),
            outdated,
        ];
        return trouble.into_iter().chain(stale).chain(lacks.into_iter().flatten().map(str::to_owned)).collect();
    }
    let (Some(schedule), Some(until)) = (catalog.backup_schedule(), catalog.backed_up_until()) else {
        return Vec::new();
    };
    let slow = "the scheduled backups are overdue, because a backup takes longer than the backup interval: if this is \
        the first backup, wait for it; otherwise, increase the bandwidth to the storage";
    if terms.is_move_unconfirmed {
        return vec![format!("no scheduled backups are made while {JOBS_HELD}")];
    }
    // The ownership of the cluster reports the other reasons for which no backups are made.
    if suspension(catalog, terms).is_some() {
        return Vec::new();
    }
    let last = schedule.last.as_ref().map_or(until, |last| last.created_at);
    let failing = match &schedule.trouble {
        Some(trouble) => {
            Some(told("scheduled backups cannot be created or deleted", trouble, "backup schedule describe"))
        }
        None => is_overdue(last, schedule.settings.every_secs, now).then(|| slow.to_owned()),
    };
    failing
        .into_iter()
        .chain(behind(&schedule.stale, "the scheduled backups lack", "backup schedule describe"))
        .collect()
}

fn behind(stale: &StaleStreams, who_lacks: &str, command: &str) -> Option<String> {
    let streams = if stale.count == 1 { "1 stream".to_owned() } else { format!("{} streams", stale.count) };
    (!stale.is_empty()).then(|| {
        format!(
            "{who_lacks} the newest records of {streams}; the other streams are protected. `thalweg {command}` shows \
             the lag and the cause for each affected stream"
        )
    })
}

/// The cause and the remedy.
fn explained(cause: TroubleCause) -> (&'static str, &'static str) {
    match cause {
        TroubleCause::Storage => (
            "the storage rejects requests or does not respond",
            "check the bucket, the permissions of its connection, and `outgoing_hosts`",
        ),
        TroubleCause::Damaged => (
            "an object of a backup is damaged or missing",
            "run `thalweg backup verify`, so that the next backup rewrites the affected records, and delete any backup \
             that cannot be read. If the object is a tiered object, restore it from a copy, or run `thalweg tiering \
             abandon` on the cluster that wrote it",
        ),
        TroubleCause::Cluster => (
            "nodes or shards reject requests or do not respond",
            "read the error; if `thalweg admin nodes` shows nodes as out of contact, start them, or remove them if they are lost",
        ),
        TroubleCause::NoBackup => (
            "no new backups are arriving",
            "look at `thalweg backup schedule describe` at the other site, or run `thalweg standby open` if that site is lost",
        ),
        TroubleCause::OtherCluster => (
            "a second cluster writes the backups, or the source was rolled back",
            "stop any copy of the source. If the source itself was recovered, replaced or rolled back, the standby may have \
             the only copy of some records: keep them with `thalweg standby open`, or delete them with `thalweg \
             standby stop` and then run `thalweg standby follow` again",
        ),
        TroubleCause::Incomplete => (
            "it cannot load some of the records in the backups",
            "remove the cause that the error names, or accept the loss with `thalweg standby open --force`",
        ),
    }
}

fn failure(trouble: &BackupTrouble) -> BackupFailure {
    let remedy = explained(trouble.cause).1.to_owned();
    BackupFailure { cause: trouble.cause.name().to_owned(), text: trouble.text.clone(), remedy }
}

fn location(address: &StorageAddress) -> Option<BackupLocation> {
    Some(BackupLocation { url: address.url.clone(), connection: address.connection.clone().unwrap_or_default() })
}

pub(crate) fn schedule(catalog: &Catalog, terms: &JobTerms, now: UnixMillis) -> Option<BackupScheduleDescription> {
    let schedule = catalog.backup_schedule()?;
    let suspended = match catalog.closed_standby() {
        Some(_) => "this cluster is a standby, and makes no backups until it is promoted".to_owned(),
        None => suspension(catalog, terms).unwrap_or_default(),
    };
    Some(BackupScheduleDescription {
        location: location(&schedule.settings.to),
        every_secs: schedule.settings.every_secs,
        keep_secs: schedule.settings.keep_secs,
        last_backup: schedule.last.as_ref().map(|last| last.id.clone()).unwrap_or_default(),
        last_backup_ms: schedule.last.as_ref().map_or(0, |last| catalog.backed_up_until().unwrap_or(last.created_at).0),
        age_ms: catalog.backed_up_until().map_or(0, |until| now.0.saturating_sub(until.0)),
        suspended,
        stale: stale::describe(&schedule.stale, now),
        failure: schedule.trouble.as_ref().map(failure),
    })
}

pub(crate) fn standby(catalog: &Catalog, now: UnixMillis) -> Option<StandbyDescription> {
    let standby = catalog.standby()?;
    let state = match standby.phase {
        StandbyPhase::Following => StandbyState::Following,
        StandbyPhase::Opening | StandbyPhase::Sealing => StandbyState::Opening,
        StandbyPhase::Open => StandbyState::Open,
    };
    let has_holes = standby.unread.as_ref().is_some_and(|unread| unread.cause == TroubleCause::Incomplete)
        || stale::outdated(catalog).next().is_some();
    Some(StandbyDescription {
        location: location(&standby.from),
        source_cluster: standby.cluster.clone().unwrap_or_default(),
        state: state.into(),
        loaded_backup: standby.loaded.as_ref().map(|loaded| loaded.id.clone()).unwrap_or_default(),
        // Callers rely on having every record from before this time, so a stale stream holds it back.
        loaded_backup_ms: standby.loaded.as_ref().map_or(0, |_| standby.loaded_until().0),
        behind_ms: standby.opened_at.unwrap_or(now).0.saturating_sub(standby.loaded_until().0),
        // Without force, it opens only when it has loaded such shards again.
        complete: standby.is_complete() && !has_holes || standby.phase == StandbyPhase::Open && !standby.is_forced,
        streams: BTreeSet::from_iter(catalog.standby_streams().map(|(_, stream)| stream.id)).len() as u32,
        tables: standby.tables.iter().cloned().collect(),
        opened_ms: standby.opened_at.unwrap_or_default().0,
        failure: standby.trouble.as_ref().map(failure),
        stale: stale::describe(&standby.stale, standby.opened_at.unwrap_or(now)),
        position_warning: standby.position_warning.clone().unwrap_or_default(),
        unread: standby.unread.as_ref().map(|unread| unread.text.clone()).unwrap_or_default(),
    })
}

pub(crate) fn source_streams(catalog: &Catalog) -> Vec<SourceStream> {
    let streams = catalog.standby_streams().map(|(source, stream)| SourceStream {
        source_stream_id: source.0,
        name: stream.name.to_string(),
        stream_id: stream.id.0,
        ends: stream.ends.iter().map(|(shard, end)| (shard.0, *end)).collect(),
        first_own_shard: stream.first_own_shard.0,
    });
    streams.collect()
}

#[cfg(test)]
mod tests {
    use thalweg_catalog::{Command, ScheduleChange, ScheduleSettings};

    use super::*;

    #[test]
    fn a_schedule_that_fails_is_late_or_is_held_is_a_problem_that_names_no_object() {
        let (mut catalog, to) = (Catalog::new(), StorageAddress { url: "s3://b/a".to_owned(), connection: None });
        let mut change = |change| {
            catalog.apply(&Command::ChangeBackupSchedule { change: Box::new(change), now: UnixMillis(0) }).unwrap();
            catalog.clone()
        };
        let told = |catalog: &Catalog, is_held, secs: u64| {
            let terms = JobTerms { is_held, is_move_unconfirmed: is_held, ..JobTerms::default() };
            problems(catalog, &terms, UnixMillis(secs * 1000)).concat()
        };
        let set = change(ScheduleChange::Set(ScheduleSettings { to: to.clone(), every_secs: 30, keep_secs: 60 }));
        assert_eq!(told(&set, false, 100), "");
        assert!(told(&set, false, 200).contains("overdue"));
        assert!(told(&set, true, 0).contains("confirm-move"));
        let trouble = Some(BackupTrouble::new(TroubleCause::Storage, "streams/secret-plans: 403"));
        let failing = told(&change(ScheduleChange::Note { to, made: None, trouble }), false, 0);
        assert!(
            failing.contains("the permissions of its connection") && !failing.contains("secret-plans"),
            "{failing}"
        );
    }
}
