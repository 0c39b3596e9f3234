//! Deletes all that clients can make in a development cluster, with the calls that clients have.
//!
//! Groups, queues, fan-out consumers and jobs end with their streams. Schedules are the items of a table.

use std::io;
use std::path::Path;
use std::sync::Arc;

use futures::{TryStreamExt, stream};
use serde_json::json;
use thalweg_catalog::{AccountPatch, Catalog, EncryptionMode, Function};
use thalweg_client::tables::{Operation, RefusalKind, TableError, Tables};
use thalweg_client::{CallError, Client, Reason};

use super::{DELIVERED, DevCluster};

/// Most deletions at a time.
const CALLS_MAX: usize = 64;

/// Why something is left.
#[derive(Debug, thiserror::Error)]
pub(super) enum ClearError {
    #[error(transparent)]
    Call(#[from] CallError),
    #[error("cannot delete a table: {0}")]
    Table(#[from] TableError),
    #[error("cannot delete the delivered objects: {0}")]
    Delivered(#[from] io::Error),
}

impl DevCluster {
    /// Deletes everything except the functions that are still as in `kept`.
    pub(super) async fn clear(&self, kept: &[Arc<Function>]) -> Result<(), ClearError> {
        let client = self.client();
        let (streams, tables) = tokio::join!(self.delete_streams(&client), delete_tables(client.tables()));
        streams?;
        tables?;
        delete_definitions(&client, &*self.agreed_catalog().await, kept).await?;
        let delivered = self.ready.data_dir.join(DELIVERED);
        Ok(tokio::task::spawn_blocking(move || empty(&delivered)).await.map_err(io::Error::from)??)
    }

    /// Returns when their names are free. Repeats, because a job may create its dead-letter stream meanwhile.
    async fn delete_streams(&self, client: &Client) -> Result<(), CallError> {
        loop {
            let catalog = self.agreed_catalog().await;
            let streams: Vec<_> = catalog.streams().filter(|stream| !stream.name.is_internal()).collect();
            if streams.is_empty() {
                return Ok(());
            }
            let deleted =
                for_all(&streams, async |stream| match client.streams().delete_with_consumers(&stream.name).await {
                    Err(error) if error.reason() == Some(Reason::StreamNotFound) => Ok(()),
                    other => other,
                });
            deleted.await?;
            self.until_all_show(|now| streams.iter().all(|stream| now.stream_by_id(stream.id).is_none())).await;
        }
    }
}

async fn delete_tables(tables: Tables) -> Result<(), TableError> {
    let delete = async |name: String| {
        let request = json!({ "TableName": name });
        let mut deleted = tables.call_json(Operation::DeleteTable, &request).await;
        if deleted.as_ref().is_err_and(|error| error.kind() == Some(RefusalKind::Validation)) {
            let unprotected = json!({ "TableName": name, "DeletionProtectionEnabled": false });
            tables.call_json(Operation::UpdateTable, &unprotected).await?;
            deleted = tables.call_json(Operation::DeleteTable, &request).await;
        }
        deleted.map(drop)
    };
    for_all(tables.names().await?, delete).await
}

/// Deletes what belongs to no stream.
async fn delete_definitions(client: &Client, catalog: &Catalog, kept: &[Arc<Function>]) -> Result<(), CallError> {
    // The mode may depend on a KMS key, and each KMS key depends on a connection.
    if catalog.encryption_mode() != EncryptionMode::Off {
        client.set_encryption_mode(EncryptionMode::Off).await?;
    }
    for (name, _) in Vec::from_iter(catalog.kms_keys()) {
        client.remove_encryption_key(name.as_str()).await?;
    }
    let functions = catalog.functions().filter(|function| !kept.contains(function));
    tokio::try_join!(
        for_all(functions, async |function| client.functions().delete(&function.name).await),
        for_all(catalog.places(), async |place| client.deliveries().delete_place(&place.name).await),
        for_all(catalog.schemas(), async |schema| client.deliveries().delete_schema(&schema.name).await),
        for_all(catalog.quotas(), async |quota| client.quotas().delete(&quota.name).await),
        for_all(catalog.access_keys(), async |key| client.cluster().delete_access_key(&key.id).await),
    )?;
    let new = Catalog::new();
    if catalog.account() != new.account() || catalog.shard_limit() != new.shard_limit() {
        let patch = AccountPatch {
            commitment: Some(false),
            on_demand_streams_max: Some(new.account().on_demand_streams_max),
            shards_max: Some(new.shard_limit()),
        };
        client.cluster().update_account(&patch).await?;
    }
    Ok(())
}

async fn for_all<T, E>(all: impl IntoIterator<Item = T>, call: impl AsyncFn(T) -> Result<(), E>) -> Result<(), E> {
    stream::iter(all.into_iter().map(Ok)).try_for_each_concurrent(CALLS_MAX, |one| call(one)).await
}

/// Keeps the folder itself, which may be a mounted volume.
fn empty(folder: &Path) -> io::Result<()> {
    if !folder.try_exists()? {
        return Ok(());
    }
    for entry in std::fs::read_dir(folder)? {
        let entry = entry?;
        match entry.file_type()?.is_dir() {
            true => std::fs::remove_dir_all(entry.path())?,
            false => std::fs::remove_file(entry.path())?,
        }
    }
    Ok(())
}
