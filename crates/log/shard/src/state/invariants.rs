//! What no entry may do to the positions of a shard. Tests and the simulation check it after every entry. A release
//! does not, because the entry is committed, and a panic would stop every replica at every start.

use super::Extent;

/// Panics if applying one entry must not lead from `before` to `after`.
pub(super) fn assert_follows(before: Extent, after: Extent) {
    let check = |holds: bool, rule: &str| assert!(holds, "{rule}: {before:?} became {after:?}");
    let last_index = |extent: Extent| extent.last.map(|last| last.index);
    check(after.kept_first() <= after.horizon(), "no deleted record is readable");
    check(before.kept_first() <= after.kept_first(), "deleted records never return");
    check(before.local_first() <= after.local_first(), "the start of the log never moves back");
    check(before.tiered_next() <= after.tiered_next(), "the cut never moves back");
    check(before.generation <= after.generation, "the tiering location never returns to an earlier one");
    check(last_index(before) <= last_index(after), "sequence numbers never fall");
    check(!before.is_sealed || (after.is_sealed && before.last == after.last), "a sealed shard accepts no batch");
}
