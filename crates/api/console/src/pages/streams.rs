//! The first page: all streams with their traffic, those that need attention first; then troubled readers and the nodes.

use std::collections::BTreeMap;

use maud::{Html, html};
use thalweg_client::internal::ClusterView;
use thalweg_client::sizes::{StreamSize, TIERING_BEHIND_SECS_MIN};
use thalweg_client::traffic::{Traffic, TrafficSummary};
use thalweg_client::{ShardId, StreamDescription, StreamStatus};

use super::{cluster, encryption, readers};
use crate::answer::{Answer, PageError};
use crate::changes::{self, Action};
use crate::query::Link;
use crate::view::layout::Frame;
use crate::view::parts::{self, Tone};
use crate::view::units;
use crate::visit::Visit;

const STREAMS_SHOWN: usize = 50;

pub(super) async fn page(visit: &Visit) -> Result<Answer, PageError> {
    let described = ClusterView::read(&visit.client).await?;
    let frame = Frame::new("", "Streams");
    if !visit.may("ListStreams", None) {
        return Ok(frame.around(visit, html! { (cluster::health(&described)) (by_name()) }));
    }
    let calls = visit.client.streams();
    let (streams, summaries) =
        tokio::try_join!(calls.list(), visit.client.traffic_summaries(&described.cluster.nodes))?;
    let (sizes, report) = tokio::join!(calls.sizes(), readers::glance(visit));
    let no_sizes = sizes.as_ref().err().map(|error| format!("sizes are unknown: {error}"));
    let sizes = sizes.unwrap_or_default();
    let mut by_stream = BTreeMap::<&str, usize>::new();
    for reader in report.iter().flat_map(|report| &report.readers).filter(|reader| reader.state().needs_attention()) {
        *by_stream.entry(&reader.stream_name).or_default() += 1;
    }
    let troubled = |stream: &StreamDescription| by_stream.get(stream.name.as_str()).copied().unwrap_or(0);
    let mut listed: Vec<_> = streams
        .iter()
        .filter(|stream| parts::passes_name_filter(&visit.query, stream.name.as_str()))
        .map(|stream| (stream, summaries.get(&stream.id)))
        .collect();
    listed.sort_by_key(|(stream, summary)| {
        !is_full(sizes.get(&stream.id))
            && lacking_shards(stream) == 0
            && hot_shard(stream, *summary).is_none()
            && troubled(stream) == 0
    });
    let (shown, pager) = parts::paged(&listed, STREAMS_SHOWN, &visit.query, "");
    let rows =
        html! { @for (stream, summary) in shown { (row(stream, *summary, sizes.get(&stream.id), troubled(stream))) } };
    let total: Traffic = summaries.values().map(|summary| summary.total).sum();
    let shards: u64 = streams.iter().map(|stream| u64::from(stream.open_shard_count)).sum();
    let create = changes::button(visit, Action::Create, None, |link| link);
    let is_healthy = described.problems().is_empty();
    let content = html! {
        div { @if !is_healthy { (cluster::health(&described)) } }
        @if streams.is_empty() {
            section {
                h2 { "There are no streams yet" }
                p { "Create a stream and write a record to it. This page updates automatically." }
                (visit.command("stream create").argument("orders").flag("shards", 4))
                (visit.command("put").argument("orders").argument("hello").flag("key", "k"))
                p.buttons { (create) }
            }
        } @else {
            div.heading { (parts::name_filter(&visit.query, "")) (create) }
            @if shown.is_empty() { p { "No stream matches this name. Groups and jobs are under " a href=(visit.query.link("readers")) { "Readers" } "." } }
            @else { div.cards { (parts::table("Streams", &["Stream", "State", "#Records/s", "#Written", "#Size", "#Shards", "#Retention", "View"], rows)) } }
            (pager)
            p.caption { "Total: " (units::count(streams.len(), "stream")) ", " (units::count(shards, "open shard")) ", " (units::records_rate(total)) " records per second, " (units::bytes_rate(total)) "." }
            (readers::notes(no_sizes.as_slice()))
            (readers::troubled(report))
        }
        @if is_healthy { (cluster::health(&described)) }
    };
    Ok(frame.refreshed(5).around(visit, content))
}

fn lacking_shards(stream: &StreamDescription) -> u32 {
    stream.replicas.map_or(0, |replicas| replicas.under_replicated_shards)
}

fn hot_shard(stream: &StreamDescription, summary: Option<&TrafficSummary>) -> Option<ShardId> {
    let TrafficSummary { total, busiest: (shard, traffic), .. } =
        *summary.filter(|_| stream.settings.video.is_none())?;
    traffic.heat(total, stream.open_shard_count, &stream.settings.limits.shard_limits()).map(|_| shard)
}

