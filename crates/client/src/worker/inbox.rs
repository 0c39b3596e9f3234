//! What the task of a worker shares with the application: the [`Pending`] batches and events, and the statistics.

use parking_lot::Mutex;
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
}

impl Inbox {
    pub(super) fn new(batching: Batching) -> Inbox {
        let state = State { pending: Pending::new(batching), error: None, has_ended: false };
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
        let mut state = self.state.lock();
        state.has_ended = true;
        state.error = state.error.take().or(error);
        drop(state);
        self.stats.lock().nodes.clear();
        self.changed.notify_waiters();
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
