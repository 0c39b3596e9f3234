//! Ends a command whose handlers have one record each: at a signal, or when the program seems broken.
//!
//! Holds: a program that fails for all records ends the command before it has made dead letters of a backlog. A few records
//! that fail again and again do not.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::os::unix::process::ExitStatusExt;
use std::process::{ExitCode, ExitStatus};
use std::time::Duration;

use rustix::process::Signal;
use thalweg_client::{SequenceNumber, Unhandled};
use tokio::sync::Notify;

use super::SIGNALS_APART;
use crate::commands::signals::Signals;
use crate::exit::{Exit, Failure};
use crate::output::tell;

/// If so many records fail in a row, the program is taken for broken.
const FAILURES_MAX: usize = 20;
/// Most failed records that are remembered, so that their retries do not count.
const REMEMBERED_MAX: usize = 10_000;
/// A shell or a JVM that a signal ends adds this to its number.
const SIGNAL_EXIT_BASE: i32 = 128;

#[derive(Default)]
pub(super) struct Watchdog {
    failed: RefCell<BTreeSet<SequenceNumber>>,
    failures_in_a_row: Cell<usize>,
    has_succeeded: Cell<bool>,
    /// Why the command ends; it wakes `ended`.
    end: RefCell<Option<Result<Exit, Failure>>>,
    pub(super) ended: Notify,
}

/// One attempt of a record. It is noted when it is dropped, because a time limit cancels it.
struct Attempt<'a> {
    watchdog: &'a Watchdog,
    number: SequenceNumber,
    is_retry: bool,
    failure: Option<String>,
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        let Some(reason) = &self.failure else { return };
        tell(&format!("record {} has failed: {reason}", self.number));
        if !self.is_retry || !self.watchdog.has_succeeded.get() {
            self.watchdog.count_failure(self.number);
        }
    }
}

impl Watchdog {
    /// Ends the command. Returns the answer for a record that is not at fault.
    pub(super) fn stop(&self, end: Result<Exit, Failure>) -> Unhandled<String> {
        self.end.borrow_mut().get_or_insert(end);
        self.ended.notify_one();
        Unhandled::Later(Duration::ZERO)
    }

    /// Runs the `job` of a record. `is_retry` says that some worker has had the record before.
    pub(super) async fn attempt(
        &self,
        number: SequenceNumber,
        is_retry: bool,
        job: impl Future<Output = Result<(), Unhandled<String>>>,
    ) -> Result<(), Unhandled<String>> {
        let failure = Some("its handler was killed because of the time limit or a second signal".to_owned());
        let mut attempt = Attempt { watchdog: self, number, is_retry, failure };
        let handled = job.await;
        attempt.failure = if let Err(Unhandled::Failed(reason)) = &handled { Some(reason.clone()) } else { None };
        if handled.is_ok() {
            self.failures_in_a_row.set(0);
            self.has_succeeded.set(true);
        }
        handled
    }

    fn count_failure(&self, number: SequenceNumber) {
        let mut failed = self.failed.borrow_mut();
        self.failures_in_a_row.set(self.failures_in_a_row.get() + usize::from(failed.insert(number)));
        if failed.len() > REMEMBERED_MAX {
            failed.pop_first();
        }
        if self.failures_in_a_row.get() >= FAILURES_MAX {
            let text = format!(
                "the handler failed on {FAILURES_MAX} records in a row; stopping, so that the remaining records \
                     stay pending"
            );
            self.stop(Err(Failure::new(Exit::Generic, text)));
        }
    }

    /// The answer for a record whose handler has ended with a failure. A supervisor such as systemd signals the handlers
    /// together with the command, which is no fault of their records.
    pub(super) async fn judge(&self, status: ExitStatus) -> Unhandled<String> {
        let signal = status.signal().or(status.code().map(|code| code - SIGNAL_EXIT_BASE));
        if [Signal::TERM, Signal::INT].iter().any(|stop| Some(stop.as_raw()) == signal) {
            tokio::time::sleep(SIGNALS_APART).await;
            if self.end.borrow().is_some() {
                return Unhandled::Later(Duration::ZERO);
            }
        }
        Unhandled::Failed(format!("the handler ended ({status})"))
    }

    /// Stops at the first signal. Returns `None` at the second.
    pub(super) async fn until_interrupted_twice<T>(
        &self,
        work: impl Future<Output = T>,
        signals: &mut Signals,
    ) -> Option<T> {
        let interrupt = async {
            signals.next().await;
            tell("waiting for the handler to finish; interrupt again to stop it");
            self.stop(Ok(Exit::Interrupted));
            signals.next().await;
        };
        tokio::select! {
            worked = work => Some(worked),
            () = interrupt => None,
        }
    }

    pub(super) fn exit(&self) -> anyhow::Result<ExitCode> {
        Ok(self.end.take().unwrap_or(Ok(Exit::Interrupted))?.into())
    }
}
