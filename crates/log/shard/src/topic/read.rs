//! Reads many partitions of a shard by offset. One pass over the log serves every partition whose next records it contains.
//! In the local log, a pass loads only the batches of those partitions. A partition of a compacted topic first receives
//! its records from the [`base`](super::base).
//!
//! Holds: a partition gets its runs in order and leaves none out, and learns it if its next record has expired or was
//! deleted. The offsets of an abandoned object are skipped like those of a compacted topic.

use thalweg_types::compression::{is_compressed, uncompressed_len};
use thalweg_types::{Partition, Run, is_base, is_encrypted};

use super::ends::End;
use super::seek::{PROBE_PAGE_BYTES, TopicView, offsets_of};
use super::select::{Loading, PAGE_BYTES};
use crate::read::{DataEntry, DataPage, PlainEntry, ReadError, data_from};

/// How many bytes a read passes over at most, unless it has searched and found nothing yet.
pub(super) const SCAN_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Marks a bookmark as the index of a base batch. Appended batches with higher offsets may precede that index.
const BOOKMARK_IN_BASE: u64 = 1 << 63;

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
    /// Whether it has taken records of a compressed batch.
    pub(crate) has_compressed: bool,
    /// Whether its next record is in the base. It has no `index` then.
    pub(super) is_in_base: bool,
    /// If this is the index of a batch of the current base, no earlier batch of that base has a record from `offset` on.
    pub(super) base_index: Option<u64>,
}

impl Progress {
    /// Continues at an offset, with the [`Self::bookmark`] that came with it, or 0.
    pub(crate) fn resumed(offset: u64, bookmark: u64, bytes_left: usize) -> Progress {
        let index = Some(bookmark).filter(|index| (1..BOOKMARK_IN_BASE).contains(index));
        Progress {
            offset,
            index,
            bytes_left,
            base_index: bookmark.checked_sub(BOOKMARK_IN_BASE),
            ..Progress::default()
        }
    }

    /// A number that saves the next read a search; 0 if there is none.
    pub(crate) fn bookmark(&self) -> u64 {
        let in_base = self.base_index.filter(|_| self.is_in_base).map(|index| index | BOOKMARK_IN_BASE);
        self.index.or(in_base).unwrap_or(0)
    }

    pub(super) fn wants_base(&self) -> bool {
        self.is_in_base && self.bytes_left > 0
    }

    /// Takes a run of the batch at `index`, if it is the next one.
    fn take(&mut self, run: Run, offer: Offer, index: u64, bytes: usize) -> bool {
        let is_next = self.index >= Some(offer.from) || offer.has_all_batches && run.first <= self.offset;
        let takes = self.bytes_left > 0 && is_next && run.end() > self.offset;
        if takes {
            (self.offset, self.index) = (run.end(), Some(index + 1));
            self.bytes_left = self.bytes_left.saturating_sub(bytes);
        }
        takes && run.records > 0
    }
}

/// How the batches of a page were obtained.
#[derive(Clone, Copy)]
struct Offer {
    /// The index at which the pass began.
    from: u64,
    /// If not, the page is complete only for the partitions whose index is at or after `from`. No other partition may join
    /// the pass then, because it would miss its later batches in the page.
    has_all_batches: bool,
}

/// One read.
struct Read<'v> {
    view: &'v TopicView<'v>,
    /// For each partition of the shard. Those that were not asked for take no bytes.
    progress: &'v mut [Progress],
    batches: Vec<PlainEntry>,
    bytes_left: usize,
    scan_bytes_left: usize,
    /// Of batches that also have other readers' records, before compression.
    shared_bytes_left: usize,
}

impl TopicView<'_> {
    /// The batches with the next records of the partitions, by rising index, but base batches first.
    /// `order` has the places of those that are preferred first.
    ///
    /// A batch that also has other records is replaced by a copy without them, so an index may appear several times.
    /// A batch is decrypted only if a partition takes records from it.
    pub(crate) async fn read(
        &self,
        progress: &mut [Progress],
        order: &[usize],
        max_bytes: usize,
    ) -> Result<Vec<PlainEntry>, ReadError> {
        for ((progress, end), start) in progress.iter_mut().zip(&self.ends).zip(&self.starts) {
            progress.is_expired = progress.bytes_left > 0 && progress.offset < *start;
            progress.index = match progress.offset == end.offset {
                true => Some(self.end_index()),
                false => progress.index.filter(|index| *index >= self.extent.horizon()),
            };
        }
        if let Some(base) = self.base() {
            for (partition, progress) in self.shard.own.clone().zip(progress.iter_mut()) {
                if progress.bytes_left > 0 && !progress.is_expired {
                    base.settle(partition, progress);
                }
            }
        }
        let mut unread_base = self.base();
        let (bytes_left, scan_bytes_left) = (max_bytes, SCAN_BYTES_MAX);
        let shared_bytes_left = self.replica.node().batches.read_bytes_max();
        let mut read =
            Read { view: self, progress, batches: Vec::new(), bytes_left, scan_bytes_left, shared_bytes_left };
        for &place in order {
            if let Some(base) = unread_base.take_if(|_| read.progress[place].wants_base()) {
                let copies = base.read(read.progress, &mut read.bytes_left).await?;
                read.batches.extend(copies);
            }
            if read.bytes_left > 0 && read.scan_bytes_left > 0 && read.is_wanting(place) {
                read.serve(place).await?;
            }
        }
        read.batches.sort_by_key(|entry| (!is_base(&entry.batch), entry.facts.index));
        Ok(read.batches)
    }
}

