//! Times of day: `12:00`, `9:30:15`, `noon`, `yesterday 3pm`, `today 12:00+01:00`.
//!
//! Holds: without a day, the time is the latest such one that is not in the future.

use jiff::fmt::temporal::Pieces;
use thalweg_types::UnixMillis;

const DAY_MS: i64 = 86_400_000;

/// A time of today or yesterday.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeOfDay {
    days_ago: Option<i64>,
    since_midnight_ms: i64,
    pub(super) offset_ms: Option<i64>,
}

impl TimeOfDay {
    pub(super) fn parse(text: &str) -> Option<TimeOfDay> {
        let text = text.to_ascii_lowercase();
        let with_day = [("today", 0), ("yesterday", 1)].into_iter().find_map(|(day, days_ago)| {
            let time = text.strip_prefix(day).or_else(|| text.strip_suffix(day))?.trim();
            Some((Some(days_ago), if time.is_empty() { "0:00" } else { time }))
        });
        let (days_ago, time) = with_day.unwrap_or((None, text.as_str()));
        let (clock, offset_ms) = split_offset(time)?;
        Some(TimeOfDay { days_ago, since_midnight_ms: since_midnight_ms(clock.trim())?, offset_ms })
    }

    /// The first such time after `start`, in UTC unless it has an offset. `None` if it names its day.
    pub(super) fn first_after(self, start: UnixMillis) -> Option<UnixMillis> {
        self.days_ago.is_none().then(|| self.seen_in_zone(UnixMillis(start.0.saturating_add_signed(DAY_MS)), 0))
    }

    pub(super) fn seen_in_zone(self, now: UnixMillis, zone_ms: i64) -> UnixMillis {
        let now = now.0 as i64;
        let midnight = now - (now + self.offset_ms.unwrap_or(zone_ms)).rem_euclid(DAY_MS);
        let today = midnight + self.since_midnight_ms;
        let days_ago = self.days_ago.unwrap_or(i64::from(today > now));
        UnixMillis((today - days_ago * DAY_MS).max(0) as u64)
    }
}

/// The text before the offset, and the offset if there is one. `None` if the offset is invalid.
fn split_offset(time: &str) -> Option<(&str, Option<i64>)> {
    if let Some(clock) = ["z", "utc", "gmt"].into_iter().find_map(|zone| time.strip_suffix(zone)) {
        return Some((clock, Some(0)));
    }
    let Some(sign) = time.find(['+', '-']) else { return Some((time, None)) };
    let (clock, offset) = time.split_at(sign);
    let offset = Pieces::parse(&format!("1970-01-01T00:00{offset}")).ok()?.to_numeric_offset()?;
    Some((clock, Some(i64::from(offset.seconds()) * 1_000)))
}

fn since_midnight_ms(text: &str) -> Option<i64> {
    let text = if text == "noon" { "12:00" } else { text };
    let half =
        [("am", 0), ("pm", 12)].into_iter().find_map(|(word, hours)| Some((text.strip_suffix(word)?.trim(), hours)));
    let clock = half.map_or(text, |(clock, _)| clock);
    let mut parts: Vec<u8> = clock.split(':').map(|part| part.parse().ok()).collect::<Option<_>>()?;
    if let Some((_, hours)) = half {
        parts[0] = Some(parts[0]).filter(|hour| (1..=12).contains(hour))? % 12 + hours;
        parts.resize(parts.len().max(2), 0);
    }
    let (hour, minute, second) = match parts[..] {
        [hour @ ..24, minute @ ..60] => (hour, minute, 0),
        [hour @ ..24, minute @ ..60, second @ ..60] => (hour, minute, second),
        _ => return None,
    };
    Some(((i64::from(hour) * 60 + i64::from(minute)) * 60 + i64::from(second)) * 1_000)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::time::parse;

    #[test]
    fn a_time_of_day_is_in_the_zone_of_the_caller_unless_it_has_an_offset() {
        let instant = |text| parse(text).unwrap().seen_from(UnixMillis(0));
        let now = instant("2026-12-20T11:30:00Z");
        for (typed, meant) in [
            ("noon", "2026-12-20T11:00:00Z"),
            ("12 AM", "2026-12-19T23:00:00Z"),
            ("1:05pm", "2026-12-19T12:05:00Z"),
            ("today 1:05pm", "2026-12-20T12:05:00Z"),
            ("Yesterday 0:30:15", "2026-12-18T23:30:15Z"),
            ("yesterday 3pm UTC", "2026-12-19T15:00:00Z"),
            ("3pm yesterday", "2026-12-19T14:00:00Z"),
            ("yesterday", "2026-12-18T23:00:00Z"),
            ("today", "2026-12-19T23:00:00Z"),
            ("6:00-05:00", "2026-12-20T11:00:00Z"),
        ] {
            assert_eq!(parse(typed).unwrap().seen_in_zone(now, 3_600_000), instant(meant), "{typed}");
        }
        for wrong in ["24:00", "12:60", "13pm", "12", "12:00+99", "12:00 CET", "tomorrow 3pm", "pm"] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn an_end_without_a_day_is_the_first_such_time_after_the_start() {
        let instant = |text| parse(text).unwrap().seen_from(UnixMillis(0));
        let (start, now) = (instant("2026-12-10T03:00Z"), instant("2026-12-20T03:45Z"));
        for (typed, meant) in [
            ("4:00", "2026-12-10T04:00Z"),
            ("3:00", "2026-12-11T03:00Z"),
            ("4:00+02:00", "2026-12-11T02:00Z"),
            ("today 1:00", "2026-12-20T01:00Z"),
        ] {
            assert_eq!(parse(typed).unwrap().after(start).seen_from(now), instant(meant), "{typed}");
        }
    }

    proptest! {
        #[test]
        fn a_time_without_a_day_is_within_the_last_day(
            now in DAY_MS..9_999_999_999_999, minute in 0..1_440_i64, zone_minutes in -840..840_i64,
        ) {
            let typed = parse(&format!("{}:{:02}", minute / 60, minute % 60)).unwrap();
            let meant = typed.seen_in_zone(UnixMillis(now as u64), zone_minutes * 60_000).0 as i64;
            prop_assert!((0..DAY_MS).contains(&(now - meant)));
            prop_assert_eq!((meant + zone_minutes * 60_000).rem_euclid(DAY_MS), minute * 60_000);
        }
    }
}
