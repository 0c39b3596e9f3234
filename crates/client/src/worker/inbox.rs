//! What the task of a worker shares with the application: the [`Pending`] batches and events, and the statistics.

use std::fmt::Display;

use parking_lot::Mutex;
use thalweg_proto::v1::Heartbeat;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use super::pending::{Batching, Pending};
use super::{WorkError, WorkItem};
use crate::Stats;

#[derive(Debug)]
pub(crate) struct Inbox {
    state: Mutex<State>,
    changed: Notify,
    pub(crate) stats: Mutex<Stats>,
}

#[derive(Debug)]
struct State {
    pending: Pending,
    error: Option<WorkError>,
    has_ended: bool,
    /// Why the worker has stopped without being asked to.
    stop_cause: Option<String>,
}

impl Inbox {
    pub(super) fn new(batching: Batching) -> Inbox {
        let state = State { pending: Pending::new(batching), error: None, has_ended: false, stop_cause: None };
        Inbox { state: Mutex::new(state), changed: Notify::new(), stats: Mutex::default() }
    }

    /// Makes a change, and wakes the application.
    pub(super) fn change<T>(&self, change: impl FnOnce(&mut Pending) -> T) -> T {
        let result = change(&mut self.state.lock().pending);
        self.changed.notify_waiters();
        result
    }

    /// Nothing more comes. The application gets the error after the batches.
    pub(super) fn end(&self, error: Option<WorkError>) {
        if let Some(error) = &error {
            self.note_stopped(error);
        }
        let mut state = self.state.lock();
        state.has_ended = true;
        state.error = state.error.take().or(error);
        drop(state);
        self.stats.lock().nodes.clear();
        self.changed.notify_waiters();
    }

    /// Reports a problem from now on, whatever the calls of the worker still report. The first cause counts.
    pub(crate) fn note_stopped(&self, cause: impl Display) {
        self.state.lock().stop_cause.get_or_insert_with(|| cause.to_string());
    }

    /// Forgets why an earlier run of a queue has stopped.
    pub(crate) fn note_started(&self) {
        self.state.lock().stop_cause = None;
    }

    pub(super) fn snapshot(&self) -> Stats {
        let stopped = self.state.lock().stop_cause.as_ref().map(|cause| format!("the worker has stopped: {cause}"));
        let stats = self.stats.lock().clone();
        Stats { problem: stopped.or(stats.problem), ..stats }
    }

    /// The answer to a heartbeat of the node in this call.
    pub(super) fn heartbeat(&self, call: u64) -> Heartbeat {
        self.state.lock().pending.heartbeat(call, Instant::now())
    }

    /// Notes when the application received the oldest item that it is still busy with.
    pub(super) fn set_busy_since(&self, since: Option<Instant>) {
        self.state.lock().pending.set_busy_since(since);
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.state.lock().pending.is_stopping()
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.state.lock().pending.is_all_paused()
    }

    pub(crate) async fn until_resumed(&self) {
        self.until(|pending| !pending.is_all_paused()).await;
    }

    pub(crate) async fn until_stopping(&self) {
        self.until(Pending::is_stopping).await;
    }

    async fn until(&self, holds: impl Fn(&Pending) -> bool) {
        loop {
            let changed = self.changed.notified();
            if holds(&self.state.lock().pending) {
                return;
            }
            changed.await;
        }
    }

    /// The next item, or the error with which the worker ended; `None` behind it. `hand_out` may refuse an item, and runs
    /// under the lock, so that no revocation comes between.
    pub(super) async fn next(&self, hand_out: impl Fn(&WorkItem) -> bool) -> Option<Result<WorkItem, WorkError>> {
        loop {
            let changed = self.changed.notified();
            let due_at = {
                let mut state = self.state.lock();
                if let Some(item) = std::iter::from_fn(|| state.pending.take(Instant::now())).find(&hand_out) {
                    return Some(Ok(item));
                }
                if state.has_ended || state.pending.is_stopping() {
                    return state.error.take().map(Err);
                }
                state.pending.due_at()
            };
            match due_at {
                Some(at) => _ = timeout_at(at, changed).await,
                None => changed.await,
            }
        }
    }
}

/// Ends the inbox however the task of the worker ends.
pub(super) struct EndGuard<'i>(pub(super) &'i Inbox);

impl Drop for EndGuard<'_> {
    fn drop(&mut self) {
        self.0.end(None);
    }
}
