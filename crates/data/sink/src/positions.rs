//! What a table does with the records of one shard, given its own position there. Pure.
//!
//! The model in `chaos/models` calls the same function, with small numbers as positions.

use std::fmt;

use thalweg_types::SequenceNumber;

/// Where a record is in its shard: the log index of its batch, and its number in there. It fits `bigint`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Offset(pub u64);

impl From<SequenceNumber> for Offset {
    fn from(number: SequenceNumber) -> Offset {
        Offset(number.raft_index() << 20 | u64::from(number.record()))
    }
}

impl fmt::Display for Offset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// How far a table is in one shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Position {
    /// Rises when the delivery is moved, after which the table takes records again that it has.
    pub epoch: u64,
    /// The last record that it has taken or refused.
    pub last: Offset,
}

/// The records of one shard in a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Span {
    /// The record before them, if it is known to have gone into this table in this epoch.
    pub after: Option<Offset>,
    /// The last one.
    pub last: Offset,
}

/// What a table does with a span.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    /// It takes the records after this one, or all.
    TakeAfter(Option<Offset>),
    /// It has them all.
    Skip,
    /// It has lost records before them.
    Behind,
    /// They are of an earlier epoch than its position.
    Superseded,
}

/// Decides about a span of this epoch.
pub fn decide(stored: Option<Position>, epoch: u64, span: Span) -> Decision {
    if stored.is_some_and(|stored| stored.epoch > epoch) {
        return Decision::Superseded;
    }
    match stored.filter(|stored| stored.epoch == epoch).map(|stored| stored.last) {
        has if has >= Some(span.last) => Decision::Skip,
        has if has < span.after => Decision::Behind,
        has => Decision::TakeAfter(has),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn spans_in_any_order_leave_no_gap_and_no_duplicate(spans in prop::collection::vec((0..9u64, 1..5u64), 0..30)) {
            let mut rows: Vec<u64> = Vec::new();
            for (after, length) in spans {
                let stored = rows.last().map(|last| Position { epoch: 1, last: Offset(*last) });
                let span = Span { after: (after > 0).then_some(Offset(after)), last: Offset(after + length) };
                let decision = decide(stored, 1, span);
                prop_assert_eq!(decision == Decision::Behind, after > rows.len() as u64);
                if let Decision::TakeAfter(has) = decision {
                    rows.extend((after + 1..=after + length).filter(|record| Some(Offset(*record)) > has));
                }
            }
            prop_assert!(rows.iter().copied().eq(1..=rows.len() as u64));
        }
    }
}
