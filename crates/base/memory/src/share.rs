//! A number of bytes, or of slots, from which tasks reserve. Unlike that of a semaphore, its limit can fall at any time,
//! and it is divided fairly among tenants: [`ledger`] has the rules. The node's own reservations have no tenant, and are
//! admitted in the order of their arrival.
//!
//! Holds: no size waits for ever while holders free their bytes, and no tenant can take the whole share.

mod ledger;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use ledger::{Claim, Held, Ledger, Tenant};

/// For how many tenants a share remembers that they were held back.
const REMEMBERED_TENANTS_MAX: usize = 32;
/// How often a slow holder checks whether another tenant needs its bytes.
const CROWDING_INTERVAL: Duration = Duration::from_millis(100);
/// A wait of this length is harmful if it is abandoned, or if its tenant held less than its fair share.
const HARMFUL_WAIT: Duration = Duration::from_secs(2);
/// Shorter waits are normal in a small share, because a read reserves memory for its largest possible result.
const NOTICEABLE_WAIT: Duration = Duration::from_secs(1);

/// A part of the memory, or a tenant's view of it. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Share {
    inner: Arc<Inner>,
    tenant: Tenant,
}

#[derive(Debug)]
struct Inner {
    state: Mutex<State>,
    wanted: Notify,
    observer: Option<Weak<dyn UseObserver>>,
}

/// Is called after the use of a share has changed. No lock of the share is held then, so it may set limits.
pub(crate) trait UseObserver: Send + Sync {
    fn on_use_changed(&self);
}

#[derive(Debug, Default)]
struct State {
    ledger: Ledger,
    /// By ticket, with the time at which the wait began.
    waiters: BTreeMap<u64, (oneshot::Sender<Held>, Instant)>,
    held_back: BTreeMap<Arc<str>, HeldBack>,
    /// When each wait of a tenant with less than its fair share began, by ticket.
    victims: BTreeMap<u64, Instant>,
    harmed_at: Option<Instant>,
    delayed_at: Option<Instant>,
}

/// How often the reservations of a tenant had to wait or were refused.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HeldBack {
    /// All such reservations.
    pub count: u64,
    /// When that last happened while the tenant held its fair share or more.
    pub over_share_at: Option<Instant>,
}

/// How one tenant uses a share.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TenantUse {
    /// The name that was passed to [`Share::for_tenant`].
    pub tenant: Arc<str>,
    /// What it has reserved.
    pub used_bytes: usize,
    /// How many of its reservations wait.
    pub waiting: usize,
    /// How many have waited or were refused.
    pub held_back: HeldBack,
}

/// Bytes of a share. They are free when this is dropped.
#[derive(Debug)]
#[must_use]
pub struct Reservation {
    share: Share,
    held: Held,
    /// Its place in the queue, from the first time that it has waited.
    ticket: Option<u64>,
}

/// A place in the queue. If it is dropped, it leaves the queue, or frees what it has been granted meanwhile.
struct Waiter<'a> {
    share: &'a Share,
    ticket: u64,
    since: Instant,
    granted: oneshot::Receiver<Held>,
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        let share = self.share;
        share.change(|state| {
            let is_abandoned = state.waiters.remove(&self.ticket).is_some() && share.tenant.is_some();
            let is_victim = state.victims.remove(&self.ticket).is_some();
            if (is_abandoned || is_victim) && self.since.elapsed() >= HARMFUL_WAIT {
                state.harmed_at = Some(Instant::now());
            }
            if self.since.elapsed() >= NOTICEABLE_WAIT {
                state.delayed_at = Some(Instant::now());
            }
            state.ledger.dequeue(&share.tenant, self.ticket);
            state.ledger.subtract(&share.tenant, self.granted.try_recv().unwrap_or_default());
        });
    }
}

impl State {
    fn grant(&mut self) {
        while let Some((ticket, granted)) = self.ledger.admit_waiting() {
            let _ = self.waiters.remove(&ticket).expect("every queued claim has a waiter").0.send(granted);
        }
    }

    fn note_held_back(&mut self, tenant: &Tenant) {
        let Some(name) = tenant else { return };
        if self.held_back.len() >= REMEMBERED_TENANTS_MAX && !self.held_back.contains_key(name) {
            let stalest = self.held_back.iter().min_by_key(|(_, noted)| (noted.over_share_at, noted.count));
            if let Some(stalest) = stalest.map(|(name, _)| name.clone()) {
                self.held_back.remove(&stalest);
            }
        }
        let noted = self.held_back.entry(name.clone()).or_default();
        noted.count += 1;
        if self.ledger.has_fair_share(tenant) {
            noted.over_share_at = Some(Instant::now());
        }
    }
}

