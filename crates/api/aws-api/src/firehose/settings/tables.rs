//! The destinations whose records become rows: PostgreSQL in the place of Redshift, and Iceberg.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use thalweg_aws_protocol::firehose::redshift::{CopyCommand, Database};
use thalweg_aws_protocol::{ApiError, Struct};
use thalweg_catalog::Catalog;
use thalweg_client::deliveries::{DeliverySettings, RowSettings, TableSettings};

use super::{bucket, errors_of_service};
use crate::firehose::IcebergCatalog;

/// What a name cannot have in the address of a table.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'_').remove(b'-');

pub(super) fn to_postgres(given: &Struct, mut settings: DeliverySettings) -> Result<DeliverySettings, ApiError> {
    let Database { server, name, .. } = Database::parse(given.text("ClusterJDBCURL").unwrap_or_default())?;
    let copy = CopyCommand::of(given)?;
    let table: Vec<String> = copy.table.iter().map(|name| utf8_percent_encode(name, ESCAPED).to_string()).collect();
    if copy.decompresses && settings.decompress.is_empty() {
        // On AWS either Firehose or the producer has compressed the records.
        settings.decompress = "auto".to_owned();
    }
    Ok(DeliverySettings {
        to: format!("postgres://{server}/{name}/{}", table.join(".")),
        // The secret of a role is one for storage.
        place: String::new(),
        // The only buffer in the request is for objects that COPY would load, and there are none.
        every_ms: None,
        size_bytes: None,
        errors: errors_of_service(given)?,
        table: Some(TableSettings {
            case_sensitive: copy.case_sensitive,
            only_columns: true,
            ..TableSettings::default()
        }),
        rows: Some(RowSettings { fill: copy.columns, ..RowSettings::default() }),
        ..settings
    })
}

/// The rules of the API hold for the destination, so it has one table.
pub(super) fn to_iceberg(
    given: &Struct,
    catalog: &Catalog,
    settings: DeliverySettings,
) -> Result<DeliverySettings, ApiError> {
    let none = Struct::new();
    let [s3, glue] = ["S3Configuration", "CatalogConfiguration"].map(|member| given.structure(member).unwrap_or(&none));
    let table = given.structures("DestinationTableConfigurationList").next().unwrap_or(&none);
    let [database, name] =
        ["DestinationDatabaseName", "DestinationTableName"].map(|member| table.text(member).unwrap_or_default());
    let rest =
        IcebergCatalog::of(catalog, given.text("RoleARN").unwrap_or_default(), s3.text("RoleARN").unwrap_or_default())?;
    let is_enabled = |member| given.structure(member).map(|feature| feature.flag("Enabled"));
    let mut rows = RowSettings {
        evolve: is_enabled("SchemaEvolutionConfiguration") == Some(true),
        // Unlike on AWS, a table is created by default: there is no Glue with which the client could have done so.
        must_exist: is_enabled("TableCreationConfiguration") == Some(false),
        warehouse: glue.text("CatalogARN").and_then(|arn| arn.rsplit_once('/')).unwrap_or_default().1.to_owned(),
        storage_place: rest.storage_place.clone(),
        ..RowSettings::default()
    };
    if !rows.must_exist {
        let fields = table.structure("PartitionSpec").unwrap_or(&none).structures("Identity");
        rows.partitions = fields.filter_map(|field| field.text("SourceName")).map(str::to_owned).collect();
        let below = |folder: &str| format!("{}/{database}/{name}", folder.trim_end_matches('/'));
        rows.location = glue.text("WarehouseLocation").map(below).unwrap_or_default();
    }
    let errors = errors_of_service(given)?;
    let own_prefix = table.text("S3ErrorOutputPrefix").filter(|prefix| !prefix.is_empty());
    Ok(DeliverySettings {
        to: rest.address(database, name),
        place: rest.place,
        errors: own_prefix.map_or(errors, |prefix| bucket(s3, prefix)),
        errors_place: rest.storage_place,
        table: Some(TableSettings { only_columns: true, ..TableSettings::default() }),
        rows: Some(rows),
        ..settings
    })
}
