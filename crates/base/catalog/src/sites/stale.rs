//! The streams that a scheduled backup or a standby does not have up to date, while the other streams are.

use serde::{Deserialize, Serialize};
use thalweg_types::UnixMillis;

/// The most streams that are listed by name.
const LISTED_MAX: usize = 200;
/// The most streams that are listed with their error. Streams that fail together usually have one cause.
const EXPLAINED_MAX: usize = 10;
/// The longest error, in bytes.
const WHY_BYTES_MAX: usize = 1_000;

/// A bounded list of stale streams.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StaleStreams {
    /// How many there are, including those that are not listed.
    pub count: u32,
    /// Those that are furthest behind, the oldest first.
    pub oldest: Vec<StaleStream>,
}

/// A stream whose newest records are not protected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StaleStream {
    /// Its name. Empty for the lease tables.
    pub name: String,
    /// The copy contains all records that were acknowledged before this time.
    pub complete_until: UnixMillis,
    /// The error. It may name objects.
    pub why: String,
}

impl StaleStreams {
    /// Sorts the streams, and shortens the list to its bounds.
    pub fn new(mut streams: Vec<StaleStream>) -> StaleStreams {
        let count = u32::try_from(streams.len()).unwrap_or(u32::MAX);
        streams.sort_by(|a, b| (a.complete_until, &a.name).cmp(&(b.complete_until, &b.name)));
        streams.truncate(LISTED_MAX);
        for (place, stream) in streams.iter_mut().enumerate() {
            let bytes = if place < EXPLAINED_MAX { WHY_BYTES_MAX } else { 0 };
            stream.why.truncate(stream.why.floor_char_boundary(bytes));
        }
        StaleStreams { count, oldest: streams }
    }

    /// Whether all streams are up to date.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// The time up to which all streams are complete, if the others are complete up to `others`.
    pub(crate) fn complete_until(&self, others: UnixMillis) -> UnixMillis {
        self.oldest.first().map_or(others, |oldest| oldest.complete_until.min(others))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_list_is_bounded_and_keeps_the_stream_that_is_furthest_behind(
            times in prop::collection::vec(0u64..10_000, 0..500),
        ) {
            let stream = |ms: &u64| StaleStream {
                name: ms.to_string(),
                complete_until: UnixMillis(*ms),
                why: "é".repeat(WHY_BYTES_MAX),
            };
            let stale = StaleStreams::new(times.iter().map(stream).collect());
            prop_assert_eq!(stale.count as usize, times.len());
            prop_assert_eq!(stale.oldest.len(), times.len().min(LISTED_MAX));
            prop_assert!(stale.oldest.iter().map(|it| it.why.len()).sum::<usize>() <= EXPLAINED_MAX * WHY_BYTES_MAX);
            let oldest = times.iter().copied().chain([5_000]).min();
            prop_assert_eq!(Some(stale.complete_until(UnixMillis(5_000)).0), oldest);
        }
    }
}
