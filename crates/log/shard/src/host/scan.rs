//! Chooses the replicas that a periodic check visits, so that idle replicas cost almost nothing.
//!
//! A pass visits the replicas that lag or have changed lately, those that the check has asked to see again, and the next
//! few of all others.
//!
//! Holds: every replica is visited at least once in [`PASSES_MAX`] passes, so a change that nothing announces is only
//! noticed late. A node with few replicas visits all of them in each pass.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use parking_lot::Mutex;
use thalweg_types::GroupId;

use super::{Host, ShardHost};
use crate::replica::Replica;

const PASSES_MAX: usize = 60;
/// For so many sweeps after a change, every check visits the replica. Checks have timers of their own.
const ACTIVE_SWEEPS: u64 = 10;

/// The replicas that have changed lately.
#[derive(Debug, Default)]
pub(crate) struct ActiveReplicas(Mutex<Changes>);

#[derive(Debug, Default)]
struct Changes {
    sweep: u64,
    /// The sweep of each replica's last change.
    replicas: BTreeMap<GroupId, u64>,
}

impl ActiveReplicas {
    /// The replica has applied an entry or lacks one, or its role or its settings have changed.
    pub(crate) fn note(&self, group: GroupId) {
        let Changes { sweep, replicas } = &mut *self.0.lock();
        replicas.insert(group, *sweep);
    }

    pub(super) fn count_sweep(&self) {
        let Changes { sweep, replicas } = &mut *self.0.lock();
        *sweep += 1;
        replicas.retain(|_, changed| *sweep < *changed + ACTIVE_SWEEPS);
    }
}

/// Where one periodic check is in its tour of the replicas. Its first pass visits all of them.
#[derive(Debug, Default)]
pub struct Scan {
    /// The last idle replica that was visited; `None` if the next pass visits all.
    last: Option<GroupId>,
    repeated: BTreeSet<GroupId>,
    /// The sweep of the last pass.
    sweep: u64,
}

impl Scan {
    /// The replicas for the next pass.
    pub fn next_pass(&mut self, host: &ShardHost) -> Vec<Arc<Replica>> {
        self.pass(host.host())
    }

    /// Includes a replica in the next pass.
    pub fn repeat(&mut self, group: GroupId) {
        self.repeated.insert(group);
    }

    /// Includes all replicas in the next pass.
    pub fn repeat_all(&mut self) {
        self.last = None;
    }

    pub(crate) fn pass(&mut self, host: &Host) -> Vec<Arc<Replica>> {
        self.learn(&host.node.active);
        self.choose(&host.running.read().by_group, host.node.options.idle_visits_min)
    }

    /// The replicas of the next pass that have work to do. They are included in the pass after it too.
    pub(crate) fn pass_where(&mut self, host: &Host, has_work: impl Fn(&Replica) -> bool) -> Vec<Arc<Replica>> {
        let mut due = self.pass(host);
        due.retain(|replica| has_work(replica));
        self.repeated.extend(due.iter().map(|replica| replica.group().id()));
        due
    }

    fn learn(&mut self, active: &ActiveReplicas) {
        let changes = active.0.lock();
        self.repeated.extend(changes.replicas.keys());
        // The last pass was so long ago that changes since then may be forgotten.
        if changes.sweep >= std::mem::replace(&mut self.sweep, changes.sweep) + ACTIVE_SWEEPS {
            self.repeat_all();
        }
    }

    fn choose<T: Clone>(&mut self, all: &BTreeMap<GroupId, T>, idle_min: usize) -> Vec<T> {
        let mut chosen = std::mem::take(&mut self.repeated);
        let idle = idle_min.max(all.len().div_ceil(PASSES_MAX));
        let Some(last) = self.last.filter(|_| chosen.len() + idle < all.len()) else {
            self.last.get_or_insert(GroupId::CONTROLLER);
            return all.values().cloned().collect();
        };
        for (group, _) in all.range((Excluded(last), Unbounded)).chain(all).take(idle) {
            chosen.insert(*group);
            self.last = Some(*group);
        }
        chosen.iter().filter_map(|group| all.get(group).cloned()).collect()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_change_is_in_the_next_pass_however_late_that_is() {
        let all = BTreeMap::from_iter((1..100).map(|group| (GroupId(group), group)));
        for sweeps in 0..3 * ACTIVE_SWEEPS {
            let (active, mut scan) = (ActiveReplicas::default(), Scan::default());
            scan.choose(&all, 1);
            active.note(GroupId(50));
            (0..sweeps).for_each(|_| active.count_sweep());
            scan.learn(&active);
            assert!(scan.choose(&all, 1).contains(&50), "after {sweeps} sweeps");
        }
    }

    proptest! {
        #[test]
        fn a_pass_is_short_and_has_the_repeated_replicas_and_none_is_left_out_for_long(
            groups in prop::collection::btree_set(1..2_000u64, 1..400),
            repeated in prop::collection::vec(1..2_000u64, PASSES_MAX),
            idle_min in 1..20usize,
        ) {
            let all = BTreeMap::from_iter(groups.iter().map(|group| (GroupId(*group), *group)));
            let mut scan = Scan::default();
            prop_assert_eq!(scan.choose(&all, idle_min).len(), all.len());
            let mut visited = BTreeSet::new();
            for group in repeated {
                scan.repeat(GroupId(group));
                let pass = scan.choose(&all, idle_min);
                prop_assert_eq!(pass.contains(&group), groups.contains(&group));
                prop_assert!(pass.len() <= 1 + idle_min.max(all.len().div_ceil(PASSES_MAX)));
                visited.extend(pass);
            }
            prop_assert_eq!(visited, groups);
            scan.repeat_all();
            prop_assert_eq!(scan.choose(&all, idle_min).len(), all.len());
        }
    }
}
