//! What goes into the core and comes out of it: records, tasks and answers.

use std::sync::Arc;
use std::time::Duration;

/// A record, with what the core has to know of it.
#[derive(Clone, Debug)]
pub struct Incoming<K, S, P, R> {
    /// The lane in which it keeps its order.
    pub lane: K,
    /// The shard, or the lease of a shard, that it comes from.
    pub source: S,
    /// The position of the source when this record and all before it are finished.
    pub position: P,
    /// Its size, for [`Rules::batch_bytes`](crate::Rules::batch_bytes).
    pub bytes: usize,
    /// How long ago it was written.
    pub age: Duration,
    /// The record.
    pub record: R,
}

/// Something for the caller to do. It ends with [`Lanes::finish`](crate::Lanes::finish) or
/// [`Lanes::abandon`](crate::Lanes::abandon).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Task<K, S, R> {
    /// The lane of its records.
    pub lane: K,
    /// Their source.
    pub source: S,
    /// What to do with them.
    pub work: Work<R>,
}

/// What to do with some consecutive records of a lane; at least one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Work<R> {
    /// Hand them to the handler. A batch that is tried again has the same records, unless it was halved or a part of it
    /// is finished.
    Handle(Vec<R>),
    /// Write them as dead letters, and answer [`Answer::Done`]. After any other answer they come again.
    GiveUp(Vec<GivenUp<R>>),
}

/// A record that is not tried again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GivenUp<R> {
    /// The record.
    pub record: R,
    /// Which rule gave it up.
    pub cause: Cause,
    /// The reason of its last failure; empty if it had none.
    pub reason: Arc<str>,
    /// The failures that counted against its retries.
    pub attempts: u32,
}

impl<R> GivenUp<R> {
    /// The same, with the record in another form.
    pub fn map<T>(self, convert: impl FnOnce(R) -> T) -> GivenUp<T> {
        GivenUp { record: convert(self.record), cause: self.cause, reason: self.reason, attempts: self.attempts }
    }
}

/// Why a record is given up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// It has failed, and has no retry left.
    Failed,
    /// The handler has refused it for good.
    Refused,
    /// It has reached [`Rules::age_max`](crate::Rules::age_max).
    TooOld,
}

/// How a task ended. Whatever the failure is, [`Blame`](crate::Blame) decides whether it counts against a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// All records are done.
    Done,
    /// The handler cannot work now, whatever the records are. They come again, and no retry is used up.
    Later {
        /// What it waits for.
        reason: String,
        /// The shortest pause.
        pause: Duration,
    },
    /// A proxy has no response from the handler, which either is down or has crashed at a record. This is
    /// [`Answer::Later`] until probes show that the handler fails only for the first record.
    ProxyFailed {
        /// The proxy's response.
        reason: String,
        /// The shortest pause.
        pause: Duration,
    },
    /// A proxy has stopped waiting for the handler, which is either down or slow. This is [`Answer::ProxyFailed`], but
    /// batches also shrink.
    ProxyTimedOut {
        /// The proxy's response.
        reason: String,
        /// The shortest pause.
        pause: Duration,
    },
    /// The batch has failed, but so have all others lately. Not even a single record uses up a retry.
    Doubtful {
        /// The failure.
        reason: String,
        /// Whether single later records are handed out first, to see if the handler takes any. They are not finished by
        /// that, and come again in their order. Needs a [pipeline](crate::Rules::pipeline) of one.
        probes: bool,
    },
    /// The handler went away without an answer. The first time, the batch only comes again. After that, it has failed.
    Dropped(String),
    /// The batch has failed because it is too large for the handler. Later batches have fewer bytes.
    TooLarge(String),
    /// The batch has failed because the handler took too long. Later batches have fewer records.
    TimedOut(String),
    /// The batch has failed because the handler, which is working, considers one of its records invalid.
    Invalid(String),
    /// The batch has failed for an unknown cause.
    Failed(String),
    /// The record at this index has failed, and those before it are done.
    FailedAt(usize, String),
    /// The batch has failed, and a retry of the record that caused this cannot succeed.
    Refused(String),
}

impl Answer {
    /// Why the task is not done; empty if it is, or if the handler has not said why.
    pub fn reason(&self) -> &str {
        match self {
            Answer::Done => "",
            Answer::Later { reason, .. }
            | Answer::Doubtful { reason, .. }
            | Answer::Dropped(reason)
            | Answer::TooLarge(reason)
            | Answer::ProxyFailed { reason, .. }
            | Answer::ProxyTimedOut { reason, .. }
            | Answer::TimedOut(reason)
            | Answer::Invalid(reason)
            | Answer::Failed(reason)
            | Answer::FailedAt(_, reason)
            | Answer::Refused(reason) => reason,
        }
    }
}

/// The effects of an answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finished<S, P> {
    /// The new position of a source, if it has moved.
    pub position: Option<(S, P)>,
    /// Whether the lane's next task is to give records up.
    pub gives_up: bool,
}
