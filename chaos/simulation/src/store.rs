//! The object storage for tiered records and backups. During the load it refuses, hangs, loses answers, carries requests out
//! late, damages answers, and lies.
//!
//! Holds: an object that has been read intact is never damaged or dropped, and no new fault begins after the load. This file
//! has the content, `faults` draws what goes wrong, `access` is what nodes call, and `events` tells the checker.

mod access;
mod events;
mod faults;

use std::collections::{BTreeMap, BTreeSet};

pub use access::{open, opener};
use bytes::Bytes;
pub use faults::StorePlan;
use parking_lot::Mutex;
use rand::SeedableRng;
use rand::rngs::StdRng;
use thalweg_checker::ObjectState;

use crate::world::World;

/// For so long after its write, a listing may omit an object.
const FRESH_MS: u64 = 3_000;

/// Who calls the storage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum User {
    /// A node of the cluster under load.
    Original,
    /// A node of a copy of it.
    Copy,
    /// The standby, or an operator.
    Other,
}

/// The storage of a run.
pub struct ObjectStorage {
    random: Mutex<StdRng>,
    objects: Mutex<BTreeMap<String, Object>>,
    /// Changes that are carried out at a later time, whether their node lives or not.
    late: Mutex<Vec<(u64, Change)>>,
    /// Objects whose last write was acknowledged, but dropped or damaged.
    lies: Mutex<BTreeSet<String>>,
}

#[derive(Clone)]
struct Object {
    content: Bytes,
    /// In the time of the simulation, and by the calendar.
    written_ms: u64,
    modified_ms: u64,
    is_intact: bool,
    was_read: bool,
}

#[derive(Clone)]
enum Change {
    Put { name: String, content: Bytes, user: User },
    Delete { name: String },
}

impl ObjectStorage {
    /// An empty one.
    pub fn new(seed: u64) -> ObjectStorage {
        ObjectStorage {
            random: Mutex::new(StdRng::seed_from_u64(seed ^ 0x0073_746f_7265)),
            objects: Mutex::default(),
            late: Mutex::default(),
            lies: Mutex::default(),
        }
    }

    /// Carries out the late changes that are due.
    pub fn catch_up(&self, world: &World) {
        let due: Vec<_> = self.late.lock().extract_if(.., |(at_ms, _)| *at_ms <= world.time.now_ms()).collect();
        due.into_iter().for_each(|(_, change)| self.apply(world, change));
    }

    fn apply(&self, world: &World, change: Change) {
        match change {
            Change::Put { name, content, user } => {
                if self.lies.lock().remove(&name) {
                    world.cover("store: lie caught, object written again");
                }
                let state = if user == User::Copy { ObjectState::Foreign } else { ObjectState::Intact };
                self.keep(world, name, content, user, state);
            }
            Change::Delete { name } => {
                let existed = self.objects.lock().remove(&name).is_some();
                if existed {
                    world.trace(format_args!("store: {name} is deleted"));
                    events::deleted(world, name);
                }
            }
        }
    }

    /// Drops a write, or keeps `damaged` in its place.
    fn lie(&self, world: &World, name: String, damaged: Option<Bytes>, user: User) {
        let before = self.objects.lock().get(&name).cloned();
        if before.is_some_and(|before| before.is_intact && before.was_read) {
            return;
        }
        world.trace(format_args!("store: lies about {name}"));
        world.cover(if damaged.is_some() { "store: write damaged" } else { "store: write dropped" });
        self.lies.lock().insert(name.clone());
        if let Some(content) = damaged {
            self.keep(world, name, content, user, ObjectState::Damaged);
        }
    }

    fn keep(&self, world: &World, name: String, content: Bytes, user: User, state: ObjectState) {
        world.trace(format_args!("store: {name} is written by {user:?}, {state:?}"));
        events::stored(world, &name, &content, user, state);
        let mut objects = self.objects.lock();
        let object = Object {
            content,
            written_ms: world.time.now_ms(),
            modified_ms: world.time.calendar().0,
            is_intact: state != ObjectState::Damaged,
            was_read: objects.get(&name).is_some_and(|before| before.is_intact && before.was_read),
        };
        objects.insert(name, object);
    }

    fn read(&self, name: &str) -> Option<Object> {
        let mut objects = self.objects.lock();
        let object = objects.get_mut(name)?;
        object.was_read = true;
        Some(object.clone())
    }

    /// The objects whose names begin with `prefix` and come after `after`, in order.
    fn list(&self, prefix: &str, after: &str) -> Vec<(String, Object)> {
        let objects = self.objects.lock();
        let below = objects.range(prefix.max(after).to_owned()..).take_while(|(name, _)| name.starts_with(prefix));
        below.filter(|(name, _)| *name != after).map(|(name, object)| (name.clone(), object.clone())).collect()
    }
}
