//! The operator's control over the copying of replicas between nodes.

use serde::{Deserialize, Serialize};
use thalweg_types::UnixMillis;

use crate::{Applied, Catalog, Edit};

/// The cluster's settings for data movement.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Movement {
    /// Whether the controller moves no replica and no leader merely to balance the load. Repairs and drains continue.
    pub balancing_paused: bool,
    /// The most that each node sends to replicas that catch up. `None` if there is no fixed limit.
    pub catch_up_bytes_per_s: Option<u64>,
    /// Until this time, the replicas of dead nodes are not rebuilt unless those nodes are drained.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub repairs_paused_until: Option<UnixMillis>,
}

impl Movement {
    /// When repairs resume, if they are paused at `now`.
    pub fn repairs_resume_at(&self, now: UnixMillis) -> Option<UnixMillis> {
        self.repairs_paused_until.filter(|until| now < *until)
    }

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
    /// Pauses or resumes repairs.
    #[serde(skip_serializing_if = "Edit::keeps")]
    pub repairs_paused_until: Edit<UnixMillis>,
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
            repairs_paused_until: patch.repairs_paused_until.applied_to(&before.repairs_paused_until),
        };
        if self.movement == before { Applied::Unchanged } else { Applied::Changed }
    }
}
