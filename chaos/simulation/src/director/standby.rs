//! The only machine of the second cluster: when it runs, and when it loses power.

use super::Director;
use crate::node;

/// For how long the machine is off after a loss of power.
const OFF_MS: u64 = 2_000;

/// State of the machine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum StandbyPower {
    #[default]
    Unused,
    On,
    Off,
}

impl Director {
    /// A cluster that follows backups runs beside the load. One into which a backup is restored starts after it.
    pub(super) fn advance_standby(&mut self) {
        let (world, now) = (self.world.clone(), self.now());
        let is_wanted = match world.plan.extras.failover {
            Some(plan) => {
                world.failover.note_clocks(&world);
                let is_cut = |at_ms: &u64| (*at_ms..at_ms + OFF_MS).contains(&now);
                self.peace_from.is_some() || !plan.power_cuts_at_ms.iter().flatten().any(is_cut)
            }
            None => (world.plan.extras.backs_up || world.plan.extras.compaction.is_some()) && self.peace_from.is_some(),
        };
        let machine = world.standby.clone();
        match (self.standby, is_wanted) {
            (StandbyPower::Unused, true) => {
                self.sim.host(machine.name.as_str(), move || node::run(world.clone(), world.standby.clone()));
            }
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
}
