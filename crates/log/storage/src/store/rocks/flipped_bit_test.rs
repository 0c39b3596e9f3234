//! The metadata of the node, of groups and of kept segments has no checksum of its own. It relies on those of RocksDB.

use std::fs;
use std::os::unix::fs::FileExt;

use super::*;
use crate::group::meta::GroupMeta;
use crate::kept::contents::Contents;
use crate::recovery::node_meta::NodeMeta;

#[test]
fn every_flipped_bit_of_the_metadata_is_detected() {
    let group = GroupId(1);
    let meta = GroupMeta { moved_end: 7, checkpoint: Some((6, "state".into())), ..GroupMeta::default() }.encode();
    let node = NodeMeta { commit: 8, durable_lsn: 9, ..NodeMeta::default() }.encode();
    let mut contents = Contents::default();
    contents.add(group, 0, 5);
    let contents = contents.encode();
    let dir = tempfile::tempdir().unwrap();
    let store = RocksStore::open(dir.path()).unwrap();
    let changes = [
        Change::Meta { group, meta: meta.clone() },
        Change::Node { meta: node.clone() },
        Change::Segment { segment: 3, contents: Some(contents.clone()) },
    ];
    store.commit(&changes).unwrap();

    let mut files = fs::read_dir(dir.path()).unwrap().map(|file| file.unwrap().path());
    let table = files.find(|path| path.extension().is_some_and(|extension| extension == "sst")).unwrap();
    let intact = fs::read(&table).unwrap();
    let table = fs::File::options().write(true).open(table).unwrap();
    let overwrite = |at: usize, byte: u8| table.write_all_at(&[byte], at as u64).unwrap();
    // RocksDB caches only intact blocks, so each of these reads reaches the file.
    for value in [&meta, &node, &contents] {
        let start = intact.windows(value.len()).position(|bytes| bytes == value).unwrap();
        for (at, byte) in (start..).zip(value) {
            for bit in 0..8 {
                overwrite(at, byte ^ (1 << bit));
                let errors = [store.metas().err(), store.node().err(), store.segments().err()];
                let is_detected = errors.iter().all(|error| matches!(error, Some(StoreError::Damaged(_))));
                assert!(is_detected, "byte {at}, bit {bit}: {errors:?}");
            }
            overwrite(at, *byte);
        }
    }
    assert_eq!(store.metas(), Ok(vec![(group, meta)]));
}
