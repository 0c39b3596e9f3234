//! Expires the oldest snapshots that deliveries have committed, and deletes the metadata files that only they used.
//!
//! Other engines derive from the table's history which data files they may delete. A gap in that history makes some of them
//! delete live files, and a file that no snapshot refers to is never deleted. So only an unbroken oldest run expires, and
//! each snapshot of the run has exactly one child, which a delivery has appended.
//!
//! Holds: expiry leaves no gap, and the oldest remaining snapshot has every data file of the expired ones.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;

use crate::Result;
use crate::catalog::Change;
use crate::metadata::{MAIN, Metadata, Snapshot};
use crate::store::{Store, is_own};

/// Iceberg's default.
const AGE_MS_MAX: u64 = 5 * 86_400_000;
/// Bounds the metadata of a delivery that commits often to about 600 kB, unless the table sets an age.
const SNAPSHOTS_MAX: usize = 1_000;
/// The maximum number of snapshots that one commit expires.
const EXPIRED_MAX: usize = 16;

/// The snapshots that a delivery may expire when they are old enough.
struct Run<'t> {
    /// The oldest first.
    snapshots: Vec<&'t Snapshot>,
    /// Why the run ends before the current snapshot.
    obstacle: Option<&'static str>,
}

/// The snapshots that the next commit expires.
pub(crate) fn due(table: &Metadata, now_ms: u64) -> Vec<Snapshot> {
    let Ok(retention) = table.retention() else { return Vec::new() };
    let count = table.ancestry(table.current_snapshot_id).len();
    let is_due = |(older, snapshot): &(usize, &Snapshot)| {
        let remaining = count - older;
        let is_surplus = retention.age_ms.is_none() && remaining >= SNAPSHOTS_MAX;
        let is_old = now_ms.saturating_sub(snapshot.timestamp_ms) > retention.age_ms.unwrap_or(AGE_MS_MAX);
        remaining > retention.count_min && (is_old || is_surplus)
    };
    let run = oldest_run(table).snapshots.into_iter().take(EXPIRED_MAX);
    run.enumerate().take_while(is_due).map(|(_, snapshot)| snapshot.clone()).collect()
}

/// Why the table needs another engine to expire its snapshots, now or later.
pub(crate) fn obstacle(table: &Metadata) -> Option<&'static str> {
    oldest_run(table).obstacle
}

fn oldest_run(table: &Metadata) -> Run<'_> {
    let mut run = Run { snapshots: Vec::new(), obstacle: table_obstacle(table) };
    let mut children: BTreeMap<i64, usize> = BTreeMap::new();
    for parent in table.snapshots.values().filter_map(|snapshot| snapshot.parent_snapshot_id) {
        *children.entry(parent).or_default() += 1;
    }
    let tagged: BTreeSet<i64> = table.refs.values().map(|reference| reference.snapshot_id).collect();
    let statistics = table.statistics.iter().chain(&table.partition_statistics).flatten();
    let analyzed: BTreeSet<i64> = statistics.map(|file| file.snapshot_id).collect();
    let obstacle_at = |snapshot: &Snapshot, child: &Snapshot| match snapshot.snapshot_id {
        _ if !snapshot.is_of_a_delivery() || !child.is_of_a_delivery() => {
            Some("another program has committed to the table")
        }
        id if tagged.contains(&id) => Some("a snapshot has a tag"),
        id if analyzed.contains(&id) => Some("a snapshot has a statistics file"),
        id if children[&id] > 1 => Some("the table has staged or rolled-back snapshots"),
        _ => None,
    };
    for [child, snapshot] in table.ancestry(table.current_snapshot_id).array_windows().rev() {
        run.obstacle = run.obstacle.or_else(|| obstacle_at(snapshot, child));
        if run.obstacle.is_some() {
            break;
        }
        run.snapshots.push(snapshot);
    }
    run
}

fn table_obstacle(table: &Metadata) -> Option<&'static str> {
    if table.flag("gc.enabled") == Some(false) {
        Some("`gc.enabled` is false")
    } else if table.refs.iter().any(|(name, reference)| name != MAIN && reference.kind != "tag") {
        Some("the table has another branch")
    } else if roots(table).len() > 1 {
        Some("the table has snapshots outside its current history")
    } else {
        None
    }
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

/// The manifest lists and manifests that only the `expired` snapshots used. `table` is from after their expiry.
///
/// A snapshot either adds a manifest or inherits it from its parent, so only the lists of the [`roots`] need to be read.
pub(crate) async fn unused(store: &Store, table: &Metadata, expired: &[Snapshot]) -> Result<Vec<String>> {
    let mut unused = BTreeSet::new();
    // A catalog may ignore the request to remove a snapshot.
    for snapshot in expired.iter().filter(|snapshot| !table.snapshots.contains_key(&snapshot.snapshot_id)) {
        unused.insert(snapshot.manifest_list.clone());
        for manifest in store.manifests(snapshot).await? {
            if is_own(&manifest.path) && !table.snapshots.contains_key(&manifest.snapshot_id) {
                unused.insert(manifest.path);
            }
        }
    }
    if unused.is_empty() {
        return Ok(Vec::new());
    }
    for root in roots(table) {
        for manifest in store.manifests(root).await? {
            unused.remove(&manifest.path);
        }
    }
    for snapshot in table.snapshots.values() {
        unused.remove(&snapshot.manifest_list);
    }
    Ok(unused.into_iter().collect())
}

