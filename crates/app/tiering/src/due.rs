//! When the oldest local records of a shard are tiered. Pure.
//!
//! Records that are older than `keep_local` wait until they fill an object, but not for more than a quarter of that time. So
//! a slow shard writes few objects, and the disks hold at most a quarter more than was asked for.

use std::time::Duration;

use thalweg_catalog::ByteSpan;
use thalweg_types::UnixMillis;

/// With four objects a day, the listing of a shard has two pages in a year.
const WAIT_MAX: Duration = Duration::from_secs(6 * 3_600);
const MIB: usize = 1024 * 1024;
/// As large as the record objects of backups.
const OBJECT_BYTES_MAX: usize = 56 * MIB;

/// The local records of a shard.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Local<'a> {
    /// When the oldest one arrived.
    pub(crate) oldest: UnixMillis,
    /// When the newest one did, if no other can follow.
    pub(crate) sealed_after: Option<UnixMillis>,
    /// Their sizes, oldest first.
    pub(crate) spans: &'a [ByteSpan],
}

/// The size at which an object is full. Two fit into the memory for tiering.
pub(crate) fn object_bytes(memory_bytes: usize) -> usize {
    (memory_bytes / 2).saturating_sub(2 * MIB).clamp(MIB, OBJECT_BYTES_MAX)
}

/// Records that arrived before this time may be tiered.
pub(crate) fn cutoff(keep_local: Duration, now: UnixMillis) -> UnixMillis {
    now.minus_ms(keep_local.as_millis() as u64)
}

/// The time after which the next object is due.
pub(crate) fn due_at(local: Local<'_>, keep_local: Duration, object_bytes: usize) -> UnixMillis {
    let waited = UnixMillis(local.oldest.0 + (keep_local / 4).min(WAIT_MAX).as_millis() as u64);
    let mut bytes = 0;
    // A span has arrived as a whole when the next one begins.
    let full = local.spans.windows(2).find_map(|pair| {
        bytes += pair[0].bytes;
        (bytes >= object_bytes as u64).then_some(pair[1].since)
    });
    let complete = [full, local.sealed_after].into_iter().flatten().fold(waited, UnixMillis::min);
    UnixMillis(complete.max(local.oldest).0 + keep_local.as_millis() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u64 = 3_600_000;
    const DAY: Duration = Duration::from_secs(24 * 3_600);

    fn is_due_at(hour: u64, spans: &[(u64, u64)], sealed_hour: Option<u64>) -> bool {
        let spans: Vec<ByteSpan> =
            spans.iter().map(|(hour, bytes)| ByteSpan { since: UnixMillis(hour * HOUR), bytes: *bytes }).collect();
        let sealed_after = sealed_hour.map(|hour| UnixMillis(hour * HOUR));
        due_at(Local { oldest: spans[0].since, sealed_after, spans: &spans }, DAY, 1_000) < UnixMillis(hour * HOUR)
    }

    #[test]
    fn a_slow_shard_waits_a_quarter_longer_than_records_are_kept() {
        let spans = [(10, 5), (11, 5), (12, 5)];
        assert_eq!([34, 40, 41].map(|hour| is_due_at(hour, &spans, None)), [false, false, true]);
    }

    #[test]
    fn a_busy_shard_is_due_as_soon_as_its_old_records_fill_an_object() {
        let spans = [(10, 600), (11, 600), (12, 600), (13, 600)];
        assert_eq!([35, 36, 37].map(|hour| is_due_at(hour, &spans, None)), [false, false, true]);
    }

    #[test]
    fn a_closed_shard_does_not_wait_for_more() {
        let spans = [(10, 5), (11, 5)];
        assert_eq!([35, 36].map(|hour| is_due_at(hour, &spans, Some(11))), [false, true]);
    }

    #[test]
    fn two_objects_fit_into_the_memory_of_all_but_the_smallest_nodes() {
        assert_eq!([0, 16, 128, 4_096].map(|mib| object_bytes(mib * MIB) / MIB), [1, 6, 56, 56]);
    }
}
