//! Computes which member should own which partition. Pure.
//!
//! Holds: each partition of a subscribed topic is in the target of exactly one of its subscribers.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_types::{Partition, StreamId};

use super::TopicPartition;

/// Members with different subscriptions can need several passes. Equal subscriptions are balanced after the first.
const PASSES_MAX: usize = 8;

/// The sorted partitions of each member.
pub(in crate::groups) type Targets = BTreeMap<String, Vec<TopicPartition>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::groups) enum Assignor {
    /// Equal numbers of partitions, with as few moves as possible.
    Uniform,
    /// A range of each topic, so that a member has the same partitions of equally large topics.
    Range,
}

/// A member, as far as its target depends on it.
pub(super) struct Candidate {
    pub(super) id: String,
    pub(super) instance: Option<String>,
    pub(super) streams: BTreeSet<StreamId>,
    pub(super) owned: Vec<TopicPartition>,
    pub(super) target: Vec<TopicPartition>,
}

/// A copy of what the assignors need, so that they run outside the coordinator's lock.
pub(in crate::groups) struct Plan {
    pub(super) assignor: Assignor,
    pub(super) partitions: BTreeMap<StreamId, u32>,
    pub(super) members: Vec<Candidate>,
}

/// The topics that have the same subscribers.
struct Pool {
    /// The position of each subscriber in the plan, and its partitions. It gives up the last ones first.
    shares: BTreeMap<usize, Vec<TopicPartition>>,
    unassigned: Vec<TopicPartition>,
}

impl Assignor {
    pub(in crate::groups) fn named(name: &str) -> Option<Assignor> {
        [Assignor::Uniform, Assignor::Range].into_iter().find(|assignor| assignor.name() == name)
    }

    pub(in crate::groups) fn name(self) -> &'static str {
        match self {
            Assignor::Uniform => "uniform",
            Assignor::Range => "range",
        }
    }
}

impl Plan {
    /// The partitions and subscriptions that it has to visit.
    pub(in crate::groups) fn entries(&self) -> usize {
        let partitions: usize = self.partitions.values().map(|count| *count as usize).sum();
        partitions + self.members.iter().map(|member| member.streams.len()).sum::<usize>()
    }

    pub(in crate::groups) fn targets(mut self) -> Targets {
        // A static member keeps its position when it returns with another id.
        self.members.sort_by(|a, b| (&a.instance, &a.id).cmp(&(&b.instance, &b.id)));
        let mut subscribers = BTreeMap::<StreamId, Vec<usize>>::new();
        for (nth, member) in self.members.iter().enumerate() {
            member.streams.iter().for_each(|stream| subscribers.entry(*stream).or_default().push(nth));
        }
        let mut targets = match self.assignor {
            Assignor::Uniform => self.uniform(subscribers),
            Assignor::Range => self.ranges(subscribers),
        };
        targets.iter_mut().for_each(|target| target.sort_unstable());
        self.members.into_iter().map(|member| member.id).zip(targets).collect()
    }

    fn partitions_of(&self, stream: StreamId) -> impl Iterator<Item = TopicPartition> + use<> {
        (0..self.partitions.get(&stream).copied().unwrap_or(0)).map(move |partition| (stream, partition as Partition))
    }

    fn ranges(&self, subscribers: BTreeMap<StreamId, Vec<usize>>) -> Vec<Vec<TopicPartition>> {
        let mut targets = vec![Vec::new(); self.members.len()];
        for (stream, members) in subscribers {
            let count = self.partitions_of(stream).count();
            let mut partitions = self.partitions_of(stream);
            for (nth, member) in members.iter().enumerate() {
                let share = count / members.len() + usize::from(nth < count % members.len());
                targets[*member].extend(partitions.by_ref().take(share));
            }
        }
        targets
    }

    fn uniform(&self, subscribers: BTreeMap<StreamId, Vec<usize>>) -> Vec<Vec<TopicPartition>> {
        let mut pools = self.pools(subscribers);
        let mut loads = vec![0; self.members.len()];
        pools.iter().flat_map(|pool| &pool.shares).for_each(|(member, share)| loads[*member] += share.len());
        // Topics with few subscribers leave the least choice.
        pools.sort_by_key(|pool| pool.shares.len());
        for _ in 0..PASSES_MAX {
            if pools.iter_mut().map(|pool| pool.balance(&mut loads)).sum::<usize>() == 0 {
                break;
            }
        }
        let mut targets = vec![Vec::new(); self.members.len()];
        pools.into_iter().flat_map(|pool| pool.shares).for_each(|(member, share)| targets[member].extend(share));
        targets
    }

