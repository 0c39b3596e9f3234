//! Deliveries. One that Firehose or Kinesis has made keeps what its client said in `aws`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use thalweg_client::backup::{JobKind, JobResource};
use thalweg_client::deliveries::{
    Delivery, DeliveryPreview, DeliverySettings, DestinationKind, MappingSettings, RequestSettings, TableSettings,
};
use thalweg_client::internal::rows_json;
use thalweg_client::{CallError, Client, GroupStart, Reason, StreamName, wire};
use thalweg_formats::{Split, TimeUnit};
use thalweg_input::time::{self, Moment};
use thalweg_types::secrets::masked_address;
use thalweg_types::visible;

use super::forms::{self, FROM, PAUSED, STREAM, WHERE};
use super::{Listed, Needed, Settled, Table, refuse};
use crate::setting::{Form, Rule, Setting, setting};
use crate::values::{Typed, Values, fill, normal};
use crate::{Action, ApplyError, Cluster, Kind, Step, delivery_check, replacement};

/// A table that does not respond must not keep its delivery from being created.
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);

/// A value that only the cluster describes, and that no file contains: the name under which a successor's table stores its
/// positions.
pub(crate) const POSITIONS_NAME: &str = "positions_name";

const PARQUET: &[Setting] = &[
    setting("only_columns", Form::Flag),
    setting("case_sensitive", Form::Flag),
    setting("dots_as_underscores", Form::Flag),
    setting("members", Form::Map(&Form::Text)),
    setting("uncompressed", Form::Flag),
    setting("no_dictionary", Form::Flag),
    setting("version_2", Form::Flag),
    setting("page_size", Form::Size),
    setting("row_group_size", Form::Size),
];
const REQUEST: &[Setting] =
    &[setting("source_arn", Form::Text), setting("attributes", Form::Map(&Form::Text)), setting("gzip", Form::Flag)];
const SETTINGS: &[Setting] = &[
    STREAM,
    setting("to", Form::Address).required(),
    setting("connection", Form::Name(Kind::Connection)),
    FROM,
    setting("continue_from", Form::Parsed(forms::name)).with(Rule::Initial),
    setting("every", Form::Time),
    setting("size", Form::Size),
    setting("format", Form::Choice(&["lines", "json-lines", "parquet", "raw"])),
    setting("compress", Form::Choice(&["none", "gzip", "zstd", "snappy", "hadoop-snappy", "zip"])),
    setting("columns", Form::Parsed(|given| forms::columns(given).map(|_| given.to_owned()))),
    setting("schema", Form::Name(Kind::Schema)),
    setting("partition_by", Form::Map(&Form::Text)),
    setting("time_zone", Form::Text),
    setting("extension", Form::Text),
    setting("errors", Form::Text),
    setting("errors_connection", Form::Name(Kind::Connection)),
    setting("decompress", Form::Choice(&["auto", "gzip"])),
    setting("extract", Form::Choice(&["cloudwatch-logs"])),
    setting("split", Form::Parsed(split)),
    setting("function", Form::Name(Kind::Function)),
    setting("function_retries", Form::Number(0, 300)),
    setting("input_format", Form::Choice(&["json", "avro", "protobuf"])),
    setting("input_schema", Form::Text),
    setting("input_message", Form::Text),
    setting("registry", Form::Name(Kind::Connection)),
    setting("change_events", Form::Choice(&["debezium", "dms"])),
    setting("tombstones", Form::Choice(&["delete"])),
    WHERE,
    setting("map", Form::List(&Form::Text)),
    setting("time_unit", Form::Parsed(time_unit)),
    setting("unmapped", Form::Choice(&["warn", "refuse", "ignore"])),
    setting("ignore_fields", Form::List(&Form::Text)),
    setting("foreign_key_wait", Form::Time),
    setting("key", Form::List(&Form::Text)),
    setting("delete_where", Form::Parsed(forms::condition)),
    setting("newer", Form::Text),
    setting("fill", Form::List(&Form::Text)),
    setting("evolve", Form::Flag),
    setting("partitions", Form::List(&Form::Text)),
    setting("storage_connection", Form::Name(Kind::Connection)),
    setting("location", Form::Text),
    setting("must_exist", Form::Flag),
    setting("cut_times", Form::Flag),
    setting("warehouse", Form::Text),
    setting("hold", Form::Time),
    setting("accepts", Form::Choice(&["json", "text"])),
    setting("short_names", Form::Flag),
    setting("parquet", Form::Record(PARQUET)),
    setting("request", Form::Record(REQUEST)),
    PAUSED,
    setting("aws", Form::Parsed(compact_json)).with(Rule::Kept),
];

