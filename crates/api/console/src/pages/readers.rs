//! The readers of all streams or of one, with how far each is behind.

use std::time::Duration;

use futures::{StreamExt, stream};
use maud::{Markup, html};
use thalweg_client::{StreamDescription, StreamName};
use tokio::time::{Instant, timeout_at};

use super::{kcl, letters, queue, reader};
use crate::answer::{Answer, PageError};
use crate::query::Link;
use crate::readers::causes::causes;
use crate::readers::{Kind, Progress, Reader, Readers};
use crate::view::layout::Frame;
use crate::view::parts::{self, Tone};
use crate::view::{text, units};
use crate::visit::Visit;

const READERS_SHOWN: usize = 50;
/// On the first page, and on that of a stream.
const FIRST_READERS_SHOWN: usize = 10;
/// Measuring a reader asks each of its shards. A list does that for small streams, a few readers at a time, and not for long.
const MEASURED_SHARDS_MAX: usize = 256;
const MEASURED_AT_ONCE: usize = 4;
const MEASURING_TIMEOUT: Duration = Duration::from_secs(3);
/// The first page takes less time, and looks for KCL applications, which costs a call for each stream, only among a few.
const GLANCE_TIMEOUT: Duration = Duration::from_millis(500);
const GLANCE_KCL_STREAMS_MAX: usize = 100;

/// How a reader is doing, in one row.
pub(super) struct Standing {
    pub(super) state: (Tone, &'static str),
    pub(super) millis_behind: Option<u64>,
    pub(super) waiting: String,
    pub(super) millis_to_loss: Option<u64>,
    pub(super) remark: String,
}

impl Standing {
    fn unknown(remark: String) -> Standing {
        Standing {
            state: (Tone::Plain, "not measured"),
            millis_behind: None,
            waiting: String::new(),
            millis_to_loss: None,
            remark,
        }
    }

    fn of(progress: &Progress) -> Standing {
        let (lag, causes) = (progress.lag(), causes(progress));
        let remark = match causes.first() {
            Some(cause) => cause.in_brief().to_owned(),
            None if progress.gathers_ms > 0 => {
                format!("it gathers records for up to {}", units::duration(progress.gathers_ms))
            }
            None => String::new(),
        };
        let (state, waiting) = (reader::state(progress, &causes), reader::waiting(lag.records, lag.has_more));
        Standing { state, millis_behind: Some(lag.millis_behind), waiting, millis_to_loss: lag.millis_to_loss, remark }
    }
}

pub(super) async fn page(visit: &Visit) -> Result<Answer, PageError> {
    let only = visit.query.parsed::<StreamName>("stream")?;
    if let Some(stream) = &only {
        visit.client.streams().describe(stream).await?;
    }
    let mut readers = Readers::of(visit, only.as_ref()).await?;
    let has_any = !readers.all.is_empty();
    readers.all.retain(|reader| {
        [&reader.name, reader.stream.as_str()].iter().any(|name| parts::passes_name_filter(&visit.query, name))
    });
    let (shown, pager) = parts::paged(&readers.all, READERS_SHOWN, &visit.query, "readers");
    let content = html! {
        @if has_any { (parts::name_filter(&visit.query, "readers")) }
        (table(visit, &readers, shown, only.is_none()).await)
        (pager)
    };
    let frame =
        only.map_or_else(|| Frame::new("readers", "Readers"), |stream| Frame::of_stream(&stream, "readers", "Readers"));
    Ok(frame.refreshed(10).around(visit, content))
}

/// The first readers of a stream, for its page.
pub(super) async fn section(visit: &Visit, stream: &StreamDescription) -> Markup {
    let content = match Readers::of(visit, Some(&stream.name)).await {
        Err(error) => parts::missing(&error),
        Ok(readers) => html! {
            (table(visit, &readers, &readers.all[..readers.all.len().min(FIRST_READERS_SHOWN)], false).await)
            @if readers.all.len() > FIRST_READERS_SHOWN {
                p { a href=(Link::of_stream("readers", &stream.name)) { "All " (units::count(readers.all.len(), "reader")) } }
            }
        },
    };
    html! { section { h2 { "Readers" } (content) } }
}

/// The readers that need attention, for the first page. It spends little time on them, and says what it has left out.
pub(super) async fn troubled(visit: &Visit, streams: &[StreamDescription]) -> Markup {
    let names: Vec<_> = streams.iter().map(|stream| stream.name.clone()).collect();
    let readers = Readers::among(visit, None, &names, streams.len() <= GLANCE_KCL_STREAMS_MAX).await;
    let mut measured = measure(visit, &readers.all[..readers.all.len().min(READERS_SHOWN)], GLANCE_TIMEOUT).await;
    let left_out = readers.all.len() - measured.iter().filter(|(_, standing)| standing.millis_behind.is_some()).count();
    measured.retain(|(_, standing)| standing.state.0 >= Tone::Warn);
    let shown = &measured[..measured.len().min(FIRST_READERS_SHOWN)];
    html! {
        div {
            @if !shown.is_empty() {
                section { div.heading { h2 { "Readers that need attention" } a href="readers" { "All readers" } } (rows(shown, true)) }
            } @else if left_out == 0 && !readers.all.is_empty() {
                p.health { (Tone::Good.label("readers on time")) " " a href="readers" { (units::count(readers.all.len(), "reader")) } ", and none is late." }
            }
            @if left_out > 0 { p.caption { "Not measured for this page: " a href="readers" { (units::count(left_out, "reader")) } "." } }
        }
    }
}

/// The worst first.
async fn measure<'r>(visit: &Visit, readers: &'r [Reader], timeout: Duration) -> Vec<(&'r Reader, Standing)> {
    let deadline = Instant::now() + timeout;
    let one = async |reader| {
        let measured = timeout_at(deadline, standing(visit, reader)).await.ok();
        let standing = measured.map(|measured| measured.unwrap_or_else(|error| Standing::unknown(error.text)));
        (reader, standing.unwrap_or_else(|| Standing::unknown("open it to measure it".to_owned())))
    };
    let mut measured: Vec<_> =
        stream::iter(readers.iter().map(one).collect::<Vec<_>>()).buffered(MEASURED_AT_ONCE).collect().await;
    measured.sort_by_key(|(_, standing)| std::cmp::Reverse(standing.state.0));
    measured
}

