//! The outcome of applying an entry, as its proposer gets it.
//!
//! Encoded as one byte and its fields, little endian. The ordinary outcome has no bytes at all.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use thalweg_types::UnixMillis;

use crate::command::EntryFacts;
use crate::state::SequenceCheck;

/// What became of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ApplyOutcome {
    /// It took effect (or, for a seal or trim, had taken effect before).
    Done,
    /// Rejected: the shard was sealed before.
    Closed,
    /// Rejected: the log already has the producer's batch at another place.
    Duplicate(EntryFacts),
    /// Rejected: an earlier batch of the producer is missing.
    Gap {
        /// The sequence that had to come.
        expected: u64,
    },
    /// Rejected: so old that its original place is forgotten.
    Forgotten,
    /// Rejected: its time or its offsets are below those of the entry before it, because its leader was just being
    /// replaced.
    Stale,
    /// Rejected: a later placement, another change of its queue, or another attempt of one of its merged batches precedes
    /// it in the log.
    Superseded,
    /// This version does not know the command.
    NotUnderstood,
}

impl ApplyOutcome {
    /// The outcome of a batch, from the check of its sequence.
    pub fn of(check: SequenceCheck) -> ApplyOutcome {
        match check {
            SequenceCheck::Next => ApplyOutcome::Done,
            SequenceCheck::Known(facts) => ApplyOutcome::Duplicate(facts),
            SequenceCheck::Gap { expected } => ApplyOutcome::Gap { expected },
            SequenceCheck::Forgotten => ApplyOutcome::Forgotten,
        }
    }

    /// The bytes of a response.
    pub fn encode(&self) -> Bytes {
        let mut to = BytesMut::new();
        match self {
            ApplyOutcome::Done => {}
            ApplyOutcome::Closed => to.put_u8(1),
            ApplyOutcome::Duplicate(facts) => {
                to.put_u8(2);
                to.put_u64_le(facts.index);
                to.put_u64_le(facts.arrived.0);
                to.put_u32_le(facts.record_count);
            }
            ApplyOutcome::Gap { expected } => {
                to.put_u8(3);
                to.put_u64_le(*expected);
            }
            ApplyOutcome::Forgotten => to.put_u8(4),
            ApplyOutcome::Stale => to.put_u8(5),
            ApplyOutcome::NotUnderstood => to.put_u8(6),
            ApplyOutcome::Superseded => to.put_u8(7),
        }
        to.freeze()
    }

    /// The outcome in a response.
    pub fn decode(mut response: &[u8]) -> ApplyOutcome {
        match (response.first(), response.len()) {
            (None, 0) => return ApplyOutcome::Done,
            (Some(1), 1) => return ApplyOutcome::Closed,
            (Some(4), 1) => return ApplyOutcome::Forgotten,
            (Some(5), 1) => return ApplyOutcome::Stale,
            (Some(7), 1) => return ApplyOutcome::Superseded,
            (Some(2), 21) | (Some(3), 9) => {}
            _ => return ApplyOutcome::NotUnderstood,
        }
        let duplicate = response.get_u8() == 2;
        let number = response.get_u64_le();
        if !duplicate {
            return ApplyOutcome::Gap { expected: number };
        }
        let arrived = UnixMillis(response.get_u64_le());
        ApplyOutcome::Duplicate(EntryFacts { index: number, arrived, record_count: response.get_u32_le() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outcomes_read_back() {
        let facts = EntryFacts { index: 9, arrived: UnixMillis(8), record_count: 7 };
        let gap = ApplyOutcome::Gap { expected: 4 };
        let rejected = [ApplyOutcome::Closed, ApplyOutcome::Forgotten, ApplyOutcome::Stale, ApplyOutcome::Superseded];
        let plain = rejected.into_iter().chain([ApplyOutcome::Done, ApplyOutcome::NotUnderstood]);
        for outcome in plain.chain([gap, ApplyOutcome::Duplicate(facts)]) {
            assert_eq!(ApplyOutcome::decode(&outcome.encode()), outcome);
        }
        assert_eq!(ApplyOutcome::decode(b"\x02?"), ApplyOutcome::NotUnderstood);
    }
}
