//! One shard: its heaviest keys, its family and its replicas.

use maud::{Html, html};
use thalweg_client::traffic::{KeysOf, ShardTraffic};
use thalweg_client::{ShardId, StreamName};

use crate::answer::{Answer, PageError};
use crate::changes::{self, Action};
use crate::query::Link;
use crate::view::layout::Frame;
use crate::view::parts::{self, fact};
use crate::view::{strip, traffic, units};
use crate::visit::Visit;

pub(super) async fn page(visit: &Visit) -> Result<Answer, PageError> {
    let (name, id) = (visit.query.stream()?, visit.query.required::<ShardId>("shard")?);
    let image = visit.image(&name).await?;
    let gone = || {
        PageError::not_found(format!(
            "stream `{name}` has no shard {}; a closed shard is removed when its records have expired",
            id.0
        ))
    };
    let shard = image.shard(id).ok_or_else(gone)?;
    let measured = traffic::fetch(visit, &name, KeysOf::Shard(id)).await;
    let own = measured.as_ref().ok().and_then(|all| Some((all, all.shards.iter().find(|shard| shard.shard == id)?)));
    let children: Vec<_> =
        image.shards().filter(|child| child.parents().any(|parent| parent == id)).map(|child| child.id).collect();
    let parents: Vec<_> = shard.parents().collect();
    let is_video = image.stream().settings.video.is_some();
    let content = html! {
        div.heading {
            h2 { "Shard " (id.0) }
            p.buttons {
                a.button href=(Link::of_stream("records", &name).with("shard", id.0)) { "Records" }
                @if shard.is_open() && !is_video { (changes::button(visit, Action::Split, Some(&name), |link| link.with("shard", id.0))) }
            }
        }
        @if let Err(error) = &measured { (parts::missing(error)) }
        @if let Some((all, own)) = own {
            dl.figures { (traffic::figures(own.traffic)) (parts::figure("Share of stream", units::percent(own.traffic.part_of(all.total)))) }
            @if !is_video {
                (traffic::verdict(visit, all, own))
                @if !own.keys.is_empty() { (keys(&name, own)) }
            }
        }
        section {
            h2 { "Details" }
            dl.facts {
                (fact("Id", html! { code { (id) } }))
                (fact("Hash keys", html! { (strip::range_text(shard.range)) div { code { (shard.range.start()) } " to " code { (shard.range.end()) } } }))
                (fact("Created", units::instant(shard.created)))
                @if let Some(closed) = shard.closed { (fact("Closed", units::instant(closed))) }
                @if !parents.is_empty() { (fact("Parents", parts::shard_list(&name, &parents))) }
                @if !children.is_empty() { (fact("Children", parts::shard_list(&name, &children))) }
                (fact("Leader", shard.leader.map_or_else(|| "none".to_owned(), |leader| format!("node {leader}"))))
                (fact("Replicas on nodes", shard.replicas.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")))
            }
        }
        @if !is_video { (parts::commands(&["stream hot", "tail"].map(|words| visit.command(words).argument(&name).flag("shard", id.0)))) }
    };
    Ok(Frame::of_stream(&name, "shards", format!("Shard {}", id.0)).refreshed(5).around(visit, content))
}

fn keys(stream: &StreamName, shard: &ShardTraffic) -> Html {
    let rows = html! {
        @for key in &shard.keys {
            tr {
                th.clip scope="row" { (traffic::key_link(stream, &key.partition_key)) }
                td { (parts::bar(key.traffic.part_of(shard.traffic))) }
                td.n { (units::records_rate(key.traffic)) }
                td.n { (units::bytes_rate(key.traffic)) }
            }
        }
    };
    html! {
        section {
            h2 { "Busiest partition keys" }
            (parts::table("Busiest partition keys", &["Partition key", "Share of shard", "#Records/s", "#Written"], rows))
            p.caption { "Averages over about a minute, estimated from a sample. A partition key with less than a thirtieth of the shard’s traffic may be missing." }
        }
    }
}
