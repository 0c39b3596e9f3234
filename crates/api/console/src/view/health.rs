//! The health of a reader, as the cluster has assessed it.

use maud::{Markup, html};
use thalweg_client::UnixMillis;
use thalweg_client::readers::{ReaderHealth, ReaderState};

use super::parts::{Tone, fact};
use super::{text, units};

pub(crate) fn tone(state: ReaderState) -> Tone {
    use ReaderState::*;
    match state {
        Active => Tone::Good,
        Unknown | Late | DeadLetters | NoWorkers | Paused | Held => Tone::Warn,
        Refusing | Full | Failing | Expiring | LostRecords => Tone::Bad,
    }
}

pub(crate) fn label(health: &ReaderHealth) -> Markup {
    tone(health.state()).label(health.state().name())
}

/// All that needs attention, and what has become of the reader's records.
pub(crate) fn section(health: &ReaderHealth) -> Markup {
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
                    (fact("Records", html! { @if health.partial_counts { "at least " } (counts.join(", ")) }))
                    @if health.last_success_ms > 0 { (fact("Last success", units::instant(UnixMillis(health.last_success_ms)))) }
                    @if health.last_error_ms > 0 {
                        (fact("Last error", html! { (units::instant(UnixMillis(health.last_error_ms))) " " (text::line(&health.last_error)) }))
                    }
                }
            }
        }
    }
}
