//! Memory that is free only when a destination outside the node has taken it. The longer a loan has waited for that, the
//! smaller is the part of the share that it must fit into:
//!
//! ```text
//!   tier 0   all loans            ████████████
//!   tier 1   after about a second ████████
//!   tier 2   after 8 seconds      ████            the largest loan
//! ```
//! A loan that does not fit into its next tier stays until another one waits for its memory. Then it is recalled: its call
//! is cancelled. From the second time on, that borrower reserves the next tier before its call begins.
//!
//! Work that cannot be divided may outgrow its loan. It [reserves the excess](Loan::cover) from a small pool of its own,
//! so that it delays no ordinary loan. Only one loan at a time can exceed that pool.
//!
//! Holds: destinations that hang leave a third of the share to slow ones, and both leave a third to quick ones. A loan
//! in the last tier is never recalled, so a destination makes progress however slow it is.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::{Reservation, Share};

const TIERS: usize = 3;
/// How long a loan stays in tier 0: four times as long as the last one of its borrower has waited, within these bounds.
const PATIENCE_MIN: Duration = Duration::from_millis(500);
const PATIENCE_MAX: Duration = Duration::from_millis(1_500);
/// After how long a loan belongs into the last tier.
const STUCK_AFTER: Duration = Duration::from_secs(8);
/// How often a loan that does not fit into its tier tries again.
const OVERDUE_INTERVAL: Duration = Duration::from_millis(50);
/// A borrower that has waited so long for its tier tries the first one, because its destination may have recovered.
const PROBE_AFTER: Duration = Duration::from_secs(30);
/// The pool for the excess of loans, and the steps in which it is reserved. The budget counts it as short-lived copies.
const EXCESS_BYTES: usize = 8 * 1024 * 1024;
const EXCESS_STEP_BYTES: usize = 512 * 1024;

/// Why a call was cancelled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the destination is slow, so this call was cancelled to free memory for other calls, and will be retried. Check \
     the destination, or raise `memory_bytes`"
)]
pub struct Recalled;

/// Lends one share. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Lender {
    tiers: [Share; TIERS],
    excess: Share,
}

/// Borrows for the calls to one destination. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Borrower {
    lender: Lender,
    /// The tier that its last loan has needed.
    tier: watch::Sender<usize>,
    /// Only one of its loans waits at the lender, so that borrowers take turns.
    turn: Arc<tokio::sync::Mutex<()>>,
    history: Arc<Mutex<History>>,
}

/// How long the last complete loan of a borrower has waited, and whether one was recalled since.
#[derive(Debug, Default)]
struct History {
    waited: Duration,
    was_recalled: bool,
}

impl History {
    fn patience(&self) -> Duration {
        if self.waited < STUCK_AFTER { (4 * self.waited).clamp(PATIENCE_MIN, PATIENCE_MAX) } else { PATIENCE_MIN }
    }
}

/// The memory of one call. It is free when the last clone is dropped. The default has no limit, and counts nothing.
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct Loan(Option<Arc<Mutex<Lent>>>);

#[derive(Debug)]
struct Lent {
    borrower: Borrower,
    /// The same bytes in tier 0 and in each further tier that it has.
    held: Vec<Reservation>,
    excess: Reservation,
    /// How long it has waited for the destination before the present call; `None` before the first one.
    waited: Option<Duration>,
    call_began: Option<Instant>,
    patience: Duration,
    is_recalled: bool,
}

impl Lender {
    /// A share must have only one lender.
    pub fn new(share: Share) -> Lender {
        Lender { tiers: [share, Share::new(0), Share::new(0)], excess: Share::new(EXCESS_BYTES) }
    }

    /// A borrower whose destination counts as quick.
    pub fn borrower(&self) -> Borrower {
        Borrower { lender: self.clone(), tier: watch::Sender::new(0), turn: Arc::default(), history: Arc::default() }
    }

    /// The largest loan. A call that cannot be made smaller, such as that of one huge record, counts for this much.
    pub fn loan_bytes_max(&self) -> usize {
        self.tiers[0].limit_bytes() / TIERS
    }

