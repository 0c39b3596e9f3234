//! What the agents of one play have reported, and how far the play is.

use std::collections::{HashMap, HashSet};

use anyhow::bail;
use parking_lot::Mutex;
use serde::Deserialize;
use thalweg_test_cluster::history::now;
use thalweg_types::{Clock, SystemClock};

/// The place of a record: the shard and the sequence number.
pub(crate) type Place = (u32, String);

/// One line of an agent. `README.md` describes the fields.
#[derive(Clone, Debug, Deserialize)]
#[allow(dead_code, reason = "some fields are only shown in complaints")]
#[serde(tag = "event", rename_all = "snake_case")]
pub(crate) enum Event {
    Written {
        id: String,
        n: u64,
        shard: u32,
        sequence_number: String,
    },
    Failed {
        id: String,
        n: u64,
        reason: String,
        perhaps_applied: bool,
        message: String,
    },
    Handled {
        id: String,
        shard: u32,
        sequence_number: String,
        token: u64,
        #[serde(default)]
        receive_count: u32,
        key: String,
        data: String,
    },
    Done {
        id: String,
    },
    Error {
        id: String,
        reason: String,
        perhaps_applied: bool,
        message: String,
    },
}

impl Event {
    /// Its name, and the id of its command.
    pub(crate) fn name(&self) -> (&'static str, &str) {
        match self {
            Event::Written { id, .. } => ("written", id),
            Event::Failed { id, .. } => ("failed", id),
            Event::Handled { id, .. } => ("handled", id),
            Event::Done { id } => ("done", id),
            Event::Error { id, .. } => ("error", id),
        }
    }
}

/// An event as it arrived.
#[derive(Clone, Debug)]
pub(crate) struct Noted {
    /// The process that reported it.
    pub(crate) process: usize,
    /// When it arrived, on the clock of the histories.
    pub(crate) at: u64,
    pub(crate) event: Event,
}

/// All events of a play.
#[derive(Debug, Default)]
pub(crate) struct Log(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    events: Vec<Noted>,
    counts: HashMap<(&'static str, String), usize>,
    handled: HashSet<Place>,
    written: HashSet<Place>,
    /// Written, and not handled yet.
    missing: usize,
    /// An agent has written something else than events.
    malformed: Option<String>,
    /// The steps and all output of the agents, a line each.
    transcript: String,
}

impl Log {
    /// Adds the event of a process.
    pub(crate) fn note(&self, process: usize, event: anyhow::Result<Event>) -> anyhow::Result<()> {
        let mut state = self.0.lock();
        let event = match event {
            Ok(event) => event,
            Err(error) => {
                state.malformed = Some(format!("{error:#}"));
                return Err(error);
            }
        };
        let (name, id) = event.name();
        *state.counts.entry((name, id.to_owned())).or_default() += 1;
        match &event {
            Event::Written { shard, sequence_number, .. } => {
                let place = (*shard, sequence_number.clone());
                state.missing += usize::from(!state.handled.contains(&place));
                state.written.insert(place);
            }
            Event::Handled { shard, sequence_number, .. } => {
                let place = (*shard, sequence_number.clone());
                if state.handled.insert(place.clone()) && state.written.contains(&place) {
                    state.missing -= 1;
                }
            }
            Event::Failed { .. } | Event::Done { .. } | Event::Error { .. } => {}
        }
        state.events.push(Noted { process, at: now(), event });
        Ok(())
    }

    /// Adds a line to the transcript. Its time is given in UTC, as in the logs of nodes, and in milliseconds since the epoch, as
    /// in the events of the cluster.
    pub(crate) fn transcribe(&self, line: &str) {
        let mut state = self.0.lock();
        let at = SystemClock.now().0;
        let seconds = at / 1_000;
        let time =
            format!("{:02}:{:02}:{:02}.{:03}", seconds / 3_600 % 24, seconds / 60 % 60, seconds % 60, at % 1_000);
        state.transcript += &format!("{time} {at} {line}\n");
    }

    /// All lines that were transcribed.
    pub(crate) fn transcript(&self) -> String {
        self.0.lock().transcript.clone()
    }

    /// The number of events of a name for a command.
    pub(crate) fn count(&self, name: &'static str, id: &str) -> anyhow::Result<usize> {
        let state = self.0.lock();
        match &state.malformed {
            Some(malformed) => bail!("{malformed}"),
            None => Ok(state.counts.get(&(name, id.to_owned())).copied().unwrap_or(0)),
        }
    }

    /// The number of records that are written and not handled.
    pub(crate) fn missing(&self) -> usize {
        self.0.lock().missing
    }

    /// Everything that was reported.
    pub(crate) fn events(&self) -> Vec<Noted> {
        self.0.lock().events.clone()
    }
}
