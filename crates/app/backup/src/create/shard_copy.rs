//! Copies one shard into a backup: the batches that no earlier backup has written, and that are not tiered there.
//!
//! Holds: if a read fails, the shard's entry has the records up to that point, without a hole. If compaction removes
//! batches before they are read, the copy starts again with a new end, so that it contains the base that replaces them.

mod decrypted;
mod named;

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use bytes::Bytes;
use object_store::path::Path;
use thalweg_client::backup::{BatchPage, StoredBatch};
use thalweg_client::internal::{Fetch, OnLag, PageSource, ReadPlan, ShardReader, Step};
use thalweg_client::{Position, ReadError, Reason};
use tokio::time::Instant;

use super::How;
use super::stream_copy::StreamCopy;
use crate::agreement::{Notes, Replicas, Retirement};
use crate::layout::{self, ObjectKind, RecordObject};
use crate::location::Store;
use crate::manifest::{FIRST_INDEX, ShardContent};
use crate::records::{OBJECT_BYTES_MAX, ObjectWriter};
use crate::scheduled::merge;
use crate::source::{ShardEnd, ShardSource};
use crate::store::Found;
use crate::tiered::Coverage;
use crate::written::{self, LARGE_GAP, Part, WrittenObjects};
use crate::{BackupError, Progress, compacted, records, set_back};

/// The longest pause after a page, in units of the time that the page took.
const PAUSES_MAX: f64 = 20.0;
/// The longest pause, so that a copy goes on however busy the nodes are.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// Copies one shard.
pub(super) struct ShardCopy<'a> {
    store: &'a Store,
    how: How<'a>,
    pub(super) source: ShardSource<'a>,
    is_closed: bool,
    progress: &'a Progress,
    replicas: Replicas,
    /// Its entry in an earlier copy of the stream.
    earlier: Option<&'a ShardContent>,
    /// The same entry, if its objects need not be listed.
    trusted: Option<&'a ShardContent>,
    /// The index of its first batch with headers or offsets. It is known once the end is.
    first_extended: OnceLock<u64>,
    /// Which of the tiered objects that the entry names is lost.
    loss: OnceLock<String>,
    /// How often compaction has overtaken the copy.
    overtaken: AtomicU32,
}

/// What the listings of the whole stream have found of one shard.
pub(super) struct Listed {
    /// The names in the folder of its record objects.
    pub(super) objects: Vec<Found>,
    pub(super) tiered: Option<Coverage>,
}

/// How the copy of a part has ended.
enum PartEnd {
    /// At its end.
    Complete,
    /// Before it: no replica has more.
    OfReplicas,
    /// Retention or compaction was faster, and what was copied before has expired.
    Expired,
}

