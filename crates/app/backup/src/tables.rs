//! The lease tables in a backup. Each is one object, with the table as it was at one moment.
//!
//! Holds: tables are copied before the records, so no lease stands for a record or for output that the backup lacks.

use std::collections::BTreeSet;

use futures::{StreamExt, TryStreamExt};
use object_store::path::Path;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};
use thalweg_client::readers::{SCHEDULE_PAUSED, SCHEDULES_TABLE};
use thalweg_client::tables::{Operation, RefusalKind, TableError, Tables};
use thalweg_client::{CallError, Client, SequenceNumber};

use crate::location::Store;
use crate::manifest::{self, FORMAT};
use crate::outage::Outage;
use crate::scheduled::Schedule;
use crate::scheduled::probes::Watched;
use crate::{BackupError, ManifestError, layout, set_aside};

/// Tables that are copied at the same time.
const TABLES_MAX: usize = 3;

/// One lease table of a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableInBackup {
    /// The name of the table.
    pub name: String,
    /// The SHA-256 of its object.
    pub sha256: String,
    /// How many items it has.
    pub items: u64,
}

#[derive(Serialize, Deserialize)]
struct TableContent {
    format: u32,
    /// As [`Tables::save`] returns it.
    saved: Json,
    /// The cluster, in a scheduled backup. That gives the object a name which no other backup uses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    scheduled_by: Option<String>,
}

impl TableInBackup {
    pub(crate) fn object(&self) -> Path {
        layout::table_object(&self.name, &self.sha256)
    }
}

/// Copies all tables of a cluster. The objects of the tables in `stored` exist, and are not written again.
pub(crate) async fn save_all(
    client: &Client,
    store: &Store,
    schedule: Option<&Schedule>,
    stored: &[TableInBackup],
    outage: &Outage,
) -> Result<Vec<TableInBackup>, BackupError> {
    let names = outage.impatient(client).tables().names().await?;
    let tables = client.tables();
    let saves: Vec<_> = names.into_iter().map(|name| save(&tables, store, name, schedule, stored)).collect();
    let saved: Vec<Option<TableInBackup>> = futures::stream::iter(saves).buffered(TABLES_MAX).try_collect().await?;
    Ok(saved.into_iter().flatten().collect())
}

/// Lets later scheduled backups skip the tables until they answer again.
pub(crate) fn watch(client: &Client, schedule: &Schedule, why: String) {
    let client = client.clone();
    schedule.probes.start(Watched::Tables, why, move || {
        let tables = client.tables();
        async move {
            let error = BackupError::from(tables.names().await.err()?);
            error.is_of_shard().then(|| error.explained(false))
        }
    });
}

/// `None` if the table was deleted meanwhile.
async fn save(
    tables: &Tables,
    store: &Store,
    name: String,
    schedule: Option<&Schedule>,
    stored: &[TableInBackup],
) -> Result<Option<TableInBackup>, BackupError> {
    let saved = match tables.save(&name).await {
        Err(error) if error.kind() == Some(RefusalKind::ResourceNotFound) => return Ok(None),
        saved => saved?,
    };
    let saved: Json = serde_json::from_slice(&saved).map_err(|error| CallError::BadAnswer(error.to_string()))?;
    let items = saved["Items"].as_array().map_or(0, Vec::len) as u64;
    let scheduled_by = schedule.map(|schedule| schedule.cluster.clone());
    let (text, sha256) = manifest::encode(&TableContent { format: FORMAT, saved, scheduled_by });
    let table = TableInBackup { name, sha256, items };
    if !stored.contains(&table) {
        store.put(&table.object(), vec![text]).await?;
    }
    Ok(Some(table))
}

/// The description and the items of a table, as `thalweg table save` prints them.
pub(crate) async fn read(store: &Store, table: &TableInBackup) -> Result<Json, BackupError> {
    let object = table.object();
    let missing = || ManifestError::Damaged { object: object.to_string(), what: "it is missing".to_owned() };
    let content = set_aside::get(store, &object).await?.ok_or_else(missing)?;
    Ok(manifest::decode::<TableContent>(object.as_ref(), &content, Some(&table.sha256))?.saved)
}

/// Whether a KCL application may have moved on from a saved checkpoint whose record `is_deleted`.
pub(crate) async fn has_moved_lease(
    client: &Client,
    store: &Store,
    table: &TableInBackup,
    is_deleted: &(dyn Fn(SequenceNumber) -> bool + Sync),
) -> bool {
    let deleted_checkpoints = |table: Json| {
        let leases = table["Items"].as_array().into_iter().flatten();
        let checkpoints = leases.filter_map(|lease| lease["checkpoint"]["S"].as_str()?.parse().ok());
        BTreeSet::<SequenceNumber>::from_iter(checkpoints.filter(|done| is_deleted(*done)))
    };
    let Ok(saved) = read(store, table).await.map(deleted_checkpoints) else { return true };
    if saved.is_empty() {
        return false;
    }
    let current = client.tables().save(&table.name).await.ok().and_then(|json| serde_json::from_slice(&json).ok());
    current.is_none_or(|current| !saved.is_subset(&deleted_checkpoints(current)))
}

/// The names of the schedules of SQL in a table.
pub async fn schedules(store: &Store, table: &TableInBackup) -> Result<Vec<String>, BackupError> {
    if table.name != SCHEDULES_TABLE {
        return Ok(Vec::new());
    }
    let saved = read(store, table).await?;
    let items = saved["Items"].as_array().into_iter().flatten();
    Ok(items.filter_map(|item| item["name"]["S"].as_str()).map(str::to_owned).collect())
}

/// Restores a table in one step. Returns `false`, and changes nothing, if a table of that name exists.
pub async fn restore(
    client: &Client,
    store: &Store,
    table: &TableInBackup,
    pauses_schedules: bool,
) -> Result<bool, BackupError> {
    let saved = to_load(store, table, pauses_schedules).await?;
    match client.tables().load(&table.name, &saved, false).await {
        Err(error) if error.kind() == Some(RefusalKind::ResourceInUse) => Ok(false),
        loaded => Ok(loaded.map(|_| true)?),
    }
}

/// A table as the cluster takes it.
pub async fn to_load(store: &Store, table: &TableInBackup, pauses_schedules: bool) -> Result<Json, BackupError> {
    let mut saved = read(store, table).await?;
    if pauses_schedules && table.name == SCHEDULES_TABLE {
        let items = saved.get_mut("Items").and_then(Json::as_array_mut).into_iter().flatten();
        for item in items.filter_map(Json::as_object_mut) {
            item.insert(SCHEDULE_PAUSED.to_owned(), json!({"BOOL": true}));
        }
    }
    Ok(saved)
}

/// Deletes a table of the cluster, if it exists.
pub async fn delete(client: &Client, name: &str) -> Result<(), BackupError> {
    match client.tables().call_json(Operation::DeleteTable, &json!({ "TableName": name })).await {
        Err(error) if error.kind() == Some(RefusalKind::ResourceNotFound) => Ok(()),
        deleted => Ok(deleted.map(drop)?),
    }
}

impl From<TableError> for BackupError {
    fn from(error: TableError) -> BackupError {
        match error {
            TableError::Refused(refusal) => BackupError::Table(Box::new(refusal)),
            TableError::Failed(error) => BackupError::Call(error),
        }
    }
}
