//! Sequence numbers: 186-bit positions in the layout of Kinesis (version 2), which clients decode.
//!
//! ```text
//! bit 185     148 147   144 143        80 79  72 71        36 35         4 3       0
//!  2 │ created s │ shard&15 │   counter   │  00  │ record s  │ shard index │ version 2
//! ```
//! `counter` is `raft_index << 20 | record_in_batch` (63 bits), so a position is found by arithmetic.
//! All other fields except the record's second are constant in a shard, so numeric order is log order. A
//! child's numbers are above those of its parents, because its creation second is.

use std::fmt;
use std::str::FromStr;

use ethnum::U256;

use crate::{ShardId, UnixMillis, visible};

/// A record's position in its shard. Rises strictly; gaps are normal.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SequenceNumber(U256);

/// The string is not a sequence number of this layout.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("`{}` is not a sequence number: expected 56 digits, as returned by a write or a read", visible(.given))]
pub struct SequenceNumberError {
    /// The given string, cut to 140 characters.
    pub given: String,
}

const RECORD_BITS: u32 = 20;
const INDEX_MAX: u64 = (1 << (63 - RECORD_BITS)) - 1;
const SECS_MASK: u64 = (1 << 36) - 1;

impl SequenceNumber {
    /// The number of record `record` (below 2^20) in the batch at `raft_index` (below 2^43).
    ///
    /// `created` is the creation time of the shard, `arrived` the arrival time of the batch.
    pub fn new(created: UnixMillis, shard: ShardId, raft_index: u64, record: u32, arrived: UnixMillis) -> Self {
        let record = u64::from(record).min((1 << RECORD_BITS) - 1);
        let counter = raft_index.min(INDEX_MAX) << RECORD_BITS | record;
        Self::from_fields(created.secs(), shard, counter, arrived.secs())
    }

    /// The first number of a shard: below all its records and above those of its parents.
    pub fn shard_start(created: UnixMillis, shard: ShardId) -> Self {
        Self::from_fields(created.secs(), shard, 0, created.secs())
    }

    /// The last number that a shard can give: above all its records and below those of its children.
    pub fn shard_end(created: UnixMillis, shard: ShardId) -> Self {
        Self::from_fields(created.secs(), shard, i64::MAX as u64, SECS_MASK)
    }

    fn from_fields(created_secs: u64, shard: ShardId, counter: u64, record_secs: u64) -> Self {
        let wide = |field: u64| U256::from(field);
        SequenceNumber(
            wide(2) << 184
                | wide(created_secs & SECS_MASK) << 148
                | wide(u64::from(shard.0 & 15)) << 144
                | wide(counter) << 80
                | wide(record_secs & SECS_MASK) << 36
                | wide(u64::from(shard.0)) << 4
                | wide(2),
        )
    }

    fn field(self, low_bit: u32, mask: u64) -> u64 {
        (self.0 >> low_bit).as_u64() & mask
    }

    /// Raft log index of the batch that holds the record.
    pub fn raft_index(self) -> u64 {
        self.field(80, i64::MAX as u64) >> RECORD_BITS
    }

    /// Index of the record in its batch, from 0.
    pub fn record(self) -> u32 {
        (self.field(80, i64::MAX as u64) & ((1 << RECORD_BITS) - 1)) as u32
    }

    /// The shard of the record.
    pub fn shard(self) -> ShardId {
        ShardId(self.field(4, u64::from(u32::MAX)) as u32)
    }

    /// The number of the record that is `records` places later in the same batch.
    pub fn later_in_batch(self, records: u32) -> SequenceNumber {
        SequenceNumber(self.0 + (U256::from(records) << 80))
    }

    /// The number below this one. The record at the start of a batch lies after it and after all earlier batches.
    pub fn before(self) -> SequenceNumber {
        let is_first = self.field(80, i64::MAX as u64) == 0;
        if is_first { self } else { SequenceNumber(self.0 - (U256::ONE << 80)) }
    }

    /// The second in which the shard was created.
    pub fn created_secs(self) -> u64 {
        self.field(148, SECS_MASK)
    }

    /// The second in which the record arrived.
    pub fn record_secs(self) -> u64 {
        self.field(36, SECS_MASK)
    }

    /// The 32 big-endian bytes of the number, for storing and comparing.
    pub fn to_be_bytes(self) -> [u8; 32] {
        self.0.to_be_bytes()
    }
}

impl FromStr for SequenceNumber {
    type Err = SequenceNumberError;

    fn from_str(given: &str) -> Result<Self, Self::Err> {
        let error = || SequenceNumberError { given: given.chars().take(140).collect() };
        if given.is_empty() || given.starts_with('0') || !given.bytes().all(|b| b.is_ascii_digit()) {
            return Err(error());
        }
        let number = U256::from_str_radix(given, 10).map_err(|_| error())?;
        let fits = number >> 184u32 == U256::from(2u8) && number & 15 == 2;
        let counter_fits = (number >> 80u32).as_u64() <= i64::MAX as u64;
        if fits && counter_fits { Ok(SequenceNumber(number)) } else { Err(error()) }
    }
}

