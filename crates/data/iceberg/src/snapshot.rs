//! Writes the manifest and the manifest list of a new snapshot, and makes the commit that adds it.
//!
//! Holds: the snapshot has all files of its parent. Only manifests of deliveries are rewritten.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::json;
use thalweg_sink::compute;

use crate::Result;
use crate::catalog::Change;
use crate::layout::Layout;
use crate::manifest::entries;
use crate::manifest::list::{self, Manifest};
use crate::metadata::{MAIN, Metadata, Ref, Snapshot};
use crate::progress::{Progress, property};
use crate::store::{Call, Store, is_own};
use crate::upload::Uploaded;

/// So many small manifests are merged. It is Iceberg's default.
const MERGE_COUNT: usize = 100;
/// A manifest of this size is not rewritten.
const LARGE_BYTES: i64 = 1 << 20;
/// Most bytes that one commit merges.
const MERGE_BYTES_MAX: i64 = 8 << 20;

/// What a snapshot adds.
pub(crate) struct Append {
    pub(crate) layout: Arc<Layout>,
    pub(crate) uploads: Vec<Arc<Uploaded>>,
    pub(crate) progress: Progress,
}

/// A snapshot whose files are in storage.
pub(crate) struct Prepared {
    pub(crate) snapshot: Snapshot,
    /// Its list, and its new manifest.
    pub(crate) locations: Vec<String>,
    pub(crate) manifest_count: usize,
    progress: String,
}

pub(crate) async fn prepare(store: &Store, call: &Call, table: &Metadata, append: Append) -> Result<Prepared> {
    let folder = table.metadata_folder();
    let head = table.head();
    let snapshot = Snapshot {
        snapshot_id: store.new_id(call),
        parent_snapshot_id: head.map(|head| head.snapshot_id),
        sequence_number: table.last_sequence_number.saturating_add(1),
        // A catalog refuses a history that goes back in time.
        timestamp_ms: call.now_ms().max(table.last_updated_ms.saturating_add(1)),
        manifest_list: store.new_location(call, &folder, "-list.avro"),
        summary: summary(head, &append.uploads, &call.writer),
        schema_id: Some(table.current_schema_id),
    };
    let mut manifests = match head {
        Some(head) => store.manifests(head).await?,
        None => Vec::new(),
    };
    // The type of a partition may be wider in manifests of a later schema.
    let is_current = append.layout.schema.schema_id == table.current_schema_id;
    let merged =
        if is_current { take_mergeable(&mut manifests, table, append.layout.spec.spec_id) } else { Vec::new() };
    let merged = store.with_contents(merged).await?;
    let path = store.new_location(call, &folder, "-manifest.avro");
    let (files, prepared) = compute(move || -> Result<_> {
        let mut files = Vec::new();
        let staged = append.uploads.iter().flat_map(|upload| upload.manifests.clone());
        manifests.splice(..0, staged.map(|manifest| manifest.added_by(&snapshot)));
        let new: Vec<_> = append.uploads.iter().flat_map(|upload| upload.files.clone()).collect();
        if !new.is_empty() || !merged.is_empty() {
            let (manifest, content) = entries::write(path.clone(), &append.layout, Some(&snapshot), &new, &merged)?;
            manifests.insert(0, manifest);
            files.push((path, vec![content]));
        }
        let progress = append.progress.committed_in(&snapshot).to_text();
        let manifest_count = manifests.len();
        files.push((snapshot.manifest_list.clone(), vec![list::write(&snapshot, progress.clone(), manifests)?]));
        let locations = files.iter().map(|(location, _)| location.clone()).collect();
        Ok((files, Prepared { snapshot, locations, manifest_count, progress }))
    })
    .await?;
    store.put(files, &|| ()).await?;
    Ok(prepared)
}

impl Prepared {
    /// Adds the snapshot and sets the positions, if its parent is still the current one.
    pub(crate) fn change(&self, table: &Metadata, writer: &str) -> Change {
        let before = table.refs.get(MAIN).cloned().unwrap_or_default();
        let mut main = json!(Ref { snapshot_id: self.snapshot.snapshot_id, kind: "branch".to_owned(), ..before });
        main["action"] = json!("set-snapshot-ref");
        main["ref-name"] = json!(MAIN);
        let updates = vec![
            json!({"action": "add-snapshot", "snapshot": self.snapshot}),
            main,
            json!({"action": "set-properties", "updates": {property(writer): self.progress}}),
        ];
        let mut change = Change::at_head(table, updates);
        // Maintenance may remove a partition spec as soon as it is no longer the default.
        change.requirements.push(json!({"type": "assert-default-spec-id", "default-spec-id": table.default_spec_id}));
        change
    }

