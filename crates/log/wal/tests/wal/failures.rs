//! Failed syncs, full disks and failed reads: every error is definite, and no block is half visible.

use std::sync::Arc;

use thalweg_wal::{AppendError, Integrity, OpenError, Options, RealDisk, SimDisk, SyncError, Wal};

use crate::support::{fill, open, options, record, records, segment_path};

#[test]
fn after_a_failed_sync_everything_is_refused_for_ever() {
    let disk = SimDisk::new(1);
    let mut log = open(&disk);
    fill(&mut log.wal, 0..5);
    log.wal.append(&[record(5)]).unwrap();
    disk.fail_next_sync();
    assert!(matches!(log.wal.sync(), Err(SyncError::Failed { .. })));
    // The disk works again. The log still refuses, because the content of the disk is unknown.
    assert!(log.wal.sync().is_err());
    assert!(matches!(log.wal.append(&[record(6)]), Err(AppendError::Failed { .. })));
    assert!(log.wal.write_fence().is_err());
    assert!(log.wal.release_below(9).is_err());
    assert!(log.wal.close().is_err());
}

#[test]
fn what_is_replayed_after_a_failed_sync_survives_the_next_crash() {
    for seed in 0..50 {
        let disk = SimDisk::new(seed);
        let mut log = open(&disk);
        fill(&mut log.wal, 0..5);
        log.wal.append(&records(5..8)).unwrap();
        disk.fail_next_sync();
        log.wal.sync().unwrap_err();
        // The process restarts on the same machine. The pages are in the page cache and marked clean, so
        // a sync alone would not write them.
        drop(log);
        let replayed = open(&disk).records();
        assert_eq!(replayed, records(0..8));
        disk.crash();
        let log = open(&disk);
        assert_eq!(log.records(), replayed, "seed {seed}: {:?}", log.recovery);
        assert_eq!(log.recovery.integrity, Integrity::Clean);
    }
}

#[test]
fn a_full_disk_refuses_definitely_and_the_log_goes_on_when_there_is_space() {
    let disk = SimDisk::new(1);
    let mut log = open(&disk);
    disk.set_capacity(Some(2 * crate::support::SEGMENT_BYTES + 8192 + 100));
    let mut accepted = Vec::new();
    let refused = (0..).map(record).find_map(|record| match log.wal.append(std::slice::from_ref(&record)) {
        Ok(_) => {
            accepted.push(record);
            None
        }
        Err(error) => Some((record, error)),
    });
    let (refused, error) = refused.unwrap();
    assert!(matches!(error, AppendError::DiskFull { .. }), "{error:?}");
    log.wal.sync().unwrap();
    disk.set_capacity(None);
    log.wal.append(std::slice::from_ref(&refused)).unwrap();
    accepted.push(refused);
    log.wal.close().unwrap();
    disk.crash();
    assert_eq!(open(&disk).records(), accepted);
}

#[test]
fn a_block_that_ran_out_of_space_half_way_is_never_seen() {
    for seed in 0..200 {
        let disk = SimDisk::new(seed);
        let mut log = open(&disk);
        fill(&mut log.wal, 0..5);
        log.wal.append(&[record(5)]).unwrap();
        disk.fill_up_during_next_write();
        let refused = log.wal.append(&records(100..103));
        assert!(matches!(refused, Err(AppendError::DiskFull { .. })), "{refused:?}");
        let mut expected = records(0..6);
        if seed % 2 == 0 {
            log.wal.append(&[record(6)]).unwrap();
            log.wal.sync().unwrap();
            expected.push(record(6));
        }
        drop(log);
        disk.crash();
        let log = open(&disk);
        assert_eq!(log.records(), expected, "seed {seed}");
        assert!(!log.is_damaged());
    }
}

fn assert_does_not_open(disk: &SimDisk) {
    let refused = Wal::open(Arc::new(disk.clone()), options(), &mut |_, _| {});
    assert!(matches!(refused.err(), Some(OpenError::Io { .. })));
}

#[test]
fn an_unreadable_segment_stops_the_start_without_changing_anything() {
    let disk = SimDisk::new(1);
    let mut log = open(&disk);
    fill(&mut log.wal, 0..40);
    log.wal.close().unwrap();
    disk.set_unreadable(&segment_path(2), true);
    assert_does_not_open(&disk);
    disk.set_unreadable(&segment_path(2), false);
    let log = open(&disk);
    assert_eq!(log.recovery.integrity, Integrity::Clean);
    assert_eq!(log.records(), records(0..40));
}

