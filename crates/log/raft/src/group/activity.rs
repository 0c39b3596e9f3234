//! Whether a group is awake, and when something last happened in it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_types::GroupId;
use tokio::time::Instant;

use crate::groups::node::NodeContext;

/// The activity of one group on this node.
pub(crate) struct Activity {
    group: GroupId,
    node: Arc<NodeContext>,
    awake: AtomicBool,
    /// Whether this replica has slept as the leader since its last proposal.
    has_leader_slept: AtomicBool,
    /// Whether this replica has proposed a command since it was last woken.
    has_proposed: AtomicBool,
    last_active: Mutex<Instant>,
    wake_count: AtomicU64,
}

impl Activity {
    pub(super) fn new(group: GroupId, node: Arc<NodeContext>) -> Activity {
        Activity {
            group,
            node,
            awake: AtomicBool::new(false),
            has_leader_slept: AtomicBool::new(false),
            has_proposed: AtomicBool::new(false),
            last_active: Mutex::new(Instant::now()),
            wake_count: AtomicU64::new(0),
        }
    }

    pub(crate) fn is_awake(&self) -> bool {
        self.awake.load(Ordering::Acquire)
    }

    /// Time since the last activity other than heartbeats.
    pub(crate) fn idle_for(&self) -> Duration {
        self.last_active.lock().elapsed()
    }

    pub(super) fn note_activity(&self) {
        *self.last_active.lock() = Instant::now();
    }

    pub(super) fn note_proposal(&self) {
        self.has_proposed.store(true, Ordering::Release);
    }

    /// Whether entries have left for all followers since the last wake-up, such as that for a peer that came up.
    pub(crate) fn has_proposed(&self) -> bool {
        self.has_proposed.load(Ordering::Acquire)
    }

    /// The number of wake-ups. Hibernation compares it to see whether something happened while the group
    /// fell asleep.
    pub(crate) fn wake_count(&self) -> u64 {
        self.wake_count.load(Ordering::Acquire)
    }

    /// Marks the group as awake. The node then sends its heartbeats if this replica leads, and otherwise
    /// checks that it has a leader.
    pub(crate) fn wake(&self) {
        self.note_activity();
        self.has_proposed.store(false, Ordering::Release);
        self.wake_count.fetch_add(1, Ordering::AcqRel);
        if !self.awake.swap(true, Ordering::AcqRel) {
            self.node.awake.lock().insert(self.group);
        }
    }

    /// Whether the leader lease may have ended during a sleep. Only the first call after the sleep returns true.
    pub(super) fn take_leader_sleep(&self) -> bool {
        self.has_leader_slept.swap(false, Ordering::AcqRel)
    }

    /// As [`Activity::sleep`], for the leader.
    pub(crate) fn sleep_as_leader(&self) {
        self.has_leader_slept.store(true, Ordering::Release);
        self.sleep();
    }

    /// Stops the group's heartbeats. The pings between nodes detect a dead leader meanwhile.
    pub(crate) fn sleep(&self) {
        if self.awake.swap(false, Ordering::AcqRel) {
            self.node.awake.lock().remove(&self.group);
        }
    }
}