fn rows(measured: &[(&Reader, Standing)], has_streams: bool) -> Markup {
    let rows = html! {
        @for (reader, Standing { state: (tone, state), millis_behind, waiting, millis_to_loss, remark }) in measured {
            tr {
                th.clip.short scope="row" { a href=(reader.link()) { (text::line(&reader.name)) } }
                td { (reader.kind_name()) @if has_streams { " of " a href=(Link::of_stream("stream", &reader.stream)) { (reader.stream) } } }
                td { (tone.label(state)) }
                td.n { (millis_behind.map(units::duration).unwrap_or_default()) }
                td.n { (waiting) }
                td.n { (millis_to_loss.map(units::duration).unwrap_or_default()) }
                td.wrap { (text::message(remark)) }
            }
        }
    };
    parts::table("Readers", &["Reader", "Kind", "State", "#Behind", "#Waiting", "#Oldest expires in", "Remark"], rows)
}

async fn table(visit: &Visit, readers: &Readers, shown: &[Reader], has_streams: bool) -> Markup {
    let measured = measure(visit, shown, MEASURING_TIMEOUT).await;
    html! {
        @if let Some(error) = readers.errors.first() { (parts::missing(error)) }
        @if !shown.is_empty() { (rows(&measured, has_streams)) }
        @else if readers.hidden.is_empty() { p.faint { "There is no such consumer group, KCL application, delivery, trigger or queue. Programs that keep their own positions do not appear here." } }
        @if !readers.hidden.is_empty() { p.faint { "Your access key may not list all " (Vec::from_iter(readers.hidden.iter().copied()).join(", ")) "." } }
    }
}

async fn standing(visit: &Visit, reader: &Reader) -> Result<Standing, PageError> {
    let (client, name) = (&visit.client, &reader.name);
    let is_large = visit
        .console
        .parts()
        .catalog
        .borrow()
        .stream(&reader.stream)
        .is_some_and(|stream| stream.open_shards().nth(MEASURED_SHARDS_MAX).is_some());
    Ok(match &reader.kind {
        Kind::Kcl(application) => kcl::standing(application, visit.retention_ms(&reader.stream).await),
        _ if is_large => Standing::unknown("the stream has many shards: open it to measure it".to_owned()),
        Kind::Group => Standing::of(&client.groups().describe(&reader.stream, name).await?.into()),
        Kind::Delivery => Standing::of(&client.deliveries().describe(name).await?.into()),
        Kind::Trigger => {
            let described = client.triggers().describe(name).await?;
            let letters = described.trigger.clone().unwrap_or_default().settings.unwrap_or_default().dead_letters;
            let standing = Standing::of(&described.into());
            match standing.state.0 == Tone::Good && letters::are_waiting(visit, &letters).await {
                true => Standing {
                    state: (Tone::Warn, "has dead letters"),
                    remark: format!("they wait in the stream `{letters}`"),
                    ..standing
                },
                false => standing,
            }
        }
        Kind::Queue => {
            queue::standing(&client.queues().describe(name).await?, visit.retention_ms(&reader.stream).await, visit.now)
        }
    })
}
