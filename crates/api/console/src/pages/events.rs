//! What has happened in the cluster, why, and who asked for it.

use maud::{Html, html};
use thalweg_access::ADMINISTER;
use thalweg_client::{ClusterEvent, ListEvents};

use crate::answer::{Answer, PageError};
use crate::query::Link;
use crate::view::layout::Frame;
use crate::view::parts;
use crate::view::{text, units};
use crate::visit::Visit;

/// As many as the cluster keeps.
const EVENTS_MAX: u32 = 1_000;
const EVENTS_SHOWN: usize = 100;
const LATEST_SHOWN: usize = 5;

/// The newest first.
async fn fetch(visit: &Visit) -> Result<Vec<ClusterEvent>, PageError> {
    let wanted = ListEvents { limit: Some(EVENTS_MAX), ..ListEvents::default() };
    Ok(visit.client.cluster().events(&wanted).await?.events.into_iter().rev().collect())
}

fn table(events: &[ClusterEvent]) -> Html {
    let rows = html! {
        @for event in events {
            tr {
                th scope="row" { (units::instant(event.at)) }
                td.wrap { (text::message(&event.what)) @if !event.why.is_empty() { div.faint { (text::message(&event.why)) } } }
                td { @if let Some(stream) = event.stream.as_ref().filter(|stream| !stream.is_internal()) { a href=(Link::of_stream("stream", stream)) { (stream) } } }
                td { @if let Some(caller) = &event.caller { code { (text::line(caller)) } } }
            }
        }
    };
    parts::table("Events", &["When", "What", "Stream", "Requested by"], rows)
}

pub(super) async fn latest(visit: &Visit) -> Html {
    if !visit.may(ADMINISTER, None) {
        return html! { p.faint { "Viewing events requires an admin access key." } };
    }
    fetch(visit)
        .await
        .map_or_else(|error| parts::missing(&error), |events| table(&events[..events.len().min(LATEST_SHOWN)]))
}

pub(super) async fn page(visit: &Visit) -> Result<Answer, PageError> {
    let mut events = fetch(visit).await?;
    events.retain(|event| {
        [&event.what, event.caller.as_deref().unwrap_or_default()]
            .iter()
            .any(|text| parts::passes_name_filter(&visit.query, text))
    });
    let (shown, pager) = parts::paged(&events, EVENTS_SHOWN, &visit.query, "events");
    let content = html! {
        (parts::name_filter(&visit.query, "events"))
        (table(shown))
        (pager)
        p.caption { "The cluster keeps its last " (units::count(EVENTS_MAX, "event")) "." }
        (parts::commands(&[visit.command("admin events")]))
    };
    Ok(Frame::new("events", "Events").refreshed(3).around(visit, content))
}
