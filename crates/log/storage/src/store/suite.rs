//! The tests of [`RecordStore`], which run on every implementation.

use bytes::Bytes;
use thalweg_types::GroupId;
use thalweg_wal::WalPosition;

use super::{AtEntry, Change, MemoryStore, RecordStore, Reference, RocksStore};
use crate::LogEntry;
use crate::group::meta::GroupMeta;

const A: GroupId = GroupId(7);
const B: GroupId = GroupId(8);

fn entries(range: std::ops::Range<u64>, bytes: usize) -> Vec<LogEntry> {
    let entry = |index: u64| LogEntry {
        index,
        term: 1 + index / 10,
        head: Bytes::from(index.to_string()),
        body: Bytes::from(vec![index as u8; bytes]),
    };
    range.map(entry).collect()
}

fn meta(group: GroupId, text: &'static str) -> Change {
    Change::Meta { group, meta: Bytes::from_static(text.as_bytes()) }
}

fn run(check: impl Fn(&dyn RecordStore)) {
    check(&MemoryStore::new());
    let dir = tempfile::tempdir().unwrap();
    check(&RocksStore::open(dir.path()).unwrap());
}

#[test]
fn entries_read_back_in_order_within_group_range_and_bytes() {
    run(|store| {
        for size in [0usize, 100, 5000] {
            store.put(A, &entries(1..30, size)).unwrap();
            store.put(B, &entries(1..5, size)).unwrap();
            store.commit(&[]).unwrap();
            assert_eq!(store.read(A, 3, 9, usize::MAX).unwrap(), entries(3..9, size));
            assert_eq!(store.read(A, 28, 99, usize::MAX).unwrap(), entries(28..30, size));
            assert_eq!(store.read(A, 30, 99, usize::MAX).unwrap(), []);
            assert_eq!(store.read(A, 5, 5, usize::MAX).unwrap(), []);
            assert_eq!(store.read(A, 4, 99, 1).unwrap(), entries(4..5, size), "at least one");
            assert_eq!(store.read(A, 10, 99, 3 * (size + 2)).unwrap(), entries(10..13, size));
            assert_eq!(store.read(B, 1, 99, usize::MAX).unwrap(), entries(1..5, size));
        }
    });
}

#[test]
fn entries_that_are_written_out_early_read_back_before_and_after_the_commit() {
    run(|store| {
        store.put(A, &entries(1..10, 2000)).unwrap();
        store.write_out().unwrap();
        store.put(A, &entries(10..20, 2000)).unwrap();
        assert_eq!(store.read(A, 1, 99, usize::MAX).unwrap(), entries(1..20, 2000));
        store.write_out().unwrap();
        store.commit(&[meta(A, "a")]).unwrap();
        assert_eq!(store.read(A, 1, 99, usize::MAX).unwrap(), entries(1..20, 2000));
        assert_eq!(store.metas().unwrap(), [(A, Bytes::from("a"))]);
    });
}

#[test]
fn a_read_stops_before_a_gap_and_finds_nothing_in_it() {
    run(|store| {
        store.put(A, &entries(1..3, 10)).unwrap();
        store.put(A, &entries(5..7, 10)).unwrap();
        assert_eq!(store.read(A, 1, 9, usize::MAX).unwrap(), entries(1..3, 10));
        assert_eq!(store.read(A, 3, 9, usize::MAX).unwrap(), []);
    });
}

fn references(range: std::ops::Range<u64>) -> Vec<Reference> {
    let position = |index| WalPosition { segment: 3, offset: index as u32 * 10, len: 10 };
    range.map(|index| Reference { index, position: position(index) }).collect()
}

#[test]
fn a_read_stops_before_a_reference_and_references_skip_entries() {
    run(|store| {
        store.put(A, &entries(1..3, 2000)).unwrap();
        store.refer(A, &references(3..9)).unwrap();
        store.put(A, &entries(5..6, 2000)).unwrap();
        store.commit(&[meta(A, "a")]).unwrap();
        assert_eq!(store.read(A, 1, 9, usize::MAX).unwrap(), entries(1..3, 2000));
        assert_eq!(store.read(A, 3, 9, usize::MAX).unwrap(), []);
        let find = |from, to, max, at_entry| store.references(A, from, to, max, at_entry).unwrap();
        assert_eq!(find(1, 99, 9, AtEntry::GoOn), [references(3..5), references(6..9)].concat());
        assert_eq!(find(4, 8, 2, AtEntry::GoOn), [references(4..5), references(6..7)].concat());
        assert_eq!((find(1, 99, 9, AtEntry::Stop), find(3, 99, 9, AtEntry::Stop)), (vec![], references(3..5)));
        store.commit(&[Change::DropBelow { group: A, first: 8 }]).unwrap();
        assert_eq!(find(1, 99, 9, AtEntry::GoOn), references(8..9));
    });
}

