//! Finds the positions that describe the rows of the table's current snapshot.
//!
//! A rollback does not change table properties, so the stored positions may be ahead of the rows. The ancestry of the
//! current snapshot shows that. If the ancestry has expired, the table's previous metadata files still contain it.
//!
//! Holds: a rollback is reported only with proof. The proof can expire, so a delivery that sees it [corrects](Found::correction)
//! the property at once.

use parking_lot::Mutex;
use serde_json::json;

use crate::catalog::Change;
use crate::metadata::{Metadata, Snapshot};
use crate::progress::{Progress, property};
use crate::store::{Call, Store};
use crate::{Result, failed};

/// The maximum number of previous metadata files that one search reads. Each bridges at least one expiry.
const VERSIONS_MAX: usize = 32;

/// How the stored positions relate to the current snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Verdict {
    /// Nothing indicates a rollback.
    Valid,
    /// The table was rolled back to these positions, or to before the delivery's first commit.
    RolledBack(Option<Progress>),
    /// The table was rolled back, and its positions from that time have expired.
    Lost,
}

/// What the ancestry of a snapshot shows in one version of the metadata.
enum Evidence<'t> {
    Conclusive(Verdict),
    /// The table was rolled back, and this is the delivery's last snapshot that remains in effect.
    LastOwn(&'t Snapshot),
    /// The ancestors of this snapshot have expired. The verdict applies unless they can be found.
    EndsAt(&'t Snapshot, Verdict),
}

/// The positions of one writer.
pub(crate) struct Found {
    stored: Option<Progress>,
    verdict: Verdict,
}

/// Remembers the last search, because an idle delivery checks its positions several times per minute.
#[derive(Default)]
pub(crate) struct Detector(Mutex<Option<(Search, Verdict)>>);

#[derive(Clone, PartialEq, Eq)]
struct Search {
    oldest_snapshot_id: i64,
    stored_sequence: i64,
    writer: String,
}

impl Detector {
    pub(crate) async fn find(&self, store: &Store, table: &Metadata, writer: &str) -> Result<Found> {
        let stored = Progress::stored_in(table, writer)?;
        let verdict = match evidence(table, table.current_snapshot_id, writer, stored.as_ref()) {
            Evidence::Conclusive(verdict) => verdict,
            Evidence::LastOwn(snapshot) => Verdict::RolledBack(Some(store.progress_of(snapshot).await?)),
            Evidence::EndsAt(oldest, presumed) => {
                let search = Search {
                    oldest_snapshot_id: oldest.snapshot_id,
                    stored_sequence: stored.as_ref().map_or(0, |stored| stored.sequence),
                    writer: writer.to_owned(),
                };
                let known = self.0.lock().clone().filter(|(known, _)| *known == search);
                let verdict = match known {
                    Some((_, verdict)) => verdict,
                    None => trace(store, table, writer, oldest.clone(), presumed).await?,
                };
                *self.0.lock() = Some((search, verdict.clone()));
                verdict
            }
        };
        Ok(Found { stored, verdict })
    }
}

impl Found {
    pub(crate) fn is_lost(&self) -> bool {
        self.verdict == Verdict::Lost
    }

    /// Fails if the positions are lost, unless the call follows a seek that needs none.
    pub(crate) fn into_progress(self, table: &Metadata, call: &Call) -> Result<Progress> {
        let progress = match self.verdict {
            Verdict::Valid => self.stored,
            Verdict::RolledBack(progress) => progress,
            Verdict::Lost if call.epoch > self.stored.map(|stored| stored.epoch) => None,
            Verdict::Lost => {
                return Err(failed(
                    "the table was rolled back to a snapshot whose positions have expired: set the resume position with \
                     `thalweg deliver seek`, without `--only-missing`",
                ));
            }
        };
        Ok(progress.unwrap_or_default().dated(table, &call.writer))
    }

    /// The commit that records a rollback in the table property, if the property does not show it yet.
    pub(crate) fn correction(&self, table: &Metadata, writer: &str) -> Option<Change> {
        let corrected = match &self.verdict {
            Verdict::Valid => return None,
            Verdict::RolledBack(progress) => progress.clone(),
            Verdict::Lost => self.stored.clone().map(Progress::into_lost),
        };
        let update = match &corrected {
            Some(progress) => json!({"action": "set-properties", "updates": {property(writer): progress.to_text()}}),
            None => json!({"action": "remove-properties", "removals": [property(writer)]}),
        };
        (corrected != self.stored).then(|| Change::at_head(table, vec![update]))
    }
}

fn evidence<'t>(table: &'t Metadata, from: Option<i64>, writer: &str, stored: Option<&Progress>) -> Evidence<'t> {
    let ancestry = table.ancestry(from);
    if let Some(own) = ancestry.iter().find(|snapshot| snapshot.is_of(writer)) {
        let is_current = stored.is_some_and(|stored| stored.sequence == own.sequence_number);
        return if is_current { Evidence::Conclusive(Verdict::Valid) } else { Evidence::LastOwn(own) };
    }
    let Some(stored) = stored else { return Evidence::Conclusive(Verdict::Valid) };
    let Some(oldest) = ancestry.last() else { return Evidence::Conclusive(Verdict::RolledBack(None)) };
    // Some catalogs omit the id of an expired parent, so that alone does not prove that the table was replaced.
    let is_replaced =
        oldest.parent_snapshot_id.is_none() && table.snapshots.values().any(|snapshot| snapshot.is_of(writer));
    if is_replaced || oldest.sequence_number < stored.first {
        return Evidence::Conclusive(Verdict::RolledBack(None));
    }
    let has_other_parent = match oldest.parent_snapshot_id.zip(stored.snapshot) {
        Some((parent, own)) if parent == own => return Evidence::Conclusive(Verdict::Valid),
        known => known.is_some(),
    };
    let is_next = oldest.sequence_number - 1 == stored.sequence;
    let is_proven = oldest.sequence_number < stored.sequence || (is_next && has_other_parent);
    Evidence::EndsAt(oldest, if is_proven { Verdict::Lost } else { Verdict::Valid })
}

