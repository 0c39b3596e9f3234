//! Compacts the tables of entries, in steps that fit into the free disk space. RocksDB starts no such compaction itself.
//!
//! ```text
//! flush ─► level 0: all groups ─ sort ─► level 1: a table per bucket ─ sink ─► bottom ─► deleted when dropped
//! ```
//! Logs grow only at their ends, so a sorted table usually overlaps no other and sinks without being rewritten. A table
//! that cannot simply be deleted is *trimmed*: a range tombstone is placed above it, and sinks into it.
//!
//! Holds: the work follows from the files and the [live ranges](super::live) alone, and a step that fails blocks no step
//! for other tables. The rules are in [`plan`] and [`blob_rewrite`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use rocksdb::{Error, ErrorKind, SstFileWriter};

use super::database::{Database, LOG};
use super::layout::{self, BOTTOM, Key, Layout, Table, bytes_of};
use super::live::Live;
use super::plan::{self, LEVEL_0_TABLES_MAX, Step, TABLE_BYTES_MAX, TINY_BYTES};
use super::salvage::{Outcome, Salvage};
use super::{blob_rewrite, options};
use crate::store::keys::parse_log_key;
use crate::store::{Reclaimed, Room};

/// One phase of a cycle reads about this many bytes of tables at most, so that the other phases get their turn.
const PHASE_BYTES: u64 = 1 << 30;
/// It also begins no step after this time, because the fixed cost of a step grows with the number of files.
const PHASE_TIME: Duration = Duration::from_secs(10);
/// One cycle rewrites at most this many bytes of blob files.
const BLOB_BYTES_MAX: u64 = 8 << 30;
/// A table is trimmed for the sake of blob files if that drops this many times the bytes that it writes.
const BLOB_GAIN_MIN: u64 = 4;
/// The tables of a failed step are left alone for this time.
const RETRY_AFTER: Duration = Duration::from_secs(10);
/// The name of a tombstone's table until RocksDB has taken it over.
const TOMBSTONE_FILE: &str = "tombstone.tmp";

/// What one cycle leaves to the next. Tables are identified by their numbers. Losing it only repeats work.
#[derive(Debug, Default)]
pub(super) struct Progress {
    /// Tables with lower numbers existed before the first cycle.
    first_own: Option<u64>,
    /// Whether level 0 was sorted since the database was opened. Until then its contents are unknown.
    has_sorted: bool,
    is_sorting_needed: bool,
    /// Sorted tables are still waiting for their turn to sink. Sorting more would rewrite them.
    is_sinking: bool,
    /// The tables of level 0 that are being sorted, and the size of the output tables.
    sorting: BTreeSet<u64>,
    sorted_table_bytes: u64,
    /// Tables for which a tombstone is on its way.
    trimming: BTreeSet<u64>,
    /// How far the dropped entries of a table were measured, and their bytes.
    measured: BTreeMap<u64, (Key, u64)>,
    failed: BTreeMap<u64, Instant>,
    /// Tables that refer to a damaged blob. The repaired entry replaces the table when it sinks.
    with_damaged_blob: BTreeSet<u64>,
    blob_goal: Option<u64>,
    salvages: BTreeMap<u64, Salvage>,
    /// A damaged table that is no longer needed. Valid only until the next cycle, which may delete the table.
    pub(super) salvaged: Option<Table>,
}

struct Cycle<'a> {
    database: &'a Database,
    room: Room<'a>,
    progress: &'a mut Progress,
    live: Live,
    /// The tables that the current phase has used. If there are any, its layout is out of date.
    used: BTreeSet<u64>,
    read_bytes: u64,
    phase_began: Instant,
    /// Compactions read blob files now, so damage that they find may be in those.
    reads_blobs: bool,
    result: Reclaimed,
}

/// Runs each phase once.
pub(super) fn run_cycle(database: &Database, room: Room<'_>) -> Reclaimed {
    let mut progress = database.progress.lock();
    progress.salvaged = None;
    let mut cycle = Cycle {
        database,
        room,
        progress: &mut progress,
        live: database.live.lock().clone(),
        used: BTreeSet::new(),
        read_bytes: 0,
        phase_began: Instant::now(),
        reads_blobs: false,
        result: Reclaimed::default(),
    };
    let phases = [
        Cycle::forget_deleted,
        Cycle::delete,
        Cycle::sort,
        Cycle::sink,
        Cycle::delete,
        Cycle::trim,
        Cycle::sink,
        Cycle::merge,
        Cycle::rewrite_blobs,
        Cycle::salvage,
    ];
    let mut current = None;
    for phase in phases {
        let Some(layout) = current.take().or_else(|| read_layout(database)) else { break };
        cycle.phase_began = Instant::now();
        phase(&mut cycle, &layout);
        cycle.result.has_progressed |= cycle.is_over() && !cycle.used.is_empty();
        cycle.read_bytes = 0;
        current = std::mem::take(&mut cycle.used).is_empty().then_some(layout);
    }
    cycle.result
}

