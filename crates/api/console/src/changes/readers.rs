//! Moving a consumer group, and trying records again that have failed.

use std::time::Duration;

use maud::html;
use thalweg_client::dead_letters::PutBackOptions;
use thalweg_client::queue::RECORDS_MAX;
use thalweg_client::{GroupStart, MoveEffect, SequenceNumber, ShardStart, StreamName};
use thalweg_input::time;

use super::{CALL_TIMEOUT, Draft, Plan, fields, input};
use crate::answer::PageError;
use crate::query::{Link, When};
use crate::view::{text, units};
use crate::visit::Visit;

/// How long dead letters stay hidden if restoring them fails, and how long to wait for more.
const HIDDEN_FOR: Duration = Duration::from_secs(30);
const RECEIVE_WAIT: Duration = Duration::from_secs(3);

pub(super) async fn seek(visit: &Visit) -> Result<Draft, PageError> {
    let (stream, group) = (visit.query.stream()?, visit.query.group()?);
    let (back, after) = (Link::of_stream("group", &stream).with("name", &group), visit.query.parsed("after")?);
    let to = input(&visit.query, "to", "Resume at", "oldest, latest, -1h, 12:00 or 2026-12-20 08:30");
    let plan = plan_seek(visit, stream, group.clone(), after, back.clone()).await;
    Ok(Draft {
        title: format!("move the position of `{group}`"),
        inputs: Vec::from_iter(after.is_none().then_some(to)),
        plan,
        back,
    })
}

async fn plan_seek(
    visit: &Visit,
    stream: StreamName,
    group: String,
    after: Option<SequenceNumber>,
    back: Link,
) -> Result<Option<Plan>, PageError> {
    let (groups, command) =
        (visit.client.groups(), visit.command("group seek").argument(&group).flag("stream", &stream));
    let present = groups.describe(&stream, &group).await?.shards;
    if let Some(number) = after {
        let (shard, start) = (number.shard(), ShardStart::After(number));
        let moved = groups.preview_seek_shard(&stream, &group, shard, start).await?.shards;
        let effect = html! { "In shard " (shard.0) " the group resumes after this record, as if it had been processed: " (MoveEffect::of(&present, &moved)) "." };
        let run = async move { Ok(groups.seek_shard(&stream, &group, shard, start).await.map(|_| back)?) };
        return Ok(Some(Plan::new(effect, command.flag("after", number), fields(visit), run)));
    }
    let (start, to, place) = match visit.query.when("to", visit.now)? {
        None => return Ok(None),
        Some(When::Oldest) => (GroupStart::TrimHorizon, "oldest".to_owned(), html! { "the oldest record" }),
        Some(When::Newest) => (GroupStart::Latest, "latest".to_owned(), html! { "the next new record" }),
        Some(When::At(instant)) => (GroupStart::At(instant), time::format(instant), units::instant(instant)),
    };
    let moved = groups.preview_seek(&stream, &group, start).await?.shards;
    let effect = html! { "In all shards the group resumes at " (place) ": " (MoveEffect::of(&present, &moved)) "." };
    let run = async move { Ok(groups.seek(&stream, &group, start).await.map(|_| back)?) };
    Ok(Some(Plan::new(effect, command.flag("to", &to), fields(visit).with("to", to), run)))
}

pub(super) fn without_inputs(title: String, plan: Plan, back: Link) -> Draft {
    Draft { title, inputs: Vec::new(), plan: Ok(Some(plan)), back }
}

pub(super) async fn put_back(visit: &Visit) -> Result<Draft, PageError> {
    let stream = visit.query.stream()?;
    let back = Link::of_stream("letters", &stream);
    let plan = plan_put_back(visit, &stream, back.clone()).await.map(Some);
    Ok(Draft { title: "put back the dead letters".to_owned(), inputs: Vec::new(), plan, back })
}

