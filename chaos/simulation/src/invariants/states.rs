//! The same log gives the same state, wherever a replica starts.
//!
//! Holds: replicas of a shard that have applied the same index have equal states, and equal digests, which include the
//! lease tables. Catalogs with the same revision are equal. A replica is left out while a snapshot has put its state ahead of its log.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;

use thalweg_catalog::Catalog;
use thalweg_raft::Digest;
use thalweg_shard::Replica;
use thalweg_shard::state::ReplicatedState;
use thalweg_types::{GroupId, NodeId};

use super::Seen;
use crate::world::World;

/// Number of states that are kept of each group, for replicas that apply an index later than others.
const KEPT_MAX: usize = 256;
/// A digest encodes the whole state, so it is computed only at every so many indexes.
const DIGEST_EVERY: u64 = 16;

/// The recent states of all groups.
#[derive(Default)]
pub struct States {
    shards: BTreeMap<GroupId, Recent<(ReplicatedState, Option<Digest>)>>,
    /// How each replica was seen last, by node and group.
    compared: BTreeMap<(NodeId, GroupId), Progress>,
    catalogs: Recent<Arc<Catalog>>,
    /// The catalog that was compared last, by node.
    compared_catalogs: BTreeMap<NodeId, Arc<Catalog>>,
}

/// What changes whenever the state of a replica may have changed.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Progress {
    boot: u64,
    applied: u64,
    local_first: u64,
}

impl States {
    pub(crate) fn check(&mut self, world: &World, seen: &[Seen<'_>]) {
        for node in seen {
            self.check_catalog(world, node);
            for (group, open) in &node.groups {
                let Some(replica) = node.view.host.replica_of(*group) else { continue };
                let local_first = replica.extent().local_first();
                self.check_replica(world, &replica, Progress { boot: node.boot, applied: open.applied, local_first });
            }
        }
    }

    fn check_replica(&mut self, world: &World, replica: &Replica, progress: Progress) {
        let (node, group) = (replica.node_id(), replica.spec().group);
        let before = self.compared.insert((node, group), progress);
        if before == Some(progress) {
            return;
        }
        let Some((index, state)) = replica.settled_state() else { return cover_snapshot(world, before, progress) };
        let digest = index.is_multiple_of(DIGEST_EVERY).then(|| replica.digest()).flatten().map(|(_, digest)| digest);
        if let Some(difference) = self.shards.entry(group).or_default().compare(index, node, (state, digest)) {
            world.violated("states", format!("group {group}, index {index}: {difference}"));
        }
    }

    fn check_catalog(&mut self, world: &World, node: &Seen<'_>) {
        let catalog = node.view.image.borrow().catalog.clone();
        let before = self.compared_catalogs.insert(node.machine.id, catalog.clone());
        if before.is_some_and(|before| Arc::ptr_eq(&before, &catalog)) {
            return;
        }
        let revision = catalog.revision();
        if let Some(difference) = self.catalogs.compare(revision, node.machine.id, catalog) {
            world.violated("states", format!("the catalog, revision {revision}: {difference}"));
        }
    }
}

/// Counts how a replica has got ahead of its log, if it has just done so.
fn cover_snapshot(world: &World, before: Option<Progress>, now: Progress) {
    match before.filter(|before| before.local_first < now.local_first) {
        Some(before) if before.applied + 1 < now.local_first => world.cover("replica starts from a snapshot"),
        Some(_) => world.cover("replica trims early"),
        None => {}
    }
}

/// The first state that was seen at each of the newest positions, and its node.
struct Recent<T>(BTreeMap<u64, (NodeId, T)>);

impl<T> Default for Recent<T> {
    fn default() -> Self {
        Recent(BTreeMap::new())
    }
}

impl<T: Debug + PartialEq> Recent<T> {
    /// Returns how a state differs from the first one at its position, if it does.
    fn compare(&mut self, position: u64, node: NodeId, state: T) -> Option<String> {
        if let Some((first_node, first)) = self.0.get(&position) {
            return (*first != state).then(|| format!("node {first_node} and node {node} {}", describe(first, &state)));
        }
        self.0.insert(position, (node, state));
        if self.0.len() > KEPT_MAX {
            self.0.pop_first();
        }
        None
    }
}

/// The first lines in which two values differ, and the names of the fields that contain them.
fn describe(first: &impl Debug, second: &impl Debug) -> String {
    let (first, second) = (format!("{first:#?}"), format!("{second:#?}"));
    let mut path = Vec::new();
    for (ours, theirs) in first.lines().zip(second.lines()) {
        let depth = (ours.len() - ours.trim_start().len()) / 4;
        path.resize(depth, None);
        if ours != theirs {
            let path = String::from_iter(path.into_iter().flatten().map(|field| format!("{field}: ")));
            return format!("have `{path}{}` and `{path}{}`", ours.trim(), theirs.trim());
        }
        path.push(ours.trim().split_once(": ").map(|(field, _)| field));
    }
    "differ in a field that is not printed".to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_different_state_is_reported_with_its_field_only_at_the_same_position() {
        let state = |rejected: u64| BTreeMap::from([(1, vec![7]), (2, vec![8, rejected])]);
        let mut recent = Recent::default();
        assert_eq!(recent.compare(5, NodeId(1), state(3)), None);
        assert_eq!(recent.compare(6, NodeId(1), state(4)), None);
        assert_eq!(recent.compare(5, NodeId(2), state(3)), None);
        assert_eq!(recent.compare(5, NodeId(3), state(4)).unwrap(), "node 1 and node 3 have `2: 3,` and `2: 4,`");
    }
}
