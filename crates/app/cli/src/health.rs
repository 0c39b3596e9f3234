//! Prints the health of readers in the same way for all commands.

use std::time::Duration;

use serde_json::{Value, json};
use thalweg_client::readers::{ReaderHealth, ReaderKind, ReaderState, Readers};
use thalweg_input::duration;
use thalweg_types::{UnixMillis, visible};

use crate::args::Format;
use crate::connection::Connection;
use crate::human;
use crate::output::{Listing, tell};

/// Most characters of the name of a Kafka group in a table.
const KAFKA_NAME_CHARS_MAX: usize = 49;

impl Connection {
    /// Measures the readers that `select` leaves. If that fails, it says so and returns none, because the rest of a
    /// description is still of use.
    pub async fn health(&self, select: impl FnOnce(Readers) -> Readers) -> Vec<ReaderHealth> {
        let report = self.wait("checking the readers", select(self.client().readers()).health()).await;
        let report = report
            .inspect_err(|error| tell(&format!("cannot determine the health state: {error}")))
            .unwrap_or_default();
        report.problems.iter().for_each(|problem| tell(problem));
        report.readers
    }

    /// As [`Connection::health`], for one job or schedule.
    pub async fn health_of(&self, kind: ReaderKind, name: &str) -> Option<ReaderHealth> {
        self.health(|readers| readers.of_kind(kind).named(name)).await.pop()
    }
}

/// A listing of readers of one kind, whose names are in its first column.
pub struct ReaderListing<'a> {
    listing: Listing,
    measured: Option<&'a [ReaderHealth]>,
}

