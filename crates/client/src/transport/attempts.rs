//! The retry loop of all calls. [`Attempts`] decides what follows a failure, and is pure; [`repeat`] waits and calls.
//!
//! Holds: if any attempt was perhaps applied, the final error says so. A later refusal concerns only its own attempt.

#[cfg(test)]
mod attempts_test;

use std::time::Duration;

use thalweg_proto::errors::{META_EARLIER_ATTEMPT, Reason, WireError};
use tokio::time::Instant;

use crate::client::Client;
use crate::transport::backoff::Backoff;
use crate::transport::retry::{CallError, Idempotency, RetryDecision, retry_decision};

/// How long, and after which failures, a call is repeated.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RetryPolicy {
    pub(crate) idempotency: Idempotency,
    pub(crate) timeout: Duration,
    /// A retry begins only while this much of the timeout remains.
    pub(crate) attempt_min: Duration,
    /// Selects the refusals that are retried because the node's catalog may be outdated.
    pub(crate) may_be_outdated: fn(Reason) -> bool,
    /// How long those refusals are retried. It counts from the first one, because the node may have been down before.
    pub(crate) outdated_max: Duration,
    /// Whether a redirect to the leader is followed without a pause, even after the timeout. Two in a row are not.
    pub(crate) redirects_at_once: bool,
}

impl RetryPolicy {
    /// Repeats a call as [`retry_decision`] says, until the timeout.
    pub(crate) fn new(idempotency: Idempotency, timeout: Duration) -> RetryPolicy {
        RetryPolicy {
            idempotency,
            timeout,
            attempt_min: Duration::ZERO,
            may_be_outdated: |_| false,
            outdated_max: Duration::ZERO,
            redirects_at_once: false,
        }
    }
}

/// What an attempt knows of the earlier ones. It chooses its node from this.
#[derive(Clone, Debug, Default)]
pub(crate) struct Attempt {
    /// The leader that the previous failure named.
    pub(crate) hint: Option<String>,
    /// Failures so far, without the redirects that were followed at once.
    pub(crate) failures: u32,
    /// Failures that named no leader.
    pub(crate) failures_without_hint: usize,
    /// The message of the last failure that had an answer.
    pub(crate) last_error: Option<String>,
    /// Whether an earlier attempt was perhaps applied.
    pub(crate) follows_unknown: bool,
}

/// Makes attempts until one succeeds, or until the policy gives up. Its timeout counts from `began`.
pub(crate) async fn repeat<T, Fut: Future<Output = Result<T, CallError>>>(
    client: &Client,
    policy: RetryPolicy,
    began: Instant,
    attempt: impl Fn(Attempt) -> Fut,
) -> Result<T, CallError> {
    let mut attempts = Attempts::new(policy, client.random().seed());
    loop {
        let error = match attempt(attempts.next.clone()).await {
            Ok(answer) => return Ok(answer),
            Err(error) => error,
        };
        let pause = attempts.failed(error, began.elapsed())?;
        tokio::time::sleep(pause).await;
    }
}

/// Marks a refusal as perhaps applied if `unknown` is the error of an earlier attempt. The refusal keeps its reason.
pub(crate) fn after_unknown(refusal: WireError, unknown: Option<WireError>) -> WireError {
    match unknown {
        Some(unknown) if !refusal.perhaps_applied() => refusal.with(META_EARLIER_ATTEMPT, unknown.message),
        _ => refusal,
    }
}

/// The failed attempts of one call.
struct Attempts {
    policy: RetryPolicy,
    backoff: Backoff,
    next: Attempt,
    /// The last error after which the call was perhaps applied.
    unknown: Option<WireError>,
    /// The age of the call at the first refusal that may be outdated.
    outdated_since: Option<Duration>,
}

impl Attempts {
    fn new(policy: RetryPolicy, seed: u64) -> Attempts {
        Attempts {
            policy,
            backoff: Backoff::seeded(seed),
            next: Attempt::default(),
            unknown: None,
            outdated_since: None,
        }
    }

    /// Returns the pause before the next attempt, or the final error of the call. `elapsed` is the age of the call.
    fn failed(&mut self, error: CallError, elapsed: Duration) -> Result<Duration, CallError> {
        let decision = match &error {
            CallError::Refused(refusal) => self.decide(refusal, elapsed),
            CallError::Unreachable { .. } => RetryDecision::TryElsewhere,
            CallError::BadAnswer(_) => RetryDecision::GiveUp,
        };
        if let CallError::Refused(refusal) = &error {
            self.next.last_error = Some(refusal.message.clone());
            if refusal.perhaps_applied() {
                self.unknown = Some(refusal.clone());
                self.next.follows_unknown = true;
            }
        }
        let was_hinted = self.next.hint.take().is_some();
        match decision {
            RetryDecision::GiveUp => return Err(self.final_refusal(error)),
            RetryDecision::TryAt(leader) => {
                self.next.hint = Some(leader);
                if self.policy.redirects_at_once && !was_hinted && !error.perhaps_applied() {
                    return Ok(Duration::ZERO);
                }
            }
            RetryDecision::TryElsewhere => self.next.failures_without_hint += 1,
        }
        let pause = self.backoff.next_for_other_node();
        self.next.failures = self.backoff.failures();
        if elapsed + pause + self.policy.attempt_min >= self.policy.timeout {
            return Err(self.out_of_time(error));
        }
        Ok(pause)
    }

    fn decide(&mut self, refusal: &WireError, elapsed: Duration) -> RetryDecision {
        if refusal.perhaps_applied() || !(self.policy.may_be_outdated)(refusal.reason) {
            return retry_decision(refusal, self.policy.idempotency);
        }
        let since = *self.outdated_since.get_or_insert(elapsed);
        match elapsed.saturating_sub(since) < self.policy.outdated_max {
            true => RetryDecision::TryElsewhere,
            false => RetryDecision::GiveUp,
        }
    }

    /// The caller acts on the reason of a final refusal, so an earlier unknown outcome only marks it.
    fn final_refusal(&mut self, error: CallError) -> CallError {
        match error {
            CallError::Refused(refusal) => CallError::Refused(after_unknown(refusal, self.unknown.take())),
            other => other,
        }
    }

    /// An earlier unknown outcome matters more than a later failure that was transient and had no effect.
    fn out_of_time(&mut self, error: CallError) -> CallError {
        match self.unknown.take() {
            Some(unknown) if !error.perhaps_applied() => {
                CallError::Refused(WireError { message: format!("{unknown}; last error: {error}"), ..unknown })
            }
            _ => error,
        }
    }
}
