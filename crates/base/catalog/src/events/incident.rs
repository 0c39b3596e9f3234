//! What nodes notice and operators should know, beside the changes of the catalog.

use serde::{Deserialize, Serialize};
use thalweg_types::NodeId;

use crate::FeatureLevel;

/// Longest text of an incident, in bytes. The event log keeps many.
const TEXT_BYTES_MAX: usize = 1000;

/// Something that a node has noticed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Incident {
    /// What kind it is, for programs.
    pub kind: IncidentKind,
    /// The node that it is about, or that noticed it.
    pub node: NodeId,
    /// What happened, for people.
    pub what: String,
    /// Why; may be empty.
    pub why: String,
}

/// The kinds of incidents.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IncidentKind {
    /// The controller had no leader for a while.
    WithoutLeader,
    /// A group got a leader although most of its replicas could not prove that their logs are complete.
    LogsInDoubt,
    /// A replica withdrew entries that it knew to be committed.
    EntriesWithdrawn,
    /// The cluster started at other addresses, and holds its jobs.
    JobsHeld,
    /// An operator confirmed that it has moved.
    MoveConfirmed,
}

impl Incident {
    /// An incident. Long texts are cut.
    pub fn new(kind: IncidentKind, node: NodeId, what: &str, why: &str) -> Incident {
        let cut = |text: &str| text[..text.floor_char_boundary(TEXT_BYTES_MAX)].to_owned();
        Incident { kind, node, what: cut(what), why: cut(why) }
    }
}

impl IncidentKind {
    pub(crate) fn feature_level(self) -> FeatureLevel {
        match self {
            IncidentKind::WithoutLeader | IncidentKind::LogsInDoubt | IncidentKind::EntriesWithdrawn => {
                FeatureLevel::INCIDENTS
            }
            IncidentKind::JobsHeld | IncidentKind::MoveConfirmed => FeatureLevel::MANAGED_JOBS,
        }
    }

    /// The kind as one word.
    pub fn name(self) -> &'static str {
        match self {
            IncidentKind::WithoutLeader => "controller_without_leader",
            IncidentKind::LogsInDoubt => "logs_in_doubt",
            IncidentKind::EntriesWithdrawn => "entries_withdrawn",
            IncidentKind::JobsHeld => "jobs_held",
            IncidentKind::MoveConfirmed => "move_confirmed",
        }
    }
}
