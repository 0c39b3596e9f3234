//! Which scheduled backups are kept: the recent ones, then the first of each hour, then the first of each day. Pure.
//!
//! Holds: the newest complete backups stay, however old they are. A partial backup never takes the place of a complete one.
//! Partial backups are thinned out like complete ones, because they are the only current copies of the intact streams.
//! Likewise, a damaged backup never replaces an undamaged one. A jump of the clock adds at most one period to the ages.
//! The last backup before a rollback or a recovery is not thinned out, because only it has all the records that were lost.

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
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Made {
    pub(super) id: String,
    pub(super) created: UnixMillis,
    /// See [`crate::Backup::order_ms`].
    pub(super) order: Option<UnixMillis>,
    /// The interval of the schedule.
    pub(super) every_ms: u64,
    /// Also set if it has replica warnings.
    pub(super) is_partial: bool,
    pub(super) is_damaged: bool,
    /// See [`crate::Backup::set_back_ms`].
    pub(super) set_back_ms: Option<u64>,
}

impl Made {
    pub(super) fn is_good(&self) -> bool {
        !self.is_partial && !self.is_damaged
    }
}

/// A backup with its age.
struct Aged<'b> {
    made: &'b Made,
    age_ms: u64,
}

/// The backups to which the rules apply, oldest first. If an earlier version has dated a backup after `now`, its place in
/// the order is unknown, so it counts only when its time comes.
pub(super) fn in_order(mut backups: Vec<Made>, now: UnixMillis) -> Vec<Made> {
    backups.retain(|backup| backup.order.is_some() || backup.created <= now);
    backups.sort_by_key(|backup| backup.order.unwrap_or(backup.created));
    backups
}

/// The ids of the backups to delete, oldest first. The backups are [`in_order`].
pub(super) fn expired(backups: &[Made], keep: Duration, now: UnixMillis) -> Vec<String> {
    let aged = with_ages(backups, now);
    let classes: [fn(&Made) -> bool; 3] = [|_| true, |made| !made.is_partial, Made::is_good];
    let mut kept_ids = BTreeSet::new();
    for is_member in classes {
        kept_ids.extend(kept(&Vec::from_iter(aged.iter().filter(|backup| is_member(backup.made))), keep));
    }
    backups.iter().filter(|backup| !kept_ids.contains(&backup.id)).map(|backup| backup.id.clone()).collect()
}

/// An age is the sum of the gaps between the later backups. A gap that is longer than thinning explains is an outage or a
/// jump of the clock, and its excess does not count. Otherwise a single jump would expire the whole history.
fn with_ages(backups: &[Made], now: UnixMillis) -> Vec<Aged<'_>> {
    let mut aged = Vec::<Aged<'_>>::new();
    for made in backups.iter().rev() {
        let newer = aged.last();
        let newer_age_ms = newer.map_or(0, |newer| newer.age_ms);
        let slack_ms = 2 * newer.map_or(0, |newer| newer.made.every_ms).max(made.every_ms);
        let gap_ms_max = period_ms(newer_age_ms + HOUR_MS + slack_ms) + slack_ms;
        let gap_ms = newer.map_or(now, |newer| newer.made.created).0.saturating_sub(made.created.0);
        aged.push(Aged { made, age_ms: newer_age_ms + gap_ms.min(gap_ms_max) });
    }
    aged.reverse();
    aged
}

/// The period of which the first backup is kept at this age.
fn period_ms(age_ms: u64) -> u64 {
    if age_ms <= HOURLY_MS { HOUR_MS } else { DAY_MS }
}

/// The ids of those among `backups` that stay.
fn kept<'b>(backups: &[&Aged<'b>], keep: Duration) -> BTreeSet<&'b String> {
    let mut before: Option<UnixMillis> = None;
    let mut kept = BTreeSet::new();
    for (backup, newer) in backups.iter().zip((0..backups.len()).rev()) {
        let Aged { made, age_ms } = **backup;
        let period = |time: UnixMillis| time.0 / period_ms(age_ms);
        let is_first = before.replace(made.created).is_none_or(|before| period(before) != period(made.created));
        let is_recent = newer < RECENT_MAX && age_ms <= HOUR_MS;
        let precedes_loss = newer > 0 && backups[backups.len() - newer].made.set_back_ms != made.set_back_ms;
        if newer < NEWEST || u128::from(age_ms) <= keep.as_millis() && (is_recent || is_first || precedes_loss) {
            kept.insert(&made.id);
        }
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    fn made(secs: u64, is_partial: bool) -> Made {
        let created = UnixMillis(secs * 1000);
        Made {
            id: secs.to_string(),
            created,
            order: Some(created),
            every_ms: 30_000,
            is_partial,
            is_damaged: false,
            set_back_ms: None,
        }
    }

    fn expired(backups: Vec<Made>, keep: Duration, now: UnixMillis) -> Vec<String> {
        super::expired(&in_order(backups, now), keep, now)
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
    fn the_last_backup_before_a_loss_stays_for_the_whole_period() {
        let after_loss = |secs| Made { set_back_ms: (secs > 600).then_some(615_000), ..made(secs, false) };
        let expired_at = |until: u64| {
            let backups = Vec::from_iter((0..=until).step_by(300).map(after_loss));
            expired(backups, Duration::from_secs(86_400), UnixMillis(until * 1000))
        };
        let is_expired = |until, id: &str| expired_at(until).iter().any(|expired| expired == id);
        assert_eq!(["300", "600", "900"].map(|id| is_expired(36_000, id)), [true, false, true]);
        assert!(is_expired(90_000, "600"));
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
    fn a_clock_that_jumps_ahead_by_a_year_costs_one_hour_of_history() {
        let year_secs = 365 * 86_400;
        let times = (0..24).map(|hour| hour * 3600).chain([year_secs, year_secs + 30, year_secs + 60]);
        let backups = times.map(|secs| made(secs, false)).collect();
        assert_eq!(expired(backups, Duration::from_millis(DAY_MS), UnixMillis((year_secs + 60) * 1000)), ["0"]);
    }

    #[test]
    fn backups_from_a_clock_that_was_ahead_expire_like_others() {
        let ahead = made(900_000, false);
        let later =
            (1..=4).map(|hour| Made { order: Some(UnixMillis(900_000_000 + hour)), ..made(hour * 3600, false) });
        let backups = later.chain([ahead]).collect();
        assert_eq!(expired(backups, Duration::from_secs(7_200), UnixMillis(4 * HOUR_MS)), ["900000", "3600"]);
    }

    #[test]
    fn backups_of_an_earlier_version_from_a_clock_that_was_ahead_displace_none() {
        let backups = [1, 2, 3, 900_001, 900_002, 900_003].map(|secs| Made { order: None, ..made(secs, false) });
        assert!(expired(backups.into(), Duration::from_secs(1), UnixMillis(3_000)).is_empty());
    }
}
