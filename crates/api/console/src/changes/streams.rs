//! Creating, scaling and deleting a stream, splitting a shard, and putting a record.

use std::num::NonZeroU32;

use maud::html;
use thalweg_client::readers::{ReaderHealth, ReaderKind};
use thalweg_client::sizes::LossSubject;
use thalweg_client::{
    CreateStream, HashKey, Partitions, Record, ShardId, StreamDescription, StreamId, StreamName, StreamSettings,
    Streams, WireError,
};
use thalweg_input::retention;
use thalweg_types::limits::{PARTITIONS_MAX, RETENTION_HOURS_MAX, RETENTION_HOURS_MIN, RETENTION_HOURS_UNLIMITED};

use super::readers::without_inputs;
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

fn refuse_video(stream: &StreamDescription) -> Result<(), PageError> {
    if stream.settings.video.is_none() {
        return Ok(());
    }
    Err(PageError::invalid(format!(
        "`{}` is a video stream: it has one shard, and you write to it with `thalweg video put`",
        stream.name
    )))
}

pub(super) async fn create(visit: &Visit) -> Draft {
    let inputs = vec![
        input(&visit.query, "name", "Name", "Letters, digits, hyphens, underscores and dots."),
        input(&visit.query, "shards", "Shards", "Defaults to 1. You can scale the stream later."),
        input(
            &visit.query,
            "partitions",
            "Partitions",
            "Makes the stream a topic. Kafka consumers can read only topics.",
        ),
        input(
            &visit.query,
            "retention",
            "Retention",
            "How long records are kept: 24h to 365d; for a topic also longer, or unlimited. Defaults to 24h.",
        ),
    ];
    Draft { title: "create a stream".to_owned(), inputs, plan: plan_create(visit).await, back: Link::to("") }
}

async fn plan_create(visit: &Visit) -> Result<Option<Plan>, PageError> {
    let Some(name) = visit.query.parsed::<StreamName>("name")? else {
        let is_begun = ["shards", "partitions", "retention"].iter().any(|field| visit.query.has(field));
        return if is_begun { Err(PageError::invalid("a stream needs a name")) } else { Ok(None) };
    };
    let no_count = |_| PageError::invalid("the number of shards must be a whole number, 1 or more");
    let shard_count = visit.query.parsed::<NonZeroU32>("shards").map_err(no_count)?.map(NonZeroU32::get);
    let least = shard_count.unwrap_or(1);
    let no_partitions = || {
        PageError::invalid(format!(
            "the number of partitions must be a whole number from {least} to {PARTITIONS_MAX}, because each shard needs one"
        ))
    };
    let partitions = visit.query.parsed::<u32>("partitions").map_err(|_| no_partitions())?;
    if partitions.is_some_and(|count| !(least..=PARTITIONS_MAX).contains(&count)) {
        return Err(no_partitions());
    }
    let retention_hours = visit.query.get("retention").map(retention::parse).transpose().map_err(PageError::invalid)?;
    if partitions.is_none() && retention_hours > Some(RETENTION_HOURS_MAX) {
        return Err(PageError::invalid("only a topic can keep records for more than 365d: enter its partitions"));
    }
    let streams = visit.client.streams();
    if visit.may("DescribeStreamSummary", Some(&name)) && streams.exists(&name).await? {
        return Err(PageError::invalid(format!("stream `{name}` already exists: choose another name")));
    }
    let effect = html! {
        @if let Some(count) = partitions { "The topic " code { (name) } " will have " (units::count(count, "partition")) " in " }
        @else { "The stream " code { (name) } " will have " }
        (units::count(least, "shard")) " and keep each record "
        @if retention_hours == Some(RETENTION_HOURS_UNLIMITED) { "without a time limit." }
        @else { "for " (units::count(retention_hours.unwrap_or(RETENTION_HOURS_MIN), "hour")) "." }
        @if partitions.is_none() { " It has no partitions, so Kafka consumers cannot read it." }
    };
    let command = visit.command("stream create").argument(&name);
    let typed = retention_hours.map(|hours| match hours {
        RETENTION_HOURS_UNLIMITED => retention::UNLIMITED.to_owned(),
        _ => format!("{hours}h"),
    });
    let command = command.flag_if("retention", typed).flag_if("partitions", partitions).flag_if("shards", shard_count);
    let settings = StreamSettings { partitions: partitions.map(Partitions), ..StreamSettings::default() };
    let run = async move {
        streams
            .create(&name, CreateStream { shard_count, retention_hours, settings, ..CreateStream::default() })
            .await?;
        Ok(Link::of_stream("stream", &name))
    };
    Ok(Some(Plan::new(effect, command, fields(visit), run)))
}