pub(super) const TABLE: Table = Table {
    defaults,
    settle,
    check: validate,
    implied,
    lost_with_it: "its positions; pending records will not be delivered",
    ..Table::new("delivery", "deliveries", SETTINGS)
};

fn split(given: &str) -> Result<String, String> {
    given.parse::<Split>().map(|split| split.to_string()).map_err(|error| error.to_string())
}

pub(super) fn time_unit(given: &str) -> Result<String, String> {
    given.parse::<TimeUnit>().map(|unit| unit.to_string()).map_err(|error| error.to_string())
}

fn compact_json(given: &str) -> Result<String, String> {
    serde_json::from_str::<Value>(given).map(|json| json.to_string()).map_err(|error| format!("invalid JSON: {error}"))
}

fn defaults(values: &Values) -> Values {
    let every = if DestinationKind::of(&values["to"].text()) == DestinationKind::Postgres { 1_000 } else { 300_000 };
    json!({"every": every, "size": 64 << 20, "format": "lines", "compress": "none", "hold": 0})
}

fn settle(before: &Values, after: &mut Values) -> Settled {
    after[POSITIONS_NAME] = before[POSITIONS_NAME].clone();
    refuse(&[
        (!after["to"].text().contains("://"), "to", "`to` must be a URL, such as s3://BUCKET/PREFIX"),
        (!after["columns"].is_null() && !after["schema"].is_null(), "schema", "give either `columns` or `schema`"),
    ])
}

fn validate(step @ Step { after, .. }: &Step) -> Settled {
    thalweg_delivery::check_settings(DeliverySettings { aws: after["aws"].text(), ..settings(step) })
        .map_err(|(setting, why)| (setting, step.in_file_terms(&why)))?;
    if step.action != Action::Create || after["continue_from"].is_null() {
        return Ok(());
    }
    let starts_at_latest = matches!(time::parse(&after["from"].text()), Ok(Moment::Newest));
    thalweg_delivery::check_continuation(&after["to"].text(), starts_at_latest).map_err(|text| ("continue_from", text))
}

fn implied(_: &str, values: &Values) -> Needed {
    let named = json!({
        "to": values["to"],
        "place": values["connection"],
        "errors": values["errors"],
        "errors_place": values["errors_connection"],
        "rows": {"storage_place": values["storage_connection"]},
    });
    JobResource::is_place_used("default", &named)
        .then(|| ("to", Kind::Connection, "default".to_owned()))
        .into_iter()
        .collect()
}

pub(super) async fn list(client: &Client) -> Result<Listed, ApplyError> {
    let deliveries = client.deliveries().list(None).await?;
    let streams: BTreeSet<String> = deliveries.iter().map(|delivery| delivery.stream_name.clone()).collect();
    let mut stored = BTreeMap::new();
    for stream in streams {
        let jobs = match client.backups().jobs(&forms::stream(&stream)?, false).await {
            // Only administrators see this part.
            Err(error) if error.reason() == Some(Reason::PermissionDenied) => break,
            jobs => jobs?.unwrap_or_default(),
        };
        stored.extend(jobs.into_iter().filter_map(|saved| Some((saved.group.name, saved.group.job?.settings()))));
    }
    deliveries
        .into_iter()
        .map(|delivery| {
            entry(&stored.remove(&JobKind::Deliver.group_name(&delivery.name)).unwrap_or_default(), delivery)
        })
        .collect()
}

