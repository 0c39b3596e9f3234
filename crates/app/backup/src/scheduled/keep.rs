//! Which scheduled backups are kept: the recent ones, then the first of each hour, then the first of each day. Pure.
//!
//! Holds: the newest complete backups stay, however old they are. A partial backup never takes the place of a complete one.
//! Partial backups are thinned out like complete ones, because they are the only current copies of the intact streams.

use std::collections::BTreeSet;
use std::time::Duration;

use thalweg_types::UnixMillis;

const HOUR_MS: u64 = 3_600_000;
const DAY_MS: u64 = 24 * HOUR_MS;
/// Backups that stay in any case. A standby or a restore may be reading them.
const NEWEST: usize = 3;
/// Most backups of the last hour.
const RECENT_MAX: usize = 120;
/// How far back there is one for each hour.
const HOURLY_MS: u64 = 2 * DAY_MS;

/// A scheduled backup.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Made {
    pub(super) created: UnixMillis,
    pub(super) id: String,
    /// Also set if it has replica warnings.
    pub(super) is_partial: bool,
}

/// The ids of the backups to delete, oldest first. Those after `now` are from a wrong clock, and count when their time comes.
pub(super) fn expired(mut backups: Vec<Made>, keep: Duration, now: UnixMillis) -> Vec<String> {
    backups.retain(|backup| backup.created <= now);
    backups.sort();
    let complete = Vec::from_iter(backups.iter().filter(|backup| !backup.is_partial));
    let mut kept_ids = kept(&complete, keep, now);
    kept_ids.extend(kept(&Vec::from_iter(&backups), keep, now));
    backups.iter().filter(|backup| !kept_ids.contains(&backup.id)).map(|backup| backup.id.clone()).collect()
}

/// The ids of those among `backups` that stay. They are sorted by time.
fn kept<'b>(backups: &[&'b Made], keep: Duration, now: UnixMillis) -> BTreeSet<&'b String> {
    let mut before: Option<UnixMillis> = None;
    let mut kept = BTreeSet::new();
    for (backup, newer) in backups.iter().zip((0..backups.len()).rev()) {
        let age_ms = now.0 - backup.created.0;
        let period_ms = if age_ms <= HOURLY_MS { HOUR_MS } else { DAY_MS };
        let is_first =
            before.replace(backup.created).is_none_or(|before| before.0 / period_ms < backup.created.0 / period_ms);
        let is_recent = newer < RECENT_MAX && age_ms <= HOUR_MS;
        if newer < NEWEST || u128::from(age_ms) <= keep.as_millis() && (is_recent || is_first) {
            kept.insert(&backup.id);
        }
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    fn made(secs: u64, is_partial: bool) -> Made {
        Made { created: UnixMillis(secs * 1000), id: secs.to_string(), is_partial }
    }

    /// The times of the backups that are left of a schedule that has run for so long.
    fn left(every_secs: u64, keep_secs: u64, until_secs: u64) -> Vec<u64> {
        let mut backups = Vec::new();
        for secs in (0..=until_secs).step_by(every_secs as usize) {
            backups.push(made(secs, false));
            let expired = expired(backups.clone(), Duration::from_secs(keep_secs), UnixMillis(secs * 1000));
            backups.retain(|backup| !expired.contains(&backup.id));
        }
        backups.iter().map(|backup| backup.created.secs()).collect()
    }

    #[test]
    fn a_day_keeps_the_last_hour_and_one_backup_of_each_hour() {
        let left = left(30, 86_400, 30 * 3600);
        let hourly: Vec<u64> = (6..=29).map(|hour| hour * 3600).collect();
        assert_eq!((left.len(), &left[..24]), (24 + RECENT_MAX, &hourly[..]));
    }

    #[test]
    fn older_backups_thin_out_to_one_a_day() {
        let left = left(1800, 10 * 86_400, 20 * 86_400);
        assert_eq!(left[..9], (10..=18).map(|day| day * 86_400).collect::<Vec<_>>());
        assert_eq!(left.len(), 8 + 49 + 1);
    }

    #[test]
    fn the_newest_complete_backups_outlast_their_time_and_any_partial_ones() {
        let backups = (1..=4).map(|secs| made(secs, false)).chain((5..=9).map(|secs| made(secs, true))).collect();
        assert_eq!(expired(backups, Duration::from_secs(1), UnixMillis(DAY_MS)), ["1", "5", "6"]);
    }

    #[test]
    fn a_stream_that_stays_stale_does_not_cost_the_others_their_hourly_backups() {
        let backups = (0..20).map(|half_hours| made(half_hours * 1800, half_hours > 0)).collect();
        let expired = expired(backups, Duration::from_millis(DAY_MS), UnixMillis(19 * HOUR_MS / 2));
        assert_eq!(expired, Vec::from_iter((0..8).map(|hour| (hour * 3600 + 1800).to_string())));
    }

    #[test]
    fn backups_from_a_clock_that_was_ahead_displace_none() {
        let backups = [1, 2, 3, 900_001, 900_002, 900_003].map(|secs| made(secs, false));
        assert!(expired(backups.into(), Duration::from_secs(1), UnixMillis(3_000)).is_empty());
    }
}
