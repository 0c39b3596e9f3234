//! The main loop of a run. It steps the simulation, begins and ends faults, restarts nodes, and
//! checks the invariants.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use turmoil::{Builder, Sim};

use crate::faults::{Aim, Event};
use crate::invariants::Invariants;
use crate::links::Links;
use crate::plan::Plan;
use crate::seed_result::SeedResult;
use crate::workload::{self, APP};
use crate::world::{Phase, World};
use crate::{logs, marks, node};

mod damage;
mod events;
mod identity;
mod lasting;
mod machines;
mod operator;
mod panics;
mod progress;
mod replacements;
mod rolling;
mod settle;
mod standby;
mod verdict;

/// Interval between two checks of the invariants while no disk does anything. Steps may be longer.
const QUIET_MS: u64 = 20;
/// Interval between two checks of the run's progress.
const LOOK_MS: u64 = 100;
/// Interval between two trace lines about every disk.
const PULSE_MS: u64 = 1_000;
/// Maximum time in which the cluster must form.
const FORMS_WITHIN_MS: u64 = 60_000;
/// Time after which a node that ended by itself is restarted.
const RESTART_MS: u64 = 1_000;
/// Maximum number of segments in flight on a connection.
const TCP_CAPACITY: usize = 1 << 16;
/// Many ports are needed, because a connection that lost a segment keeps its port for a long time.
const EPHEMERAL_PORTS: std::ops::RangeInclusive<u16> = 10_000..=65_535;

/// The files that a run writes.
#[derive(clap::Args, Clone, Debug, Default)]
pub struct Files {
    /// Writes a trace of the run into this file.
    #[arg(long)]
    trace: Option<PathBuf>,
    /// Writes the clients' history into this file, for `thalweg-check`.
    #[arg(long)]
    history: Option<PathBuf>,
}

/// Runs a plan. Call this only once in a process, before anything has read the system's time or random bytes.
pub fn run(plan: Plan, files: Files) -> SeedResult {
    panics::collect();
    mad_turmoil::rand::set_rng(rand_entropy::SeedableRng::seed_from_u64(plan.seed));
    // The simulation needs a new thread, whose random sources have not been initialised yet.
    let simulating = std::thread::Builder::new().stack_size(16 << 20).spawn(move || {
        let _clocks = mad_turmoil::time::SimClocksGuard::init();
        simulate(plan, &files)
    });
    let ended = simulating.expect("a thread can be started").join();
    if ended.is_err() {
        eprintln!("the director panicked: {}", panics::take().join("\n"));
    }
    ended.expect("the director does not panic")
}

fn simulate(plan: Plan, files: &Files) -> SeedResult {
    let file = files.trace.as_ref().map(|path| std::fs::File::create(path).expect("the trace can be written"));
    let world = World::new(plan, file);
    world.trace(format_args!("plan {:?}", world.plan));
    marks::observe(world.clone());
    let mut director = Director::new(world.clone());
    let finished = director.run();
    director.finish(finished);
    director.judge(files)
}

/// State of a machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Power {
    /// Not part of the cluster yet.
    Spare,
    Up,
    /// Off. The machine restarts at this time, or when an event starts it.
    Down(Option<u64>),
    /// The disk is lost, and the node with it.
    Gone,
}

struct Director {
    world: Arc<World>,
    sim: Sim<'static>,
    links: Links,
    power: BTreeMap<u64, Power>,
    invariants: Invariants,
    /// Active events with the time of their end.
    running: Vec<(u64, Event)>,
    /// Time of the last check of the invariants, and the number of disk operations until then.
    looked: (u64, u64),
    happened: Vec<u32>,
    load_from: Option<u64>,
    /// When the scheduled faults ended, and when the load did.
    calm_from: Option<u64>,
    peace_from: Option<u64>,
    settling: settle::Settling,
    /// Whether openraft's wrong assertion has ended the run, see [`panics`].
    is_cut_short: bool,
    /// Copied nodes and older states of a disk.
    trials: identity::Trials,
    /// What an operator is doing.
    operator: operator::Operator,
    rollout: Option<rolling::Rollout>,
    standby: standby::StandbyPower,
    progress: progress::Watch,
}

