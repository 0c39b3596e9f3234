//! Does every complete read of a compacted partition return the last value of each key?
//!
//! A partition has one writer, which repeats each batch until it is acknowledged. The order of the writes is therefore
//! known even if compaction removes a record before any reader has received it.

use std::collections::BTreeMap;

/// The writes and reads of one partition. All times are on one clock.
#[derive(Clone, Debug, Default)]
pub struct CompactedHistory {
    /// The writes in their order. A write's index is its serial number.
    pub writes: Vec<KeyedWrite>,
    /// The complete reads, including those of restored copies.
    pub scans: Vec<Scan>,
}

/// A value or a tombstone that was sent.
#[derive(Clone, Copy, Debug, Default)]
pub struct KeyedWrite {
    /// The key.
    pub key: u32,
    /// Whether it deletes the key.
    pub is_tombstone: bool,
    /// When it was first sent.
    pub sent: u64,
    /// When it was acknowledged.
    pub acknowledged: Option<u64>,
    /// The offset in the acknowledgement, if there was one.
    pub offset: Option<u64>,
    /// Whether it was retried for longer than the cluster recognises retries, so that it may be stored twice.
    pub may_repeat: bool,
}

/// A read from the start of the partition, which was still at the end after its last fetch.
#[derive(Clone, Debug, Default)]
pub struct Scan {
    /// When the first fetch was sent.
    pub began: u64,
    /// When the last fetch returned.
    pub ended: u64,
    /// The scan must reflect all writes that were acknowledged before this time.
    pub as_of: u64,
    /// For how long tombstones had to stay: `delete.retention.ms`, less the errors of the nodes' clocks.
    pub tombstone_retention: u64,
    /// The records in the order of their receipt.
    pub records: Vec<ScannedRecord>,
}

/// A record of a scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScannedRecord {
    /// Its offset.
    pub offset: u64,
    /// The serial number of its write.
    pub serial: usize,
}

/// A broken guarantee of a compacted topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CompactionAnomalyKind {
    /// A record was read that was never sent.
    Phantom,
    /// An offset has two records.
    Changed,
    /// A record has two offsets.
    Moved,
    /// Offsets do not rise, or not in the order of the writes.
    Reordered,
    /// The last value of a key, or the last record of the partition, is missing.
    Lost,
    /// A timely reader received a value, but not the tombstone that deletes it.
    Resurrected,
    /// A tombstone was removed before its retention had passed.
    TombstoneRemovedEarly,
}

/// A finding of [`check_compaction`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompactionAnomaly {
    /// What is wrong.
    pub kind: CompactionAnomalyKind,
    /// The index of the scan that shows it, or `None` if the acknowledgements do.
    pub scan: Option<usize>,
    /// The serial number of the affected write.
    pub serial: usize,
}

impl CompactedHistory {
    /// How many records of a scan compaction has yet to remove: overwritten ones, and tombstones before the last record.
    pub fn removable(&self, scan: &Scan) -> usize {
        let last = scan.records.last().map(|record| record.serial);
        let stays = |serial: &usize| !self.writes[*serial].is_tombstone || Some(*serial) == last;
        scan.records.len() - self.newest_in(scan).into_values().filter(stays).count()
    }

    /// The serial number of the last record of each key.
    fn newest_in(&self, scan: &Scan) -> BTreeMap<u32, usize> {
        scan.records.iter().filter_map(|record| Some((self.writes.get(record.serial)?.key, record.serial))).collect()
    }
}

/// Returns the first anomaly in the history of a partition.
pub fn check_compaction(history: &CompactedHistory) -> Result<(), CompactionAnomaly> {
    let mut offsets = Offsets::default();
    for (serial, write) in history.writes.iter().enumerate() {
        let Some(offset) = write.offset else { continue };
        let noted = offsets.note(&history.writes, ScannedRecord { offset, serial });
        noted.map_err(|kind| CompactionAnomaly { kind, scan: None, serial })?;
    }
    for (index, scan) in history.scans.iter().enumerate() {
        let anomaly = |kind, serial| CompactionAnomaly { kind, scan: Some(index), serial };
        for record in &scan.records {
            offsets.note(&history.writes, *record).map_err(|kind| anomaly(kind, record.serial))?;
        }
        let rises = |pair: &[ScannedRecord]| {
            pair[0].offset < pair[1].offset
                && (pair[0].serial < pair[1].serial || history.writes[pair[1].serial].may_repeat)
        };
        if let Some(pair) = scan.records.windows(2).find(|pair| !rises(pair)) {
            return Err(anomaly(CompactionAnomalyKind::Reordered, pair[1].serial));
        }
        if let Some((kind, serial)) = first_missing(history, scan) {
            return Err(anomaly(kind, serial));
        }
    }
    Ok(())
}

/// Compares a scan with the newest write of each key, among the writes that the scan must reflect.
fn first_missing(history: &CompactedHistory, scan: &Scan) -> Option<(CompactionAnomalyKind, usize)> {
    let writes = &history.writes;
    let acknowledged = writes.iter().rposition(|write| write.acknowledged.is_some_and(|at| at < scan.as_of));
    let last = scan.records.iter().map(|record| record.serial).max().max(acknowledged)?;
    let expected: BTreeMap<u32, usize> = (0..=last).map(|serial| (writes[serial].key, serial)).collect();
    let received = history.newest_in(scan);
    let is_within_retention = |since: u64| scan.ended < since + scan.tombstone_retention;
    expected.into_iter().find_map(|(key, serial)| {
        let kind = match received.get(&key) {
            Some(newest) if *newest == serial => return None,
            _ if !writes[serial].is_tombstone || serial == last => CompactionAnomalyKind::Lost,
            Some(older) if !writes[*older].is_tombstone && is_within_retention(scan.began) => {
                CompactionAnomalyKind::Resurrected
            }
            _ if is_within_retention(writes[serial].sent) => CompactionAnomalyKind::TombstoneRemovedEarly,
            _ => return None,
        };
        Some((kind, serial))
    })
}

/// The offsets that acknowledgements and scans have shown.
#[derive(Default)]
struct Offsets {
    serial_at: BTreeMap<u64, usize>,
    offset_of: BTreeMap<usize, u64>,
}

impl Offsets {
    fn note(&mut self, writes: &[KeyedWrite], record: ScannedRecord) -> Result<(), CompactionAnomalyKind> {
        let write = writes.get(record.serial).ok_or(CompactionAnomalyKind::Phantom)?;
        if *self.serial_at.entry(record.offset).or_insert(record.serial) != record.serial {
            return Err(CompactionAnomalyKind::Changed);
        }
        if *self.offset_of.entry(record.serial).or_insert(record.offset) != record.offset && !write.may_repeat {
            return Err(CompactionAnomalyKind::Moved);
        }
        Ok(())
    }
}
