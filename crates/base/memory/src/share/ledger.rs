//! Decides which reservation of a share is admitted next. Pure.
//!
//! ```text
//!   main part, 3/4   The tenant that holds least of it goes first, and each tenant's oldest reservation. Nothing
//!                    overtakes here, and a reservation of any size is admitted once this part is empty.
//!   headroom, 1/4    For reservations that would have to wait for the main part. A tenant receives only a fraction of
//!                    what the others have left, so stalled holders never fill it.
//!   overdraft        One growing reservation at a time may exceed the limit, so that it can finish.
//! ```
//! Reservations without a tenant are the node's own. They wait for the main part only, which for them extends over
//! the unused headroom.
//!
//! Holds: the use of the headroom never delays a tenant's turn in the main part, so small reservations starve no large
//! one. The limit is exceeded only by the overdraft and by one reservation that is larger than the main part.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// `None` is the node itself.
pub(super) type Tenant = Option<Arc<str>>;

/// Bytes in each part of a share.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Held {
    main: usize,
    headroom: usize,
    overdraft: usize,
}

impl Held {
    pub(super) fn in_main(bytes: usize) -> Held {
        Held { main: bytes, ..Held::default() }
    }

    fn in_headroom(bytes: usize) -> Held {
        Held { headroom: bytes, ..Held::default() }
    }

    fn in_overdraft(bytes: usize) -> Held {
        Held { overdraft: bytes, ..Held::default() }
    }

    pub(super) fn bytes(self) -> usize {
        self.main + self.headroom + self.overdraft
    }

    pub(super) fn add(&mut self, other: Held) {
        self.main += other.main;
        self.headroom += other.headroom;
        self.overdraft += other.overdraft;
    }

    fn subtract(&mut self, other: Held) {
        self.main -= other.main;
        self.headroom -= other.headroom;
        self.overdraft -= other.overdraft;
    }

    /// Removes bytes, from the scarcest part first.
    pub(super) fn split_off(&mut self, bytes: usize) -> Held {
        let overdraft = bytes.min(self.overdraft);
        let headroom = (bytes - overdraft).min(self.headroom);
        let removed = Held { main: bytes - overdraft - headroom, headroom, overdraft };
        self.subtract(removed);
        removed
    }
}

/// A request for more bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Claim {
    /// What the reservation holds already.
    pub(super) held: Held,
    pub(super) more: usize,
}

impl Claim {
    /// The headroom judges a reservation by its whole size, or a large one would enter piece by piece.
    fn size(self) -> usize {
        self.held.bytes().saturating_add(self.more)
    }
}

/// The waiting claims of one tenant, by ticket. Never empty.
#[derive(Debug, Default)]
struct Queue {
    /// Orders tenants that hold the same amount. It is renewed when the tenant is served.
    turn: u64,
    claims: BTreeMap<u64, Claim>,
    by_size: BTreeSet<(usize, u64)>,
    growing: BTreeSet<u64>,
}

/// What the tenants of one share hold and wait for.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    pub(super) limit: usize,
    all: Held,
    holders: BTreeMap<Tenant, Held>,
    queues: BTreeMap<Tenant, Queue>,
    last_ticket: u64,
}

impl Ledger {
    pub(super) fn next_ticket(&mut self) -> u64 {
        self.last_ticket += 1;
        self.last_ticket
    }

    pub(super) fn used(&self) -> usize {
        self.all.bytes()
    }

    pub(super) fn held_by(&self, tenant: &Tenant) -> Held {
        self.holders.get(tenant).copied().unwrap_or_default()
    }

    pub(super) fn waiting_of(&self, tenant: &Tenant) -> usize {
        self.queues.get(tenant).map_or(0, |queue| queue.claims.len())
    }

    /// The tenants that hold or wait. One that does both appears twice.
    pub(super) fn tenants(&self) -> impl Iterator<Item = &Arc<str>> {
        self.holders.keys().chain(self.queues.keys()).flatten()
    }

    /// Whether the tenant holds at least an equal part of what is in use.
    pub(super) fn has_fair_share(&self, tenant: &Tenant) -> bool {
        self.holders.get(tenant).is_some_and(|held| held.bytes() >= self.used() / self.holders.len())
    }

    pub(super) fn is_crowding_out(&self, tenant: &Tenant) -> bool {
        let held = self.held_by(tenant).bytes();
        self.has_fair_share(tenant) && self.queues.keys().any(|other| self.held_by(other).bytes() < held)
    }

    pub(super) fn add(&mut self, tenant: &Tenant, held: Held) {
        if held.bytes() > 0 {
            self.all.add(held);
            self.holders.entry(tenant.clone()).or_default().add(held);
        }
    }

    pub(super) fn subtract(&mut self, tenant: &Tenant, held: Held) {
        let Some(of_tenant) = self.holders.get_mut(tenant) else { return };
        self.all.subtract(held);
        of_tenant.subtract(held);
        if of_tenant.bytes() == 0 {
            self.holders.remove(tenant);
        }
    }

    /// The largest new reservation that is admitted now within the limit.
    pub(super) fn free_for(&self, tenant: &Tenant) -> usize {
        let main = if self.is_next(tenant) { self.free_main(tenant) } else { 0 };
        main.max(self.free_headroom(tenant, self.waiting_of(tenant)))
    }