#[test]
fn the_contents_of_segments_are_kept_apart_from_those_of_groups() {
    run(|store| {
        let segment = |segment, contents: Option<&'static str>| Change::Segment {
            segment,
            contents: contents.map(|text| Bytes::from_static(text.as_bytes())),
        };
        // This number has the same bytes as the beginning of a segment's key.
        let group = GroupId(u64::from_be_bytes(*b"segment\x01"));
        store.commit(&[meta(group, "group"), segment(2, Some("two")), segment(u64::MAX, Some("last"))]).unwrap();
        store.commit(&[segment(2, Some("second")), segment(5, Some("five"))]).unwrap();
        store.commit(&[segment(5, None)]).unwrap();
        assert_eq!(store.segments().unwrap(), [(2, Bytes::from("second")), (u64::MAX, Bytes::from("last"))]);
        assert_eq!(store.metas().unwrap(), [(group, Bytes::from("group"))]);
    });
}

#[test]
fn dropping_below_an_index_hides_only_those_entries() {
    run(|store| {
        store.put(A, &entries(1..20, 2000)).unwrap();
        store.put(B, &entries(1..20, 2000)).unwrap();
        store.commit(&[meta(A, "a"), Change::DropBelow { group: A, first: 12 }]).unwrap();
        assert_eq!(store.read(A, 11, 99, usize::MAX).unwrap(), []);
        assert_eq!(store.read(A, 12, 99, usize::MAX).unwrap(), entries(12..20, 2000));
        assert_eq!(store.read(B, 1, 99, usize::MAX).unwrap(), entries(1..20, 2000));
    });
}

#[test]
fn a_dropped_group_leaves_nothing_and_can_begin_again() {
    run(|store| {
        store.put(A, &entries(1..20, 2000)).unwrap();
        store.put(B, &entries(1..3, 2000)).unwrap();
        store.commit(&[meta(A, "a"), meta(B, "b")]).unwrap();
        store.commit(&[Change::DropGroup { group: A }]).unwrap();
        assert_eq!(store.metas().unwrap(), [(B, Bytes::from_static(b"b"))]);
        assert_eq!(store.read(A, 1, 99, usize::MAX).unwrap(), []);
        store.put(A, &entries(1..4, 9)).unwrap();
        store.commit(&[meta(A, "again")]).unwrap();
        assert_eq!(store.read(A, 1, 99, usize::MAX).unwrap(), entries(1..4, 9));
        assert_eq!(store.metas().unwrap().len(), 2);
    });
}

#[test]
fn an_entry_put_again_replaces_the_first() {
    run(|store| {
        store.put(A, &entries(1..9, 3000)).unwrap();
        store.commit(&[]).unwrap();
        let mut other = entries(4..5, 3000);
        other[0].term = 99;
        store.put(A, &other).unwrap();
        store.commit(&[]).unwrap();
        assert_eq!(store.read(A, 4, 5, usize::MAX).unwrap(), other);
        assert_eq!(store.read(A, 5, 9, usize::MAX).unwrap(), entries(5..9, 3000));
    });
}

#[test]
fn memory_crash_leaves_exactly_the_last_commit() {
    let store = MemoryStore::new();
    store.put(A, &entries(1..3, 10)).unwrap();
    store.commit(&[meta(A, "old")]).unwrap();
    store.put(A, &entries(3..5, 10)).unwrap();
    store.crash();
    assert_eq!(store.read(A, 1, 9, usize::MAX).unwrap(), entries(1..3, 10));
    assert_eq!(store.metas().unwrap(), [(A, Bytes::from_static(b"old"))]);
}

#[test]
fn rocks_keeps_what_was_committed_across_a_reopen() {
    let dir = tempfile::tempdir().unwrap();
    let store = RocksStore::open(dir.path()).unwrap();
    store.put(A, &entries(1..30, 3000)).unwrap();
    let meta = GroupMeta { trimmed: Some((9, 1)), moved_end: 30, ..GroupMeta::default() }.encode();
    store.commit(&[Change::Meta { group: A, meta: meta.clone() }, Change::DropBelow { group: A, first: 10 }]).unwrap();
    drop(store);
    let store = RocksStore::open(dir.path()).unwrap();
    assert_eq!(store.read(A, 10, 99, usize::MAX).unwrap(), entries(10..30, 3000));
    assert_eq!(store.read(A, 9, 99, usize::MAX).unwrap(), []);
    assert_eq!(store.metas().unwrap(), [(A, meta)]);
}