    /// Leaves each partition with its owner or, if it has none, with the member that waits for it.
    fn pools(&self, subscribers: BTreeMap<StreamId, Vec<usize>>) -> Vec<Pool> {
        let mut keepers = BTreeMap::new();
        for (nth, member) in self.members.iter().enumerate() {
            let subscribed = |partition: &&TopicPartition| member.streams.contains(&partition.0);
            for partition in member.target.iter().filter(subscribed) {
                keepers.entry(*partition).or_insert((nth, Tie::Waiting));
            }
            for partition in member.owned.iter().filter(subscribed) {
                let tie = if member.target.binary_search(partition).is_ok() { Tie::Settled } else { Tie::Owned };
                keepers.insert(*partition, (nth, tie));
            }
        }
        let mut topics = BTreeMap::<Vec<usize>, Vec<StreamId>>::new();
        subscribers.into_iter().for_each(|(stream, members)| topics.entry(members).or_default().push(stream));
        let pools = topics.into_iter().map(|(members, streams)| {
            let shares = members.into_iter().map(|member| (member, Vec::new())).collect();
            let mut pool = Pool { shares, unassigned: Vec::new() };
            let mut partitions = Vec::from_iter(streams.into_iter().flat_map(|stream| self.partitions_of(stream)));
            // By number before topic, so that a new member receives a part of each topic.
            partitions.sort_by_cached_key(|it| (keepers.get(it).map(|(_, tie)| *tie), it.1));
            for partition in partitions {
                let share = keepers.get(&partition).and_then(|(member, _)| pool.shares.get_mut(member));
                share.unwrap_or(&mut pool.unassigned).push(partition);
            }
            pool
        });
        pools.collect()
    }
}

/// Why a member should keep a partition, from the strongest reason to the weakest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Tie {
    Settled,
    Owned,
    Waiting,
}

impl Pool {
    /// Gives partitions to the members that have the fewest. Returns how many it has assigned or moved.
    fn balance(&mut self, loads: &mut [usize]) -> usize {
        let mut takers = BTreeSet::from_iter(self.shares.keys().map(|member| (loads[*member], *member)));
        let givers = self.shares.iter().filter(|(_, share)| !share.is_empty());
        let mut givers = BTreeSet::from_iter(givers.map(|(member, _)| (loads[*member], *member)));
        let mut moves = 0;
        while let Some(&(least, taker)) = takers.first() {
            let giver = givers.last().filter(|(most, _)| self.unassigned.is_empty() && *most > least + 1);
            let giver = giver.map(|(_, giver)| *giver);
            let source = giver.and_then(|giver| self.shares.get_mut(&giver)).unwrap_or(&mut self.unassigned);
            let Some(partition) = source.pop() else { break };
            self.shares.entry(taker).or_default().push(partition);
            let changes = giver.map(|giver| (giver, loads[giver] - 1)).into_iter().chain([(taker, least + 1)]);
            for (member, load) in changes {
                takers.remove(&(loads[member], member));
                givers.remove(&(loads[member], member));
                loads[member] = load;
                takers.insert((load, member));
                givers.extend((!self.shares[&member].is_empty()).then_some((load, member)));
            }
            moves += 1;
        }
        moves
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Each member has a subscription, and owns its earlier target.
    fn assign(assignor: Assignor, counts: &[u32], members: &[BTreeSet<u64>], earlier: &Targets) -> Targets {
        let members = members.iter().enumerate().map(|(nth, streams)| {
            let owned = earlier.get(&nth.to_string()).cloned().unwrap_or_default();
            let streams = streams.iter().copied().map(StreamId).collect();
            Candidate { id: nth.to_string(), instance: None, streams, target: owned.clone(), owned }
        });
        let partitions = (0..).map(StreamId).zip(counts.iter().copied()).collect();
        Plan { assignor, partitions, members: members.collect() }.targets()
    }

    #[test]
    fn ranges_give_a_member_the_same_partitions_of_each_topic() {
        let targets = assign(Assignor::Range, &[3, 3], &[[0, 1].into(), [0, 1].into()], &Targets::new());
        assert_eq!(targets["1"], [(StreamId(0), 2), (StreamId(1), 2)]);
    }

    proptest! {
        #[test]
        fn each_partition_is_assigned_to_one_subscriber(
            counts in prop::collection::vec(1u32..20, 4),
            rounds in prop::collection::vec(prop::collection::vec(prop::collection::btree_set(0u64..4, 0..4), 0..6), 1..4),
            assignor in prop::sample::select(vec![Assignor::Uniform, Assignor::Range]),
        ) {
            let mut targets = Targets::new();
            for members in rounds {
                targets = assign(assignor, &counts, &members, &targets);
                let mut assigned = Vec::from_iter(targets.values().flatten().map(|it| (it.0.0, u32::from(it.1))));
                assigned.sort_unstable();
                let topics = BTreeSet::from_iter(members.iter().flatten().copied());
                let all = topics.into_iter().flat_map(|topic| (0..counts[topic as usize]).map(move |it| (topic, it)));
                prop_assert_eq!(assigned, Vec::from_iter(all));
                for (member, target) in members.iter().zip(targets.values()) {
                    prop_assert!(target.iter().all(|(stream, _)| member.contains(&stream.0)));
                }
            }
        }

        #[test]
        fn uniform_targets_are_even_and_move_only_to_a_new_member_or_from_one_that_has_left(
            counts in prop::collection::vec(1u32..30, 3),
            size in 1usize..8,
        ) {
            let group = |size| vec![BTreeSet::from([0, 1, 2]); size];
            let before = assign(Assignor::Uniform, &counts, &group(size), &Targets::new());
            let grown = assign(Assignor::Uniform, &counts, &group(size + 1), &before);
            let shrunk = assign(Assignor::Uniform, &counts, &group(size), &grown);
            for targets in [&before, &grown, &shrunk] {
                let loads = || targets.values().map(Vec::len);
                prop_assert!(loads().max().unwrap() - loads().min().unwrap() <= 1);
            }
            for id in before.keys() {
                prop_assert!(grown[id].iter().all(|it| before[id].contains(it) && shrunk[id].contains(it)));
            }
        }
    }
}
