//! Which small record objects a scheduled backup replaces by larger ones. It copies their records from the cluster again.
//! Pure.
//!
//! Holds: a backup names at most [`SMALL_MAX`] small objects at the end of a shard. Small objects are merged with those of
//! a like size, so how often a record is written grows only with the logarithm of their number.

use crate::written::Part;

/// Small objects at the end of an open shard from which on some are merged.
const SMALL_MAX: usize = 16;

/// The parts, in which objects below `small_bytes` that are due are missing. Nothing before `horizon` can be copied.
pub(crate) fn merged(parts: Vec<Part>, horizon: u64, small_bytes: u64, is_closed: bool) -> Vec<Part> {
    let size = |part: &Part| match part {
        Part::Written(object) if object.bytes < small_bytes => Some(object.bytes),
        _ => None,
    };
    let mut merged = Vec::new();
    let mut rest = &parts[..];
    while let Some(first) = rest.first() {
        let sizes: Vec<u64> = rest.iter().map_while(size).collect();
        if sizes.is_empty() {
            merged.push(first.clone());
            rest = &rest[1..];
            continue;
        }
        let length = sizes.len() + usize::from(matches!(rest.get(sizes.len()), Some(Part::Missing(..))));
        let (run, after) = rest.split_at(length);
        let grows = after.is_empty() && !is_closed && sizes.iter().sum::<u64>() < small_bytes;
        match first_to_merge(&sizes, grows) {
            Some(at) => {
                merged.extend_from_slice(&run[..at]);
                merged.push(Part::Missing(run[at].range().start.max(horizon), run[length - 1].range().end));
            }
            None => merged.extend_from_slice(run),
        }
        rest = after;
    }
    merged
}

/// From which one on small objects of these sizes are merged. If the run `grows`, more are to become one object with them.
fn first_to_merge(sizes: &[u64], grows: bool) -> Option<usize> {
    if !grows {
        return (sizes.len() > 1).then_some(0);
    }
    let is_outweighed = |at: &usize| sizes[*at] <= sizes[at + 1..].iter().sum();
    (sizes.len() >= SMALL_MAX).then(|| (0..sizes.len()).find(is_outweighed).unwrap_or(sizes.len() - 2))
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use proptest::prelude::*;

    use super::*;
    use crate::layout::{ObjectKind, RecordObject};

    const SMALL_BYTES: u64 = 1 << 20;

    /// Each index is one byte.
    fn written(Range { start, end }: Range<u64>) -> Part {
        let (sha256, kind) = (String::new(), ObjectKind::Recent);
        Part::Written(RecordObject {
            first: start,
            next: end,
            records: 1,
            bytes: end - start,
            sha256,
            kind,
            keeps_headers: false,
        })
    }

    /// The objects after backups that each find so many new bytes, and the bytes that were written.
    fn after_backups(new_bytes: impl IntoIterator<Item = u64>) -> (Vec<Part>, u64) {
        let (mut objects, mut end, mut bytes) = (Vec::new(), 0, 0);
        for new in new_bytes {
            objects.push(Part::Missing(end, end + new));
            end += new;
            objects = merged(objects, 0, SMALL_BYTES, false);
            for part in objects.iter_mut().filter(|part| matches!(part, Part::Missing(..))) {
                bytes += part.range().end - part.range().start;
                *part = written(part.range());
            }
        }
        (objects, bytes)
    }

    #[test]
    fn a_week_of_backups_leaves_few_objects_and_writes_each_record_a_few_times() {
        let backups: u64 = 7 * 2_880;
        let (objects, bytes) = after_backups((0..backups).map(|_| 100));
        assert!(objects.len() <= SMALL_MAX + 2, "{}", objects.len());
        assert!(bytes <= u64::from(backups.ilog2()) * backups * 100, "{}", bytes / backups / 100);
    }

    proptest! {
        #[test]
        fn the_objects_tile_the_log_and_few_are_small(new in prop::collection::vec(prop_oneof![9 => 1..9_000_u64, 1 => 1..3 * SMALL_BYTES], 1..200)) {
            let (objects, _) = after_backups(new.clone());
            let end = objects.iter().try_fold(0, |at, part| (part.range().start == at).then(|| part.range().end));
            prop_assert_eq!(end, Some(new.iter().sum()));
            let large = objects.iter().filter(|part| part.range().count() as u64 >= SMALL_BYTES).count();
            prop_assert!(objects.len() <= 2 * large + SMALL_MAX, "{} objects, {large} large", objects.len());
        }
    }

    #[test]
    fn a_closed_shard_gets_one_object_without_what_has_expired() {
        let parts = vec![written(2..10), written(10..20), Part::Missing(20, 22)];
        assert_eq!(merged(parts.clone(), 5, SMALL_BYTES, false), parts);
        assert_eq!(merged(parts, 5, SMALL_BYTES, true), [Part::Missing(5, 22)]);
        let done = vec![written(5..21), Part::Missing(21, 22)];
        assert_eq!(merged(done.clone(), 5, SMALL_BYTES, true), done);
    }
}