impl<'a> ReaderListing<'a> {
    /// These columns and those for health. A command that has just changed a reader has `measured` nothing, and shows only
    /// whether it is paused.
    pub fn new(header: &[&str], measured: Option<&'a [ReaderHealth]>) -> ReaderListing<'a> {
        let more: &[&str] = if measured.is_some() { &COLUMNS } else { &COLUMNS[..1] };
        ReaderListing { listing: Listing::new(&[header, more].concat()), measured }
    }

    /// Adds a reader.
    pub fn push(&mut self, mut row: Vec<String>, mut fields: Value, is_paused: bool) {
        let Some(measured) = self.measured else {
            row.push(if is_paused { ReaderState::Paused } else { ReaderState::Active }.name().to_owned());
            return self.listing.push(row, fields);
        };
        // Groups of different streams may have the same name.
        let is_of_stream =
            |health: &&ReaderHealth| fields.get("stream").is_none_or(|stream| *stream == health.stream_name);
        let health = measured.iter().filter(|health| row.first() == Some(&health.name)).find(is_of_stream);
        row.extend(health.map_or_else(|| [unmeasured(is_paused), String::new(), String::new()], cells));
        fields["health"] = health.map(member).into();
        if let Some(name) = row.first_mut() {
            let shown = name_cell(name, fields["is_kafka"] == true);
            *name = shown;
        }
        self.listing.push(row, fields);
    }

    /// Prints it to stdout.
    pub fn print(&self, format: Format) -> std::io::Result<()> {
        self.listing.print(format)
    }
}

/// The columns of [`cells`].
pub const COLUMNS: [&str; 3] = ["STATE", "BEHIND", "REASON"];

/// The name of a reader in a table. Kafka clients choose the names of their groups freely, and some generate very long
/// ones. These lose their middle, so that one name does not widen every row.
pub fn name_cell(name: &str, is_kafka: bool) -> String {
    let shown = Vec::from_iter(visible(name).to_string().chars());
    if !is_kafka || shown.len() <= KAFKA_NAME_CHARS_MAX {
        return String::from_iter(shown);
    }
    let kept = (KAFKA_NAME_CHARS_MAX - 1) / 2;
    format!("{}…{}", String::from_iter(&shown[..kept]), String::from_iter(&shown[shown.len() - kept..]))
}

/// The health of a reader in a table.
pub fn cells(health: &ReaderHealth) -> [String; 3] {
    let behind = duration::about(Duration::from_millis(health.millis_behind));
    [health.state().name().to_owned(), behind, visible(health.reason()).to_string()]
}

fn unmeasured(is_paused: bool) -> String {
    if is_paused { ReaderState::Paused } else { ReaderState::Unknown }.name().to_owned()
}

fn instant(millis: u64) -> Option<String> {
    (millis > 0).then(|| human::instant(UnixMillis(millis)))
}

/// The health of a reader for programs.
pub fn object(health: &ReaderHealth) -> Value {
    let conditions = health.conditions.iter().map(|one| json!({"state": one.state().name(), "reason": one.reason}));
    let unmapped = health.unmapped_fields.iter().map(|field| {
        json!({
            "field": field.name,
            "records": field.records,
            "first_seen": instant(field.first_seen_ms),
            "last_seen": instant(field.last_seen_ms),
        })
    });
    json!({
        "state": health.state().name(),
        "reason": health.reason(),
        "conditions": conditions.collect::<Value>(),
        "millis_behind": health.millis_behind,
        "millis_to_loss": health.millis_to_loss,
        "records_done": health.records_done,
        "records_refused": health.records_refused,
        "records_retried": health.records_retried,
        "records_dead": health.records_dead,
        "records_expired": health.records_expired,
        "records_skipped": health.records_skipped,
        "records_unmapped": health.records_unmapped,
        "unmapped_fields": unmapped.collect::<Value>(),
        "partial_counts": health.partial_counts,
        "last_success": instant(health.last_success_ms),
        "last_error": Some(&health.last_error).filter(|text| !text.is_empty()),
        "last_error_at": instant(health.last_error_ms),
    })
}

/// The health as a member of a reader's own object. That of a schedule has its lag and its problem already, and released
/// programs rely on its other members not changing with the clock.
pub fn member(health: &ReaderHealth) -> Value {
    let mut member = object(health);
    if let Some(fields) = member.as_object_mut().filter(|_| health.kind() == ReaderKind::Schedule) {
        fields.retain(|name, _| !["reason", "conditions", "millis_behind", "millis_to_loss"].contains(&name.as_str()));
    }
    member
}

/// The health of a reader in its description.
pub fn facts(health: Option<&ReaderHealth>, is_paused: bool) -> Vec<(&'static str, String)> {
    let Some(health) = health else { return vec![("state", unmeasured(is_paused))] };
    let conditions = health.conditions.iter().map(|one| format!("{}: {}\n", one.state().name(), visible(&one.reason)));
    let state = if health.conditions.is_empty() { health.state().name().to_owned() } else { conditions.collect() };
    let counts: Vec<_> = health.counts().map(|(outcome, records)| format!("{records} {outcome}")).collect();
    let counts = format!("{}{}", if health.partial_counts { "at least " } else { "" }, counts.join(", "));
    let mut facts = vec![
        ("state", state),
        (if health.kind() == ReaderKind::Schedule { "windows so far" } else { "records" }, counts),
        ("last success", instant(health.last_success_ms).unwrap_or_else(|| "none".to_owned())),
    ];
    facts.extend(
        instant(health.last_error_ms).map(|at| ("last error", format!("{at} {}", visible(&health.last_error)))),
    );
    facts.extend((health.records_skipped > 0).then(|| ("skipped records", health.records_skipped.to_string())));
    facts.extend(health.unmapped_summary().map(|fields| ("unmapped fields", fields)));
    facts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_long_name_of_a_kafka_group_is_shortened() {
        let long = format!("spark-{}-driver-0", "ä".repeat(200));
        let cell = name_cell(&long, true);
        assert_eq!(cell.chars().count(), KAFKA_NAME_CHARS_MAX);
        assert!(cell.starts_with("spark-ä") && cell.contains("ä…ä") && cell.ends_with("ä-driver-0"), "{cell}");
        assert_eq!(name_cell(&long, false), long);
        let longest = "g".repeat(KAFKA_NAME_CHARS_MAX);
        assert_eq!(name_cell(&longest, true), longest);
    }
}
