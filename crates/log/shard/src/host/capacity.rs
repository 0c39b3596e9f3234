//! Decides which replicas a node opens if it has more than its memory holds. Pure.
//!
//! Holds: the replicas of small streams are opened first, so one oversized stream takes no other stream down. The data
//! of a replica that stays closed is kept.

use std::collections::BTreeMap;

use thalweg_types::{GroupId, StreamId};

/// An open replica uses about three times the memory of a closed one.
const OPEN_SLOTS: u64 = 3;

/// The replicas that have their slots, and those that wait. A closed shard needs one slot, and an open one several.
#[derive(Debug, Default)]
pub(super) struct Slots {
    taken: BTreeMap<GroupId, u64>,
    taken_sum: u64,
    waiting: BTreeMap<GroupId, (StreamId, u64)>,
}

impl Slots {
    /// Requests the slots for a replica, or returns those that it no longer needs.
    pub(super) fn request(&mut self, group: GroupId, stream: StreamId, is_closed: bool) {
        let needed = if is_closed { 1 } else { OPEN_SLOTS };
        match self.taken.get_mut(&group) {
            Some(taken) => self.taken_sum = self.taken_sum + needed - std::mem::replace(taken, needed),
            None => drop(self.waiting.insert(group, (stream, needed))),
        }
    }

    pub(super) fn release(&mut self, group: GroupId) {
        self.taken_sum -= self.taken.remove(&group).unwrap_or(0);
        self.waiting.remove(&group);
    }

    /// Assigns the free slots of a node that can run `open_max` open replicas, and returns the replicas that received some.
    pub(super) fn assign(&mut self, open_max: u64) -> Vec<GroupId> {
        let slots_max = open_max * OPEN_SLOTS;
        if self.taken_sum >= slots_max {
            return Vec::new();
        }
        let mut sizes: BTreeMap<StreamId, u64> = BTreeMap::new();
        self.waiting.values().for_each(|(stream, needed)| *sizes.entry(*stream).or_default() += needed);
        let mut queue = Vec::from_iter(self.waiting.clone());
        queue.sort_by_cached_key(|(_, (stream, needed))| (sizes[stream], std::cmp::Reverse(*needed)));
        let mut chosen = Vec::new();
        for (group, (_, needed)) in queue {
            if self.taken_sum >= slots_max {
                break;
            }
            self.waiting.remove(&group);
            self.taken.insert(group, needed);
            self.taken_sum += needed;
            chosen.push(group);
        }
        chosen
    }

    pub(super) fn is_waiting(&self, group: GroupId) -> bool {
        self.waiting.contains_key(&group)
    }

    pub(super) fn waiting(&self) -> usize {
        self.waiting.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_streams_are_opened_first_and_a_deletion_frees_slots() {
        let mut slots = Slots::default();
        (1..=5).for_each(|group| slots.request(GroupId(group), StreamId(1), false));
        slots.request(GroupId(6), StreamId(2), false);
        assert_eq!(slots.assign(3), [6, 1, 2].map(GroupId));
        slots.request(GroupId(1), StreamId(1), false);
        assert_eq!((slots.assign(3).len(), slots.waiting()), (0, 3));
        slots.release(GroupId(6));
        slots.release(GroupId(3));
        assert_eq!(slots.assign(3), [GroupId(4)]);
    }

    #[test]
    fn the_open_shards_of_a_stream_come_first_and_return_slots_when_they_close() {
        let mut slots = Slots::default();
        (1..=9).for_each(|group| slots.request(GroupId(group), StreamId(1), group < 9));
        assert_eq!(slots.assign(2), [9, 1, 2, 3].map(GroupId));
        slots.request(GroupId(9), StreamId(1), true);
        assert_eq!(slots.assign(2), [4, 5].map(GroupId));
    }
}
