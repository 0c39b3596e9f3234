//! The charts on the page of a stream, a reader or the cluster, for the period that the field `last` chooses.

use std::time::Duration;

use maud::{Html, html};
use thalweg_client::history::{History, HistoryOf, HistorySeries};

use crate::answer::PageError;
use crate::view::parts::{self, Tone};
use crate::view::{chart, text, units};
use crate::visit::Visit;

/// The rest of a page does not wait longer for its charts.
const TIMEOUT: Duration = Duration::from_secs(4);
/// The shortest period begins with its first value, but has at least so many steps.
const STEPS_MIN: usize = 6;
const LACKS_MEMORY: &str = "no history is available, because the nodes' memory budget for `history` is used up by \
                            other streams and readers. Raise `memory_bytes` to increase the budget.";

#[derive(Clone, Copy, PartialEq, Eq)]
struct Period {
    name: &'static str,
    label: &'static str,
    millis: u64,
}

const MINUTES: Period = Period { name: "10m", label: "10 minutes", millis: 600_000 };
const HOUR: Period = Period { name: "1h", label: "Hour", millis: 3_600_000 };
const PERIODS: [Period; 3] = [MINUTES, HOUR, Period { name: "1d", label: "Day", millis: 86_400_000 }];

impl Period {
    fn series(self, history: &History) -> impl Iterator<Item = &HistorySeries> {
        history.series.iter().filter(move |series| series.step_ms * series.values.len() as u64 == self.millis)
    }

    /// The hour, unless all its values are within the last minutes.
    fn fitting(history: &History) -> Period {
        let age_ms = |series: &HistorySeries| (series.values.len() - leading_gap(series)) as u64 * series.step_ms;
        if HOUR.series(history).any(|series| age_ms(series) > MINUTES.millis) { HOUR } else { MINUTES }
    }
}

fn leading_gap(series: &HistorySeries) -> usize {
    series.values.iter().take_while(|value| value.is_nan()).count()
}

fn without_leading_gap(series: &HistorySeries) -> HistorySeries {
    let skipped = leading_gap(series).min(series.values.len().saturating_sub(STEPS_MIN));
    HistorySeries {
        start_ms: series.start_ms + skipped as u64 * series.step_ms,
        values: series.values[skipped..].to_vec(),
        ..*series
    }
}

pub(super) async fn section(visit: &Visit, page: &'static str, of: HistoryOf<'_>) -> Html {
    let title = if let HistoryOf::Node(node) = of { format!("Disk of node {node}") } else { "History".to_owned() };
    let without_charts = |why: Html| html! { h2 { (title) } (why) };
    let content = match tokio::time::timeout(TIMEOUT, visit.client.history(of)).await {
        Err(_) => without_charts(Tone::Warn.note("The nodes that keep the history are not responding.")),
        Ok(Err(error)) => without_charts(parts::missing(&PageError::from(error))),
        Ok(Ok(history)) if history.lacks_memory => without_charts(Tone::Warn.note(text::message(LACKS_MEMORY))),
        Ok(Ok(history)) if history.series.is_empty() => without_charts(html! {
            div.card.empty { strong { "Waiting for the first values" } "They appear after about twenty seconds, provided that the nodes are up and none runs an older version." }
        }),
        Ok(Ok(history)) => {
            charts(visit, page, &title, &history, matches!(of, HistoryOf::Reader(..) | HistoryOf::Schedule(_)))
        }
    };
    html! { section #history { (content) } }
}

fn charts(visit: &Visit, page: &'static str, title: &str, history: &History, is_lag: bool) -> Html {
    let fitting = Period::fitting(history);
    let period = PERIODS.into_iter().find(|period| visit.query.get("last") == Some(period.name)).unwrap_or(fitting);
    let is_young = period == MINUTES && fitting == MINUTES;
    let all: Vec<_> = period
        .series(history)
        .map(|series| if is_young { without_leading_gap(series) } else { series.clone() })
        .collect();
    let here = visit.query.link(page).without(&["done"]);
    html! {
        div.heading {
            h2 { (title) }
            nav.periods aria-label="Period" {
                @for other in PERIODS { a href=(here.clone().with("last", other.name)) aria-current=[(other == period).then_some("true")] { (other.label) } }
            }
        }
        div.charts { @for series in &all { (chart::chart(series)) } }
        @if let Some(first) = all.first() {
            p.caption {
                @if is_lag { "Maximum lag per " } @else { "Averages over " } (units::duration(first.step_ms)) ". "
                @if first.values.iter().any(|value| value.is_nan()) { "Grey areas have no data, because recording had not started or a node did not respond. Points next to them cover only the measured part of their interval. " }
                span.unscripted { "Times are UTC." }
            }
        }
    }
}