impl Share {
    /// A share that belongs to no budget.
    pub fn new(limit_bytes: usize) -> Share {
        Share::with_observer(limit_bytes, None)
    }

    pub(crate) fn with_observer(limit_bytes: usize, observer: Option<Weak<dyn UseObserver>>) -> Share {
        let mut state = State::default();
        state.ledger.limit = limit_bytes;
        Share { inner: Arc::new(Inner { state: Mutex::new(state), wanted: Notify::new(), observer }), tenant: None }
    }

    /// A view of the same share whose reservations are accounted to a tenant: an access key or a role, or the IP
    /// address of a client that has neither.
    pub fn for_tenant(&self, tenant: &str) -> Share {
        Share { inner: self.inner.clone(), tenant: Some(tenant.into()) }
    }

    /// A view of this share for the tenant of another view.
    pub fn for_tenant_of(&self, other: &Share) -> Share {
        Share { inner: self.inner.clone(), tenant: other.tenant.clone() }
    }

    /// Its present size.
    pub fn limit_bytes(&self) -> usize {
        self.inner.state.lock().ledger.limit
    }

    /// What all tenants have reserved.
    pub fn used_bytes(&self) -> usize {
        self.inner.state.lock().ledger.used()
    }

    /// What the tenant of this view has reserved.
    pub fn tenant_bytes(&self) -> usize {
        self.inner.state.lock().ledger.held_by(&self.tenant).bytes()
    }

    /// What the tenant of this view can reserve at once without waiting.
    pub fn free_bytes(&self) -> usize {
        self.inner.state.lock().ledger.free_for(&self.tenant)
    }

    /// How many reservations of all tenants wait.
    pub fn waiting(&self) -> usize {
        self.inner.state.lock().waiters.len()
    }

    /// Whether the tenant of this view holds its fair share or more while a tenant that holds less waits. Its slow
    /// holders should then be ended.
    pub fn is_crowding_out(&self) -> bool {
        self.inner.state.lock().ledger.is_crowding_out(&self.tenant)
    }

    /// Ends when `grace` has passed and the tenant of this view [crowds out](Self::is_crowding_out) another one. The
    /// caller then aborts its transfer.
    pub async fn crowding_out_after(&self, grace: Duration) {
        tokio::time::sleep(grace).await;
        while !self.is_crowding_out() {
            self.wanted().await;
            tokio::time::sleep(CROWDING_INTERVAL).await;
        }
        self.note_harm();
    }

    /// Whether the tenant of this view holds at least an equal part of what is in use.
    pub fn has_fair_share(&self) -> bool {
        self.inner.state.lock().ledger.has_fair_share(&self.tenant)
    }

    /// Counts that the tenant of this view is held back by other means than a wait, such as a closed connection.
    pub fn note_held_back(&self) {
        self.inner.state.lock().note_held_back(&self.tenant);
        self.note_harm();
    }

    fn note_harm(&self) {
        self.inner.state.lock().harmed_at = Some(Instant::now());
    }

    /// When a request was last refused or aborted for lack of this share, or waited long behind another tenant. A tenant
    /// that waits behind its own requests is not harmed: that is back-pressure.
    pub fn harmed_at(&self) -> Option<Instant> {
        let state = self.inner.state.lock();
        let is_harming = state.victims.values().any(|since| since.elapsed() >= HARMFUL_WAIT);
        if is_harming { Some(Instant::now()) } else { state.harmed_at }
    }

    /// When a request last waited for long enough that its client could notice.
    pub fn delayed_at(&self) -> Option<Instant> {
        let state = self.inner.state.lock();
        let is_delaying = state.waiters.values().any(|(_, since)| since.elapsed() >= NOTICEABLE_WAIT);
        if is_delaying { Some(Instant::now()) } else { state.delayed_at }
    }

    /// The tenants that hold bytes, wait, or were held back, by name.
    pub fn tenants(&self) -> Vec<TenantUse> {
        let state = self.inner.state.lock();
        let names: BTreeSet<_> = state.ledger.tenants().chain(state.held_back.keys()).collect();
        let use_of = |name: &Arc<str>| TenantUse {
            tenant: name.clone(),
            used_bytes: state.ledger.held_by(&Some(name.clone())).bytes(),
            waiting: state.ledger.waiting_of(&Some(name.clone())),
            held_back: state.held_back.get(name).copied().unwrap_or_default(),
        };
        names.into_iter().map(use_of).collect()
    }

    /// A reservation of no bytes, which can [grow](Reservation::grow).
    pub fn empty(&self) -> Reservation {
        Reservation { share: self.clone(), held: Held::default(), ticket: None }
    }

    /// Reserves bytes if they are free now.
    pub fn try_reserve(&self, bytes: usize) -> Option<Reservation> {
        let mut reservation = self.empty();
        reservation.try_grow(bytes).then_some(reservation)
    }

