//! Pairs each source shard with a target shard of the same range, and repeats the source's splits and merges.
//!
//! Holds: a target shard is closed only after its pair was saved as done. Any other closed shard, and any child with
//! another range, is therefore the work of someone else. A child is paired only after its parents are done, which keeps
//! the records of a key in order.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use thalweg_types::{HashRange, ShardId};

use super::comparison::Compared;
use super::layout::{Reshard, Shard, Shards};
use super::position::Position;

/// A source shard and its copy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pair {
    /// The shard of the source.
    pub source: ShardId,
    /// The shard of the target.
    pub target: ShardId,
    pub(crate) range: HashRange,
    /// The paired parents in the source.
    pub(crate) parents: Vec<ShardId>,
}

/// What is saved about a pair.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardState {
    /// The two shards.
    pub pair: Pair,
    /// Whether the source shard is closed and has been copied to its end.
    pub is_done: bool,
    /// Whether the user has accepted that records may be missing.
    pub has_gap: bool,
    pub(crate) position: Position,
    pub(crate) compared: Compared,
}

impl ShardState {
    /// The number of copied records.
    pub fn records(&self) -> u64 {
        self.position.records()
    }

    /// The number of records that were read from both sides and are equal.
    pub fn equal_records(&self) -> u64 {
        self.compared.equal
    }
}

/// The pairs by their source shard.
pub(crate) type States = BTreeMap<ShardId, ShardState>;

/// What to do next.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Plan {
    pub(crate) reshards: Vec<Reshard>,
    /// The children that both sides have, and that are not saved yet.
    pub(crate) pairs: Vec<Pair>,
    /// Source shards that expired before they were done.
    pub(crate) expired: Vec<ShardId>,
    /// Whether a shard is done, and some child of it is not paired yet.
    pub(crate) awaits_children: bool,
}

/// Why the two sides cannot be paired any further.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Broken {
    /// Someone else has closed this target shard.
    Foreign(ShardId),
    /// The children of this source shard have expired unseen.
    Lineage(ShardId),
}

/// A list may be outdated, but shard IDs only rise.
pub(crate) fn has_expired(listed: &Shards, shard: ShardId) -> bool {
    !listed.contains_key(&shard) && listed.keys().next_back().is_some_and(|last| *last > shard)
}

pub(crate) fn children(listed: &Shards) -> BTreeMap<ShardId, Vec<&Shard>> {
    let mut children = BTreeMap::<ShardId, Vec<&Shard>>::new();
    for shard in listed.values() {
        shard.parents.iter().for_each(|parent| children.entry(*parent).or_default().push(shard));
    }
    children
}

/// Whether these children have taken over all keys of their parent.
fn succeed(parent: HashRange, children: impl Iterator<Item = HashRange> + Clone) -> bool {
    [parent.start(), parent.end()].into_iter().all(|key| children.clone().any(|child| child.contains(key)))
}

/// `states` must have been read after `target`, because another copy saves a pair as done before it closes the shard.
pub(crate) fn plan(source: &Shards, target: &Shards, states: &States) -> Result<Plan, Broken> {
    let source_children = children(source);
    let target_children = children(target);
    let mut paired_children = BTreeMap::<ShardId, Vec<HashRange>>::new();
    for ShardState { pair, .. } in states.values() {
        pair.parents.iter().for_each(|parent| paired_children.entry(*parent).or_default().push(pair.range));
    }
    let mut plan = Plan::default();
    let mut planned = BTreeSet::new();
    for ShardState { pair, is_done, .. } in states.values() {
        if paired_children.get(&pair.source).is_some_and(|ranges| succeed(pair.range, ranges.iter().copied())) {
            continue;
        }
        let is_closed = target.get(&pair.target).map_or(has_expired(target, pair.target), |shard| !shard.is_open);
        if !is_done {
            if is_closed {
                return Err(Broken::Foreign(pair.target));
            }
            plan.expired.extend(has_expired(source, pair.source).then_some(pair.source));
            continue;
        }
        plan.awaits_children = true;
        let wanted = source_children.get(&pair.source).map_or(&[][..], Vec::as_slice);
        if !succeed(pair.range, wanted.iter().map(|child| child.range)) {
            match has_expired(source, pair.source) {
                true => return Err(Broken::Lineage(pair.source)),
                false => continue,
            }
        }
        let done = |parent| states.get(parent).filter(|state| state.is_done).map(|state| &state.pair);
        let Some(mut parents) = wanted[0].parents.iter().map(done).collect::<Option<Vec<&Pair>>>() else {
            match is_closed {
                true => return Err(Broken::Foreign(pair.target)),
                false => continue,
            }
        };
        if !planned.insert(wanted[0].id) {
            continue;
        }
        parents.sort_by_key(|parent| parent.range);
        if !is_closed {
            plan.reshards.push(match parents[..] {
                [lower, upper] => Reshard::Merge { lower: lower.target, upper: upper.target },
                _ => {
                    let at = wanted.iter().map(|child| child.range.start()).max().expect("there are children");
                    Reshard::Split { shard: pair.target, at }
                }
            });
            continue;
        }
        for child in wanted.iter().filter(|child| !states.contains_key(&child.id)) {
            let mut made = target_children.get(&pair.target).into_iter().flatten();
            let made = made.find(|made| made.range == child.range).ok_or(Broken::Foreign(pair.target))?;
            plan.pairs.push(Pair {
                source: child.id,
                target: made.id,
                range: child.range,
                parents: child.parents.clone(),
            });
        }
    }
    Ok(plan)
}

