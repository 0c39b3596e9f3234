//! Conditions for the end of a run: all nodes are up, all replicas are equal, and no replica is left on a
//! node that should not have it.

use std::collections::BTreeSet;

use thalweg_catalog::{Catalog, Shard};
use thalweg_types::{GroupId, NodeId};

use super::{Director, Power};
use crate::workload::encryption;

impl Director {
    /// The first condition that does not hold yet, if any.
    pub(super) fn unsettled(&self) -> Option<String> {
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
            if let Some(why) = self.unequal(shard) {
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

    fn unequal(&self, shard: &Shard) -> Option<String> {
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
        let equal = found.iter().all(|replica| (replica.1, replica.2) == (applied, last))
            && last.is_none_or(|(index, _)| index == applied);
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
