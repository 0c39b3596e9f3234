//! The recent failures of a keyring, per stream and key.
//!
//! Holds: the table is bounded for each step, so a flood of missing keys cannot hide a failed authentication.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use thalweg_types::{KeyVersion, StreamId};

use crate::KeyError;

pub(crate) const FAILURES_PER_STEP_MAX: usize = 256;

/// The step that failed. KMS may allow one of the first two and refuse the other, so they recover separately.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Step {
    WriteKey,
    ReadKey,
    Decrypt,
}

impl Step {
    /// How long a failure is remembered unless it recurs. The node checks its keys continuously, but notices a modified
    /// batch only when it is read.
    fn lifetime(self) -> Duration {
        match self {
            Step::WriteKey | Step::ReadKey => Duration::from_secs(30),
            Step::Decrypt => Duration::from_secs(15 * 60),
        }
    }
}

#[derive(Debug)]
struct Failure {
    error: KeyError,
    /// The time of the first sweep after the failure, so that reads and writes need no clock.
    noticed_at: Option<Instant>,
}

type OfStep = BTreeMap<(StreamId, Option<KeyVersion>), Failure>;

#[derive(Debug, Default)]
pub(crate) struct Failures(BTreeMap<Step, OfStep>);

impl Failures {
    pub(crate) fn record(&mut self, step: Step, stream: StreamId, error: KeyError) {
        let of_step = self.0.entry(step).or_default();
        let id = (stream, error.key());
        if of_step.len() < FAILURES_PER_STEP_MAX || of_step.contains_key(&id) {
            of_step.insert(id, Failure { error, noticed_at: None });
        }
    }

    /// Forgets the failures of a step whose keys are available again.
    pub(crate) fn resolve(&mut self, step: Step, is_available: impl Fn(&KeyVersion) -> bool) {
        if let Some(of_step) = self.0.get_mut(&step) {
            of_step.retain(|(_, key), _| !key.as_ref().is_some_and(&is_available));
        }
    }

    /// Forgets the failures that are old or no longer relevant, and returns the others.
    pub(crate) fn sweep(&mut self, now: Instant, is_relevant: impl Fn(StreamId, &KeyError) -> bool) -> Vec<KeyError> {
        for (step, of_step) in &mut self.0 {
            of_step.retain(|(stream, _), failure| {
                now < *failure.noticed_at.get_or_insert(now) + step.lifetime() && is_relevant(*stream, &failure.error)
            });
        }
        self.0.values().flat_map(BTreeMap::values).map(|failure| failure.error.clone()).collect()
    }
}