    /// Admits a claim that has not waited, if it may have the bytes now.
    pub(super) fn admit(&mut self, tenant: &Tenant, claim: Claim) -> Option<Held> {
        let granted = if self.fits_main(tenant, claim) && self.is_next(tenant) {
            Held::in_main(claim.more)
        } else if claim.size() <= self.free_headroom(tenant, self.waiting_of(tenant)) {
            Held::in_headroom(claim.more)
        } else if claim.held.overdraft > 0 {
            Held::in_overdraft(claim.more)
        } else {
            return None;
        };
        self.add(tenant, granted);
        Some(granted)
    }

    pub(super) fn enqueue(&mut self, tenant: &Tenant, ticket: u64, claim: Claim) {
        let turn = self.next_ticket();
        let queue = self.queues.entry(tenant.clone()).or_insert_with(|| Queue { turn, ..Queue::default() });
        queue.claims.insert(ticket, claim);
        queue.by_size.insert((claim.size(), ticket));
        if claim.held.bytes() > 0 {
            queue.growing.insert(ticket);
        }
    }

    pub(super) fn dequeue(&mut self, tenant: &Tenant, ticket: u64) {
        let Some(queue) = self.queues.get_mut(tenant) else { return };
        let Some(claim) = queue.claims.remove(&ticket) else { return };
        queue.by_size.remove(&(claim.size(), ticket));
        queue.growing.remove(&ticket);
        if queue.claims.is_empty() {
            self.queues.remove(tenant);
        }
    }

    /// Admits one waiting claim, and returns its ticket and what it has received.
    pub(super) fn admit_waiting(&mut self) -> Option<(u64, Held)> {
        let (tenant, ticket, granted) =
            self.next_for_main().or_else(|| self.next_for_headroom()).or_else(|| self.next_for_overdraft())?;
        self.dequeue(&tenant, ticket);
        self.add(&tenant, granted);
        let turn = self.next_ticket();
        if let Some(queue) = self.queues.get_mut(&tenant).filter(|_| granted.headroom == 0) {
            queue.turn = turn;
        }
        Some((ticket, granted))
    }

    fn next_for_main(&self) -> Option<(Tenant, u64, Held)> {
        let (tenant, queue) =
            self.queues.iter().min_by_key(|(tenant, queue)| (self.held_by(tenant).main, queue.turn))?;
        let (ticket, claim) = queue.claims.first_key_value()?;
        self.fits_main(tenant, *claim).then(|| (tenant.clone(), *ticket, Held::in_main(claim.more)))
    }

    fn next_for_headroom(&self) -> Option<(Tenant, u64, Held)> {
        let fitting = self.queues.iter().filter_map(|(tenant, queue)| {
            let (size, ticket) = *queue.by_size.first()?;
            (size <= self.free_headroom(tenant, queue.claims.len() - 1)).then_some((tenant, queue, ticket))
        });
        let (tenant, queue, ticket) =
            fitting.min_by_key(|(tenant, _, ticket)| (self.held_by(tenant).bytes(), *ticket))?;
        Some((tenant.clone(), ticket, Held::in_headroom(queue.claims[&ticket].more)))
    }

    fn next_for_overdraft(&self) -> Option<(Tenant, u64, Held)> {
        if self.all.overdraft > 0 {
            return None;
        }
        let growing = self.queues.iter().filter_map(|(tenant, queue)| Some((tenant, queue, *queue.growing.first()?)));
        let (tenant, queue, ticket) = growing.min_by_key(|(_, queue, _)| queue.turn)?;
        Some((tenant.clone(), ticket, Held::in_overdraft(queue.claims[&ticket].more)))
    }

    /// Whether a new claim of the tenant would be the first in line for the main part.
    fn is_next(&self, tenant: &Tenant) -> bool {
        self.queues.keys().all(|other| self.held_by(tenant).main < self.held_by(other).main)
    }

    fn fits_main(&self, tenant: &Tenant, claim: Claim) -> bool {
        claim.more <= self.free_main(tenant) || self.all.main == 0
    }

    fn headroom(&self) -> usize {
        self.limit / 4
    }

    fn free_main(&self, tenant: &Tenant) -> usize {
        let spared = if tenant.is_some() { self.headroom() } else { self.all.headroom };
        self.limit.saturating_sub(spared).saturating_sub(self.all.main)
    }

    /// The largest reservation that the tenant may place in the headroom while so many others of its own wait.
    fn free_headroom(&self, tenant: &Tenant, waiting: usize) -> usize {
        if tenant.is_none() {
            return 0;
        }
        let held = self.held_by(tenant);
        let of_node = self.all.main.saturating_sub(self.limit - self.headroom()).min(self.held_by(&None).main);
        let left = self.headroom().saturating_sub(of_node + self.all.headroom - held.headroom);
        if waiting > 0 || held.bytes() >= self.headroom() {
            // Each reservation leaves as much as it takes, for smaller ones of the same tenant.
            (left / 2).saturating_sub(held.headroom).div_ceil(2)
        } else {
            (left - left / 4).saturating_sub(held.headroom)
        }
    }
}
