//! Loads the batches of some partitions from the local log, with the help of the [`index`](super::index).
//!
//! Holds: a page contains every wanted batch up to its `next_index`, and may contain others. Where the index has a gap, one
//! reader scans the log and fills the gap for all readers.

use thalweg_types::Partition;
use thalweg_types::compression::uncompressed_len;
use tokio::sync::OwnedMutexGuard;

use super::index::Listed;
use super::seek::{TopicView, offsets_of};
use crate::read::{DataPage, ReadError, data_at, data_from};

/// How much of the log is read at once.
pub(super) const PAGE_BYTES: usize = 1024 * 1024;
/// Scans that begin in the same block of this many log indexes wait for each other. The consumers of different partitions
/// stand at neighbouring indexes, so one scan usually serves them all.
const SCAN_BLOCK_INDEXES: u64 = 256;

/// Makes the readers that need the same batches wait until its holder has put them into the [`cache`](super::cache).
pub(super) type Loading = Option<OwnedMutexGuard<()>>;

impl TopicView<'_> {
    /// The next batches from `from` on, which must be below the end of the view. `wanted` is sorted, and has each partition
    /// with the log index from which its batches are needed. `max_bytes` only limits what is loaded with the index.
    pub(super) async fn select(
        &self,
        wanted: &[(Partition, u64)],
        from: u64,
        max_bytes: usize,
    ) -> Result<(DataPage, Loading), ReadError> {
        let listed = match self.list(wanted, from) {
            Some(listed) => listed,
            None => {
                let block = from - from % SCAN_BLOCK_INDEXES;
                let only_scan = self.replica.state().topic_readers().lock_scan(block).await;
                match self.list(wanted, from) {
                    Some(listed) => listed,
                    None => return Ok((self.scan(from, PAGE_BYTES).await?, Some(only_scan))),
                }
            }
        };
        let first_missing = match self.look_up(&listed) {
            (cached, missing) if missing.is_empty() => return Ok((cached, None)),
            (_, missing) => missing[0],
        };
        let only_load = self.replica.state().topic_readers().lock_scan(first_missing).await;
        let (cached, missing) = self.look_up(&listed);
        let mut page = data_at(self.replica, &missing, cached.next_index, max_bytes.min(PAGE_BYTES)).await?;
        self.count_loaded(&page.entries);
        page.entries.extend(cached.entries.into_iter().filter(|entry| entry.facts.index < page.next_index));
        page.entries.sort_by_key(|entry| entry.facts.index);
        Ok((page, (!missing.is_empty()).then_some(only_load)))
    }

    /// A page of the listed batches that are cached, and the indexes that this page lacks.
    fn look_up(&self, listed: &Listed) -> (DataPage, Vec<u64>) {
        let mut page = DataPage { entries: Vec::new(), next_index: listed.until };
        let mut missing = Vec::new();
        let mut bytes = 0;
        for &index in &listed.indexes {
            if bytes >= PAGE_BYTES {
                page.next_index = index;
                break;
            }
            if let Some(entry) = self.cached(index) {
                bytes += uncompressed_len(&entry.batch);
                page.entries.push(entry);
            } else {
                missing.push(index);
            }
        }
        (page, missing)
    }

    fn list(&self, wanted: &[(Partition, u64)], from: u64) -> Option<Listed> {
        let is_wanted = |partition: Partition, index: u64| {
            let place = wanted.binary_search_by_key(&partition, |(partition, _)| *partition);
            place.is_ok_and(|place| wanted[place].1 <= index)
        };
        self.replica.state().topic_readers().index.lock().list(from..self.end_index(), is_wanted)
    }

    /// Reads a page with the batches of all partitions, and adds them to the index.
    pub(super) async fn scan(&self, from: u64, max_bytes: usize) -> Result<DataPage, ReadError> {
        let mut page = data_from(self.replica, from, max_bytes).await?;
        self.count_loaded(&page.entries);
        // After a trim or a cut, the page may have skipped batches.
        if page.entries.is_empty() || from < self.replica.extent().local_first() {
            return Ok(page);
        }
        let mut index = self.replica.state().topic_readers().index.lock();
        let mut next = from;
        for entry in &page.entries {
            index.add(next, entry.facts.index, offsets_of(entry)?);
            next = entry.facts.index + 1;
        }
        // The next page begins where the index ends, so that no gap remains between the two.
        page.next_index = next;
        Ok(page)
    }
}
