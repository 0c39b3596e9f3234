//! The operator's control over the copying of replicas between nodes.

use serde::{Deserialize, Serialize};

use crate::{Applied, Catalog, Edit};

/// The cluster's settings for data movement.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Movement {
    /// Whether the controller moves no replica and no leader merely to balance the load. Repairs and drains continue.
    pub balancing_paused: bool,
    /// The most that each node sends to replicas that catch up. `None` if there is no fixed limit.
    pub catch_up_bytes_per_s: Option<u64>,
}

impl Movement {
    pub(crate) fn is_default(&self) -> bool {
        *self == Movement::default()
    }
}

/// A change of [`Movement`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MovementPatch {
    /// Pauses or resumes balancing.
    pub balancing_paused: Option<bool>,
    /// Sets the catch-up rate, or removes the limit.
    pub catch_up_bytes_per_s: Edit<u64>,
}

impl Catalog {
    /// The settings for data movement.
    pub fn movement(&self) -> Movement {
        self.movement
    }

    pub(crate) fn update_movement(&mut self, patch: &MovementPatch) -> Applied {
        let before = self.movement;
        self.movement = Movement {
            balancing_paused: patch.balancing_paused.unwrap_or(before.balancing_paused),
            catch_up_bytes_per_s: patch.catch_up_bytes_per_s.applied_to(&before.catch_up_bytes_per_s),
        };
        if self.movement == before { Applied::Unchanged } else { Applied::Changed }
    }
}
