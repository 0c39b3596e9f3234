//! Begins and ends each kind of fault and operation.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use super::{Director, Power, RESTART_MS, damage};
use crate::faults::{Event, FaultKind};
use crate::key_files::Loss;
use crate::machine::Machine;
use crate::workload::operations::Operation;
use crate::workload::{APP, stream};

/// More than any retention in a simulation.
const LEAP_MS: u64 = 60 * 24 * 3_600_000;
/// Factor by which the load rises.
const OVERLOAD: u32 = 8;
/// The latency in each direction between a far node and its peers.
const FAR_MS: u64 = 100;

impl Director {
    pub(super) fn begin(&mut self, event: Event) -> bool {
        let Event { id, node, for_ms, dice, .. } = event;
        let until = Some(self.now() + for_ms);
        let machine: Arc<Machine> = self.world.machine(node).clone();
        match event.kind {
            FaultKind::Kill if self.is_up(node) => self.kill(node, until),
            FaultKind::CrashLoop if self.is_up(node) => self.kill(node, None),
            FaultKind::KillAll => self.nodes_up().into_iter().for_each(|node| self.kill(node, until)),
            FaultKind::PowerCut if self.is_up(node) => self.cut_power(id, node, until),
            FaultKind::PowerCutAll => self.nodes_up().into_iter().for_each(|node| self.cut_power(id, node, until)),
            // Several machines that share a power supply.
            FaultKind::PowerCutSome => {
                let hit = |node: &u64| dice >> node & 1 == 1;
                self.nodes_up().into_iter().filter(hit).for_each(|node| self.cut_power(id, node, until));
            }
            FaultKind::ZoneOutage => {
                let zone = self.zone_of(node);
                let hit = self.nodes_up().into_iter().filter(|node| zone.contains(node));
                hit.for_each(|node| self.cut_power(id, node, until));
            }
            FaultKind::TornWrite if self.is_up(node) => machine.disk.power_off_after(dice % 12),
            FaultKind::Restart if self.is_up(node) => machine.stop.notify_one(),
            FaultKind::Isolate if self.is_up(node) => self.isolate(&event, node),
            FaultKind::IsolateLeader | FaultKind::IsolateController => {
                let Some(leader) = self.leader(&event).filter(|leader| self.is_up(*leader)) else { return false };
                self.isolate(&event, leader);
            }
            FaultKind::OneWay
            | FaultKind::Halves
            | FaultKind::Bridge
            | FaultKind::ZoneSplit
            | FaultKind::BlackHole
            | FaultKind::ClientCutOff
            | FaultKind::Flap => {
                let pairs = self.pairs_for(&event);
                self.links.cut(id, pairs);
                self.links.apply(&mut self.sim);
            }
            FaultKind::Hold => {
                let pairs = self.pairs_for(&event);
                self.links.hold(id, pairs);
                self.links.apply(&mut self.sim);
            }
            FaultKind::Delay | FaultKind::Loss => {
                let ms = if event.kind == FaultKind::Loss { 500 + dice % 2_500 } else { 20 + dice % 300 };
                let pairs = self.pairs_for(&event);
                self.links.lag(id, ms, pairs);
                self.links.apply(&mut self.sim);
            }
            FaultKind::Reset => {
                let name = machine.name.clone();
                self.world.connections.reset(|from, to| from == name || to == name);
            }
            FaultKind::SlowDisk => {
                machine.sync_micros.0.store(5_000 + dice % 100_000, Relaxed);
                machine.sync_micros.1.store(200_000, Relaxed);
            }
            FaultKind::SyncStall => machine.stalled.store(true, Relaxed),
            FaultKind::SyncError if self.is_up(node) => machine.disk.fail_next_sync(),
            FaultKind::WriteError if self.is_up(node) => machine.disk.fail_next_write(),
            FaultKind::ReadError => return damage::make_unreadable(&machine, dice),
            FaultKind::ReadOnly => machine.disk.set_read_only(true),
            FaultKind::DiskFull => {
                let tuning = self.world.plan.tuning;
                damage::fill(&machine, dice, tuning.reserve_bytes.max(tuning.reserve_bytes_min()));
            }
            FaultKind::FlipLog | FaultKind::CutLog | FaultKind::LoseLog => return self.damage_log(&event),
            FaultKind::CorruptRecord => return self.corrupt_record(&event),
            FaultKind::ClockJump => machine.clock.jump_ms((dice % 60_000) as i64 - 30_000),
            // The other nodes outvote one clock that is far off. If two of three clocks are wrong, no
            // node can detect it.
            FaultKind::ClockJumpFar if self.running.iter().all(|(_, other)| other.kind != FaultKind::ClockJumpFar) => {
                const YEARS_MS: i64 = 10 * 365 * 86_400_000;
                machine.clock.jump_ms(if dice % 2 == 0 { YEARS_MS } else { -YEARS_MS });
            }
            FaultKind::ClockDrift => machine.clock.drift_ppm((dice % 400_000) as i64 - 200_000),
            FaultKind::ClockFreeze => machine.clock.drift_ppm(-1_000_000),
            FaultKind::Overload => self.world.load_factor.store(OVERLOAD, Relaxed),
            FaultKind::Split
            | FaultKind::Merge
            | FaultKind::Scale
            | FaultKind::Retention
            | FaultKind::Drain
            | FaultKind::Transfer
            | FaultKind::OtherStream => self.operate(&event, node, false),
            FaultKind::TimePasses => self.let_time_pass(until),
            // A node that starts meanwhile has no other time to compare with, so this happens only
            // if no node is down.
            FaultKind::ClockJumpAll if self.nodes_down() == 0 => self.world.time.leap_ms(LEAP_MS),
            FaultKind::ReturnEmpty => return self.return_empty(&event),
            FaultKind::DamagedStart => return self.damage_start(&event),
            FaultKind::SplitTwice => {
                self.operate(&Event { kind: FaultKind::Split, ..event }, node, false);
                self.operate(&Event { kind: FaultKind::Split, ..event }, node, false);
            }
            FaultKind::OldDisk | FaultKind::CopiedNode | FaultKind::OldDiskAlone => return self.begin_trial(&event),
            FaultKind::CopiedCluster | FaultKind::MovedCluster => self.copy_cluster(&event),
            FaultKind::LostFences => return self.lose_fences(&event),
            FaultKind::AddNode => return self.add_node().is_some(),
            FaultKind::RollingRestart | FaultKind::RollingReplacement => return self.begin_rollout(&event),
            // The clients trim by themselves, because each has to know the time of a trim before it is requested.
            FaultKind::Trim => {}
            FaultKind::ReplaceNode => return self.replace_node(&event),
            FaultKind::OldKeyFile if self.is_up(node) => {
                self.kill(node, Some(self.now() + RESTART_MS));
                self.world.key_files.lock().loss = Some((machine.id, Loss::Newest));
            }
            FaultKind::FarNode => self.set_peer_latency(node, FAR_MS),
            FaultKind::CutOffFromPeers => {
                self.links.hold(id, self.peer_pairs_of(node));
                self.links.apply(&mut self.sim);
            }
            // Held links leave new connections unanswered too.
            FaultKind::SilentPowerCut if self.is_up(node) => {
                self.cut_power(id, node, until);
                self.links.hold(id, self.pairs_of(node));
                self.links.apply(&mut self.sim);
            }
            FaultKind::SlowDiskAll | FaultKind::DiskFullAll => {
                return self.on_each_disk(event).all(|event| self.begin(event));
            }
            _ => return false,
        }
        true
    }

