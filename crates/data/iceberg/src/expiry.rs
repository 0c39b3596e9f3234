//! Expires the snapshots of a delivery, and deletes the lists and manifests that only they named. It deletes no data file.
//!
//! Holds: a snapshot has a manifest from its parent, or has added it. So if any snapshot names a manifest, then the one that
//! added it is still there, or one of the [`roots`] names it. Only their lists need to be read.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;

use crate::Result;
use crate::catalog::Change;
use crate::metadata::{MAIN, Metadata, Snapshot};
use crate::store::{Store, is_own};

/// Iceberg's default.
const AGE_MS_MAX: u64 = 5 * 86_400_000;
/// Bounds the metadata of a delivery that commits often, to about 600 kB.
const SNAPSHOTS_MAX: usize = 1_000;
/// Most snapshots that one commit expires.
const EXPIRED_MAX: usize = 16;
/// Most lists that are read to prove manifests unused. Without a proof they stay.
const ROOTS_MAX: usize = 128;

/// The snapshots that the next commit expires.
pub(crate) fn due(table: &Metadata, writer: &str, now_ms: u64) -> Vec<Snapshot> {
    if table.setting("gc.enabled") == Some(false) {
        return Vec::new();
    }
    let main = table.refs.get(MAIN).cloned().unwrap_or_default();
    let age_ms = main.max_snapshot_age_ms.or(table.setting("history.expire.max-snapshot-age-ms")).unwrap_or(AGE_MS_MAX);
    let count_min = main.min_snapshots_to_keep.or(table.setting("history.expire.min-snapshots-to-keep")).unwrap_or(1);
    let mut kept = BTreeSet::new();
    let mut keep = |id: Option<i64>, count: usize| {
        kept.extend(table.ancestry(id).iter().take(count).map(|snapshot| snapshot.snapshot_id))
    };
    keep(table.current_snapshot_id, count_min.max(1));
    for (name, other) in &table.refs {
        keep(Some(other.snapshot_id), if name == MAIN || other.kind == "tag" { 1 } else { usize::MAX });
    }
    let mut own: Vec<&Snapshot> = table.snapshots.values().filter(|snapshot| snapshot.is_of(writer)).collect();
    own.sort_by_key(|snapshot| Reverse(snapshot.sequence_number));
    let is_due = |(newer, snapshot): &(usize, &Snapshot)| {
        let is_old = newer + 1 >= SNAPSHOTS_MAX || now_ms.saturating_sub(snapshot.timestamp_ms) > age_ms;
        is_old && !kept.contains(&snapshot.snapshot_id)
    };
    own.into_iter().enumerate().rev().filter(is_due).take(EXPIRED_MAX).map(|(_, snapshot)| snapshot.clone()).collect()
}

/// Adds the expiry to a commit, which then fails if a branch or a tag has moved.
pub(crate) fn add_to(change: &mut Change, table: &Metadata, expired: &[Snapshot]) {
    for (name, other) in table.refs.iter().filter(|(name, _)| *name != MAIN && !expired.is_empty()) {
        change
            .requirements
            .push(json!({"type": "assert-ref-snapshot-id", "ref": name, "snapshot-id": other.snapshot_id}));
    }
    // Older catalogs take only one id in an update.
    let remove = |snapshot: &Snapshot| json!({"action": "remove-snapshots", "snapshot-ids": [snapshot.snapshot_id]});
    change.updates.extend(expired.iter().map(remove));
}

/// Deletes what only the `expired` snapshots named. `table` is from after their expiry.
pub(crate) async fn clean(store: &Store, table: &Metadata, expired: &[Snapshot]) {
    match unused(store, table, expired).await {
        Ok(locations) => store.discard(locations).await,
        Err(error) => tracing::warn!(%error, "cannot find the unused files of expired Iceberg snapshots"),
    }
}

async fn unused(store: &Store, table: &Metadata, expired: &[Snapshot]) -> Result<Vec<String>> {
    let mut lists = Vec::new();
    let mut sequences = BTreeMap::new();
    for snapshot in expired {
        if table.snapshots.values().any(|other| other.manifest_list == snapshot.manifest_list) {
            continue;
        }
        lists.push(snapshot.manifest_list.clone());
        for manifest in store.manifests(snapshot).await? {
            if is_own(&manifest.path) && !table.snapshots.contains_key(&manifest.snapshot_id) {
                sequences.insert(manifest.path, manifest.sequence);
            }
        }
    }
    for (read, root) in roots(table).into_iter().enumerate() {
        if sequences.values().all(|added| *added > root.sequence_number) {
            break;
        }
        if read == ROOTS_MAX {
            return Ok(lists);
        }
        for manifest in store.manifests(root).await? {
            sequences.remove(&manifest.path);
        }
    }
    Ok(sequences.into_keys().chain(lists).collect())
}

/// The snapshots without a parent in the table, the newest first.
fn roots(table: &Metadata) -> Vec<&Snapshot> {
    let mut roots: Vec<&Snapshot> =
        table.snapshots.values().filter(|snapshot| table.parent(snapshot).is_none()).collect();
    roots.sort_by_key(|snapshot| Reverse(snapshot.sequence_number));
    roots
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::Ref;

    fn due_ids(table: &Metadata, now_ms: u64) -> Vec<i64> {
        due(table, "w", now_ms).iter().map(|snapshot| snapshot.snapshot_id).collect()
    }

    #[test]
    fn branches_tags_and_the_snapshots_of_others_stay() {
        let mut table = Metadata::written_by("wwwwxww");
        for (kind, snapshot_id) in [("branch", 2), ("tag", 4)] {
            table.refs.insert(kind.to_owned(), Ref { snapshot_id, kind: kind.to_owned(), ..Ref::default() });
        }
        assert!(due_ids(&table, AGE_MS_MAX).is_empty());
        assert_eq!(due_ids(&table, AGE_MS_MAX + 1), [3, 6]);
        table.properties.insert("history.expire.min-snapshots-to-keep".to_owned(), "2".to_owned());
        assert_eq!(due_ids(&table, AGE_MS_MAX + 1), [3]);
        table.properties.insert("gc.enabled".to_owned(), "FALSE".to_owned());
        assert!(due_ids(&table, AGE_MS_MAX + 1).is_empty());
    }

    #[test]
    fn young_snapshots_are_bounded_by_their_number() {
        let mut table = Metadata::written_by(&"w".repeat(SNAPSHOTS_MAX + 100));
        for _ in 0..10 {
            let expired = due_ids(&table, 0);
            table.snapshots.retain(|id, _| !expired.contains(id));
            table.append('w');
        }
        assert_eq!(table.snapshots.len(), SNAPSHOTS_MAX);
        assert_eq!(roots(&table).len(), 1);
    }
}
