//! Which nodes work on a job. Pure.
//!
//! Holds: all nodes with the same catalog choose the same ones. Each job has an order of nodes of its own, so that many
//! jobs are spread, and a node that joins or leaves moves only the jobs that it takes or had.

use thalweg_types::{HashKey, NodeId, StreamId};

/// Shards for which one node suffices. Few nodes make few and large objects.
const SHARDS_PER_NODE: usize = 100;

/// Whether `node` works on the job of a stream with so many open shards, when these nodes are up.
pub(crate) fn is_chosen(
    node: NodeId,
    up: impl Iterator<Item = NodeId>,
    (stream, job): (StreamId, &str),
    open_shards: usize,
) -> bool {
    let place = |node: NodeId| HashKey::of_partition_key(&format!("{}/{job}/{}", stream.0, node.0));
    let own = (place(node), node);
    let before = up.filter(|other| *other != node && (place(*other), *other) < own).count();
    before < open_shards.div_ceil(SHARDS_PER_NODE).max(1)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    fn chosen(up: &BTreeSet<u64>, job: u32, shards: usize) -> BTreeSet<u64> {
        let (stream, job) = (StreamId(7), job.to_string());
        let is_chosen = |node: &u64| is_chosen(NodeId(*node), up.iter().copied().map(NodeId), (stream, &job), shards);
        up.iter().copied().filter(is_chosen).collect()
    }

    proptest! {
        #[test]
        fn as_many_nodes_work_as_the_shards_need(up in prop::collection::btree_set(1u64..50, 1..9), job: u32, shards in 0usize..1_500) {
            let wanted = shards.div_ceil(SHARDS_PER_NODE).max(1).min(up.len());
            prop_assert_eq!(chosen(&up, job, shards).len(), wanted);
        }

        #[test]
        fn a_node_that_leaves_moves_only_its_own_jobs(up in prop::collection::btree_set(1u64..50, 2..9), job: u32) {
            let before = chosen(&up, job, 1);
            let gone = *up.first().unwrap();
            let after = chosen(&up.iter().copied().filter(|node| *node != gone).collect(), job, 1);
            prop_assert!(before == after || before.contains(&gone));
        }
    }

    #[test]
    fn many_jobs_are_spread_over_the_nodes() {
        let up: BTreeSet<u64> = (1..=3).collect();
        let first = (0..300).filter(|job| chosen(&up, *job, 1).contains(&1)).count();
        assert!((60..140).contains(&first), "{first} of 300");
    }
}
