//! A number of bytes from which tasks reserve, in the order of their arrival. Unlike that of a semaphore, its limit can
//! fall at any time. While no task waits, reserving and freeing take no lock but that of an observer.
//!
//! Holds: a reservation is admitted only if it fits, or if it is the only one. So no size waits for ever.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

/// A part of the memory. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Share(Arc<Inner>);

#[derive(Debug, Default)]
struct Inner {
    limit: AtomicUsize,
    used: AtomicUsize,
    /// The length of the queue.
    waiting: AtomicUsize,
    queue: Mutex<Queue>,
    wanted: Notify,
    observer: Option<Weak<dyn UseObserver>>,
}

/// Is called after the use of a share has changed. No lock of the share is held then, so it may set limits.
pub(crate) trait UseObserver: Send + Sync {
    fn on_use_changed(&self);
}

#[derive(Debug, Default)]
struct Queue {
    last_ticket: u64,
    waiters: BTreeMap<u64, (usize, oneshot::Sender<()>)>,
}

/// Bytes of a share. They are free when this is dropped.
#[derive(Debug)]
#[must_use]
pub struct Reservation {
    share: Share,
    bytes: usize,
}

/// A place in the queue. If it is dropped, it leaves the queue, or frees what it has been granted meanwhile.
struct Waiter<'a> {
    share: &'a Share,
    ticket: u64,
    bytes: usize,
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        let mut queue = self.share.0.queue.lock();
        if queue.waiters.remove(&self.ticket).is_none() {
            self.share.0.used.fetch_sub(self.bytes, SeqCst);
        }
        self.share.grant(&mut queue);
        drop(queue);
        self.share.report_use();
    }
}

impl Share {
    /// A share that belongs to no budget.
    pub fn new(limit_bytes: usize) -> Share {
        Share::with_observer(limit_bytes, None)
    }

    pub(crate) fn with_observer(limit_bytes: usize, observer: Option<Weak<dyn UseObserver>>) -> Share {
        Share(Arc::new(Inner { limit: limit_bytes.into(), observer, ..Inner::default() }))
    }

    /// Its present size.
    pub fn limit_bytes(&self) -> usize {
        self.0.limit.load(SeqCst)
    }

    /// What is reserved.
    pub fn used_bytes(&self) -> usize {
        self.0.used.load(SeqCst)
    }

    /// What can be reserved without waiting.
    pub fn free_bytes(&self) -> usize {
        if self.waiting() > 0 { 0 } else { self.limit_bytes().saturating_sub(self.used_bytes()) }
    }

    /// How many reservations wait.
    pub fn waiting(&self) -> usize {
        self.0.waiting.load(SeqCst)
    }

    /// Reserves bytes if they are free now.
    pub fn try_reserve(&self, bytes: usize) -> Option<Reservation> {
        if bytes > 0 {
            if self.waiting() > 0 || !self.admit(bytes) {
                return None;
            }
            self.report_use();
        }
        Some(Reservation { share: self.clone(), bytes })
    }

    /// Reserves bytes as soon as they are free.
    pub async fn reserve(&self, bytes: usize) -> Reservation {
        if let Some(reservation) = self.try_reserve(bytes) {
            return reservation;
        }
        let (grant, granted) = oneshot::channel();
        let mut waiter = self.enqueue(bytes, grant);
        self.0.wanted.notify_waiters();
        granted.await.expect("only a grant or the waiter itself removes it from the queue");
        Reservation { share: self.clone(), bytes: std::mem::take(&mut waiter.bytes) }
    }

    /// Ends as soon as a reservation waits.
    pub async fn wanted(&self) {
        loop {
            let notified = self.0.wanted.notified();
            if self.waiting() > 0 {
                return;
            }
            notified.await;
        }
    }

    pub(crate) fn set_limit(&self, bytes: usize) {
        if self.0.limit.swap(bytes, SeqCst) < bytes {
            self.grant(&mut self.0.queue.lock());
        }
    }

