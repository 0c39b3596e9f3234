//! Tells the cluster's tiering location from a copy of it, by an object that one side writes and the other looks for.
//!
//! Addresses cannot be compared instead, because a command and the nodes may reach one storage by different names.

use bytes::Bytes;
use futures::StreamExt;
use thalweg_client::{CallError, Client};
use thalweg_proto::v1::{DescribeTieringResponse, ProbeTieringRequest};

use super::TierStore;
use crate::location::Store;

/// The folder of these objects.
pub const PROBES: &str = "probes";

/// Decides whether the backups at one location may refer to tiered objects there. It remembers a conclusive result for as
/// long as the tiering settings stay the same.
#[derive(Debug, Default)]
pub struct TieringProbe {
    known: Option<(DescribeTieringResponse, bool)>,
}

impl TieringProbe {
    /// Whether the cluster tiers to `store`. If the probe fails, only a cluster that has never moved its objects is
    /// assumed to do so: the credentials of a backup may not allow changes in the tiering folder.
    pub async fn is_location(&mut self, client: &Client, store: &Store, probe: u64) -> Result<bool, CallError> {
        let tiering = client.tiering().settings().await?;
        if let Some((_, is_same)) = self.known.as_ref().filter(|(settings, _)| *settings == tiering) {
            return Ok(*is_same);
        }
        let Some(folder) = tiering.folder.strip_prefix("tiered/") else { return Ok(false) };
        if store.found(&tiering.folder.as_str().into()).next().await.is_none() {
            return Ok(false);
        }
        let objects = TierStore::new(store.clone(), folder);
        let name = probe.to_string();
        let mut is_found = None;
        if objects.put_file(PROBES, &name, Bytes::from_static(b"probe\n")).await.is_ok() {
            let request = ProbeTieringRequest { storage: tiering.storage.clone(), probe, allow_missing: true };
            is_found = client.tiering().probe(request).await.ok();
            let _ = objects.delete_file(PROBES, &name).await;
        }
        let has_never_moved = tiering.generation == Some(0);
        self.known = is_found.map(|is_same| (tiering, is_same));
        Ok(is_found.unwrap_or(has_never_moved))
    }
}