/// Follows the ancestry of `snapshot` through the table's previous metadata files.
async fn trace(
    store: &Store,
    table: &Metadata,
    writer: &str,
    mut snapshot: Snapshot,
    mut presumed: Verdict,
) -> Result<Verdict> {
    let stored = Progress::stored_in(table, writer)?;
    for _ in 0..VERSIONS_MAX {
        // The first version with a snapshot has the most of its ancestors.
        let entry = table.metadata_log.iter().flatten().find(|entry| entry.timestamp_ms >= snapshot.timestamp_ms);
        let Some(entry) = entry else { break };
        let version = store.previous_metadata(table, &entry.metadata_file).await?;
        let Some(version) = version.filter(|version| version.snapshots.contains_key(&snapshot.snapshot_id)) else {
            break;
        };
        let (older, verdict) = match evidence(&version, Some(snapshot.snapshot_id), writer, stored.as_ref()) {
            Evidence::Conclusive(verdict) => return Ok(verdict),
            Evidence::EndsAt(oldest, verdict) => (oldest, verdict),
            // Expiry has deleted the manifest list of this snapshot, but some version has its positions.
            Evidence::LastOwn(own) => match Progress::stored_in(&version, writer) {
                Ok(Some(then)) if then.sequence == own.sequence_number => return Ok(Verdict::RolledBack(Some(then))),
                _ => (own, Verdict::Lost),
            },
        };
        if verdict == Verdict::Lost {
            presumed = verdict;
        }
        if older.snapshot_id == snapshot.snapshot_id {
            break;
        }
        snapshot = older.clone();
    }
    Ok(presumed)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The delivery has committed the snapshots 2 and 4.
    fn stored() -> Progress {
        let table = Metadata::written_by("xwxw");
        Progress::default().committed_in(&table.snapshots[&2]).committed_in(&table.snapshots[&4])
    }

    fn shown(table: &Metadata, stored: &Progress) -> String {
        match evidence(table, table.current_snapshot_id, "w", Some(stored)) {
            Evidence::Conclusive(verdict) => format!("{verdict:?}"),
            Evidence::LastOwn(snapshot) => format!("as in {}", snapshot.snapshot_id),
            Evidence::EndsAt(_, verdict) => format!("presumably {verdict:?}"),
        }
    }

    #[test]
    fn expiry_keeps_the_positions_and_a_rollback_takes_them_back() {
        for (head, expired, expected) in [
            (4, 0, "Valid"),
            (4, 4, "Valid"),
            (4, 5, "presumably Valid"),
            (3, 0, "as in 2"),
            (3, 2, "presumably Lost"),
            (3, 4, "presumably Lost"),
            (1, 0, "RolledBack(None)"),
        ] {
            let mut table = Metadata::written_by("xwxw");
            table.current_snapshot_id = Some(head);
            table.append('x');
            table.append('x');
            table.snapshots.retain(|id, _| *id > expired);
            assert_eq!(shown(&table, &stored()), expected, "head {head}, expired {expired}");
        }
    }

    #[test]
    fn positions_that_are_marked_as_lost_stay_lost_after_any_expiry() {
        let mut table = Metadata::written_by("xwxwxxx");
        table.snapshots.retain(|id, _| *id == 7);
        assert_eq!(shown(&table, &stored().into_lost()), "presumably Lost");
        assert!(Found { stored: Some(stored()), verdict: Verdict::Lost }.correction(&table, "w").is_some());
        assert!(Found { stored: Some(stored().into_lost()), verdict: Verdict::Lost }.correction(&table, "w").is_none());
    }
}
