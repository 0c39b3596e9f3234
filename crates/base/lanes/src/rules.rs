//! The settings of a worker loop: how batches are made, and how long a failing record is tried.

use std::time::Duration;

use thalweg_types::Backoff;

/// How records are handed out. The default hands them out one by one, and retries without end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rules {
    /// Most records of a batch.
    pub batch_records: usize,
    /// Most bytes of a batch. A larger record comes alone.
    pub batch_bytes: usize,
    /// The age up to which a record waits for a full batch.
    pub window: Duration,
    /// Most batches of one lane that are out at a time. More than one is for a handler that works through them in
    /// order, as a program does with its input.
    pub pipeline: usize,
    /// How often a record is tried again after its first failure; `None` for no limit.
    pub retries: Option<u32>,
    /// The age at which a record is given up; `None` for no limit.
    pub age_max: Option<Duration>,
    /// Which failures can make a record a dead letter.
    pub blame: Blame,
    /// The pause after the first failure. It doubles with each further one.
    pub pause_min: Duration,
    /// The longest pause, unless the handler asks for a longer one.
    pub pause_max: Duration,
}

/// Which failures can make a record a dead letter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Blame {
    /// Only a failure while the handler has no other record of the lane. A failing batch is halved, which uses up no
    /// retry, and batches shrink after a timeout.
    Alone,
    /// Also a failure for which the handler names the record, as in AWS Lambda with `BisectBatchOnFunctionError`.
    Named,
    /// Also the failure of a whole batch, as in AWS Lambda by default.
    Batch,
}

impl Default for Rules {
    fn default() -> Rules {
        Rules {
            batch_records: 1,
            batch_bytes: usize::MAX,
            window: Duration::ZERO,
            pipeline: 1,
            retries: None,
            age_max: None,
            blame: Blame::Alone,
            pause_min: Duration::from_millis(500),
            pause_max: Duration::from_secs(30),
        }
    }
}

impl Rules {
    /// Whether a lane looks for a record that causes a proxy's errors. Without a retry limit, finding it would not help.
    pub(crate) fn diagnoses(&self) -> bool {
        self.blame == Blame::Alone && self.retries.is_some() && self.pipeline == 1
    }

    /// The pause that follows a failure, when so many came right before it.
    pub(crate) fn pause(&self, failures_before: u32) -> Duration {
        Backoff::new(self.pause_min, self.pause_max).pause(failures_before)
    }
}
