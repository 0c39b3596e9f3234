//! One stream: its hot shards and keys, its readers, and its settings.

use std::collections::BTreeMap;

use maud::{Html, html};
use thalweg_client::history::HistoryOf;
use thalweg_client::sizes::{CompactionState, WhenFull};
use thalweg_client::traffic::{KeysOf, StreamTraffic};
use thalweg_client::{Distribution, Durability, ShardId, StreamDescription, StreamMode, UnixMillis};
use thalweg_types::Partition;

use super::{charts, encryption, quotas, readers, streams};
use crate::answer::{Answer, PageError};
use crate::changes::{self, Action};
use crate::query::Link;
use crate::view::layout::Frame;
use crate::view::parts::{self, Tone, fact};
use crate::view::{strip, text, traffic, units};
use crate::visit::Visit;

/// The busiest shards that are listed, and the hot ones among them that get sentences.
const SHARDS_SHOWN: usize = 20;
const VERDICTS_MAX: usize = 3;
/// Most ranges of partitions that are listed for one shard.
const RANGES_SHOWN: usize = 6;
/// The list names a key from this part of its shard on.
const KEY_PART_MIN: f64 = 0.1;

pub(super) async fn page(visit: &Visit) -> Result<Answer, PageError> {
    let name = visit.query.stream()?;
    let stream = visit.client.streams().describe(&name).await?;
    let measuring = traffic::fetch(visit, &name, KeysOf::Busiest(SHARDS_SHOWN as u32));
    let sizing = async { visit.client.streams().size(&name).await.ok() };
    let drawing = charts::section(visit, "stream", HistoryOf::Stream(&name));
    let checking = encryption::notices(visit, Some(&name));
    let (measured, size, charts, notices, readers, quotas) = tokio::join!(
        measuring,
        sizing,
        drawing,
        checking,
        readers::section(visit, &stream),
        quotas::write_limits(visit, &name)
    );
    let is_video = stream.settings.video.is_some();
    let commands: &[&'static str] = if is_video {
        &["stream describe", "video ls"]
    } else {
        &["stream describe", "stream hot", "stream shards", "tail"]
    };
    let commands: Vec<_> = commands.iter().map(|words| visit.command(words).argument(&name)).collect();
    let content = html! {
        @if is_video { p.buttons { a.button.primary href=(Link::of_stream("video", &name)) { "Watch the video" } } }
        dl.figures {
            @if let Ok(measured) = &measured { (traffic::figures(measured.total)) }
            (parts::figure("Size", streams::size_text(size.as_ref())))
            @if let Some(tiered) = streams::tiered_text(&stream, size.as_ref()) { (parts::figure("Tiered", tiered)) }
            @if !is_video { (parts::figure("Open shards", units::number(stream.open_shard_count.into()))) }
            @if let Some(partitions) = stream.settings.partitions { (parts::figure("Partitions", units::number(partitions.0.into()))) }
            (parts::figure("State", streams::state(&stream, size.as_ref()).unwrap_or_else(|| html! { "active" })))
        }
        (charts)
        @match &measured {
            Ok(measured) if is_video => { (leaderless(measured)) }
            Ok(measured) => { (shards(visit, measured)) }
            Err(error) => { (parts::missing(error)) }
        }
        (readers)
        (notices)
        div.columns {
            section {
                h2 { "Settings" }
                (settings(&stream, size.as_ref().and_then(|size| size.compaction), quotas))
                p.buttons {
                    @if !is_video {
                        (changes::button(visit, Action::Scale, Some(&name), |link| link))
                        (changes::button(visit, Action::Put, Some(&name), |link| link))
                    }
                    (changes::button(visit, Action::Delete, Some(&name), |link| link))
                }
            }
            (parts::commands(&commands))
        }
    };
    Ok(Frame::of_stream(&name, "stream", "Overview").refreshed(5).around(visit, content))
}

fn shards(visit: &Visit, measured: &StreamTraffic) -> Html {
    let StreamTraffic { image, total, shards, .. } = measured;
    let name = &image.stream().name;
    let partitions = image.stream().settings.partitions;
    // The routing image does not say how a shard is divided into partitions.
    let topic = visit.console.parts().catalog.borrow().stream_by_id(image.stream_id()).cloned();
    let partitions_of = |id: ShardId| topic.as_ref().and_then(|topic| topic.partitions_of(topic.shards.get(id)?));
    let hot: Vec<_> = shards.iter().filter(|shard| shard.heat.is_some()).collect();
    let rows = html! {
        @for shard in shards.iter().take(SHARDS_SHOWN) {
            tr {
                th scope="row" { a href=(parts::shard_link(name, shard.shard)) { "Shard " (shard.shard.0) } @if shard.heat.is_some() { " " (Tone::Warn.label("hot")) } }
                td { (parts::bar(shard.traffic.part_of(*total))) }
                td.n { (units::records_rate(shard.traffic)) }
                td.n { (units::bytes_rate(shard.traffic)) }
                td.clip {
                    @if let Some(key) = shard.keys.first().filter(|key| key.traffic.part_of(shard.traffic) >= KEY_PART_MIN) {
                        span.faint { (units::percent(key.traffic.part_of(shard.traffic))) " " } (traffic::key_link(name, &key.partition_key))
                    } @else if shard.advice.is_some() { span.faint { "none stands out" } }
                }
                td.n {
                    @if partitions.is_none() { (strip::range_text(shard.range)) }
                    @else if let Some(own) = partitions_of(shard.shard) { (partition_list(own.collect())) }
                }
            }
        }
    };
    html! {
        section {
            h2 { "Shards" }
            @for shard in hot.iter().take(VERDICTS_MAX) { (traffic::verdict(visit, measured, shard)) }
            @if hot.len() > VERDICTS_MAX { p { (units::count(hot.len(), "shard")) " are hot in total." } }
            @if hot.is_empty() && total.records > 0.0 { p.faint { "No shard is hot." } }
            (leaderless(measured))
            (strip::strip(measured))
            (parts::table("The busiest shards", &["Shard", "Share of stream", "#Records/s", "#Written", "Busiest partition key", if partitions.is_some() { "#Partitions" } else { "#Hash keys" }], rows))
            p.caption {
                "Averages over about a minute; traffic per partition key is estimated from a sample. "
                @if shards.len() > SHARDS_SHOWN { "These are the " (SHARDS_SHOWN) " busiest of " a href=(Link::of_stream("shards", name)) { (units::count(shards.len(), "shard")) } "." }
            }
        }
    }
}

