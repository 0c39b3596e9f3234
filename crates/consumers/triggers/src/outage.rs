//! Tells a receiver that fails for all records from records that fail. Pure: time is an argument.
//!
//! Holds: between two successful calls, a node gives up at most [`GIVEN_UP_MAX`] records of a trigger for failures that
//! an outage could explain.

use thalweg_lanes::{Answer, may_probe};
use tokio::time::Instant;

/// After so many records in a row that were given up, the receiver counts as broken.
const GIVEN_UP_MAX: u32 = 3;

/// What the shards of a trigger on one node know of their receiver.
#[derive(Debug, Default)]
pub(crate) struct Outage {
    given_up: u32,
    began: Option<Instant>,
    last_ended: Option<Instant>,
}

/// Whether an answer may have its cause in the receiver as well as in the first record.
pub(crate) fn is_ambiguous(answer: &Answer) -> bool {
    matches!(answer, Answer::Failed(_) | Answer::TimedOut(_) | Answer::Dropped(_) | Answer::FailedAt(0, _))
}

impl Outage {
    /// The receiver has taken a record.
    pub(crate) fn note_success(&mut self, now: Instant) {
        self.given_up = 0;
        if self.began.take().is_some() {
            self.last_ended = Some(now);
        }
    }

    /// A record is given up after an [ambiguous](is_ambiguous) answer.
    pub(crate) fn note_given_up(&mut self, now: Instant) {
        self.given_up += 1;
        if self.given_up >= GIVEN_UP_MAX {
            self.began.get_or_insert(now);
        }
    }

    /// The answer of a call that began at `called`, as it counts for its records.
    pub(crate) fn judge(&self, answer: Answer, called: Instant, now: Instant) -> Answer {
        if !is_ambiguous(&answer) {
            return answer;
        }
        match self.began {
            Some(began) => Answer::Doubtful {
                reason: format!(
                    "{GIVEN_UP_MAX} records in a row were dead-lettered, so the trigger stops dead-lettering \
                     until a call succeeds: {}",
                    answer.reason()
                ),
                probes: may_probe(now - called, now - began),
            },
            None if self.last_ended > Some(called) => {
                Answer::Doubtful { reason: answer.reason().to_owned(), probes: false }
            }
            None => answer,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn no_call_that_overlaps_an_outage_counts_against_its_records() {
        let (mut outage, start) = (Outage::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        let probes =
            |outage: &Outage, called, now| match outage.judge(Answer::Failed("500".to_owned()), at(called), at(now)) {
                Answer::Doubtful { probes, .. } => Some(probes),
                _ => None,
            };
        for _ in 0..GIVEN_UP_MAX {
            assert_eq!(probes(&outage, 0, 0), None);
            outage.note_given_up(at(0));
        }
        assert_eq!(
            [probes(&outage, 1, 1), probes(&outage, 1, 31), probes(&outage, 290, 320)],
            [true, false, true].map(Some)
        );
        outage.note_success(at(400));
        assert_eq!([probes(&outage, 390, 420), probes(&outage, 420, 450)], [Some(false), None]);
    }
}
