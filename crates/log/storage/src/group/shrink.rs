//! Gives back the memory of a group's queues after a burst.
//!
//! One busy group can have all entries that the budgets of a node allow. If it kept the room for them, memory would grow
//! with the number of groups that were ever busy.

use std::collections::VecDeque;

/// A queue may keep room for so many items.
const CAPACITY_MIN: usize = 16;

/// Shrinks a queue that is less than a quarter full. It is half full then, so the cost for each item is constant.
pub(super) fn shrink_if_sparse<T>(queue: &mut VecDeque<T>) {
    if queue.capacity() > CAPACITY_MIN.max(4 * queue.len()) {
        queue.shrink_to(CAPACITY_MIN.max(2 * queue.len()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_queue_that_empties_gives_its_memory_back_in_few_steps() {
        let mut queue: VecDeque<u32> = (0..100_000).collect();
        let mut capacities = Vec::new();
        while queue.pop_front().is_some() {
            shrink_if_sparse(&mut queue);
            capacities.push(queue.capacity());
        }
        capacities.dedup();
        assert!(capacities.len() < 20 && capacities.last() == Some(&CAPACITY_MIN), "{capacities:?}");
    }
}
