//! Prints queues.

use serde_json::{Value, json};
use thalweg_cli::health::{self, ReaderListing};
use thalweg_client::queues::{QueueDescription, QueueSummary};
use thalweg_client::readers::ReaderHealth;
use thalweg_input::duration;
use thalweg_types::UnixMillis;

use crate::cli::Format;
use crate::human;
use crate::output::print_facts;

/// Name, stream, visibility and most receives.
fn cells(queue: &QueueSummary) -> [String; 4] {
    let settings = queue.settings.unwrap_or_default();
    let receives = Some(settings.max_receives()).filter(|receives| *receives > 0);
    [
        queue.name.clone(),
        queue.stream_name.clone(),
        duration::format_millis(settings.visibility_ms()),
        receives.map_or_else(|| "unlimited".to_owned(), |receives| receives.to_string()),
    ]
}

fn object(queue: &QueueSummary) -> Value {
    let settings = queue.settings.unwrap_or_default();
    json!({
        "queue": queue.name,
        "stream": queue.stream_name,
        "id": queue.id,
        "paused": queue.paused,
        "visibility_ms": settings.visibility_ms,
        "max_receives": settings.max_receives,
        "delay_ms": queue.timing.unwrap_or_default().delay_ms(),
        "time_limit_ms": queue.timing.unwrap_or_default().time_limit_ms(),
        "created_by": Some(&queue.created_by).filter(|key| !key.is_empty()),
        "created": human::instant(UnixMillis(queue.created_ms)),
    })
}

pub(super) fn queues(queues: &[QueueSummary], health: Option<&[ReaderHealth]>, format: Format) -> anyhow::Result<()> {
    let mut listing = ReaderListing::new(&["QUEUE", "STREAM", "VISIBILITY", "MAX RECEIVES"], health);
    queues.iter().for_each(|queue| listing.push(cells(queue).into(), object(queue), queue.paused));
    Ok(listing.print(format)?)
}

pub(super) fn description(
    described: &QueueDescription,
    health: Option<&ReaderHealth>,
    format: Format,
) -> anyhow::Result<()> {
    let (queue, counts) = (described.queue.clone().unwrap_or_default(), described.counts.unwrap_or_default());
    let mut facts: Vec<_> = ["queue", "stream", "visibility", "max receives"].into_iter().zip(cells(&queue)).collect();
    let oldest = (counts.oldest_visible_ms > 0).then(|| human::instant(UnixMillis(counts.oldest_visible_ms)));
    let more = if counts.has_more_visible { " or more (run describe again to continue counting)" } else { "" };
    let since = oldest.as_ref().map(|oldest| format!(", the oldest from {oldest}")).unwrap_or_default();
    let (dead, name) = (counts.visible_dead_letters + counts.in_flight_dead_letters, &queue.name);
    let look = if dead > 0 { format!("; `thalweg queue dead-letters {name}` shows them") } else { String::new() };
    let timing = queue.timing.unwrap_or_default();
    for (what, millis) in [("delay", timing.delay_ms()), ("time limit", timing.time_limit_ms())] {
        facts.extend((millis > 0).then(|| (what, duration::format_millis(millis))));
    }
    facts.extend((!queue.created_by.is_empty()).then(|| ("created by", queue.created_by.clone())));
    facts.extend(health::facts(health, queue.paused));
    facts.push(("visible", format!("{}{more}{since}", counts.visible)));
    facts.extend((timing.delay_ms() > 0).then(|| ("delayed", counts.delayed.to_string())));
    facts.push(("in flight", counts.in_flight.to_string()));
    facts.push(("dead letters", format!("{dead}{look}")));
    let problems = [
        (
            described.unknown_shards.len(),
            "shards that are not counted, because their leader or tiered storage is not responding",
        ),
        (
            described.full_shards.len(),
            "shards that deliver no new records until some are acknowledged, or dead letters are restored or dropped",
        ),
    ];
    let problems = problems.into_iter().filter(|(shards, _)| *shards > 0);
    facts.extend(problems.map(|(shards, text)| ("waits", format!("{text}: {shards}"))));
    let mut object = object(&queue);
    object["health"] = health.map(health::object).into();
    object["visible"] = counts.visible.into();
    object["has_more_visible"] = counts.has_more_visible.into();
    object["oldest_visible"] = oldest.into();
    object["delayed"] = counts.delayed.into();
    object["in_flight"] = counts.in_flight.into();
    object["dead_letters"] = dead.into();
    object["unknown_shards"] = described.unknown_shards.clone().into();
    object["full_shards"] = described.full_shards.clone().into();
    Ok(print_facts(format, &facts, &object)?)
}
