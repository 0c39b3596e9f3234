//! Which calls of AWS SDKs the records of a batch belong to. Requests, log entries and checkpoints share this encoding.
//!
//! A *part* describes consecutive records of a batch that come from one attempt of a call. Its bitmap has their *places*,
//! which are their indexes in the call. Little endian:
//!
//! ```text
//! call id u128 │ attempt number u8 │ nonce u32 │ first record u16 │ leading zero bytes u8 │ length u8 │ rest of the bitmap
//! ```
//! Holds: parts are in the order of their records and do not overlap. Records without a call lie between them.

use bytes::{Buf, BufMut, Bytes};

/// Keeps the head of a log entry below 64 KiB.
const PARTS_MAX: usize = 512;
/// A call has at most 500 records.
const BITMAP_BYTES_MAX: usize = 64;

/// One HTTP request of a call that an SDK may retry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CallAttempt {
    /// The same in all attempts of the call.
    pub call_id: u128,
    /// As the SDK counts, from 1, or [`CallAttempt::UNNUMBERED`].
    pub number: u8,
    /// Drawn by the node for each request. It distinguishes the node's own retransmission from another request that has
    /// the same number.
    pub nonce: u32,
}

impl CallAttempt {
    /// The number of every attempt of an SDK that draws a new id for each call, but does not count its attempts reliably.
    /// Earlier releases see the same number twice, and write the records again.
    pub const UNNUMBERED: u8 = 0;

    /// Whether it may be any attempt but the first.
    pub fn may_be_retry(self) -> bool {
        self.number != 1
    }

    /// Whether one of the two may be a retry of the other.
    pub fn may_repeat(self, other: CallAttempt) -> bool {
        let is_other_request = self.number == CallAttempt::UNNUMBERED && self.nonce != other.nonce;
        self.call_id == other.call_id && (self.number != other.number || is_other_request)
    }

    /// Whether two requests with the same call id must belong to different calls, because an SDK sends each number once.
    pub fn collides_with(self, other: CallAttempt) -> bool {
        self.number == other.number && self.nonce != other.nonce && self.number != CallAttempt::UNNUMBERED
    }
}

/// The records of one attempt that follow each other in a batch.
#[derive(Clone, Copy, Debug)]
pub struct CallPart<'b> {
    /// The attempt.
    pub attempt: CallAttempt,
    first_record: u16,
    zero_bytes: u8,
    bitmap: &'b [u8],
}

impl<'b> CallPart<'b> {
    /// The index in the batch and the place in the call of each record. Both rise.
    pub fn records(self) -> impl Iterator<Item = (u32, u16)> + 'b {
        let bits = (0..self.bitmap.len() * 8).filter(move |bit| self.bitmap[bit / 8] & (1 << (bit % 8)) != 0);
        (u32::from(self.first_record)..).zip(bits.map(move |bit| bit as u16 + u16::from(self.zero_bytes) * 8))
    }

    fn decode(from: &mut &'b [u8]) -> Option<CallPart<'b>> {
        let mut fixed = from.split_off(..25)?;
        let attempt = CallAttempt { call_id: fixed.get_u128_le(), number: fixed.get_u8(), nonce: fixed.get_u32_le() };
        let first_record = fixed.get_u16_le();
        let zero_bytes = fixed.get_u8();
        let bitmap = from.split_off(..usize::from(fixed.get_u8()))?;
        let fits = usize::from(zero_bytes) + bitmap.len() <= BITMAP_BYTES_MAX;
        fits.then_some(CallPart { attempt, first_record, zero_bytes, bitmap })
    }
}

/// The parts of one batch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BatchCalls(Bytes);

impl BatchCalls {
    /// Validates and copies encoded parts. A copy keeps no network buffer alive.
    pub fn parse(bytes: &[u8]) -> Option<BatchCalls> {
        let mut rest = bytes;
        let mut end = 0;
        for _ in 0..PARTS_MAX {
            if rest.is_empty() {
                break;
            }
            let part = CallPart::decode(&mut rest).filter(|part| u32::from(part.first_record) >= end)?;
            let count: u32 = part.bitmap.iter().map(|byte| byte.count_ones()).sum();
            end = (count > 0).then_some(u32::from(part.first_record) + count)?;
        }
        rest.is_empty().then(|| BatchCalls(Bytes::copy_from_slice(bytes)))
    }

    /// The encoded parts.
    pub fn bytes(&self) -> &Bytes {
        &self.0
    }

