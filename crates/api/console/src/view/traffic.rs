//! Says which shards are hot, because of which keys, and what helps.

use maud::{Html, html};
use thalweg_client::traffic::{Advice, KeyTraffic, KeysOf, ShardTraffic, StreamTraffic, Traffic};
use thalweg_client::{StreamMode, StreamName};

use super::parts::{self, Tone};
use super::{text, units};
use crate::answer::PageError;
use crate::changes::{self, Action};
use crate::query::Link;
use crate::visit::Visit;

/// A key with less of its shard than this is not why the shard is hot.
const CAUSE_PART_MIN: f64 = 0.2;

/// The traffic of a stream, with keys if the viewer may read them.
pub(crate) async fn fetch(visit: &Visit, stream: &StreamName, keys: KeysOf) -> Result<StreamTraffic, PageError> {
    let may_read = visit.may("GetRecords", Some(stream)) && visit.may("GetShardIterator", Some(stream));
    Ok(visit.client.traffic(stream, if may_read { keys } else { KeysOf::Busiest(0) }).await?)
}

pub(crate) fn figures(traffic: Traffic) -> Html {
    html! {
        (parts::figure("Records/s, last minute", units::records_rate(traffic)))
        (parts::figure("Written, last minute", units::bytes_rate(traffic)))
    }
}

/// A key that leads to its records.
pub(crate) fn key_link(stream: &StreamName, key: &str) -> Html {
    html! { a.key href=(Link::of_stream("records", stream).with("key", key)) { (text::line(key)) } }
}

/// The key that makes a shard as busy as it is, if there is one.
pub(crate) fn cause(shard: &ShardTraffic) -> Option<(&KeyTraffic, f64)> {
    shard.keys.first().map(|key| (key, key.traffic.part_of(shard.traffic))).filter(|(_, part)| *part >= CAUSE_PART_MIN)
}

/// Sentences about a shard whose keys were asked for.
pub(crate) fn verdict(visit: &Visit, all: &StreamTraffic, shard: &ShardTraffic) -> Html {
    let stream = all.image.stream();
    let content = html! {
        p {
            strong { a href=(parts::shard_link(&stream.name, shard.shard)) { "Shard " (shard.shard.0) } @if shard.heat.is_some() { " is hot" } @else { " is not hot" } }
            @if let Some(heat) = shard.heat { ": its traffic is " (heat) }
            ". "
            @match cause(shard) {
                Some((key, part)) => { "The partition key " (key_link(&stream.name, &key.partition_key)) " accounts for " (units::percent(part)) " of that shard’s traffic." }
                None if shard.advice.is_some() => { "No single partition key stands out." }
                None => {}
            }
        }
        @if let Some(advice) = shard.advice.filter(|_| shard.heat.is_some()) {
            p {
                (advice) " "
                @match advice {
                    Advice::Split { .. } if stream.settings.mode == StreamMode::OnDemand => { "The stream is in on-demand mode, so its shards also split automatically. " }
                    _ => {}
                }
                @if let Advice::Split { at, .. } = advice {
                    (changes::button(visit, Action::Split, Some(&stream.name), |link| link.with("shard", shard.shard.0).with("at", at)))
                }
            }
        }
    };
    if shard.heat.is_some() { Tone::Warn } else { Tone::Plain }.note(content)
}
