//! The options of deliveries into tables, and the check of their table.

use clap::Args;
use serde_json::{Value, json};
use thalweg_client::deliveries::{Delivery, DestinationKind, RowSettings};
use thalweg_types::visible;

use crate::connection::Connection;
use crate::names;
use crate::output::tell;

const POSTGRES: &str = "For PostgreSQL";
const ICEBERG: &str = "For Iceberg";

/// How records become rows.
#[derive(Args, Debug, Default, PartialEq)]
pub(super) struct RowArgs {
    /// For a table: drop the digits of a timestamp that its column does not keep, such as nanoseconds
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    cut_times: Option<bool>,
    /// A record replaces the row with the same values in these columns, such as id or shop,id; "" for none
    #[arg(long, value_name = "COLUMNS", value_delimiter = ',', help_heading = POSTGRES)]
    key: Option<Vec<String>>,
    /// With --key: a record that meets this condition deletes its row, such as "op = 'delete'"
    #[arg(long, value_name = "CONDITION", help_heading = POSTGRES)]
    delete_where: Option<String>,
    /// With --key: a row changes only if the value of this column does not fall
    #[arg(long, value_name = "COLUMN", help_heading = POSTGRES)]
    newer: Option<String>,
    /// The only columns that are filled [default: all]
    #[arg(long, value_name = "COLUMNS", value_delimiter = ',', help_heading = POSTGRES)]
    fill: Option<Vec<String>>,
    /// Add a column for each new member of the records
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = ICEBERG)]
    evolve: Option<bool>,
    /// The partitions of a new table, such as 'day(_time),region'; also hour(COLUMN)
    #[arg(long, value_name = "LIST", value_delimiter = ',', help_heading = ICEBERG)]
    partitions: Option<Vec<String>>,
    /// The connection of the table's bucket [default: default]
    #[arg(long, value_name = "NAME", value_parser = names::plain, help_heading = ICEBERG)]
    storage_connection: Option<String>,
    /// The folder of a new table, such as s3://lake/orders [default: as the catalog chooses]
    #[arg(long, value_name = "URL", help_heading = ICEBERG)]
    location: Option<String>,
    /// Wait for a missing table, and do not create it
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = ICEBERG)]
    must_exist: Option<bool>,
    /// The warehouse, for a catalog that has several
    #[arg(long, value_name = "NAME", help_heading = ICEBERG)]
    warehouse: Option<String>,
}

impl RowArgs {
    pub(super) fn applied_to(&self, present: Option<RowSettings>) -> Option<RowSettings> {
        let present = present.unwrap_or_default();
        let list = |given: &Option<Vec<String>>, present| match given {
            Some(names) => names.iter().map(|name| name.trim().to_owned()).filter(|name| !name.is_empty()).collect(),
            None => present,
        };
        let rows = RowSettings {
            key: list(&self.key, present.key),
            delete_where: self.delete_where.clone().unwrap_or(present.delete_where),
            newer: self.newer.clone().unwrap_or(present.newer),
            fill: list(&self.fill, present.fill),
            evolve: self.evolve.unwrap_or(present.evolve),
            partitions: list(&self.partitions, present.partitions),
            storage_place: self.storage_connection.clone().unwrap_or(present.storage_place),
            location: self.location.clone().unwrap_or(present.location),
            must_exist: self.must_exist.unwrap_or(present.must_exist),
            cut_times: self.cut_times.unwrap_or(present.cut_times),
            warehouse: self.warehouse.clone().unwrap_or(present.warehouse),
        };
        (rows != RowSettings::default()).then_some(rows)
    }
}

/// Prints what the table of a delivery lacks, if it has one.
pub(super) async fn check(cluster: &Connection, delivery: &Delivery) -> anyhow::Result<()> {
    let Some(settings) = delivery.settings.clone().filter(|settings| DestinationKind::of(&settings.to).is_table())
    else {
        return Ok(());
    };
    if settings.errors.is_empty() {
        tell("warning: without --errors, one record that the table refuses stops the delivery");
    }
    let deliveries = cluster.client().deliveries();
    let stream = delivery.stream_name.parse()?;
    match cluster.wait("checking the table", deliveries.preview(&delivery.name, &stream, settings)).await {
        Ok(preview) => tell_problems(&preview.problems),
        Err(error) => tell(&format!("warning: the table is not checked: {error}")),
    }
    Ok(())
}

/// Statements keep their lines, so that they can be pasted.
pub(super) fn tell_problems(problems: &[String]) {
    for problem in problems {
        format!("warning: {problem}").lines().for_each(|line| tell(&visible(line).to_string()));
    }
}

pub(super) fn object(rows: &RowSettings) -> Value {
    json!({
        "key": rows.key,
        "delete_where": rows.delete_where,
        "newer": rows.newer,
        "fill": rows.fill,
        "evolve": rows.evolve,
        "partitions": rows.partitions,
        "storage_connection": rows.storage_place,
        "location": rows.location,
        "must_exist": rows.must_exist,
        "cut_times": rows.cut_times,
        "warehouse": rows.warehouse,
    })
}

/// Empty texts for what is not set.
pub(super) fn facts(rows: &RowSettings) -> [(&'static str, String); 7] {
    [
        ("key", rows.key.join(", ")),
        ("deletes where", rows.delete_where.clone()),
        ("newer", rows.newer.clone()),
        ("fills", rows.fill.join(", ")),
        ("new members", if rows.evolve { "get columns" } else { "" }.to_owned()),
        ("times", if rows.cut_times { "are cut to their columns" } else { "" }.to_owned()),
        ("partitions", rows.partitions.join(", ")),
    ]
}
