//! Times as viewers type them: those of the command line, and a time of day. Pure.

use thalweg_input::time::{self, Moment, TimeError};
use thalweg_types::UnixMillis;

use crate::answer::PageError;
use crate::query::Query;

const MINUTE_MS: i64 = 60_000;
const DAY_MS: i64 = 24 * 60 * MINUTE_MS;

/// Where a viewer wants to look.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum When {
    Oldest,
    At(UnixMillis),
    Newest,
}

/// The field `name`, in the time zone that the script has put into the field `zone`: minutes ahead of UTC.
pub(crate) fn field(query: &Query, name: &str, now: UnixMillis) -> Result<Option<When>, PageError> {
    let zone_ms = i64::from(query.parsed::<i16>("zone")?.unwrap_or(0)) * MINUTE_MS;
    query.get(name).map(|text| parse(text, zone_ms, now)).transpose()
}

fn parse(text: &str, zone_ms: i64, now: UnixMillis) -> Result<When, PageError> {
    let lower = text.to_lowercase().replace('_', "-");
    let (day, clock) = match lower.split_once(' ') {
        Some((day @ ("today" | "yesterday"), clock)) => (day, clock.trim()),
        _ => ("", lower.as_str()),
    };
    let instant = match (lower.as_str(), time_of_day_ms(clock)) {
        ("oldest" | "trim-horizon" | "earliest", _) => return Ok(When::Oldest),
        ("newest" | "latest" | "now", _) => return Ok(When::Newest),
        (_, Some(of_day)) => {
            let today = now.0 as i64 - (now.0 as i64 + zone_ms).rem_euclid(DAY_MS) + of_day;
            let is_yesterday = day == "yesterday" || (day.is_empty() && today > now.0 as i64);
            UnixMillis((today - if is_yesterday { DAY_MS } else { 0 }).max(0) as u64)
        }
        _ => match time::parse(text).map_err(|error| refusal(text, &error))? {
            Moment::AtUtc(local) => UnixMillis(local.0.saturating_add_signed(-zone_ms)),
            moment => moment.seen_from(now),
        },
    };
    match instant <= now {
        true => Ok(When::At(instant)),
        false => Err(PageError::invalid(format!("`{text}` is in the future: it is now {}", time::format(now)))),
    }
}

fn refusal(text: &str, error: &TimeError) -> PageError {
    PageError::invalid(match error {
        TimeError::Form { .. } => format!(
            "`{text}` cannot be read as a time; write for example 12:00, 2026-12-20 08:30, or -1h for an hour ago"
        ),
        error => error.to_string(),
    })
}

/// `12:00`, `9:30:15`, `3 pm` or `noon`.
fn time_of_day_ms(text: &str) -> Option<i64> {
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
    Some((i64::from(hour) * 60 + i64::from(minute)) * MINUTE_MS + i64::from(second) * 1_000)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn instant(text: &str) -> UnixMillis {
        time::parse(text).unwrap().seen_from(UnixMillis(0))
    }

    #[test]
    fn a_time_without_an_offset_is_the_viewers_and_a_time_of_day_is_the_latest_one() {
        let (now, hour_ahead) = (instant("2026-12-20T11:30:00Z"), 60 * MINUTE_MS);
        for (typed, zone_ms, meant) in [
            ("noon", hour_ahead, "2026-12-20T11:00:00Z"),
            ("12 AM", 0, "2026-12-20T00:00:00Z"),
            ("1:05pm", 0, "2026-12-19T13:05:00Z"),
            ("12:00", 0, "2026-12-19T12:00:00Z"),
            ("Yesterday 0:30:15", hour_ahead, "2026-12-18T23:30:15Z"),
            ("2026-12-20 08:00", hour_ahead, "2026-12-20T07:00:00Z"),
            ("2026-12-20T08:00Z", hour_ahead, "2026-12-20T08:00:00Z"),
            ("-1h", hour_ahead, "2026-12-20T10:30:00Z"),
        ] {
            assert_eq!(parse(typed, zone_ms, now), Ok(When::At(instant(meant))), "{typed}");
        }
        for (typed, said) in
            [("25:00", "for example 12:00"), ("today 23:00", "in the future"), ("2030-01-01", "in the future")]
        {
            assert!(parse(typed, 0, now).unwrap_err().text.contains(said), "{typed}");
        }
    }
}
