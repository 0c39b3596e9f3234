//! The machines: which ones run, how they stop and start, and which node leads.

use std::sync::atomic::Ordering::Relaxed;

use super::{Director, Power};
use crate::faults::{Event, FaultKind};
use crate::workload::{APP, stream};

impl Director {
    pub(super) fn is_up(&self, id: u64) -> bool {
        self.power[&id] == Power::Up
    }

    pub(super) fn nodes_up(&self) -> Vec<u64> {
        self.power.iter().filter(|(_, power)| **power == Power::Up).map(|(id, _)| *id).collect()
    }

    pub(super) fn nodes_down(&self) -> usize {
        self.power.values().filter(|power| matches!(power, Power::Down(_))).count()
    }

    /// The machines in the zone of a node, including spare ones.
    pub(super) fn zone_of(&self, id: u64) -> Vec<u64> {
        let plan = &self.world.plan;
        self.power.keys().copied().filter(|other| plan.zone(*other) == plan.zone(id)).collect()
    }

    /// Takes a machine out of the run for good.
    pub(super) fn give_up(&mut self, id: u64) {
        self.drop_process(id);
        self.power.insert(id, Power::Gone);
    }

    /// Ends the process of a machine. Its connections are reset.
    pub(super) fn drop_process(&mut self, id: u64) {
        self.look_now();
        let machine = self.world.machine(id).clone();
        *machine.view.lock() = None;
        machine.is_ready.store(false, Relaxed);
        *machine.ended.lock() = None;
        self.sim.crash(machine.name.as_str());
        // RocksDB's own log is off, so the end of the process loses what was not flushed.
        machine.store().crash();
    }

    pub(super) fn kill(&mut self, id: u64, restart_at: Option<u64>) {
        self.world.trace(format_args!("node-{id} is killed"));
        self.drop_process(id);
        self.power.insert(id, Power::Down(restart_at));
    }

    /// Cuts the power of a machine. The other machines receive no reset, and everything unsynced is lost.
    pub(super) fn cut_power(&mut self, event: u32, id: u64, restart_at: Option<u64>) {
        self.world.trace(format_args!("node-{id} loses power"));
        let name = self.world.machine(id).name.clone();
        let others: Vec<(String, String)> = self.pairs_of(id).collect();
        self.links.cut(event, others);
        self.links.apply(&mut self.sim);
        self.drop_process(id);
        self.world.machine(id).disk.crash();
        self.links.end(event);
        self.links.apply(&mut self.sim);
        self.world.trace(format_args!("{name} is dark"));
        self.power.insert(id, Power::Down(restart_at));
    }

    pub(super) fn start(&mut self, id: u64) {
        let machine = self.world.machine(id).clone();
        self.world.time.leap_ms(0);
        *machine.ended.lock() = None;
        self.sim.bounce(machine.name.as_str());
        self.power.insert(id, Power::Up);
    }

    /// All links of a machine, in both directions.
    pub(super) fn pairs_of(&self, id: u64) -> impl Iterator<Item = (String, String)> + use<> {
        let name = self.world.machine(id).name.clone();
        let others: Vec<String> = self.names().into_iter().filter(|other| *other != name).collect();
        others.into_iter().flat_map(move |other| [(name.clone(), other.clone()), (other, name.clone())])
    }

    pub(super) fn names(&self) -> Vec<String> {
        let machines = self.world.machines.iter().map(|machine| machine.name.clone());
        machines.chain([APP.to_owned()]).collect()
    }

    /// The leader of the controller or of a random shard, depending on the event.
    pub(super) fn leader(&self, event: &Event) -> Option<u64> {
        let image = self.world.newest_image()?;
        if event.kind == FaultKind::IsolateController {
            return image.controller_leader.map(|node| node.0);
        }
        let stream = image.catalog.stream(&stream())?;
        let open: Vec<_> = stream.open_shards().collect();
        let shard = open.get(event.dice as usize % open.len().max(1))?;
        image.leader(shard.group).map(|node| node.0)
    }
}
