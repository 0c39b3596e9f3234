//! Scheduled queries. A file has the columns of their streams, because a new cluster has no records that show them.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use thalweg_client::Client;
use thalweg_client::internal::UncompactedTail;
use thalweg_formats::{Column, ColumnType, format_columns, parse_columns};
use thalweg_input::time;
use thalweg_schedules::{Schedule, Schedules, Stored, Timing};

use super::delivery::time_unit;
use super::forms::{self, FROM, PAUSED};
use super::{Listed, Settled, Table};
use crate::setting::{Form, Rule, Setting, setting};
use crate::values::{Typed, Values, members};
use crate::{Action, ApplyError, Cluster, Kind, Step};

const TABLE_SETTINGS: &[Setting] = &[
    setting("columns", Form::Parsed(forms::columns)),
    setting("widens", Form::Flag),
    setting("time_unit", Form::Parsed(time_unit)),
    setting("format", Form::Choice(&["json", "csv", "avro", "protobuf"])),
    setting("separator", Form::Text),
    setting("head", Form::Json),
    setting("schema", Form::Json),
    setting("descriptors", Form::Text),
    setting("message", Form::Text),
];
const SETTINGS: &[Setting] = &[
    setting("query", Form::Text).required(),
    setting("into", Form::Name(Kind::Stream)).required(),
    setting("every", Form::Time).with(Rule::Fixed).required(),
    setting("over", Form::Time).with(Rule::Fixed),
    setting("by", Form::Text).with(Rule::Fixed),
    setting("delay", Form::Time).with(Rule::Fixed),
    FROM,
    PAUSED,
    setting("tables", Form::Map(&Form::Record(TABLE_SETTINGS))).with(Rule::Kept),
];

pub(super) const TABLE: Table = Table {
    defaults: |values| json!({"over": values["every"], "delay": 0}),
    settle,
    implied: |_, values| {
        members(&values["tables"]).map(|(stream, _)| ("tables", Kind::Stream, stream.clone())).collect()
    },
    lost_with_it: "its progress",
    ..Table::new("schedule", "schedules", SETTINGS)
};

fn timing(values: &Values) -> Timing {
    let millis = |setting: &str| values[setting].as_u64().unwrap_or_default();
    Timing {
        every_ms: millis("every"),
        over_ms: millis("over"),
        by: values["by"].as_str().map(str::to_owned),
        delay_ms: millis("delay"),
    }
}

fn settle(_: &Values, after: &mut Values) -> Settled {
    // The engine makes a timestamp of the column with the event time.
    let by = after["by"].text().to_lowercase();
    for (_, table) in after["tables"].as_object_mut().into_iter().flatten() {
        if let Some(mut columns) = columns(table) {
            columns
                .iter_mut()
                .filter(|column| column.name.to_lowercase() == by)
                .for_each(|column| column.kind = ColumnType::Timestamp);
            table["columns"] = format_columns(&columns).into();
        }
    }
    timing(after).check().map_err(|why| ("every", why.to_owned()))
}

fn columns(table: &Values) -> Option<Vec<Column>> {
    parse_columns(table["columns"].as_str()?).ok()
}

pub(super) async fn list(client: &Client) -> Result<Listed, ApplyError> {
    Schedules::of(client).list().await?.into_iter().map(|stored| Ok(entry(stored?))).collect()
}

fn entry(Stored { schedule, is_paused, .. }: Stored) -> (String, Values) {
    let values = json!({
        "query": schedule.query,
        "into": schedule.into,
        "every": schedule.timing.every_ms,
        "over": schedule.timing.over_ms,
        "by": schedule.timing.by,
        "delay": schedule.timing.delay_ms,
        "paused": is_paused,
        "tables": schedule.tables.iter().map(|(stream, table)| (stream.to_string(), table_values(table))).collect::<Value>(),
    });
    (schedule.name, values)
}

/// The settings of a table that the engine has stored.
fn table_values(stored: &Value) -> Values {
    let columns = format_columns(&serde_json::from_value::<Vec<Column>>(stored["columns"].clone()).unwrap_or_default());
    let mut values = stored["format"].clone();
    values["separator"] = json!(values["separator"].count().and_then(char::from_u32));
    values["head"] = json!(values.get("head").map(Value::to_string));
    values["widens"] = stored["widens"].as_bool().unwrap_or(!columns.contains("decimal(")).into();
    values["time_unit"] = stored["time_unit"].clone();
    values["columns"] = json!(Some(columns).filter(|columns| !columns.is_empty()));
    values
}

fn stored_table(values: &Values) -> Value {
    let mut format = values.clone();
    format["format"] = values["format"].as_str().unwrap_or("json").into();
    format["separator"] = json!(values["separator"].text().bytes().next());
    format["head"] = serde_json::from_str(&values["head"].text()).unwrap_or_default();
    json!({"format": format, "columns": columns(values), "widens": values["widens"], "time_unit": values["time_unit"]})
}

async fn completed(cluster: &Cluster, Step { name, after, .. }: &Step) -> Result<Schedule, ApplyError> {
    let mut tables = BTreeMap::new();
    for (stream, values) in members(&after["tables"]) {
        tables.insert(forms::stream(stream)?, stored_table(values));
    }
    let into = forms::stream(&after["into"].text())?;
    let given = Schedule {
        name: name.clone(),
        query: after["query"].text(),
        into,
        timing: timing(after),
        tables,
        created: cluster.now,
    };
    let answer = (cluster.complete_schedule)(cluster.client.clone(), json!(given)).await;
    let answer =
        answer.map_err(|why| ApplyError::Invalid(why.replace("--columns", "`tables: {STREAM: {columns: …}}`")))?;
    serde_json::from_slice(&answer)
        .map_err(|error| ApplyError::Conflict(format!("the response of the query engine is malformed: {error}")))
}

pub(super) async fn apply(cluster: &Cluster, step @ Step { name, before, after, .. }: &Step) -> Result<(), ApplyError> {
    let schedules = Schedules::of(&cluster.client);
    if step.action == Action::Delete {
        return Ok(schedules.delete(name).await?);
    }
    if step.sends_beside(&["paused"]) {
        let schedule = completed(cluster, step).await?;
        let is_read = |stream: &String| schedule.tables.keys().any(|read| read.as_str() == stream);
        let reads_all = members(&after["tables"]).all(|(stream, _)| is_read(stream));
        match step.action {
            Action::Create if reads_all => {
                let from = time::parse(&after["from"].text()).map_or(cluster.now, |from| from.seen_from(cluster.now));
                let since = schedule.timing.arrivals(schedule.timing.end_after(from)).start;
                for stream in schedule.tables.keys() {
                    UncompactedTail::check_schedule(&cluster.client, stream, since, cluster.now).await?;
                }
                schedules.create(schedule, from).await?;
            }
            Action::Create => {
                return Err(ApplyError::Invalid("`tables` has a stream that the query does not read".to_owned()));
            }
            _ if reads_all && members(&before["tables"]).count() == schedule.tables.len() => {
                schedules.redefine(schedule).await?
            }
            _ => {
                return Err(ApplyError::Invalid(
                    "the streams that it reads cannot be changed: use a new name".to_owned(),
                ));
            }
        }
    }
    if step.sends("paused") {
        schedules.set_paused(name, after["paused"] == true).await?;
    }
    Ok(())
}
