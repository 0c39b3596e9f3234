//! The data keys of one named key, and the calls to KMS that they need. Pure.
//!
//! All data keys of a name have the same encryption context, so KMS decides alike for all that one KMS key wraps. One
//! Decrypt per KMS key therefore rechecks them all, however many days and nodes they come from.
//!
//! Holds: each cached data key is covered by exactly one planned recheck. A refusal drops keys; an outage never does.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use thalweg_encryption::{FailureKind, Key, KeyError};
use thalweg_types::Backoff;
use tokio::time::Instant;

/// How long a node writes with one data key, and how long it caches an unused one.
const DAY: Duration = Duration::from_secs(24 * 60 * 60);
/// Beyond this, the least recently used data key is dropped. Each takes about 1 KiB.
const KEYS_MAX: usize = 1_024;
/// Readers cannot add calls beyond this number.
const PLANNED_CALLS_MAX: usize = 256;
/// A failed decryption is retried and reported until no reader has requested the data key for this long.
const REQUEST_LIFETIME: Duration = Duration::from_secs(30);
pub(super) const RETRIES: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(30));

/// A call to KMS.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Call {
    /// Obtains a data key for new batches. This call is always planned.
    Generate,
    /// Verifies, with one of its data keys, that the KMS key `arn` may still be used.
    Recheck { arn: String, wrapped: Bytes },
    /// Obtains a data key for a reader.
    Decrypt { wrapped: Bytes },
}

/// The result of a successful call.
pub(super) struct Fetched {
    pub(super) key: Key,
    pub(super) wrapped: Bytes,
    /// The KMS key that wraps the data key.
    pub(super) arn: String,
}

pub(super) enum Lookup {
    /// The data key, or the error of the latest attempt to obtain it.
    Ready(Result<Key, KeyError>),
    /// The first attempt has not finished.
    Pending { since: Instant },
    /// [`PLANNED_CALLS_MAX`] is reached.
    Busy,
}

struct Cached {
    key: Key,
    arn: String,
    used_at: Instant,
}

struct Plan {
    due: Instant,
    requested_at: Instant,
    failures: u32,
    error: Option<KeyError>,
}

impl Plan {
    fn at(due: Instant) -> Plan {
        Plan { due, requested_at: due, failures: 0, error: None }
    }

    fn lookup(&self) -> Lookup {
        self.error.clone().map_or(Lookup::Pending { since: self.due }, |error| Lookup::Ready(Err(error)))
    }
}

pub(super) struct Cache {
    recheck: Duration,
    /// The data keys, by their wrapped form.
    keys: BTreeMap<Bytes, Cached>,
    /// The entry of `keys` that encrypts new batches.
    writing: Option<Bytes>,
    plans: BTreeMap<Call, Plan>,
}

impl Cache {
    pub(super) fn new(recheck: Duration, now: Instant) -> Cache {
        let plans = BTreeMap::from([(Call::Generate, Plan::at(now))]);
        Cache { recheck: recheck.min(DAY), keys: BTreeMap::new(), writing: None, plans }
    }

    pub(super) fn write_key(&mut self, now: Instant) -> Lookup {
        match self.writing.clone() {
            Some(wrapped) => self.read_key(&wrapped, now),
            None => self.plans[&Call::Generate].lookup(),
        }
    }

    pub(super) fn read_key(&mut self, wrapped: &[u8], now: Instant) -> Lookup {
        if let Some(cached) = self.keys.get_mut(wrapped) {
            cached.used_at = now;
            return Lookup::Ready(Ok(cached.key.clone()));
        }
        let call = Call::Decrypt { wrapped: Bytes::copy_from_slice(wrapped) };
        if self.plans.len() >= PLANNED_CALLS_MAX && !self.plans.contains_key(&call) {
            return Lookup::Busy;
        }
        let plan = self.plans.entry(call).or_insert(Plan::at(now));
        plan.requested_at = now;
        plan.lookup()
    }

    /// The call that is due first, and its time.
    pub(super) fn next_call(&self) -> (Call, Instant) {
        let (call, plan) = self.plans.iter().min_by_key(|(_, plan)| plan.due).expect("Generate is always planned");
        (call.clone(), plan.due)
    }

    /// The error of a call that still fails, preferably a refusal.
    pub(super) fn failure(&self) -> Option<&KeyError> {
        let errors = self.plans.values().filter_map(|plan| plan.error.as_ref());
        errors.min_by_key(|error| error.kind() != FailureKind::Refused)
    }