impl<'a> ShardCopy<'a> {
    pub(super) fn new(stream: &StreamCopy<'a>, source: ShardSource<'a>, is_closed: bool) -> ShardCopy<'a> {
        let replicas = stream.findings.of(stream.source.definition(), source.shard);
        ShardCopy {
            store: stream.store,
            how: stream.how,
            is_closed,
            progress: stream.progress,
            replicas,
            earlier: stream.earlier.and_then(|earlier| earlier.shard(source.shard)),
            trusted: stream.earlier.and_then(|earlier| earlier.trusted(source.shard)).filter(|it| replicas.matches(it)),
            source,
            first_extended: OnceLock::new(),
            loss: OnceLock::new(),
            overtaken: AtomicU32::new(0),
        }
    }

    /// Why its entry lacks records or positions.
    pub(super) fn problem(&self) -> Option<&str> {
        self.source.failure().or(self.loss.get().map(String::as_str))
    }

    /// Where the copy ends; `None` if the shard has been deleted, or cannot be read. The shard is queried even if its end
    /// is `fixed`, because records may have been tiered or compacted since.
    pub(super) async fn end(&self, fixed: Option<u64>) -> Result<Option<ShardEnd>, BackupError> {
        if self.source.is_lost() {
            return Ok(None);
        }
        let end = self.source.tolerate(self.unless_deleted(self.source.end().await))?.flatten();
        Ok(end.map(|end| end.back_to(fixed.unwrap_or(u64::MAX))))
    }

    /// A closed shard is deleted when all its records have expired, also while a backup is made. In a compacted topic,
    /// even a shard that was open may be gone; the whole stream is then copied again.
    fn unless_deleted<T>(&self, done: Result<T, BackupError>) -> Result<Option<T>, BackupError> {
        let may_be_deleted = self.is_closed || self.source.stream.definition().settings.kafka.is_compacted();
        match done {
            Err(BackupError::Read(ReadError::Refused { error, .. }))
                if may_be_deleted && error.reason == Reason::ShardNotFound =>
            {
                Ok(None)
            }
            done => done.map(Some),
        }
    }

    /// Returns the shard's entry without positions. If the source has failed, the entry ends early.
    pub(super) async fn run(&self, end: Option<ShardEnd>, listed: Option<Listed>) -> Result<ShardContent, BackupError> {
        let empty = || ShardContent::empty(self.source.shard);
        let Some(end) = end else { return Ok(empty()) };
        let has_large_headers = end.has_large_headers;
        let (mut content, mut objects) = (empty(), Vec::new());
        let copied = self.unless_deleted(self.copy_up_to(end, listed, &mut content, &mut objects).await);
        if self.source.tolerate(copied)? == Some(None) {
            return Ok(empty());
        }
        self.progress.add_shard();
        Ok(ShardContent {
            first_index: objects.first().map_or(content.first_index, |first| first.first),
            next_index: objects.last().map_or(content.first_index, |last| last.next),
            objects: objects.iter().map(ToString::to_string).collect(),
            has_large_headers,
            replica_warning: self.replicas.warning,
            ..content
        })
    }

    /// Fills in `content` and `objects` step by step, so that the caller keeps them after a failure.
    async fn copy_up_to(
        &self,
        mut end: ShardEnd,
        mut listed: Option<Listed>,
        content: &mut ShardContent,
        objects: &mut Vec<RecordObject>,
    ) -> Result<(), BackupError> {
        loop {
            end.first_extended.map(|index| self.first_extended.set(index));
            let mut horizon = self.source.horizon_before(&end).await?;
            if self.source.base() != end.base {
                if self.overtaken.fetch_add(1, Ordering::Relaxed) + 1 >= compacted::ATTEMPTS_MAX {
                    return Err(compacted::overtaken(self.source.to_string()));
                }
                end = self.source.end().await?;
                continue;
            }
            horizon.index = horizon.index.clamp(FIRST_INDEX, end.index.max(FIRST_INDEX));
            let (found, coverage) = listed.take().map(|listed| (listed.objects, listed.tiered)).unzip();
            let named = self.name_tiered(&end, coverage.flatten()).await?;
            self.compare_earlier_part(named.as_ref().map(|named| &named.part), end.index).await?;
            let from = named.as_ref().map_or(horizon.index, |named| named.part.next_index);
            let (mut written, retired) = self.written(horizon.index, found).await?;
            if named.is_some() || end.base.is_some() {
                // No record may be counted twice, and no backup keeps what compaction has removed.
                written.forget_before(from);
            }
            content.first_index = from;
            content.horizon = Some(horizon);
            content.compacted = end.base;
            content.retired = retired;
            content.complete_until_ms = named.as_ref().and_then(|named| named.complete_until_ms);
            content.tiered = named.map(|named| named.part);
            if self.complete(&written, from, end.index, objects).await? {
                return self.copy_unconfirmed(objects, from, end.index).await;
            }
            objects.clear();
            *content = ShardContent::empty(self.source.shard);
            if end.tiered.is_some() {
                end.tiered = self.source.end().await?.tiered;
            }
        }
    }

    /// What earlier backups have written of this log. Objects of [another one](set_back) get a mark, and so do those that
    /// may be copies of a [wrong replica](crate::agreement).
    async fn written(
        &self,
        horizon: u64,
        listed: Option<Vec<Found>>,
    ) -> Result<(WrittenObjects, Retirement), BackupError> {
        let folder = self.folder();
        let first_extended = self.first_extended.get().copied();
        if let Some(trusted) = self.trusted {
            let objects = trusted.objects.iter().filter_map(|name| name.parse::<RecordObject>().ok());
            let usable = objects.filter(|it| it.keeps_headers || !it.needs_headers(first_extended));
            return Ok((WrittenObjects::intact(usable), trusted.retired));
        }
        let mut found = match listed {
            Some(found) => found,
            None => self.store.list(&folder).await?,
        };
        let is_usable = |found: &Found| !written::lacks_headers(&found.name, first_extended);
        found.retain(is_usable);
        self.exclude_decrypted(&mut found, horizon).await?;
        let mut notes = Notes::of(self.store, &folder, &found);
        let has_foreign = self.mark_foreign(&found, horizon, &notes).await?;
        if notes.update(&self.replicas, &found, self.source.cold_end()).await? || has_foreign {
            found = self.store.list(&folder).await?;
            found.retain(is_usable);
        }
        let retired = notes.last_retirement(&self.replicas).unwrap_or_default();
        Ok((WrittenObjects::of(found, self.how.schedule.is_some()), retired))
    }

    /// Marks the newest objects while they differ from the shard, and returns whether there were any.
    async fn mark_foreign(&self, found: &[Found], horizon: u64, notes: &Notes<'_>) -> Result<bool, BackupError> {
        let folder = self.folder();
        let known = self.how.schedule.map(|schedule| &schedule.known);
        let mut has_foreign = false;
        let doubted = written::furthest_first(found).into_iter();
        for object in doubted.take_while(|object| self.source.is_confirmed() && object.next > horizon) {
            let path = self.path(&object);
            if known.is_some_and(|known| known.contains(&folder, &object))
                || self.ends_in_lost_records(&object).await?
                || !set_back::is_foreign(self.store, self.how.memory, &path, &object, &self.source).await?
            {
                known.inspect(|known| known.set(&folder, &object));
                break;
            }
            if !has_foreign && self.is_set_back(&object, notes).await? {
                set_back::note(self.store, self.source.stream.cluster(), self.how.now).await?;
            }
            written::set_foreign(self.store, &path).await?;
            has_foreign = true;
        }
        Ok(has_foreign)
    }

    /// Whether a rollback is why an object differs from the shard. A repair changes batches too, but never shortens the
    /// log. It may have run since the pass began, so the nodes are queried again.
    async fn is_set_back(&self, object: &RecordObject, notes: &Notes<'_>) -> Result<bool, BackupError> {
        Ok(self.source.end().await?.index < object.next
            || !(notes.explain_difference(&self.replicas) || notes.explain_difference(&self.source.replicas().await)))
    }

    /// Whether the last batch of an object was in a tiered object that the cluster has lost. The shard then lacks that batch
    /// although the log is the same, so a comparison proves nothing.
    async fn ends_in_lost_records(&self, object: &RecordObject) -> Result<bool, BackupError> {
        let lost = self.source.stream.definition().lost_objects.iter();
        let overlapping = lost.filter(|lost| lost.overlaps(self.source.shard, &(object.first..object.next)));
        let Some(after_loss) = overlapping.map(|lost| lost.next_index).max() else { return Ok(false) };
        Ok(self.source.end().await?.index >= object.next
            && self.source.first_in(after_loss..object.next).await?.is_none())
    }

    /// Writes what earlier backups have not written. Returns `false` if records have expired that were copied before.
    async fn complete(
        &self,
        written: &WrittenObjects,
        horizon: u64,
        end: u64,
        objects: &mut Vec<RecordObject>,
    ) -> Result<bool, BackupError> {
        let How { schedule, memory, .. } = self.how;
        let mut parts = written.parts(horizon, end);
        if schedule.is_some() {
            parts = merge::merged(parts, horizon, memory.small_bytes(), self.is_closed);
        }
        for part in parts {
            let (from, to, object_bytes) = match part {
                Part::Written(object) => {
                    objects.push(object);
                    continue;
                }
                Part::Missing(from, to) => (from, to, memory.object_bytes),
                Part::Damaged(from, to) => (from, to, OBJECT_BYTES_MAX),
            };
            if self.source.is_cold(from) && self.small_copy(written, from).is_none() {
                // If the tiering storage hangs, this shard must not hold the memory that the others wait for.
                self.source.read(Position::Index(from), 1).await?;
            }
            // The last page may exceed the size of an object, and arrives as a message that is as large.
            let mut reserved = memory.reserve(object_bytes + 2 * memory.page_bytes).await;
            let mut writer = ObjectWriter::new(from);
            let part_end = match self.copy(objects, &mut writer, to, object_bytes, written).await {
                Ok(PartEnd::Expired) => return Ok(false),
                Err(error) if error.is_of_shard() && !writer.is_empty() => {
                    objects.push(self.write(writer, written).await?);
                    return Err(error);
                }
                part_end => part_end?,
            };
            reserved.resize(writer.bytes());
            // Without records, an object is only needed for another one to follow it.
            let is_last = to >= end || matches!(part_end, PartEnd::OfReplicas);
            if !(writer.is_empty() && is_last) && writer.next() > writer.first() {
                objects.push(self.write(writer, written).await?);
            }
            if is_last {
                break;
            }
        }
        Ok(true)
    }

    /// Copies what may not be committed, if no majority can say so.
    async fn copy_unconfirmed(
        &self,
        objects: &mut Vec<RecordObject>,
        horizon: u64,
        end: u64,
    ) -> Result<(), BackupError> {
        let mut next = objects.last().map_or(horizon, |last| last.next);
        while next < end
            && let Some(page) = self.source.read_unconfirmed(next, self.how.memory.page_bytes as u32).await
        {
            let mut writer = ObjectWriter::new(next);
            self.add(&mut writer, page, end)?;
            next = writer.next();
            let (object, content) = writer.finish();
            objects.push(self.put(RecordObject { kind: ObjectKind::Unconfirmed, ..object }, content).await?);
        }
        Ok(())
    }

    /// Copies the batches up to `to`, which is excluded. The last object is left in `writer`.
    async fn copy(
        &self,
        objects: &mut Vec<RecordObject>,
        writer: &mut ObjectWriter,
        to: u64,
        object_bytes: usize,
        written: &WrittenObjects,
    ) -> Result<PartEnd, BackupError> {
        // Without a majority, each read has already tried all surviving replicas.
        let on_lag = if self.source.is_confirmed() { self.source.wait_for_replicas() } else { OnLag::Report };
        let plan = ReadPlan::indexes(writer.next()..to, on_lag);
        let mut reader = ShardReader::new(CopySource { copy: self, written }, self.source.shard, plan);
        loop {
            let (next, begun) = (writer.next(), Instant::now());
            let page = match reader.next(self.how.memory.page_bytes as u32).await? {
                _ if next < to && self.source.is_compacted(next) => return Ok(PartEnd::Expired),
                Step::Page(page) => page,
                Step::Reached | Step::Closed(_) => return Ok(PartEnd::Complete),
                Step::Expired => return Ok(PartEnd::Expired),
                Step::Lagging(empty) => {
                    writer.continue_at(empty.next_index);
                    return Ok(PartEnd::OfReplicas);
                }
            };
            // With pauses, the next round could overtake the copy again.
            let is_urgent = self.overtaken.load(Ordering::Relaxed) > 0;
            let pause = if is_urgent { Duration::ZERO } else { pause(begun.elapsed(), page.write_load) };
            // The reader drops the batches from `to` on, so the page is empty if the whole part has expired.
            let gap = page.batches.first().map_or(page.next_index, |first| first.index).saturating_sub(next);
            // Only compaction trims a shard with a base, whose first batch may be far from the cut.
            if gap > LARGE_GAP && self.source.base().is_none() && self.source.horizon().await?.index > next {
                return Ok(PartEnd::Expired);
            }
            self.add(writer, page, to)?;
            if writer.next() < to {
                if writer.bytes() >= object_bytes {
                    let full = std::mem::replace(writer, ObjectWriter::new(writer.next()));
                    objects.push(self.write(full, written).await?);
                }
                tokio::time::sleep(pause).await;
            }
        }
    }

    /// The object with the batch at `index`, if it is small enough to be merged.
    fn small_copy<'w>(&self, written: &'w WrittenObjects, index: u64) -> Option<&'w RecordObject> {
        written.containing(index).filter(|object| object.bytes < self.how.memory.small_bytes())
    }

    /// Adds the batches of a page below `to`.
    fn add(&self, writer: &mut ObjectWriter, page: BatchPage, to: u64) -> Result<(), BackupError> {
        let damaged = |what| BackupError::Damaged { object: self.source.to_string(), what };
        let batches = page.batches.into_iter().filter(|batch| batch.index < to);
        batches.into_iter().try_for_each(|batch: StoredBatch| writer.push(batch)).map_err(damaged)?;
        writer.continue_at(page.next_index.min(to));
        Ok(())
    }

    async fn write(&self, writer: ObjectWriter, written: &WrittenObjects) -> Result<RecordObject, BackupError> {
        let (mut object, content) = writer.finish();
        if self.how.schedule.is_some() && object.bytes < self.how.memory.small_bytes() {
            object.kind = ObjectKind::Recent;
        }
        let object = self.put(object, content).await?;
        if written.is_marked(&object) {
            written::remove_mark(self.store, &self.path(&object)).await?;
        }
        if written.is_foreign(&object) {
            written::remove_foreign(self.store, &self.path(&object)).await?;
        }
        self.how.schedule.inspect(|schedule| schedule.known.set(&self.folder(), &object));
        Ok(object)
    }

    async fn put(&self, mut object: RecordObject, content: Vec<Bytes>) -> Result<RecordObject, BackupError> {
        object.keeps_headers = object.needs_headers(self.first_extended.get().copied());
        self.store.put(&self.path(&object), content).await?;
        self.progress.add(object.records, object.bytes);
        Ok(object)
    }

    fn folder(&self) -> Path {
        layout::shard_folder(self.source.stream.cluster(), self.source.stream.stream_id(), self.source.shard)
    }

    fn path(&self, object: &RecordObject) -> Path {
        self.folder().join(object.to_string())
    }
}

