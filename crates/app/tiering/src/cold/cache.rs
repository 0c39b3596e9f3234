//! Results of fetches, within a share of the memory. Concurrent callers share one fetch (single-flight), which runs in a task
//! of its own.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_memory::{Reservation, Share};
use thalweg_shard::read::ColdError;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};

/// Callers wait for a fetch until it is this old. Later ones get an error soon, so that storage which hangs does not hold up
/// each of them for as long.
const FETCH_PATIENCE: Duration = Duration::from_secs(3);
const LATE_CALLER_PATIENCE: Duration = Duration::from_millis(250);
/// How long a failure is the answer, so that readers which retry at once do not flood the storage.
const FAILURE_KEPT: Duration = Duration::from_secs(1);
/// How often a caller looks for memory while fetches in flight have all of it.
const MEMORY_POLL: Duration = Duration::from_millis(10);

type Outcome<V> = Option<(Instant, Result<Arc<V>, ColdError>)>;

struct Entry<V> {
    outcome: watch::Receiver<Outcome<V>>,
    began: Instant,
    used: Instant,
    /// Whether a reader has passed its end, so that a fetch ahead may take its memory.
    is_read: bool,
    _memory: Reservation,
}

impl<V> Entry<V> {
    fn is_running(&self) -> bool {
        self.outcome.borrow().is_none() && self.outcome.has_changed().is_ok()
    }

    fn value(&self) -> Option<Arc<V>> {
        self.outcome.borrow().as_ref()?.1.as_ref().ok().cloned()
    }

    fn is_valid(&self) -> bool {
        let outcome = self.outcome.borrow().as_ref().map(|(at, result)| result.is_ok() || at.elapsed() < FAILURE_KEPT);
        outcome.unwrap_or_else(|| self.is_running())
    }
}

pub(super) struct Cache<K, V> {
    entries: Mutex<BTreeMap<K, Entry<V>>>,
    memory: Share,
    idle_max: Duration,
}

pub(super) fn too_slow() -> ColdError {
    ColdError::Unavailable("the storage has not answered in time")
}

impl<K: Ord + Clone, V: Send + Sync + 'static> Cache<K, V> {
    pub(super) fn new(memory: Share, idle_max: Duration) -> Cache<K, V> {
        Cache { entries: Mutex::default(), memory, idle_max }
    }

    /// The value, which takes about `bytes`. The caller bounds the wait for memory.
    pub(super) async fn get<F>(&self, key: &K, bytes: usize, fetch: impl Fn() -> F) -> Result<Arc<V>, ColdError>
    where
        F: Future<Output = Result<V, ColdError>> + Send + 'static,
    {
        let (mut outcome, began) = loop {
            match self.start(key, bytes, &fetch, |_| true) {
                Some(started) => break started,
                None => sleep(MEMORY_POLL).await,
            }
        };
        let deadline = (began + FETCH_PATIENCE).max(Instant::now() + LATE_CALLER_PATIENCE);
        match timeout_at(deadline, outcome.wait_for(Option::is_some)).await {
            Ok(Ok(outcome)) => outcome.as_ref().map_or_else(|| Err(too_slow()), |(_, result)| result.clone()),
            _ => Err(too_slow()),
        }
    }

    /// Begins a fetch, unless that would take the memory of what has yet to be read. Returns whether the value will be there.
    pub(super) fn fetch_ahead<F>(&self, key: &K, bytes: usize, fetch: impl Fn() -> F) -> bool
    where
        F: Future<Output = Result<V, ColdError>> + Send + 'static,
    {
        self.start(key, bytes, &fetch, |entry| entry.is_read).is_some()
    }

    fn start<F>(
        &self,
        key: &K,
        bytes: usize,
        fetch: &impl Fn() -> F,
        may_evict: impl Fn(&Entry<V>) -> bool,
    ) -> Option<(watch::Receiver<Outcome<V>>, Instant)>
    where
        F: Future<Output = Result<V, ColdError>> + Send + 'static,
    {
        let (mut entries, now) = (self.entries.lock(), Instant::now());
        if let Some(entry) = entries.get_mut(key).filter(|entry| entry.is_valid()) {
            (entry.used, entry.is_read) = (now, false);
            return Some((entry.outcome.clone(), entry.began));
        }
        entries.remove(key);
        let memory = loop {
            if let Some(memory) = self.memory.try_reserve(bytes) {
                break memory;
            }
            let spare = entries.iter().filter(|(_, entry)| !entry.is_running() && may_evict(entry));
            let (evicted, _) = spare.min_by_key(|(_, entry)| (!entry.is_read, entry.used))?;
            let evicted = evicted.clone();
            entries.remove(&evicted);
        };
        let ((done, outcome), fetch) = (watch::channel(None), fetch());
        tokio::spawn(async move {
            let result = fetch.await.map(Arc::new);
            done.send_replace(Some((Instant::now(), result)));
        });
        let entry = Entry { outcome: outcome.clone(), began: now, used: now, is_read: false, _memory: memory };
        entries.insert(key.clone(), entry);
        Some((outcome, now))
    }

    /// The value, if it has been fetched.
    pub(super) fn ready(&self, key: &K) -> Option<Arc<V>> {
        self.entries.lock().get(key)?.value()
    }

    /// The entry with the highest key up to this one, if it has been fetched.
    pub(super) fn ready_up_to(&self, key: &K) -> Option<(K, Arc<V>)> {
        let mut entries = self.entries.lock();
        let (key, entry) = entries.range_mut(..=key).next_back()?;
        entry.used = Instant::now();
        Some((key.clone(), entry.value()?))
    }

    pub(super) fn mark_read(&self, key: &K) {
        if let Some(entry) = self.entries.lock().get_mut(key) {
            entry.is_read = true;
        }
    }

    /// Drops the values with these keys, which may be outdated, unless they are just fetched.
    pub(super) fn doubt(&self, is_doubted: impl Fn(&K) -> bool) {
        let is_fresh =
            |entry: &Entry<V>| entry.outcome.borrow().as_ref().is_none_or(|(at, _)| at.elapsed() < FAILURE_KEPT);
        self.entries.lock().retain(|key, entry| !is_doubted(key) || is_fresh(entry));
    }

    pub(super) fn forget_idle(&self) {
        self.entries.lock().retain(|_, entry| entry.is_running() || entry.used.elapsed() < self.idle_max);
    }
}
