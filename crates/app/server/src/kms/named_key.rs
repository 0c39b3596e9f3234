//! Connects the cache of one named key with the clock, its callers and KMS.
//!
//! Holds: the result of a call is discarded if the key's settings changed during the call.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_delivery::Outside;
use thalweg_encryption::{Key, KeyError};
use thalweg_types::KeyName;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};
use tracing::warn;

use super::cache::{Cache, Call, Fetched, Lookup};
use super::endpoint::{Endpoint, Settings, no_response};

/// Callers wait for a data key until this long after its first request, so a KMS that hangs delays only the first ones.
const WAIT_MAX: Duration = Duration::from_secs(3);
/// A node that has waited this long for a data key reports a problem, although its call has not timed out yet.
const REPORT_AFTER: Duration = Duration::from_secs(1);

pub(super) struct NamedKey {
    name: KeyName,
    state: Mutex<State>,
    /// Wakes the task.
    call_planned: Notify,
    /// Wakes the callers.
    call_finished: Notify,
}

struct State {
    settings: Settings,
    cache: Cache,
}

impl NamedKey {
    pub(super) fn new(name: KeyName, settings: Settings, recheck: Duration) -> NamedKey {
        let state = Mutex::new(State { settings, cache: Cache::new(recheck, Instant::now()) });
        NamedKey { name, state, call_planned: Notify::new(), call_finished: Notify::new() }
    }

    pub(super) fn configure(&self, settings: Settings) {
        let mut state = self.state.lock();
        if state.settings == settings {
            return;
        }
        if state.settings.key != settings.key {
            state.cache.retire_write_key();
        }
        state.cache.repeat_calls(Instant::now());
        state.settings = settings;
        self.call_planned.notify_one();
    }

    pub(super) fn failure(&self) -> Option<KeyError> {
        let state = self.state.lock();
        let is_overdue = state.cache.waiting_since().is_some_and(|since| since.elapsed() >= REPORT_AFTER);
        let overdue = || KeyError::Unreachable {
            name: self.name.clone(),
            reason: format!("this node has no data key yet: {}", no_response(REPORT_AFTER)),
        };
        state.cache.failure().cloned().or_else(|| is_overdue.then(overdue))
    }

    /// Repeats `look_up` until the cache has a key or an error.
    pub(super) async fn get(&self, look_up: impl Fn(&mut Cache, Instant) -> Lookup) -> Result<Key, KeyError> {
        let unreachable = |reason: String| KeyError::Unreachable { name: self.name.clone(), reason };
        loop {
            let finished = self.call_finished.notified();
            let lookup = look_up(&mut self.state.lock().cache, Instant::now());
            let since = match lookup {
                Lookup::Ready(result) => return result,
                Lookup::Pending { since } => since,
                Lookup::Busy => return Err(unreachable("too many data keys await decryption; try again".to_owned())),
            };
            self.call_planned.notify_one();
            timeout_at(since + WAIT_MAX, finished).await.map_err(|_| unreachable(no_response(WAIT_MAX).to_string()))?;
        }
    }

    /// Makes each call that the cache plans when it is due.
    pub(super) async fn run(self: Arc<Self>, outside: Outside) {
        loop {
            let settings = self.state.lock().settings.clone();
            let mut endpoint = Endpoint::new(self.name.clone(), settings, &outside);
            while let Some((call, due)) = self.next_call(&endpoint.settings) {
                if due > Instant::now() {
                    let _ = timeout_at(due, self.call_planned.notified()).await;
                } else {
                    let result = endpoint.call(&call).await;
                    self.record(&endpoint.settings, &call, result);
                }
            }
        }
    }

    /// `None` if the settings are outdated.
    fn next_call(&self, settings: &Settings) -> Option<(Call, Instant)> {
        let state = self.state.lock();
        (state.settings == *settings).then(|| state.cache.next_call())
    }

    fn record(&self, settings: &Settings, call: &Call, result: Result<Fetched, KeyError>) {
        let mut state = self.state.lock();
        if state.settings != *settings {
            return;
        }
        if let (Call::Recheck { arn, .. }, Err(error @ KeyError::Refused { .. })) = (call, &result) {
            warn!(arn, %error, "dropping the cached data keys of a KMS key");
        }
        state.cache.record(call, result, Instant::now());
        self.call_finished.notify_waiters();
    }
}
