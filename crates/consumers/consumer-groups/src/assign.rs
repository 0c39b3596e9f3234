//! Which member should read which shard. Pure.
//!
//! Holds: each shard has one member, unless all members have as many as they take. The numbers of shards of two members
//! differ by one at most, unless a member takes no more. A shard stays with its member if that fits, so the same input
//! moves nothing. If a member has too many, those whose records have waited longest for their handling stay.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_types::ShardId;

/// Which member reads each shard.
pub(crate) type Assignment = BTreeMap<ShardId, String>;

/// Divides `shards` among `members`, which are given with the most shards that each takes. `current` is the division
/// until now. Of the shards of one member, those with the lowest number in `order` stay.
pub(crate) fn assign(
    shards: &BTreeSet<ShardId>,
    members: &BTreeMap<String, usize>,
    current: &Assignment,
    order: &BTreeMap<ShardId, usize>,
) -> Assignment {
    let mut kept: BTreeMap<&String, Vec<ShardId>> = members.keys().map(|member| (member, Vec::new())).collect();
    for (shard, member) in current.iter().filter(|(shard, _)| shards.contains(shard)) {
        if let Some(shards) = kept.get_mut(member) {
            shards.push(*shard);
        }
    }
    let quotas = quotas(shards.len(), members, |member| kept[member].len());
    for (member, shards) in &mut kept {
        if shards.len() > quotas[*member] {
            shards.sort_by_key(|shard| order.get(shard).copied().unwrap_or(usize::MAX));
            shards.truncate(quotas[*member]);
        }
    }
    let taken: BTreeSet<ShardId> = kept.values().flatten().copied().collect();
    let mut free = shards.difference(&taken).copied();
    for (member, shards) in &mut kept {
        shards.extend(free.by_ref().take(quotas[*member] - shards.len()));
    }
    kept.into_iter().flat_map(|(member, shards)| shards.into_iter().map(|shard| (shard, member.clone()))).collect()
}

/// How many shards each member gets. If they do not divide evenly, the members that hold most get one more.
fn quotas(
    mut left: usize,
    members: &BTreeMap<String, usize>,
    held: impl Fn(&String) -> usize,
) -> BTreeMap<&String, usize> {
    let mut quotas: BTreeMap<&String, usize> = members.keys().map(|member| (member, 0)).collect();
    loop {
        let mut open: Vec<&String> =
            members.iter().filter(|(member, most)| quotas[*member] < **most).map(|(member, _)| member).collect();
        if left == 0 || open.is_empty() {
            return quotas;
        }
        open.sort_by_key(|member| std::cmp::Reverse(held(member)));
        let each = (left / open.len()).max(1);
        for member in open.into_iter().take(left) {
            let more = each.min(members[member] - quotas[member]);
            *quotas.entry(member).or_default() += more;
            left -= more;
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::{btree_map, btree_set};
    use proptest::prelude::*;

    use super::*;

    fn members(most: impl Strategy<Value = usize>) -> impl Strategy<Value = BTreeMap<String, usize>> {
        btree_map((0u8..12).prop_map(|member| format!("m{member}")), most, 1..10)
    }

    fn shards() -> impl Strategy<Value = BTreeSet<ShardId>> {
        btree_set((0u32..40).prop_map(ShardId), 0..40)
    }

    fn held() -> impl Strategy<Value = Assignment> {
        btree_map((0u32..40).prop_map(ShardId), (0u8..14).prop_map(|member| format!("m{member}")), 0..40)
    }

    fn counts(members: &BTreeMap<String, usize>, assignment: &Assignment) -> BTreeMap<String, usize> {
        let count = |member: &String| assignment.values().filter(|reads| *reads == member).count();
        members.keys().map(|member| (member.clone(), count(member))).collect()
    }

    fn moved(from: &Assignment, to: &Assignment) -> usize {
        from.iter().filter(|(shard, member)| to.get(shard).is_some_and(|now| now != *member)).count()
    }

    proptest! {
        #[test]
        fn every_shard_has_one_member_and_the_counts_differ_by_one(
            shards in shards(), members in members(Just(usize::MAX)), held in held(),
        ) {
            let assignment = assign(&shards, &members, &held, &BTreeMap::new());
            prop_assert!(assignment.keys().eq(shards.iter()));
            let counts = counts(&members, &assignment);
            prop_assert!(counts.values().max().unwrap() - counts.values().min().unwrap() <= 1, "{:?}", counts);
        }

        #[test]
        fn no_member_gets_more_than_it_takes_and_nothing_is_left_that_another_would_take(
            shards in shards(), members in members(0usize..9), held in held(),
        ) {
            let assignment = assign(&shards, &members, &held, &BTreeMap::new());
            let counts = counts(&members, &assignment);
            prop_assert!(counts.iter().all(|(member, count)| *count <= members[member]));
            let room: usize = members.values().sum();
            prop_assert_eq!(assignment.len(), shards.len().min(room));
        }

        #[test]
        fn the_same_input_again_moves_nothing(shards in shards(), members in members(0usize..9), held in held()) {
            let assignment = assign(&shards, &members, &held, &BTreeMap::new());
            prop_assert_eq!(&assign(&shards, &members, &assignment, &BTreeMap::new()), &assignment);
        }

        #[test]
        fn a_new_member_takes_only_its_share(shards in shards(), members in members(Just(usize::MAX)), held in held()) {
            let before = assign(&shards, &members, &held, &BTreeMap::new());
            let mut more = members.clone();
            more.insert("new".to_owned(), usize::MAX);
            prop_assert!(moved(&before, &assign(&shards, &more, &before, &BTreeMap::new())) <= shards.len() / more.len());
        }

        #[test]
        fn the_shards_that_come_first_stay_with_their_member(shards in btree_set((0u32..40).prop_map(ShardId), 4..40)) {
            let (one, two) = (BTreeMap::from([("a".to_owned(), usize::MAX)]), ["a", "b"].map(|name| (name.to_owned(), usize::MAX)));
            let before = assign(&shards, &one, &Assignment::new(), &BTreeMap::new());
            // Those with the highest numbers have the oldest records.
            let order: BTreeMap<ShardId, usize> = shards.iter().rev().copied().zip(0..).collect();
            let after = assign(&shards, &two.into(), &before, &order);
            let moved = after.iter().filter(|(_, member)| *member == "b").map(|(shard, _)| *shard).max();
            let stayed = after.iter().filter(|(_, member)| *member == "a").map(|(shard, _)| *shard).min();
            prop_assert!(moved < stayed, "{:?}", after);
        }

        #[test]
        fn only_the_shards_of_a_member_that_left_move(
            shards in shards(), members in members(Just(usize::MAX)), held in held(),
        ) {
            let before = assign(&shards, &members, &held, &BTreeMap::new());
            let mut fewer = members.clone();
            let (left, _) = fewer.pop_first().unwrap();
            let after = assign(&shards, &fewer, &before, &BTreeMap::new());
            let stayed: Assignment = before.into_iter().filter(|(_, member)| *member != left).collect();
            prop_assert!(fewer.is_empty() || moved(&stayed, &after) == 0);
        }
    }
}
