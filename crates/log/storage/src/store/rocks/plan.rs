//! Chooses the tables that [reclaiming](super::reclaim) deletes, moves and rewrites. Pure.

use super::layout::{BOTTOM, Key, Layout, Table, bytes_of};
use super::live::Live;

const KIB: u64 = 1024;
/// Every read consults every table of level 0, so that level is merged or sorted when it has this many.
pub(super) const LEVEL_0_TABLES_MAX: usize = 16;
/// Creating a table costs about as much as writing this many bytes.
pub(super) const TINY_BYTES: u64 = 64 * KIB;
const TABLE_BYTES_MIN: u64 = 256 * KIB;
pub(super) const TABLE_BYTES_MAX: u64 = 64 * KIB * KIB;
/// A merge multiplies the size of its oldest table at least by this, so that no entry is merged often.
const GROWTH_MIN: u64 = 4;
/// With more tables than this, buckets that consist of [`BUCKET_TABLES_MAX`] tables are merged, ...
const MANY_TABLES: usize = 1024;
const BUCKET_TABLES_MAX: usize = 16;
/// ... and with more than this, all complete buckets.
const VERY_MANY_TABLES: usize = 16 * 1024;

/// One compaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Step {
    pub(super) inputs: Vec<Table>,
    pub(super) output_level: usize,
    /// The tables change their level without being rewritten.
    pub(super) is_move: bool,
    /// The disk space that the output takes before the inputs are deleted.
    pub(super) output_bytes: u64,
    pub(super) table_bytes_max: u64,
}

impl Step {
    pub(super) fn rewrite(layout: &Layout, chosen: &[Table], output_level: usize) -> Step {
        let inputs = layout.inputs(chosen, output_level);
        Step { output_bytes: bytes_of(&inputs), inputs, output_level, is_move: false, table_bytes_max: TABLE_BYTES_MAX }
    }
}

/// Whether a table can be deleted without being read. RocksDB counts the garbage in blob files only when it compacts,
/// so it must not delete a table that refers to one. It deletes by key range, in all sorted levels.
fn is_deletable(layout: &Layout, live: &Live, table: &Table) -> bool {
    let is_unaffected = |other: &Table| other.first < table.first || other.last > table.last;
    let mut overlapping = (1..=BOTTOM).flat_map(|level| layout.overlapping(level, table.first, table.last));
    live.last_dropped(table) == Some(table.last)
        && overlapping.all(|other| other.level <= table.level && (other.oldest_blob.is_none() || is_unaffected(other)))
}

/// Runs of neighbouring tables that one call can delete.
pub(super) fn deletions<'a>(layout: &'a Layout, live: &Live) -> Vec<&'a [Table]> {
    let is_run = |a: &Table, b: &Table| is_deletable(layout, live, &Table { last: b.last, ..*a });
    // Runs are formed only where no other level is involved, because the call also affects those levels.
    let is_joined = |a: &Table, b: &Table| is_run(a, b) && !layout.is_shadowed(&Table { last: b.last, ..*a });
    let runs = layout.levels[1..].iter().flat_map(|tables| tables.chunk_by(is_joined));
    runs.filter(|run| is_deletable(layout, live, &run[0])).collect()
}

/// Whether level 0, which contains entries of `groups` groups and at most `dropped_bytes` of dropped ones, should be
/// sorted. Sorting creates a table per group, so a level that is small for its groups is merged instead.
pub(super) fn is_sorting_due(layout: &Layout, groups: u64, dropped_bytes: u64, is_full: bool) -> bool {
    let tables = &layout.levels[0];
    let bytes = bytes_of(tables);
    let negligible_bytes = (bytes_of(layout.tables()) + layout.blob_bytes_from(0)) / 64;
    let tolerated_bytes = if is_full { 0 } else { negligible_bytes.max(bytes / 4 + groups * TINY_BYTES) };
    let can_wait = bytes < groups * TABLE_BYTES_MIN && !merged_run(tables.iter()).is_empty();
    dropped_bytes > tolerated_bytes || (tables.len() >= LEVEL_0_TABLES_MAX && !can_wait)
}

/// The size of sorted tables: an eighth of the largest group, so that expiry mostly deletes whole tables.
pub(super) fn sorted_table_bytes(layout: &Layout, live: &Live) -> u64 {
    let sizes = live.unsorted.values().map(|unsorted| unsorted.bytes);
    let busy_groups = sizes.clone().sum::<u64>().checked_div(sizes.max().unwrap_or(0)).unwrap_or(1);
    (bytes_of(layout.tables()) / busy_groups / 8).clamp(TABLE_BYTES_MIN, TABLE_BYTES_MAX)
}

/// The first tables that fit into `bytes_max`, but at least one.
pub(super) fn fitting<'a>(tables: impl Iterator<Item = &'a Table>, bytes_max: u64) -> Vec<Table> {
    let mut bytes = 0;
    let fits = |table: &Table| {
        bytes += table.bytes;
        bytes <= bytes_max || bytes == table.bytes
    };
    tables.copied().take_while(fits).collect()
}

/// The newest tables that are similar enough in size to be merged into one. May be empty.
pub(super) fn merged_run<'a>(newest_first: impl Iterator<Item = &'a Table>) -> Vec<Table> {
    let mut run = fitting(newest_first, TABLE_BYTES_MAX);
    while run.last().is_some_and(|oldest| oldest.bytes * GROWTH_MIN > bytes_of(&run)) {
        run.pop();
    }
    run
}

