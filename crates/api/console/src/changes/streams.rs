//! Splitting a shard, scaling a stream, and putting a record.

use std::num::NonZeroU32;

use maud::html;
use thalweg_client::{HashKey, Record, ShardId, StreamDescription, StreamId, Streams, WireError};

use super::{Draft, Plan, fields, input};
use crate::answer::PageError;
use crate::query::Link;
use crate::view::{parts, strip, text, units};
use crate::visit::Visit;

/// Calls about the incarnation of the stream that the viewer has seen, and the fields that name it.
fn of_incarnation(visit: &Visit, stream: &StreamDescription) -> Result<(Streams, Link), PageError> {
    let id = visit.query.parsed("id")?.map_or(stream.id, StreamId);
    Ok((visit.client.streams().incarnation(id), fields(visit).with("id", id.0)))
}

pub(super) async fn split(visit: &Visit) -> Result<Draft, PageError> {
    let (name, id) = (visit.query.stream()?, visit.query.required::<ShardId>("shard")?);
    let image = visit.image(&name).await?;
    let closed =
        || PageError::not_found(format!("stream `{name}` has no open shard {}; it may have been split already", id.0));
    let range = image.shard(id).filter(|shard| shard.is_open()).ok_or_else(closed)?.range;
    let plan = || {
        let at = visit.query.parsed::<HashKey>("at")?;
        let outside =
            || PageError::invalid(format!("the hash key must be above {} and at most {}", range.start(), range.end()));
        let (lower, upper) = range.split_at(at.unwrap_or(range.middle())).ok_or_else(outside)?;
        let effect = html! {
            "Shard " (id.0) " closes. Two new shards take " (strip::range_text(lower)) " and " (strip::range_text(upper))
            " of the hash space. No write fails, and readers finish the old shard first."
        };
        let command = visit.command("stream split").argument(&name).argument(id.0).flag_if("at", at);
        let ((streams, fields), name) = (of_incarnation(visit, image.stream())?, name.clone());
        let run = async move { Ok(streams.split(&name, id, at).await.map(|_| Link::of_stream("stream", &name))?) };
        Ok(Some(Plan::new(effect, command, fields, run)))
    };
    let inputs = vec![input(&visit.query, "at", "First hash key of the upper shard", "Leave it empty for the middle.")];
    Ok(Draft { title: format!("split shard {}", id.0), inputs, plan: plan(), back: parts::shard_link(&name, id) })
}

pub(super) async fn scale(visit: &Visit) -> Result<Draft, PageError> {
    let stream = visit.client.streams().describe(&visit.query.stream()?).await?;
    let back = Link::of_stream("stream", &stream.name);
    let plan = || {
        let Some(target) = visit.query.parsed::<NonZeroU32>("shards")?.map(NonZeroU32::get) else { return Ok(None) };
        let effect = html! {
            "The stream goes from " (units::count(stream.open_shard_count, "shard")) " to " (units::number(target.into()))
            " of equal width, by splits and merges. No write fails."
        };
        let command = visit.command("stream scale").argument(&stream.name).flag("shards", target);
        let ((streams, fields), name, back) = (of_incarnation(visit, &stream)?, stream.name.clone(), back.clone());
        Ok(Some(Plan::new(
            effect,
            command,
            fields,
            async move { Ok(streams.scale(&name, target).await.map(|_| back)?) },
        )))
    };
    let inputs =
        vec![input(&visit.query, "shards", "Open shards", &format!("It has {} now.", stream.open_shard_count))];
    Ok(Draft { title: "scale the stream".to_owned(), inputs, plan: plan(), back })
}

pub(super) async fn put(visit: &Visit) -> Result<Draft, PageError> {
    let name = visit.query.stream()?;
    let image = visit.image(&name).await?;
    // Browsers send each line break of a form as CR LF.
    let data = visit.query.exact("data").unwrap_or_default().replace("\r\n", "\n");
    let plan = match visit.query.exact("key") {
        None if data.is_empty() => Ok(None),
        None => Err(PageError::invalid("a record needs a key")),
        Some(key) => {
            let shard = image.shard_for(HashKey::of_partition_key(key));
            let effect = html! {
                (units::count(data.len(), "byte")) " with the key " code { (text::line(key)) } " go to "
                @if let Some(shard) = shard { "shard " (shard.id.0) } @else { "the stream" } ". Every reader of the stream gets the record, and it cannot be taken back."
            };
            let command = visit.command("put").argument(&name).argument(&data).flag("key", key);
            let (client, name, record) = (visit.client.clone(), name.clone(), Record::new(key, data.clone()));
            let run = async move {
                let written = client.append(&name, vec![record]).await.map_err(|error| PageError {
                    perhaps_applied: error.perhaps_applied(),
                    ..WireError::new(error.first().reason(), error.first().to_string()).into()
                })?;
                Ok(Link::of_stream("record", &name)
                    .with_some("number", written.first().map(|position| position.sequence_number)))
            };
            Ok(Some(Plan::new(effect, command, fields(visit), run)))
        }
    };
    // Parsers drop a line feed that follows the tag directly.
    let data_input = html! { label { "Data" textarea name="data" rows="6" spellcheck="false" { "\n" (data) } } };
    let inputs = vec![input(&visit.query, "key", "Key", "Records of one key stay in order."), ("data", data_input)];
    Ok(Draft { title: "put a record".to_owned(), inputs, plan, back: Link::of_stream("stream", &name) })
}
