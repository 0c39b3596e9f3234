//! What operators do by accident, beside all other faults.
//!
//! - They start a copy of the whole cluster, with addresses and seeds of its own, while any number of originals is down.
//!   It may work by itself. It must not disturb the originals, and holds its jobs until they confirm a move.
//! - They delete the file that proves the end of a log, on several nodes at once. No record is missing, so the nodes must
//!   continue by themselves.
//! - They put back an old disk while all other nodes are off. The first node that returns remembers a later run.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use thalweg_wal::Disk;

use super::{Director, Power};
use crate::elsewhere::Elsewhere;
use crate::faults::{Event, FaultKind};
use crate::machine::{Machine, Snapshot};
use crate::network::PEER_PORT;
use crate::node::DATA_DIR;
use crate::workload::client_of;

/// The file that proves the end of a log.
const FENCE: &str = "fence";
/// Time between two steps of an operator, in which nodes connect to each other and records are written.
const STEP_MS: u64 = 3_000;

#[derive(Default)]
pub(super) struct Operator {
    /// The machines of copied clusters, by the event that started them.
    copies: Vec<(u32, Arc<Machine>)>,
    /// Steps with their times.
    todo: Vec<(u64, Step)>,
    snapshot: Option<Snapshot>,
    /// Nodes that lost their fences and have not been seen without doubts since.
    doubtful: BTreeSet<u64>,
}

impl Operator {
    pub(super) fn is_idle(&self) -> bool {
        self.todo.is_empty()
    }
}

#[derive(Clone, Copy, Debug)]
enum Step {
    /// The machine is switched off.
    Kill(u64),
    /// The data of a machine that is off is saved.
    Save(u64),
    /// The node is stopped in order.
    Stop(u64),
    /// A node that was stopped stays off.
    KeepOff(u64),
    /// The saved data is put back.
    PutBack(u64),
    Start(u64),
}

impl Director {
    /// Copies all disks, and starts nodes from them on other machines.
    pub(super) fn copy_cluster(&mut self, event: &Event) {
        let ids: Vec<u64> = (1..=self.world.plan.nodes).filter(|id| self.power[id] != Power::Gone).collect();
        let name = |id: &u64| format!("copy-{}-of-{id}", event.id);
        let seeds: Vec<String> = ids.iter().map(|id| format!("{}:{PEER_PORT}", name(id))).collect();
        for id in &ids {
            let mut copy = self.world.machine(*id).copy(name(id), event.dice ^ id);
            copy.seeds = Some(seeds.clone());
            // A running node's data is copied as it is after a loss of power.
            copy.disk.crash();
            let copy = Arc::new(copy);
            self.host(&copy);
            self.operator.copies.push((event.id, copy));
        }
        self.world.cover("accident: cluster copied");
        if event.kind == FaultKind::MovedCluster {
            // A copy that reaches an original ends, and has no jobs to hold.
            for original in self.names() {
                ids.iter().for_each(|id| self.sim.partition(name(id), original.as_str()));
            }
            self.confirm_move_later(event, ids.iter().map(name).collect());
        }
    }

    /// In the middle of its time, an operator tells the newest copy that it is none.
    fn confirm_move_later(&mut self, event: &Event, machines: Vec<String>) {
        let Some((_, copy)) = self.operator.copies.last() else { return };
        let elsewhere = Elsewhere::of(&self.world, copy);
        let world = self.world.clone();
        let name = format!("operator-{}", event.id);
        let half = Duration::from_millis(event.for_ms / 2);
        self.sim.client(name.clone(), async move {
            tokio::time::sleep(half).await;
            elsewhere.release();
            let confirmed = client_of(&world, &name, machines, 770).cluster().confirm_move().await;
            world.trace(format_args!("{name} has confirmed the move: {confirmed:?}"));
            Ok(())
        });
    }

    /// Stops the copies, whether they have ended or not.
    pub(super) fn end_copied_cluster(&mut self, event: &Event) {
        let copies = std::mem::take(&mut self.operator.copies);
        let (over, others): (Vec<_>, Vec<_>) = copies.into_iter().partition(|(id, _)| *id == event.id);
        self.operator.copies = others;
        for (_, copy) in over {
            let ended = copy.ended.lock().take();
            self.world.cover(if ended.is_some() { "operator: copy ended" } else { "operator: copy worked by itself" });
            self.sim.crash(copy.name.as_str());
        }
    }

