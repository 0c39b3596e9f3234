//! Decides which nodes hold and lead each shard. Pure, and independent of the catalog's types.
//!
//! A [`Layout`] is a snapshot of the nodes and shards. [`cost`] ranks the nodes for a replica, and [`repair`],
//! [`balance`] and [`new_shards`] all choose by that ranking. [`leaders`] orders the replicas of each shard.
//!
//! Holds: a plan changes each shard at most once, and starts only copies that fit on their targets. It balances replicas
//! only while no repair or drain can make progress.

mod balance;
mod cost;
mod layout;
mod leaders;
mod new_shards;
#[cfg(test)]
mod planner_test;
mod repair;

use std::collections::{BTreeMap, BTreeSet};

pub(crate) use layout::{Disk, Layout, Load, Node, Purpose, Shard, State, Transfer};
pub(crate) use repair::{Cause, Obstacle};

/// What a plan may do besides repairs and drains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Balancing {
    Off,
    /// Only zones and the numbers of replicas and leaders, which earlier releases have balanced too.
    Counts,
    Full,
}

/// The changes that are due. Shards and nodes are indexes into the [`Layout`].
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Plan {
    /// The new replicas of each changed shard, with the preferred leader first.
    pub(crate) changes: BTreeMap<usize, Vec<usize>>,
    /// The shard and the target of each transfer that was cancelled because it could not finish.
    pub(crate) failed: Vec<(usize, usize)>,
    pub(crate) obstacles: BTreeSet<Obstacle>,
}

impl Layout {
    /// Plans the next moves, and with `with_leaders` also balances the preferred leaders.
    pub(crate) fn plan(mut self, balancing: Balancing, with_leaders: bool, seed: u64) -> Plan {
        let is_repairing = self.repair();
        if balancing != Balancing::Off {
            if !is_repairing {
                self.balance(balancing, seed);
            }
            if with_leaders {
                self.balance_leaders(balancing);
            }
        }
        self.plan
    }
}
