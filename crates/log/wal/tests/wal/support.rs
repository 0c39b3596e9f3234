//! Small logs on a simulated disk, numbered records, and a random generator with a seed.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use thalweg_types::GroupId;
use thalweg_wal::{Integrity, Options, RecordKind, RecoveryReport, SimDisk, Wal, WalPosition, WalRecord};

pub(crate) const DIR: &str = "/node/wal";
pub(crate) const SEGMENT_BYTES: u64 = 64 * 1024;

pub(crate) fn options() -> Options {
    Options { segment_bytes: SEGMENT_BYTES, recycled_max: 2, identity: 0x7461_6c77_6567, ..Options::new(DIR) }
}

pub(crate) fn segment_path(segment: u64) -> PathBuf {
    Path::new(DIR).join(format!("wal-{segment:016x}.seg"))
}

pub(crate) fn fence_path() -> PathBuf {
    Path::new(DIR).join("fence")
}

/// A log just opened, with what it replayed.
pub(crate) struct Opened {
    pub(crate) wal: Wal,
    pub(crate) recovery: RecoveryReport,
    pub(crate) replayed: Vec<(WalRecord, WalPosition)>,
}

impl Opened {
    pub(crate) fn records(&self) -> Vec<WalRecord> {
        self.replayed.iter().map(|(record, _)| record.clone()).collect()
    }

    pub(crate) fn is_damaged(&self) -> bool {
        matches!(self.recovery.integrity, Integrity::Damaged { .. })
    }
}

pub(crate) fn open(disk: &SimDisk) -> Opened {
    open_with(disk, options())
}

pub(crate) fn open_with(disk: &SimDisk, options: Options) -> Opened {
    let mut replayed = Vec::new();
    let (wal, recovery) =
        Wal::open(Arc::new(disk.clone()), options, &mut |record, position| replayed.push((record, position)))
            .expect("the simulated disk answers");
    Opened { wal, recovery, replayed }
}

/// Record `number`. Its size and content follow from the number.
pub(crate) fn record(number: u64) -> WalRecord {
    let byte = |salt: u64| (number.wrapping_mul(31).wrapping_add(salt) % 251) as u8;
    let body_len = (number.wrapping_mul(7919) % 3000) as usize;
    WalRecord {
        group: GroupId(number % 5),
        kind: [RecordKind::Entry, RecordKind::Vote, RecordKind::Truncate, RecordKind::Trim, RecordKind::Destroy]
            [(number % 5) as usize],
        index: number,
        term: number / 10,
        head: Bytes::from(vec![byte(1); (number % 40) as usize]),
        body: (0..body_len).map(|at| byte(at as u64)).collect(),
    }
}

pub(crate) fn records(numbers: std::ops::Range<u64>) -> Vec<WalRecord> {
    numbers.map(record).collect()
}

/// Appends the records `numbers`, each as a block of its own, and syncs after each.
pub(crate) fn fill(wal: &mut Wal, numbers: std::ops::Range<u64>) -> Vec<WalPosition> {
    let mut positions = Vec::new();
    for number in numbers {
        positions.extend(wal.append(&[record(number)]).unwrap());
        wal.sync().unwrap();
    }
    positions
}

/// A random generator (xorshift*) that depends only on its seed.
pub(crate) struct Dice(u64);

impl Dice {
    pub(crate) fn new(seed: u64) -> Dice {
        Dice(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1)
    }

    pub(crate) fn below(&mut self, bound: u64) -> u64 {
        self.0 ^= self.0 >> 12;
        self.0 ^= self.0 << 25;
        self.0 ^= self.0 >> 27;
        (self.0.wrapping_mul(0x2545_f491_4f6c_dd1d) >> 16) % bound
    }
}