/// Where a copy reads its batches. Small objects of tiered records are merged from the backup's own copies, so that a merge
/// needs neither the tiering storage nor an object that it has lost.
struct CopySource<'a> {
    copy: &'a ShardCopy<'a>,
    written: &'a WrittenObjects,
}

impl PageSource for CopySource<'_> {
    type Page = BatchPage;
    type Error = BackupError;

    async fn fetch(&self, fetch: Fetch) -> Result<Option<BatchPage>, BackupError> {
        let CopySource { copy, written } = *self;
        if let Position::Index(index) = fetch.position
            && let Some(object) = copy.small_copy(written, index).filter(|_| copy.source.is_cold(index))
            && let Some(content) = copy.store.get(&copy.path(object)).await?
            && let Ok(batches) = records::read(object, &content)
        {
            let batches = batches.into_iter().map(|(batch, _)| batch).filter(|batch| batch.index >= index).collect();
            let next_index = object.next;
            return Ok(Some(BatchPage {
                batches,
                next_index,
                write_load: 0.0,
                tiered: None,
                first_extended: None,
                has_large_headers: false,
            }));
        }
        copy.source.read(fetch.position, fetch.max_bytes).await.map(Some)
    }
}

/// How long to leave the cluster to those who write, after a page that `took` so long.
fn pause(took: Duration, write_load: f64) -> Duration {
    took.mul_f64(PAUSES_MAX * write_load).min(PAUSE_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_pauses_the_longer_the_busier_the_cluster_is() {
        let pause = |millis, load| pause(Duration::from_millis(millis), load).as_millis();
        assert_eq!([pause(50, 0.0), pause(50, 0.5), pause(50, 1.0), pause(60_000, 0.5)], [0, 500, 1000, 1000]);
    }
}
