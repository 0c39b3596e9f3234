//! Reads many partitions of a shard by offset. One pass over the log serves all whose next records it meets.
//!
//! Holds: a partition gets its runs in order and leaves none out, and learns it if its next record has expired or was
//! deleted. The offsets of an abandoned object are skipped like those of a compacted topic.

use thalweg_types::compression::uncompressed_len;
use thalweg_types::{BatchOffsets, Run};

use super::ends::End;
use super::seek::{TopicView, offsets_of};
use crate::read::{DataEntry, ReadError, data_from};

const PAGE_BYTES: usize = 1024 * 1024;
/// How many bytes a read passes over at most, unless it has searched and found nothing yet.
const SCAN_BYTES_MAX: usize = 16 * 1024 * 1024;

/// How far one partition is read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    /// The next offset that it needs.
    pub(crate) offset: u64,
    /// No record from `offset` on has a lower index.
    pub(crate) index: Option<u64>,
    /// How many more bytes it takes. The last run may exceed them.
    pub(crate) bytes_left: usize,
    pub(crate) is_expired: bool,
}

impl Progress {
    /// Takes a run of the batch at `index`, if it is the next one. The pass began at `from`.
    fn take(&mut self, run: Run, from: u64, index: u64, bytes: usize) -> bool {
        let is_next = run.first <= self.offset || self.index >= Some(from);
        let takes = self.bytes_left > 0 && is_next && run.end() > self.offset;
        if takes {
            (self.offset, self.index) = (run.end(), Some(index + 1));
            self.bytes_left = self.bytes_left.saturating_sub(bytes);
        }
        takes && run.records > 0
    }
}

/// One read.
struct Read<'v> {
    view: &'v TopicView<'v>,
    /// For each partition of the shard. Those that were not asked for take no bytes.
    progress: &'v mut [Progress],
    batches: Vec<DataEntry>,
    bytes_left: usize,
    scan_bytes_left: usize,
}

impl TopicView<'_> {
    /// The batches with the next records of the partitions, by rising index. `order` has the places of those that are preferred first.
    pub(crate) async fn read(
        &self,
        progress: &mut [Progress],
        order: &[usize],
        max_bytes: usize,
    ) -> Result<Vec<DataEntry>, ReadError> {
        for ((progress, end), start) in progress.iter_mut().zip(&self.ends).zip(&self.starts) {
            progress.is_expired = progress.bytes_left > 0 && progress.offset < *start;
            progress.index = match progress.offset == end.offset {
                true => Some(self.end_index()),
                false => progress.index.filter(|index| *index >= self.extent.horizon()),
            };
        }
        let (bytes_left, scan_bytes_left) = (max_bytes, SCAN_BYTES_MAX);
        let mut read = Read { view: self, progress, batches: Vec::new(), bytes_left, scan_bytes_left };
        for &place in order {
            if read.bytes_left > 0 && read.scan_bytes_left > 0 && read.is_wanting(place) {
                read.serve(place).await?;
            }
        }
        read.batches.sort_by_key(|entry| entry.facts.index);
        read.batches.dedup_by_key(|entry| entry.facts.index);
        Ok(read.batches)
    }
}

