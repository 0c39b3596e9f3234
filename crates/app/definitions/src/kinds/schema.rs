//! Schemas.

use serde_json::json;
use thalweg_client::Client;
use thalweg_formats::{Schema, format_columns, parse_columns};

use super::{Listed, Table};
use crate::setting::{Form, Setting, setting};
use crate::values::Typed;
use crate::{Action, ApplyError, Cluster, Step};

const SETTINGS: &[Setting] = &[setting("columns", Form::Parsed(columns)).required()];

pub(super) const TABLE: Table =
    Table { name, lost_with_it: "its columns", ..Table::new("schema", "schemas", SETTINGS) };

fn name(given: &str) -> Result<String, String> {
    match given.contains('/') && given.bytes().all(|byte| byte.is_ascii_graphic()) {
        true => Ok(given.to_ascii_lowercase()),
        false => Err("name the database and the table, such as shop/orders".to_owned()),
    }
}

fn columns(given: &str) -> Result<String, String> {
    let schema = parse_columns(given).and_then(|columns| Schema::new(columns, &[]));
    schema.map(|schema| format_columns(schema.columns())).map_err(|error| error.to_string())
}

pub(super) async fn list(client: &Client) -> Result<Listed, ApplyError> {
    Ok(client
        .deliveries()
        .schemas()
        .await?
        .into_iter()
        .map(|schema| (schema.name, json!({"columns": schema.columns})))
        .collect())
}

pub(super) async fn apply(cluster: &Cluster, step: &Step) -> Result<(), ApplyError> {
    match step.action {
        Action::Delete => cluster.client.deliveries().delete_schema(&step.name).await?,
        _ => drop(cluster.client.deliveries().put_schema(&step.name, &step.after["columns"].text()).await?),
    }
    Ok(())
}