impl Director {
    fn new(world: Arc<World>) -> Director {
        let plan = &world.plan;
        let mut sim = Builder::new()
            .rng_seed(plan.seed)
            .tick_duration(Duration::from_millis(plan.tick_ms))
            .min_message_latency(Duration::from_millis(1))
            .max_message_latency(Duration::from_millis(plan.latency_ms_max))
            .tcp_capacity(TCP_CAPACITY)
            .ephemeral_ports(EPHEMERAL_PORTS)
            .simulation_duration(Duration::from_secs(1 << 30))
            .enable_random_order()
            .build();
        let mut power = BTreeMap::new();
        for machine in &world.machines {
            let (world, machine) = (world.clone(), machine.clone());
            let (id, name) = (machine.id.0, machine.name.clone());
            let boots = Rc::new((world.clone(), machine));
            sim.host(name.as_str(), move || node::run(boots.0.clone(), boots.1.clone()));
            let spare = id > world.plan.nodes;
            power.insert(id, if spare { Power::Spare } else { Power::Up });
        }
        sim.client(APP, workload::run(world.clone()));
        let mut links = Links::new(plan.latency_ms_max);
        links.apply(&mut sim);
        let mut director = Director {
            links,
            sim,
            power,
            invariants: Invariants::default(),
            running: Vec::new(),
            looked: (0, 0),
            happened: Vec::new(),
            load_from: None,
            calm_from: None,
            peace_from: None,
            settling: settle::Settling::default(),
            is_cut_short: false,
            trials: identity::Trials::default(),
            operator: operator::Operator::default(),
            rollout: None,
            standby: standby::StandbyPower::default(),
            progress: progress::Watch::default(),
            world,
        };
        for id in director.world.plan.nodes + 1..=director.world.plan.nodes + director.world.plan.spares {
            director.drop_process(id);
        }
        director
    }

    fn now(&self) -> u64 {
        self.world.time.now_ms()
    }

    /// Runs until everything has been read or the time is over. Returns whether the run was completed.
    fn run(&mut self) -> bool {
        let mut pulse_at = 0;
        let mut look_at = 0;
        loop {
            if let Err(error) = self.sim.step() {
                self.world.violated("harness", format!("a step failed: {error}"));
                return false;
            }
            let now = self.sim.elapsed().as_millis() as u64;
            self.world.time.set_ms(now);
            logs::set_time(now);
            self.report_panics();
            if self.is_cut_short {
                return false;
            }
            self.look();
            self.sweep_up();
            self.advance_trials();
            self.advance_operator();
            self.advance_rollout();
            self.advance_standby();
            self.check_progress();
            self.begin_and_end();
            if now >= look_at {
                look_at = now + LOOK_MS;
                if let Some(finished) = self.advance() {
                    self.invariants.compare_again(&self.world);
                    return finished;
                }
            }
            if now >= pulse_at {
                self.pulse();
                pulse_at = now + PULSE_MS;
            }
        }
    }

    /// Checks the invariants after every step in which a disk did something, and at least every [`QUIET_MS`].
    fn look(&mut self) {
        let done = self.world.machines.iter().map(|machine| machine.disk.operations()).sum();
        let now = self.now();
        if self.looked.1 != done || now >= self.looked.0 + QUIET_MS {
            self.looked = (now, done);
            self.invariants.check(&self.world, !self.running.is_empty());
        }
    }

    /// Checks the invariants before a process is killed, so that its last actions are checked too.
    fn look_now(&mut self) {
        let now = self.now();
        if self.looked.0 != now {
            self.looked.0 = now;
            self.invariants.check(&self.world, !self.running.is_empty());
        }
    }

    /// Writes the counters of every disk into the trace. If two runs differ anywhere, they soon differ here.
    fn pulse(&self) {
        for machine in self.world.machines.iter().filter(|machine| machine.boots.load(Relaxed) > 0) {
            let (operations, bytes) = (machine.disk.operations(), machine.disk.written_bytes());
            self.world.trace(format_args!("{} disk {operations} {bytes}", machine.name));
        }
    }