pub(super) fn read_layout(database: &Database) -> Option<Layout> {
    let text = database.db.property_value_cf(&database.family(LOG), layout::PROPERTY).ok().flatten();
    let layout = text.and_then(|text| Layout::parse(&text));
    if layout.is_none() {
        database.background.record_damage("the list of its tables cannot be parsed");
    }
    layout
}

/// The phases.
impl Cycle<'_> {
    fn forget_deleted(&mut self, layout: &Layout) {
        let numbers: BTreeSet<u64> = layout.tables().map(|table| table.number).collect();
        let progress = &mut *self.progress;
        progress.first_own.get_or_insert(numbers.last().map_or(0, |last| last + 1));
        for tables in [&mut progress.sorting, &mut progress.trimming, &mut progress.with_damaged_blob] {
            tables.retain(|number| numbers.contains(number));
        }
        progress.measured.retain(|number, _| numbers.contains(number));
        progress.salvages.retain(|number, _| numbers.contains(number));
        progress.failed.retain(|_, at| at.elapsed() < RETRY_AFTER);
        self.database.background.damaged_tables().retain(|number, _| numbers.contains(number));
    }

    fn delete(&mut self, layout: &Layout) {
        for run in plan::deletions(layout, &self.live) {
            let last = run[run.len() - 1].last;
            if !self.is_over() && (self.room.claim)(0) {
                let Database { db, .. } = self.database;
                let log = self.database.family(LOG);
                let delete = || db.delete_file_in_range_cf(&log, run[0].first.bytes(), last.end_bytes());
                self.finish(run, self.database.if_dropped(last, delete));
            }
        }
    }

    fn sort(&mut self, layout: &Layout) {
        let level_0 = &layout.levels[0];
        if self.progress.sorting.is_empty() && !level_0.is_empty() && self.is_sorting_due(layout) {
            self.progress.sorted_table_bytes = plan::sorted_table_bytes(layout, &self.live);
            self.progress.has_sorted = true;
            // The tables are listed again afterwards, so that they include everything that is no longer counted.
            self.database.live.lock().unsorted.clear();
            let listed = read_layout(self.database).unwrap_or_default();
            self.progress.sorting = listed.levels[0].iter().map(|table| table.number).collect();
        }
        self.progress.is_sorting_needed = false;
        let (newer, sorting) =
            level_0.split_at(level_0.partition_point(|it| !self.progress.sorting.contains(&it.number)));
        let oldest = sorting.iter().rev().take_while(|table| !self.progress.is_sinking && self.is_usable(table));
        let step = Step::rewrite(layout, &plan::fitting(oldest, self.step_bytes(PHASE_BYTES)), 1);
        self.compact(&Step { table_bytes_max: self.progress.sorted_table_bytes, ..step });
        if newer.len() >= LEVEL_0_TABLES_MAX {
            let run = plan::merged_run(newer.iter().take_while(|table| self.is_usable(table)));
            self.compact(&Step::rewrite(layout, &run, 0));
        }
    }

    fn is_sorting_due(&self, layout: &Layout) -> bool {
        let level_0 = &layout.levels[0];
        let (groups, dropped_bytes) = if self.progress.has_sorted {
            (self.live.unsorted.len(), self.live.unsorted_dropped_bytes())
        } else {
            let oldest_blob = level_0.iter().filter_map(|table| table.oldest_blob).min().unwrap_or(u64::MAX);
            (self.live.ranges.len(), bytes_of(level_0) + layout.blob_bytes_from(oldest_blob))
        };
        // RocksDB places a tombstone in level 0 if that level contains a key of its range.
        let awaits_tombstone =
            |table: &Table| self.progress.trimming.contains(&table.number) && !layout.is_shadowed(table);
        let awaits_repair = |table: &Table| {
            self.progress.with_damaged_blob.contains(&table.number)
                && self.live.unsorted.get(&table.last.group).is_some_and(|it| it.first <= table.last.index)
        };
        self.progress.is_sorting_needed
            || layout.tables().any(|table| awaits_tombstone(table) || awaits_repair(table))
            || plan::is_sorting_due(layout, groups as u64, dropped_bytes, self.room.is_full)
    }

    fn sink(&mut self, layout: &Layout) {
        let first_own = self.progress.first_own.unwrap_or(0);
        self.progress.is_sinking = false;
        for table in layout.levels[1..BOTTOM].iter().flatten() {
            self.progress.is_sinking |= table.level == 1 && self.is_over();
            self.compact(&plan::sink(layout, &self.live, table, first_own, self.step_bytes(2 * TABLE_BYTES_MAX)));
        }
    }

    fn trim(&mut self, layout: &Layout) {
        for (table, is_due) in plan::trims(layout, &self.live, self.room.is_full) {
            let Some(last) = self.live.last_dropped(&table) else { continue };
            let is_waiting = self.progress.trimming.contains(&table.number) || layout.is_shadowed(&table);
            if is_waiting || self.is_over() || !self.is_usable(&table) {
                continue;
            }
            if (is_due || self.drops_many_blobs(&table, last))
                && (self.room.claim)(0)
                && self.finish(&[table], self.place_tombstone(table.first, last))
            {
                self.progress.trimming.insert(table.number);
                self.read_bytes += table.bytes;
                self.result.has_progressed = true;
            }
        }
        // Earlier releases wrote tables that span groups. What is dropped in them shows once they are split.
        for table in layout.levels[BOTTOM].iter().filter(|table| table.spans_groups()) {
            self.compact(&Step::rewrite(layout, &[*table], BOTTOM));
        }
    }

    fn merge(&mut self, layout: &Layout) {
        for step in plan::merges(layout, &self.live) {
            if step.output_bytes <= self.room.spare_bytes {
                self.compact(&step);
            }
        }
    }

    fn rewrite_blobs(&mut self, layout: &Layout) {
        let goal = self.progress.blob_goal.take().max(blob_rewrite::goal(&layout.blobs, self.room.is_full));
        let files = blob_rewrite::next_files(&layout.blobs, goal.unwrap_or(0), self.step_bytes(BLOB_BYTES_MAX));
        let Some(newest) = files.last().map(|file| file.number) else { return };
        self.progress.blob_goal = goal;
        let mut tables: Vec<&Table> =
            layout.tables().filter(|it| it.oldest_blob.is_some_and(|n| n <= newest)).collect();
        tables.retain(|table| !self.progress.with_damaged_blob.contains(&table.number));
        if tables.iter().any(|table| table.level == 0) {
            self.progress.is_sorting_needed = true;
            self.result.has_progressed |= self.progress.sorting.is_empty();
            return;
        }
        // No file is deleted until the last of its tables is rewritten, so all live bytes must fit.
        if tables.is_empty() || !(self.room.claim)(files.iter().map(|file| file.live_bytes).sum()) {
            return;
        }
        tables.sort_by_key(|table| table.oldest_blob);
        self.reads_blobs = true;
        for table in tables {
            // RocksDB takes a share of the files, whose number changes with every step.
            let Some(Layout { blobs, .. }) = read_layout(self.database).filter(|_| !self.is_over()) else { break };
            let share = (blobs.partition_point(|file| file.number <= newest) as f64 + 0.5) / blobs.len() as f64;
            if self.database.set_rewritten_share(Some(share.min(1.0))) {
                self.compact(&Step::rewrite(layout, &[*table], table.level));
            }
            if self.progress.failed.contains_key(&table.number)
                && let Some(key) = self.first_unreadable(table)
            {
                self.progress.failed.remove(&table.number);
                self.progress.with_damaged_blob.insert(table.number);
                self.result.unreadable.push((key.group, key.index));
            }
        }
        self.database.set_rewritten_share(None);
        self.reads_blobs = false;
    }

    fn salvage(&mut self, layout: &Layout) {
        let background = &self.database.background;
        for table in layout.tables().filter(|table| background.damaged_tables().contains_key(&table.number)) {
            let salvage = self.progress.salvages.entry(table.number).or_insert_with(|| Salvage::new(table));
            let outcome = salvage.advance(self.database, table, self.room);
            background.set_salvage_stalled(table.number, !matches!(outcome, Ok(Outcome::Advanced)));
            match outcome {
                Ok(Outcome::Advanced) => self.result.has_progressed = true,
                Ok(Outcome::Complete) => self.progress.salvaged = Some(*table),
                Ok(Outcome::Unreadable(key)) => self.result.unreadable.push((key.group, key.index)),
                Ok(Outcome::LacksRoom) => {}
                Err(error) => tracing::warn!(%error, table.number, "cannot copy the entries of a damaged table"),
            }
        }
    }
}

