//! How an append names its producer and its place in that producer's sequence. Pure.

use bytes::Buf;
use thalweg_types::ProducerId;

const NUMBERING_RISING: u16 = 1;
const NUMBERING_RISING_RETRY: u16 = 3;
const NUMBERING_AFTER: u16 = 4;

/// How a producer numbers its batches to one shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Numbering {
    /// By one more each time. A gap shows that a batch is missing.
    #[default]
    Consecutive,
    /// Upwards, with gaps: the producer numbers what it sends to the whole stream.
    Rising {
        /// Whether the batch may have been sent before.
        is_retry: bool,
    },
    /// As `Rising`, for a batch that was sent before its predecessor had an outcome.
    After {
        /// The batch is stored only if the producer has reached this sequence.
        previous: u64,
    },
}

/// Identifies one batch of a producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerTag {
    /// The producer.
    pub producer: ProducerId,
    /// Rises with each batch.
    pub sequence: u64,
    /// Whether it may leave gaps.
    pub numbering: Numbering,
}

impl ProducerTag {
    /// A batch of a producer that numbers its batches to each shard.
    pub fn consecutive(producer: ProducerId, sequence: u64) -> ProducerTag {
        ProducerTag { producer, sequence, numbering: Numbering::Consecutive }
    }

    /// Whether the producer leaves gaps.
    pub fn is_rising(&self) -> bool {
        self.numbering != Numbering::Consecutive
    }

    /// The sequence that the producer must have reached, if the batch is pipelined.
    pub(crate) fn predecessor(&self) -> Option<u64> {
        match self.numbering {
            Numbering::After { previous } => Some(previous),
            Numbering::Consecutive | Numbering::Rising { .. } => None,
        }
    }

    /// The tag of the same batch, had it been sent after its predecessor was stored.
    pub(crate) fn without_predecessor(self) -> ProducerTag {
        self.predecessor().map_or(self, |_| ProducerTag { numbering: Numbering::Rising { is_retry: false }, ..self })
    }
}

pub(super) fn numbering_code(numbering: Numbering) -> u16 {
    match numbering {
        Numbering::Consecutive => 0,
        Numbering::Rising { is_retry: false } => NUMBERING_RISING,
        Numbering::Rising { is_retry: true } => NUMBERING_RISING_RETRY,
        Numbering::After { .. } => NUMBERING_AFTER,
    }
}

pub(super) fn numbering_of(code: u16, mut rest: &[u8]) -> Option<Numbering> {
    match (code, rest.len()) {
        (0, 0) => Some(Numbering::Consecutive),
        (NUMBERING_RISING, 0) => Some(Numbering::Rising { is_retry: false }),
        (NUMBERING_RISING_RETRY, 0) => Some(Numbering::Rising { is_retry: true }),
        (NUMBERING_AFTER, 8) => Some(Numbering::After { previous: rest.get_u64_le() }),
        _ => None,
    }
}