impl Read<'_> {
    fn is_wanting(&self, place: usize) -> bool {
        let progress = self.progress[place];
        progress.bytes_left > 0 && !progress.is_expired && progress.offset < self.view.ends[place].offset
    }

    fn wanting(&self) -> impl Iterator<Item = usize> {
        (0..self.progress.len()).filter(|place| self.is_wanting(*place))
    }

    /// Makes one pass, which begins where this partition is.
    async fn serve(&mut self, place: usize) -> Result<(), ReadError> {
        let is_searched = self.progress[place].index.is_none();
        if is_searched {
            self.locate().await?;
        }
        let Some(from) = self.progress[place].index else { return Ok(()) };
        let before = self.progress.to_vec();
        let until = self.pass(from, is_searched).await?;
        let may_end_in_gap = until == self.view.end_index() && !self.view.replica.spec().gaps.is_empty();
        for place in Vec::from_iter(self.wanting()) {
            let progress = &mut self.progress[place];
            if may_end_in_gap && progress.index >= Some(from) {
                // The pass has offered every later batch, so the remaining offsets were in an abandoned object.
                (progress.offset, progress.index) = (self.view.ends[place].offset, Some(until));
            } else if progress.index.is_some_and(|index| (from..until).contains(&index)) {
                // If the pass had nothing for it, a search is faster than more passes.
                progress.index = (progress.offset > before[place].offset).then_some(until);
            }
        }
        Ok(())
    }

    /// One search for all partitions without an index. It finds the one that is furthest behind.
    async fn locate(&mut self) -> Result<(), ReadError> {
        let unknown = Vec::from_iter(self.wanting().filter(|place| self.progress[*place].index.is_none()));
        let progress = &*self.progress;
        let is_past = |ends: &[End]| unknown.iter().all(|place| ends[*place].offset <= progress[*place].offset);
        let index = match self.view.search(is_past).await? {
            Some(index) => index,
            // A client that is told that its offset has expired may jump to the end, and skip the records behind the gap.
            None if self.view.replica.spec().gap_at(self.view.extent.horizon()).is_some() => self.view.extent.horizon(),
            None => {
                let starts = self.view.offsets_at(0).await?;
                let partitions = Vec::from_iter(self.view.shard.own.clone());
                for &place in &unknown {
                    let progress = &mut self.progress[place];
                    progress.is_expired = self.view.has_expired(partitions[place], progress.offset, starts[place]);
                }
                self.view.extent.horizon()
            }
        };
        for place in unknown {
            let progress = &mut self.progress[place];
            progress.index = (!progress.is_expired).then_some(index);
        }
        Ok(())
    }

    /// Reads on while a partition that it has reached wants more. Returns the index at which it has stopped.
    async fn pass(&mut self, from: u64, is_searched: bool) -> Result<u64, ReadError> {
        let mut next = from;
        let is_reached = |progress: &Progress, next| progress.index.is_some_and(|index| (from..=next).contains(&index));
        while next < self.view.end_index()
            && self.bytes_left > 0
            && (self.scan_bytes_left > 0 || is_searched && self.batches.is_empty())
            && self.wanting().any(|place| is_reached(&self.progress[place], next))
        {
            let page = data_from(self.view.replica, next, PAGE_BYTES).await?;
            // After a trim, the page begins later than it was asked for. The next read finds out what has expired.
            if self.view.replica.extent().horizon() > next {
                self.bytes_left = 0;
                break;
            }
            for entry in page.entries {
                if self.bytes_left == 0 || entry.facts.index >= self.view.end_index() {
                    return Ok(entry.facts.index);
                }
                self.scan_bytes_left = self.scan_bytes_left.saturating_sub(entry.batch.len());
                if self.offer(&entry, offsets_of(&entry)?, from)? {
                    self.bytes_left = self.bytes_left.saturating_sub(uncompressed_len(&entry.batch));
                    self.batches.push(entry);
                }
            }
            next = page.next_index.max(next + 1);
        }
        Ok(next.min(self.view.end_index()))
    }

    /// Whether any partition takes records of this batch.
    fn offer(&mut self, entry: &DataEntry, offsets: BatchOffsets<'_>, from: u64) -> Result<bool, ReadError> {
        let record_bytes = uncompressed_len(&entry.batch).div_ceil(entry.facts.record_count.max(1) as usize);
        let mut is_taken = false;
        for run in offsets.runs() {
            let progress = &mut self.progress[self.view.place(run.partition.into())?];
            is_taken |= progress.take(run, from, entry.facts.index, record_bytes * run.records as usize);
        }
        Ok(is_taken)
    }
}
