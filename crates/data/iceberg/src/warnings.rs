//! What an operator must know about a table although commits to it succeed. Pure.
//!
//! Holds: the text of a warning does not change while its cause lasts, and following its remedy clears it.

use std::collections::BTreeSet;

use crate::expiry;
use crate::manifest::list::MANIFESTS_MAX;
use crate::metadata::{METADATA_BYTES_MAX, Metadata};
use crate::properties::CODEC;

/// The problems that `status` reports for as long as they last.
pub(crate) fn problems(table: &Metadata) -> Vec<String> {
    let mut problems = Vec::new();
    if has_hole(table) {
        problems.push(
            "the table's snapshot history has a gap, so expiring snapshots with Iceberg Java 1.9 or older can delete live \
             data files: expire the snapshots before the gap with Iceberg Java 1.10 or later"
                .to_owned(),
        );
    }
    problems.extend(metadata_size(table));
    if let Err(name) = table.retention() {
        problems.push(format!("the table property `{name}` is not a valid number, so no snapshots expire: correct it"));
    }
    if table.flag("write.upsert.enabled") == Some(true) {
        problems.push(
            "the table has `write.upsert.enabled`, but the delivery only appends, so a key can have several rows: deliver \
             to a staging table, or unset the property"
                .to_owned(),
        );
    }
    let schema = table.schema(table.current_schema_id).unwrap_or_default();
    if schema.has_identifier_fields() && table.flag("identifier-fields.rely") == Some(true) {
        problems.push(
            "the table has `identifier-fields.rely`, but the delivery does not keep identifiers unique, so queries can \
             return wrong results: unset the property"
                .to_owned(),
        );
    }
    if let Some(column) = schema.column_with_default() {
        problems.push(format!(
            "the column `{column}` has a default value, but the delivery writes NULL for a missing field: drop the default, \
             or make the column required"
        ));
    }
    problems
}

/// A problem if the current snapshot has this many manifests.
pub(crate) fn manifest_count(count: usize) -> Option<String> {
    (count > MANIFESTS_MAX / 2).then(|| {
        format!(
            "the table has more than {} manifests, and the delivery stops at {MANIFESTS_MAX}: rewrite its manifests",
            MANIFESTS_MAX / 2
        )
    })
}

/// The preferences of a table that the delivery does not follow. The rows are correct regardless.
pub(crate) fn notes(table: &Metadata) -> Vec<String> {
    let schema = table.schema(table.current_schema_id).unwrap_or_default();
    let codec = format!("the delivery does not support the table's `{CODEC}`, and uses zstd");
    let notes = [
        (
            table.flag("write.wap.enabled") == Some(true),
            "the table has `write.wap.enabled`, but the delivery commits to the main branch without an audit",
        ),
        (
            schema.has_identifier_fields(),
            "the table has identifier fields, but the delivery only appends, so an identifier can have several rows",
        ),
        (
            table.default_sort_order_id != 0,
            "the table has a sort order, but the delivery writes rows in arrival order: compact the table to sort them",
        ),
        (
            table.setting::<String>("write.format.default").is_some_and(|format| format != "parquet"),
            "the delivery ignores `write.format.default`, and writes Parquet files",
        ),
        (table.compression().is_none(), codec.as_str()),
        (
            table.flag("write.object-storage.enabled") == Some(true)
                || table.properties.contains_key("write.location-provider.impl"),
            "the delivery ignores the table's location provider, and writes files directly into the data folder",
        ),
        (table.flag("gc.enabled") == Some(false), "`gc.enabled` is false, so the delivery expires no snapshots"),
    ];
    notes.into_iter().filter(|(applies, _)| *applies).map(|(_, note)| note.to_owned()).collect()
}

/// Warns earlier if the metadata is certain to keep growing.
fn metadata_size(table: &Metadata) -> Option<String> {
    let obstacle = expiry::obstacle(table);
    let threshold = if obstacle.is_some() { METADATA_BYTES_MAX / 4 } else { METADATA_BYTES_MAX / 2 };
    if table.bytes <= threshold {
        return None;
    }
    let remedy = match obstacle {
        Some(obstacle) => format!(
            "expire snapshots regularly with another engine, such as Spark or Trino. The delivery cannot, because {obstacle}"
        ),
        None => "expire snapshots, and keep fewer of them with `history.expire.*` or a longer `--every`".to_owned(),
    };
    Some(format!(
        "the table's metadata exceeds {} MiB, and the delivery stops at {} MiB: {remedy}",
        threshold >> 20,
        METADATA_BYTES_MAX >> 20
    ))
}

/// Whether snapshots remain from before an expired ancestor of the current one. Iceberg Java up to 1.9 mistakes them for
/// commits that were rolled back, and deletes the files that they added. It does not while a tag or a branch keeps them.
fn has_hole(table: &Metadata) -> bool {
    let ancestry = table.ancestry(table.current_snapshot_id);
    let Some(oldest) = ancestry.last().filter(|oldest| oldest.parent_snapshot_id.is_some()) else { return false };
    let mut kept = BTreeSet::new();
    for reference in table.refs.values() {
        let mut next = table.snapshots.get(&reference.snapshot_id);
        while let Some(snapshot) = next.filter(|snapshot| kept.insert(snapshot.snapshot_id)) {
            next = table.parent(snapshot);
        }
    }
    table.snapshots.values().any(|it| it.sequence_number < oldest.sequence_number && !kept.contains(&it.snapshot_id))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unreferenced_snapshots_before_a_gap_are_a_hole() {
        let mut table = Metadata::written_by("wxwww");
        table.snapshots.remove(&1);
        table.current_snapshot_id = Some(4);
        table.append('w');
        assert!(!has_hole(&table), "neither ordinary expiry nor a rollback leaves one");
        table.snapshots.remove(&3);
        assert!(has_hole(&table));
        table.add_ref("tag", 2);
        assert!(!has_hole(&table));
    }

    #[test]
    fn large_metadata_is_reported_earlier_if_the_delivery_cannot_expire_snapshots() {
        let warns =
            |writers, mib: usize| metadata_size(&Metadata { bytes: mib << 20, ..Metadata::written_by(writers) });
        assert_eq!([warns("wxw", 4), warns("www", 8)], [None, None]);
        assert!(warns("wxw", 5).unwrap().contains("another program"));
        assert!(warns("www", 9).unwrap().contains("history.expire"));
    }
}
