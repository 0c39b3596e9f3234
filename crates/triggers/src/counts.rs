//! Counts what a node has done for triggers, for its metrics.

use std::collections::BTreeMap;

use parking_lot::Mutex;

/// What this node has done for one trigger since it started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Triggered {
    /// Calls of the receiver.
    pub calls: u64,
    /// Those of them that did not succeed as a whole.
    pub failed_calls: u64,
    /// Records that the receiver has taken.
    pub records: u64,
    /// Records that matched no filter.
    pub filtered: u64,
    /// Dead letters that were written.
    pub dead_letters: u64,
}

/// The counts of all triggers, by name.
#[derive(Debug, Default)]
pub struct TriggerCounts(Mutex<BTreeMap<String, Triggered>>);

impl TriggerCounts {
    pub(crate) fn count(&self, trigger: &str, count: impl FnOnce(&mut Triggered)) {
        count(self.0.lock().entry(trigger.to_owned()).or_default());
    }

    /// The counts of the triggers that exist.
    pub fn all(&self, exists: impl Fn(&str) -> bool) -> BTreeMap<String, Triggered> {
        let mut all = self.0.lock();
        all.retain(|trigger, _| exists(trigger));
        all.clone()
    }
}
