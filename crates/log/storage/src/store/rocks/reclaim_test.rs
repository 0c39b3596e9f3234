//! Dropped entries give their space back, with little free space, few writes, old layouts and damaged files.

use std::collections::BTreeMap;
use std::fs;
use std::ops::Range;
use std::os::unix::fs::FileExt;

use proptest::prelude::*;

use super::database::LOG;
use super::layout::{BOTTOM, Layout};
use super::*;
use crate::group::meta::GroupMeta;
use crate::group::term_runs::TermRuns;
use crate::store::keys::log_key;

const MB: u64 = 1_000_000;
const SMALL: usize = 900;
const LARGE: usize = 20_000;

/// A store, and the entries that it must contain.
struct Fixture {
    store: RocksStore,
    logs: BTreeMap<u64, BTreeMap<u64, LogEntry>>,
    /// Differs for each append, so that an outdated value is noticed.
    appends: u8,
    dir: tempfile::TempDir,
}

impl Fixture {
    fn new() -> Fixture {
        let dir = tempfile::tempdir().unwrap();
        Fixture { store: RocksStore::open(dir.path()).unwrap(), logs: BTreeMap::new(), appends: 0, dir }
    }

    /// Commits `rounds` times `count` entries for each of the groups 0 to 2.
    fn filled(rounds: u64, count: u64, bytes: usize) -> Fixture {
        let mut fixture = Fixture::new();
        for _ in 0..rounds {
            (0..3).for_each(|group| fixture.append(group, count, bytes));
            fixture.commit(Vec::new());
        }
        fixture
    }

    /// Logs begin shortly before the end of a bucket.
    fn range(&self, group: u64) -> Range<u64> {
        let log = self.logs.get(&group);
        log.map_or(65_500..65_500, |log| *log.keys().next().unwrap()..log.keys().next_back().unwrap() + 1)
    }

    fn append(&mut self, group: u64, count: u64, bytes: usize) {
        let end = self.range(group).end;
        self.put(group, end..end + count, bytes);
    }

    fn put(&mut self, group: u64, indexes: Range<u64>, bytes: usize) {
        self.appends = self.appends.wrapping_add(1);
        let body = Bytes::from(vec![self.appends; bytes]);
        let entries: Vec<_> =
            indexes.map(|index| LogEntry { index, term: 1, head: Bytes::new(), body: body.clone() }).collect();
        self.store.put(GroupId(group), &entries).unwrap();
        self.logs.entry(group).or_default().extend(entries.into_iter().map(|entry| (entry.index, entry)));
    }

    /// Keeps the newest `count` entries from the next commit on.
    fn keep(&mut self, group: u64, count: u64) {
        let first = self.range(group).end - count;
        self.logs.entry(group).and_modify(|log| *log = log.split_off(&first));
    }

    fn destroy(&mut self, group: u64) {
        self.logs.remove(&group);
        self.commit(vec![Change::DropGroup { group: GroupId(group) }]);
    }

    fn commit(&self, mut changes: Vec<Change>) {
        for group in self.logs.keys().copied().map(GroupId) {
            let Range { start: first, end: moved_end } = self.range(group.0);
            let terms = TermRuns::from_runs(vec![(0, 1)]);
            let meta = GroupMeta { trimmed: Some((first - 1, 1)), moved_end, terms, ..GroupMeta::default() }.encode();
            changes.extend([Change::DropBelow { group, first }, Change::Meta { group, meta }]);
        }
        self.store.commit(&changes).unwrap();
    }

    fn reopen(&mut self) {
        self.store.close();
        self.store = RocksStore::open(self.dir.path()).unwrap();
    }

    /// Returns the entries that wait for a repair.
    fn reclaim_in(&self, room: Room<'_>) -> Vec<(GroupId, u64)> {
        let mut unreadable = Vec::new();
        for _ in 0..200 {
            let reclaimed = self.store.reclaim(room);
            unreadable.extend(reclaimed.unreadable);
            if !reclaimed.has_progressed {
                return unreadable;
            }
        }
        panic!("reclaiming does not end: {:#?}", self.layout());
    }

    fn reclaim(&self) -> Vec<(GroupId, u64)> {
        self.reclaim_in(Room::PLENTY)
    }

    fn reclaim_on_full_disk(&self, free_bytes: u64) {
        let capacity = self.store.bytes_on_disk() + free_bytes;
        let claim = |bytes| self.store.bytes_on_disk() + bytes <= capacity;
        self.reclaim_in(Room { spare_bytes: 0, bytes_max: free_bytes, is_full: true, claim: &claim });
    }

    /// Reclaims, and repairs entries as peers would. Returns their number.
    fn heal(&self) -> usize {
        let repair = |(group, index): (GroupId, u64)| {
            self.store.put(group, std::slice::from_ref(&self.logs[&group.0][&index])).unwrap();
            self.commit(Vec::new());
        };
        (0..100).take_while(|_| self.reclaim().pop().map(repair).is_some()).count()
    }

