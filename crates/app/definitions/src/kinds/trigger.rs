//! Triggers.

use std::collections::HashMap;

use serde_json::{Value, json};
use thalweg_client::triggers::{CreateTriggerRequest, Trigger, TriggerSettings, Triggers, UpdateTriggerRequest};
use thalweg_client::{Client, wire};
use thalweg_types::secrets::MASK;

use super::forms::{self, FROM, PAUSED, STREAM, WHERE};
use super::{Listed, Settled, Table, check_url, refuse};
use crate::setting::{Form, Rule, Setting, setting};
use crate::values::{Typed, Values, members, removed};
use crate::{Action, ApplyError, Cluster, Kind, Step};

const SETTINGS: &[Setting] = &[
    STREAM,
    setting("url", Form::Address),
    setting("function", Form::Address),
    setting("secret", Form::Secret).with(Rule::Kept),
    setting("headers", Form::Map(&Form::Header)),
    FROM,
    WHERE,
    setting("filters", Form::List(&Form::Json)),
    setting("batch_size", Form::Number(1, 10_000)),
    setting("batch_bytes", Form::Size),
    setting("window", Form::Time),
    setting("lanes", Form::Number(1, 10)),
    setting("concurrency", Form::Number(1, 256)),
    setting("call_timeout", Form::Time),
    setting("dead_letters", Form::Name(Kind::Stream)),
    setting("retries", Form::Number(0, u32::MAX)),
    setting("max_age", Form::Time),
    setting("halve", Form::Flag),
    PAUSED,
    setting("aws", Form::Json).with(Rule::Kept),
];

pub(super) const TABLE: Table = Table {
    defaults,
    settle,
    check: |step| checked(&step.after).and_then(|_| check_url(step)),
    implied: |_, values| named_function(values).map(|name| ("function", Kind::Function, name)).into_iter().collect(),
    ..Table::new("trigger", "triggers", SETTINGS)
};

fn named_function(values: &Values) -> Option<String> {
    forms::name(values["function"].as_str()?).ok()
}

fn checked(values: &Values) -> Result<TriggerSettings, (&'static str, String)> {
    let stream = forms::stream(&values["stream"].text()).map_err(|error| ("stream", error.to_string()))?;
    thalweg_triggers::check_settings(settings(values), &stream)
}

fn defaults(values: &Values) -> Values {
    let required = ["stream", "url", "function", "dead_letters"].into_iter().map(|name| (name, values[name].clone()));
    let filled = checked(&required.collect::<Value>()).unwrap_or_default();
    json!({
        "batch_size": filled.batch_size,
        "window": filled.window_ms,
        "lanes": filled.lanes,
        "concurrency": filled.concurrency,
        "call_timeout": filled.timeout_ms,
        "retries": filled.retries,
    })
}

/// Whether a webhook with headers gets another host. The cluster sends no stored header there.
fn moves_headers(before: &Values, after: &Values) -> bool {
    let [old, new] = [before, after].map(|values| values["url"].as_str().unwrap_or_default().split(['/', '?']).take(3));
    !before["headers"].is_null() && old.ne(new)
}

fn settle(before: &Values, after: &mut Values) -> Settled {
    let has = |setting: &str| !after[setting].is_null();
    let secret = after["secret"].secret();
    let keeps_header = members(&after["headers"]).any(|(_, value)| *value == MASK);
    refuse(&[
        (has("url") == has("function"), "function", "give either `url` or `function`"),
        (
            !before.is_null() && before["url"].is_null() == has("url"),
            "url",
            "a webhook cannot become a function, nor the reverse: use a new name",
        ),
        (
            has("url") && !has("secret"),
            "url",
            "webhook calls are signed, so a secret is required: add `secret: {env: VARIABLE}`",
        ),
        (
            has("function") && (has("secret") || has("headers")),
            "function",
            "`secret` and `headers` do not apply to a function",
        ),
        (
            !secret.is_empty() && !secret.starts_with("whsec_"),
            "secret",
            "the secret must start with `whsec_`: generate one with `echo whsec_$(openssl rand -base64 32)`",
        ),
        (
            !has("dead_letters") && (has("retries") || has("max_age")),
            "retries",
            "`retries` and `max_age` need `dead_letters`",
        ),
        (
            moves_headers(before, after) && keeps_header,
            "headers",
            "changing the host requires the headers again: set the environment variables that `headers` refers to",
        ),
    ])?;
    thalweg_triggers::check_headers(after["headers"].pairs()).map_err(|why| ("headers", why))
}

