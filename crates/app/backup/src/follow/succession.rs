//! Decides whether a backup comes after those that a standby has loaded, and under which time it is loaded. Pure.
//!
//! The standby's catalog identifies a backup by one time, which must never go back and from which the lag is computed.
//!
//! Holds: that time is the backup's creation time, unless the clock of the source has gone back.

use thalweg_catalog::BackupMark;
use thalweg_types::UnixMillis;

use super::finder::is_plausible;
use crate::{Backup, layout};

impl Backup {
    /// Whether it was made after the backup that a standby has loaded.
    pub fn is_newer_than(&self, loaded: &BackupMark) -> bool {
        let order = (layout::time_of_backup(&self.id), self.order());
        let is_ordered_after = order > (layout::time_of_backup(&loaded.id), loaded.created_at);
        // The order does not continue if the backups move to another location.
        self.id != loaded.id && (is_ordered_after || self.created_ms > loaded.created_at.0)
    }

    /// The time under which a standby loads it, which has `begun` to load the backup of that time. `None` if the standby
    /// must not load it.
    pub fn load_time(&self, loaded: Option<&BackupMark>, begun: UnixMillis, now: UnixMillis) -> Option<UnixMillis> {
        let earliest = match loaded {
            Some(loaded) if loaded.id == self.id => return Some(loaded.created_at).filter(|time| *time >= begun),
            Some(loaded) if !self.is_newer_than(loaded) => return None,
            Some(loaded) => begun.max(UnixMillis(loaded.created_at.0 + 1)),
            None => begun,
        };
        // If the clock has gone back, the time of a rollback does not show whether the standby has loaded the lost records.
        let order = Some(self.order()).filter(|order| is_plausible(*order, now) && self.set_back_ms.is_none());
        [UnixMillis(self.created_ms)].into_iter().chain(order).find(|time| *time >= earliest)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const NOW: UnixMillis = UnixMillis(1_800_000_000_000);
    const DAY: u64 = 86_400_000;

    fn backup(created_ms: u64, order_ms: u64) -> Backup {
        let id = format!("{}-{:08x}", layout::time(UnixMillis(order_ms)), order_ms % 1000);
        Backup { id, created_ms, order_ms: Some(order_ms), ..Backup::default() }
    }

    fn time_after(loaded: &Backup, next: &Backup) -> Option<u64> {
        let loaded = BackupMark { id: loaded.id.clone(), created_at: UnixMillis(loaded.created_ms) };
        next.load_time(Some(&loaded), loaded.created_at, NOW).map(|time| time.0)
    }

    #[test]
    fn ids_that_are_ahead_do_not_hide_the_lag_or_the_backups_at_a_new_location() {
        let loaded = backup(NOW.0 - 60_000, NOW.0 + DAY);
        assert_eq!(time_after(&loaded, &backup(NOW.0, NOW.0 + DAY + 250)), Some(NOW.0));
        assert_eq!(time_after(&loaded, &backup(NOW.0, NOW.0)), Some(NOW.0));
        assert_eq!(time_after(&loaded, &backup(NOW.0 - DAY, NOW.0 + DAY + 250)), None);
    }

    #[test]
    fn a_rollback_is_not_loaded_under_an_adjusted_time() {
        let rolled_back = Backup { set_back_ms: Some(NOW.0 - DAY), ..backup(NOW.0 - DAY, NOW.0 + 250) };
        assert_eq!(time_after(&backup(NOW.0, NOW.0), &rolled_back), None);
    }

    proptest! {
        #[test]
        fn a_standby_follows_a_clock_that_goes_back_and_never_returns_to_an_older_backup(
            behind in prop::collection::vec(prop_oneof![0..2_000_u64, 0..DAY], 1..12),
        ) {
            let mut earlier = Vec::<Backup>::new();
            let mut loaded = None::<BackupMark>;
            for created_ms in behind.into_iter().map(|behind| NOW.0 - behind) {
                let newest = earlier.last().map_or(0, |last| last.order().0);
                let next = backup(created_ms, if created_ms > newest { created_ms } else { newest + 250 });
                let begun = loaded.as_ref().map_or(UnixMillis(0), |loaded| loaded.created_at);
                let time = next.load_time(loaded.as_ref(), begun, NOW).unwrap();
                prop_assert!(time > begun);
                prop_assert_eq!(next.load_time(loaded.as_ref(), time, NOW), Some(time), "an interrupted load");
                let mark = BackupMark { id: next.id.clone(), created_at: time };
                prop_assert!(!next.is_newer_than(&mark));
                prop_assert!(earlier.iter().all(|older| older.load_time(Some(&mark), time, NOW).is_none()));
                loaded = Some(mark);
                earlier.push(next);
            }
        }
    }
}