/// The steps.
impl Cycle<'_> {
    /// What a step should write at most. It uses the reserve only if hardly anything else is free.
    fn step_bytes(&self, wanted: u64) -> u64 {
        wanted.min((self.room.spare_bytes / 2).max(self.room.bytes_max / 4))
    }

    fn is_over(&self) -> bool {
        self.read_bytes >= PHASE_BYTES
            || self.phase_began.elapsed() >= PHASE_TIME
            || self.database.background.is_stopping()
    }

    fn is_usable(&self, table: &Table) -> bool {
        !self.used.contains(&table.number)
            && !self.progress.failed.contains_key(&table.number)
            && !self.database.background.damaged_tables().contains_key(&table.number)
    }

    /// Runs a step, unless it has to wait for a later cycle.
    fn compact(&mut self, step: &Step) {
        let is_ready = !step.inputs.is_empty() && step.inputs.iter().all(|table| self.is_usable(table));
        if !is_ready || self.is_over() || !(self.room.claim)(step.output_bytes) {
            return;
        }
        let names: Vec<String> = step.inputs.iter().map(|table| format!("{:06}.sst", table.number)).collect();
        let Database { db, background, .. } = self.database;
        let log = self.database.family(LOG);
        let compacted = background.with_own_compaction(|| {
            db.compact_files_cf(&log, &options::compaction(step), &names, step.output_level as i32)
        });
        self.read_bytes += if step.is_move { 0 } else { bytes_of(&step.inputs) };
        self.result.has_progressed |= self.finish(&step.inputs, compacted.map(|_| true));
    }

    /// Records the outcome of a step on `tables`. Returns whether the step took effect.
    fn finish(&mut self, tables: &[Table], outcome: Result<bool, Error>) -> bool {
        self.used.extend(tables.iter().map(|table| table.number));
        let background = &self.database.background;
        outcome.unwrap_or_else(|error| {
            if !background.note_damaged_table(&error) && !background.is_stopping() {
                tracing::warn!(%error, "a compaction of the record store failed, and will be tried again");
                if error.kind() == ErrorKind::Corruption && !self.reads_blobs {
                    background.record_damage(error.as_ref());
                }
                self.progress.failed.extend(tables.iter().map(|table| (table.number, Instant::now())));
            }
            false
        })
    }

    /// Ingests a table that contains only a range tombstone. RocksDB puts it just above the keys that it covers.
    fn place_tombstone(&self, first: Key, last: Key) -> Result<bool, Error> {
        let Database { db, .. } = self.database;
        let path = db.path().join(TOMBSTONE_FILE);
        // After a crash, this name may still be a link to a table in use.
        let _ = std::fs::remove_file(&path);
        let table_options = options::tombstone();
        let mut writer = SstFileWriter::create(&table_options);
        writer.open(&path)?;
        writer.delete_range(first.bytes(), last.end_bytes())?;
        writer.finish()?;
        let log = self.database.family(LOG);
        self.database.if_dropped(last, || db.ingest_external_file_cf_opts(&log, &options::ingestion(), vec![&path]))
    }

    /// Whether the dropped entries of a table, up to `last`, take much more space than the rest of the table. Only the
    /// values show their size. Each is read at most once, and only until the answer is known.
    fn drops_many_blobs(&mut self, table: &Table, last: Key) -> bool {
        if table.oldest_blob.is_none() {
            return false;
        }
        let enough = BLOB_GAIN_MIN * (table.bytes - self.live.dropped_bytes(table) + TINY_BYTES);
        let (next, bytes) = self.progress.measured.entry(table.number).or_insert((table.first, 0));
        if *next <= last {
            let mut iterator = self.database.iterator(last.group, next.index, last.index + 1);
            while let Some(value) = iterator.value().filter(|_| *bytes < enough) {
                *bytes += value.len() as u64;
                iterator.next();
            }
            // An earlier release has hidden these entries with a tombstone, or they are damaged.
            if *bytes == 0 || iterator.status().is_err() {
                *bytes = enough;
            }
            next.index = last.index + 1;
        }
        *bytes >= enough
    }

    /// The first entry of a table whose blob is damaged.
    fn first_unreadable(&self, table: &Table) -> Option<Key> {
        let mut next = table.first;
        let mut iterator = self.database.iterator(next.group, next.index, table.last.index.saturating_add(1));
        while let Some((_, index)) = iterator.key().and_then(parse_log_key) {
            next.index = index + 1;
            iterator.next();
        }
        iterator.status().is_err_and(|error| error.kind() == ErrorKind::Corruption).then_some(next)
    }
}