    /// Whether another snapshot has its sequence number. Then it never was in the table, and never will be.
    pub(crate) fn has_lost(&self, table: &Metadata) -> bool {
        let has_number = |other: &Snapshot| other.sequence_number == self.snapshot.sequence_number;
        !table.snapshots.contains_key(&self.snapshot.snapshot_id)
            && table.ancestry(table.current_snapshot_id).into_iter().any(has_number)
    }
}

fn take_mergeable(manifests: &mut Vec<Manifest>, table: &Metadata, spec_id: i32) -> Vec<Manifest> {
    let is_small = |manifest: &Manifest| {
        is_own(&manifest.path) && manifest.spec_id == spec_id && (0..LARGE_BYTES).contains(&manifest.length)
    };
    let count = manifests.iter().filter(|manifest| is_small(manifest)).count() + 1;
    let count_min = table.setting("commit.manifest.min-count-to-merge").unwrap_or(MERGE_COUNT);
    if count < count_min || table.flag("commit.manifest-merge.enabled") == Some(false) {
        return Vec::new();
    }
    let mut bytes = 0;
    let takes = |manifest: &mut Manifest| {
        bytes += if is_small(manifest) { manifest.length } else { 0 };
        is_small(manifest) && bytes <= MERGE_BYTES_MAX
    };
    manifests.extract_if(.., takes).collect()
}

/// Some readers count rows by the totals, so one that the parent lacks is left out.
fn summary(parent: Option<&Snapshot>, uploads: &[Arc<Uploaded>], writer: &str) -> BTreeMap<String, String> {
    let mut summary = BTreeMap::from(
        [("operation", "append"), (Snapshot::WRITER, writer)].map(|(name, value)| (name.to_owned(), value.to_owned())),
    );
    let files = || uploads.iter().flat_map(|upload| &upload.files);
    let staged = || uploads.iter().flat_map(|upload| &upload.manifests).map(|manifest| manifest.added);
    let counts: [(&str, i64); 6] = [
        ("data-files", files().map(|_| 1).chain(staged().map(|added| i64::from(added.files))).sum()),
        ("records", files().map(|file| file.rows).chain(staged().map(|added| added.rows)).sum()),
        ("files-size", uploads.iter().map(|upload| upload.bytes).sum()),
        ("delete-files", 0),
        ("position-deletes", 0),
        ("equality-deletes", 0),
    ];
    for (name, added) in counts {
        let total = format!("total-{name}");
        let before = parent.map_or(Some(0_i64), |parent| parent.summary.get(&total)?.parse().ok());
        summary.extend(before.map(|before| (total, before.saturating_add(added).to_string())));
        summary.extend((added > 0).then(|| (format!("added-{name}"), added.to_string())));
    }
    summary
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_merge_is_bounded_and_takes_only_own_manifests_of_its_spec(sizes in prop::collection::vec(1..LARGE_BYTES, 90..110)) {
            let kinds = [("/thalweg-1", 0), ("/thalweg-2", 1), ("/thalweg-lake/m0", 0)];
            let of_size = |length: &i64| kinds.map(|(path, spec_id)| Manifest { path: path.to_owned(), spec_id, length: *length, ..Manifest::default() });
            let mut kept: Vec<Manifest> = sizes.iter().flat_map(of_size).collect();
            let merged = take_mergeable(&mut kept, &Metadata::default(), 0);
            prop_assert_eq!(merged.len() + kept.len(), 3 * sizes.len());
            prop_assert_eq!(merged.len() > 1, sizes.len() + 1 >= MERGE_COUNT);
            prop_assert!(merged.iter().all(|manifest| manifest.path == "/thalweg-1"));
            prop_assert!(merged.iter().map(|manifest| manifest.length).sum::<i64>() <= MERGE_BYTES_MAX);
        }
    }
}
