//! Conditions for the end of a run: all nodes are up, all replicas are equal, and no replica is left on a
//! node that should not have it.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_catalog::{Catalog, Shard};
use thalweg_types::{GroupId, NodeId};

use super::{Director, Power};
use crate::workload::encryption;
use crate::world::Phase;

/// Maximum time from the end of the faults until the cluster has settled, whether or not clients are still working.
const SETTLES_WITHIN_MS: u64 = 120_000;
/// Maximum time in which an entry reaches all replicas of a settled cluster.
const REPLICATES_WITHIN_MS: u64 = 5_000;
/// Maximum time from the end of the faults until the last clients have ended.
const ENDS_WITHIN_MS: u64 = 240_000;

/// The highest index that any replica of each group had applied at some time.
type Applied = BTreeMap<GroupId, u64>;

/// The progress of a run after its faults.
#[derive(Default)]
pub(super) struct Settling {
    /// Taken [`REPLICATES_WITHIN_MS`] before the limit, if clients were still working.
    applied: Option<Applied>,
    /// Whether the cluster has been settled since then, apart from later entries.
    has_caught_up: bool,
    /// When the last clients ended, in milliseconds after the faults.
    done_ms: Option<u64>,
}

impl Director {
    /// Checks the time limits after the faults. When the run is over, returns whether it was completed.
    pub(super) fn advance_settling(&mut self, phase: Phase) -> Option<bool> {
        let calm_ms = self.now() - self.peace_from?;
        let (why, limit_ms) = if phase == Phase::Done {
            let Some(why) = self.unsettled(None) else { return Some(true) };
            let done_ms = *self.settling.done_ms.get_or_insert(calm_ms);
            (why, SETTLES_WITHIN_MS.max(done_ms + REPLICATES_WITHIN_MS))
        } else {
            ("the clients have not read everything".to_owned(), ENDS_WITHIN_MS)
        };
        let (why, limit_ms) = self.lagging(calm_ms).map_or((why, limit_ms), |why| (why, SETTLES_WITHIN_MS));
        if calm_ms < limit_ms {
            return None;
        }
        self.world.violated("liveness", format!("{calm_ms} ms after the last fault: {why}"));
        Some(false)
    }

    /// Why the cluster has not settled shortly before the limit. While clients write, healthy replicas differ by the
    /// entries in flight, so each replica only has to reach what any replica had applied a little earlier.
    fn lagging(&mut self, calm_ms: u64) -> Option<String> {
        if self.settling.has_caught_up || calm_ms < SETTLES_WITHIN_MS - REPLICATES_WITHIN_MS {
            return None;
        }
        if self.settling.applied.is_none() {
            self.settling.applied = Some(self.applied());
        }
        let why = self.unsettled(self.settling.applied.as_ref());
        self.settling.has_caught_up = why.is_none();
        why
    }

    fn applied(&self) -> Applied {
        let Some(image) = self.world.newest_image() else { return Applied::new() };
        let highest = |shard: &Shard| {
            let views = shard.replicas.iter().filter_map(|node| self.world.machine(node.0).view());
            views.filter_map(|view| view.groups.get(shard.group)).map(|group| *group.applied().borrow()).max()
        };
        image.catalog.shards().filter_map(|(_, shard)| Some((shard.group, highest(shard)?))).collect()
    }

    /// The first condition that does not hold yet, if any. Replicas may differ above the indexes in `up_to`.
    fn unsettled(&self, up_to: Option<&Applied>) -> Option<String> {
        if let Some((node, power)) = self.power.iter().find(|(_, power)| matches!(power, Power::Down(_))) {
            return Some(format!("node {node} is {power:?}"));
        }
        if let Some(copy) = self.running_copy() {
            return Some(format!("{copy} runs beside the original"));
        }
        let Some(image) = self.world.newest_image() else { return Some("no node has an image".to_owned()) };
        if let Some(stream) = image.catalog.streams().find(|stream| stream.scaling.is_some()) {
            return Some(format!("{} is still being scaled: {:?}", stream.name, stream.scaling));
        }
        if let Some(why) = encryption::unsettled(&self.world, &image.catalog) {
            return Some(why);
        }
        for (stream, shard) in image.catalog.shards() {
            if let Some(why) = self.unequal(shard, up_to) {
                return Some(format!("{} {}, group {}: {why}", stream.name, shard.id, shard.group));
            }
        }
        self.left_behind(&image.catalog)
    }

    /// Finds replicas that the catalog does not list. They would occupy the disk and prevent the log from
    /// releasing segments.
    fn left_behind(&self, catalog: &Catalog) -> Option<String> {
        let hosts = |(_, shard): (_, &Shard)| shard.hosts().map(|node| (shard.group, node)).collect::<Vec<_>>();
        let wanted: BTreeSet<(GroupId, NodeId)> = catalog.shards().flat_map(hosts).collect();
        for machine in &self.world.machines {
            let Some(view) = machine.view() else { continue };
            let left = |group: &GroupId| *group != GroupId::CONTROLLER && !wanted.contains(&(*group, machine.id));
            if let Some(group) = view.log.groups().into_iter().find(left) {
                return Some(format!("group {group} is left on {}", machine.name));
            }
        }
        None
    }

    fn unequal(&self, shard: &Shard, up_to: Option<&Applied>) -> Option<String> {
        let mut found = Vec::new();
        let mut leaders = 0;
        for node in &shard.replicas {
            if self.power[&node.0] == Power::Gone {
                let image = self.world.newest_image()?;
                let nodes: Vec<_> = image.catalog.nodes().map(|node| (node.id, node.state)).collect();
                return Some(format!(
                    "node {node} is gone and still has a replica: {shard:?}; {nodes:?}; {}",
                    self.world.where_is(shard.group)
                ));
            }
            let Some(view) = self.world.machine(node.0).view() else { return Some(format!("node {node} is not up")) };
            let Some(group) = view.groups.get(shard.group) else { return Some(format!("not open on node {node}")) };
            let status = group.status().borrow().clone();
            if status.fenced {
                let others = self.world.where_is(shard.group);
                return Some(format!("fenced on node {node}; {others}"));
            }
            leaders += usize::from(status.leading);
            found.push((*node, *group.applied().borrow(), group.log().state().last));
        }
        if leaders != 1 {
            return Some(format!("{leaders} leaders; {}", self.world.where_is(shard.group)));
        }
        let (_, applied, last) = found[0];
        let equal = match up_to {
            Some(up_to) => found.iter().all(|replica| Some(&replica.1) >= up_to.get(&shard.group)),
            None => {
                found.iter().all(|replica| (replica.1, replica.2) == (applied, last))
                    && last.is_none_or(|(index, _)| index == applied)
            }
        };
        (!equal).then(|| {
            format!(
                "replicas differ: {}; wanted {:?}, settled {}",
                self.world.where_is(shard.group),
                shard.replicas,
                shard.settled
            )
        })
    }
}