    fn report_use(&self) {
        if let Some(observer) = self.0.observer.as_ref().and_then(Weak::upgrade) {
            observer.on_use_changed();
        }
    }

    fn admit(&self, bytes: usize) -> bool {
        let limit = self.limit_bytes();
        let added = |used: usize| used.checked_add(bytes).filter(|sum| *sum <= limit || used == 0);
        self.0.used.fetch_update(SeqCst, SeqCst, added).is_ok()
    }

    fn enqueue(&self, bytes: usize, grant: oneshot::Sender<()>) -> Waiter<'_> {
        let mut queue = self.0.queue.lock();
        queue.last_ticket += 1;
        let ticket = queue.last_ticket;
        queue.waiters.insert(ticket, (bytes, grant));
        // In this order, bytes that are freed meanwhile are either seen here, or their owner sees the waiter.
        self.0.waiting.store(queue.waiters.len(), SeqCst);
        self.grant(&mut queue);
        Waiter { share: self, ticket, bytes }
    }

    fn grant(&self, queue: &mut Queue) {
        while let Some(first) = queue.waiters.first_entry().filter(|first| self.admit(first.get().0)) {
            let _ = first.remove().1.send(());
        }
        self.0.waiting.store(queue.waiters.len(), SeqCst);
    }
}

impl Reservation {
    /// Its size.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adds another reservation of the same share.
    pub fn merge(&mut self, mut other: Reservation) {
        debug_assert!(Arc::ptr_eq(&self.share.0, &other.share.0));
        self.bytes += std::mem::take(&mut other.bytes);
    }

    /// Grows to at least so many bytes, if they are free now. It never waits, because two tasks could wait for each other.
    pub(crate) fn try_grow(&mut self, bytes: usize) -> bool {
        bytes <= self.bytes || self.share.try_reserve(bytes - self.bytes).map(|more| self.merge(more)).is_some()
    }

    /// Corrects an estimate to what is in memory, even if that exceeds the share.
    pub fn resize(&mut self, bytes: usize) {
        let before = std::mem::replace(&mut self.bytes, bytes);
        if bytes > before {
            self.share.0.used.fetch_add(bytes - before, SeqCst);
        } else if bytes < before {
            self.share.0.used.fetch_sub(before - bytes, SeqCst);
            if self.share.waiting() > 0 {
                self.share.grant(&mut self.share.0.queue.lock());
            }
        }
        if bytes != before {
            self.share.report_use();
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.resize(0);
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_large_reservation_is_not_overtaken_and_gets_the_share_alone() {
        let share = Share::new(1_000);
        let is_wanted = || share.wanted().now_or_never().is_some();
        let small = share.try_reserve(1);
        assert!(!is_wanted());
        let mut large = Box::pin(share.reserve(5_000));
        assert!(large.as_mut().now_or_never().is_none() && is_wanted() && share.try_reserve(1).is_none());
        drop(small);
        let _large = large.now_or_never().unwrap();
        assert!(!is_wanted() && share.try_reserve(1).is_none());
    }

    proptest! {
        #[test]
        fn the_limit_holds_and_no_byte_is_lost_whenever_tasks_end(
            steps in prop::collection::vec((0..3, 1_usize..=100), 0..80),
        ) {
            let share = Share::new(100);
            let mut tasks = Vec::new();
            for (step, number) in steps {
                let place = number % tasks.len().max(1);
                match step {
                    0 => tasks.push(Box::pin(futures::future::maybe_done(share.reserve(number)))),
                    1 if !tasks.is_empty() => drop(tasks.remove(place)),
                    _ => tasks.iter_mut().for_each(|task| _ = task.now_or_never()),
                }
                prop_assert!(share.used_bytes() <= 100);
                let first = share.0.queue.lock().waiters.first_key_value().map(|(_, (bytes, _))| *bytes);
                prop_assert!(first.is_none_or(|bytes| share.used_bytes() + bytes > 100));
            }
            drop(tasks);
            prop_assert_eq!((share.used_bytes(), share.waiting()), (0, 0));
        }
    }
}
