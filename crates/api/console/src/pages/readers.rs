//! The readers of all streams or of one, with the health of each.

use std::time::Duration;

use maud::{Html, html};
use thalweg_client::readers::{HealthReport, ReaderHealth, ReaderKind, ReaderState};
use thalweg_client::{StreamDescription, StreamName};

use crate::answer::{Answer, PageError};
use crate::query::Link;
use crate::view::layout::Frame;
use crate::view::parts::{self, Tone};
use crate::view::{health, text, units};
use crate::visit::Visit;

const READERS_SHOWN: usize = 50;
/// On the first page, and on that of a stream.
const FIRST_READERS_SHOWN: usize = 10;
/// The first page does not wait for a node that hangs.
const GLANCE_TIMEOUT: Duration = Duration::from_secs(1);
const LIST_ACTIONS: [(&str, &str); 4] = [
    ("ListDeliveries", "deliveries"),
    ("ListGroups", "groups"),
    ("ListQueues", "queues"),
    ("ListTriggers", "triggers"),
];

/// The worst first.
async fn measure(visit: &Visit, only: Option<&StreamName>) -> Result<HealthReport, PageError> {
    let mut report = visit.client.readers().of_stream(only).health().await?;
    report.readers.sort_by_cached_key(|reader| {
        (!reader.state().needs_attention(), std::cmp::Reverse(health::tone(reader.state())), reader.name.clone())
    });
    Ok(report)
}

pub(super) async fn page(visit: &Visit) -> Result<Answer, PageError> {
    let only = visit.query.parsed::<StreamName>("stream")?;
    if let Some(stream) = &only {
        visit.client.streams().describe(stream).await?;
    }
    let HealthReport { mut readers, problems, .. } = measure(visit, only.as_ref()).await?;
    let has_any = !readers.is_empty();
    readers.retain(|reader| {
        [&reader.name, &reader.stream_name].iter().any(|name| parts::passes_name_filter(&visit.query, name))
    });
    let (shown, pager) = parts::paged(&readers, READERS_SHOWN, &visit.query, "readers");
    let content = html! {
        @if has_any { (parts::name_filter(&visit.query, "readers")) }
        (notes(&problems))
        (table(visit, shown, only.as_ref()))
        (pager)
    };
    let frame =
        only.map_or_else(|| Frame::new("readers", "Readers"), |stream| Frame::of_stream(&stream, "readers", "Readers"));
    Ok(frame.refreshed(10).around(visit, content))
}

/// The first readers of a stream, for its page.
pub(super) async fn section(visit: &Visit, stream: &StreamDescription) -> Html {
    let content = match measure(visit, Some(&stream.name)).await {
        Err(error) => parts::missing(&error),
        Ok(HealthReport { readers, problems, .. }) => html! {
            (notes(&problems))
            (table(visit, &readers[..readers.len().min(FIRST_READERS_SHOWN)], Some(&stream.name)))
            @if readers.len() > FIRST_READERS_SHOWN {
                p { a href=(Link::of_stream("readers", &stream.name)) { "All " (units::count(readers.len(), "reader")) } }
            }
        },
    };
    html! { section { h2 { "Readers" } (content) } }
}

/// All readers, if they can be measured at once.
pub(super) async fn glance(visit: &Visit) -> Option<HealthReport> {
    tokio::time::timeout(GLANCE_TIMEOUT, measure(visit, None)).await.ok()?.ok()
}

/// The readers that need attention, for the first page.
pub(super) fn troubled(report: Option<HealthReport>) -> Html {
    let Some(HealthReport { readers, problems, .. }) = report else {
        return html! { div { p.caption { "Reader health could not be measured for this page. See " a href="readers" { "Readers" } "." } } };
    };
    let troubled = readers.iter().filter(|reader| reader.state().needs_attention()).count();
    let shown = troubled.min(FIRST_READERS_SHOWN);
    html! {
        div {
            (notes(&problems))
            @if shown > 0 {
                section { div.heading { h2 { "Readers that need attention" } a href="readers" { "All readers" } } (rows(&readers[..shown], true)) }
                @if troubled > shown { p.caption { "And " a href="readers" { (troubled - shown) " more" } "." } }
            } @else if problems.is_empty() && !readers.is_empty() {
                p.health { (Tone::Good.label("readers active")) " " a href="readers" { (units::count(readers.len(), "reader")) } ", and none needs attention." }
            }
        }
    }
}

pub(super) fn notes(problems: &[String]) -> Html {
    html! { @for problem in problems { (Tone::Warn.note(text::message(problem))) } }
}

/// The page of a reader. A kind of a newer version has none.
fn link(reader: &ReaderHealth) -> Option<Link> {
    let page = match reader.kind() {
        ReaderKind::Kcl if reader.state() == ReaderState::UnknownStream => return None,
        kind @ (ReaderKind::Group | ReaderKind::Kcl) => Link::to(kind.name()).with("stream", &reader.stream_name),
        kind @ (ReaderKind::Delivery | ReaderKind::Trigger | ReaderKind::Queue | ReaderKind::Schedule) => {
            Link::to(kind.name())
        }
        ReaderKind::Unspecified => return None,
    };
    Some(page.with("name", &reader.name))
}

fn rows(readers: &[ReaderHealth], has_streams: bool) -> Html {
    let rows = html! {
        @for one in readers {
            @let is_kcl = one.kind() == ReaderKind::Kcl;
            @let is_schedule = one.kind() == ReaderKind::Schedule;
            tr {
                th.clip.short scope="row" { @if let Some(link) = link(one) { a href=(link) { (text::line(&one.name)) } } @else { (text::line(&one.name)) } }
                td {
                    @if is_kcl { "KCL application" } @else if one.is_kafka { "Kafka group" } @else { (one.kind().name()) }
                    @if has_streams && !one.stream_name.is_empty() { @if is_schedule { " into " } @else { " of " } a href=(Link::to("stream").with("stream", &one.stream_name)) { (text::line(&one.stream_name)) } }
                }
                td.state { (health::label(one)) }
                td.n data-label="behind" { (units::duration(one.millis_behind)) }
                td.n data-label="waiting" { @if is_schedule { (units::count(one.records_behind, "window")) } @else { (health::waiting(one)) } }
                td.n data-label="expires in" { (one.millis_to_loss.map(units::duration).unwrap_or_default()) }
                td.wrap { (health::remarks(one)) }
            }
        }
    };
    parts::table("Readers", &["Reader", "Kind", "State", "#Behind", "#Waiting", "#Oldest expires in", "Reason"], rows)
}

fn table(visit: &Visit, shown: &[ReaderHealth], only: Option<&StreamName>) -> Html {
    let hidden: Vec<_> =
        LIST_ACTIONS.iter().filter(|(action, _)| !visit.may(action, only)).map(|(_, kinds)| *kinds).collect();
    html! {
        @if !shown.is_empty() { (rows(shown, only.is_none())) }
        @else if hidden.is_empty() { p.faint { "There is no matching consumer group, KCL application, delivery, trigger, queue or schedule. Programs that keep their own positions do not appear here." } }
        @if !hidden.is_empty() { p.faint { "Your access key is not allowed to list all " (hidden.join(", ")) "." } }
    }
}
