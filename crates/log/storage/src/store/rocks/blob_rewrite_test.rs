//! A reclaim pass must never make the store refuse writes.

use bytes::Bytes;
use thalweg_types::GroupId;

use super::database::LOG;
use super::*;

/// Entries whose bodies lie in blob files.
const LARGE: usize = 3_000;
/// Entries whose bodies lie in tables, four to a block.
const SMALL: usize = 850;

fn put(store: &RocksStore, group: u64, indexes: std::ops::Range<u64>, bytes: usize) {
    let entry = |index| LogEntry { index, term: 1, head: Bytes::new(), body: Bytes::from(vec![index as u8; bytes]) };
    store.put(GroupId(group), &indexes.map(entry).collect::<Vec<_>>()).unwrap();
}

fn set_options(store: &RocksStore, options: &[(&str, &str)]) {
    store
        .with(|database| {
            database.db.set_options_cf(&database.family(LOG), options).unwrap();
            Ok(())
        })
        .unwrap();
}

fn trim(group: u64, first: u64) -> Change {
    Change::DropBelow { group: GroupId(group), first }
}

/// RocksDB 11.1 to 11.8 give a finished blob file the path of the table that was opened last. If that
/// table contains only range deletions that cover nothing, the file is missing and the store refuses writes.
#[test]
fn a_compaction_that_drops_trims_and_collects_blobs_leaves_the_store_writable() {
    // One of these fills the last block of a table just before the range deletion of the trim.
    for small in 1..=8 {
        let dir = tempfile::tempdir().unwrap();
        let store = RocksStore::open(dir.path()).unwrap();
        set_options(&store, &[("disable_auto_compactions", "true")]);
        put(&store, 1, 0..20, SMALL);
        put(&store, 2, 0..20, SMALL);
        store.commit(&[]).unwrap();
        store.reclaim();
        put(&store, 1, 20..40, LARGE);
        put(&store, 2, 20..20 + small, SMALL);
        put(&store, 3, 0..4, LARGE);
        store.commit(&[]).unwrap();
        store.commit(&[trim(1, 5), trim(3, 4)]).unwrap();
        // Several levels with several tables each, as in a store of many gigabytes.
        let levels = [("max_bytes_for_level_base", "1024"), ("target_file_size_base", "1")];
        set_options(&store, &levels);
        let with_database = |call: fn(&Database)| {
            let called = store.with(|database| {
                call(database);
                Ok(())
            });
            called.unwrap();
        };
        with_database(|database| database.set_rewritten_share(Some(1.0)));
        with_database(Database::compact);
        put(&store, 4, 0..1, SMALL);
        store.commit(&[]).unwrap();
        assert_eq!(store.read(GroupId(1), 5, 40, usize::MAX).unwrap().len(), 35);
        assert_eq!(store.read(GroupId(3), 0, 4, usize::MAX), Ok(Vec::new()));
    }
}
