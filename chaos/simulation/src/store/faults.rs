//! Draws what goes wrong with a request to the storage.

use bytes::Bytes;
use rand::Rng;
use rand::rngs::StdRng;
use serde::{Deserialize, Serialize};

use crate::world::World;

/// The longest times for which a request hangs. The last one exceeds the patience of the nodes.
const HANGS_MS_MAX: [u64; 3] = [1_000, 5_000, 60_000];
/// The longest time after which a change is carried out.
const LATE_MS_MAX: u64 = 10_000;
/// The storage refuses everything at the end of each such period.
const OUTAGE_PERIOD_MS: u64 = 70_000;
/// The longest time that a request takes without a fault, during the load and after it.
const LOADED_MS_MAX: u64 = 60;
const CALM_MS_MAX: u64 = 5;

/// How the storage of a seed fails.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StorePlan {
    /// Percentage of requests that fail, and of answers that are damaged.
    pub faults_percent: u32,
    /// Percentage of writes and listings about which the storage lies.
    pub lies_percent: u32,
    /// The length of an outage.
    pub outage_ms: u64,
}

impl StorePlan {
    pub(crate) fn draw(random: &mut StdRng) -> StorePlan {
        StorePlan {
            faults_percent: [0, 1, 3, 10][random.random_range(0..4)],
            lies_percent: [0, 5, 25][random.random_range(0..3)],
            outage_ms: [0, 0, 8_000, 35_000][random.random_range(0..4)],
        }
    }
}

/// What becomes of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    Answered,
    Refused,
    /// It is carried out and answered after so many milliseconds.
    Hangs(u64),
    /// It is carried out, and the caller gets an error.
    AnswerLost,
    /// The caller gets an error, and it is carried out so many milliseconds later.
    Late(u64),
}

/// The dice of the storage.
pub(super) struct Dice<'a>(pub(super) &'a World);

impl Dice<'_> {
    /// `None` while the storage works as it should.
    fn plan(&self) -> Option<StorePlan> {
        self.0.has_faults().then_some(self.0.plan.store)
    }

    pub(super) fn below(&self, end: u64) -> u64 {
        self.0.store.random.lock().random_range(0..end)
    }

    fn hits(&self, percent: impl Fn(StorePlan) -> u32) -> bool {
        self.plan().is_some_and(|plan| self.below(100) < u64::from(percent(plan)))
    }

    pub(super) fn fails(&self) -> bool {
        self.hits(|plan| plan.faults_percent)
    }

    pub(super) fn lies(&self) -> bool {
        self.hits(|plan| plan.lies_percent)
    }

    /// The time of one way, to the storage or back.
    pub(super) fn latency_ms(&self) -> u64 {
        self.below(if self.plan().is_some() { LOADED_MS_MAX } else { CALM_MS_MAX }) / 2
    }

    pub(super) fn fate(&self) -> Fate {
        let until_next_period = OUTAGE_PERIOD_MS - self.0.time.now_ms() % OUTAGE_PERIOD_MS;
        if self.plan().is_some_and(|plan| until_next_period <= plan.outage_ms) {
            return Fate::Refused;
        }
        match self.fails().then(|| self.below(4)) {
            None => Fate::Answered,
            Some(0) => Fate::Refused,
            Some(1) => Fate::Hangs(self.below(HANGS_MS_MAX[self.below(3) as usize])),
            Some(2) => Fate::AnswerLost,
            Some(_) => Fate::Late(self.below(LATE_MS_MAX)),
        }
    }

    /// The content cut short, or with one bit flipped. `None` if it is empty.
    pub(super) fn damage(&self, content: &Bytes) -> Option<Bytes> {
        let at = (!content.is_empty()).then(|| self.below(content.len() as u64) as usize)?;
        if self.below(2) == 0 {
            return Some(content.slice(..at));
        }
        let mut flipped = content.to_vec();
        flipped[at] ^= 1 << self.below(8);
        Some(flipped.into())
    }
}
