//! What a worker does with a record that its handler has not handled.

use std::time::Duration;

use thalweg_lanes::Rules;
use thalweg_types::StreamName;

/// Why a handler of [`Worker::run_with`](super::Worker::run_with) has not handled its record. `?` makes
/// [`Unhandled::Failed`] of an error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unhandled<E> {
    /// The attempt has failed. It uses up a retry.
    Failed(E),
    /// The handler cannot work now, whatever the record is. The record comes again after at least this pause, and no
    /// retry is used up.
    Later(Duration),
    /// No attempt can succeed: the record is given up at once.
    Refused(E),
}

impl<E> From<E> for Unhandled<E> {
    fn from(error: E) -> Self {
        Unhandled::Failed(error)
    }
}

/// How often [`Worker::run_with`](super::Worker::run_with) tries a record, and what follows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Retries {
    pub(super) rules: Rules,
    pub(super) dead_letters: Option<StreamName>,
}

impl Retries {
    /// A record is given up when it has failed once and then so many times more.
    pub fn at_most(retries: u32) -> Retries {
        Retries { rules: Rules { retries: Some(retries), ..Rules::default() }, dead_letters: None }
    }

    /// A record is tried until it is handled, refused or too old.
    pub fn unlimited() -> Retries {
        Retries { rules: Rules::default(), dead_letters: None }
    }

    /// The pause after the first failure, and the longest one to which it doubles; default 500 ms and 30 s.
    #[must_use]
    pub fn pauses(mut self, first: Duration, longest: Duration) -> Retries {
        (self.rules.pause_min, self.rules.pause_max) = (first, longest.max(first));
        self
    }

    /// Records that are given up go to this stream, and the worker goes on. Without it, the worker ends with the error of
    /// the handler. [`DeadLetters::create`](crate::DeadLetters::create) makes such a stream.
    #[must_use]
    pub fn dead_letters(mut self, stream: &StreamName) -> Retries {
        self.dead_letters = Some(stream.clone());
        self
    }

    /// Gives up records that arrived longer ago than this. Needs [`Retries::dead_letters`].
    #[must_use]
    pub fn max_age(mut self, age: Duration) -> Retries {
        self.rules.age_max = Some(age);
        self
    }

    /// What is wrong with these settings for a worker of `stream`.
    pub(super) fn problem(&self, stream: &StreamName) -> Option<&'static str> {
        match &self.dead_letters {
            Some(letters) if letters == stream => Some(
                "the dead-letter stream must differ from the source stream, or dead letters would be processed again",
            ),
            None if self.rules.age_max.is_some() => {
                Some("`max_age` requires `dead_letters`, the stream that receives records older than that age")
            }
            _ => None,
        }
    }
}
