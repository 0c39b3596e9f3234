//! Sets and deletes the schedule of backups, and notes how its backups go.

use std::sync::Arc;

use thalweg_types::UnixMillis;

use crate::{Applied, BackupSchedule, Catalog, Outcome, ScheduleChange};

impl Catalog {
    pub(super) fn change_backup_schedule(&mut self, change: &ScheduleChange, now: UnixMillis) -> Outcome {
        let known = self.backup_schedule();
        let changed = match change {
            ScheduleChange::Set(settings) => {
                settings.check()?;
                let settings = settings.clone();
                Some(match known.filter(|known| known.settings.to.url == settings.to.url) {
                    Some(known) => BackupSchedule { settings, ..known.clone() },
                    None => BackupSchedule { settings, since: now, last: None, trouble: None },
                })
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
