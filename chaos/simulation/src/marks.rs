//! Observes the [branches and points](thalweg_marks) of the nodes: it counts the branches, and pauses tasks at the points.
//!
//! A fault at a random time rarely hits a step that takes a millisecond. An event can therefore be aimed at a point. The
//! next task that reaches the point waits there, and the fault begins on its node meanwhile.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use thalweg_marks::{Branch, Observer, Pause, Point};
use tokio::runtime::Handle;

use crate::faults::Event;
use crate::world::World;

/// The most by which the pause of an aimed event exceeds the steps that the director needs to begin the fault.
const AIMED_PAUSE_MS_MAX: u64 = 300;

/// The aimed events whose time has come.
#[derive(Default)]
pub struct Ambushes(Mutex<Vec<Ambush>>);

struct Ambush {
    event: u32,
    point: Point,
    /// The node that has reached the point.
    node: Option<u64>,
}

impl Ambushes {
    /// Lets an event wait at a point. Returns the node that has reached the point since the first call.
    pub(crate) fn poll(&self, event: &Event, point: Point) -> Option<u64> {
        let mut ambushes = self.0.lock();
        let known = ambushes.iter().position(|ambush| ambush.event == event.id);
        if known.is_none() {
            ambushes.push(Ambush { event: event.id, point, node: None });
        }
        ambushes[known?].node
    }

    /// Returns whether an event was waiting for a node at this point.
    fn spring(&self, point: Point, node: u64) -> bool {
        let mut ambushes = self.0.lock();
        let waiting = ambushes.iter_mut().find(|ambush| ambush.point == point && ambush.node.is_none());
        waiting.map(|ambush| ambush.node = Some(node)).is_some()
    }
}

/// The coverage entry of a branch.
pub(crate) fn of_branch(branch: Branch) -> String {
    format!("branch {branch:?}")
}

/// The coverage entry of a point at which a task has paused.
pub(crate) fn of_point(point: Point) -> String {
    format!("pause at {point:?}")
}

/// Begins to observe the nodes of this process.
pub(crate) fn observe(world: Arc<World>) {
    let random = Mutex::new(StdRng::seed_from_u64(world.plan.seed ^ 0x006d_6172_6b73));
    thalweg_marks::observe(Marks { world, random });
}

struct Marks {
    world: Arc<World>,
    random: Mutex<StdRng>,
}

impl Marks {
    /// The node of the cluster under load whose task is running.
    fn current_node(&self) -> Option<u64> {
        let runtime = Some(Handle::try_current().ok()?.id());
        self.world.machines.iter().find(|machine| *machine.runtime.lock() == runtime).map(|machine| machine.id.0)
    }

    fn pause_ms(&self, point: Point) -> Option<u64> {
        let plan = &self.world.plan;
        let node = self.current_node().filter(|_| self.world.has_faults())?;
        let mut random = self.random.lock();
        if self.world.ambushes.spring(point, node) {
            return Some(2 * plan.tick_ms + random.random_range(0..AIMED_PAUSE_MS_MAX));
        }
        let delay = plan.delays.iter().find(|delay| delay.point == point)?;
        random.random_ratio(delay.percent, 100).then(|| random.random_range(1..=delay.ms_max))
    }
}

impl Observer for Marks {
    fn taken(&self, branch: Branch) {
        self.world.cover(of_branch(branch));
    }

    fn reached(&self, point: Point) -> Option<Pause> {
        let ms = self.pause_ms(point)?;
        self.world.cover(of_point(point));
        self.world.trace(format_args!("node-{} pauses for {ms} ms at {point:?}", self.current_node()?));
        Some(Box::pin(tokio::time::sleep(Duration::from_millis(ms))))
    }
}

/// Writes and reads a point by its name, because `thalweg_marks` has no dependencies.
pub(crate) mod point_name {
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serializer};
    use thalweg_marks::Point;

    pub(crate) fn serialize<S: Serializer>(point: &Point, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&format_args!("{point:?}"))
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Point, D::Error> {
        let name = String::deserialize(deserializer)?;
        let point = Point::ALL.iter().find(|point| format!("{point:?}") == name);
        point.copied().ok_or_else(|| D::Error::custom(format!("there is no point `{name}`")))
    }
}
