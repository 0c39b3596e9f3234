//! The storage for tiered records. A cluster has one, whose name is `default`.

use serde_json::json;
use thalweg_client::Client;
use thalweg_client::tiering::TieringStorage;

use super::storage::{self, DAY_MS, NAME, is_duration};
use super::{Kind, Listed, Settled, Table, refuse};
use crate::setting::{Form, Setting, setting};
use crate::values::{Typed, Values};
use crate::{ApplyError, Cluster, Step};

const SETTINGS: &[Setting] = &[
    setting("to", Form::Parsed(storage::location)).required(),
    setting("connection", Form::Name(Kind::Connection)),
    setting("delete_after", Form::Time),
];

pub(super) const TABLE: Table = Table {
    name: storage::name,
    defaults: |_| json!({"delete_after": DAY_MS}),
    settle,
    implied: storage::implied,
    ..Table::new("tiering", "tiering", SETTINGS)
};

fn settle(_: &Values, after: &mut Values) -> Settled {
    let is_allowed = after["delete_after"].as_u64().is_some_and(is_duration);
    refuse(&[(!is_allowed, "delete_after", "`delete_after` must be between 1s and 365d, in whole seconds")])
}

pub(super) async fn list(client: &Client) -> Result<Listed, ApplyError> {
    let entry = |TieringStorage { url, connection, delete_after_seconds }| {
        (NAME.to_owned(), json!({"to": url, "connection": connection, "delete_after": delete_after_seconds * 1_000}))
    };
    Ok(client.tiering().storage().await?.into_iter().map(entry).collect())
}

pub(super) async fn apply(cluster: &Cluster, Step { after, .. }: &Step) -> Result<(), ApplyError> {
    let storage = TieringStorage {
        url: after["to"].text(),
        connection: after["connection"].text(),
        delete_after_seconds: after["delete_after"].as_u64().unwrap_or(DAY_MS) / 1_000,
    };
    Ok(cluster.client.tiering().set(&storage).await?)
}
