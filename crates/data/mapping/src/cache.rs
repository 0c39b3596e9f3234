//! A small cache for what many records share, such as their parsed schema.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;

const ENTRIES_MAX: usize = 64;
/// The newest entry is kept even if it alone is larger.
const BYTES_MAX: usize = 2 * 1024 * 1024;

/// Evicts its oldest entries first.
#[derive(Debug)]
pub(crate) struct Cache<K, V>(Mutex<VecDeque<Entry<K, V>>>);

#[derive(Debug)]
struct Entry<K, V> {
    key: K,
    value: Arc<V>,
    bytes: usize,
}

impl<K, V> Cache<K, V> {
    pub(crate) fn new() -> Self {
        Cache(Mutex::default())
    }

    pub(crate) fn find(&self, is_wanted: impl Fn(&K) -> bool) -> Option<Arc<V>> {
        self.0.lock().iter().rfind(|entry| is_wanted(&entry.key)).map(|entry| entry.value.clone())
    }

    pub(crate) fn insert(&self, key: K, value: V, bytes: usize) -> Arc<V> {
        let value = Arc::new(value);
        let mut entries = self.0.lock();
        let mut total = bytes + entries.iter().map(|entry| entry.bytes).sum::<usize>();
        while (entries.len() >= ENTRIES_MAX || total > BYTES_MAX)
            && let Some(oldest) = entries.pop_front()
        {
            total -= oldest.bytes;
        }
        entries.push_back(Entry { key, value: value.clone(), bytes });
        value
    }
}
