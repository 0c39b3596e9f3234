//! What the shards of all triggers of a node share for reading: memory, turns, and tails.
//!
//! Holds: however many triggers a stream has, a node has at most one tail for each of its shards. So a large batch does
//! not arrive once for each trigger at the same moment.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use parking_lot::Mutex;
use thalweg_memory::Share;
use thalweg_types::{ShardId, StreamId};
use tokio::sync::{Semaphore, watch};

/// How many pages of a node are being read, or wait for memory: one for each MiB of the share, within these bounds.
const READS_MIN: usize = 4;
const READS_MAX: usize = 8;
/// How far a shard reads ahead at most: two of the largest calls.
const SHARD_BYTES_MAX: usize = 8 * 1024 * 1024;

/// Each with the number of its readers.
type ShardEnds = BTreeMap<(StreamId, ShardId), (usize, Arc<ShardEnd>)>;

pub(crate) struct ReadAhead {
    /// For pages. While one waits, the shards drop the records that they cannot hand out.
    pub(crate) memory: Share,
    /// A permit is kept until its page has memory.
    pub(crate) reads: Semaphore,
    /// For pages whose records are read again for a call.
    pub(crate) rereads: Semaphore,
    /// Fewer than those of the node, so that one trigger cannot take all turns.
    pub(crate) trigger_reads_max: usize,
    readers: AtomicUsize,
    ends: Mutex<ShardEnds>,
}

/// Where triggers wait for the next records of a shard.
#[derive(Default)]
pub(crate) struct ShardEnd {
    /// The trigger that holds it has the tail.
    pub(crate) tail: tokio::sync::Mutex<()>,
    /// The log index up to which a tail has seen records, for the other triggers.
    pub(crate) next_index: watch::Sender<u64>,
}

/// One trigger that reads one shard, until this is dropped.
pub(crate) struct Reader<'a> {
    all: &'a ReadAhead,
    shard: (StreamId, ShardId),
    pub(crate) end: Arc<ShardEnd>,
}

impl Drop for Reader<'_> {
    fn drop(&mut self) {
        self.all.readers.fetch_sub(1, Relaxed);
        let mut ends = self.all.ends.lock();
        match ends.get_mut(&self.shard) {
            Some((readers, _)) if *readers > 1 => *readers -= 1,
            _ => drop(ends.remove(&self.shard)),
        }
    }
}

impl ReadAhead {
    pub(crate) fn new(memory: Share) -> ReadAhead {
        let reads = (memory.limit_bytes() >> 20).clamp(READS_MIN, READS_MAX);
        ReadAhead {
            memory,
            reads: Semaphore::new(reads),
            rereads: Semaphore::new(reads),
            trigger_reads_max: reads / 2,
            readers: AtomicUsize::new(0),
            ends: Mutex::default(),
        }
    }

    pub(crate) fn enter(&self, stream: StreamId, shard: ShardId) -> Reader<'_> {
        self.readers.fetch_add(1, Relaxed);
        let mut ends = self.ends.lock();
        let (readers, end) = ends.entry((stream, shard)).or_default();
        *readers += 1;
        Reader { all: self, shard: (stream, shard), end: end.clone() }
    }

    /// How far a shard may read ahead. Half of the memory is divided. The other half is for the last page of each shard,
    /// which may exceed its part.
    pub(crate) fn shard_bytes(&self) -> usize {
        (self.memory.limit_bytes() / 2 / self.readers.load(Relaxed).max(1)).clamp(1, SHARD_BYTES_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shards_of_all_triggers_divide_the_memory_and_share_their_tails() {
        let all = ReadAhead::new(Share::new(1_000));
        let readers = [0, 0, 1, 2, 3].map(|shard| all.enter(StreamId(1), ShardId(shard)));
        assert_eq!((all.shard_bytes(), all.ends.lock().len()), (100, 4));
        drop(readers);
        assert_eq!((all.shard_bytes(), all.ends.lock().len()), (500, 0));
    }
}
