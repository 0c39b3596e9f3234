//! Connects the cache of one named key with the clock, its callers and KMS.
//!
//! Holds: the result of a call is discarded if the key's settings changed during the call. A changed connection
//! replaces a working one only after a successful trial. Until then, the rechecks continue with the working one, so
//! a revocation in KMS takes effect as usual. Removing the credentials needs no trial, and credentials that KMS
//! accepts for only some calls pass it, because their permissions were tightened.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_delivery::Outside;
use thalweg_encryption::{Key, KeyError};
use thalweg_types::KeyName;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout, timeout_at};
use tracing::warn;

use super::cache::{Cache, Call, Fetched, Lookup, RETRIES};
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
    /// Wakes the trials.
    settings_changed: Notify,
}

struct State {
    /// The settings in use.
    settings: Settings,
    /// The settings in the catalog.
    wanted: Settings,
    /// Why `wanted` is not in use.
    trial_failure: Option<KeyError>,
    cache: Cache,
}

impl NamedKey {
    pub(super) fn new(name: KeyName, settings: Settings, recheck: Duration) -> NamedKey {
        let state = Mutex::new(State {
            wanted: settings.clone(),
            settings,
            trial_failure: None,
            cache: Cache::new(recheck, Instant::now()),
        });
        NamedKey {
            name,
            state,
            call_planned: Notify::new(),
            call_finished: Notify::new(),
            settings_changed: Notify::new(),
        }
    }

    pub(super) fn configure(&self, settings: Settings) {
        let mut state = self.state.lock();
        if state.wanted == settings {
            return;
        }
        state.wanted = settings;
        state.trial_failure = None;
        // Another KMS key had its trial before it entered the catalog.
        if state.settings.key != state.wanted.key {
            state.cache.retire_write_key();
            self.adopt(&mut state);
        } else if !state.settings.has_credentials() || !state.wanted.has_credentials() {
            self.adopt(&mut state);
        }
        self.settings_changed.notify_one();
    }

    fn adopt(&self, state: &mut State) {
        state.settings = state.wanted.clone();
        state.trial_failure = None;
        state.cache.repeat_calls(Instant::now());
        self.call_planned.notify_one();
    }

    pub(super) fn failure(&self) -> Option<KeyError> {
        let state = self.state.lock();
        let is_overdue = state.cache.waiting_since().is_some_and(|since| since.elapsed() >= REPORT_AFTER);
        let overdue = || KeyError::Unreachable {
            name: self.name.clone(),
            reason: format!("this node has no data key yet: {}", no_response(REPORT_AFTER)),
        };
        state.cache.failure().cloned().or_else(|| is_overdue.then(overdue)).or_else(|| state.trial_failure.clone())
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

    /// Makes all calls to KMS for this key.
    pub(super) async fn run(self: Arc<Self>, outside: Outside) {
        tokio::join!(self.make_calls(&outside), self.make_trials(&outside));
    }

    /// Repeats the trial of a changed connection, because new credentials may need time to become valid.
    async fn make_trials(&self, outside: &Outside) {
        let mut attempts: u32 = 0;
        loop {
            self.try_wanted(outside).await;
            let is_changed = timeout(RETRIES.pause(attempts), self.settings_changed.notified()).await.is_ok();
            attempts = if is_changed { 0 } else { attempts.saturating_add(1) };
        }
    }

    async fn try_wanted(&self, outside: &Outside) {
        let (mut endpoint, calls) = {
            let state = self.state.lock();
            if state.wanted == state.settings {
                return;
            }
            (Endpoint::new(self.name.clone(), state.wanted.clone(), outside), state.cache.trial_calls())
        };
        let trial = async {
            let mut refusal = None;
            for call in &calls {
                match endpoint.call(call).await {
                    Ok(_) => return Ok(()),
                    Err(error @ KeyError::Refused { .. }) => refusal = Some(error),
                    Err(error) => return Err(error),
                }
            }
            refusal.map_or(Ok(()), Err)
        };
        let result = trial.await;
        let mut state = self.state.lock();
        match result {
            _ if state.wanted != endpoint.settings => {}
            Ok(()) => self.adopt(&mut state),
            Err(error) => {
                let cause = match error {
                    KeyError::Refused { reason, .. } | KeyError::Unreachable { reason, .. } => reason,
                    other => other.to_string(),
                };
                let reason = format!(
                    "{cause}. The node keeps the connection's previous settings until the new ones work; do not \
                     restart it before then"
                );
                state.trial_failure = Some(KeyError::Unreachable { name: self.name.clone(), reason });
            }
        }
    }

    /// Makes each call that the cache plans when it is due.
    async fn make_calls(&self, outside: &Outside) {
        loop {
            let settings = self.state.lock().settings.clone();
            let mut endpoint = Endpoint::new(self.name.clone(), settings, outside);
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
        if state.wanted != state.settings && state.cache.trial_calls().is_empty() {
            self.adopt(&mut state);
        }
        self.call_finished.notify_waiters();
    }
}
