//! The batches that contain several partitions, decoded once for the readers of all of them. A node has one cache.
//!
//! Holds: the cache never decides which batches exist. A reader asks for a log index that its view retains, and the key of
//! an encrypted batch is checked on every use. The cache stays within its share, and keeps no batch for long.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use thalweg_memory::{Reservation, Share};
use thalweg_types::TopicBatch;
use thalweg_types::compression::uncompressed_len;
use tokio::time::Instant;

use super::seek::TopicView;
use crate::read::{DataEntry, ReadError};

/// This also bounds how long records stay in memory after their deletion, or after the revocation of their key.
const KEEP_MAX: Duration = Duration::from_secs(10);
/// The reservation changes in these steps, because each change resizes all shares of the node.
const STEP_BYTES: usize = 1024 * 1024;
/// The memory of a cached batch apart from its records.
const BATCH_OVERHEAD_BYTES: usize = 512;
/// The cache has space for the batches of so many reads.
const READS_MIN: usize = 8;

/// Identifies the log of one replica, until the replica closes or installs a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LogId(u64);

/// A log, and an index in it.
type Key = (LogId, u64);

/// A batch in both forms.
pub(super) struct Decoded {
    pub(super) stored: DataEntry,
    pub(super) records: TopicBatch,
}

impl Decoded {
    /// An upper bound, with the stored, the decrypted and the decompressed batch, and the positions of its records.
    fn bytes(&self) -> usize {
        let DataEntry { facts, batch } = &self.stored;
        BATCH_OVERHEAD_BYTES + 2 * batch.len() + uncompressed_len(batch) + 8 * facts.record_count as usize
    }
}

/// Evicts in the order of insertion, because readers move through a log in one direction.
pub(crate) struct BatchCache(Mutex<Cached>);

struct Cached {
    batches: BTreeMap<Key, Arc<Decoded>>,
    inserted: VecDeque<(Instant, Key)>,
    bytes: usize,
    memory: Reservation,
    logs: u64,
}

impl BatchCache {
    pub(crate) fn new(share: &Share) -> BatchCache {
        let memory = share.empty();
        BatchCache(Mutex::new(Cached {
            batches: BTreeMap::new(),
            inserted: VecDeque::new(),
            bytes: 0,
            memory,
            logs: 0,
        }))
    }

    pub(super) fn new_log(&self) -> LogId {
        let mut cached = self.0.lock();
        cached.logs += 1;
        LogId(cached.logs)
    }

    /// How many bytes of shared batches one read may use. A longer read would evict them before the other readers arrive.
    pub(super) fn read_bytes_max(&self) -> usize {
        (self.0.lock().memory.share().limit_bytes() / READS_MIN).max(STEP_BYTES)
    }

    /// Drops the expired batches, and follows a share that has shrunk.
    pub(crate) fn sweep(&self, now: Instant) {
        self.0.lock().evict(now);
    }

    fn get(&self, key: Key) -> Option<Arc<Decoded>> {
        self.0.lock().batches.get(&key).cloned()
    }

    fn insert(&self, key: Key, batch: Arc<Decoded>, now: Instant) {
        let bytes = batch.bytes();
        let mut cached = self.0.lock();
        if bytes <= cached.capacity() && cached.batches.insert(key, batch).is_none() {
            cached.bytes += bytes;
            cached.inserted.push_back((now, key));
            cached.evict(now);
        }
    }
}

impl Cached {
    fn capacity(&self) -> usize {
        self.memory.share().limit_bytes() / STEP_BYTES * STEP_BYTES
    }

    fn evict(&mut self, now: Instant) {
        let capacity = self.capacity();
        while let Some(&(inserted, key)) = self.inserted.front()
            && (self.bytes > capacity || inserted + KEEP_MAX <= now)
        {
            self.inserted.pop_front();
            self.bytes -= self.batches.remove(&key).map_or(0, |batch| batch.bytes());
        }
        let reserved = self.bytes.next_multiple_of(STEP_BYTES);
        if reserved != self.memory.bytes() {
            self.memory.resize(reserved);
        }
    }
}

impl TopicView<'_> {
    /// The stored batch at an index, if the cache has it.
    pub(super) fn cached(&self, index: u64) -> Option<DataEntry> {
        self.replica.node().batches.get((self.log, index)).map(|decoded| decoded.stored.clone())
    }

    /// Decrypts, checks and decompresses a batch, unless another reader has just done so.
    pub(super) async fn decode(&self, mut stored: DataEntry) -> Result<Arc<Decoded>, ReadError> {
        let cache = &self.replica.node().batches;
        let index = stored.facts.index;
        if let Some(decoded) = cache.get((self.log, index)) {
            return self.replica.check_read_key(&stored).await.map(|()| decoded);
        }
        // The batch may be a slice of a much larger buffer, which the cache would keep alive.
        stored.batch = Bytes::copy_from_slice(&stored.batch);
        let plain = self.replica.decrypt(stored.clone()).await?;
        let records =
            TopicBatch::parse(plain.batch, plain.facts.arrived).map_err(|error| ReadError::damaged(index, &error))?;
        let decoded = Arc::new(Decoded { stored, records });
        cache.insert((self.log, index), decoded.clone(), Instant::now());
        Ok(decoded)
    }
}

#[cfg(test)]
mod tests {
    use thalweg_types::{BatchBuilder, Record, Run, UnixMillis};

    use super::*;
    use crate::command::EntryFacts;

    #[test]
    fn the_newest_batches_of_a_log_stay_within_the_share_until_they_expire() {
        let mut batch = BatchBuilder::with_capacity(0);
        batch.push(&Record::new("k", vec![0; 100_000])).unwrap();
        let run = Run { partition: 0, records: 1, first: 0, latest_ms: 0 };
        let batch = batch.finish().unwrap().with_offsets(&[run], &[]).unwrap();
        let facts = EntryFacts { index: 1, arrived: UnixMillis(0), record_count: 1 };
        let records = TopicBatch::parse(batch.clone(), facts.arrived).unwrap();
        let decoded = Arc::new(Decoded { stored: DataEntry { facts, batch }, records });

        let share = Share::new(STEP_BYTES * 3 / 2);
        let cache = BatchCache::new(&share);
        let log = cache.new_log();
        let now = Instant::now();
        for index in [1, 2, 3, 4, 5, 5] {
            cache.insert((log, index), decoded.clone(), now);
        }
        let kept = |log| Vec::from_iter((1..=5).filter(|index| cache.get((log, *index)).is_some()));
        assert_eq!((kept(log), share.used_bytes()), (vec![3, 4, 5], STEP_BYTES));
        assert!(kept(cache.new_log()).is_empty());
        cache.sweep(now + KEEP_MAX);
        assert_eq!((kept(log).len(), share.used_bytes()), (0, 0));
    }
}