    /// Since when the node has been waiting for a data key for new batches, unless it has one or the call has failed.
    pub(super) fn waiting_since(&self) -> Option<Instant> {
        let plan = &self.plans[&Call::Generate];
        (self.writing.is_none() && plan.error.is_none()).then_some(plan.due)
    }

    /// The calls with which a changed connection is tried before it replaces the current one. There are none if the
    /// current one provides no data key for new batches.
    pub(super) fn trial_calls(&self) -> Vec<Call> {
        let standing = self.plans.keys().filter(|call| !matches!(call, Call::Decrypt { .. }));
        standing.filter(|_| self.writing.is_some()).cloned().collect()
    }

    /// Stops writing with the current data key. [`Self::repeat_calls`] must follow.
    pub(super) fn retire_write_key(&mut self) {
        self.writing = None;
    }

    /// Makes all calls due, because their results may differ with new settings.
    pub(super) fn repeat_calls(&mut self, now: Instant) {
        for plan in self.plans.values_mut() {
            *plan = Plan::at(now);
        }
    }

    pub(super) fn record(&mut self, call: &Call, result: Result<Fetched, KeyError>, now: Instant) {
        let Some(plan) = self.plans.get(call) else { return };
        let is_recovery = plan.error.is_some() && result.is_ok();
        let is_requested = now < plan.requested_at + REQUEST_LIFETIME;
        match (call, result) {
            (Call::Generate, Ok(fetched)) => {
                self.plans.insert(Call::Generate, Plan::at(now + DAY));
                self.writing = Some(fetched.wrapped.clone());
                self.insert(fetched, now);
            }
            (Call::Decrypt { .. }, Ok(fetched)) => {
                self.plans.remove(call);
                self.insert(fetched, now);
            }
            (Call::Recheck { .. }, Ok(_)) => {
                self.plans.insert(call.clone(), Plan::at(now + self.recheck));
                self.keys
                    .retain(|wrapped, cached| now < cached.used_at + DAY || self.writing.as_ref() == Some(wrapped));
            }
            (Call::Generate, Err(error @ KeyError::Refused { .. })) => self.refuse_writes(error, now),
            (Call::Recheck { arn, .. }, Err(error @ KeyError::Refused { .. })) => {
                self.keys.retain(|_, cached| cached.arn != *arn);
                if self.writing.as_ref().is_some_and(|wrapped| !self.keys.contains_key(wrapped)) {
                    self.refuse_writes(error, now);
                }
            }
            (Call::Decrypt { .. }, Err(_)) if !is_requested => {
                self.plans.remove(call);
            }
            (_, Err(error)) => self.retry(call, error, now),
        }
        self.plans.retain(|planned, plan| match planned {
            Call::Generate => true,
            Call::Recheck { arn, .. } => self.keys.values().any(|cached| cached.arn == *arn),
            // Once KMS works again, readers should not receive an outdated error for the rest of a pause.
            Call::Decrypt { .. } => !is_recovery || plan.error.is_none(),
        });
    }

    fn insert(&mut self, Fetched { key, wrapped, arn }: Fetched, now: Instant) {
        if !self.keys.values().any(|cached| cached.arn == arn) {
            let recheck = Call::Recheck { arn: arn.clone(), wrapped: wrapped.clone() };
            self.plans.insert(recheck, Plan::at(now + self.recheck));
        }
        if self.keys.len() >= KEYS_MAX {
            let others = self.keys.iter().filter(|(other, _)| self.writing.as_ref() != Some(*other));
            if let Some(oldest) = others.min_by_key(|(_, cached)| cached.used_at).map(|(other, _)| other.clone()) {
                self.keys.remove(&oldest);
            }
        }
        self.keys.insert(wrapped, Cached { key, arn, used_at: now });
    }

    fn refuse_writes(&mut self, error: KeyError, now: Instant) {
        self.writing = None;
        self.retry(&Call::Generate, error, now);
    }

    fn retry(&mut self, call: &Call, error: KeyError, now: Instant) {
        if let Some(plan) = self.plans.get_mut(call) {
            plan.due = now + RETRIES.pause(plan.failures).min(self.recheck);
            plan.failures = plan.failures.saturating_add(1);
            plan.error = Some(error);
        }
    }
}

#[cfg(test)]
mod cache_test;
