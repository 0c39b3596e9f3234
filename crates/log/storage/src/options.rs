//! The settings of a node's log. Disk and record store are constructor arguments instead.

use std::path::PathBuf;

use crate::Sealing;

const MIB: u64 = 1024 * 1024;
/// The writer waits for the mover when this many times `hot_tail_bytes` could be moved, and the log is at least
/// as large.
const HOT_TAILS_MAX: u64 = 4;
/// The largest accepted `hot_tail_bytes`.
const HOT_TAIL_BYTES_MAX: u64 = 16 * 1024 * MIB;
/// The reserve has room for a segment in each of its four parts, see `space.rs`.
const RESERVE_SEGMENTS_MIN: u64 = 4;

/// Settings of a [`crate::NodeLog`]. All but the directory have defaults.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// The directory of the write-ahead log.
    pub dir: PathBuf,
    /// Tells the bytes of this data directory from those of any other. The owner draws it at random when it
    /// makes the directory, and passes the same one at every start. Default 0.
    pub identity: u64,
    /// A number that is higher at every start. If this start finds that acknowledged bytes were lost, the log
    /// saves it, so that the owner learns when; see [`crate::GroupLog::damage_mark`]. Default 0.
    pub damage_mark: u64,
    /// Size of a segment of the write-ahead log. Default 64 MiB; more than four times the batch limit.
    pub segment_bytes: u64,
    /// Bytes of recent entries in memory, for all groups together. Default 128 MiB.
    pub cache_bytes: u64,
    /// Applied bytes at which the mover begins a round. Default 64 MiB; at most `hot_tail_bytes`.
    pub move_bytes: u64,
    /// Bytes of write-ahead log at which the mover begins a round. Default 256 MiB; at least a segment, because
    /// the log releases whole segments, and at most 16 GiB. At four times as many movable bytes the writer
    /// waits for the mover.
    pub hot_tail_bytes: u64,
    /// Size of the write-ahead log above which appends are refused. Default 2 GiB; at least four times
    /// `hot_tail_bytes`.
    pub wal_bytes_max: u64,
    /// The most bytes of segments to which the record store only refers. At this size, the writer appends only as much as
    /// the mover copies. Default 1 TiB; at least four segments.
    pub kept_bytes_max: u64,
    /// Bytes of disk that new records leave free, for votes, for the mover and for entries that make room.
    /// Default 256 MiB; at least four segments. With a `reserve_file`, it grows to 1/256 of the stored bytes.
    pub reserve_bytes: u64,
    /// A file in which the log preallocates part of the reserve, on the same disk. Default: none.
    pub reserve_file: Option<PathBuf>,
    /// The most bytes in the writer's queue. Default 512 MiB. An empty queue accepts an append of any size.
    pub queue_bytes_max: u64,
    /// The most bytes of one write and sync. Default 8 MiB: where syncs are slow, each should take what has come since.
    pub batch_bytes_max: u64,
    /// The most records of one write and sync. Default 4096.
    pub batch_records_max: usize,
    /// Encrypts the entries and checkpoints of the controller's group, which contain secrets, once it has a key.
    /// Default: it has none.
    pub sealing: Sealing,
}

impl Options {
    /// The defaults, with the write-ahead log in `dir`.
    pub fn new(dir: impl Into<PathBuf>) -> Options {
        Options {
            dir: dir.into(),
            identity: 0,
            damage_mark: 0,
            segment_bytes: 64 * MIB,
            cache_bytes: 128 * MIB,
            move_bytes: 64 * MIB,
            hot_tail_bytes: 256 * MIB,
            wal_bytes_max: 2048 * MIB,
            kept_bytes_max: 1024 * 1024 * MIB,
            reserve_bytes: 256 * MIB,
            reserve_file: None,
            queue_bytes_max: 512 * MIB,
            batch_bytes_max: 8 * MIB,
            batch_records_max: 4096,
            sealing: Sealing::default(),
        }
    }

    /// The same settings with every value within the bounds that the others need. Holds: whatever was set, each
    /// limit at which something waits lies above the one at which the mover makes room.
    pub(crate) fn consistent(self) -> Options {
        let segment_bytes =
            self.segment_bytes.clamp(thalweg_wal::Options::SEGMENT_BYTES_MIN, thalweg_wal::Options::SEGMENT_BYTES_MAX);
        let hot_tail_bytes = self.hot_tail_bytes.clamp(segment_bytes, HOT_TAIL_BYTES_MAX);
        Options {
            segment_bytes,
            hot_tail_bytes,
            move_bytes: self.move_bytes.min(hot_tail_bytes),
            wal_bytes_max: self.wal_bytes_max.max(HOT_TAILS_MAX * hot_tail_bytes),
            kept_bytes_max: self.kept_bytes_max.max(4 * segment_bytes),
            reserve_bytes: self.reserve_bytes.max(RESERVE_SEGMENTS_MIN * segment_bytes),
            ..self
        }
    }

    /// The settings of the write-ahead log.
    pub(crate) fn wal(&self) -> thalweg_wal::Options {
        thalweg_wal::Options {
            segment_bytes: self.segment_bytes,
            identity: self.identity,
            ..thalweg_wal::Options::new(&self.dir)
        }
    }

    /// Number of movable bytes above which the writer waits for the mover.
    pub(crate) fn movable_bytes_max(&self) -> u64 {
        HOT_TAILS_MAX * self.hot_tail_bytes
    }
}

/// Which threads run the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Driver {
    /// The log starts a writer thread and a mover thread.
    Threads,
    /// The log starts none. The owner calls [`crate::NodeLog::run_writer_once`] and
    /// [`crate::NodeLog::run_mover_once`]. For simulation and deterministic tests.
    Manual,
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_mover_is_due_before_anything_waits_for_it(
            segment_bytes: u64, move_bytes: u64, hot_tail_bytes: u64, wal_bytes_max: u64, reserve_bytes: u64
        ) {
            let set = Options { segment_bytes, move_bytes, hot_tail_bytes, wal_bytes_max, reserve_bytes, ..Options::new("") };
            let options = set.consistent();
            prop_assert!(options.move_bytes < options.movable_bytes_max());
            // The mover leaves at most a segment in the log.
            prop_assert!(options.segment_bytes + options.move_bytes < options.wal_bytes_max / 8 * 7);
            prop_assert!(options.hot_tail_bytes < options.wal_bytes_max / 8 * 7);
            prop_assert!(options.reserve_bytes >= 4 * options.segment_bytes);
            prop_assert_eq!(options.clone().consistent(), options);
        }
    }

    #[test]
    fn the_defaults_are_consistent() {
        assert_eq!(Options::new("").consistent(), Options::new(""));
    }
}
