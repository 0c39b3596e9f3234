//! The budget for recent entries of all groups together. Over it, the oldest appends are evicted,
//! whichever group they belong to.
//!
//! Holds: an entry that is not written yet is never evicted.

use std::collections::VecDeque;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use crate::group::{Gauges, GroupMemory};

/// The most appends in the list, so that many small ones do not take more memory than the entries.
const APPENDS_MAX: usize = 1 << 18;

pub(crate) struct Cache {
    limit_bytes: u64,
    gauges: Arc<Gauges>,
    /// Group and id of each append, oldest first.
    appends: Mutex<VecDeque<(Weak<GroupMemory>, u64)>>,
}

impl Cache {
    pub(crate) fn new(limit_bytes: u64, gauges: Arc<Gauges>) -> Cache {
        Cache { limit_bytes, gauges, appends: Mutex::default() }
    }

    /// Adds an append whose entries are in the group's memory, and evicts. The caller must not hold the lock
    /// of a group.
    pub(crate) fn add(&self, group: &Arc<GroupMemory>, append_id: u64) {
        self.appends.lock().push_back((Arc::downgrade(group), append_id));
        self.evict();
    }

    /// Evicts until the cache is within its budget, or the oldest append is not written yet.
    pub(crate) fn evict(&self) {
        let mut appends = self.appends.lock();
        while self.gauges.cache_bytes.load(Relaxed) > self.limit_bytes || appends.len() > APPENDS_MAX {
            let Some((group, append_id)) = appends.pop_front() else { return };
            let Some(group) = group.upgrade() else { continue };
            let evicted = group.update(|state| {
                let log = &state.log;
                state.recent.evict_through(append_id, |index| log.is_written(index))
            });
            if !evicted {
                appends.push_front((Arc::downgrade(&group), append_id));
                return;
            }
        }
    }
}