    /// All nodes lose power, and most of them the file that proves the end of their log. Only all disks together can
    /// tell then that no record is missing, so this happens while no disk is lost or being restored.
    pub(super) fn lose_fences(&mut self, event: &Event) -> bool {
        let victim = self.world.plan.victim;
        let is_restoring = self.is_up(victim) && self.has_doubts(victim);
        // The machine of a lost disk may still run, with an empty one.
        if is_restoring || self.world.machine(victim).removed.load(Relaxed) {
            return false;
        }
        let until = Some(self.now() + event.for_ms);
        for id in self.nodes_up() {
            self.cut_power(event.id, id, until);
            let (disk, wal) = (&self.world.machine(id).disk, Path::new(DATA_DIR).join("wal"));
            // A node that has just started for the first time has none.
            let has_fence = disk.list(&wal).is_ok_and(|files| files.iter().any(|file| *file == *FENCE));
            if event.dice >> id & 3 != 0 && has_fence {
                disk.lose(&wal.join(FENCE));
                self.operator.doubtful.insert(id);
                self.world.cover("accident: fence file lost");
            }
        }
        true
    }

    /// Whether every disk may still be needed to prove that no record is missing.
    pub(super) fn needs_all_disks(&mut self) -> bool {
        let mut doubtful = std::mem::take(&mut self.operator.doubtful);
        doubtful.retain(|id| self.has_doubts(*id));
        self.operator.doubtful = doubtful;
        !self.operator.doubtful.is_empty()
    }

    fn has_doubts(&self, node: u64) -> bool {
        let Some(view) = self.world.machine(node).view() else { return true };
        let is_fenced = |group| view.groups.get(group).is_none_or(|group| group.status().borrow().fenced);
        view.log.groups().into_iter().any(is_fenced)
    }

    /// Saves the victim's disk, lets it work on, and puts the disk back while all others are off. Returns when the last
    /// node is back.
    pub(super) fn put_back_alone(&mut self, event: &Event) -> u64 {
        let victim = self.world.plan.victim;
        let others: Vec<u64> = self.nodes_up().into_iter().filter(|id| *id != victim).collect();
        let Some(&witness) = others.get(event.dice as usize % others.len().max(1)) else { return self.now() };
        let mut steps = vec![vec![Step::Kill(victim), Step::Save(victim), Step::Start(victim)]];
        // The witness has worked with the later run of the victim, and misses the records that follow.
        steps.extend([vec![], vec![Step::Stop(witness)], vec![Step::KeepOff(witness)], vec![]]);
        let rest: Vec<u64> = others.into_iter().filter(|id| *id != witness).collect();
        let off = rest.iter().copied().chain([victim]).map(Step::Kill);
        steps.push(off.chain([Step::PutBack(victim)]).collect());
        steps.extend([vec![Step::Start(victim)], vec![Step::Start(witness)], vec![]]);
        steps.push(rest.into_iter().map(Step::Start).collect());
        let now = self.now();
        let at = |(number, steps): (u64, Vec<Step>)| steps.into_iter().map(move |step| (now + number * STEP_MS, step));
        self.operator.todo = (0..).zip(steps).flat_map(at).collect();
        self.operator.todo.last().map_or(now, |(at, _)| at + STEP_MS)
    }

    pub(super) fn advance_operator(&mut self) {
        let now = self.now();
        let (due, later) = std::mem::take(&mut self.operator.todo).into_iter().partition(|(at, _)| now >= *at);
        self.operator.todo = later;
        let due: Vec<(u64, Step)> = due;
        for (_, step) in due {
            self.world.trace(format_args!("operator: {step:?}"));
            self.take(step);
        }
    }

    fn take(&mut self, step: Step) {
        match step {
            Step::Kill(id) if self.is_up(id) => self.kill(id, None),
            Step::Save(id) => self.operator.snapshot = Some(self.world.machine(id).snapshot()),
            Step::Stop(id) if self.is_up(id) => self.world.machine(id).stop.notify_one(),
            Step::KeepOff(id) => {
                if self.is_up(id) {
                    self.kill(id, None);
                }
                self.power.insert(id, Power::Down(None));
            }
            Step::PutBack(id) => {
                let Some(before) = self.operator.snapshot.take() else { return };
                self.world.machine(id).lose(self.now());
                self.world.machine(id).put_back(&before);
                self.world.cover("accident: disk put back while the others were off");
            }
            Step::Start(id) if matches!(self.power[&id], Power::Down(_)) => self.start(id),
            _ => {}
        }
    }
}