    /// A tier, with the limit that follows from the present size of the share.
    fn tier(&self, tier: usize) -> &Share {
        if tier > 0 {
            self.tiers[tier].set_limit(self.loan_bytes_max() * (TIERS - tier));
        }
        &self.tiers[tier]
    }

    /// Begins with the last tier, so that a loan that waits for it holds no memory of quicker ones.
    async fn reserve(&self, last_tier: usize, bytes: usize) -> Vec<Reservation> {
        let mut held = Vec::new();
        for tier in (0..=last_tier).rev() {
            held.insert(0, self.tier(tier).reserve(bytes.min(self.loan_bytes_max())).await);
        }
        held
    }
}

impl Borrower {
    /// Waits for the memory of a call.
    pub async fn borrow(&self, bytes: usize) -> Loan {
        let _turn = self.turn.lock().await;
        let mut needed = self.tier.subscribe();
        let mut tier = *needed.borrow_and_update();
        let held = loop {
            tokio::select! {
                biased;
                held = self.lender.reserve(tier, bytes) => break held,
                _ = needed.changed() => tier = *needed.borrow_and_update(),
                () = sleep(PROBE_AFTER), if tier > 0 => tier = 0,
            }
        };
        let patience = self.history.lock().patience();
        let lent = Lent {
            borrower: self.clone(),
            held,
            excess: self.lender.excess.empty(),
            patience,
            waited: None,
            call_began: None,
            is_recalled: false,
        };
        Loan(Some(Arc::new(Mutex::new(lent))))
    }

    fn change_tier(&self, new: impl FnOnce(usize) -> usize) {
        self.tier.send_if_modified(|tier| {
            let before = *tier;
            *tier = new(before);
            *tier != before
        });
    }
}

impl Loan {
    /// Grows to at least so many bytes, if they are free now and a loan may have them.
    pub fn try_grow(&self, bytes: usize) -> bool {
        let Some(mut lent) = self.0.as_ref().map(|lent| lent.lock()) else { return true };
        bytes <= lent.borrower.lender.loan_bytes_max() && lent.held.iter_mut().rev().all(|held| held.try_grow(bytes))
    }

    /// As [`try_grow`](Self::try_grow), but also counts the excess that the loan has reserved.
    pub fn try_cover(&self, bytes: usize) -> bool {
        self.try_grow(bytes)
            || with(&self.weak(), |lent| bytes <= lent.held[0].bytes() + lent.excess.bytes()) == Some(true)
    }

    /// Waits until the loan and its excess cover so many bytes. The caller has to bound them.
    pub async fn cover(&self, bytes: usize) -> Result<(), Recalled> {
        let take = |lent: &mut Lent| {
            (lent.held[0].bytes(), std::mem::replace(&mut lent.excess, lent.borrower.lender.excess.empty()))
        };
        let Some((held_bytes, mut excess)) = with(&self.weak(), take) else { return Ok(()) };
        // An empty pool would admit a first reservation of any size, in addition to the one that grows beyond the limit.
        excess.resize(excess.bytes().max(1));
        self.during(excess.grow(bytes.saturating_sub(held_bytes).next_multiple_of(EXCESS_STEP_BYTES))).await?;
        with(&self.weak(), |lent| lent.excess = excess);
        Ok(())
    }

    /// Corrects the estimate to what is in memory. The loan leaves the tiers into which it no longer fits.
    pub fn resize(&self, bytes: usize) {
        let Some(mut lent) = self.0.as_ref().map(|lent| lent.lock()) else { return };
        let excess_bytes = bytes.saturating_sub(lent.held[0].bytes()).min(lent.excess.bytes());
        lent.excess.resize(excess_bytes);
        let bytes = (bytes - excess_bytes).min(lent.borrower.lender.loan_bytes_max());
        if let Some(fitting) = lent.held[1..].iter_mut().position(|held| !held.try_grow(bytes)) {
            lent.held.truncate(1 + fitting);
        }
        lent.held.iter_mut().for_each(|held| held.resize(bytes));
    }

    /// Awaits a call of the destination. After an error, the caller has to free the memory and drop the loan.
    pub async fn during<T>(&self, call: impl Future<Output = T>) -> Result<T, Recalled> {
        unless_recalled(self.weak(), call).await
    }

