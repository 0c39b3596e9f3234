//! Ids for a history that continues from an older state: after a restore, a failover, a recovery or a rollback. Pure.
//!
//! The lost history has used ids that the older state does not know, and so has every earlier restore of the same backup.
//! A consumer that has read a shard of one history would mistake a new shard with the same id for it, and skip records. So
//! the new ids come from the clock, which all histories share.
//!
//! Holds: two histories use different ids unless the earlier one has used more than four per second since it began, or
//! the clock was set back.

use thalweg_types::{ShardId, UnixMillis};

/// The clock's id 0: the start of 2026.
const EPOCH: UnixMillis = UnixMillis(1_767_225_600_000);
/// Four ids per second keep shard ids below 2^31, which some clients assume, until 2041.
const MILLIS_PER_ID: u64 = 250;
/// A clock beyond this id is not used, because a backup with a shard id above 2^31 cannot be restored.
const CLOCK_IDS_END: u64 = 2_000_000_000;
/// The size of a jump that does not follow the clock.
const STEP: u64 = 1_000_000;

/// The first id of a history that begins at `now`, from a state in which `next` is the first unused id.
pub(crate) fn first_id(next: u64, now: UnixMillis) -> u64 {
    let clock = now.0.saturating_sub(EPOCH.0) / MILLIS_PER_ID;
    if next < clock && clock < CLOCK_IDS_END {
        return clock;
    }
    // The ids are ahead of the clock. Its lower digits still distinguish two restores of one backup.
    (next / STEP + 1) * STEP + clock % STEP
}

/// [`first_id`] for the shards of a stream.
pub(crate) fn first_shard_id(next: ShardId, now: UnixMillis) -> ShardId {
    ShardId(u32::try_from(first_id(next.0.into(), now)).unwrap_or(next.0))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_first_id_is_unused_and_fits_into_31_bits_whatever_the_clock_says(next in 0..CLOCK_IDS_END, now in 0..1u64 << 45) {
            prop_assert!((next + 1..1 << 31).contains(&first_id(next, UnixMillis(now))));
        }

        #[test]
        fn two_restores_of_one_backup_share_no_id(
            next in prop_oneof![1..10_000u64, 1_900_000_000..CLOCK_IDS_END],
            first_secs in 3_600..400_000_000u64,
            shards in 1..10_000u64,
            later_secs in 0..86_400u64,
        ) {
            let first = UnixMillis(EPOCH.0 + first_secs * 1_000);
            let second = UnixMillis(first.0 + shards * MILLIS_PER_ID + later_secs * 1_000);
            prop_assert!(first_id(next, first).abs_diff(first_id(next, second)) >= shards);
        }
    }
}
