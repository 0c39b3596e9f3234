//! What a node remembers of a plan from one attempt to the next, so that it repeats only what has failed.
//!
//! Holds: it may be lost at any time. The next attempt then sends the whole plan, as another node would.

use std::collections::VecDeque;

use parking_lot::Mutex;

use crate::naming::Naming;

/// More than a delivery has open at a time. Plans that another node has completed drop out as the oldest.
const PLANS_MAX: usize = 8;

/// A value for each plan, by its number and the version of its settings.
pub(crate) struct Unfinished<T>(Mutex<VecDeque<((u64, u64), T)>>);

impl<T> Default for Unfinished<T> {
    fn default() -> Self {
        Unfinished(Mutex::default())
    }
}

impl<T> Unfinished<T> {
    /// Removes the value of a plan.
    pub(crate) fn take(&self, plan: &Naming) -> Option<T> {
        let mut plans = self.0.lock();
        let index = plans.iter().position(|(known, _)| *known == (plan.number, plan.version))?;
        plans.remove(index).map(|(_, value)| value)
    }

    pub(crate) fn keep(&self, plan: &Naming, value: T) {
        let mut plans = self.0.lock();
        plans.push_front(((plan.number, plan.version), value));
        plans.truncate(PLANS_MAX);
    }
}