/// Such as `0-2, 6`. The partitions of a shard are not consecutive once partitions were added to the topic.
fn partition_list(mut partitions: Vec<Partition>) -> String {
    partitions.sort_unstable();
    let ranges = partitions.chunk_by(|low, high| high - low == 1).map(|run| match run {
        [first, .., last] => format!("{first}-{last}"),
        _ => run[0].to_string(),
    });
    match Vec::from_iter(ranges) {
        ranges if ranges.len() > RANGES_SHOWN => {
            format!("{}, … ({} in all)", ranges[..RANGES_SHOWN].join(", "), partitions.len())
        }
        ranges => ranges.join(", "),
    }
}

fn leaderless(StreamTraffic { image, unknown_shards, .. }: &StreamTraffic) -> Html {
    html! {
        @if !unknown_shards.is_empty() {
            (Tone::Bad.note(html! { "No leader is responding for these shards: " (parts::shard_list(&image.stream().name, unknown_shards)) ". See the " a href="cluster" { "cluster" } "." }))
        }
    }
}

fn settings(stream: &StreamDescription, compaction: Option<CompactionState>, quotas: Vec<String>) -> Html {
    let (settings, limits) = (&stream.settings, stream.settings.limits.shard_limits());
    let bytes = limits.write_bytes_per_second.map(units::bytes);
    let of_shard: Vec<_> =
        bytes.into_iter().chain(limits.write_records_per_second.map(|limit| units::count(limit, "record"))).collect();
    let of_shard = (!of_shard.is_empty()).then(|| format!("{} per second per shard", of_shard.join(" and ")));
    let write_limits = Vec::from_iter(of_shard.into_iter().chain(quotas)).join("; ");
    html! {
        dl.facts {
            @if let Some(video) = &settings.video {
                @if !video.device_name.is_empty() { (fact("Device", text::line(&video.device_name))) }
                @if !video.media_type.is_empty() { (fact("Media type", text::line(&video.media_type))) }
                @if settings.size_limit.is_none() { (fact("Size limit", "none")) }
            }
            (fact("Retention", units::retention(stream.retention_hours)))
            @if let Some(secs) = settings.keep_local_secs { (fact("Local retention", units::duration(secs * 1_000))) }
            @if let Some(limit) = settings.size_limit {
                (fact("Size limit", units::bytes(limit.bytes)))
                (fact("When full", if limit.when_full == WhenFull::Refuse { "refuses writes" } else { "drops its oldest records" }))
            }
            (fact("Encryption", text::line(&stream.encryption.description().unwrap_or_else(|| "none".to_owned()).replace('`', ""))))
            (fact("Replicas", stream.replication))
            (fact("Acknowledged", if stream.durability == Durability::Os { "when in the page cache of a majority of replicas" } else { "when synced to disk on a majority of replicas" }))
            @if settings.video.is_none() { (fact("Mode", if settings.mode == StreamMode::OnDemand { "on demand" } else { "provisioned" })) }
            (fact("Write limit", text::line(if write_limits.is_empty() { "none" } else { &write_limits })))
            @if settings.video.is_none() { (fact("Maximum record size", units::bytes(stream.record_bytes_max.into()))) }
            @if settings.distribution == Distribution::Auto { (fact("Distribution", "even, regardless of the partition key")) }
            @if stream.consumer_count > 0 { (fact("Fan-out consumers", stream.consumer_count)) }
            @if !settings.kafka.values.is_empty() { (fact("Kafka settings", pairs(&settings.kafka.values))) }
            @if settings.kafka.is_compacted() { (compaction_facts(compaction)) }
            (fact("Created", units::instant(stream.created)))
            @if !settings.tags.is_empty() { (fact("Tags", pairs(&settings.tags))) }
        }
    }
}

fn compaction_facts(state: Option<CompactionState>) -> Html {
    let instant = |ms: u64, otherwise: &str| {
        if ms > 0 {
            units::instant(UnixMillis(ms))
        } else {
            html! { (otherwise) }
        }
    };
    html! {
        (fact("Compaction", "keeps the newest record of each key; Kinesis clients, native readers and SQL see only the uncompacted tail"))
        @if let Some(state) = state.filter(|state| state.unknown_shards == 0) {
            (fact("Compaction window", units::duration(state.window_ms)))
            (fact("Last compaction", instant(state.last_round_ms, "none yet")))
            (fact("Compacted records", units::bytes(state.compacted_bytes)))
            (fact("Uncompacted since", instant(state.tail_start_ms, "the first record")))
        }
    }
}

fn pairs(pairs: &BTreeMap<String, String>) -> Html {
    html! { @for (key, value) in pairs { div { code { (text::line(key)) " = " (text::line(value)) } } } }
}
