//! Sets and deletes the schedule of backups, and notes how its backups go.

use std::sync::Arc;

use thalweg_types::UnixMillis;

use crate::{Applied, BackupSchedule, Catalog, Outcome, ScheduleChange, ScheduleSettings, StaleStreams};

impl Catalog {
    pub(super) fn change_backup_schedule(&mut self, change: &ScheduleChange, now: UnixMillis) -> Outcome {
        let known = self.backup_schedule();
        let changed = match change {
            ScheduleChange::Set(settings) => {
                settings.check()?;
                Some(with_settings(known, settings, now))
            }
            ScheduleChange::SetSuspended { settings, yields_to } => {
                settings.check()?;
                Some(BackupSchedule { yields_to: Some(yields_to.clone()), ..with_settings(known, settings, now) })
            }
            ScheduleChange::Resume => {
                let Some(known) = known.filter(|known| known.yields_to.is_some()) else {
                    return Ok(Applied::Unchanged);
                };
                Some(BackupSchedule { yields_to: None, since: now, ..known.clone() })
            }
            ScheduleChange::NoteStale { to, stale } => {
                let Some(known) = known.filter(|known| known.settings.to == *to) else { return Ok(Applied::Unchanged) };
                Some(BackupSchedule { stale: stale.clone(), ..known.clone() })
            }
            ScheduleChange::Delete => None,
            ScheduleChange::Note { to, made, trouble } => {
                let Some(known) = known.filter(|known| known.settings.to == *to) else { return Ok(Applied::Unchanged) };
                let last = made.clone().or_else(|| known.last.clone());
                Some(BackupSchedule { last, trouble: trouble.clone(), ..known.clone() })
            }
        };
        if changed.as_ref() == known {
            return Ok(Applied::Unchanged);
        }
        self.backup_schedule = changed.map(Arc::new);
        Ok(Applied::Changed)
    }
}

/// What is known about the backups so far stays if their location does.
fn with_settings(known: Option<&BackupSchedule>, settings: &ScheduleSettings, now: UnixMillis) -> BackupSchedule {
    let settings = settings.clone();
    match known.filter(|known| known.settings.to.url == settings.to.url) {
        Some(known) => BackupSchedule { settings, ..known.clone() },
        None => BackupSchedule {
            settings,
            since: now,
            last: None,
            trouble: None,
            stale: StaleStreams::default(),
            yields_to: None,
        },
    }
}
