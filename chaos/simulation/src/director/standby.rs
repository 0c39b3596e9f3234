//! The other clusters, each of one machine: when they run, and when the standby loses power.

use std::sync::Arc;

use super::Director;
use crate::machine::Machine;
use crate::node;

/// For how long the machine is off after a loss of power.
const OFF_MS: u64 = 2_000;

/// State of the standby's machine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum StandbyPower {
    #[default]
    Unused,
    On,
    Off,
}

impl Director {
    /// The standby runs beside the load.
    pub(super) fn advance_standby(&mut self) {
        let (world, now) = (self.world.clone(), self.now());
        let Some(plan) = world.plan.features.failover else { return };
        world.failover.note_clocks(&world);
        let is_cut = |at_ms: &u64| (*at_ms..at_ms + OFF_MS).contains(&now);
        let is_wanted = self.peace_from.is_some() || !plan.power_cuts_at_ms.iter().flatten().any(is_cut);
        let machine = &world.standby;
        match (self.standby, is_wanted) {
            (StandbyPower::Unused, true) => self.host(machine),
            (StandbyPower::Off, true) => self.sim.bounce(machine.name.as_str()),
            (StandbyPower::On, false) => {
                world.trace(format_args!("the standby loses power"));
                world.cover("failover: standby lost power");
                *machine.view.lock() = None;
                self.sim.crash(machine.name.as_str());
                machine.store().crash();
                machine.disk.crash();
            }
            _ => return,
        }
        self.standby = if is_wanted { StandbyPower::On } else { StandbyPower::Off };
    }

    /// The clusters into which backups are restored start when the faults have ended.
    pub(super) fn start_restore_targets(&mut self) {
        let world = self.world.clone();
        if world.plan.features.backs_up {
            self.host(&world.restored);
        }
        if world.plan.features.compaction.is_some() {
            self.host(&world.restored_topic);
        }
    }

    /// Adds a machine to the network, and starts its node.
    pub(super) fn host(&mut self, machine: &Arc<Machine>) {
        let (world, machine) = (self.world.clone(), machine.clone());
        self.sim.host(machine.name.clone(), move || node::run(world.clone(), machine.clone()));
    }
}