fn entry(stored: &Value, delivery: Delivery) -> Result<(String, Values), ApplyError> {
    let settings = delivery.settings.ok_or_else(|| forms::too_new(Kind::Delivery, &delivery.name))?;
    let table = settings.table.unwrap_or_default();
    let parquet = json!({
        "only_columns": table.only_columns,
        "case_sensitive": table.case_sensitive,
        "dots_as_underscores": table.dots_as_underscores,
        "members": table.members,
        "uncompressed": table.uncompressed,
        "no_dictionary": table.no_dictionary,
        "version_2": table.version_2,
        "page_size": (table.page_bytes > 0).then_some(table.page_bytes),
        "row_group_size": (table.row_group_bytes > 0).then_some(table.row_group_bytes),
    });
    let RequestSettings { source_arn, attributes, gzip } = settings.request.unwrap_or_default();
    let request =
        json!({"source_arn": Some(source_arn).filter(|arn| !arn.is_empty()), "attributes": attributes, "gzip": gzip});
    let mut values = json!({
        "stream": delivery.stream_name,
        "to": settings.to,
        "connection": settings.place,
        "from": forms::from(wire::group_start(delivery.start)),
        "every": settings.every_ms,
        "size": settings.size_bytes,
        "format": settings.format.replace('_', "-"),
        "compress": settings.compression.replace('_', "-"),
        "columns": settings.columns,
        "schema": settings.schema,
        "partition_by": settings.partition_by,
        "time_zone": settings.time_zone,
        "extension": settings.extension,
        "errors": settings.errors,
        "errors_connection": settings.errors_place,
        "decompress": settings.decompress,
        "extract": settings.extract.replace('_', "-"),
        "split": settings.split,
        "function": settings.function,
        "function_retries": settings.function_retries,
        "foreign_key_wait": settings.mapping.as_ref().and_then(|mapping| mapping.foreign_key_wait_ms),
        "hold": settings.hold_ms,
        "accepts": settings.accepts,
        "short_names": settings.short_names,
        "parquet": parquet,
        "request": request,
        "paused": delivery.paused,
        "aws": stored.get("aws").map(Value::to_string),
        POSITIONS_NAME: stored["writer"].as_str().and_then(thalweg_delivery::first_user).map(|(name, _)| name),
    });
    fill(&mut values, &rows_json(&settings.rows.unwrap_or_default()));
    fill(&mut values, &json!(MappingSettings { foreign_key_wait_ms: None, ..settings.mapping.unwrap_or_default() }));
    Ok((delivery.name, values))
}

/// The settings in `values` that are fields of this message.
fn part<Message: DeserializeOwned>(values: &Values) -> Message {
    serde_json::from_value(normal(values.clone())).expect("each setting has the form of its field")
}

fn settings(step @ Step { after: values, .. }: &Step) -> DeliverySettings {
    let parquet = &values["parquet"];
    let request = &values["request"];
    let to = values["to"].text();
    DeliverySettings {
        // Without it, the cluster refuses changes that would make the description in Amazon's API untrue.
        aws: if step.sends("aws") {
            values["aws"].text().replace(&json!(masked_address(&to)).to_string(), &json!(to).to_string())
        } else {
            String::new()
        },
        to,
        place: values["connection"].text(),
        format: values["format"].text().replace('-', "_"),
        compression: values["compress"].text().replace('-', "_"),
        every_ms: values["every"].as_u64(),
        size_bytes: values["size"].as_u64(),
        errors: values["errors"].text(),
        errors_place: values["errors_connection"].text(),
        time_zone: values["time_zone"].text(),
        partition_by: values["partition_by"].pairs(),
        extension: values["extension"].text(),
        columns: values["columns"].text(),
        schema: values["schema"].text(),
        hold_ms: values["hold"].as_u64().unwrap_or_default(),
        table: Some(TableSettings {
            only_columns: parquet["only_columns"] == true,
            case_sensitive: parquet["case_sensitive"] == true,
            dots_as_underscores: parquet["dots_as_underscores"] == true,
            members: parquet["members"].pairs(),
            uncompressed: parquet["uncompressed"] == true,
            no_dictionary: parquet["no_dictionary"] == true,
            version_2: parquet["version_2"] == true,
            page_bytes: parquet["page_size"].as_u64().unwrap_or_default(),
            row_group_bytes: parquet["row_group_size"].as_u64().unwrap_or_default(),
        }),
        request: Some(RequestSettings {
            source_arn: request["source_arn"].text(),
            attributes: request["attributes"].pairs(),
            gzip: request["gzip"] == true,
        }),
        rows: Some(part(values)),
        mapping: Some(MappingSettings { foreign_key_wait_ms: values["foreign_key_wait"].as_u64(), ..part(values) }),
        accepts: values["accepts"].text(),
        short_names: values["short_names"] == true,
        function: values["function"].text(),
        function_retries: values["function_retries"].count(),
        decompress: values["decompress"].text(),
        extract: values["extract"].text(),
        split: values["split"].text(),
    }
}