    /// Advances the run from phase to phase. When the run is over, returns whether it was completed.
    fn advance(&mut self) -> Option<bool> {
        let phase = *self.world.phase.borrow();
        let now = self.now();
        match phase {
            Phase::Forming if now > FORMS_WITHIN_MS => {
                self.world.violated("liveness", "the cluster did not form".to_owned());
                Some(false)
            }
            Phase::Forming => None,
            Phase::Load => {
                let from = *self.load_from.get_or_insert(now);
                // The director waits for the remaining operator steps, which would stop nodes during the last reads.
                if self.calm_from.is_none() && now >= from + self.world.plan.load_ms && self.operator.is_idle() {
                    self.calm_from = Some(now);
                    self.heal();
                }
                if self.calm_from.is_some_and(|from| !self.advance_lasting_fault(now - from)) {
                    self.end_load();
                }
                None
            }
            Phase::Healing | Phase::Done => self.advance_settling(phase),
        }
    }

    /// Cleans up and restarts nodes that ended by themselves.
    fn sweep_up(&mut self) {
        let now = self.now();
        for machine in self.world.machines.clone() {
            let id = machine.id.0;
            let ended = machine.ended.lock().take();
            if let (Some(reason), Power::Up) = (ended, self.power[&id]) {
                self.world.cover(format!("node ended: {}", kind_of_end(&reason)));
                self.drop_process(id);
                self.power.insert(id, Power::Down(Some(now + RESTART_MS)));
            }
            if let Power::Down(Some(at)) = self.power[&id]
                && now >= at
            {
                self.start(id);
            }
        }
    }

    fn begin_and_end(&mut self) {
        let Some(from) = self.load_from.filter(|_| self.calm_from.is_none()) else { return };
        let now = self.now();
        let over: Vec<Event> = self.running.iter().filter(|(end, _)| now >= *end).map(|(_, event)| *event).collect();
        self.running.retain(|(end, _)| now < *end);
        over.into_iter().for_each(|event| self.end(event));
        if self.wants_calm() {
            return;
        }
        let due: Vec<Event> = {
            let seen: BTreeSet<u32> = self.happened.iter().copied().collect();
            let events = self.world.plan.events.iter();
            events.filter(|event| now >= from + event.at_ms && !seen.contains(&event.id)).copied().collect()
        };
        for event in due {
            let Some(event) = self.aim(event) else { continue };
            self.happened.push(event.id);
            let began = self.begin(event);
            self.world.trace(format_args!("event {event:?} {}", if began { "begins" } else { "is passed over" }));
            if began {
                self.world.cover(format!("fault {}", event.kind));
                self.running.push((now + event.for_ms, event));
            }
        }
    }

    /// Gives an event its node. Returns `None` while the event has to wait for one.
    fn aim(&self, event: Event) -> Option<Event> {
        let node = match event.aim {
            Aim::Node => event.node,
            Aim::Leader => self.any_leader(&event)?,
            Aim::Point(point) => self.world.ambushes.poll(&event, point)?,
        };
        Some(Event { node, ..event })
    }

    /// Ends all faults.
    fn heal(&mut self) {
        self.world.is_calm.store(true, Relaxed);
        let over: Vec<Event> = self.running.drain(..).map(|(_, event)| event).collect();
        over.into_iter().for_each(|event| self.end(event));
        // Ending a crash loop may have scheduled its next crash.
        self.running.clear();
        let now = self.now();
        self.world.time.leap_ms(0);
        for machine in self.world.machines.clone() {
            machine.stalled.store(false, Relaxed);
            machine.disk.set_capacity(None);
            machine.clock.set_right();
            if let Power::Down(_) = self.power[&machine.id.0] {
                self.power.insert(machine.id.0, Power::Down(Some(now)));
            }
        }
        self.world.trace(format_args!("the faults have ended"));
    }

    fn end_load(&mut self) {
        if !self.running.is_empty() {
            self.heal();
        }
        self.peace_from = Some(self.now());
        self.advance_standby();
        self.start_restore_targets();
        self.world.trace(format_args!("peace"));
        self.world.phase.send_replace(Phase::Healing);
    }
}

/// Why a node ended, without the details that differ from run to run.
fn kind_of_end(reason: &str) -> &str {
    let known = ["asked to", "has to start again", "did not start", "storage failed", "raft group"];
    known.into_iter().find(|known| reason.starts_with(known)).unwrap_or("refused")
}
