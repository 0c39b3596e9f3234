//! The nodes compare their replicas too, and raise no false alarm.
//!
//! Holds: no replica reports a disagreement, wrongly rejected records, or a repair. No node reports such a problem, which
//! also covers the catalog.

use thalweg_controller::{Severity, Topic};
use thalweg_shard::agreement::Findings;

use super::Seen;
use crate::world::World;

pub(crate) fn check(world: &World, seen: &[Seen<'_>]) {
    for node in seen {
        let name = &node.machine.name;
        for replica in node.view.host.replicas() {
            // A repair that is merely due is no alarm.
            let findings = Findings { awaits_repair: false, ..replica.findings() };
            if findings != Findings::default() {
                world.violated("alarms", format!("{name}, group {}: {findings:?}", replica.spec().group));
            }
        }
        if node.view.problems.count(Topic::Agreement, Severity::Error) > 0 {
            world.violated("alarms", format!("{name}: {:?}", node.view.problems.list()));
        }
    }
}
