//! The schedule on which the cluster backs itself up. The node that leads the controller makes the backups.

use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};
use thalweg_types::UnixMillis;

use crate::{BackupMark, BackupTrouble, Catalog, FeatureLevel, Refusal, SiteProblem, StaleStreams, StorageAddress};

pub(crate) const BACKUP_EVERY_SECS: RangeInclusive<u32> = 1..=86_400;
pub(crate) const BACKUP_KEEP_SECS: RangeInclusive<u32> = 1..=365 * 86_400;

/// What an operator has set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScheduleSettings {
    /// Where the backups go.
    pub to: StorageAddress,
    /// The time from the beginning of one backup to that of the next.
    pub every_secs: u32,
    /// How far back scheduled backups are kept.
    pub keep_secs: u32,
}

/// The schedule, and how it goes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupSchedule {
    /// Its settings.
    pub settings: ScheduleSettings,
    /// Since when backups go to this address.
    pub since: UnixMillis,
    /// The newest backup there that lists all streams.
    pub last: Option<BackupMark>,
    /// Why the last attempt failed.
    pub trouble: Option<BackupTrouble>,
    /// The streams whose newest records that backup lacks.
    #[serde(default, skip_serializing_if = "StaleStreams::is_empty")]
    pub stale: StaleStreams,
    /// Another cluster that was writing to the location when a file of definitions set the schedule. No backups are made.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub yields_to: Option<String>,
}

/// A change of the schedule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ScheduleChange {
    /// Creates the schedule, or replaces its settings.
    Set(ScheduleSettings),
    /// Deletes it, if there is one. Its backups stay.
    Delete,
    /// Notes the outcome of an attempt. Changes nothing if the backups go elsewhere by now.
    Note {
        /// Where the attempt wrote.
        to: StorageAddress,
        /// The backup, if it is complete.
        made: Option<BackupMark>,
        /// What has failed.
        trouble: Option<BackupTrouble>,
    },
    /// Notes the stale streams of the newest backup. Changes nothing if the backups go elsewhere by now.
    NoteStale {
        /// Where the backup is.
        to: StorageAddress,
        /// The streams.
        stale: StaleStreams,
    },
    /// As `Set`, for a location that another cluster writes to: the schedule is suspended.
    SetSuspended {
        /// The settings.
        settings: ScheduleSettings,
        /// The other cluster.
        yields_to: String,
    },
    /// Ends that suspension.
    Resume,
}

impl ScheduleChange {
    /// The level from which on all nodes understand the change.
    pub(crate) fn feature_level(&self) -> FeatureLevel {
        match self {
            ScheduleChange::Set(_) | ScheduleChange::Delete | ScheduleChange::Note { .. } => FeatureLevel::MANAGED_JOBS,
            ScheduleChange::NoteStale { .. } | ScheduleChange::SetSuspended { .. } | ScheduleChange::Resume => {
                FeatureLevel::OWNERSHIP
            }
        }
    }
}

impl ScheduleSettings {
    /// The interval if none is given: with the time to load a backup, a standby stays within a minute.
    pub const EVERY_SECS_DEFAULT: u32 = 30;
    /// How far back backups are kept if nothing is given.
    pub const KEEP_SECS_DEFAULT: u32 = 86_400;

    /// Checks the bounds.
    pub fn check(&self) -> Result<(), Refusal> {
        if !BACKUP_EVERY_SECS.contains(&self.every_secs) {
            return Err(SiteProblem::Every { secs: self.every_secs }.into());
        }
        if !BACKUP_KEEP_SECS.contains(&self.keep_secs) {
            return Err(SiteProblem::Keep { secs: self.keep_secs }.into());
        }
        self.to.check()
    }
}

impl Catalog {
    /// The schedule of backups.
    pub fn backup_schedule(&self) -> Option<&BackupSchedule> {
        self.backup_schedule.as_deref()
    }

    /// The time up to which the scheduled backups have the records of all streams. `None` if none is due: without a schedule,
    /// and in a standby that is not open.
    pub fn backed_up_until(&self) -> Option<UnixMillis> {
        let schedule = self.backup_schedule().filter(|_| self.closed_standby().is_none())?;
        let due_since = schedule.since.max(self.standby().and_then(|standby| standby.opened_at).unwrap_or_default());
        Some(schedule.stale.complete_until(schedule.last.as_ref().map_or(due_since, |last| last.created_at)))
    }
}
