//! A reclaim pass must never make the store refuse writes.

use bytes::Bytes;
use thalweg_types::GroupId;

use super::database::LOG;
use super::*;
use crate::store::keys::log_key;

/// Entries whose bodies lie in blob files.
const LARGE: usize = 3_000;
/// Entries whose bodies lie in tables, four to a block.
const SMALL: usize = 850;

fn put(store: &RocksStore, group: u64, indexes: std::ops::Range<u64>, bytes: usize) {
    let entry = |index| LogEntry { index, term: 1, head: Bytes::new(), body: Bytes::from(vec![index as u8; bytes]) };
    store.put(GroupId(group), &indexes.map(entry).collect::<Vec<_>>()).unwrap();
}

fn with_database<T>(store: &RocksStore, call: impl FnOnce(&Database) -> T) -> T {
    store.with(|database| Ok(call(database))).unwrap()
}

/// Earlier releases left such tombstones.
fn trim(store: &RocksStore, group: u64, first: u64) {
    with_database(store, |database| {
        let key = |index| log_key(GroupId(group), index);
        database.db.delete_range_cf_opt(&database.family(LOG), key(0), key(first), &options::write()).unwrap();
    });
}

fn compact(database: &Database) {
    database.db.compact_range_cf(&database.family(LOG), None::<&[u8]>, None::<&[u8]>);
}

/// RocksDB 11.1 to 11.8 give a finished blob file the path of the table that was opened last. If that
/// table contains only range deletions that cover nothing, the file is missing and the store refuses writes.
#[test]
fn a_compaction_that_drops_trims_and_collects_blobs_leaves_the_store_writable() {
    // One of these fills the last block of a table just before the range deletion of the trim.
    for small in 1..=8 {
        let dir = tempfile::tempdir().unwrap();
        let store = RocksStore::open(dir.path()).unwrap();
        put(&store, 1, 0..20, SMALL);
        put(&store, 2, 0..20, SMALL);
        store.commit(&[]).unwrap();
        with_database(&store, compact);
        put(&store, 1, 20..40, LARGE);
        put(&store, 2, 20..20 + small, SMALL);
        put(&store, 3, 0..4, LARGE);
        store.commit(&[]).unwrap();
        trim(&store, 1, 5);
        trim(&store, 3, 4);
        store.commit(&[]).unwrap();
        // Several levels with several tables each, as in a store of many gigabytes.
        let levels = [("max_bytes_for_level_base", "1024"), ("target_file_size_base", "1")];
        with_database(&store, |database| database.db.set_options_cf(&database.family(LOG), &levels)).unwrap();
        with_database(&store, |database| database.set_rewritten_share(Some(1.0)));
        with_database(&store, compact);
        put(&store, 4, 0..1, SMALL);
        store.commit(&[]).unwrap();
        assert_eq!(store.read(GroupId(1), 5, 40, usize::MAX).unwrap().len(), 35);
        assert_eq!(store.read(GroupId(3), 0, 4, usize::MAX), Ok(Vec::new()));
    }
}
