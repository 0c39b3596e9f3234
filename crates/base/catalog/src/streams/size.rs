//! The limit on the bytes of a stream, and what follows from it. Pure.
//!
//! The limit is for all shards together, closed ones too. So neither uneven keys nor reshards change how much a stream
//! may hold.

use serde::{Deserialize, Serialize};
use thalweg_types::UnixMillis;

/// The smallest limit. A smaller number is more likely a size without its unit.
pub(crate) const SIZE_LIMIT_BYTES_MIN: u64 = 1024;
/// A drop frees this fraction of the limit, so that the next one is not due at once.
const DROPPED_FRACTION: u64 = 8;
/// Room below this fraction of the limit is not divided among nodes any further.
const UNDIVIDED_FRACTION: u64 = 64;

/// How many bytes a stream may hold: those of its batches as they are stored, in one replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SizeLimit {
    /// At least 1 KiB.
    pub bytes: u64,
    /// What happens at the limit.
    pub when_full: WhenFull,
}

/// What a stream does at its limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WhenFull {
    /// It refuses writes.
    #[default]
    Refuse,
    /// It deletes its oldest records, handled or not.
    DropOldest,
}

impl WhenFull {
    /// The word for it in commands and metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            WhenFull::Refuse => "refuse",
            WhenFull::DropOldest => "drop-oldest",
        }
    }
}

/// Consecutive batches of a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ByteSpan {
    /// None of them arrived earlier.
    pub since: UnixMillis,
    /// Their size.
    pub bytes: u64,
}

impl SizeLimit {
    /// Whether a stream of this size refuses writes.
    pub fn refuses_at(self, stream_bytes: u64) -> bool {
        self.when_full == WhenFull::Refuse && stream_bytes >= self.bytes
    }

    /// Whether a stream of this size drops records.
    pub fn drops_at(self, stream_bytes: u64) -> bool {
        self.when_full == WhenFull::DropOldest && stream_bytes > self.bytes
    }

    /// The bytes that each of the `nodes` with open shards may accept before it measures the stream again.
    pub fn share(self, stream_bytes: u64, nodes: usize) -> u64 {
        let room = self.bytes.saturating_sub(stream_bytes);
        (room / nodes.max(1) as u64).max(room.min(self.bytes / UNDIVIDED_FRACTION))
    }

    /// The time before which a stream with these spans, of any shards, drops its records. At least seven eighths of the
    /// limit stay, however coarse the spans are, and also if those of some shards are missing.
    pub fn drop_before(self, mut spans: Vec<ByteSpan>) -> Option<UnixMillis> {
        spans.sort_by_key(|span| span.since);
        let mut missing = self.bytes - self.bytes / DROPPED_FRACTION;
        while let Some(kept) = spans.pop() {
            missing = missing.saturating_sub(kept.bytes);
            if missing == 0 {
                return spans.first().filter(|oldest| oldest.since < kept.since).map(|_| kept.since);
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_drop_keeps_seven_eighths_of_the_limit_and_no_span_more(spans in vec((0..50u64, 1..900u64), 0..60)) {
            let limit = SizeLimit { bytes: 8_000, when_full: WhenFull::DropOldest };
            let spans: Vec<_> = spans.into_iter().map(|(ms, bytes)| ByteSpan { since: UnixMillis(ms), bytes }).collect();
            let since = |ms| spans.iter().filter(|span| span.since.0 >= ms).map(|span| span.bytes).sum::<u64>();
            let before = limit.drop_before(spans.clone());
            prop_assert!(before.is_none_or(|before| (7_000..since(0)).contains(&since(before.0))));
            let oldest_kept = before.or(spans.iter().map(|span| span.since).min()).unwrap_or_default();
            prop_assert!(since(oldest_kept.0 + 1) < 7_000);
        }

        #[test]
        fn the_shares_of_all_nodes_are_about_the_room(stream_bytes in 0..7_000u64, nodes in 1..9usize) {
            let limit = SizeLimit { bytes: 6_400, when_full: WhenFull::Refuse };
            let share = limit.share(stream_bytes, nodes);
            prop_assert_eq!(share == 0, limit.refuses_at(stream_bytes));
            prop_assert!(share == 0 || stream_bytes + share * nodes as u64 <= 6_400 + 100 * (nodes as u64 - 1));
        }
    }
}
