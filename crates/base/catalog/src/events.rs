//! The event log: the latest changes of the cluster for operators, replicated beside the catalog.
//!
//! Events are derived from commands, so every replica that applies the same commands writes the same
//! log. Only the controller's replicas keep the log; it is not part of the images that all nodes hold.
//! Refused commands and the intermediate steps of a workflow cause no event.
//!
//! Holds: numbers rise by one and are never reused. Times never fall. At most [`EVENTS_MAX`] events are
//! kept, and the oldest are dropped first. Order of reading: [`EventKind`], [`EventLog`], and `Command::event`, which
//! derives the event of each command.

pub(crate) mod derive;
mod incident;
mod kind;
mod stream_note;

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

pub use incident::{Incident, IncidentKind};
pub use kind::EventKind;
use serde::{Deserialize, Serialize};
pub use stream_note::{LossCause, StreamNote, UnhandledRecords};
use thalweg_types::{NodeId, StreamName, UnixMillis};

use crate::{Applied, Catalog, Command, ReshardId};

/// Most events that are kept.
pub const EVENTS_MAX: usize = 1_000;

/// How long the same trouble of a consumer group or a stream is not recorded again.
const TROUBLE_REST_MS: u64 = 3_600_000;

/// One event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// The number of the event, counted from 1.
    pub number: u64,
    /// When it happened, by the clock of the controller's leader.
    pub at: UnixMillis,
    /// What happened.
    pub kind: EventKind,
    /// The caller that asked for it, if known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub caller: Option<String>,
}

/// When a command was proposed, and for which caller. It comes from the command's log entry, so that all replicas
/// write the same event.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Proposed {
    /// The time of the controller's leader.
    pub at: UnixMillis,
    /// The caller that asked for the command. `None` for steps of a workflow.
    pub caller: Option<String>,
}

/// The latest events, oldest first. Cheap to clone.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct EventLog {
    /// Number of events ever written.
    written: u64,
    events: VecDeque<Arc<Event>>,
    /// The callers that asked for the splits and merges that run now. Their events are written at the end.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    reshard_callers: Vec<(ReshardId, String)>,
}

/// A part of the log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventPage {
    /// The events, oldest first.
    pub events: Vec<Arc<Event>>,
    /// Where to continue: all events up to this number have been read.
    pub next_after: u64,
    /// Whether events after the requested number have been dropped already.
    pub gap: bool,
}

impl EventLog {
    /// Writes the event that an applied command caused, if it caused one. `before` is the catalog
    /// without the command, `after` with it. Returns whether an event was written.
    pub fn note(
        &mut self,
        before: &Catalog,
        after: &Catalog,
        command: &Command,
        applied: &Applied,
        proposed: Proposed,
    ) -> bool {
        let Proposed { at, mut caller } = proposed;
        if let (Applied::ReshardPlanned { reshard, .. }, Some(caller)) = (applied, &caller) {
            self.reshard_callers.push((*reshard, caller.clone()));
        }
        if let Command::FlipReshard { reshard, .. } | Command::AbortReshard { reshard } = command
            && let Some(place) = self.reshard_callers.iter().position(|(running, _)| running == reshard)
        {
            caller = Some(self.reshard_callers.swap_remove(place).1);
        }
        let written = self.written;
        for kind in command.steps().iter().filter_map(|step| step.event(before, after, applied)) {
            if !self.repeats(&kind, at) {
                self.write(kind, Proposed { at, caller: caller.clone() });
            }
        }
        self.written > written
    }

    /// Whether the same was recorded a short time ago. The nodes that lead the shards of a consumer group notice its
    /// trouble each for themselves, and a stream may reach its limit every second.
    fn repeats(&self, kind: &EventKind, at: UnixMillis) -> bool {
        let Some(trouble) = kind.trouble() else { return false };
        let is_same = |event: &Arc<Event>| {
            event.kind.trouble() == Some(trouble)
                && event.kind.name() == kind.name()
                && event.kind.stream() == kind.stream()
        };
        let is_recent = |event: &&Arc<Event>| at.0 < event.at.0.saturating_add(TROUBLE_REST_MS);
        self.events.iter().rev().take_while(is_recent).any(is_same)
    }

    /// Writes an event.
    pub fn write(&mut self, kind: EventKind, Proposed { at, caller }: Proposed) {
        let last = self.events.back().map(|event| event.at).unwrap_or_default();
        self.written += 1;
        self.events.push_back(Arc::new(Event { number: self.written, at: at.max(last), kind, caller }));
        let surplus = self.events.len().saturating_sub(EVENTS_MAX);
        self.events.drain(..surplus);
    }

    /// The number of the last event; 0 if there is none.
    pub fn last_number(&self) -> u64 {
        self.written
    }

    /// Nodes whose replicas are missing according to the log; `None` stands for replicas without a node.
    pub fn replicas_missing(&self) -> BTreeSet<Option<NodeId>> {
        let mut missing = BTreeSet::new();
        for event in &self.events {
            let _ = match event.kind {
                EventKind::ReplicasMissing { node, .. } => missing.insert(node),
                EventKind::ReplicasBack { node } => missing.remove(&node),
                EventKind::NodeEmptied { node, .. } | EventKind::NodeRemoved { node } => missing.remove(&Some(node)),
                _ => false,
            };
        }
        missing
    }

    /// At most `limit` events with a number above `after`; only those of one stream if it is given.
    pub fn page(&self, after: u64, limit: usize, stream: Option<&StreamName>) -> EventPage {
        let first_kept = self.events.front().map_or(self.written + 1, |event| event.number);
        let skipped = after.saturating_add(1).saturating_sub(first_kept) as usize;
        let wanted = |event: &&Arc<Event>| stream.is_none_or(|stream| event.kind.stream() == Some(stream));
        let events: Vec<Arc<Event>> = self.events.iter().skip(skipped).filter(wanted).take(limit).cloned().collect();
        let next_after = match events.last() {
            Some(last) if events.len() == limit => last.number,
            _ => self.written.max(after),
        };
        EventPage { events, next_after, gap: after.saturating_add(1) < first_kept }
    }
}

#[cfg(test)]
mod events_test;
