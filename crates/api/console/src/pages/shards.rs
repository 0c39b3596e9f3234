//! All shards of a stream, with their family tree.

use maud::html;
use thalweg_client::ShardId;

use crate::answer::{Answer, PageError};
use crate::query::Link;
use crate::view::layout::Frame;
use crate::view::{parts, strip, units};
use crate::visit::Visit;

const SHARDS_SHOWN: usize = 100;

pub(super) async fn page(visit: &Visit) -> Result<Answer, PageError> {
    let name = visit.query.stream()?;
    let image = visit.image(&name).await?;
    let mut all: Vec<_> = image.shards().collect();
    all.sort_by_key(|shard| (shard.closed.map(std::cmp::Reverse), shard.range.start()));
    let (shown, pager) = parts::paged(&all, SHARDS_SHOWN, &visit.query, "shards");
    let rows = html! {
        @for shard in shown {
            tr {
                th scope="row" { a href=(parts::shard_link(&name, shard.id)) { "Shard " (shard.id.0) } }
                td { @match shard.closed { Some(closed) => { span.faint { "closed " (units::instant(closed)) } } None => { "open" } } }
                td.n { (strip::range_text(shard.range)) }
                td { (parts::shard_list(&name, &shard.parents().filter(|parent| image.shard(*parent).is_some()).collect::<Vec<ShardId>>())) }
                td { @if let Some(leader) = shard.leader { "node " (leader) } @else { "none" } }
                td { (shard.replicas.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")) }
                td { a href=(Link::of_stream("records", &name).with("shard", shard.id.0)) { "Records" } }
            }
        }
    };
    let content = html! {
        (strip::family(&image))
        (parts::table("Shards", &["Shard", "State", "#Hash keys", "Parents", "Leader", "Replicas on nodes", "View"], rows))
        (pager)
        (parts::commands(&[visit.command("stream shards").argument(&name)]))
    };
    Ok(Frame::of_stream(&name, "shards", "Shards").refreshed(10).around(visit, content))
}
