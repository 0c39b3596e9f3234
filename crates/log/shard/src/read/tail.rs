//! Follows a shard: returns pages as records are committed, and holds no buffer while there are none.
//!
//! A named tail ends when it loses its place, even while no records arrive, and returns no page
//! afterwards.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::{Page, ReadError, ReadPosition, Subscription, read_page};
use crate::replica::Replica;

/// A reader that continues where its last page ended.
pub(crate) struct Tail {
    pages: Pages,
    subscription: Option<Subscription>,
}

struct Pages {
    replica: Arc<Replica>,
    next: ReadPosition,
    max_bytes: usize,
}

impl Tail {
    pub(crate) fn new(replica: Arc<Replica>, from: ReadPosition, max_bytes: usize) -> Tail {
        Tail { pages: Pages { replica, next: from, max_bytes }, subscription: None }
    }

    /// The same tail as the holder of this subscription.
    pub(crate) fn named(self, subscription: Subscription) -> Tail {
        Tail { subscription: Some(subscription), ..self }
    }

    /// The next page; an empty one if nothing came within `wait`. Must not be called after an error.
    pub(crate) async fn next_page(&mut self, wait: Duration) -> Result<Page, ReadError> {
        let Some(subscription) = &mut self.subscription else { return self.pages.next(wait).await };
        tokio::select! {
            biased;
            error = subscription.lost() => Err(error),
            page = self.pages.next(wait) => page,
        }
    }
}

impl Pages {
    async fn next(&mut self, wait: Duration) -> Result<Page, ReadError> {
        let deadline = Instant::now() + wait;
        let mut events = self.replica.reader_events();
        loop {
            events.ignore_past();
            let page = read_page(&self.replica, self.next, self.max_bytes).await;
            // The content of a log that is being deleted is meaningless.
            if self.replica.is_removed() {
                return Err(ReadError::Gone);
            }
            let page = page?;
            self.next = page.next;
            if page.ends_the_wait() || Instant::now() >= deadline {
                return Ok(page);
            }
            // After a timeout this reads once more, so that the caller gets the latest state.
            let _ = tokio::time::timeout_at(deadline, events.next()).await;
        }
    }
}