#[cfg(test)]
pub(crate) mod tests {
    use proptest::prelude::*;
    use thalweg_types::{HashKey, UnixMillis};

    use super::*;
    use crate::rules::layout::roots;
    use crate::rules::layout::tests::{apply, created, histories, open, prepared};

    fn state(pair: Pair, is_done: bool) -> (ShardId, ShardState) {
        let position = Position::new(UnixMillis(0), 24);
        (pair.source, ShardState { pair, is_done, has_gap: false, position, compared: Compared::default() })
    }

    fn begun(source: &Shards) -> (Shards, States) {
        let roots = roots(source).unwrap();
        let target = prepared(1, &roots);
        let pair = |(root, made): (&Shard, &Shard)| {
            let pair = Pair { source: root.id, target: made.id, range: root.range, parents: Vec::new() };
            state(pair, !source.contains_key(&root.id))
        };
        let states = roots.iter().zip(open(&target)).map(pair).collect();
        (target, states)
    }

    /// Imports a source. Each round performs only one step, as a copy does that is killed again and again.
    pub(crate) fn imported(source: &Shards, mut choice: u64) -> (Shards, States) {
        let (mut target, mut states) = begun(source);
        loop {
            let plan = plan(source, &target, &states).unwrap();
            assert_eq!(plan.expired, []);
            let is_ending = |state: &&ShardState| !state.is_done && !source[&state.pair.source].is_open;
            let ending: Vec<ShardId> = states.values().filter(is_ending).map(|state| state.pair.source).collect();
            let steps = ending.len() + plan.reshards.len() + plan.pairs.len();
            if steps == 0 {
                assert!(!plan.awaits_children);
                return (target, states);
            }
            choice = choice.rotate_left(7).wrapping_add(0x9e37_79b9);
            let step = choice as usize % steps;
            if let Some(shard) = ending.get(step) {
                states.get_mut(shard).unwrap().is_done = true;
            } else if let Some(reshard) = plan.reshards.get(step - ending.len()) {
                apply(&mut target, *reshard);
            } else {
                let pair = plan.pairs[step - ending.len() - plan.reshards.len()].clone();
                assert!(pair.parents.iter().all(|parent| states[parent].is_done));
                states.extend([state(pair, false)]);
            }
        }
    }

    proptest! {
        #[test]
        fn every_shard_gets_a_copy_with_its_range_and_its_parents(source in histories(), choice: u64) {
            let (target, states) = imported(&source, choice);
            for shard in source.values() {
                let pair = &states[&shard.id].pair;
                let copy = &target[&pair.target];
                prop_assert_eq!((copy.range, copy.is_open), (shard.range, shard.is_open));
                for parent in shard.parents.iter().filter(|parent| source.contains_key(parent)) {
                    prop_assert!(copy.parents.contains(&states[parent].pair.target));
                }
            }
        }
    }

    #[test]
    fn a_reshard_of_the_target_is_foreign_unless_the_source_had_it_and_was_copied_first() {
        let split = |at| Reshard::Split { shard: ShardId(0), at: HashKey(at) };
        let mut source = created(1);
        apply(&mut source, split(5));
        for (is_done, at, is_foreign) in [(false, 5, true), (true, 6, true), (true, 5, false)] {
            let (mut target, mut states) = begun(&source);
            states.get_mut(&ShardId(0)).unwrap().is_done = is_done;
            apply(&mut target, split(at));
            assert_eq!(plan(&source, &target, &states).err(), is_foreign.then_some(Broken::Foreign(ShardId(0))));
        }
    }

    #[test]
    fn shards_that_expire_before_they_are_copied_are_reported() {
        let mut source = created(1);
        let (target, mut states) = begun(&source);
        apply(&mut source, Reshard::Split { shard: ShardId(0), at: HashKey(5) });
        apply(&mut source, Reshard::Merge { lower: ShardId(1), upper: ShardId(2) });
        source.retain(|_, shard| shard.is_open);
        assert_eq!(plan(&source, &target, &states).unwrap().expired, [ShardId(0)]);
        states.get_mut(&ShardId(0)).unwrap().is_done = true;
        assert_eq!(plan(&source, &target, &states), Err(Broken::Lineage(ShardId(0))));
    }
}
