//! Handmade histories of a compacted partition, each with at most one anomaly.

use thalweg_checker::CompactionAnomalyKind::{self, *};
use thalweg_checker::{CompactedHistory, KeyedWrite, Scan, ScannedRecord, check_compaction};

const RETENTION: u64 = 100;

/// Key 0 is overwritten, key 1 is deleted, and the last record is a tombstone. One scan returns the writes with these
/// serial numbers, long after they were acknowledged.
fn scanned(serials: &[usize]) -> CompactedHistory {
    let write = |(serial, (key, is_tombstone))| KeyedWrite {
        key,
        is_tombstone,
        sent: serial * 10,
        acknowledged: Some(serial * 10 + 5),
        offset: Some(serial),
        may_repeat: false,
    };
    let writes = (0..).zip([(0, false), (1, false), (0, false), (1, true), (2, true)]).map(write).collect();
    let records = serials.iter().map(|&serial| ScannedRecord { offset: serial as u64, serial }).collect();
    let scan = Scan { began: 1_000, ended: 1_010, as_of: 1_010, tombstone_retention: RETENTION, records };
    CompactedHistory { writes, scans: vec![scan] }
}

fn found(history: &CompactedHistory) -> Option<(CompactionAnomalyKind, usize)> {
    check_compaction(history).err().map(|anomaly| (anomaly.kind, anomaly.serial))
}

#[test]
fn every_stage_of_compaction_is_accepted_and_its_remaining_work_is_counted() {
    for (serials, removable) in [(&[0, 1, 2, 3, 4][..], 3), (&[2, 3, 4], 1), (&[2, 4], 0)] {
        let history = scanned(serials);
        assert_eq!(found(&history), None);
        assert_eq!(history.removable(&history.scans[0]), removable);
    }
}

#[test]
fn a_missing_or_outdated_value_is_lost() {
    for serials in [&[][..], &[3, 4], &[0, 3, 4]] {
        assert_eq!(found(&scanned(serials)), Some((Lost, 2)));
    }
}

#[test]
fn the_last_record_must_stay_even_if_it_is_a_tombstone() {
    assert_eq!(found(&scanned(&[2, 3])), Some((Lost, 4)));
}

#[test]
fn only_a_reader_that_exceeds_the_retention_may_miss_a_tombstone() {
    let mut history = scanned(&[1, 2, 4]);
    assert_eq!(found(&history), Some((Resurrected, 3)));
    history.scans[0].began -= RETENTION;
    assert_eq!(found(&history), None);
}

#[test]
fn a_young_tombstone_must_stay_even_without_its_value() {
    let mut history = scanned(&[2, 4]);
    history.scans[0].tombstone_retention = 2_000;
    assert_eq!(found(&history), Some((TombstoneRemovedEarly, 3)));
}

#[test]
fn a_restore_may_lack_later_writes_but_not_the_base_of_those_that_it_has() {
    for (serials, expected) in [(&[0][..], None), (&[1, 2], None), (&[3, 4], Some((Lost, 2)))] {
        let mut history = scanned(serials);
        history.scans[0].as_of = 10;
        assert_eq!(found(&history), expected);
    }
}

#[test]
fn an_offset_keeps_its_record() {
    let mut history = scanned(&[2, 4]);
    history.scans[0].records[0].offset = 0;
    assert_eq!(found(&history), Some((Changed, 2)));
}

#[test]
fn only_a_late_retry_may_have_a_second_offset() {
    let mut history = scanned(&[2, 4, 4]);
    history.scans[0].records[2].offset = 5;
    assert_eq!(found(&history), Some((Moved, 4)));
    history.writes[4].may_repeat = true;
    assert_eq!(found(&history), None);
}

#[test]
fn offsets_must_rise() {
    assert_eq!(found(&scanned(&[3, 2, 4])), Some((Reordered, 2)));
    assert_eq!(found(&scanned(&[2, 2, 4])), Some((Reordered, 2)));
}

#[test]
fn a_record_that_was_never_sent_is_a_phantom() {
    assert_eq!(found(&scanned(&[2, 4, 5])), Some((Phantom, 5)));
}