pub(super) async fn list(client: &Client) -> Result<Listed, ApplyError> {
    client.triggers().list(None).await?.into_iter().map(entry).collect()
}

fn entry(trigger: Trigger) -> Result<(String, Values), ApplyError> {
    let settings = trigger.settings.ok_or_else(|| forms::too_new(Kind::Trigger, &trigger.name))?;
    let values = json!({
        "stream": trigger.stream_name,
        "url": settings.url,
        "function": settings.function,
        "secret": settings.function.is_empty().then_some(MASK),
        "headers": trigger.header_names.into_iter().map(|name| (name, MASK)).collect::<Value>(),
        "from": forms::from(wire::group_start(trigger.start)),
        "where": settings.sql_filter,
        "filters": settings.filters,
        "batch_size": settings.batch_size,
        "batch_bytes": settings.batch_bytes,
        "window": settings.window_ms,
        "lanes": settings.lanes,
        "concurrency": settings.concurrency,
        "call_timeout": settings.timeout_ms,
        "dead_letters": settings.dead_letters,
        "retries": settings.retries,
        "max_age": settings.max_age_ms,
        "halve": settings.halve,
        "paused": trigger.paused,
        "aws": settings.aws,
    });
    Ok((trigger.name, values))
}

fn settings(values: &Values) -> TriggerSettings {
    TriggerSettings {
        url: values["url"].text(),
        function: values["function"].text(),
        batch_size: values["batch_size"].count(),
        batch_bytes: values["batch_bytes"].as_u64(),
        window_ms: values["window"].as_u64().unwrap_or_default(),
        filters: values["filters"].texts(),
        sql_filter: values["where"].text(),
        lanes: values["lanes"].count(),
        concurrency: values["concurrency"].count(),
        timeout_ms: values["call_timeout"].as_u64(),
        dead_letters: values["dead_letters"].text(),
        retries: values["retries"].count(),
        max_age_ms: values["max_age"].as_u64(),
        halve: values["halve"] == true,
        aws: values["aws"].text(),
    }
}

pub(super) async fn apply(cluster: &Cluster, step @ Step { name, after, .. }: &Step) -> Result<(), ApplyError> {
    let triggers = cluster.client.triggers();
    match step.action {
        Action::Delete => Ok(triggers.delete(name).await?),
        Action::Create => {
            let request = CreateTriggerRequest {
                name: name.clone(),
                stream_name: after["stream"].text(),
                settings: Some(settings(after)),
                start: Some(wire::to_group_start(forms::start(cluster, step))),
                secret: after["secret"].secret(),
                paused: after["paused"] == true,
                headers: after["headers"].pairs(),
            };
            Ok(triggers.create_as(request).await.map(drop)?)
        }
        _ => change(&triggers, step).await,
    }
}

async fn change(triggers: &Triggers, step @ Step { name, before, after, .. }: &Step) -> Result<(), ApplyError> {
    let removals = |kept: &Value| -> HashMap<String, String> {
        removed::<Vec<_>>(&before["headers"], kept).into_iter().map(|name| (name, String::new())).collect()
    };
    if moves_headers(before, after) {
        triggers
            .update_as(UpdateTriggerRequest {
                name: name.clone(),
                headers: removals(&Value::Null),
                ..Default::default()
            })
            .await?;
    }
    let mut headers = removals(&after["headers"]);
    headers.extend(after["headers"].pairs::<Vec<_>>().into_iter().filter(|(_, value)| value != MASK));
    // Sending the secret again must not end a rotation.
    let keep_old_secret =
        step.sends("secret") && triggers.describe(name).await?.trigger.is_some_and(|trigger| trigger.has_old_secret);
    let request = UpdateTriggerRequest {
        name: name.clone(),
        settings: step.sends_beside(&["secret", "headers", "paused"]).then(|| settings(after)),
        version: 0,
        paused: step.sends("paused").then_some(after["paused"] == true),
        secret: after["secret"].secret(),
        headers,
        keep_old_secret,
        drop_old_secret: false,
    };
    Ok(triggers.update_as(request).await.map(drop)?)
}
