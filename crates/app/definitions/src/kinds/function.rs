//! Functions.

use serde_json::json;
use thalweg_client::Client;
use thalweg_client::functions::Function;
use thalweg_types::secrets::MASK;

use super::{Listed, Settled, Table, check_url};
use crate::setting::{Form, Rule, Setting, setting};
use crate::values::Typed;
use crate::{Action, ApplyError, Cluster, Step};

const SETTINGS: &[Setting] = &[
    setting("url", Form::Address),
    setting("concurrency", Form::Number(1, 256)),
    setting("call_timeout", Form::Time),
    setting("secret", Form::Secret).with(Rule::Kept),
];

pub(super) const TABLE: Table = Table {
    defaults: |_| json!({"concurrency": 1, "call_timeout": 300_000}),
    check,
    lost_with_it: "its settings",
    ..Table::new("function", "functions", SETTINGS)
};

fn function(Step { name, after, .. }: &Step) -> Function {
    Function {
        name: name.clone(),
        url: after["url"].text(),
        concurrency: after["concurrency"].count(),
        timeout_ms: after["call_timeout"].as_u64(),
        ..Function::default()
    }
}

fn check(step: &Step) -> Settled {
    thalweg_lambda::check_settings(function(step), step.after["secret"].secret()).map_err(|why| ("", why))?;
    check_url(step)
}

pub(super) async fn list(client: &Client) -> Result<Listed, ApplyError> {
    let entry = |Function { name, url, concurrency, timeout_ms, has_secret, changed_ms: _, used_by: _ }| {
        let secret = (has_secret && url.is_empty()).then_some(MASK);
        (
            name,
            json!({"url": url, "concurrency": concurrency.unwrap_or(1), "call_timeout": timeout_ms, "secret": secret}),
        )
    };
    Ok(client.functions().list().await?.into_iter().map(entry).collect())
}

pub(super) async fn apply(cluster: &Cluster, step @ Step { name, action, after, .. }: &Step) -> Result<(), ApplyError> {
    if *action == Action::Delete {
        return Ok(cluster.client.functions().delete(name).await?);
    }
    cluster.client.functions().put(function(step), &after["secret"].secret()).await?;
    Ok(())
}
