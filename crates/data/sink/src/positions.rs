//! Decides which records of a shard a table still needs, given the table's own position in that shard. Pure.
//!
//! An offset alone does not identify a record. Two restores of one backup create two shards with the same id, and a
//! rollback of all disks makes a shard reuse its log indexes. Each gives the shard id a new *history*. A [`LogPosition`]
//! therefore sorts by time first: that is log order within one history, and a new history sorts after an abandoned one.
//!
//! The model in `chaos/models` calls the same functions, with small numbers as positions.

use thalweg_types::SequenceNumber;

/// How far the clock that dated a [`Last::Legacy`] may be behind the clock that dated the records.
const LEGACY_SKEW_SECS: u64 = 5;
/// A position that is further in the future was written before the clock was set back.
const FUTURE_SECS_MAX: u64 = 60;

/// Where a record is in its shard: the log index of its batch, and its number in the batch. It fits `bigint`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Offset(pub u64);

impl From<SequenceNumber> for Offset {
    fn from(number: SequenceNumber) -> Offset {
        Offset(number.raft_index() << 20 | u64::from(number.record()))
    }
}

/// Identifies a record among all histories of one shard id. The order of the fields is the sort order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogPosition {
    /// When the shard was created.
    pub created_secs: u64,
    /// When the record arrived. Arrival times never decrease within one history.
    pub arrived_secs: u64,
    /// Where the record is in the log.
    pub offset: Offset,
}

impl LogPosition {
    /// The position of a real record. A sequence number that lies between two records has no true arrival time.
    pub fn of_record(number: SequenceNumber) -> LogPosition {
        LogPosition { created_secs: number.created_secs(), arrived_secs: number.record_secs(), offset: number.into() }
    }
}

/// The last record of a shard that a table has accepted or refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Last {
    /// The table stores the whole position.
    Exact(LogPosition),
    /// The table stores only the offset, because a node of an earlier release wrote it. The shard's next commit replaces
    /// it with an exact position.
    Legacy {
        /// The offset of the record.
        offset: Offset,
        /// A time at which the position had been written.
        written_secs: u64,
    },
}

/// Why it is not certain whether a table contains a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Doubt {
    /// The record sorts before the table's position, but that position may be from another history of the shard.
    OtherHistory,
    /// The record's offset is not above a [`Last::Legacy`], but the record arrived after that position was written.
    ArrivedLater,
}

impl Last {
    /// The offset of the record.
    pub fn offset(self) -> Offset {
        match self {
            Last::Exact(LogPosition { offset, .. }) | Last::Legacy { offset, .. } => offset,
        }
    }

    /// The latest time at which the record can have arrived.
    pub fn latest_arrival_secs(self) -> u64 {
        match self {
            Last::Exact(last) => last.arrived_secs,
            Last::Legacy { written_secs, .. } => written_secs + LEGACY_SKEW_SECS,
        }
    }

    /// Whether a record is at or before this position.
    pub fn covers(self, record: LogPosition) -> bool {
        match self {
            Last::Exact(last) => record <= last,
            Last::Legacy { offset, .. } => record.offset <= offset && record.arrived_secs <= self.latest_arrival_secs(),
        }
    }

    /// Why the answer of [`covers`](Last::covers) may be wrong for a record.
    pub fn doubt(self, record: LogPosition, now_secs: u64) -> Option<Doubt> {
        match self {
            Last::Exact(last) if record < last => {
                let can_precede = record.created_secs == last.created_secs && record.offset < last.offset;
                (!can_precede || last.arrived_secs > now_secs + FUTURE_SECS_MAX).then_some(Doubt::OtherHistory)
            }
            Last::Legacy { offset, .. } if record.offset <= offset && !self.covers(record) => Some(Doubt::ArrivedLater),
            _ => None,
        }
    }

    /// Whether the table has kept up with a record that the delivery has already written. A legacy position at exactly
    /// that offset is trusted whatever its time, so that a wrong clock does not stop every delivery after an upgrade.
    fn reaches(self, written: LogPosition) -> bool {
        self.covers(written) || matches!(self, Last::Legacy { offset, .. } if offset == written.offset)
    }
}

/// How far a table is in one shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Position {
    /// Increases with a seek, after which the table accepts records that it already contains.
    pub epoch: u64,
    /// The last record that the table has accepted or refused.
    pub last: Last,
}

/// The records of one shard in a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Span {
    /// The record before them, if it is known to have been written to this table in this epoch.
    pub after: Option<LogPosition>,
    /// The last of them. If it equals `after`, the span is empty and only verifies the table's position.
    pub last: LogPosition,
}

/// What a table does with a span.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    /// The table accepts the records that this position does not cover, or all records if there is no position.
    TakeAfter(Option<Last>),
    /// The table's position covers all the records.
    Skip,
    /// The table has lost records before the span.
    Behind,
    /// The span is from an earlier epoch than the table's position.
    Superseded,
}

/// Decides what to do with a span of this epoch. The caller must also check its records for a [`Doubt`].
pub fn decide(stored: Option<Position>, epoch: u64, span: Span) -> Decision {
    if stored.is_some_and(|stored| stored.epoch > epoch) {
        return Decision::Superseded;
    }
    let last = stored.filter(|stored| stored.epoch == epoch).map(|stored| stored.last);
    if span.after.is_some_and(|after| last.is_none_or(|last| !last.reaches(after))) {
        Decision::Behind
    } else if span.after == Some(span.last) || last.is_some_and(|last| last.covers(span.last)) {
        Decision::Skip
    } else {
        Decision::TakeAfter(last)
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    /// Three records arrive per second.
    fn record(offset: u64) -> LogPosition {
        LogPosition { created_secs: 0, arrived_secs: offset / 3, offset: Offset(offset) }
    }

    proptest! {
        #[test]
        fn spans_in_any_order_leave_no_gap_and_no_duplicate(spans in vec((0..9u64, 1..5u64, any::<bool>()), 0..30)) {
            let mut rows: Vec<u64> = Vec::new();
            for (after, length, is_legacy) in spans {
                let last = rows.last().map(|last| match is_legacy {
                    true => Last::Legacy { offset: Offset(*last), written_secs: record(*last).arrived_secs },
                    false => Last::Exact(record(*last)),
                });
                let span = Span { after: (after > 0).then(|| record(after)), last: record(after + length) };
                let decision = decide(last.map(|last| Position { epoch: 1, last }), 1, span);
                prop_assert_eq!(decision == Decision::Behind, after > rows.len() as u64);
                let offsets = after + 1..=after + length;
                prop_assert!(offsets.clone().all(|offset| last.and_then(|last| last.doubt(record(offset), 9)).is_none()));
                if let Decision::TakeAfter(last) = decision {
                    rows.extend(offsets.filter(|offset| last.is_none_or(|last| !last.covers(record(*offset)))));
                }
            }
            prop_assert!(rows.iter().copied().eq(1..=rows.len() as u64));
        }

        #[test]
        fn no_record_of_a_later_history_is_covered(last in 0..50u64, offset in 0..50u64, is_new_shard: bool) {
            let arrived_secs = record(last).arrived_secs + 1;
            let created_secs = if is_new_shard { arrived_secs } else { 0 };
            let later = LogPosition { created_secs, arrived_secs, offset: Offset(offset) };
            let last = Last::Exact(record(last));
            prop_assert_eq!((last.covers(later), last.doubt(later, arrived_secs)), (false, None));
        }
    }
}
