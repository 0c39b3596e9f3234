//! Records what all clients and observers see, in one history with one clock.
//!
//! Holds: times are nanoseconds of the machine's monotonic clock since the recorder was created. An
//! operation is recorded once, when its outcome is known.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_checker::{History, Image, Outcome, Position, Read, Reshard, RetentionChange, Write};
use thalweg_client::ShardId;
use tokio::time::Instant;

/// Collects a history. Shared by reference counting.
#[derive(Debug)]
pub(crate) struct Recorder {
    begun: Instant,
    kept: Mutex<Kept>,
}

#[derive(Debug, Default)]
struct Kept {
    history: History,
    totals: Totals,
    latencies: Vec<Duration>,
    violations: Vec<Violation>,
}

/// Totals for the live view.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Totals {
    /// Records acknowledged.
    pub(crate) acked: u64,
    /// Records definitely refused.
    pub(crate) refused: u64,
    /// Records with an unknown outcome.
    pub(crate) unknown: u64,
    /// Records received by all readers.
    pub(crate) read: u64,
    /// Bytes of acknowledged records.
    pub(crate) acked_bytes: u64,
}

/// A violation that was not found by the checker.
#[derive(Clone, Debug)]
pub(crate) struct Violation {
    /// When it was found, in nanoseconds of the run.
    pub(crate) at: u64,
    /// Description.
    pub(crate) what: String,
}

impl Recorder {
    /// An empty history that begins now.
    pub(crate) fn new() -> Recorder {
        Recorder { begun: Instant::now(), kept: Mutex::default() }
    }

    /// Nanoseconds since the beginning.
    pub(crate) fn now(&self) -> u64 {
        self.begun.elapsed().as_nanos() as u64
    }

    /// Time since the beginning.
    pub(crate) fn elapsed(&self) -> Duration {
        self.begun.elapsed()
    }

    /// Records a sent record of `bytes` bytes.
    pub(crate) fn write(&self, write: Write, bytes: usize) {
        let mut kept = self.kept.lock();
        match write.outcome {
            Outcome::Ok(_) => {
                kept.totals.acked += 1;
                kept.totals.acked_bytes += bytes as u64;
                kept.latencies.push(Duration::from_nanos(write.done - write.call));
            }
            Outcome::Definite => kept.totals.refused += 1,
            Outcome::Indefinite => kept.totals.unknown += 1,
        }
        kept.history.writes.push(write);
    }

    /// Records a read.
    pub(crate) fn read(&self, read: Read) {
        let mut kept = self.kept.lock();
        kept.totals.read += read.records.len() as u64;
        kept.history.reads.push(read);
    }

    /// Records an image that an observer received.
    pub(crate) fn image(&self, image: Image) {
        self.kept.lock().history.images.push(image);
    }

    /// Records a split or merge.
    pub(crate) fn reshard(&self, reshard: Reshard) {
        self.kept.lock().history.reshards.push(reshard);
    }

    /// Records a change of the retention.
    pub(crate) fn retention(&self, change: RetentionChange) {
        self.kept.lock().history.retention.push(change);
    }

    /// The position of the last acknowledged record of each shard.
    pub(crate) fn last_acked(&self) -> BTreeMap<ShardId, Position> {
        let kept = self.kept.lock();
        let mut written = BTreeMap::new();
        for write in &kept.history.writes {
            if let Outcome::Ok(place) = write.outcome {
                let last = written.entry(place.shard).or_insert(place.position);
                *last = place.position.max(*last);
            }
        }
        written
    }

    /// The readers that have not received the last acknowledged record of a shard, with that shard.
    pub(crate) fn behind(&self, readers: &[u32]) -> Vec<(u32, ShardId)> {
        let written = self.last_acked();
        let kept = self.kept.lock();
        let mut seen = BTreeMap::new();
        for read in kept.history.reads.iter().filter(|read| readers.contains(&read.reader)) {
            let last = seen.entry((read.reader, read.shard)).or_default();
            *last = read.records.last().map_or(*last, |record| record.position.max(*last));
        }
        let each = readers.iter().flat_map(|reader| written.iter().map(move |(shard, last)| (*reader, *shard, *last)));
        let behind = each.filter(|(reader, shard, last)| seen.get(&(*reader, *shard)).is_none_or(|seen| seen < last));
        behind.map(|(reader, shard, _)| (reader, shard)).collect()
    }

    /// Records a violation.
    pub(crate) fn violation(&self, what: String) {
        let at = self.now();
        self.kept.lock().violations.push(Violation { at, what });
    }

    /// The totals so far.
    pub(crate) fn totals(&self) -> Totals {
        self.kept.lock().totals
    }

    /// The latencies of the acknowledgements since the last call.
    pub(crate) fn take_latencies(&self) -> Vec<Duration> {
        std::mem::take(&mut self.kept.lock().latencies)
    }

    /// Violations so far.
    pub(crate) fn violations(&self) -> Vec<Violation> {
        self.kept.lock().violations.clone()
    }

    /// Takes the history. Nothing may be recorded afterwards.
    pub(crate) fn take_history(&self) -> History {
        std::mem::take(&mut self.kept.lock().history)
    }
}