    /// As [`try_reserve`](Self::try_reserve), for a caller that refuses its request otherwise.
    pub fn reserve_or_refuse(&self, bytes: usize) -> Option<Reservation> {
        let mut reservation = self.empty();
        reservation.grow_or_refuse(bytes).then_some(reservation)
    }

    /// Reserves bytes as soon as they are free.
    pub async fn reserve(&self, bytes: usize) -> Reservation {
        let mut reservation = self.empty();
        reservation.grow(bytes).await;
        reservation
    }

    /// Ends as soon as a reservation of any tenant waits.
    pub async fn wanted(&self) {
        loop {
            let notified = self.inner.wanted.notified();
            if self.waiting() > 0 {
                return;
            }
            notified.await;
        }
    }

    pub(crate) fn set_limit(&self, bytes: usize) {
        let mut state = self.inner.state.lock();
        if std::mem::replace(&mut state.ledger.limit, bytes) < bytes {
            state.grant();
        }
    }

    /// Changes the state, admits the waiters that fit afterwards, and notifies the observer.
    fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.inner.state.lock();
        let outcome = change(&mut state);
        state.grant();
        drop(state);
        if let Some(observer) = self.inner.observer.as_ref().and_then(Weak::upgrade) {
            observer.on_use_changed();
        }
        outcome
    }
}

impl Reservation {
    /// Its size.
    pub fn bytes(&self) -> usize {
        self.held.bytes()
    }

    /// The view from which it was reserved.
    pub fn share(&self) -> &Share {
        &self.share
    }

    /// Adds another reservation of the same share, which is accounted to the tenant of this one from now on.
    pub fn merge(&mut self, mut other: Reservation) {
        debug_assert!(Arc::ptr_eq(&self.share.inner, &other.share.inner));
        let moved = std::mem::take(&mut other.held);
        if self.share.tenant != other.share.tenant {
            self.share.change(|state| {
                state.ledger.subtract(&other.share.tenant, moved);
                state.ledger.add(&self.share.tenant, moved);
            });
        }
        self.held.add(moved);
    }

    /// Grows to at least so many bytes, if they are free now.
    pub fn try_grow(&mut self, bytes: usize) -> bool {
        if bytes <= self.bytes() {
            return true;
        }
        let claim = self.claim(bytes);
        let granted = self.share.change(|state| {
            let granted = state.ledger.admit(&self.share.tenant, claim);
            if granted.is_none() {
                state.note_held_back(&self.share.tenant);
            }
            granted
        });
        granted.map(|granted| self.held.add(granted)).is_some()
    }

    /// As [`try_grow`](Self::try_grow), for a caller that refuses its request otherwise.
    pub fn grow_or_refuse(&mut self, bytes: usize) -> bool {
        let has_grown = self.try_grow(bytes);
        if !has_grown {
            self.share.note_harm();
        }
        has_grown
    }

    /// Grows to at least so many bytes as soon as they are free. This is the only safe way to wait while holding bytes
    /// of the same share: one growing reservation at a time may exceed the limit, so they cannot wait for each other.
    /// The caller has to bound the final size. If the future is dropped, the size stays as it was.
    pub async fn grow(&mut self, bytes: usize) {
        if self.try_grow(bytes) {
            return;
        }
        let claim = self.claim(bytes);
        let since = Instant::now();
        let (grant, granted) = oneshot::channel();
        let ticket = self.share.change(|state| {
            let ticket = *self.ticket.get_or_insert_with(|| state.ledger.next_ticket());
            state.ledger.enqueue(&self.share.tenant, ticket, claim);
            state.waiters.insert(ticket, (grant, since));
            if self.share.tenant.is_some() && !state.ledger.has_fair_share(&self.share.tenant) {
                state.victims.insert(ticket, since);
            }
            ticket
        });
        let mut waiter = Waiter { share: &self.share, ticket, since, granted };
        self.share.inner.wanted.notify_waiters();
        let granted = (&mut waiter.granted).await.expect("only a grant or the waiter itself removes it from the queue");
        self.held.add(granted);
    }

    /// Corrects an estimate to what is in memory, even if that exceeds the share.
    pub fn resize(&mut self, bytes: usize) {
        let before = self.bytes();
        if bytes > before {
            let more = Held::in_main(bytes - before);
            self.held.add(more);
            self.share.change(|state| state.ledger.add(&self.share.tenant, more));
        } else if bytes < before {
            let freed = self.held.split_off(before - bytes);
            self.share.change(|state| state.ledger.subtract(&self.share.tenant, freed));
        }
    }

    fn claim(&self, bytes: usize) -> Claim {
        Claim { held: self.held, more: bytes - self.bytes() }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.resize(0);
    }
}

#[cfg(test)]
mod share_test;
