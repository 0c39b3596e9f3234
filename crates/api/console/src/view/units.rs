//! Numbers, sizes and times for people.

use maud::{Html, html};
use thalweg_client::traffic::Traffic;
use thalweg_input::{size, time};
use thalweg_types::UnixMillis;
use thalweg_types::limits::RETENTION_HOURS_UNLIMITED;

pub(crate) use size::format as bytes;

/// `12,345`
pub(crate) fn number(number: u64) -> String {
    match number / 1_000 {
        0 => number.to_string(),
        thousands => format!("{},{:03}", self::number(thousands), number % 1_000),
    }
}

/// `1 shard`, `4 shards`
pub(crate) fn count(count: impl TryInto<u64>, thing: &str) -> String {
    let count = count.try_into().unwrap_or(u64::MAX);
    format!("{} {thing}{}", number(count), if count == 1 { "" } else { "s" })
}

/// A number of waiting records. How far a count gets varies, so one that has not reached the end keeps one digit.
pub(crate) fn waiting(records: u64, has_more: bool) -> String {
    match records.checked_ilog10() {
        _ if !has_more => number(records),
        None => "unknown".to_owned(),
        Some(digits) => format!("{} or more", number(records - records % 10_u64.pow(digits))),
    }
}

/// An estimate, rounded to two digits.
pub(crate) fn about(estimate: u64) -> String {
    let unit = 10_u64.pow(estimate.max(10).ilog10() - 1);
    format!("about {}", number(estimate.saturating_add(unit / 2) / unit * unit))
}

/// Records a second, without the unit.
pub(crate) fn records_rate(traffic: Traffic) -> String {
    match traffic.records {
        ..0.05 => "0".to_owned(),
        few @ ..10.0 => format!("{few:.1}"),
        many => number(many.round() as u64),
    }
}

pub(crate) fn bytes_rate(traffic: Traffic) -> String {
    format!("{}/s", bytes(traffic.bytes.round() as u64))
}

pub(crate) fn percent(part: f64) -> String {
    format!("{:.0}\u{a0}%", part * 100.0)
}

/// A measured time, in its largest unit.
pub(crate) fn duration(millis: u64) -> String {
    match millis / 1_000 {
        0 if millis == 0 => "0\u{a0}s".to_owned(),
        0 => format!("{millis}\u{a0}ms"),
        seconds @ ..120 => format!("{seconds}\u{a0}s"),
        seconds @ ..7_200 => format!("{}\u{a0}min", seconds / 60),
        seconds @ ..259_200 => format!("{}\u{a0}h", seconds / 3_600),
        seconds => format!("{}\u{a0}days", seconds / 86_400),
    }
}

/// The retention of a stream.
pub(crate) fn retention(hours: u32) -> String {
    match hours {
        RETENTION_HOURS_UNLIMITED => thalweg_input::retention::UNLIMITED.to_owned(),
        _ => duration(u64::from(hours) * 3_600_000),
    }
}

/// An instant to the second, in UTC. The script shows it in the viewer's time zone.
pub(crate) fn instant(instant: UnixMillis) -> Html {
    let text = time::format(instant);
    html! { time datetime=(text) { (text.split('.').next().unwrap_or_default().replace('T', " ")) " UTC" } }
}

/// The same to the millisecond.
pub(crate) fn exact_instant(instant: UnixMillis) -> Html {
    let text = time::format(instant);
    html! { time.exact datetime=(text) { (text.replace('T', " ").replace('Z', " UTC")) } }
}
