//! Commits data files. The calls of one node take turns, and each takes along the files of those that wait (group commit).
//!
//! Holds: each attempt decides anew by the table's positions, so a call may be cancelled at any point. Data files are deleted
//! only if no request that names them may have been applied.

use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_types::Backoff;

use crate::catalog::{Catalog, CommitError};
use crate::layout::Layout;
use crate::metadata::{Metadata, Snapshot};
use crate::progress::{Progress, Step};
use crate::rollback::Detector;
use crate::snapshot::{Append, Prepared, prepare};
use crate::store::{Call, Store};
use crate::upload::Uploaded;
use crate::{Result, expiry, warnings};

/// After so many conflicts or lost answers, the delivery reports the last one and begins again.
const ATTEMPTS_MAX: u32 = 8;
const PAUSES: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(2));

/// Data files that wait for a commit.
pub(crate) struct Staged {
    pub(crate) table_uuid: String,
    pub(crate) writer: String,
    pub(crate) layout: Arc<Layout>,
    pub(crate) uploaded: Arc<Uploaded>,
    pub(crate) step: Step,
    /// Changes only in a turn.
    pub(crate) state: Mutex<State>,
}

#[derive(Default)]
pub(crate) struct State {
    is_committed: bool,
    /// The requests with these files that the catalog has not clearly refused.
    requests: u32,
}

pub(crate) struct Committer {
    pub(crate) catalog: Catalog,
    pub(crate) store: Store,
    pub(crate) rollbacks: Detector,
    /// Held for each change of the table.
    pub(crate) turn: tokio::sync::Mutex<()>,
    waiting: Mutex<Vec<Weak<Staged>>>,
    /// The number of manifests in the last snapshot that this node has prepared or checked.
    manifest_count: Mutex<usize>,
}

/// The table after a commit, and the snapshots that the commit has expired.
type Applied = (Arc<Metadata>, Vec<Snapshot>);

impl Committer {
    pub(crate) fn new(catalog: Catalog, store: Store) -> Committer {
        Committer {
            catalog,
            store,
            turn: tokio::sync::Mutex::default(),
            waiting: Mutex::default(),
            rollbacks: Detector::default(),
            manifest_count: Mutex::default(),
        }
    }

    /// The positions that describe the current snapshot.
    pub(crate) async fn progress(&self, table: &Metadata, call: &Call) -> Result<Progress> {
        self.rollbacks.find(&self.store, table, &call.writer).await?.into_progress(table, call)
    }

    /// Like [`Committer::progress`], but also records a rollback in the table. If that fails, the next call tries again.
    pub(crate) async fn corrected_progress(&self, table: &Metadata, call: &Call) -> Result<Progress> {
        let found = self.rollbacks.find(&self.store, table, &call.writer).await?;
        if let Some(change) = found.correction(table, &call.writer) {
            let _turn = self.turn.lock().await;
            if let Err(CommitError::Refused(error) | CommitError::InDoubt(error)) =
                self.catalog.commit(table, change).await
            {
                tracing::warn!(%error, "cannot record the rollback of an Iceberg table");
            }
        }
        found.into_progress(table, call)
    }

    /// Warns of too many manifests. The list is read only to see whether maintenance has solved the problem.
    pub(crate) async fn manifest_warning(&self, table: &Metadata) -> Result<Option<String>> {
        let was_high = warnings::manifest_count(*self.manifest_count.lock()).is_some();
        let Some(head) = table.head().filter(|_| was_high) else { return Ok(None) };
        let count = self.store.manifests(head).await?.len();
        *self.manifest_count.lock() = count;
        Ok(warnings::manifest_count(count))
    }

    /// Returns false if the table has changed so that it no longer lacks exactly these records.
    pub(crate) async fn commit(&self, call: &Call, staged: Staged) -> Result<bool> {
        let own = Arc::new(staged);
        self.waiting.lock().push(Arc::downgrade(&own));
        let turn = self.turn.lock().await;
        self.waiting.lock().retain(|other| other.upgrade().is_some_and(|other| !Arc::ptr_eq(&other, &own)));
        if own.state.lock().is_committed {
            return Ok(true);
        }
        let applied = self.attempts(call, &own).await;
        drop(turn);
        if own.state.lock().requests == 0 {
            self.store.discard(own.uploaded.locations.clone()).await;
        }
        let Some((table, expired)) = applied? else { return Ok(false) };
        match expiry::unused(&self.store, &table, &expired).await {
            Ok(locations) => self.store.discard(locations).await,
            Err(error) => tracing::warn!(%error, "cannot find the unused files of expired Iceberg snapshots"),
        }
        Ok(true)
    }

