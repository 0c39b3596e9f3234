//! How far a source shard has been copied, and whether records after that position may have expired.
//!
//! Kinesis skips expired records without an error. The only proof that nothing is missing is that the last copied record
//! still exists. Without that record, the decision depends on times.

use serde::{Deserialize, Serialize};
use thalweg_types::UnixMillis;

use super::record::{SourceNumber, Stamp};

/// Covers the difference between our clock and the source's, and the five minutes for which an iterator is valid.
pub(crate) const MARGIN_MS: u64 = 10 * 60_000;

/// How far a source shard has been copied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Position {
    pub(crate) last: Option<Stamp>,
    /// No record that remains to be copied arrived earlier.
    pub(crate) read_until: UnixMillis,
    /// The source's retention period when it was last read. A later increase does not bring records back.
    pub(crate) retention_hours: u32,
    /// Whether the user has accepted a gap after `last`, and no record has been copied since.
    #[serde(default)]
    pub(crate) is_in_gap: bool,
    /// The last record that the user has agreed to skip, because it is too large.
    pub(crate) skipped: Option<SourceNumber>,
}

/// The source's retention periods.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Retention {
    pub(crate) current_hours: u32,
    /// When the import began.
    pub(crate) first_hours: u32,
}

/// Records that arrived before this time may have expired.
pub(crate) fn horizon(now: UnixMillis, retention_hours: u32) -> UnixMillis {
    now.minus_ms(u64::from(retention_hours) * 3_600_000)
}

/// Whether a record that arrived at this time may have expired, or may expire while an iterator is valid.
pub(crate) fn is_expiring(arrived: UnixMillis, now: UnixMillis, retention_hours: u32) -> bool {
    arrived.minus_ms(MARGIN_MS) < horizon(now, retention_hours)
}

impl Position {
    /// Before the first record.
    pub(crate) fn new(read_until: UnixMillis, retention_hours: u32) -> Position {
        Position { last: None, read_until, retention_hours, is_in_gap: false, skipped: None }
    }

    pub(crate) fn records(&self) -> u64 {
        self.last.as_ref().map_or(0, |last| last.ordinal)
    }

    /// Moves behind a copied record.
    pub(crate) fn advance(&mut self, last: Stamp) {
        self.read_until = last.arrived;
        self.last = Some(last);
        self.is_in_gap = false;
    }

    /// Whether uncopied records may have expired, given that the source does not have the last copied record.
    pub(crate) fn may_have_lost(&self, now: UnixMillis, retention: Retention) -> bool {
        let hours = self.retention_hours.min(retention.current_hours);
        let Some(last) = self.last.as_ref().filter(|_| !self.is_in_gap) else {
            return self.read_until < horizon(now, hours);
        };
        // If retention does not explain why the record is gone, the source was trimmed to an unknown point.
        is_expiring(self.read_until, now, hours) || !is_expiring(last.arrived, now, hours.min(retention.first_hours))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::rules::record::tests::stamp;

    const HOUR: u64 = 3_600_000;
    const DAY: Retention = Retention { current_hours: 24, first_hours: 24 };

    fn position(last_hour: u64, read_hour: u64) -> Position {
        let last = Some(stamp(1, last_hour * HOUR));
        Position { last, ..Position::new(UnixMillis(read_hour * HOUR), 24) }
    }

    #[test]
    fn a_quiet_shard_loses_nothing_when_its_last_record_expires() {
        assert!(!position(100, 190).may_have_lost(UnixMillis(200 * HOUR), DAY));
        let raised = Position { retention_hours: 168, ..position(100, 190) };
        assert!(!raised.may_have_lost(UnixMillis(200 * HOUR), Retention { current_hours: 168, ..DAY }));
    }

    #[test]
    fn a_trim_and_a_late_increase_of_the_retention_are_both_losses() {
        assert!(position(190, 199).may_have_lost(UnixMillis(200 * HOUR), DAY));
        assert!(position(100, 170).may_have_lost(UnixMillis(200 * HOUR), Retention { current_hours: 168, ..DAY }));
    }

    #[test]
    fn an_accepted_gap_is_not_reported_again_but_a_later_one_is() {
        let mut accepted = Position { is_in_gap: true, ..position(190, 199) };
        assert!(!accepted.may_have_lost(UnixMillis(200 * HOUR), DAY));
        assert!(accepted.may_have_lost(UnixMillis(230 * HOUR), DAY));
        accepted.advance(stamp(2, 199 * HOUR));
        assert!(accepted.may_have_lost(UnixMillis(200 * HOUR), DAY));
    }

    proptest! {
        #[test]
        fn an_expired_uncopied_record_is_always_reported(
            last in 0..100u64, quiet in 0..100u64, next in 0..100u64, after_expiry in 1..100u64, has_last: bool,
        ) {
            let mut position = position(last, last + quiet);
            position.last = position.last.filter(|_| has_last);
            prop_assert!(position.may_have_lost(UnixMillis((last + quiet + next + 24 + after_expiry) * HOUR), DAY));
        }
    }
}
