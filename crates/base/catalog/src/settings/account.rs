//! Settings that apply to all streams of the cluster together, as Kinesis has them for an account.
//!
//! ```text
//!   Disabled ──enable──► Enabled ──disable after 24 h──► Disabled
//!      ▲                  │   ▲
//!      │             disable  enable
//!      │                  ▼   │
//!      └─ 24 h passed ── EnabledUntilEarliestEnd
//! ```
//! The commitment to a minimum throughput costs nothing here. It is stored because clients set it and
//! read it back, and because it raises the number of consumers that a stream may have.

use serde::{Deserialize, Serialize};
use thalweg_types::UnixMillis;

use crate::settings::stream_settings::RULE_DAY_MS;

/// Default limit of on-demand streams.
const ON_DEMAND_STREAMS_DEFAULT_MAX: u32 = 10_000;

/// Settings of all streams together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AccountSettings {
    /// The commitment to a minimum throughput.
    pub commitment: Commitment,
    /// Most on-demand streams at a time.
    pub on_demand_streams_max: u32,
}

impl Default for AccountSettings {
    fn default() -> AccountSettings {
        AccountSettings { commitment: Commitment::default(), on_demand_streams_max: ON_DEMAND_STREAMS_DEFAULT_MAX }
    }
}

/// The commitment to a minimum throughput, and when it started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Commitment {
    /// When it was last enabled; `None` if it never was.
    pub started_at: Option<UnixMillis>,
    /// When it ended, or will end.
    pub ended_at: Option<UnixMillis>,
}

/// The status of the commitment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum CommitmentStatus {
    /// Not in force.
    Disabled,
    /// In force without an end.
    Enabled,
    /// In force until the earliest possible end.
    EnabledUntilEarliestEnd,
}

/// A requested change of the account's settings. Absent fields stay as they are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AccountPatch {
    /// Whether the commitment is in force. Once enabled it lasts for 24 hours at least.
    pub commitment: Option<bool>,
    /// The new limit of on-demand streams.
    pub on_demand_streams_max: Option<u32>,
    /// The new limit of open shards in all streams together.
    pub shards_max: Option<u32>,
}

impl Commitment {
    /// The status at `now`.
    pub fn status(&self, now: UnixMillis) -> CommitmentStatus {
        match (self.started_at, self.ended_at) {
            (None, _) => CommitmentStatus::Disabled,
            (Some(_), None) => CommitmentStatus::Enabled,
            (Some(_), Some(end)) if end > now => CommitmentStatus::EnabledUntilEarliestEnd,
            (Some(_), Some(_)) => CommitmentStatus::Disabled,
        }
    }

    /// Whether it is in force at `now`.
    pub fn is_enabled(&self, now: UnixMillis) -> bool {
        self.status(now) != CommitmentStatus::Disabled
    }

    /// The earliest time at which it can end: 24 hours after its start.
    pub fn earliest_end_at(&self) -> Option<UnixMillis> {
        self.started_at.map(|started| UnixMillis(started.0.saturating_add(RULE_DAY_MS)))
    }

    /// The commitment after it was enabled or disabled at `now`.
    pub(crate) fn after(self, enable: bool, now: UnixMillis) -> Commitment {
        match (enable, self.status(now)) {
            (true, CommitmentStatus::Disabled) => Commitment { started_at: Some(now), ended_at: None },
            (true, _) => Commitment { ended_at: None, ..self },
            (false, CommitmentStatus::Enabled) => {
                Commitment { ended_at: self.earliest_end_at().map(|earliest| earliest.max(now)), ..self }
            }
            (false, _) => self,
        }
    }
}