    fn layout(&self) -> Layout {
        self.store.with(|database| Ok(reclaim::read_layout(database))).unwrap().unwrap()
    }

    fn flip(&self, name: &str, offset: u64) -> PathBuf {
        let path = self.dir.path().join(name);
        let file = fs::File::options().read(true).write(true).open(&path).unwrap();
        let mut byte = [0];
        file.read_exact_at(&mut byte, offset).unwrap();
        file.write_all_at(&[byte[0] ^ 4], offset).unwrap();
        path
    }

    /// Checks the contents, and returns the size of the store in percent of them.
    fn check(&self) -> u64 {
        for (group, log) in &self.logs {
            let read = self.store.read(GroupId(*group), self.range(*group).start, u64::MAX, usize::MAX).unwrap();
            assert!(read.iter().eq(log.values()), "group {group}: {} of {} entries", read.len(), log.len());
        }
        assert_eq!(self.store.damage(), None);
        let live: usize = self.logs.values().flat_map(BTreeMap::values).map(LogEntry::byte_count).sum();
        100 * self.store.bytes_on_disk() / (live as u64).max(1)
    }

    #[track_caller]
    fn assert_compact(&self) {
        assert!(self.check() < 115, "{}%: {:#?}", self.check(), self.layout());
    }
}

#[test]
fn a_trim_frees_a_full_disk_in_small_steps_also_after_a_restart() {
    for (count, bytes) in [(300, SMALL), (15, LARGE)] {
        let mut fixture = Fixture::filled(12, count, bytes);
        fixture.keep(0, 2 * count);
        fixture.keep(1, 10 * count);
        fixture.commit(Vec::new());
        fixture.reclaim_on_full_disk(0);
        assert!(fixture.check() > 140);
        fixture.reopen();
        fixture.reclaim_on_full_disk(3 * MB / 2);
        fixture.assert_compact();
    }
}

#[test]
fn a_few_large_entries_among_many_small_ones_give_their_space_back() {
    for destroys in [true, false] {
        let mut fixture = Fixture::new();
        for group in 0..2 {
            fixture.append(group, 36, 300_000 * group as usize);
            fixture.append(group, 20, LARGE + 300_000 * group as usize);
            fixture.append(group, 2000, 400);
        }
        fixture.commit(Vec::new());
        fixture.reclaim();
        if destroys {
            fixture.destroy(1)
        } else {
            fixture.keep(1, 2000)
        }
        fixture.commit(Vec::new());
        fixture.reclaim();
        fixture.assert_compact();
    }
}

/// The write-ahead log and the flush write each byte once more.
#[test]
fn steady_expiry_compacts_each_byte_little_more_than_once() {
    // Compactions run on the calling thread, and flushes do not.
    let written = || {
        let counts = fs::read_to_string("/proc/thread-self/io").unwrap();
        counts.lines().find_map(|line| line.strip_prefix("wchar: ")).unwrap().parse::<u64>().unwrap()
    };
    for retained_rounds in [8, 40] {
        let mut fixture = Fixture::new();
        let before = written();
        for _ in 0..96 {
            for group in 0..3 {
                fixture.append(group, 200, SMALL);
                fixture.keep(group, 200 * retained_rounds);
            }
            fixture.commit(Vec::new());
            fixture.reclaim();
        }
        let percent = 100 * (written() - before) / (96 * 600 * SMALL as u64);
        let size_percent = fixture.check();
        println!(
            "retention of {retained_rounds} rounds: compactions wrote {percent}%, the store takes {size_percent}%"
        );
        assert!(percent < 150 && size_percent < 135);
    }
}

#[test]
fn tables_and_tombstones_of_earlier_releases_are_reclaimed_on_a_full_disk() {
    let mut fixture = Fixture::filled(12, 300, SMALL);
    (0..3).for_each(|group| fixture.keep(group, 2400));
    fixture.commit(Vec::new());
    fixture.store.close();
    let mut old = rocksdb::Options::default();
    old.set_compression_type(rocksdb::DBCompressionType::None);
    old.set_target_file_size_base(MB);
    let families = [LOG, "meta"].map(|name| (name, old.clone()));
    let db = rocksdb::DB::open_cf_with_opts(&old, fixture.dir.path(), families).unwrap();
    let log = db.cf_handle(LOG).unwrap();
    db.compact_range_cf(&log, None::<&[u8]>, None::<&[u8]>);
    for group in (0..3).map(GroupId) {
        db.delete_range_cf(&log, log_key(group, 0), log_key(group, fixture.range(group.0).start)).unwrap();
    }
    db.flush_cf(&log).unwrap();
    drop(log);
    drop(db);
    fixture.reopen();
    assert!(fixture.layout().levels[BOTTOM].iter().any(|table| table.spans_groups()));
    fixture.reclaim_on_full_disk(3 * MB / 2);
    fixture.assert_compact();
}

