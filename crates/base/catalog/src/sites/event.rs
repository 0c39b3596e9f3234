//! What the event log shows of scheduled backups, of a standby, and of the cluster's ownership.

use serde::{Deserialize, Serialize};

use crate::{
    BackupTrouble, Catalog, Dispute, EventKind, OwnedLocation, OwnershipChange, ScheduleChange, StaleStreams,
    StandbyChange,
};

/// The events.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[allow(missing_docs, reason = "the text of each says it")]
pub enum SiteEvent {
    ScheduleSet { to: String, every_secs: u32 },
    ScheduleDeleted,
    BackupsFail { why: String },
    BackupsWork,
    Follows { from: String },
    Stopped,
    LoadingFails { why: String },
    LoadingWorks,
    Reloads,
    Opening { force: bool },
    Opened { backup: Option<String> },
    Disputed { location: OwnedLocation, dispute: Dispute },
    TakenOver { location: OwnedLocation },
    SourceRuns,
}

impl SiteEvent {
    pub(crate) fn name(&self) -> &'static str {
        match self {
            SiteEvent::ScheduleSet { .. } => "backup_schedule_set",
            SiteEvent::ScheduleDeleted => "backup_schedule_deleted",
            SiteEvent::BackupsFail { .. } => "backups_fail",
            SiteEvent::BackupsWork => "backups_work",
            SiteEvent::Follows { .. } => "standby_follows",
            SiteEvent::Stopped => "standby_stopped",
            SiteEvent::LoadingFails { .. } => "standby_fails",
            SiteEvent::LoadingWorks => "standby_works",
            SiteEvent::Reloads => "standby_reloads",
            SiteEvent::Opening { .. } => "standby_opening",
            SiteEvent::Opened { .. } => "standby_opened",
            SiteEvent::Disputed { .. } => "ownership_disputed",
            SiteEvent::TakenOver { .. } => "ownership_taken",
            SiteEvent::SourceRuns => "standby_source_runs",
        }
    }

    pub(crate) fn what(&self) -> String {
        match self {
            SiteEvent::ScheduleSet { to, every_secs } => format!("backups to {to} are scheduled every {every_secs} s"),
            SiteEvent::ScheduleDeleted => "the backup schedule was deleted".to_owned(),
            SiteEvent::BackupsFail { .. } => "scheduled backups are failing".to_owned(),
            SiteEvent::BackupsWork => "scheduled backups are working again".to_owned(),
            SiteEvent::Follows { from } => format!("the cluster is a standby, and follows the backups in {from}"),
            SiteEvent::Stopped => "the cluster is no longer a standby".to_owned(),
            SiteEvent::LoadingFails { .. } => "the standby cannot load backups".to_owned(),
            SiteEvent::LoadingWorks => "the standby has resumed loading backups".to_owned(),
            SiteEvent::Reloads => "the standby is reloading shards on other nodes".to_owned(),
            SiteEvent::Opening { force: false } => "the standby is being promoted".to_owned(),
            SiteEvent::Opening { force: true } => {
                "the standby is being promoted by force, even if records are missing".to_owned()
            }
            SiteEvent::Opened { backup: Some(id) } => format!("the standby was promoted with the data of backup {id}"),
            SiteEvent::Opened { backup: None } => {
                "the standby was promoted before it had loaded a complete backup".to_owned()
            }
            SiteEvent::Disputed { location, dispute: Dispute::Displaced } => {
                format!("another cluster owns the {} location", location.name())
            }
            SiteEvent::Disputed { location, dispute: Dispute::Contested } => {
                format!("another cluster with the same id has tried to use the {} location", location.name())
            }
            SiteEvent::Disputed { dispute: Dispute::TakenOver { by }, .. } => {
                format!("the standby {by} has taken over from this cluster")
            }
            SiteEvent::TakenOver { location } => {
                format!("this cluster has taken over the {} location", location.name())
            }
            SiteEvent::SourceRuns => "the source of this promoted standby is still running".to_owned(),
        }
    }

    pub(crate) fn why(&self) -> String {
        match self {
            SiteEvent::BackupsFail { why } | SiteEvent::LoadingFails { why } => why.clone(),
            SiteEvent::Reloads => "the node that held them is dead or draining".to_owned(),
            _ => String::new(),
        }
    }
}

/// Only the beginning and the end of trouble are events.
fn of_trouble(
    (before, after): (Option<&BackupTrouble>, Option<&BackupTrouble>),
    fails: fn(String) -> SiteEvent,
    works: SiteEvent,
) -> Option<SiteEvent> {
    match (before, after) {
        (None, Some(trouble)) => Some(fails(trouble.text.clone())),
        (Some(_), None) => Some(works),
        _ => None,
    }
}