/// The snapshots without a parent in the table.
fn roots(table: &Metadata) -> Vec<&Snapshot> {
    table.snapshots.values().filter(|snapshot| table.parent(snapshot).is_none()).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::metadata::{Ref, Statistics};

    fn due_ids(table: &Metadata, now_ms: u64) -> Vec<i64> {
        due(table, now_ms).iter().map(|snapshot| snapshot.snapshot_id).collect()
    }

    /// What expires of five old snapshots by two deliveries, after a change to the table.
    fn due_after(change: impl FnOnce(&mut Metadata)) -> Vec<i64> {
        let mut table = Metadata::written_by("wwvww");
        change(&mut table);
        due_ids(&table, AGE_MS_MAX + 1)
    }

    #[test]
    fn the_parent_of_a_foreign_snapshot_stays_because_it_has_the_files_which_that_removed() {
        assert_eq!(due_ids(&Metadata::written_by("wwwxwww"), u64::MAX), [1, 2]);
        assert!(due_ids(&Metadata::written_by("xwww"), u64::MAX).is_empty());
    }

    #[test]
    fn tags_statistics_branches_and_gaps_end_the_run() {
        assert_eq!(due_after(|_| ()), [1, 2, 3, 4]);
        assert_eq!(due_after(|table| table.add_ref("tag", 3)), [1, 2]);
        assert_eq!(due_after(|table| table.statistics = Some(vec![Statistics { snapshot_id: 2 }])), [1]);
        assert!(due_after(|table| table.add_ref("branch", 4)).is_empty());
        assert!(due_after(|table| drop(table.snapshots.remove(&2))).is_empty());
    }

    #[test]
    fn the_retention_settings_of_the_table_and_its_main_branch_apply() {
        assert_eq!(due_after(|table| table.set("history.expire.min-snapshots-to-keep", "3")), [1, 2]);
        let main = Ref { snapshot_id: 5, min_snapshots_to_keep: Some(4), ..Ref::default() };
        assert_eq!(due_after(|table| table.refs = [(MAIN.to_owned(), main)].into()), [1]);
        for (name, value) in [
            ("gc.enabled", "FALSE"),
            ("gc.enabled", "no"),
            ("history.expire.max-snapshot-age-ms", "999999999999"),
            ("history.expire.max-snapshot-age-ms", "30d"),
        ] {
            assert!(due_after(|table| table.set(name, value)).is_empty(), "{name}={value}");
        }
    }

    #[test]
    fn young_snapshots_are_bounded_by_their_number_unless_the_table_sets_an_age() {
        let mut table = Metadata::written_by(&"w".repeat(SNAPSHOTS_MAX + 100));
        for _ in 0..10 {
            let expired = due_ids(&table, 0);
            table.snapshots.retain(|id, _| !expired.contains(id));
            table.append('w');
        }
        assert_eq!(table.snapshots.len(), SNAPSHOTS_MAX);
        table.set("history.expire.max-snapshot-age-ms", "1000");
        assert!(due_ids(&table, 0).is_empty());
    }

    proptest! {
        /// The steps are appends by two deliveries, rewrites of all files by another engine, rollbacks and expiry.
        #[test]
        fn expiry_leaves_no_gap_and_orphans_no_file(steps in "(w|w|w|v|x|r|e){0,40}", young in 1..40_i64) {
            let mut table = Metadata::default();
            let mut files: BTreeMap<i64, Vec<i64>> = BTreeMap::new();
            for step in steps.chars() {
                match step {
                    'r' => {
                        let parent = table.head().and_then(|head| table.parent(head)).map(|it| it.snapshot_id);
                        table.current_snapshot_id = parent.or(table.current_snapshot_id);
                    }
                    'e' => due_ids(&table, u64::MAX).iter().for_each(|id| drop(table.snapshots.remove(id))),
                    writer => {
                        let kept = table.current_snapshot_id.filter(|_| writer != 'x').map(|id| files[&id].clone());
                        table.append(writer);
                        let id = table.last_sequence_number;
                        files.insert(id, [kept.unwrap_or_default(), vec![id]].concat());
                        table.snapshots.entry(young).and_modify(|snapshot| snapshot.timestamp_ms = u64::MAX);
                    }
                }
                let reachable: BTreeSet<_> = table.snapshots.keys().flat_map(|id| &files[id]).collect();
                prop_assert_eq!((roots(&table).len(), reachable.len()), (files.len().min(1), files.len()));
            }
        }
    }
}