async fn plan_put_back(visit: &Visit, stream: &StreamName, back: Link) -> Result<Plan, PageError> {
    let _permit = visit.console.reading().begin_search(&visit.viewer)?;
    let letters = visit.client.dead_letters(stream);
    let late = |_| {
        PageError::unavailable("there are too many dead letters for the console: use `thalweg dead-letters put-back`")
    };
    let plan = tokio::time::timeout(CALL_TIMEOUT, letters.plan(PutBackOptions::default())).await.map_err(late)??;
    // A stream that is read is written too.
    let streams = format!("[{}]", Vec::from_iter(plan.writes().keys().map(ToString::to_string)).join(","));
    if visit.query.get("streams").is_some_and(|shown| shown != streams) {
        return Err(PageError::invalid(
            "nothing was put back, because the target streams have changed since the preview: preview the change \
             again",
        ));
    }
    let effect = html! {
        "All waiting dead letters are written back to their original streams as new records. "
        @for step in plan.steps() { (text::message(&format!("This will {step}."))) " " }
        strong { "Every reader of those streams receives them" } ", not only the reader that dead-lettered them."
    };
    let command = visit.command("dead-letters put-back").argument(stream);
    let run = async move { Ok(letters.put_back_planned(&plan).await.map(|_| back)?) };
    Ok(Plan::new(effect, command, fields(visit).with("streams", streams), run))
}

pub(super) async fn restore(visit: &Visit) -> Result<Draft, PageError> {
    let name = visit.query.required::<String>("name")?;
    let mut left = visit.client.queues().describe(&name).await?.counts.unwrap_or_default().visible_dead_letters;
    let (queue, back) =
        (visit.client.queue(&name).dead_letters().visibility(HIDDEN_FOR), Link::to("queue").with("name", &name));
    let effect = html! { "The workers of " code { (text::line(&name)) } " will receive " (units::count(left, "dead letter")) " again. Other readers of the stream are not affected." };
    let (command, next) = (visit.command("queue restore").argument(&name), back.clone());
    // Restored records may fail again at once, so it restores no more than there were.
    let run = async move {
        while left > 0 {
            let received = queue.receive(left.min(RECORDS_MAX as u64) as usize, RECEIVE_WAIT).await?.records;
            let receipts: Vec<_> = received.into_iter().map(|record| record.receipt).collect();
            let count = receipts.len() as u64;
            if count == 0 || !queue.restore(receipts).await?.is_empty() {
                return Err(PageError::unavailable(format!(
                    "up to {} could not be restored; try again in half a minute",
                    units::count(left, "dead letter")
                )));
            }
            left = left.saturating_sub(count);
        }
        Ok(next)
    };
    Ok(without_inputs(
        format!("restore the dead letters of `{name}`"),
        Plan::new(effect, command, fields(visit), run),
        back,
    ))
}

pub(super) fn retry_delivery(visit: &Visit) -> Result<Draft, PageError> {
    let name = visit.query.required::<String>("name")?;
    let (deliveries, back) = (visit.client.deliveries(), Link::to("delivery").with("name", &name));
    let effect = html! { "The records in its error output are delivered again, using its current settings. Those that fail again stay there." };
    let (command, next, title) =
        (visit.command("deliver retry").argument(&name), back.clone(), format!("retry the errors of `{name}`"));
    let run = async move {
        let (mut after, mut records, mut refused) = (String::new(), 0, 0);
        loop {
            let retried = deliveries.retry(&name, &after).await?;
            (after, records, refused) = (retried.next, records + retried.records, refused + retried.refused);
            match (after.is_empty(), refused) {
                (false, _) => {}
                (true, 0) => return Ok(next),
                (true, _) => {
                    return Err(PageError::invalid(format!(
                        "{refused} of {records} records failed again, and are in the error output with their reasons"
                    )));
                }
            }
        }
    };
    Ok(without_inputs(title, Plan::new(effect, command, fields(visit), run), back))
}