    pub(super) fn end(&mut self, event: Event) {
        let machine = self.world.machine(event.node).clone();
        match event.kind {
            FaultKind::CrashLoop => self.crash_again(event),
            FaultKind::TornWrite => self.end_of_power(&event, event.node),
            FaultKind::DamagedStart => self.end_of_power(&event, self.world.plan.victim),
            FaultKind::SlowDisk => {
                machine.sync_micros.0.store(500, Relaxed);
                machine.sync_micros.1.store(1_000, Relaxed);
            }
            FaultKind::SyncStall => machine.stalled.store(false, Relaxed),
            FaultKind::DiskFull => machine.disk.set_capacity(None),
            FaultKind::ReadError => machine.disk.set_all_readable(),
            FaultKind::ReadOnly => machine.disk.set_read_only(false),
            FaultKind::Overload => self.world.load_factor.store(1, Relaxed),
            FaultKind::ClockJumpFar | FaultKind::ClockFreeze | FaultKind::ClockDrift => machine.clock.set_right(),
            FaultKind::Drain => self.operate(&event, event.node, true),
            FaultKind::ClockJumpAll => self.world.time.leap_ms(0),
            FaultKind::ReturnEmpty => self.give_up(self.world.plan.victim),
            FaultKind::CopiedCluster | FaultKind::MovedCluster => self.end_copied_cluster(&event),
            FaultKind::RollingRestart | FaultKind::RollingReplacement => self.end_rollout(&event),
            FaultKind::OldKeyFile => self.world.key_files.lock().loss = None,
            FaultKind::FarNode => self.set_peer_latency(event.node, 1),
            FaultKind::SlowDiskAll | FaultKind::DiskFullAll => {
                self.on_each_disk(event).for_each(|event| self.end(event))
            }
            _ => {}
        }
        let cut = self.links.end(event.id);
        self.links.apply(&mut self.sim);
        if event.kind != FaultKind::BlackHole && !cut.is_empty() {
            // The network does not send lost segments again, see `network`.
            let pairs: BTreeSet<(&str, &str)> = cut.iter().map(|(from, to)| (from.as_str(), to.as_str())).collect();
            self.world.connections.reset(|a, b| pairs.contains(&(a, b)) || pairs.contains(&(b, a)));
        }
    }

