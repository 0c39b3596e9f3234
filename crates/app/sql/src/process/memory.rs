//! The budget of memory for the processes that compute statements. Pure, but for [`used_bytes`].
//!
//! It is measured from outside, because DataFusion counts neither plans nor the values of expressions.

use std::fmt::Display;
use std::time::Duration;

use thalweg_input::size;

use crate::SqlError;

const MIB: u64 = 1024 * 1024;
/// What a process has without a statement. It does not count.
const IDLE_BYTES: u64 = 32 * MIB;
/// A process with more is taken to use the memory pool. It is also the least that the others leave to a process.
const BUSY_BYTES: u64 = 64 * MIB;
/// For pages, batches and plans, however small the pool is.
const SPARE_BYTES: u64 = 256 * MIB;
/// About the fastest that a process fills memory.
const BYTES_PER_MS: u64 = 8 * MIB;
const PAUSE_MS_MIN: u64 = 5;
const PAUSE_MS_MAX: u64 = 200;

/// Its functions take the bytes that each process uses.
#[derive(Clone, Copy, Debug)]
pub(super) struct Budget {
    /// What all together may keep for sorting, grouping and joining.
    pub(super) pool_bytes: u64,
}

impl Budget {
    fn bytes_max(self) -> u64 {
        self.pool_bytes.saturating_mul(2).saturating_add(SPARE_BYTES)
    }

    fn free_bytes(self, used: &[u64]) -> Option<u64> {
        self.bytes_max().checked_sub(used.iter().map(|bytes| bytes.saturating_sub(IDLE_BYTES)).sum())
    }

    /// The largest process, if all together have too much.
    pub(super) fn to_end(self, used: &[u64]) -> Option<usize> {
        (0..used.len()).max_by_key(|nth| used[*nth]).filter(|_| self.free_bytes(used).is_none())
    }

    /// The part of the pool that a process has to leave to the others. It keeps at least an equal share.
    pub(super) fn taken_by_others(self, used: &[u64], nth: usize) -> u64 {
        let busy = used.iter().enumerate().filter(|(other, bytes)| *other != nth && **bytes > BUSY_BYTES);
        let share = (self.pool_bytes / (busy.clone().count() as u64 + 1)).max(BUSY_BYTES);
        busy.map(|(_, bytes)| bytes - BUSY_BYTES).sum::<u64>().min(self.pool_bytes.saturating_sub(share))
    }

    /// The time in which the processes cannot get far beyond the budget.
    pub(super) fn pause(self, used: &[u64]) -> Duration {
        Duration::from_millis((self.free_bytes(used).unwrap_or(0) / BYTES_PER_MS).clamp(PAUSE_MS_MIN, PAUSE_MS_MAX))
    }

    pub(super) fn refusal(self) -> SqlError {
        SqlError::Limit(format!(
            "the statement needs too much memory: the limit is {} for all statements together; use smaller values, or \
             raise --memory",
            size::format(self.bytes_max())
        ))
    }
}

/// The memory of a process, without the program's code; 0 if the system does not tell.
pub(super) fn used_bytes(process: impl Display) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).unwrap_or_default();
    let kib =
        |name| status.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next()?.parse::<u64>().ok());
    ["RssAnon:", "VmSwap:"].into_iter().filter_map(kib).sum::<u64>() * 1024
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn only_the_largest_process_ends_and_each_keeps_an_equal_share(
            pool_bytes in 0..2_048 * MIB,
            used in prop::collection::vec(0..1_024 * MIB, 1..8),
        ) {
            let budget = Budget { pool_bytes };
            let total: u64 = used.iter().sum();
            match budget.to_end(&used) {
                Some(nth) => prop_assert!(total > budget.bytes_max() && used.iter().all(|bytes| *bytes <= used[nth])),
                None => prop_assert!(total <= budget.bytes_max() + IDLE_BYTES * used.len() as u64),
            }
            prop_assert!(pool_bytes - budget.taken_by_others(&used, 0) >= pool_bytes / used.len() as u64);
            prop_assert_eq!(budget.taken_by_others(&[used[0], IDLE_BYTES], 0), 0);
        }
    }
}