#[test]
fn after_a_failed_write_everything_is_refused_and_only_what_failed_is_in_doubt() {
    for seed in 0..50 {
        let disk = SimDisk::new(seed);
        let mut log = open(&disk);
        fill(&mut log.wal, 0..5);
        disk.fail_next_write();
        assert!(matches!(log.wal.append(&[record(5)]), Err(AppendError::Failed { .. })));
        // The disk works again, but it is unknown where the log ends on it.
        assert!(matches!(log.wal.append(&[record(5)]), Err(AppendError::Failed { .. })));
        drop(log);
        disk.crash();
        let log = open(&disk);
        let found = log.records();
        assert!(found == records(0..5) || found == records(0..6), "seed {seed}: {} records", found.len());
        assert!(!log.is_damaged());
    }
}

#[test]
fn a_disk_that_became_read_only_takes_nothing_and_keeps_everything() {
    let disk = SimDisk::new(1);
    let mut log = open(&disk);
    fill(&mut log.wal, 0..5);
    disk.set_read_only(true);
    assert!(matches!(log.wal.append(&[record(5)]), Err(AppendError::Failed { .. })));
    drop(log);
    assert_does_not_open(&disk);
    disk.set_read_only(false);
    let log = open(&disk);
    assert_eq!(log.records(), records(0..5));
    assert!(!log.is_damaged());
}

/// Appends records until one is refused for lack of file descriptors. Returns the number of accepted ones.
fn append_without_descriptors(wal: &mut Wal, from: u64) -> u64 {
    for number in from.. {
        match wal.append(&[record(number)]) {
            Ok(_) => wal.sync().unwrap(),
            Err(AppendError::Exhausted { .. }) => return number - from,
            Err(error) => panic!("{error:?}"),
        }
    }
    unreachable!("a segment is full some time")
}

#[test]
fn a_log_without_descriptors_waits_and_goes_on_with_the_same_records() {
    // A segment switch opens two things: the new or recycled file, and the directory to sync its names.
    for (seed, opens) in (0..40).flat_map(|seed| (0..3).map(move |opens| (seed, opens))) {
        let disk = SimDisk::new(seed);
        let mut log = open(&disk);
        fill(&mut log.wal, 0..60);
        if seed % 2 == 0 {
            log.wal.release_below(log.wal.current_segment()).unwrap();
        }
        let kept = log.wal.oldest_segment();
        disk.set_opens_left(Some(opens));
        let next = 60 + append_without_descriptors(&mut log.wal, 60);
        // A later record must not be accepted before the refused one, even if it would fit.
        assert!(matches!(log.wal.append(&[record(next)]), Err(AppendError::Exhausted { .. })));
        log.wal.write_fence().unwrap();
        if seed % 3 == 0 {
            drop(log);
            disk.crash();
            log = open(&disk);
            assert!(!log.is_damaged(), "seed {seed}, {opens} opened: {:?}", log.recovery);
        }
        disk.set_opens_left(None);
        fill(&mut log.wal, next..next + 60);
        log.wal.close().unwrap();
        disk.crash();
        let log = open(&disk);
        assert_eq!(log.recovery.integrity, Integrity::Clean);
        let records_kept = log.records();
        let first = records_kept[0].index;
        assert!(kept > 1 || first == 0);
        assert_eq!(records_kept, records(first..next + 60), "seed {seed}, {opens} opened");
    }
}

#[test]
fn a_block_that_lacked_memory_is_written_again() {
    for seed in 0..100 {
        let disk = SimDisk::new(seed);
        let mut log = open(&disk);
        fill(&mut log.wal, 0..5);
        disk.lack_memory_during_next_write();
        assert!(matches!(log.wal.append(&records(5..8)), Err(AppendError::Exhausted { .. })));
        fill(&mut log.wal, 5..30);
        disk.lack_memory_during_next_write();
        assert!(log.wal.write_fence().is_err());
        log.wal.write_fence().unwrap();
        drop(log);
        disk.crash();
        let log = open(&disk);
        assert_eq!(log.records(), records(0..30), "seed {seed}");
        assert!(!log.is_damaged());
    }
}

#[test]
fn segments_are_released_without_a_descriptor_to_spare() {
    let disk = SimDisk::new(1);
    let mut log = open(&disk);
    fill(&mut log.wal, 0..200);
    disk.set_opens_left(Some(0));
    log.wal.release_below(log.wal.current_segment()).unwrap();
    assert!(log.wal.room() > 2 * crate::support::SEGMENT_BYTES, "the released files can be reused");
}

#[test]
fn a_log_whose_directory_was_deleted_confirms_neither_a_sync_nor_an_append() {
    let deleted = || {
        let dir = tempfile::tempdir().unwrap();
        let options = Options { dir: dir.path().to_owned(), ..options() };
        let (mut wal, _) = Wal::open(Arc::new(RealDisk), options, &mut |_, _| {}).unwrap();
        wal.append(&[record(0)]).unwrap();
        dir.close().unwrap();
        wal
    };
    assert!(deleted().sync().unwrap_err().to_string().contains("was deleted"));
    assert!(matches!(deleted().append(&[record(1)]), Err(AppendError::Failed { .. })));
}