pub(super) async fn delete(visit: &Visit) -> Result<Draft, PageError> {
    let name = visit.query.stream()?;
    let stream = visit.client.streams().describe(&name).await?;
    let (streams, fields) = of_incarnation(visit, &stream)?;
    let (loss, own, schedules) = tokio::join!(
        streams.preview_loss(LossSubject::StreamName(name.to_string()), None),
        visit.client.readers().of_stream(Some(&name)).health(),
        visit.client.readers().of_kind(ReaderKind::Schedule).health(),
    );
    let reads_it = |schedule: &ReaderHealth| schedule.read_streams.contains(&name.to_string());
    let readers: Vec<_> = own?.readers.into_iter().chain(schedules?.readers.into_iter().filter(reads_it)).collect();
    let lost = loss?.lost;
    let has_consumers = stream.consumer_count > 0;
    let effect = html! {
        p { "The stream " code { (name) } " will be deleted with all its records. " strong { "This cannot be undone." } }
        ul {
            @for reader in &readers {
                li {
                    "The " (reader.kind().name()) " " code { (text::line(&reader.name)) }
                    @if matches!(reader.kind(), ReaderKind::Schedule | ReaderKind::Kcl) { " will fail." } @else { " will be deleted too." }
                }
            }
            @if has_consumers { li { "This also deregisters " (units::count(stream.consumer_count, "fan-out consumer")) "." } }
            @for records in &lost { li { (text::message(&format!("you will lose {records}."))) } }
        }
    };
    let command = visit.command("stream delete").argument(&name);
    let command = if has_consumers { command.switch("with-consumers") } else { command };
    let back = Link::of_stream("stream", &name);
    let run = async move {
        if has_consumers { streams.delete_with_consumers(&name).await } else { streams.delete(&name).await }?;
        Ok(Link::to(""))
    };
    Ok(without_inputs("delete the stream".to_owned(), Plan::new(effect, command, fields, run), back))
}

pub(super) async fn split(visit: &Visit) -> Result<Draft, PageError> {
    let (name, id) = (visit.query.stream()?, visit.query.required::<ShardId>("shard")?);
    let image = visit.image(&name).await?;
    refuse_video(image.stream())?;
    let closed =
        || PageError::not_found(format!("stream `{name}` has no open shard {}; it may have been split already", id.0));
    let range = image.shard(id).filter(|shard| shard.is_open()).ok_or_else(closed)?.range;
    let plan = || {
        let at = visit.query.parsed::<HashKey>("at")?;
        let outside =
            || PageError::invalid(format!("the hash key must be above {} and at most {}", range.start(), range.end()));
        let (lower, upper) = range.split_at(at.unwrap_or(range.middle())).ok_or_else(outside)?;
        let effect = html! {
            "Shard " (id.0) " will be closed. Two new shards will cover " (strip::range_text(lower)) " and " (strip::range_text(upper))
            " of the hash space. No writes fail, and readers finish the old shard first."
        };
        let command = visit.command("stream split").argument(&name).argument(id.0).flag_if("at", at);
        let ((streams, fields), name) = (of_incarnation(visit, image.stream())?, name.clone());
        let run = async move { Ok(streams.split(&name, id, at).await.map(|_| Link::of_stream("stream", &name))?) };
        Ok(Some(Plan::new(effect, command, fields, run)))
    };
    let inputs = vec![input(
        &visit.query,
        "at",
        "First hash key of the upper shard",
        "Leave empty to split the shard in the middle.",
    )];
    Ok(Draft { title: format!("split shard {}", id.0), inputs, plan: plan(), back: parts::shard_link(&name, id) })
}

pub(super) async fn scale(visit: &Visit) -> Result<Draft, PageError> {
    let stream = visit.client.streams().describe(&visit.query.stream()?).await?;
    refuse_video(&stream)?;
    let back = Link::of_stream("stream", &stream.name);
    let plan = || {
        let Some(target) = visit.query.parsed::<NonZeroU32>("shards")?.map(NonZeroU32::get) else { return Ok(None) };
        let effect = html! {
            "The stream will be scaled from " (units::count(stream.open_shard_count, "shard")) " to " (units::number(target.into()))
            " of equal width, by splits and merges. No writes fail."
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
    let inputs = vec![input(
        &visit.query,
        "shards",
        "Open shards",
        &format!("The stream currently has {}.", stream.open_shard_count),
    )];
    Ok(Draft { title: "scale the stream".to_owned(), inputs, plan: plan(), back })
}

pub(super) async fn put(visit: &Visit) -> Result<Draft, PageError> {
    let name = visit.query.stream()?;
    let image = visit.image(&name).await?;
    refuse_video(image.stream())?;
    // Browsers send each line break of a form as CR LF.
    let data = visit.query.exact("data").unwrap_or_default().replace("\r\n", "\n");
    let plan = match visit.query.exact("key") {
        None if data.is_empty() => Ok(None),
        None => Err(PageError::invalid("a record needs a partition key")),
        Some(key) => {
            let shard = image.shard_for(HashKey::of_partition_key(key));
            let effect = html! {
                (units::count(data.len(), "byte")) " with the partition key " code { (text::line(key)) } " will be written to "
                @if let Some(shard) = shard { "shard " (shard.id.0) } @else { "the stream" } ". Every reader of the stream receives the record, and the write cannot be undone."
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
    let inputs = vec![
        input(&visit.query, "key", "Partition key", "Records with the same partition key stay in order."),
        ("data", data_input),
    ];
    Ok(Draft { title: "put a record".to_owned(), inputs, plan, back: Link::of_stream("stream", &name) })
}