    /// The faults of single disks that make up a fault of all disks.
    fn on_each_disk(&self, event: Event) -> impl Iterator<Item = Event> + use<> {
        let kind = if event.kind == FaultKind::SlowDiskAll { FaultKind::SlowDisk } else { FaultKind::DiskFull };
        (1..=self.world.plan.nodes).map(move |node| Event { kind, node, ..event })
    }

    /// The links between a node and the other nodes.
    fn peer_pairs_of(&self, node: u64) -> Vec<(String, String)> {
        self.pairs_of(node).filter(|(from, to)| from != APP && to != APP).collect()
    }

    /// Sets the minimum latency of these links. `Delay` raises only the maximum, which few messages reach.
    fn set_peer_latency(&self, node: u64, ms: u64) {
        let max = Duration::from_millis(ms.max(self.world.plan.latency_ms_max));
        for (from, to) in self.peer_pairs_of(node) {
            self.sim.set_link_latency(from.as_str(), to.as_str(), Duration::from_millis(ms));
            self.sim.set_link_max_message_latency(from.as_str(), to.as_str(), max);
        }
    }

    /// A disk that stopped in the middle of an operation means that its machine lost power.
    fn end_of_power(&mut self, event: &Event, node: u64) {
        if !matches!(self.power[&node], Power::Gone | Power::Spare) {
            let now = self.now();
            self.cut_power(event.id, node, Some(now + RESTART_MS));
        }
    }

    /// Damages the victim's log and lets the power fail during the start that detects it.
    fn damage_start(&mut self, event: &Event) -> bool {
        let damaged = self.damage_log(&Event { kind: FaultKind::FlipLog, for_ms: event.for_ms / 2, ..*event });
        if damaged {
            self.world.machine(self.world.plan.victim).disk.power_off_after(event.dice % 16);
        }
        damaged
    }

    /// Alternately restarts and kills a node, several times.
    pub(super) fn crash_again(&mut self, event: Event) {
        let node = event.node;
        match self.power[&node] {
            Power::Up if !event.dice.is_multiple_of(8) => self.kill(node, None),
            Power::Down(_) => self.start(node),
            _ => {}
        }
        if !event.dice.is_multiple_of(8) && self.power[&node] != Power::Gone {
            let dice = event.dice - 1;
            self.running.push((self.now() + 20 + (dice >> 8) % 700, Event { dice, ..event }));
        }
    }

    pub(super) fn isolate(&mut self, event: &Event, node: u64) {
        let pairs: Vec<(String, String)> = self.pairs_of(node).collect();
        if event.dice.is_multiple_of(3) {
            self.links.hold(event.id, pairs)
        } else {
            self.links.cut(event.id, pairs)
        }
        self.links.apply(&mut self.sim);
    }

    /// The links that an event affects.
    pub(super) fn pairs_for(&self, event: &Event) -> Vec<(String, String)> {
        let name = |id: u64| self.world.machine(id).name.clone();
        let nodes = self.world.plan.nodes;
        let (node, other) = (event.node, (event.node + event.dice % (nodes - 1)) % nodes + 1);
        let both = |a: String, b: String| [(a.clone(), b.clone()), (b, a)];
        match event.kind {
            FaultKind::OneWay => vec![(name(node), name(other))],
            FaultKind::ClientCutOff => both(name(node), APP.to_owned()).to_vec(),
            // Only these two nodes lose contact; both reach the others.
            FaultKind::Bridge => both(name(node), name(other)).to_vec(),
            FaultKind::ZoneSplit => {
                let (here, there) = (self.zone_of(node), self.zone_of(other));
                let all = here.iter().flat_map(|a| there.iter().map(move |b| (*a, *b)));
                all.filter(|_| here != there).flat_map(|(a, b)| both(name(a), name(b))).collect()
            }
            FaultKind::Halves => {
                let side = |id: u64| event.dice >> id & 1 == 1;
                let all = (1..=nodes).flat_map(|a| (1..a).map(move |b| (a, b)));
                all.filter(|(a, b)| side(*a) != side(*b)).flat_map(|(a, b)| both(name(a), name(b))).collect()
            }
            _ if event.dice.is_multiple_of(2) => self.pairs_of(node).collect(),
            _ => both(name(node), name(other)).to_vec(),
        }
    }

    /// Shuts all nodes down and restarts them after everything they store has expired.
    fn let_time_pass(&mut self, until: Option<u64>) {
        let image = self.world.newest_image();
        let hours = image.as_ref().and_then(|image| image.catalog.stream(&stream())).map_or(24, |s| s.retention_hours);
        self.nodes_up().into_iter().for_each(|node| self.kill(node, until));
        self.world.time.sleep_ms((u64::from(hours) + 1) * 3_600_000);
        self.world.trace(format_args!("{hours} hours and one pass"));
    }

    pub(super) fn operate(&self, event: &Event, node: u64, undo: bool) {
        let _ = self.world.operations.send(Operation { kind: event.kind, node, dice: event.dice, undo });
    }
}
