//! The hash ranges with which the target begins, and the splits and merges that produce them.
//!
//! CreateStream makes only equal ranges, whereas the oldest shards of the source can have any.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_types::{HashKey, HashRange, ShardId};

/// A shard of either side.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Shard {
    pub(crate) id: ShardId,
    pub(crate) range: HashRange,
    pub(crate) parents: Vec<ShardId>,
    pub(crate) is_open: bool,
}

/// The listed shards of one side.
pub(crate) type Shards = BTreeMap<ShardId, Shard>;

/// A change of the target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reshard {
    Split { shard: ShardId, at: HashKey },
    Merge { lower: ShardId, upper: ShardId },
}

/// The oldest shards of the source, by range. They include the expired parent of a merge whose other parent is listed.
/// `None` if they do not cover every hash key once.
pub(crate) fn roots(source: &Shards) -> Option<Vec<Shard>> {
    let mut roots = Vec::new();
    for shard in source.values() {
        let (listed, expired): (Vec<ShardId>, Vec<ShardId>) =
            shard.parents.iter().partition(|parent| source.contains_key(parent));
        match (&listed[..], &expired[..]) {
            ([], _) => roots.push(shard.clone()),
            ([listed], [expired]) => {
                let range = remainder(shard.range, source[listed].range)?;
                roots.push(Shard { id: *expired, range, parents: Vec::new(), is_open: false });
            }
            _ => {}
        }
    }
    roots.sort_by_key(|root| root.range);
    let covered = roots.iter().skip(1).try_fold(roots.first()?.range, |all, next| all.merged_with(&next.range))?;
    (covered == HashRange::FULL).then_some(roots)
}

fn remainder(whole: HashRange, part: HashRange) -> Option<HashRange> {
    match whole.split_at(part.start()) {
        Some((lower, _)) => Some(lower),
        None => Some(whole.split_at(HashKey(part.end().0.checked_add(1)?))?.1),
    }
}

/// The shard count from which the fewest reshards lead to these ranges.
pub(crate) fn initial_count(wanted: &[HashRange]) -> u32 {
    let count = wanted.len() as u32;
    if HashRange::tile(count) == wanted { count } else { 1 }
}

/// Independent reshards that bring the target closer to the wanted ranges; none once it has them.
///
/// They close only shards that the result does not contain, so an outdated plan of another copy is merely refused.
pub(crate) fn next_reshards(target: &Shards, wanted: &[HashRange]) -> Vec<Reshard> {
    let starts: BTreeSet<HashKey> = wanted.iter().map(HashRange::start).collect();
    let mut open: Vec<&Shard> = target.values().filter(|shard| shard.is_open).collect();
    open.sort_by_key(|shard| shard.range);
    let split = |shard: &&Shard| {
        let inside = starts.range(shard.range.start()..=shard.range.end()).filter(|key| **key > shard.range.start());
        let inside: Vec<&HashKey> = inside.collect();
        Some(Reshard::Split { shard: shard.id, at: **inside.get(inside.len() / 2)? })
    };
    let mut reshards: Vec<Reshard> = open.iter().filter_map(split).collect();
    if reshards.is_empty() {
        let mut open = open.into_iter().peekable();
        while let Some(lower) = open.next() {
            let upper = open.next_if(|upper| !starts.contains(&upper.range.start()));
            reshards.extend(upper.map(|upper| Reshard::Merge { lower: lower.id, upper: upper.id }));
        }
    }
    reshards
}

#[cfg(test)]
pub(crate) mod tests {
    use proptest::prelude::*;

    use super::*;

    pub(crate) fn created(count: u32) -> Shards {
        let shard = |(id, range)| (ShardId(id), Shard { id: ShardId(id), range, parents: Vec::new(), is_open: true });
        (0..).zip(HashRange::tile(count)).map(shard).collect()
    }

    pub(crate) fn apply(shards: &mut Shards, reshard: Reshard) {
        let (parents, ranges) = match reshard {
            Reshard::Split { shard, at } => {
                (vec![shard], <[_; 2]>::from(shards[&shard].range.split_at(at).unwrap()).to_vec())
            }
            Reshard::Merge { lower, upper } => {
                (vec![lower, upper], vec![shards[&lower].range.merged_with(&shards[&upper].range).unwrap()])
            }
        };
        for parent in &parents {
            assert!(std::mem::take(&mut shards.get_mut(parent).unwrap().is_open), "{parent} is closed");
        }
        for range in ranges {
            let id = ShardId(shards.keys().last().unwrap().0 + 1);
            shards.insert(id, Shard { id, range, parents: parents.clone(), is_open: true });
        }
    }

    pub(crate) fn open(shards: &Shards) -> Vec<&Shard> {
        let mut open: Vec<&Shard> = shards.values().filter(|shard| shard.is_open).collect();
        open.sort_by_key(|shard| shard.range);
        open
    }

    /// A stream after random reshards, whose oldest closed shards have expired one by one.
    pub(crate) fn histories() -> impl Strategy<Value = Shards> {
        let steps = proptest::collection::vec((any::<bool>(), 0..99usize, 1..7u32), 0..14);
        (1..5u32, steps, 0..9usize).prop_map(|(count, steps, expired)| {
            let mut shards = created(count);
            let mut closed = Vec::new();
            for (is_merge, nth, seventh) in steps {
                let open = open(&shards);
                let lower = open[nth % open.len()];
                let upper = open.get(nth % open.len() + 1).filter(|_| is_merge);
                closed.extend([lower.id].into_iter().chain(upper.map(|upper| upper.id)));
                let split = Reshard::Split { shard: lower.id, at: lower.range.part(seventh, 7).start() };
                let reshard = upper.map_or(split, |upper| Reshard::Merge { lower: lower.id, upper: upper.id });
                apply(&mut shards, reshard);
            }
            shards.retain(|id, _| !closed.iter().take(expired).any(|expired| expired == id));
            shards
        })
    }

    /// A target of `count` shards that has been brought to the ranges of these roots.
    pub(crate) fn prepared(count: u32, roots: &[Shard]) -> Shards {
        let wanted: Vec<HashRange> = roots.iter().map(|root| root.range).collect();
        let mut target = created(count);
        while let reshards @ [_, ..] = &next_reshards(&target, &wanted)[..] {
            reshards.iter().for_each(|reshard| apply(&mut target, *reshard));
        }
        target
    }

    proptest! {
        #[test]
        fn any_target_reaches_the_oldest_ranges_of_any_source(source in histories(), count in 1..7u32) {
            let roots = roots(&source).unwrap();
            let target = prepared(count, &roots);
            prop_assert!(open(&target).iter().map(|shard| shard.range).eq(roots.iter().map(|root| root.range)));
        }
    }

    #[test]
    fn a_list_with_a_gap_has_no_roots() {
        let mut source = created(3);
        source.remove(&ShardId(1));
        assert_eq!(roots(&source), None);
        assert_eq!(roots(&Shards::new()), None);
    }
}
