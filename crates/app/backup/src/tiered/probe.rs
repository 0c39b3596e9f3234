//! Tells the cluster's tiering location from a copy of it, by an object that one side writes and the other looks for.
//!
//! Addresses cannot be compared instead, because a command and the nodes may reach one storage by different names.

use bytes::Bytes;
use futures::StreamExt;
use thalweg_client::Client;
use thalweg_proto::v1::ProbeTieringRequest;

use super::TierStore;
use crate::location::Store;

/// The folder of these objects.
pub const PROBES: &str = "probes";
/// The error of a node that reaches its storage, but does not find the object. Commands of other releases look for it.
pub const PROBE_MISSING: &str = "it cannot find an object that was just written; all nodes need the same storage";

/// Whether `store` has tiered objects of the cluster although the cluster uses another location, as after a move.
pub(crate) async fn is_former_location(client: &Client, store: &Store, probe: u64) -> bool {
    if store.found(&"tiered".into()).next().await.is_none_or(|found| found.is_err()) {
        return false;
    }
    // Releases without tiering refuse the call.
    let Ok(tiering) = client.tiering().settings().await else { return false };
    let Some(folder) = tiering.folder.strip_prefix("tiered/") else { return false };
    let objects = TierStore::new(store.clone(), folder);
    let has_objects = Box::pin(objects.all_objects()).next().await.is_some_and(|found| found.is_ok());
    let name = probe.to_string();
    // The credentials of a backup may not allow changes in the tiering folder.
    if !has_objects || objects.put_file(PROBES, &name, Bytes::from_static(b"probe\n")).await.is_err() {
        return false;
    }
    let found = client.tiering().probe(ProbeTieringRequest { storage: tiering.storage, probe }).await;
    let _ = objects.delete_file(PROBES, &name).await;
    found.is_err_and(|error| error.to_string().contains(PROBE_MISSING))
}