impl Read<'_> {
    fn is_wanting(&self, place: usize) -> bool {
        let progress = self.progress[place];
        progress.bytes_left > 0
            && !progress.is_expired
            && !progress.is_in_base
            && progress.offset < self.view.ends[place].offset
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
        let until = self.pass(from, is_searched, &before).await?;
        let may_end_in_gap = until == self.view.end_index() && !self.view.replica.spec().gaps.is_empty();
        for place in Vec::from_iter(self.wanting()) {
            let progress = &mut self.progress[place];
            if may_end_in_gap && progress.index >= Some(from) {
                // The pass has offered every later batch, so the remaining offsets were in an abandoned object.
                (progress.offset, progress.index) = (self.view.ends[place].offset, Some(until));
            } else if progress.index.is_some_and(|index| (from..until).contains(&index)) {
                // If the pass had nothing for it, a search is faster than more passes. If the log has ended before the
                // partition, the remaining offsets are unused, and a search finds the table that skips them.
                let continues = progress.offset > before[place].offset && until < self.view.end_index();
                progress.index = continues.then_some(until);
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
            // The offsets between the cut and the first batch were never used.
            None if self.view.has_base() => self.view.extent.horizon(),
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
    async fn pass(&mut self, from: u64, is_searched: bool, before: &[Progress]) -> Result<u64, ReadError> {
        let mut next = from;
        let is_reached = |progress: &Progress, next| progress.index.is_some_and(|index| (from..=next).contains(&index));
        while next < self.view.end_index()
            && self.bytes_left > 0
            && (self.scan_bytes_left > 0 || is_searched && self.batches.is_empty())
            && self.wanting().any(|place| is_reached(&self.progress[place], next))
        {
            let is_seeking = is_searched && *self.progress == *before;
            let (page, offer, _loading) = self.page(from, next, is_seeking).await?;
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
                let taken = match self.offer(entry, offer).await {
                    // The reader receives the earlier records first, and the error with its next read.
                    Err(ReadError::Key { batch, .. }) if !self.batches.is_empty() => {
                        self.bytes_left = 0;
                        return Ok(batch.index);
                    }
                    taken => taken?,
                };
                if let Some(taken) = taken {
                    self.bytes_left = self.bytes_left.saturating_sub(uncompressed_len(&taken.batch));
                    self.batches.push(taken);
                }
            }
            next = page.next_index.max(next + 1);
        }
        Ok(next.min(self.view.end_index()))
    }

    /// The page at `next` of a pass that began at `from`. The pass `is_seeking` from a search until a partition advances.
    async fn page(&self, from: u64, next: u64, is_seeking: bool) -> Result<(DataPage, Offer, Loading), ReadError> {
        let replica = self.view.replica;
        let is_cold = next < replica.extent().local_first();
        let (page, loading) = if is_cold {
            let page = data_from(replica, next, PAGE_BYTES).await?;
            self.view.count_loaded(&page.entries);
            (page, None)
        } else if is_seeking {
            // A search may lead to a table that only skips unused offsets, and the index does not list empty runs.
            (self.view.scan(next, PROBE_PAGE_BYTES).await?, None)
        } else {
            let (wanted, wanted_bytes) = self.wanted_from(from);
            self.view.select(&wanted, next, wanted_bytes.min(self.bytes_left)).await?
        };
        Ok((page, Offer { from, has_all_batches: is_cold || is_seeking }, loading))
    }

    /// The partitions that take part in a pass from `from`, sorted and with their indexes, and the bytes that they still take.
    fn wanted_from(&self, from: u64) -> (Vec<(Partition, u64)>, usize) {
        let mut wanted = Vec::new();
        let mut bytes = 0_usize;
        for (place, partition) in self.view.shard.own.clone().enumerate() {
            let progress = self.progress[place];
            if let Some(index) = progress.index.filter(|index| *index >= from && self.is_wanting(place)) {
                wanted.push((partition, index));
                bytes = bytes.saturating_add(progress.bytes_left);
            }
        }
        wanted.sort_unstable();
        (wanted, bytes)
    }

    /// The part of a batch that the partitions take, if they take any records. None advances if it cannot be decrypted.
    async fn offer(&mut self, entry: DataEntry, offer: Offer) -> Result<Option<PlainEntry>, ReadError> {
        let index = entry.facts.index;
        let record_bytes = uncompressed_len(&entry.batch).div_ceil(entry.facts.record_count.max(1) as usize);
        let mut taken = Vec::new();
        let mut has_others = false;
        let mut undo = is_encrypted(&entry.batch).then(Vec::new);
        for run in offsets_of(&entry)?.runs() {
            let place = self.view.place(run.partition.into())?;
            let progress = &mut self.progress[place];
            if let Some(undo) = &mut undo {
                undo.push((place, *progress));
            }
            if progress.take(run, offer, index, record_bytes * run.records as usize) {
                progress.has_compressed |= is_compressed(&entry.batch);
                taken.push(run.partition);
            } else {
                has_others |= run.records > 0;
            }
        }
        if taken.is_empty() {
            return Ok(None);
        }
        let plain = if has_others { self.select(entry, &taken).await } else { self.view.replica.decrypt(entry).await };
        plain.map(Some).inspect_err(|_| {
            undo.into_iter().flatten().for_each(|(place, before)| self.progress[place] = before);
        })
    }

    /// Copies the records of some partitions, and ends the read if it has used its part of the cache.
    async fn select(&mut self, entry: DataEntry, partitions: &[Partition]) -> Result<PlainEntry, ReadError> {
        let facts = entry.facts;
        self.shared_bytes_left = self.shared_bytes_left.saturating_sub(uncompressed_len(&entry.batch));
        if self.shared_bytes_left == 0 {
            self.bytes_left = 0;
        }
        let batch = self.view.decode(entry).await?.records.select(partitions);
        Ok(PlainEntry { facts, batch: batch.map_err(|error| ReadError::damaged(facts.index, &error))? })
    }
}
