//! The options of deliveries into tables, and the check of their table.

use clap::Args;
use thalweg_client::StreamName;
use thalweg_client::deliveries::{Delivery, DeliveryPreview, DeliverySettings, RowSettings};
use thalweg_definitions::delivery_check;
use thalweg_types::visible;

use crate::connection::Connection;
use crate::names;
use crate::output::tell;

pub(super) const POSTGRES: &str = "For PostgreSQL";
const ICEBERG: &str = "For Iceberg";

/// How records become rows.
#[derive(Args, Debug, Default, PartialEq)]
pub(super) struct RowArgs {
    /// For a table: truncate timestamps to the precision of their column, for example by dropping nanoseconds
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    cut_times: Option<bool>,
    /// Upsert key: a record replaces the row that has the same values in these columns, such as id or shop,id; "" for
    /// none
    #[arg(long, value_name = "COLUMNS", value_delimiter = ',', help_heading = POSTGRES)]
    key: Option<Vec<String>>,
    /// With --key: a record that meets this condition deletes its row, such as "op = 'delete'"
    #[arg(long, value_name = "CONDITION", help_heading = POSTGRES)]
    delete_where: Option<String>,
    /// With --key: the version column. A record is ignored if its version is lower than that of the existing row
    #[arg(long, value_name = "COLUMN", help_heading = POSTGRES)]
    newer: Option<String>,
    /// Fill only these columns [default: all]
    #[arg(long, value_name = "COLUMNS", value_delimiter = ',', help_heading = POSTGRES)]
    fill: Option<Vec<String>>,
    /// Add a column for each new field in the records
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = ICEBERG)]
    evolve: Option<bool>,
    /// The partitions of a new table, such as 'day(_time),region'; also year, month, hour, bucket(N, COLUMN) and
    /// truncate(WIDTH, COLUMN)
    #[arg(long, value_name = "LIST", value_delimiter = ',', help_heading = ICEBERG)]
    partitions: Option<Vec<String>>,
    /// The connection to use for the bucket that stores the table [default: default]
    #[arg(long, value_name = "NAME", value_parser = names::plain, help_heading = ICEBERG)]
    storage_connection: Option<String>,
    /// The folder of a new table, such as s3://lake/orders [default: chosen by the catalog]
    #[arg(long, value_name = "URL", help_heading = ICEBERG)]
    location: Option<String>,
    /// If the table does not exist, wait for it instead of creating it
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = ICEBERG)]
    must_exist: Option<bool>,
    /// The warehouse, for a catalog that has several
    #[arg(long, value_name = "NAME", help_heading = ICEBERG)]
    warehouse: Option<String>,
}

impl RowArgs {
    pub(super) fn applied_to(&self, present: Option<RowSettings>) -> Option<RowSettings> {
        let present = present.unwrap_or_default();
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

/// The entries of a list option, or the present ones if it is not given.
fn list(given: &Option<Vec<String>>, present: Vec<String>) -> Vec<String> {
    match given {
        Some(names) => names.iter().map(|name| name.trim().to_owned()).filter(|name| !name.is_empty()).collect(),
        None => present,
    }
}

/// The warnings about the table and the mapping of a delivery. The delivery need not exist yet.
pub(super) async fn check(
    cluster: &Connection,
    name: &str,
    stream: &StreamName,
    settings: &DeliverySettings,
    predecessor: &str,
) -> DeliveryPreview {
    if !delivery_check::is_needed(settings) {
        return DeliveryPreview::default();
    }
    let deliveries = cluster.advisory_client().deliveries();
    let previewing = deliveries.preview_continuing(name, stream, settings.clone(), predecessor);
    let previewed = cluster.wait("checking the settings", previewing).await;
    delivery_check::warnings(settings, previewed)
}

/// As [`check`], for a delivery that exists. Without a table or a mapping, a change reports only new problems instead.
pub(super) async fn check_delivery(cluster: &Connection, delivery: &Delivery) -> anyhow::Result<DeliveryPreview> {
    let settings = delivery.settings.clone().unwrap_or_default();
    if !delivery_check::is_table_or_mapped(&settings) {
        return Ok(DeliveryPreview::default());
    }
    Ok(check(cluster, &delivery.name, &delivery.stream_name.parse()?, &settings, "").await)
}

/// Warns if the delivery may duplicate the rows of its table.
pub(super) fn tell_existing_rows(preview: &DeliveryPreview) {
    if !preview.existing_rows.is_empty() {
        tell_problems(std::slice::from_ref(&preview.existing_rows));
    }
}

/// Shows the warning if the delivery mirrors a compacted topic, and the access key may see that.
pub(super) async fn warn_if_mirror(cluster: &Connection, name: &str, warning: &str) {
    let client = cluster.advisory_client();
    let is_mirror = async {
        let delivery = client.deliveries().describe(name).await.ok()?.delivery?;
        delivery.settings?.rows.filter(|rows| !rows.key.is_empty())?;
        let stream: StreamName = delivery.stream_name.parse().ok()?;
        Some(client.streams().describe(&stream).await.ok()?.settings.kafka.is_compacted())
    };
    if is_mirror.await == Some(true) {
        tell_problems(&[warning.to_owned()]);
    }
}

/// Statements keep their lines, so that they can be pasted.
pub(super) fn tell_problems(problems: &[String]) {
    for problem in problems {
        format!("warning: {problem}").lines().for_each(|line| tell(&visible(line).to_string()));
    }
}

/// Empty texts for what is not set.
pub(super) fn facts(rows: &RowSettings) -> [(&'static str, String); 7] {
    [
        ("key", rows.key.join(", ")),
        ("deletes where", rows.delete_where.clone()),
        ("newer", rows.newer.clone()),
        ("fills", rows.fill.join(", ")),
        ("new fields", if rows.evolve { "are added as columns" } else { "" }.to_owned()),
        ("times", if rows.cut_times { "truncated to the precision of their columns" } else { "" }.to_owned()),
        ("partitions", rows.partitions.join(", ")),
    ]
}