    async fn attempts(&self, call: &Call, own: &Arc<Staged>) -> Result<Option<Applied>> {
        let mut in_doubt: Vec<(Prepared, Vec<Snapshot>)> = Vec::new();
        let mut failures = 0;
        loop {
            let Some(table) = self.catalog.load().await?.filter(|table| table.table_uuid == own.table_uuid) else {
                return Ok(None);
            };
            self.discard_lost(&mut in_doubt, &table).await;
            let arrived =
                in_doubt.iter().position(|(sent, _)| table.snapshots.contains_key(&sent.snapshot.snapshot_id));
            if let Some(place) = arrived {
                return Ok(Some((table, in_doubt.swap_remove(place).1)));
            }
            let mut progress = self.progress(&table, call).await?;
            if table.spec(own.layout.spec.spec_id).is_err() || !progress.advance(&own.step) {
                return Ok(None);
            }
            let group = self.group(own, &mut progress);
            let uploads = group.iter().map(|staged| staged.uploaded.clone()).collect();
            let prepared =
                prepare(&self.store, call, &table, Append { layout: own.layout.clone(), uploads, progress }).await?;
            *self.manifest_count.lock() = prepared.manifest_count;
            let mut change = prepared.change(&table, &call.writer);
            let expired = expiry::due(&table, call.now_ms());
            expiry::add_to(&mut change, &table, &expired);
            group.iter().for_each(|staged| staged.state.lock().requests += 1);
            match self.catalog.commit(&table, change).await {
                Ok(table) => {
                    group.iter().for_each(|staged| staged.state.lock().is_committed = true);
                    self.discard_lost(&mut in_doubt, &table).await;
                    return Ok(Some((table, expired)));
                }
                Err(CommitError::Refused(error)) => {
                    // A proxy may have repeated a request that was applied. Then the sequence number has risen.
                    if self.is_unchanged(&table).await {
                        group.iter().for_each(|staged| staged.state.lock().requests -= 1);
                        self.store.discard(prepared.locations).await;
                    }
                    return Err(error);
                }
                Err(CommitError::InDoubt(error)) if failures + 1 == ATTEMPTS_MAX => return Err(error),
                Err(CommitError::InDoubt(_)) => in_doubt.push((prepared, expired)),
            }
            let jitter = 0.5 + (self.store.new_id(call) % 64) as f64 / 128.0;
            tokio::time::sleep(PAUSES.pause(failures).mul_f64(jitter)).await;
            failures += 1;
        }
    }

    /// `own`, and the waiting calls whose files fit its manifest and whose steps `progress` takes.
    fn group(&self, own: &Arc<Staged>, progress: &mut Progress) -> Vec<Arc<Staged>> {
        let mut group: Vec<Arc<Staged>> = self.waiting.lock().iter().filter_map(Weak::upgrade).collect();
        group.retain(|other| other.destination() == own.destination() && progress.advance(&other.step));
        group.push(own.clone());
        group
    }

    /// Deletes the manifests and lists of the attempts that can no longer arrive.
    async fn discard_lost(&self, in_doubt: &mut Vec<(Prepared, Vec<Snapshot>)>, table: &Metadata) {
        let mut locations = Vec::new();
        for (sent, _) in in_doubt.extract_if(.., |(sent, _)| sent.has_lost(table)) {
            locations.extend(sent.locations);
        }
        self.store.discard(locations).await;
    }

    async fn is_unchanged(&self, before: &Metadata) -> bool {
        let table = self.catalog.load().await.ok().flatten();
        table.is_some_and(|table| {
            table.table_uuid == before.table_uuid && table.last_sequence_number == before.last_sequence_number
        })
    }
}

impl Staged {
    fn destination(&self) -> (&str, &str, i32, i32) {
        (&self.table_uuid, &self.writer, self.layout.schema.schema_id, self.layout.spec.spec_id)
    }
}
