//! The borders between the open shards at the end of a scaling.
//!
//! The rule leads to as many splits and merges as in the Kinesis service. Shards are divided into groups
//! of up to four neighbours, because a multiple of 25 % of four shards is a whole number. Each group is
//! divided into equal parts, and the borders between groups stay.
//!
//! ```text
//!   10 shards to 13    │ · · · · │ · · · · │ · · │     4 → 5, 4 → 5, 2 → 3
//!    5 shards to 3     │ · · · · │ · │                 4 → 2, 1 → 1
//! ```
//! Holds: the widest range has at most twice the keys of the narrowest.

use thalweg_types::{HashKey, HashRange};

use super::service_bounds;

/// Most shards in a group.
const GROUP_MAX: u32 = 4;
/// If an existing border is closer to a wanted one than a millionth (2^-20) of an equal range, it is
/// kept instead. Rounding puts equal fractions some keys apart, and users compute split points in
/// floating point.
const SLACK_SHIFT: u32 = 20;

/// The final borders of a scaling from `from` to `target` shards. `open` are the current ones.
///
/// The result depends only on the catalog and does not change after a step of the scaling. So any
/// controller can continue it, even if another version of the program started it.
pub(super) fn wanted(open: &[HashKey], from: u32, target: u32) -> Vec<HashKey> {
    let slack = slack(target);
    let width = u128::MAX / u128::from(target.max(1));
    let is_even = |border: HashKey| (border.0 % width).min(width - border.0 % width) <= slack;
    let kept = |border: HashKey| nearest(open, border, slack).is_some() || is_even(border);
    let borders: Vec<HashKey> = if groups(from, target).skip(1).all(|(group, _)| kept(group.start())) {
        grouped(from, target).collect()
    } else {
        // The shards did not have equal ranges, so all ranges are made equal.
        equal_parts(HashRange::FULL, target).skip(1).collect()
    };
    borders.into_iter().map(|border| nearest(open, border, slack).unwrap_or(border)).collect()
}

/// The `exact` borders without those that are very close to an open one. A split there would leave a shard of a few keys.
/// The open border is removed by a merge first, and then the exact one is wanted again.
pub(super) fn without_slivers(open: &[HashKey], mut exact: Vec<HashKey>) -> Vec<HashKey> {
    let slack = slack(exact.len() as u32 + 1);
    exact.retain(|border| nearest(open, *border, slack).is_none_or(|near| near == *border));
    exact
}

/// Whether `open` are the final borders of some scaling to this number of shards.
pub(super) fn is_final(open: &[HashKey]) -> bool {
    let target = open.len() as u32 + 1;
    let slack = slack(target);
    let fits = |from| grouped(from, target).all(|border| nearest(open, border, slack).is_some());
    (target.div_ceil(2)..=target.saturating_mul(2)).any(fits)
}

fn grouped(from: u32, target: u32) -> impl Iterator<Item = HashKey> {
    groups(from, target).flat_map(|(group, parts)| equal_parts(group, parts)).skip(1)
}

/// The ranges that are divided separately, with the number of parts for each.
fn groups(from: u32, target: u32) -> impl Iterator<Item = (HashRange, u32)> {
    let from = from.max(1);
    let whole = !service_bounds(from).contains(&target);
    // The smallest group of shards that the target divides into a whole number of parts, up to four.
    let size = if whole { from } else { (from / greatest_common_divisor(from, target)).min(GROUP_MAX) };
    let parts_below = move |shard: u32| {
        let (shard, from, target) = (u64::from(shard), u64::from(from), u64::from(target));
        ((2 * shard * target + from) / (2 * from)) as u32
    };
    (0..from).step_by(size as usize).map(move |first| {
        let last = (first + size).min(from) - 1;
        let (low, high) = (HashRange::FULL.part(first, from), HashRange::FULL.part(last, from));
        let group = HashRange::new(low.start(), high.end()).expect("parts rise");
        (group, parts_below(last + 1) - parts_below(first))
    })
}

/// The first hash keys of the equal parts of a range.
fn equal_parts(range: HashRange, count: u32) -> impl Iterator<Item = HashKey> {
    (0..count).map(move |part| range.part(part, count).start())
}

fn slack(target: u32) -> u128 {
    (u128::MAX / u128::from(target.max(1))) >> SLACK_SHIFT
}

/// The existing border that replaces `wanted`, from a rising list.
fn nearest(borders: &[HashKey], wanted: HashKey, slack: u128) -> Option<HashKey> {
    let above = borders.partition_point(|border| *border < wanted);
    let near = &borders[above.saturating_sub(1)..borders.len().min(above + 1)];
    let distance = |border: &HashKey| border.0.abs_diff(wanted.0);
    near.iter().copied().min_by_key(distance).filter(|border| distance(border) <= slack)
}

fn greatest_common_divisor(a: u32, b: u32) -> u32 {
    if b == 0 { a } else { greatest_common_divisor(b, a % b) }
}
