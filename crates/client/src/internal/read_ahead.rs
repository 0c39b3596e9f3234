//! Bounds the pages that a node has read for a client, and that the client cannot accept yet.
//!
//! A page that has to wait is kept only if its memory is free at once. Otherwise the reader drops the page, waits for buffer
//! space at the client, and [reads it again](Reread).
//!
//! Holds: no reader waits for this memory, so a blocked shard cannot starve another one, and a batch of any size passes.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::poll_immediate;
use tokio::time::{Instant, timeout_at};

use crate::Client;

/// How long buffer space is kept for a page that is read again. The time doubles whenever it was too short.
const REREAD_TIMEOUT: Duration = Duration::from_millis(500);
const DOUBLINGS_MAX: u32 = 5;

type TryReserve = dyn Fn(usize) -> Option<Box<dyn Send>> + Send + Sync;

/// The memory for the waiting pages of one call; unlimited by default. The public port adds it to a request's extensions.
#[derive(Clone, Default)]
pub struct ReadAhead(Option<Arc<TryReserve>>);

impl ReadAhead {
    /// A page of this size needs no reservation, because it costs about as much as the reader of its shard.
    pub const FREE_BYTES: usize = 16 * 1024;

    /// `try_reserve` returns a reservation of so many bytes, if they are free.
    pub fn new<R: Send + 'static>(try_reserve: impl Fn(usize) -> Option<R> + Send + Sync + 'static) -> ReadAhead {
        ReadAhead(Some(Arc::new(move |bytes| try_reserve(bytes).map(|held| Box::new(held) as Box<dyn Send>))))
    }

    /// The memory of this call.
    pub fn of<T>(request: &tonic::Request<T>) -> ReadAhead {
        request.extensions().get().cloned().unwrap_or_default()
    }

    /// Makes the consumers of a client use this memory.
    pub fn apply_to(self, client: &mut Client) {
        client.read_ahead = self;
    }

    /// Awaits the delivery of a page. Cancels it and returns `None` if it has to wait, and the page does not fit.
    pub async fn unless_full<T>(&self, page_bytes: usize, delivery: impl Future<Output = T>) -> Option<T> {
        let mut delivery = pin!(delivery);
        if let Some(delivered) = poll_immediate(&mut delivery).await {
            return Some(delivered);
        }
        let _reserved = match &self.0 {
            Some(try_reserve) if page_bytes > Self::FREE_BYTES => Some(try_reserve(page_bytes)?),
            _ => None,
        };
        Some(delivery.await)
    }
}

/// The buffer space for a dropped page, while that page is read again.
pub struct Reread<S> {
    space: Option<(S, Instant)>,
    doublings: u32,
}

impl<S> Default for Reread<S> {
    fn default() -> Self {
        Reread { space: None, doublings: 0 }
    }
}

impl<S> Reread<S> {
    /// Keeps `space` for the next page with records.
    pub fn keep(&mut self, space: S) {
        self.space = Some((space, Instant::now() + REREAD_TIMEOUT * (1 << self.doublings)));
    }

    /// Whether space is being kept.
    pub fn has_space(&self) -> bool {
        self.space.is_some()
    }

    /// Awaits a read. If that takes long, the space is freed, so that an unavailable shard does not block the others.
    pub async fn during<T>(&mut self, read: impl Future<Output = T>) -> T {
        let mut read = pin!(read);
        if let Some((_, deadline)) = self.space {
            if let Ok(page) = timeout_at(deadline, &mut read).await {
                return page;
            }
            *self = Reread { space: None, doublings: DOUBLINGS_MAX.min(self.doublings + 1) };
        }
        read.await
    }

    /// The space, unless it has been freed.
    pub fn take(&mut self) -> Option<S> {
        let (space, _) = self.space.take()?;
        self.doublings = 0;
        Some(space)
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::Semaphore;
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_page_that_waits_needs_memory() {
        let pool = Arc::new(Semaphore::new(100_000));
        let memory = ReadAhead::new(move |bytes| pool.clone().try_acquire_many_owned(bytes as u32).ok());
        let waiting = || memory.unless_full(60_000, sleep(REREAD_TIMEOUT));
        let passing = memory.unless_full(usize::MAX, async {});
        assert_eq!(futures::future::join3(waiting(), waiting(), passing).await, (Some(()), None, Some(())));
        assert_eq!(waiting().await, Some(()));
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_shard_frees_its_space_for_the_others_and_succeeds_later() {
        let mut reread = Reread::default();
        for is_kept in [false, false, true, false] {
            reread.keep(());
            reread.during(sleep(3 * REREAD_TIMEOUT)).await;
            assert_eq!(reread.take().is_some(), is_kept);
        }
    }
}
