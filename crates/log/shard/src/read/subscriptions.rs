//! The named tails of a shard: at most one for each name. Pure; time is an argument.
//!
//! ```text
//!            open, same id: at once; other id: once `hold` has passed
//!               ┌─────┐
//!   free ──open─┴► held ──close, or a newer term──► free
//! ```
//! Only the shard's leader keeps this, in memory, and for one term. If the same node led in an earlier
//! term, the tails of that term have ended, even if a stalled reader does not know it yet.
//!
//! Holds: of the tails that one term has opened under one name, only the newest continues. A
//! subscription that was taken over is not opened again while its name is held. Otherwise two readers
//! that reconnect would take the place from each other for ever.

use std::collections::HashMap;
use std::time::Duration;

use tokio::time::Instant;

use crate::options::Options;

/// For each name, how many subscriptions that were taken over are remembered.
const TAKEN_OVER_MAX: usize = 8;

/// Bounds of a shard's named tails.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rules {
    /// Names at the same time.
    pub(crate) names_max: usize,
    /// How long a subscription cannot be taken over by others of its name, counted from its first
    /// opening.
    pub(crate) hold: Duration,
}

impl Rules {
    pub(crate) fn of(options: &Options) -> Rules {
        Rules { names_max: options.subscriptions_max, hold: options.subscription_hold }
    }
}

/// Why a named tail does not begin, or ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SubscriptionError {
    /// Another subscription of the name is too young to be taken over.
    #[error(
        "the subscriber already subscribed to this shard {since:.1?} ago: a subscription can be taken over only after \
         {hold:?}"
    )]
    AlreadySubscribed {
        /// Its age.
        since: Duration,
        /// The age at which it can be taken over.
        hold: Duration,
    },
    /// Another subscription of the name has the place now.
    #[error("a newer subscription of the same subscriber has taken over this shard")]
    TakenOver,
    /// Too many names.
    #[error("the shard already has the maximum of {limit} subscribers")]
    TooMany {
        /// How many there may be.
        limit: usize,
    },
}

/// Identifies one opened tail, so that only its own end frees its place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TailId(u64);

/// A tail that may begin.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Opened<H> {
    pub(crate) tail_id: TailId,
    /// The tail that loses its place, and must be told to end.
    pub(crate) taken_over: Option<H>,
}

#[derive(Debug)]
struct Holder<H> {
    id: u64,
    /// When this id was first opened.
    since: Instant,
    tail_id: TailId,
    handle: H,
    /// Ids that held the place before, oldest first.
    taken_over: Vec<u64>,
}

/// The named tails of one shard, each with a handle `H` that can tell it to end.
#[derive(Debug)]
pub(crate) struct Subscriptions<H> {
    rules: Rules,
    term: u64,
    holders: HashMap<String, Holder<H>>,
    opened: u64,
}

impl<H> Subscriptions<H> {
    pub(crate) fn new(rules: Rules) -> Subscriptions<H> {
        Subscriptions { rules, term: 0, holders: HashMap::new(), opened: 0 }
    }

    /// Opens a tail, or returns why it may not begin. `term` is that in which this node leads; it never
    /// falls.
    pub(crate) fn open(
        &mut self,
        term: u64,
        subscriber: &str,
        id: u64,
        handle: H,
        now: Instant,
    ) -> Result<Opened<H>, SubscriptionError> {
        self.enter(term);
        let (rules, names) = (self.rules, self.holders.len());
        let tail_id = TailId(self.opened);
        let Some(holder) = self.holders.get_mut(subscriber) else {
            if names >= rules.names_max {
                return Err(SubscriptionError::TooMany { limit: rules.names_max });
            }
            let holder = Holder { id, since: now, tail_id, handle, taken_over: Vec::new() };
            self.holders.insert(subscriber.to_owned(), holder);
            self.opened += 1;
            return Ok(Opened { tail_id, taken_over: None });
        };
        if id != holder.id {
            holder.take_over(id, rules.hold, now)?;
        }
        holder.tail_id = tail_id;
        let taken_over = std::mem::replace(&mut holder.handle, handle);
        self.opened += 1;
        Ok(Opened { tail_id, taken_over: Some(taken_over) })
    }

    /// Forgets the tails of earlier terms.
    fn enter(&mut self, term: u64) {
        if term > self.term {
            self.term = term;
            self.holders.clear();
        }
    }

    /// Frees the place of a tail that has ended, unless the place was taken over or forgotten.
    pub(crate) fn close(&mut self, subscriber: &str, tail_id: TailId) {
        if self.holders.get(subscriber).is_some_and(|holder| holder.tail_id == tail_id) {
            self.holders.remove(subscriber);
        }
    }
}

impl<H> Holder<H> {
    fn take_over(&mut self, id: u64, hold: Duration, now: Instant) -> Result<(), SubscriptionError> {
        if self.taken_over.contains(&id) {
            return Err(SubscriptionError::TakenOver);
        }
        let since = now.saturating_duration_since(self.since);
        if since < hold {
            return Err(SubscriptionError::AlreadySubscribed { since, hold });
        }
        if self.taken_over.len() == TAKEN_OVER_MAX {
            self.taken_over.remove(0);
        }
        self.taken_over.push(self.id);
        (self.id, self.since) = (id, now);
        Ok(())
    }
}

#[cfg(test)]
#[path = "subscriptions_test.rs"]
mod subscriptions_test;
