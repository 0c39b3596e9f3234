//! Joins fragments to ranges without a gap. Pure.
//!
//! The producer's times decide whether pictures are missing, because times of arrival also differ after an election.

use thalweg_types::UnixMillis;
use thalweg_video::Fragment;

use super::period::VideoClock;

/// A smaller step in the producer's times is no gap.
const STEP_MS_MAX: u64 = 1_000;
/// A longer delay ends a range although no picture is missing, because a clip of that time would be empty.
const DELAY_MS_MAX: u64 = 30_000;

/// Video without a gap and without a change of the codecs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Range {
    pub(super) from: UnixMillis,
    pub(super) until: UnixMillis,
    /// How long it plays.
    pub(super) duration_ms: u64,
    pub(super) fragments: u64,
    pub(super) bytes: u64,
    producer_from: UnixMillis,
    producer_until: UnixMillis,
    configuration: u64,
}

impl Range {
    pub(super) fn of(fragment: &Fragment, clock: VideoClock) -> Range {
        Range {
            from: clock.start(fragment),
            until: clock.end(fragment),
            duration_ms: fragment.duration_ms(),
            fragments: 1,
            bytes: fragment.bytes.into(),
            producer_from: fragment.producer_time,
            producer_until: VideoClock::Producer.end(fragment),
            configuration: fragment.configuration,
        }
    }

    pub(super) fn is_continued_by(&self, next: &Range) -> bool {
        self.configuration == next.configuration
            && self.producer_until.0.abs_diff(next.producer_from.0) <= STEP_MS_MAX
            && next.from.minus_ms(DELAY_MS_MAX) <= self.until
    }

    pub(super) fn joined(self, next: Range) -> Range {
        Range {
            from: self.from,
            producer_from: self.producer_from,
            duration_ms: self.duration_ms + next.duration_ms,
            fragments: self.fragments + next.fragments,
            bytes: self.bytes + next.bytes,
            ..next
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn second(filmed: u64, arrived: u64) -> Range {
        let [producer_from, producer_until, from, until] =
            [filmed, filmed + 1, arrived, arrived + 1].map(|seconds| UnixMillis(seconds * 1_000));
        Range { from, until, producer_from, producer_until, ..Range::default() }
    }

    #[test]
    fn missing_pictures_end_a_range_and_an_election_does_not() {
        let range = second(10, 100).joined(second(11, 101));
        assert!(range.is_continued_by(&second(12, 110)));
        for next in [second(15, 105), second(0, 102), second(12, 200), Range { configuration: 1, ..second(12, 102) }] {
            assert!(!range.is_continued_by(&next), "{next:?}");
        }
    }
}
