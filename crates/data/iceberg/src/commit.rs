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
use crate::manifest::entries::DataFile;
use crate::metadata::{Metadata, Snapshot};
use crate::progress::{Progress, Step};
use crate::snapshot::{Append, Prepared, prepare};
use crate::store::{Call, Store};
use crate::{Result, expiry};

/// After so many conflicts or lost answers, the delivery reports the last one and begins again.
const ATTEMPTS_MAX: u32 = 8;
const PAUSES: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(2));

/// Data files that wait for a commit.
pub(crate) struct Staged {
    pub(crate) table_uuid: String,
    pub(crate) writer: String,
    pub(crate) layout: Arc<Layout>,
    pub(crate) files: Vec<Arc<DataFile>>,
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
    /// Held for each change of the table.
    pub(crate) turn: tokio::sync::Mutex<()>,
    waiting: Mutex<Vec<Weak<Staged>>>,
}

/// The table after a commit, and the snapshots that the commit has expired.
type Applied = (Arc<Metadata>, Vec<Snapshot>);

impl Committer {
    pub(crate) fn new(catalog: Catalog, store: Store) -> Committer {
        Committer { catalog, store, turn: tokio::sync::Mutex::default(), waiting: Mutex::default() }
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
            self.store.discard(own.files.iter().map(|file| file.path.clone()).collect()).await;
        }
        let Some((table, expired)) = applied? else { return Ok(false) };
        expiry::clean(&self.store, &table, &expired).await;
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
            let mut progress = self.store.progress(&table, call).await?;
            if !progress.advance(&own.step) {
                return Ok(None);
            }
            let group = self.group(own, &mut progress);
            let files = group.iter().flat_map(|staged| staged.files.clone()).collect();
            let prepared =
                prepare(&self.store, call, &table, Append { layout: own.layout.clone(), files, progress }).await?;
            let mut change = prepared.change(&table, &call.writer);
            let expired = expiry::due(&table, &call.writer, call.now_ms());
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
