//! Prints triggers.

use std::time::Duration;

use serde_json::{Value, json};
use thalweg_cli::health::{self, ReaderListing};
use thalweg_client::GroupShardState;
use thalweg_client::readers::ReaderHealth;
use thalweg_client::triggers::{RETRIES_ENDLESS, Trigger, TriggerDescription, TriggerSettings};
use thalweg_input::duration::{self, format_millis};
use thalweg_input::size;
use thalweg_types::UnixMillis;

use crate::cli::Format;
use crate::human;
use crate::output::{print_facts, tell};

fn about(millis: u64) -> String {
    duration::about(Duration::from_millis(millis))
}

fn address(settings: &TriggerSettings) -> String {
    format!("{}{}", settings.url, settings.function)
}

fn object(trigger: &Trigger) -> Value {
    let settings = trigger.settings.clone().unwrap_or_default();
    let given = |text: String| (!text.is_empty()).then_some(text);
    json!({
        "trigger": trigger.name,
        "stream": trigger.stream_name,
        "url": given(settings.url),
        "function": given(settings.function),
        "batch_size": settings.batch_size,
        "batch_bytes": settings.batch_bytes,
        "headers": trigger.header_names,
        "has_old_secret": trigger.has_old_secret,
        "window_ms": settings.window_ms,
        "filters": settings.filters,
        "where": settings.sql_filter,
        "lanes": settings.lanes,
        "concurrency": settings.concurrency,
        "call_timeout_ms": settings.timeout_ms,
        "dead_letters": given(settings.dead_letters),
        "retries": settings.retries,
        "max_age_ms": settings.max_age_ms,
        "halve": settings.halve,
        "version": trigger.version,
        "paused": trigger.paused,
        "created_by": Some(&trigger.created_by).filter(|key| !key.is_empty()),
        "created": human::instant(UnixMillis(trigger.created_ms)),
        "changed": human::instant(UnixMillis(trigger.changed_ms)),
    })
}

fn facts(trigger: &Trigger) -> Vec<(&'static str, String)> {
    let settings = trigger.settings.clone().unwrap_or_default();
    let (lanes, concurrency) = (settings.lanes(), settings.concurrency());
    let mut facts = vec![
        ("trigger", trigger.name.clone()),
        ("stream", trigger.stream_name.clone()),
        (if settings.url.is_empty() { "function" } else { "webhook" }, address(&settings)),
        ("batches", format!("up to {} records, window {}", settings.batch_size(), format_millis(settings.window_ms))),
        (
            "calls",
            format!(
                "{lanes} concurrent per shard and {concurrency} per node, timeout {}",
                format_millis(settings.timeout_ms())
            ),
        ),
    ];
    facts.extend(settings.batch_bytes.map(|bytes| ("bodies", format!("up to {}", size::format(bytes)))));
    facts.extend((!trigger.header_names.is_empty()).then(|| ("headers", trigger.header_names.join(", "))));
    facts.extend(
        trigger
            .has_old_secret
            .then(|| ("old secret", "also used for signing, until `change --drop-old-secret`".to_owned())),
    );
    facts.extend((!settings.sql_filter.is_empty()).then(|| ("where", settings.sql_filter.clone())));
    facts.extend(settings.filters.iter().map(|filter| ("filter", filter.clone())));
    let halved = if settings.halve || settings.aws.is_empty() { "batch bisected, then " } else { "" };
    let failures = match settings.retries.filter(|retries| *retries != RETRIES_ENDLESS) {
        Some(retries) => format!("{halved}{retries} retries, then dead-lettered to `{}`", settings.dead_letters),
        None => format!("{halved}retried indefinitely"),
    };
    facts.push(("failures", failures));
    facts.extend(settings.max_age_ms.map(|age| ("max age", format_millis(age))));
    facts.extend((!trigger.created_by.is_empty()).then(|| ("created by", trigger.created_by.clone())));
    facts
}

pub(super) fn triggers(triggers: &[Trigger], health: Option<&[ReaderHealth]>, format: Format) -> anyhow::Result<()> {
    let mut listing = ReaderListing::new(&["TRIGGER", "STREAM", "CALLS"], health);
    for trigger in triggers {
        let address = trigger.settings.as_ref().map(address).unwrap_or_default();
        listing.push(vec![trigger.name.clone(), trigger.stream_name.clone(), address], object(trigger), trigger.paused);
    }
    Ok(listing.print(format)?)
}

/// A trigger that was created or changed, with the secret if the command has made one.
pub(super) fn changed(trigger: &Trigger, secret: Option<&str>, format: Format) -> anyhow::Result<()> {
    let (mut facts, mut object) = (facts(trigger), object(trigger));
    facts.push(("state", if trigger.paused { "paused" } else { "active" }.to_owned()));
    if let Some(secret) = secret {
        facts.push(("secret", secret.to_owned()));
        object["secret"] = secret.into();
        tell("save the secret now: the receiver needs it to verify calls, and it will not be shown again");
    }
    Ok(print_facts(format, &facts, &object)?)
}

/// What keeps a trigger from its records.
fn problems(described: &TriggerDescription, is_paused: bool) -> Vec<String> {
    let of_nodes = described.nodes.iter().filter(|node| !node.problem.is_empty() && !is_paused);
    let mut problems: Vec<String> = of_nodes.map(|node| format!("{}, {}", node.name, node.problem)).collect();
    for (state, text) in [
        (GroupShardState::Unknown, "shards whose leader is not responding"),
        (GroupShardState::WaitsForParents, "shards waiting for their parent shards to be processed"),
        (GroupShardState::Free, "shards not yet assigned to a node"),
    ] {
        let shards = described.shards.iter().filter(|shard| shard.state() == state).count();
        if shards > 0 && !(is_paused && state == GroupShardState::Free) {
            problems.push(format!("{text}: {shards}"));
        }
    }
    problems
}

pub(super) fn description(
    described: &TriggerDescription,
    health: Option<&ReaderHealth>,
    format: Format,
) -> anyhow::Result<()> {
    let (trigger, shards) = (described.trigger.clone().unwrap_or_default(), &described.shards);
    let records: u64 = shards.iter().map(|shard| shard.records_behind).sum();
    let has_more = shards.iter().any(|shard| shard.has_more_records);
    let oldest = shards.iter().map(|shard| shard.millis_behind).max().unwrap_or(0);
    let loss = shards.iter().filter_map(|shard| shard.millis_to_loss).min();
    let behind = match records {
        0 => "nothing".to_owned(),
        1 if !has_more => format!("1 record, waiting for {}", about(oldest)),
        _ => format!(
            "{records}{} records, the oldest waiting for {}",
            if has_more { " or more" } else { "" },
            about(oldest)
        ),
    };
    let (mut facts, mut object, problems) = (facts(&trigger), object(&trigger), problems(described, trigger.paused));
    facts.extend(health::facts(health, trigger.paused));
    facts.push(("behind", behind));
    facts.extend(loss.map(|millis| ("expires in", about(millis))));
    facts.extend(problems.iter().map(|problem| ("waits", problem.clone())));
    object["health"] = health.map(health::object).into();
    object["records_waiting"] = records.into();
    object["has_more_records"] = has_more.into();
    object["millis_behind"] = oldest.into();
    object["millis_to_loss"] = loss.into();
    object["problems"] = problems.into();
    let nodes = described.nodes.iter();
    object["nodes"] =
        nodes.map(|node| json!({"node": node.name, "address": node.node_address, "shards": node.shards})).collect();
    Ok(print_facts(format, &facts, &object)?)
}