    /// Awaits a call that needs no memory but its body. The loan ends as soon as the call has dropped the body, and from
    /// then on the call is not cancelled.
    pub async fn sending<F: Future>(self, body: Bytes, call: impl FnOnce(Bytes) -> F) -> Result<F::Output, Recalled> {
        let lent = self.weak();
        unless_recalled(lent, call(Bytes::from_owner(LentBody { body, _loan: self }))).await
    }

    fn weak(&self) -> Weak<Mutex<Lent>> {
        self.0.as_ref().map_or_else(Weak::new, Arc::downgrade)
    }
}

struct LentBody {
    body: Bytes,
    _loan: Loan,
}

impl AsRef<[u8]> for LentBody {
    fn as_ref(&self) -> &[u8] {
        &self.body
    }
}

fn with<T>(lent: &Weak<Mutex<Lent>>, change: impl FnOnce(&mut Lent) -> T) -> Option<T> {
    lent.upgrade().map(|lent| change(&mut lent.lock()))
}

async fn unless_recalled<T>(lent: Weak<Mutex<Lent>>, call: impl Future<Output = T>) -> Result<T, Recalled> {
    with(&lent, |lent| lent.call_began = Some(Instant::now()));
    let recall = async {
        // The pause also lets the waiting loans of the same borrower leave for their new tier.
        while let Some(pause) = with(&lent, Lent::move_up).flatten() {
            sleep(pause).await;
            if pause == OVERDUE_INTERVAL && with(&lent, Lent::recall_if_wanted) == Some(true) {
                return Recalled;
            }
        }
        std::future::pending().await
    };
    let outcome = tokio::select! {
        biased;
        outcome = call => Ok(outcome),
        recalled = recall => Err(recalled),
    };
    with(&lent, Lent::end_call);
    outcome
}

impl Lent {
    fn waited(&self) -> Duration {
        self.waited.unwrap_or_default() + self.call_began.map_or(Duration::ZERO, |began| began.elapsed())
    }

    fn due_tier(&self) -> usize {
        [self.patience, STUCK_AFTER].partition_point(|after| *after <= self.waited())
    }

    /// Takes the tiers that are due, as far as they are free. Returns when to look again; `None` in the last tier.
    fn move_up(&mut self) -> Option<Duration> {
        let due = self.due_tier();
        self.borrower.change_tier(|tier| tier.max(due));
        // A destination that is known to hang must not pass through the tier of slow ones again.
        let is_probe = *self.borrower.tier.borrow() == TIERS - 1 && self.held.len() == 1;
        if is_probe && due > 0 && self.borrower.lender.tier(TIERS - 1).free_bytes() < self.held[0].bytes() {
            return Some(OVERDUE_INTERVAL);
        }
        while self.held.len() <= due {
            let next = self.borrower.lender.tier(self.held.len()).try_reserve(self.held[0].bytes());
            let Some(next) = next else { return Some(OVERDUE_INTERVAL) };
            self.held.push(next);
        }
        [self.patience, STUCK_AFTER].get(self.held.len() - 1).map(|after| after.saturating_sub(self.waited()))
    }

    fn recall_if_wanted(&mut self) -> bool {
        self.move_up();
        let tier = self.held.len() - 1;
        self.is_recalled = tier < self.due_tier() && self.borrower.lender.tier(tier).waiting() > 0;
        self.is_recalled
    }

    fn end_call(&mut self) {
        if self.call_began.is_some() {
            self.waited = Some(self.waited());
            self.call_began = None;
        }
    }
}

impl Drop for Lent {
    fn drop(&mut self) {
        self.end_call();
        let Some(waited) = self.waited else { return };
        let mut history = self.borrower.history.lock();
        if !self.is_recalled {
            *history = History { waited, was_recalled: false };
            self.patience = history.patience();
            self.borrower.change_tier(|_| self.due_tier());
        } else if !std::mem::replace(&mut history.was_recalled, true) {
            // One slow call must not put a healthy destination behind those that have just begun to hang.
            self.borrower.change_tier(|tier| if tier == 1 { 0 } else { tier });
        }
    }
}

#[cfg(test)]
mod loan_test;
