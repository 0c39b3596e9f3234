//! Tracks which replicas of this node follow their leaders closely, for the reports to the controller.
//!
//! Holds: a replica that existed before the start does not count until it has been close to its leader again;
//! a replica of a new shard counts at once. A short silence of the leader, as in an election, changes nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use thalweg_raft::{Fitness, Group, RaftGroups};
use thalweg_types::{GroupId, NodeId};
use tokio::time::Instant;

/// A replica that lacks at most this number of committed entries is close to its leader.
const CLOSE_ENTRIES: u64 = 64;
/// A replica that lacks at least this number has fallen behind. Between the two limits its state does not change.
const FAR_ENTRIES: u64 = 4_096;
/// A follower that has not known its leader's position for this long does not follow.
const SILENCE: Duration = Duration::from_secs(3);

/// Result of one check of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Distance {
    /// It leads or is close to its leader.
    Close,
    /// It is far behind, is fenced, is a learner, or cannot store records.
    Far,
    /// It has a leader but receives nothing from it.
    Silence,
    /// Neither close nor far, or without a leader.
    Nothing,
}

#[derive(Clone, Copy, Debug)]
struct Follower {
    follows: bool,
    silent_since: Option<Instant>,
}

/// The state of all replicas of a node.
pub(crate) struct FollowerStates {
    node: NodeId,
    /// Groups that had data here at the start.
    held: BTreeSet<GroupId>,
    followers: BTreeMap<GroupId, Follower>,
    close: BTreeSet<GroupId>,
}

impl FollowerStates {
    pub(crate) fn new(node: NodeId, held: impl IntoIterator<Item = GroupId>) -> FollowerStates {
        FollowerStates { node, held: held.into_iter().collect(), followers: BTreeMap::new(), close: BTreeSet::new() }
    }

    /// Updates the state of a group that runs on this node.
    pub(crate) fn check(&mut self, groups: &RaftGroups, group: &Group, now: Instant) {
        let new = Follower { follows: !self.held.contains(&group.id()), silent_since: None };
        let follower = self.followers.entry(group.id()).or_insert(new);
        let distance = if stores_nothing(groups, group) { Distance::Far } else { seen(group, self.node) };
        *follower = follower.after(distance, now);
        match distance {
            Distance::Close => self.close.insert(group.id()),
            _ => self.close.remove(&group.id()),
        };
    }

    /// Forgets a group that does not run here.
    pub(crate) fn forget(&mut self, group: GroupId) {
        self.followers.remove(&group);
        self.close.remove(&group);
    }

    /// Whether the replica led, or was close to its leader, at the last check.
    pub(crate) fn is_close(&self, group: GroupId) -> bool {
        self.close.contains(&group)
    }

    /// Whether the replica does not follow its leader.
    pub(crate) fn is_behind(&self, group: GroupId) -> bool {
        self.followers.get(&group).map_or(self.held.contains(&group), |follower| !follower.follows)
    }
}

impl Follower {
    fn after(self, seen: Distance, now: Instant) -> Follower {
        match seen {
            Distance::Close => Follower { follows: true, silent_since: None },
            Distance::Far => Follower { follows: false, silent_since: None },
            Distance::Nothing => Follower { silent_since: None, ..self },
            Distance::Silence => {
                let since = self.silent_since.unwrap_or(now);
                Follower { follows: self.follows && now < since + SILENCE, silent_since: Some(since) }
            }
        }
    }
}

/// Whether the replica could not be part of a quorum because of its disk. If the leader's disk is full too, the replica
/// misses nothing, and a rolling restart with larger disks must remain possible.
fn stores_nothing(groups: &RaftGroups, group: &Group) -> bool {
    let leader = group.status().borrow().leader;
    match groups.fitness(groups.node_id(), group.id()) {
        Fitness::DiskStalled => true,
        Fitness::DiskFull => leader.is_some_and(|leader| groups.fitness(leader, group.id()) < Fitness::DiskFull),
        _ => false,
    }
}

fn seen(group: &Group, me: NodeId) -> Distance {
    // This also borrows the status. Two borrows at once are a deadlock if a writer waits between them.
    let entries_behind = group.entries_behind();
    let status = group.status();
    let status = status.borrow();
    if status.leading {
        Distance::Close
    } else if status.fenced || status.learners.contains(&me) {
        Distance::Far
    } else {
        match entries_behind {
            Some(0..=CLOSE_ENTRIES) => Distance::Close,
            Some(FAR_ENTRIES..) => Distance::Far,
            Some(_) => Distance::Nothing,
            None if status.leader.is_some_and(|leader| leader != me) => Distance::Silence,
            None => Distance::Nothing,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_counts_from_when_it_is_close_until_it_falls_far_behind_or_hears_nothing_for_long() {
        let begun = Instant::now();
        let mut follower = Follower { follows: false, silent_since: None };
        let mut see = |seen: Distance, seconds: u64| {
            follower = follower.after(seen, begun + Duration::from_secs(seconds));
            follower.follows
        };
        let steps = [
            (Distance::Nothing, 0, false),
            (Distance::Close, 1, true),
            (Distance::Nothing, 2, true),
            (Distance::Silence, 3, true),
            (Distance::Silence, 5, true),
            (Distance::Close, 6, true),
            (Distance::Silence, 7, true),
            (Distance::Silence, 10, false),
            (Distance::Nothing, 11, false),
            (Distance::Close, 12, true),
            (Distance::Far, 13, false),
        ];
        for (seen, seconds, follows) in steps {
            assert_eq!(see(seen, seconds), follows, "{seen:?} after {seconds} s");
        }
    }
}