/// Every number has this many digits, because 2 << 184 has as many as 3 << 184.
const DIGITS: usize = 56;
/// Number of digits that fit into one machine word.
const WORD_DIGITS: usize = 19;

impl SequenceNumber {
    /// The decimal digits in ASCII.
    ///
    /// The Kinesis front formats one number for each record that it returns. So this divides machine words,
    /// which is faster than the general division of 256-bit numbers.
    pub fn digits(self) -> [u8; DIGITS] {
        let (high, low) = self.0.into_words();
        let mut words = [high as u64, (low >> 64) as u64, low as u64];
        let mut digits = [b'0'; DIGITS];
        let mut buffer = itoa::Buffer::new();
        for chunk in digits.rchunks_mut(WORD_DIGITS) {
            let rest = divide(&mut words, 10u64.pow(WORD_DIGITS as u32)) % 10u64.pow(chunk.len() as u32);
            let (text, end) = (buffer.format(rest).as_bytes(), chunk.len());
            chunk[end - text.len()..].copy_from_slice(text);
        }
        digits
    }
}

impl fmt::Display for SequenceNumber {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(std::str::from_utf8(&self.digits()).expect("digits are ASCII"))
    }
}

/// Divides a number in place, highest word first, and returns the remainder.
fn divide(words: &mut [u64; 3], divisor: u64) -> u64 {
    words.iter_mut().fold(0, |rest, word| {
        let part = u128::from(rest) << 64 | u128::from(*word);
        *word = (part / u128::from(divisor)) as u64;
        (part % u128::from(divisor)) as u64
    })
}

impl fmt::Debug for SequenceNumber {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}.{}", self.shard(), self.raft_index(), self.record())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// An example number from the service's own documentation.
    const AWS_EXAMPLE: &str = "49590338271490256608559692538361571095921575989136588898";

    #[test]
    fn the_services_own_numbers_decode() {
        let number: SequenceNumber = AWS_EXAMPLE.parse().unwrap();
        assert_eq!(number.created_secs(), 1_542_776_258);
        assert_eq!(number.record_secs(), 1_545_084_650);
        assert_eq!(number.to_string(), AWS_EXAMPLE);
    }

    #[test]
    fn numbers_of_other_layouts_are_refused() {
        for bad in ["", "0", "12", "049", "4x", "99999999999999999999999999999999999999999999999999999999"] {
            assert!(bad.parse::<SequenceNumber>().is_err(), "{bad}");
        }
    }

    #[test]
    fn records_of_a_batch_have_consecutive_numbers() {
        let at = |record| SequenceNumber::new(UnixMillis(7_000), ShardId(3), 9, record, UnixMillis(8_000));
        assert_eq!((at(0).later_in_batch(3), at(10).later_in_batch(0)), (at(3), at(10)));
    }

    #[test]
    fn no_record_lies_between_a_number_and_the_one_before_it() {
        let at = |index, record| SequenceNumber::new(UnixMillis(7_000), ShardId(3), index, record, UnixMillis(8_000));
        assert_eq!(at(9, 3).before(), at(9, 2));
        assert_eq!(at(9, 0).before(), at(8, u32::MAX));
        let first = SequenceNumber::shard_start(UnixMillis(7_000), ShardId(3));
        assert_eq!(first.before(), first);
    }

    proptest! {
        #[test]
        fn fields_and_text_read_back(
            created in 0u64..(1 << 35), shard: u32, index in 0u64..(1 << 43), record in 0u32..(1 << 20), at in 0u64..(1 << 35),
        ) {
            let number = SequenceNumber::new(UnixMillis(created * 1000), ShardId(shard), index, record, UnixMillis(at * 1000));
            prop_assert_eq!((number.created_secs(), number.record_secs()), (created, at));
            prop_assert_eq!((number.raft_index(), number.record(), number.shard()), (index, record, ShardId(shard)));
            prop_assert_eq!(number.to_string().parse(), Ok(number));
            prop_assert_eq!(number.to_string(), number.0.to_string());
        }

        #[test]
        fn order_is_log_order(a in 0u64..(1 << 43), i in 0u32..(1 << 20), b in 0u64..(1 << 43), j in 0u32..(1 << 20), t in 0u64..(1 << 40), u in 0u64..(1 << 40)) {
            let at = |index, record, time| SequenceNumber::new(UnixMillis(7_000), ShardId(3), index, record, UnixMillis(time));
            prop_assume!((a, i) != (b, j));
            prop_assert_eq!(at(a, i, t) < at(b, j, u), (a, i) < (b, j));
        }

        #[test]
        fn a_child_created_a_second_later_lies_above(index in 0u64..(1 << 43), parent: u32, child: u32) {
            let last = SequenceNumber::new(UnixMillis(7_000), ShardId(parent), index, 0, UnixMillis(9_000_000));
            prop_assert!(last < SequenceNumber::shard_start(UnixMillis(8_000), ShardId(child)));
        }
    }
}