    /// Whether no record belongs to a call.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The parts, in order.
    pub fn parts(&self) -> impl Iterator<Item = CallPart<'_>> {
        let mut rest = &self.0[..];
        std::iter::from_fn(move || CallPart::decode(&mut rest))
    }

    /// How many records the batch must have at least.
    pub fn record_count_min(&self) -> usize {
        self.parts().last().and_then(|part| part.records().last()).map_or(0, |(record, _)| record as usize + 1)
    }

    /// Whether the two contain different attempts of one call. This takes linear time unless there are retries.
    pub fn may_repeat(&self, other: &BatchCalls) -> bool {
        let has_retry_of = |retries: &BatchCalls, all: &BatchCalls| {
            let mut retries = retries.parts().filter(|part| part.attempt.may_be_retry());
            retries.any(|retry| all.parts().any(|part| part.attempt.may_repeat(retry.attempt)))
        };
        has_retry_of(self, other) || has_retry_of(other, self)
    }
}

/// Collects the parts while a batch is packed.
#[derive(Debug, Default)]
pub struct BatchCallsBuilder {
    parts: Vec<OpenPart>,
}

#[derive(Debug)]
struct OpenPart {
    attempt: CallAttempt,
    records: std::ops::Range<usize>,
    first_place: usize,
    last_place: usize,
    bitmap: [u8; BITMAP_BYTES_MAX],
}

impl BatchCallsBuilder {
    /// Whether a record of this attempt may join the batch. A shard compares a batch only with earlier ones, so two
    /// attempts of a call never share one.
    pub fn accepts(&self, attempt: CallAttempt) -> bool {
        let continues = self.parts.last().is_some_and(|last| last.attempt == attempt);
        self.parts.len() < PARTS_MAX && (continues || !self.parts.iter().any(|part| part.attempt.may_repeat(attempt)))
    }

    /// Adds an accepted record, which follows those added before. A record that the encoding cannot describe stays
    /// without a call, and is therefore always written.
    pub fn push(&mut self, record: usize, attempt: CallAttempt, place: u16) {
        let place = usize::from(place);
        if place >= BITMAP_BYTES_MAX * 8 || record > usize::from(u16::MAX) {
            return;
        }
        let continues =
            |last: &OpenPart| last.attempt == attempt && last.records.end == record && last.last_place < place;
        if !self.parts.last().is_some_and(continues) {
            let bitmap = [0; BITMAP_BYTES_MAX];
            self.parts.push(OpenPart {
                attempt,
                records: record..record,
                first_place: place,
                last_place: place,
                bitmap,
            });
        }
        let part = self.parts.last_mut().expect("a part was continued or added");
        part.records.end += 1;
        part.last_place = place;
        part.bitmap[place / 8] |= 1 << (place % 8);
    }

    /// Encodes the parts.
    pub fn finish(self) -> BatchCalls {
        let mut to = Vec::new();
        for part in self.parts {
            let bitmap = &part.bitmap[part.first_place / 8..=part.last_place / 8];
            to.put_u128_le(part.attempt.call_id);
            to.put_u8(part.attempt.number);
            to.put_u32_le(part.attempt.nonce);
            to.put_u16_le(part.records.start as u16);
            to.put_u8((part.first_place / 8) as u8);
            to.put_u8(bitmap.len() as u8);
            to.put_slice(bitmap);
        }
        BatchCalls(to.into())
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn every_record_keeps_its_attempt_and_place(records in vec(proptest::option::of((0..3_u128, 0..500_u16)), 0..60)) {
            let mut builder = BatchCallsBuilder::default();
            let mut pushed = Vec::new();
            for (record, call) in records.into_iter().enumerate() {
                let Some((call_id, place)) = call else { continue };
                let attempt = CallAttempt { call_id, number: 2, nonce: 7 };
                prop_assert!(builder.accepts(attempt));
                builder.push(record, attempt, place);
                let other = CallAttempt { number: 1, ..attempt };
                prop_assert!(!builder.accepts(other));
                pushed.push((attempt, (record as u32, place)));
            }
            let calls = BatchCalls::parse(builder.finish().bytes()).unwrap();
            let read = calls.parts().flat_map(|part| part.records().map(move |record| (part.attempt, record)));
            prop_assert_eq!(Vec::from_iter(read), pushed);
        }

        #[test]
        fn parsed_parts_never_overlap(bytes in vec(0..3_u8, 50..56)) {
            let calls = BatchCalls::parse(&bytes).unwrap_or_default();
            prop_assert!(calls.parts().flat_map(CallPart::records).is_sorted_by(|a, b| a.0 < b.0));
        }
    }
}
