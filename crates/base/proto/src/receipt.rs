//! The receipt of a record in a queue, as text: `r-SHARD-GENERATION-PLACE-RECEIVED`, with `d` for a dead letter.
//!
//! It is not signed: a caller that may acknowledge the records of a queue could do that with any of them anyway.

use std::fmt;

use thalweg_types::ShardId;

/// Most records of a receive, and most receipts of any other call.
pub const RECEIPTS_MAX: usize = 500;

/// Names one delivery of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Receipt {
    /// Whether it was received as a dead letter.
    pub is_dead_letter: bool,
    /// The shard of the record.
    pub shard: ShardId,
    /// The generation of the queue.
    pub generation: u64,
    /// Where the record is in its shard.
    pub place: u64,
    /// When it was received, in milliseconds since the epoch. No two deliveries of a record have the same time.
    pub received_ms: u64,
}

impl Receipt {
    /// `None` if the text is no receipt.
    pub fn parse(text: &str) -> Option<Receipt> {
        let mut parts = text.split('-');
        let is_dead_letter = match parts.next()? {
            "r" => false,
            "d" => true,
            _ => return None,
        };
        let mut number = || u64::from_str_radix(parts.next()?, 16).ok();
        let (shard, generation) = (ShardId(u32::try_from(number()?).ok()?), number()?);
        let receipt = Receipt { is_dead_letter, shard, generation, place: number()?, received_ms: number()? };
        parts.next().is_none().then_some(receipt)
    }
}

impl fmt::Display for Receipt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Receipt { is_dead_letter, shard: ShardId(shard), generation, place, received_ms } = self;
        let kind = if *is_dead_letter { 'd' } else { 'r' };
        write!(f, "{kind}-{shard:x}-{generation:x}-{place:x}-{received_ms:x}")
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn receipts_read_back(is_dead_letter: bool, shard: u32, generation: u64, place: u64, received_ms: u64) {
            let receipt = Receipt { is_dead_letter, shard: ShardId(shard), generation, place, received_ms };
            prop_assert_eq!(Receipt::parse(&receipt.to_string()), Some(receipt));
            prop_assert_eq!(Receipt::parse(&format!("{receipt}-0")), None);
        }

        #[test]
        fn any_text_is_a_receipt_or_none(text in "[rd0-9a-g+-]{0,40}|.*") {
            let _ = Receipt::parse(&text);
        }
    }
}