/// The same for streams that fall behind the others.
fn of_stale(
    was_stale: bool,
    stale: &StaleStreams,
    fails: fn(String) -> SiteEvent,
    works: SiteEvent,
) -> Option<SiteEvent> {
    match (was_stale, stale.oldest.first()) {
        (false, Some(oldest)) => Some(fails(format!("some streams are behind: {}", oldest.why))),
        (true, None) => Some(works),
        _ => None,
    }
}

impl OwnershipChange {
    /// The event of a change that had an effect.
    pub(crate) fn event(&self) -> Option<EventKind> {
        let event = match self {
            OwnershipChange::Note { location, dispute, .. } => {
                SiteEvent::Disputed { location: *location, dispute: dispute.clone()? }
            }
            OwnershipChange::Take { location, .. } => SiteEvent::TakenOver { location: *location },
            OwnershipChange::NoteSource { is_running: true } => SiteEvent::SourceRuns,
            OwnershipChange::NoteSource { is_running: false }
            | OwnershipChange::Renew { .. }
            | OwnershipChange::Settle { .. }
            | OwnershipChange::ReleaseJobs => return None,
        };
        Some(EventKind::Site { event })
    }
}

impl ScheduleChange {
    /// The event of a change that had an effect.
    pub(crate) fn event(&self, before: &Catalog) -> Option<EventKind> {
        let event = match self {
            ScheduleChange::Set(set) | ScheduleChange::SetSuspended { settings: set, .. } => {
                SiteEvent::ScheduleSet { to: set.to.url.clone(), every_secs: set.every_secs }
            }
            ScheduleChange::Resume => SiteEvent::TakenOver { location: OwnedLocation::Backups },
            ScheduleChange::NoteStale { stale, .. } => {
                let was_stale = !before.backup_schedule()?.stale.is_empty();
                of_stale(was_stale, stale, |why| SiteEvent::BackupsFail { why }, SiteEvent::BackupsWork)?
            }
            ScheduleChange::Delete => SiteEvent::ScheduleDeleted,
            ScheduleChange::Note { trouble, .. } => {
                let troubles = (before.backup_schedule()?.trouble.as_ref(), trouble.as_ref());
                of_trouble(troubles, |why| SiteEvent::BackupsFail { why }, SiteEvent::BackupsWork)?
            }
        };
        Some(EventKind::Site { event })
    }
}

impl StandbyChange {
    /// The event of a change that had an effect.
    pub(crate) fn event(&self, before: &Catalog) -> Option<EventKind> {
        let event = match self {
            StandbyChange::Follow { from, .. } => SiteEvent::Follows { from: from.url.clone() },
            StandbyChange::Stop => SiteEvent::Stopped,
            StandbyChange::Open { force } => SiteEvent::Opening { force: *force },
            StandbyChange::Define { definition, .. } if before.followed_stream(definition.id).is_none() => {
                let (stream, shards) = (definition.name.clone(), definition.leaves().count() as u32);
                return Some(EventKind::StreamCreated { stream, shards, mode: definition.settings.mode });
            }
            StandbyChange::Forget { source, .. } => {
                return Some(EventKind::StreamDeleted { stream: before.followed_stream(*source)?.name.clone() });
            }
            StandbyChange::Move { .. } if before.standby()?.reloading_from.is_none() => SiteEvent::Reloads,
            StandbyChange::Note { trouble } => {
                let troubles = (before.standby()?.trouble.as_ref(), trouble.as_ref());
                of_trouble(troubles, |why| SiteEvent::LoadingFails { why }, SiteEvent::LoadingWorks)?
            }
            StandbyChange::NoteStale { stale, .. } => {
                let was_stale = !before.standby()?.stale.is_empty();
                of_stale(was_stale, stale, |why| SiteEvent::LoadingFails { why }, SiteEvent::LoadingWorks)?
            }
            StandbyChange::Opened => {
                SiteEvent::Opened { backup: before.standby()?.loaded.as_ref().map(|loaded| loaded.id.clone()) }
            }
            StandbyChange::Begin { .. }
            | StandbyChange::SetOffsetGap { .. }
            | StandbyChange::NoteWriter { .. }
            | StandbyChange::NotePositions { .. }
            | StandbyChange::NoteRefusal { .. }
            | StandbyChange::Define { .. }
            | StandbyChange::Move { .. }
            | StandbyChange::Loaded { .. }
            | StandbyChange::Seal { .. }
            | StandbyChange::OpenStream { .. }
            | StandbyChange::Put { .. } => return None,
        };
        Some(EventKind::Site { event })
    }
}
