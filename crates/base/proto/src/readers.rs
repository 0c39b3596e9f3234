//! The counts of readers as messages, and the words for their kinds and states.

use thalweg_types::{ReaderCounts, ReaderError, Tally, UnixMillis};

use crate::v1::{self, ReaderHealth, ReaderKind, ReaderState};

impl From<&ReaderCounts> for v1::ReaderCounts {
    fn from(counts: &ReaderCounts) -> v1::ReaderCounts {
        let [done, refused, retried, dead, expired] = counts
            .tallies()
            .map(|Tally { records, last }| (records > 0).then_some(v1::Tally { records, last_ms: last.0 }));
        let error_ms = counts.error.as_ref().map_or(0, |error| error.at().0);
        let error = counts.error.as_ref().map(|error| error.text().to_owned());
        v1::ReaderCounts { done, refused, retried, dead, expired, error, error_ms }
    }
}

/// The counts in a message. Nodes of earlier versions send none.
pub fn reader_counts(message: Option<&v1::ReaderCounts>) -> ReaderCounts {
    let Some(counts) = message else { return ReaderCounts::default() };
    let tallies = [counts.done, counts.refused, counts.retried, counts.dead, counts.expired]
        .map(|tally| tally.map_or_else(Tally::default, |tally| Tally::new(tally.records, UnixMillis(tally.last_ms))));
    let error = counts.error.as_ref().map(|text| ReaderError::new(text, UnixMillis(counts.error_ms)));
    ReaderCounts::from_parts(tallies, error)
}

impl ReaderKind {
    /// Its name in tables, JSON and metrics.
    pub fn name(self) -> &'static str {
        match self {
            ReaderKind::Unspecified => "reader",
            ReaderKind::Group => "group",
            ReaderKind::Kcl => "kcl",
            ReaderKind::Delivery => "delivery",
            ReaderKind::Trigger => "trigger",
            ReaderKind::Queue => "queue",
            ReaderKind::Schedule => "schedule",
        }
    }
}

impl ReaderState {
    /// Its name in tables, JSON and metrics. It is one word, so that scripts can cut tables at spaces.
    pub fn name(self) -> &'static str {
        match self {
            ReaderState::Unknown => "unknown",
            ReaderState::Active => "active",
            ReaderState::Late => "late",
            ReaderState::DeadLetters => "dead-letters",
            ReaderState::Refusing => "refusing",
            ReaderState::NoWorkers => "no-workers",
            ReaderState::Full => "full",
            ReaderState::Failing => "failing",
            ReaderState::Paused => "paused",
            ReaderState::Held => "held",
            ReaderState::Expiring => "expiring",
            ReaderState::LostRecords => "lost-records",
            ReaderState::UnmappedFields => "unmapped-fields",
            ReaderState::TableWarning => "table-warning",
            ReaderState::Abandoned => "abandoned",
            ReaderState::UnknownStream => "unknown-stream",
        }
    }

    /// Whether it is only a warning, which affects neither exit codes nor alerts.
    pub fn is_warning(self) -> bool {
        matches!(self, ReaderState::Abandoned | ReaderState::UnknownStream)
    }

    /// Whether it is neither active nor only a warning.
    pub fn needs_attention(self) -> bool {
        self != ReaderState::Active && !self.is_warning()
    }
}

impl ReaderHealth {
    /// The counts that readers of its kind have, each with its name.
    pub fn counts(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let kind = self.kind();
        let counts = [
            ("done", self.records_done, true),
            ("refused", self.records_refused, kind == ReaderKind::Delivery),
            ("retried", self.records_retried, kind == ReaderKind::Delivery),
            ("dead", self.records_dead, matches!(kind, ReaderKind::Trigger | ReaderKind::Queue)),
            ("expired", self.records_expired, kind != ReaderKind::Kcl),
        ];
        counts.into_iter().filter_map(|(name, records, is_counted)| is_counted.then_some((name, records)))
    }

    /// The unmapped fields of a delivery, each with its number of records; `None` if there are none.
    pub fn unmapped_summary(&self) -> Option<String> {
        let fields: Vec<_> =
            self.unmapped_fields.iter().map(|field| format!("{} ({})", field.name, field.records)).collect();
        (!fields.is_empty()).then(|| fields.join(", "))
    }

    /// Why the reader is in its state; empty if it is active.
    pub fn reason(&self) -> &str {
        self.conditions.first().map_or("", |condition| &condition.reason)
    }
}

impl v1::PreviewDeliveryResponse {
    /// The warning about `existing_rows` if the table could not be checked.
    pub const ROWS_UNKNOWN: &str = "could not check whether the table has rows. Records that are already in the table \
        will be written again, unless the table stores the positions of this delivery";
}
