//! The storage for tiered records. A cluster has one, whose name is `default`.

use serde_json::json;
use thalweg_client::Client;
use thalweg_client::tiering::TieringStorage;

use super::{Kind, Listed, Needed, Settled, Table, refuse};
use crate::setting::{Form, Setting, setting};
use crate::values::{Typed, Values};
use crate::{Action, ApplyError, Cluster, Step};

pub(super) const NAME: &str = "default";
const DAY_MS: u64 = 24 * 3_600_000;

const SETTINGS: &[Setting] = &[
    setting("to", Form::Parsed(location)).required(),
    setting("connection", Form::Name(Kind::Connection)),
    setting("delete_after", Form::Time),
];

pub(super) const TABLE: Table = Table {
    name: |given| if given == NAME { Ok(NAME.to_owned()) } else { Err(format!("a cluster has one: call it `{NAME}`")) },
    defaults: |_| json!({"delete_after": DAY_MS}),
    settle,
    implied,
    lost_with_it: "nothing, because the cluster refuses that once a stream has used it",
    ..Table::new("tiering", "tiering", SETTINGS)
};

fn location(given: &str) -> Result<String, String> {
    match given.contains("://") {
        true => Ok(given.trim().trim_end_matches('/').to_owned()),
        false => Err("write s3://BUCKET/PREFIX, az://CONTAINER/PREFIX or file:///FOLDER".to_owned()),
    }
}

/// Whether a time is one that the settings of tiering take.
pub(super) fn is_duration(millis: u64) -> bool {
    millis.is_multiple_of(1_000) && (1..=365 * DAY_MS).contains(&millis)
}

fn settle(_: &Values, after: &mut Values) -> Settled {
    let is_allowed = after["delete_after"].as_u64().is_some_and(is_duration);
    refuse(&[(!is_allowed, "delete_after", "`delete_after` may be 1s to 365d, in whole seconds")])
}

fn implied(_: &str, values: &Values) -> Needed {
    let needs_default = values["connection"].is_null() && !values["to"].text().starts_with("file:");
    needs_default.then(|| ("to", Kind::Connection, "default".to_owned())).into_iter().collect()
}

pub(super) async fn list(client: &Client) -> Result<Listed, ApplyError> {
    let entry = |TieringStorage { url, connection, delete_after_seconds }| {
        (NAME.to_owned(), json!({"to": url, "connection": connection, "delete_after": delete_after_seconds * 1_000}))
    };
    Ok(client.tiering().storage().await?.into_iter().map(entry).collect())
}

pub(super) async fn apply(cluster: &Cluster, Step { action, after, .. }: &Step) -> Result<(), ApplyError> {
    if *action == Action::Delete {
        return Ok(cluster.client.tiering().remove().await?);
    }
    let storage = TieringStorage {
        url: after["to"].text(),
        connection: after["connection"].text(),
        delete_after_seconds: after["delete_after"].as_u64().unwrap_or(DAY_MS) / 1_000,
    };
    Ok(cluster.client.tiering().set(&storage).await?)
}
