//! The health of a reader, as the cluster has assessed it.

use maud::{Html, html};
use thalweg_client::UnixMillis;
use thalweg_client::readers::{ReaderHealth, ReaderKind, ReaderState};

use super::parts::{Tone, fact};
use super::{text, units};

pub(crate) fn tone(state: ReaderState) -> Tone {
    use ReaderState::*;
    match state {
        Active => Tone::Good,
        Unknown | Late | DeadLetters | NoWorkers | Paused | Held | UnmappedFields | TableWarning => Tone::Warn,
        Abandoned | UnknownStream => Tone::Warn,
        Refusing | Full | Failing | Expiring | LostRecords => Tone::Bad,
    }
}

pub(crate) fn label(health: &ReaderHealth) -> Html {
    tone(health.state()).label(health.state().name())
}

/// The records that wait. Lists count fewer of them than the page of a reader does, and both estimate the rest.
pub(crate) fn waiting(health: &ReaderHealth) -> String {
    let lacks_shards = health.conditions.iter().any(|condition| condition.state() == ReaderState::Unknown);
    let all = health.records_behind.saturating_add(health.records_uncounted);
    match health.records_uncounted {
        1.. if !lacks_shards => units::about(all),
        _ => units::waiting(all, health.has_more_records || lacks_shards),
    }
}

/// For a list: each thing that needs attention, and the error behind records that were given up.
pub(crate) fn remarks(health: &ReaderHealth) -> Html {
    use ReaderState::{DeadLetters, Failing, Refusing};
    let has_failed =
        health.conditions.iter().any(|condition| matches!(condition.state(), DeadLetters | Failing | Refusing));
    let is_said = health.conditions.iter().any(|condition| condition.reason.contains(&health.last_error));
    html! {
        @for condition in &health.conditions { div.brief[condition.state() == Failing] { (text::message(&condition.reason)) } }
        @if has_failed && !is_said { div.faint.brief { (text::message(&format!("last error: {}", health.last_error))) } }
    }
}

/// All that needs attention, and what has become of the reader's records.
pub(crate) fn section(health: &ReaderHealth) -> Html {
    let counts: Vec<_> =
        health.counts().map(|(outcome, records)| format!("{} {outcome}", units::number(records))).collect();
    html! {
        section #health {
            h2 { "Health" }
            @for condition in &health.conditions {
                (tone(condition.state()).note(html! { strong { (condition.state().name()) } ": " (text::message(&condition.reason)) }))
            }
            @if !health.name.is_empty() {
                dl.facts {
                    (fact(if health.kind() == ReaderKind::Schedule { "Windows" } else { "Records" }, html! { @if health.partial_counts { "at least " } (counts.join(", ")) }))
                    @if health.records_skipped > 0 { (fact("Skipped records", units::number(health.records_skipped))) }
                    @if let Some(fields) = health.unmapped_summary() { (fact("Unmapped fields", text::line(&fields))) }
                    @if health.last_success_ms > 0 { (fact("Last success", units::instant(UnixMillis(health.last_success_ms)))) }
                    @if health.last_error_ms > 0 {
                        (fact("Last error", html! { (units::instant(UnixMillis(health.last_error_ms))) " " (text::line(&health.last_error)) }))
                    }
                }
            }
        }
    }
}
