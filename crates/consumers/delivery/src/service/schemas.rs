//! Keeps the schemas, and the copies of their columns in the deliveries that name them.
//!
//! ```text
//!   PutSchema ──► checked against each delivery ──► catalog ──► a new version of each delivery
//! ```
//! A delivery has a copy because an object that is written again after a failure must get the columns that it had.
//!
//! Holds: when PutSchema has succeeded, every delivery that named the schema before the call has its columns.

use thalweg_catalog::{Catalog, CatalogOperation, JobChange, JobKind, TableSchema};
use thalweg_formats::{Column, format_columns, parse_columns};
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::v1::{PutSchemaRequest, Schema, SchemaColumn};
use thalweg_types::{UnixMillis, trim_invisible, visible};

use super::messages::to_json;
use super::{DeliveryApi, invalid};
use crate::definition::Definition;

/// Most bytes of a text with columns. That of Glue has much beside them.
const TEXT_BYTES_MAX: usize = 1024 * 1024;

/// A delivery that names a schema.
struct Dependent {
    name: String,
    version: u64,
    definition: Definition,
}

/// The name under which a schema is kept. AWS Glue ignores case too.
pub(super) fn name(given: &str) -> String {
    trim_invisible(given).to_ascii_lowercase()
}

/// The deliveries that name any schema.
fn dependents(catalog: &Catalog) -> impl Iterator<Item = Dependent> {
    let deliveries = catalog.jobs().filter(|(_, _, job)| job.kind == JobKind::Deliver);
    deliveries.filter_map(|(_, group, job)| {
        let definition: Definition = serde_json::from_str(&job.definition).ok()?;
        let name = group.job_name()?.to_owned();
        (!definition.schema.is_empty()).then_some(Dependent { name, version: job.version, definition })
    })
}

/// The deliveries whose copy differs from the schema, each with the definition that it needs.
fn outdated(catalog: &Catalog, schema: &TableSchema) -> Result<Vec<Dependent>, WireError> {
    let is_outdated =
        |found: &Dependent| found.definition.schema == schema.name && found.definition.columns != schema.columns;
    let renewed = |mut found: Dependent| {
        found.definition.columns.clone_from(&schema.columns);
        match found.definition.check() {
            Ok(()) => Ok(found),
            Err(error) => Err(invalid(format!("the delivery `{}` cannot use these columns: {error}", found.name))),
        }
    };
    dependents(catalog).filter(is_outdated).map(renewed).collect()
}

fn columns(text: &str) -> Result<String, WireError> {
    if text.len() > TEXT_BYTES_MAX {
        return Err(invalid(format!(
            "the schema has {} bytes, which exceeds the maximum of {TEXT_BYTES_MAX}",
            text.len()
        )));
    }
    let checked = parse_columns(text).and_then(|columns| thalweg_formats::Schema::new(columns, &[]));
    checked.map(|schema| format_columns(schema.columns())).map_err(|error| invalid(error.to_string()))
}

impl DeliveryApi {
    /// Copies the columns of its schema into a definition. The schema may have been stored at another node a moment ago.
    pub(super) async fn with_columns(&self, definition: Definition) -> Result<Definition, WireError> {
        let name = &definition.schema;
        if name.is_empty() {
            return Ok(definition);
        }
        let catalog = self.jobs.catalog_soon(|catalog| catalog.schema(name).is_some()).await;
        let columns = catalog.schema(name).map(|schema| schema.columns.clone()).ok_or_else(|| {
            let name = visible(name);
            invalid(format!(
                "the cluster has no schema `{name}`: store it with `thalweg schema create {name} FILE`, where FILE has \
                 its columns or the output of `aws glue get-table`"
            ))
        })?;
        Ok(Definition { columns, ..definition })
    }

    pub(super) async fn store_schema(&self, request: PutSchemaRequest) -> Result<Schema, WireError> {
        self.jobs.must_be_upgraded().await?;
        let schema =
            TableSchema { name: name(&request.name), columns: columns(&request.text)?, changed_at: UnixMillis(0) };
        schema.check().map_err(|refusal| invalid(refusal.to_string()))?;
        outdated(&self.catalog.borrow().clone(), &schema)?;
        let level = self.catalog.borrow().feature_level();
        let put = CatalogOperation::PutSchema { schema: Box::new(schema.clone()) };
        (self.change)(put.expecting(request.expected_version, level)).await?;
        let catalog = self.catalog.borrow().clone();
        // Another call may have replaced it since.
        let newest = catalog.schema(&schema.name).map_or(&schema, AsRef::as_ref);
        for Dependent { name, version, definition } in outdated(&catalog, newest)? {
            let change = JobChange::Define { definition: to_json(&definition)?, version, hold_ms: definition.hold_ms };
            self.jobs.change(&self.jobs.find(&name).await?, change).await?;
        }
        Ok(to_message(newest, &dependents(&catalog).collect::<Vec<_>>()))
    }

    pub(super) fn schemas(&self) -> Vec<Schema> {
        let catalog = self.catalog.borrow().clone();
        let dependents: Vec<_> = dependents(&catalog).collect();
        catalog.schemas().map(|schema| to_message(schema, &dependents)).collect()
    }

    pub(super) async fn remove_schema(&self, given: &str) -> Result<(), WireError> {
        self.jobs.must_be_upgraded().await?;
        let (catalog, name) = (self.catalog.borrow().clone(), name(given));
        if let Some(found) = dependents(&catalog).find(|found| found.definition.schema == name) {
            let text = format!("the delivery `{}` uses the schema `{name}`: change or delete it first", found.name);
            return Err(WireError::new(Reason::InUse, text));
        }
        (self.change)(CatalogOperation::DeleteSchema { name }).await.map(drop)
    }
}

fn to_message(schema: &TableSchema, dependents: &[Dependent]) -> Schema {
    let dependents = dependents.iter().filter(|found| found.definition.schema == schema.name);
    let field = |Column { name, kind }| SchemaColumn { name, r#type: kind.to_string() };
    Schema {
        name: schema.name.clone(),
        columns: schema.columns.clone(),
        changed_ms: schema.changed_at.0,
        deliveries: dependents.map(|found| found.name.clone()).collect(),
        fields: parse_columns(&schema.columns).unwrap_or_default().into_iter().map(field).collect(),
    }
}