fn is_full(size: Option<&StreamSize>) -> bool {
    size.is_some_and(|size| size.full)
}

pub(super) fn size_text(size: Option<&StreamSize>) -> String {
    match size {
        None => "unknown".to_owned(),
        Some(size) if size.unknown_shards > 0 => format!("at least {}", units::bytes(size.bytes)),
        Some(size) => units::bytes(size.bytes),
    }
}

/// `None` for a stream that neither has tiered records nor asks for that.
pub(super) fn tiered_text(stream: &StreamDescription, size: Option<&StreamSize>) -> Option<String> {
    let bytes = size.map(|size| size.tiered_bytes);
    (stream.settings.keep_local_secs.is_some() || bytes > Some(0))
        .then(|| bytes.map_or_else(|| "unknown".to_owned(), units::bytes))
}

/// Labels for all that is unusual about a stream.
pub(super) fn state(stream: &StreamDescription, size: Option<&StreamSize>) -> Option<Html> {
    let status = match stream.status {
        StreamStatus::Creating => Some("creating"),
        // A change of the encryption key also makes a stream update.
        StreamStatus::Updating if !stream.encryption.needed_keys.is_empty() => Some("updating"),
        StreamStatus::Updating => Some("resharding"),
        StreamStatus::Deleting => Some("deleting"),
        StreamStatus::Active | StreamStatus::Unspecified => None,
    };
    let lacking = Some(lacking_shards(stream)).filter(|shards| *shards > 0);
    let behind = size.map(|size| size.tiering_behind_seconds).filter(|secs| *secs >= TIERING_BEHIND_SECS_MIN);
    (status.is_some() || lacking.is_some() || behind.is_some() || is_full(size)).then(|| html! {
        @if is_full(size) { (Tone::Bad.label("full: refuses writes")) " " }
        @if let Some(secs) = behind { (Tone::Bad.label(&format!("tiering {} behind", units::duration(secs * 1_000)))) " " }
        @if let Some(status) = status { (Tone::Plain.label(status)) " " }
        @if let Some(shards) = lacking { (Tone::Bad.label(&format!("replicas missing in {}", units::count(shards, "shard")))) " " }
    })
}

fn row(
    stream: &StreamDescription,
    summary: Option<&TrafficSummary>,
    size: Option<&StreamSize>,
    troubled_readers: usize,
) -> Html {
    let (total, link) =
        (summary.map_or(Traffic::default(), |summary| summary.total), |page| Link::of_stream(page, &stream.name));
    let is_video = stream.settings.video.is_some();
    let (unusual, hot) = (state(stream, size), hot_shard(stream, summary));
    html! {
        tr {
            th scope="row" { a href=(link("stream")) { (stream.name) } @if is_video { " " (Tone::Plain.label("video")) } @if stream.settings.partitions.is_some() { " " (Tone::Plain.label("topic")) } (encryption::label(stream)) }
            td.state {
                @if unusual.is_none() && hot.is_none() && troubled_readers == 0 { span.faint { "active" } }
                (unusual.unwrap_or_default())
                @if let Some(shard) = hot { a.label.warn href=(link("stream")) { "shard " (shard.0) " is hot" } " " }
                @if troubled_readers > 0 { a.label.warn href=(link("readers")) { (units::count(troubled_readers, "reader")) @if troubled_readers == 1 { " needs" } @else { " need" } " attention" } }
            }
            td.n data-label="records/s" { (units::records_rate(total)) }
            td.n data-label="written" { (units::bytes_rate(total)) }
            td.n data-label="size" { (size_text(size)) @if let Some(limit) = stream.settings.size_limit { span.faint { " of " (units::bytes(limit.bytes)) } } @if let Some(tiered) = tiered_text(stream, size) { span.faint { " + " (tiered) " tiered" } } }
            td.n data-label="shards" { (units::number(stream.open_shard_count.into())) }
            td.n data-label="retention" { (units::retention(stream.retention_hours)) }
            td { @if is_video { a href=(link("video")) { "Video" } } @else { a href=(link("records")) { "Records" } } }
        }
    }
}

/// For a key that may not list streams.
fn by_name() -> Html {
    html! {
        p { "Your access key is not allowed to list the streams (" code { "ListStreams" } "). Open one by its name." }
        form.inline action="stream" { input name="stream" required aria-label="Stream name" placeholder="Stream name"; button.primary { "Open" } }
    }
}
