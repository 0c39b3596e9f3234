//! Segments that have left the log, but from which its owner still reads.

use std::collections::BTreeSet;
use std::path::Path;

use thalweg_wal::{Disk, Integrity, Options, ReadError, SimDisk};

use crate::support::{DIR, fill, open, open_with, options, record, records};

fn names(disk: &SimDisk, prefix: &str) -> usize {
    disk.list(Path::new(DIR)).unwrap().iter().filter(|name| name.starts_with(prefix)).count()
}

#[test]
fn records_of_kept_segments_stay_readable_and_are_not_replayed() {
    let disk = SimDisk::new(1);
    let mut log = open(&disk);
    let positions = fill(&mut log.wal, 0..100);
    let (reader, kept) = (log.wal.reader(), BTreeSet::from([1, 3]));
    log.wal.set_kept(kept.clone());
    log.wal.release_below(4).unwrap();
    assert_eq!(log.wal.kept_segments().unwrap(), [1, 3]);
    let check = |reader: &thalweg_wal::WalReader| {
        for (number, position) in positions.iter().enumerate() {
            match reader.read(*position) {
                Ok(found) => assert!(position.segment != 2 && found == record(number as u64)),
                Err(ReadError::Released { segment }) => assert_eq!(segment, 2),
                Err(other) => panic!("{other}"),
            }
        }
    };
    check(&reader);
    drop(log);
    let log = open_with(&disk, Options { kept, ..options() });
    check(&log.wal.reader());
    let first = positions.iter().position(|position| position.segment == 4).unwrap() as u64;
    assert_eq!((log.records(), log.recovery.integrity), (records(first..100), Integrity::Clean));
}

#[test]
fn a_crash_at_any_step_of_a_release_leaves_kept_segments_readable() {
    for after in 0..12 {
        for seed in 0..10 {
            let disk = SimDisk::new(seed);
            let mut log = open(&disk);
            let positions = fill(&mut log.wal, 0..100);
            let kept = BTreeSet::from([1, 2]);
            log.wal.set_kept(kept.clone());
            disk.power_off_after(after);
            let _ = log.wal.release_below(3);
            drop(log);
            disk.crash();
            let log = open_with(&disk, Options { kept, ..options() });
            assert_eq!(log.recovery.integrity, Integrity::Clean, "step {after}, seed {seed}");
            let reader = log.wal.reader();
            for (number, position) in positions.iter().enumerate() {
                assert_eq!(reader.read(*position).unwrap(), record(number as u64), "step {after}, seed {seed}");
            }
        }
    }
}

#[test]
fn a_segment_that_is_given_up_is_reused() {
    let disk = SimDisk::new(1);
    let mut log = open(&disk);
    let positions = fill(&mut log.wal, 0..100);
    log.wal.set_kept(BTreeSet::from([1]));
    log.wal.release_below(2).unwrap();
    let spares = names(&disk, "spare-");
    log.wal.give_up_kept(1, true).unwrap();
    assert_eq!((names(&disk, "kept-"), names(&disk, "spare-")), (0, spares + 1));
    assert!(matches!(log.wal.reader().read(positions[0]), Err(ReadError::Released { segment: 1 })));
    log.wal.set_kept(BTreeSet::from([2]));
    log.wal.release_below(3).unwrap();
    log.wal.give_up_kept(2, false).unwrap();
    assert_eq!((names(&disk, "kept-"), names(&disk, "spare-")), (0, spares + 1), "removed");
}

#[test]
fn what_damage_cuts_off_is_kept_if_the_owner_reads_from_it() {
    let disk = SimDisk::new(1);
    let mut log = open(&disk);
    let positions = fill(&mut log.wal, 0..100);
    drop(log);
    disk.lose(&crate::support::segment_path(1));
    let last = positions.last().unwrap();
    let log = open_with(&disk, Options { kept: BTreeSet::from([last.segment]), ..options() });
    assert!(log.is_damaged());
    assert_eq!(log.wal.reader().read(*last).unwrap(), record(99));
    assert!(names(&disk, "lost-") > 0);
}
