//! Guarantees each reader an equal part of a quota that is in debt. Pure; time is an argument.
//!
//! A reader that polls is refused while the quota is in debt. Beside a reader that takes a page as soon as the debt is paid,
//! it would never succeed. So from its first refusal, a reader earns credit at an equal part of the rate, and may spend it
//! whatever the debt. This is deficit round robin.
//!
//! Holds: all readers together earn at most the rate, and a new reader starts without credit, so that opening more
//! connections does not raise the total.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::rate::cost_of;

/// A reader that has not asked for this long leaves its part to the others.
const READER_LIFE: Duration = Duration::from_secs(30);
/// Further readers have to wait until the debt is paid.
const READERS_MAX: usize = 4_096;
/// For how long a reader may save its credit, unless it needs more for one page.
const SAVED_SECONDS: f64 = 2.0;

/// Identifies a reader of one stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ReaderId(pub(crate) u64);

pub(crate) struct Readers {
    known: BTreeMap<ReaderId, Reader>,
    /// The bytes per second that are divided.
    share: f64,
    /// What one reader has earned since the start, and until when.
    earned: f64,
    earned_until: Instant,
}

struct Reader {
    /// The value of [`Readers::earned`] at which it had no credit.
    spent: f64,
    /// The size of the page that it was refused last.
    wanted_bytes: usize,
    seen_at: Instant,
}

impl Readers {
    pub(crate) fn new(now: Instant) -> Readers {
        Readers { known: BTreeMap::new(), share: 0.0, earned: 0.0, earned_until: now }
    }

    /// Sets the rate from now on, and forgets the readers that have left and owe nothing.
    pub(crate) fn divide(&mut self, share: f64, now: Instant) {
        self.earn(now);
        self.share = share;
        self.known.retain(|_, reader| now <= reader.seen_at + READER_LIFE || reader.spent > self.earned);
    }

    pub(crate) fn forget_all(&mut self) {
        self.known.clear();
    }

    /// Whether a reader has credit for so many bytes. Zero stands for the page that it is about to read.
    pub(crate) fn can_pay(&mut self, id: ReaderId, bytes: usize, now: Instant) -> bool {
        self.lack(id, bytes, now).is_some_and(|lack| lack <= 0.0)
    }

    /// Notes a refusal, and returns the seconds until the reader can pay.
    pub(crate) fn refuse(&mut self, id: ReaderId, bytes: usize, now: Instant) -> f64 {
        self.add(id, now);
        if let Some(reader) = self.known.get_mut(&id).filter(|_| bytes > 0) {
            reader.wanted_bytes = bytes;
        }
        self.lack(id, 0, now).map_or(f64::INFINITY, |lack| lack.max(0.0) / self.part())
    }

    /// Notes that a reader has received a page. It costs credit only if the quota's balance did not cover it.
    pub(crate) fn serve(&mut self, id: ReaderId, bytes: usize, is_on_credit: bool, now: Instant) {
        if is_on_credit {
            self.add(id, now);
        }
        if let Some(reader) = self.known.get_mut(&id) {
            reader.wanted_bytes = 1;
            reader.spent += if is_on_credit { cost_of(bytes) as f64 } else { 0.0 };
        }
    }

    fn add(&mut self, id: ReaderId, now: Instant) {
        self.earn(now);
        if self.known.len() < READERS_MAX {
            self.known.entry(id).or_insert(Reader { spent: self.earned, wanted_bytes: 1, seen_at: now });
        }
    }

    fn lack(&mut self, id: ReaderId, bytes: usize, now: Instant) -> Option<f64> {
        self.earn(now);
        let usual_credit_max = SAVED_SECONDS * self.part();
        let reader = self.known.get_mut(&id)?;
        let wanted = cost_of(reader.wanted_bytes) as f64;
        reader.seen_at = now;
        // Twice the page, because it may have grown when the reader asks again.
        reader.spent = reader.spent.max(self.earned - usual_credit_max.max(2.0 * wanted));
        Some(if bytes == 0 { wanted } else { cost_of(bytes) as f64 } - (self.earned - reader.spent))
    }

    fn earn(&mut self, now: Instant) {
        self.earned += self.part() * now.saturating_duration_since(self.earned_until).as_secs_f64();
        self.earned_until = self.earned_until.max(now);
    }

    /// The bytes per second of each reader.
    fn part(&self) -> f64 {
        self.share / self.known.len().max(1) as f64
    }
}
