//! Decides which replicas a node opens if it has more than its memory holds. Pure.
//!
//! Holds: the replicas of small streams are opened first, so one oversized stream takes no other stream down. The data
//! of a replica that stays closed is kept.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_types::{GroupId, StreamId};

/// The replicas that have a slot, and those that wait for one.
#[derive(Debug, Default)]
pub(super) struct Slots {
    taken: BTreeSet<GroupId>,
    waiting: BTreeMap<GroupId, StreamId>,
}

impl Slots {
    /// Requests a slot for a replica that has none yet.
    pub(super) fn request(&mut self, group: GroupId, stream: StreamId) {
        if !self.taken.contains(&group) {
            self.waiting.insert(group, stream);
        }
    }

    pub(super) fn release(&mut self, group: GroupId) {
        self.taken.remove(&group);
        self.waiting.remove(&group);
    }

    /// Assigns the free ones of `slots_max`, and returns the replicas that have received one.
    pub(super) fn assign(&mut self, slots_max: usize) -> Vec<GroupId> {
        let free = slots_max.saturating_sub(self.taken.len());
        if free == 0 {
            return Vec::new();
        }
        let mut sizes: BTreeMap<StreamId, usize> = BTreeMap::new();
        self.waiting.values().for_each(|stream| *sizes.entry(*stream).or_default() += 1);
        let mut chosen = Vec::from_iter(self.waiting.keys().copied());
        chosen.sort_by_cached_key(|group| sizes[&self.waiting[group]]);
        chosen.truncate(free);
        for group in &chosen {
            self.waiting.remove(group);
            self.taken.insert(*group);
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
        (1..=5).for_each(|group| slots.request(GroupId(group), StreamId(1)));
        slots.request(GroupId(6), StreamId(2));
        assert_eq!(slots.assign(3), [6, 1, 2].map(GroupId));
        slots.request(GroupId(1), StreamId(1));
        assert_eq!((slots.assign(3).len(), slots.waiting()), (0, 3));
        slots.release(GroupId(6));
        slots.release(GroupId(3));
        assert_eq!(slots.assign(3), [GroupId(4)]);
    }
}