/// Has the cluster validate the settings, and try them on recent records.
pub(crate) async fn preview(cluster: &Cluster, step: &Step, stream: &StreamName) -> Result<DeliveryPreview, CallError> {
    preview_continuing(cluster, step, stream, &step.after["continue_from"].text()).await
}

/// The same with another `continue_from`, which may be empty.
pub(crate) async fn preview_continuing(
    cluster: &Cluster,
    step: &Step,
    stream: &StreamName,
    predecessor: &str,
) -> Result<DeliveryPreview, CallError> {
    let client = cluster.client.with_request_timeout(CHECK_TIMEOUT.min(cluster.client.request_timeout()));
    client.deliveries().preview_continuing(&step.name, stream, settings(step), predecessor).await
}

/// Shows the warnings that follow from a [`preview`].
pub(crate) fn warn(cluster: &Cluster, step: &Step, previewed: Result<DeliveryPreview, CallError>) {
    let mut preview = delivery_check::warnings(&settings(step), previewed);
    if replacement::is_unreadable(step, &preview) {
        replacement::UNREADABLE.clone_into(&mut preview.existing_rows);
    }
    let may_duplicate = match step.action {
        Action::Create => forms::start(cluster, step) != GroupStart::Latest,
        _ => step.before["to"] != step.after["to"],
    };
    let warnings = preview.problems.iter().chain(may_duplicate.then_some(&preview.existing_rows));
    for line in warnings.flat_map(|warning| warning.lines()) {
        (cluster.warn)(&format!("delivery `{}`: {}", step.name, visible(&step.in_file_terms(line))));
    }
}

/// Call this before the step, because the delivery starts to write rows at once.
async fn check(cluster: &Cluster, step: &Step) -> Result<(), ApplyError> {
    if delivery_check::is_needed(&settings(step)) {
        match preview(cluster, step, &forms::stream(&step.after["stream"].text())?).await {
            // The step itself reports invalid settings.
            Err(error) if error.reason() == Some(Reason::InvalidArgument) => {}
            previewed => warn(cluster, step, previewed),
        }
    }
    Ok(())
}

pub(super) async fn apply(cluster: &Cluster, step @ Step { name, after, .. }: &Step) -> Result<(), ApplyError> {
    let deliveries = cluster.client.deliveries();
    let paused = after["paused"] == true;
    match step.action {
        Action::Delete => deliveries.delete(name).await?,
        Action::Create => {
            let stream = forms::stream(&after["stream"].text())?;
            let predecessor = after["continue_from"].text();
            check(cluster, step).await?;
            let start = forms::start(cluster, step);
            deliveries.create_continuing(name, &stream, settings(step), start, paused, &predecessor).await?;
        }
        _ => {
            if step.sends_beside(&["paused"]) {
                check(cluster, step).await?;
                deliveries.update(name, settings(step), 0).await?;
            }
            if step.sends("paused") {
                deliveries.pause(name, paused).await?;
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use thalweg_client::deliveries::RowSettings;

    use super::*;
    use crate::values::members;

    #[test]
    fn each_row_and_mapping_option_is_a_setting_of_the_same_type() {
        let options = [rows_json(&RowSettings::default()), json!(MappingSettings::default())];
        for (name, default) in options.iter().flat_map(members) {
            let expected =
                match SETTINGS.iter().find(|setting| setting.name == name.trim_end_matches("_ms")).expect(name).form {
                    Form::Flag => json!(false),
                    Form::List(_) => json!([]),
                    Form::Time => Value::Null,
                    _ => json!(""),
                };
            assert_eq!(*default, expected, "{name}");
        }
    }
}