#[test]
fn a_damaged_table_is_replaced_once_peers_have_sent_the_entries_of_its_block() {
    // In level 0, the block at a third of the table spans all older entries of the next group.
    for (level, sixths) in [(BOTTOM, 0), (BOTTOM, 3), (0, 2), (0, 3)] {
        let mut fixture = Fixture::filled(1, 402, SMALL);
        fixture.reclaim();
        (0..3).for_each(|group| fixture.append(group, 42, SMALL));
        fixture.commit(Vec::new());
        let table = fixture.layout().levels[level].iter().copied().max_by_key(|table| table.bytes).unwrap();
        let path = fixture.flip(&format!("{:06}.sst", table.number), table.bytes * sixths / 6);
        fixture.reopen();
        for group in 0..3 {
            let _ = fixture.store.read(GroupId(group), fixture.range(group).start, u64::MAX, usize::MAX);
        }
        assert!(!fixture.reclaim().is_empty() && path.exists(), "the table stays while an entry is missing");
        let much_later = Instant::now() + std::time::Duration::from_secs(600);
        assert!(fixture.store.damage().is_none() && fixture.store.background.damage(much_later).is_some());
        assert!((1..=5).contains(&fixture.heal()));
        assert_eq!(fixture.store.background.damage(much_later), None, "level {level}, {sixths}/6");
        fixture.check();
        fixture.destroy(0);
        fixture.reclaim_on_full_disk(MB);
        fixture.reopen();
        fixture.assert_compact();
        assert!(!path.exists());
    }
}

#[test]
fn a_salvaged_table_that_expires_before_its_removal_is_not_removed_twice() {
    let mut fixture = Fixture::filled(1, 402, SMALL);
    fixture.reclaim();
    let table = fixture.layout().levels[BOTTOM][0];
    fixture.store.database.read().as_ref().unwrap().progress.lock().salvaged = Some(table);
    fixture.keep(0, 1);
    fixture.commit(Vec::new());
    fixture.reclaim();
    fixture.reopen();
    fixture.check();
}

#[test]
fn a_damaged_blob_is_reported_and_its_file_is_rewritten_after_the_repair() {
    let mut fixture = Fixture::filled(1, 100, LARGE);
    fixture.flip(&format!("{:06}.blob", fixture.layout().blobs[0].number), 50_000);
    (1..3).for_each(|group| fixture.destroy(group));
    assert_eq!(fixture.heal(), 1);
    fixture.assert_compact();
}

#[test]
fn table_indexes_stay_within_the_memory_of_the_store() {
    let mut fixture = Fixture::filled(2, 6000, SMALL);
    fixture.store.close();
    let options = RocksOptions { memory_bytes: 1 << 20, ..RocksOptions::default() };
    fixture.store = RocksStore::open_with(fixture.dir.path(), options).unwrap();
    fixture.check();
    let bytes = |name: &str| {
        fixture.store.with(|it| Ok(it.db.property_int_value_cf(&it.family(LOG), name).unwrap().unwrap())).unwrap()
    };
    assert!(bytes("rocksdb.estimate-table-readers-mem") <= 2 * 4096, "{}", bytes("rocksdb.estimate-table-readers-mem"));
    assert!(bytes("rocksdb.block-cache-usage") <= 128 * 1024);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 6, max_shrink_iters: 50, ..ProptestConfig::default() })]

    #[test]
    fn no_sequence_of_changes_loses_an_entry_or_keeps_a_file(
        steps in prop::collection::vec((0..12, 0..3_u64, 1..60_u64, prop::sample::select(&[SMALL, LARGE][..])), 50)
    ) {
        let mut fixture = Fixture::new();
        for (kind, group, count, bytes) in steps {
            let first = fixture.range(group).start;
            match kind {
                0 => fixture.destroy(group),
                1 => fixture.reopen(),
                2 => fixture.put(group, first..first + count, bytes),
                3 | 4 => fixture.keep(group, count),
                5 => drop(fixture.store.reclaim(Room { is_full: true, ..Room::PLENTY })),
                6 => drop(fixture.reclaim()),
                7 => fixture.reclaim_on_full_disk(count * 10_000),
                _ => fixture.append(group, count, bytes),
            }
            fixture.commit(Vec::new());
            fixture.check();
        }
        (0..3).for_each(|group| fixture.destroy(group));
        fixture.reclaim_on_full_disk(2 * MB);
        let layout = fixture.layout();
        prop_assert!(layout.blobs.is_empty() && layout.tables().all(|it| it.level == 0 && it.bytes < 2000), "{:#?}", layout);
    }
}
