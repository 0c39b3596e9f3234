//! Follows a shard: returns pages as records are committed, and holds no buffer while there are none.
//!
//! A named tail ends when it loses its place, even while no records arrive, and returns no page
//! afterwards.

use std::sync::Arc;
use std::time::Duration;

use futures::future::OptionFuture;
use thalweg_memory::Unsent;
use tokio::time::Instant;

use super::{Batches, Form, Page, ReadError, ReadPosition, Subscription, read_page, read_reserved};
use crate::replica::Replica;

/// The page of a reader whose share of the memory is nearly used up.
const PAGE_BYTES_MIN: usize = 64 * 1024;

/// A reader that continues where its last page ended.
pub(crate) struct Tail {
    pages: Pages,
    subscription: Option<Subscription>,
    requires_current: bool,
}

struct Pages {
    replica: Arc<Replica>,
    next: ReadPosition,
    max_bytes: usize,
    memory: Option<Unsent>,
    kinds: Batches,
    form: Form,
    omits_records: bool,
}

impl Tail {
    pub(crate) fn new(replica: Arc<Replica>, from: ReadPosition, max_bytes: usize) -> Tail {
        Tail {
            pages: Pages {
                replica,
                next: from,
                max_bytes,
                memory: None,
                kinds: Batches::Appended,
                form: Form::Plain,
                omits_records: false,
            },
            requires_current: false,
            subscription: None,
        }
    }

    /// The same tail, with pages that wait for this memory, and are smaller while it is short.
    pub(crate) fn within(mut self, memory: Option<Unsent>) -> Tail {
        self.pages.memory = memory;
        self
    }

    /// The same tail for these kinds of batches.
    pub(crate) fn of(mut self, kinds: Batches) -> Tail {
        self.pages.kinds = kinds;
        self
    }

    /// The same tail with encrypted batches in this form.
    pub(crate) fn in_form(mut self, form: Form) -> Tail {
        self.pages.form = form;
        self
    }

    /// The same tail, which fails if its replica is not current.
    pub(crate) fn requiring_current(self, requires_current: bool) -> Tail {
        Tail { requires_current, ..self }
    }

    /// The same tail, whose pages are all empty.
    pub(crate) fn omitting_records(mut self, omits_records: bool) -> Tail {
        self.pages.omits_records = omits_records;
        self
    }

    /// The same tail as the holder of this subscription.
    pub(crate) fn named(self, subscription: Subscription) -> Tail {
        Tail { subscription: Some(subscription), ..self }
    }

    /// Where the next page begins.
    pub(crate) fn position(&self) -> ReadPosition {
        self.pages.next
    }

    /// Sets where the next page begins, and its size.
    pub(crate) fn seek(&mut self, next: ReadPosition, max_bytes: usize) {
        self.pages.next = next;
        self.pages.max_bytes = max_bytes;
    }

    /// Drops a page that will not be sent, and returns its memory.
    pub(crate) fn discard(&self, page: Page) {
        drop(page);
        if let Some(memory) = &self.pages.memory {
            drop(memory.encoded(0));
        }
    }

    /// The next page; an empty one if nothing came within `wait`. Must not be called after an error.
    pub(crate) async fn next_page(&mut self, wait: Duration) -> Result<Page, ReadError> {
        let lost = OptionFuture::from(self.subscription.as_mut().map(Subscription::lost));
        let replica = self.pages.replica.clone();
        tokio::select! {
            biased;
            Some(error) = lost => Err(error),
            () = replica.until_lagging(), if self.requires_current => Err(ReadError::Lagging),
            page = self.pages.next(wait) => page,
        }
    }
}

impl Pages {
    async fn read(&self) -> Result<Page, ReadError> {
        let Some(memory) = &self.memory else {
            return read_page(&self.replica, self.next, self.max_bytes, self.kinds, self.form).await;
        };
        let copies = self.replica.page_copies(self.form);
        let max_bytes = self.max_bytes.min((memory.share().free_bytes() / 2 / copies).max(PAGE_BYTES_MIN));
        // A reader that has caught up receives its heartbeats without memory.
        let expected = if self.next.index > self.replica.applied() { 0 } else { max_bytes * copies };
        let read = || read_page(&self.replica, self.next, max_bytes, self.kinds, self.form);
        read_reserved(memory, expected, read, |page| page.batches.iter().map(|read| read.batch.len()).sum()).await
    }

    async fn next(&mut self, wait: Duration) -> Result<Page, ReadError> {
        if self.omits_records {
            tokio::time::sleep(wait).await;
            return Ok(Page { batches: Vec::new(), next: self.next, millis_behind_latest: 0, end: None });
        }
        let deadline = Instant::now() + wait;
        let mut events = self.replica.reader_events();
        loop {
            events.ignore_past();
            let page = self.read().await;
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