/// Brings a table to the bottom level. If that would write more than `bytes_max`, a table of an earlier release is
/// first split into buckets. Such tables have numbers below `first_own`.
pub(super) fn sink(layout: &Layout, live: &Live, table: &Table, first_own: u64, bytes_max: u64) -> Step {
    let mut step = Step::rewrite(layout, &[*table], BOTTOM);
    if step.inputs.len() == 1 && !table.spans_buckets() {
        let bottom = &layout.levels[BOTTOM];
        let previous = bottom[..bottom.partition_point(|other| other.last < table.first)].last();
        return match previous.filter(|it| it.first.bucket() == table.first.bucket()) {
            Some(previous) if previous.bytes + table.bytes <= TINY_BYTES => {
                Step::rewrite(layout, &[*table, *previous], BOTTOM)
            }
            _ => Step { is_move: true, output_bytes: 0, ..step },
        };
    }
    let covered = step.inputs.iter().filter(|input| input.level == BOTTOM && live.is_dropped(table.first));
    step.output_bytes -= covered.map(|input| live.dropped_bytes(input)).sum::<u64>();
    match step.inputs.iter().find(|input| input.number < first_own && input.spans_buckets()) {
        Some(wide) if step.output_bytes > bytes_max => Step::rewrite(layout, &[*wide], wide.level),
        _ => step,
    }
}

/// The bottom tables that contain dropped entries, the emptiest first, and whether those entries alone justify a
/// rewrite. While little space is wasted, a table is left to expire completely.
pub(super) fn trims(layout: &Layout, live: &Live, is_full: bool) -> Vec<(Table, bool)> {
    let mut tables = layout.levels[BOTTOM].clone();
    tables.retain(|table| live.last_dropped(table).is_some());
    let live_percent = |table: &Table| 100 - 100 * live.dropped_bytes(table) / table.bytes.max(1);
    tables.sort_by_cached_key(live_percent);
    let wasted_bytes: u64 = tables.iter().map(|table| live.dropped_bytes(table)).sum();
    let is_wasteful = wasted_bytes > bytes_of(layout.tables()) / 6;
    let is_due = |table: &Table| match live_percent(table) {
        0 => true,
        percent if is_full => percent <= 95 || table.oldest_blob.is_some(),
        percent => is_wasteful && percent <= 75 && live.dropped_bytes(table) >= TINY_BYTES,
    };
    tables.iter().map(|table| (*table, is_due(table))).collect()
}

/// Merges that limit the number of tables.
pub(super) fn merges(layout: &Layout, live: &Live) -> Vec<Step> {
    let bottom = &layout.levels[BOTTOM];
    let mut count = bottom.len();
    let mut steps = Vec::new();
    for bucket in bottom.chunk_by(|a, b| a.first.bucket() == b.last.bucket()) {
        let first = bucket[0].first;
        let newest = live.ranges.get(&first.group).map(|range| Key { index: range.end, ..first });
        let is_complete = newest.is_some_and(|newest| newest.bucket() > first.bucket());
        let intact = bucket.iter().rev().take_while(|table| !live.is_dropped(table.first));
        let run = if count > VERY_MANY_TABLES && is_complete {
            intact.copied().collect()
        } else if count > MANY_TABLES && bucket.len() >= BUCKET_TABLES_MAX {
            merged_run(intact)
        } else {
            continue;
        };
        if run.len() > 1 {
            count -= run.len() - 1;
            steps.push(Step { table_bytes_max: u64::MAX, ..Step::rewrite(layout, &run, BOTTOM) });
        }
    }
    steps
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use thalweg_types::GroupId;

    use super::*;
    use crate::store::Change;

    const GROUP: GroupId = GroupId(1);

    /// A group whose bottom tables have these numbers of entries, and which is trimmed below `first`.
    fn stored(counts: &[u64], first: u64) -> (Layout, Live) {
        let (mut layout, mut live) = <(Layout, Live)>::default();
        let key = |index| Key { group: GROUP, index };
        let mut end = 0;
        for (number, count) in (0..).zip(counts) {
            let (first, last) = (key(end), key(end + count - 1));
            let table = Table { number, level: BOTTOM, bytes: count * 900, first, last, oldest_blob: None };
            layout.levels[BOTTOM].push(table);
            end += count;
        }
        live.on_put(GROUP, 0..end, 0);
        live.on_committed(&[Change::DropBelow { group: GROUP, first }]);
        (layout, live)
    }

    #[test]
    fn tables_are_merged_only_until_there_are_few_enough() {
        let left = |tables: usize, entries| {
            let (layout, live) = stored(&vec![entries; tables], 0);
            tables - merges(&layout, &live).iter().map(|step| step.inputs.len() - 1).sum::<usize>()
        };
        assert_eq!([left(1000, 1024), left(2000, 1024)], [1000, 992]);
        assert_eq!([left(16_000, 32_768), left(20_000, 32_768)], [16_000, VERY_MANY_TABLES]);
    }

    proptest! {
        #[test]
        fn exactly_the_entries_below_the_trim_point_are_removed(
            counts in prop::collection::vec(1..50_u64, 1..20), first in 0..500_u64
        ) {
            let (layout, live) = stored(&counts, first);
            prop_assert!(deletions(&layout, &live).len() <= 1);
            let deleted = deletions(&layout, &live).concat();
            for table in layout.tables() {
                prop_assert_eq!(deleted.contains(table), table.last.index < first);
                let expected = (table.first.index..=table.last.index).rfind(|index| *index < first);
                prop_assert_eq!(live.last_dropped(table).map(|key| key.index), expected);
            }
        }
    }
}
