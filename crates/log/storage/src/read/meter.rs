//! How reads from the disk fare, so that a node can notice that they fail or hang.
//!
//! Holds: an entry that fails its checksum is no failure here. The disk has returned it, and peers repair it.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_types::GroupId;
use tokio::time::Instant;

/// The reads from the disk since they were last measured.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReadPace {
    /// The longest time for a read. `None` if no read has ended.
    pub slowest: Option<Duration>,
    /// How long the oldest read has been running.
    pub waiting: Duration,
    /// The group and the index of the last entry for which the disk has reported an error.
    pub failed: Option<(GroupId, u64)>,
}

#[derive(Debug, Default)]
pub(crate) struct ReadMeter(Mutex<Reads>);

#[derive(Debug, Default)]
struct Reads {
    begun: u64,
    /// When each running read began, in that order.
    running: BTreeMap<u64, Instant>,
    pace: ReadPace,
}

impl ReadMeter {
    pub(super) fn time<T>(&self, read: impl FnOnce() -> T) -> T {
        let number = {
            let reads = &mut *self.0.lock();
            reads.begun += 1;
            reads.running.insert(reads.begun, Instant::now());
            reads.begun
        };
        let result = read();
        let reads = &mut *self.0.lock();
        reads.pace.slowest = reads.pace.slowest.max(reads.running.remove(&number).map(|began| began.elapsed()));
        result
    }

    pub(super) fn note_failure(&self, group: GroupId, index: u64) {
        self.0.lock().pace.failed = Some((group, index));
    }

    pub(crate) fn take(&self) -> ReadPace {
        let mut reads = self.0.lock();
        let waiting = reads.running.values().next().map_or(Duration::ZERO, Instant::elapsed);
        ReadPace { waiting, ..std::mem::take(&mut reads.pace) }
    }
}
