//! Copies one shard into a backup: the batches that no earlier backup has written, and that are not tiered there.

use std::sync::OnceLock;
use std::time::Duration;

use bytes::Bytes;
use object_store::path::Path;
use thalweg_client::backup::{BatchPage, StoredBatch, TieredRecords};
use thalweg_client::{Position, ReadError, Reason, UnixMillis};
use tokio::time::Instant;

use super::How;
use crate::layout::{self, ObjectKind, RecordObject};
use crate::location::Store;
use crate::manifest::{FIRST_INDEX, Horizon, ShardContent};
use crate::records::{OBJECT_BYTES_MAX, ObjectWriter};
use crate::scheduled::merge;
use crate::source::{LAG_PAUSE, ShardEnd, ShardSource};
use crate::tiered::TieredPart;
use crate::written::{self, LARGE_GAP, Part, WrittenObjects};
use crate::{BackupError, Progress, set_back};

/// The longest pause after a page, in units of the time that the page took.
const PAUSES_MAX: f64 = 20.0;
/// The longest pause, so that a copy goes on however busy the nodes are.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// Copies one shard.
pub(super) struct ShardCopy<'a> {
    pub(super) store: &'a Store,
    pub(super) how: How<'a>,
    pub(super) source: ShardSource<'a>,
    pub(super) is_closed: bool,
    pub(super) progress: &'a Progress,
    /// The index of its first batch with headers or offsets. It is known once the end is.
    pub(super) first_extended: OnceLock<u64>,
}

/// How the copy of a part has ended.
enum PartEnd {
    /// At its end.
    Complete,
    /// Before it: no replica has more.
    OfReplicas,
    /// Retention was faster, and what was copied before has expired.
    Expired,
}

impl ShardCopy<'_> {
    /// `None` if the shard has been deleted.
    pub(super) async fn end(&self) -> Result<Option<ShardEnd>, BackupError> {
        self.unless_deleted(self.source.end().await)
    }

    /// A closed shard is deleted when all its records have expired, also while a backup is made.
    fn unless_deleted<T>(&self, done: Result<T, BackupError>) -> Result<Option<T>, BackupError> {
        match done {
            Err(BackupError::Read(ReadError::Refused { error, .. }))
                if self.is_closed && error.reason == Reason::ShardNotFound =>
            {
                Ok(None)
            }
            done => done.map(Some),
        }
    }

    pub(super) async fn run(&self, end: Option<ShardEnd>) -> Result<ShardContent, BackupError> {
        let Some(end) = end.filter(|_| !self.source.is_lost()) else {
            return Ok(ShardContent::empty(self.source.shard));
        };
        let copied = self.unless_deleted(self.copy_up_to(end).await)?;
        Ok(copied.unwrap_or_else(|| ShardContent::empty(self.source.shard)))
    }

    async fn copy_up_to(&self, end: ShardEnd) -> Result<ShardContent, BackupError> {
        let ShardEnd { index: end, mut tiered, first_extended } = end;
        first_extended.map(|index| self.first_extended.set(index));
        let (horizon, named, from, mut objects) = loop {
            let mut horizon = match &tiered {
                // A read would need the storage of the tiered records, even if earlier backups have them all.
                Some(tiered) => Horizon { index: tiered.first_index, arrived: Some(UnixMillis(0)) },
                None => self.source.horizon().await?,
            };
            horizon.index = horizon.index.clamp(FIRST_INDEX, end.max(FIRST_INDEX));
            let named = match tiered.as_ref().filter(|tiered| tiered.next_index <= end) {
                Some(TieredRecords { folder, next_index, .. }) => {
                    TieredPart::find(
                        self.store,
                        folder,
                        (self.source.stream.stream_id(), self.source.shard),
                        horizon.index..*next_index,
                    )
                    .await?
                }
                None => None,
            };
            let from = named.as_ref().map_or(horizon.index, |named| named.next_index);
            let mut written = self.written(horizon.index).await?;
            if named.is_some() {
                // No record may be counted twice.
                written.forget_before(from);
            }
            if let Some(objects) = self.complete(&written, from, end).await? {
                break (horizon, named, from, objects);
            }
            if tiered.is_some() {
                tiered = self.source.end().await?.tiered;
            }
        };
        self.copy_unconfirmed(&mut objects, from, end).await?;
        self.progress.add_shard();
        Ok(ShardContent {
            first_index: objects.first().map_or(from, |first| first.first),
            next_index: objects.last().map_or(from, |last| last.next),
            objects: objects.iter().map(ToString::to_string).collect(),
            horizon: Some(horizon),
            tiered: named,
            ..ShardContent::empty(self.source.shard)
        })
    }

    /// What earlier backups have written of this log. Objects of [another one](set_back) get a mark.
    async fn written(&self, horizon: u64) -> Result<WrittenObjects, BackupError> {
        let folder = self.folder();
        let mut found = self.store.list(&folder).await?;
        found.retain(|found| !written::lacks_headers(&found.name, self.first_extended.get().copied()));
        let known = self.how.schedule.map(|schedule| &schedule.known);
        let doubted = written::furthest_first(&found).into_iter();
        for object in doubted.take_while(|object| self.source.is_confirmed() && object.next > horizon) {
            let path = self.path(&object);
            if known.is_some_and(|known| known.contains(&folder, &object))
                || !set_back::is_foreign(self.store, self.how.memory, &path, &object, &self.source).await?
            {
                known.inspect(|known| known.set(&folder, &object));
                break;
            }
            set_back::note(self.store, self.source.stream.cluster(), self.how.now).await?;
            written::set_foreign(self.store, &path).await?;
            found.retain(|found| found.name != path);
        }
        Ok(WrittenObjects::of(found, self.how.schedule.is_some()))
    }

    /// Writes what earlier backups have not written. `None` if records have expired that were copied before.
    async fn complete(
        &self,
        written: &WrittenObjects,
        horizon: u64,
        end: u64,
    ) -> Result<Option<Vec<RecordObject>>, BackupError> {
        let How { schedule, memory, .. } = self.how;
        let mut parts = written.parts(horizon, end);
        if schedule.is_some() {
            parts = merge::merged(parts, horizon, memory.small_bytes(), self.is_closed);
        }
        let mut objects = Vec::new();
        for part in parts {
            let (from, to, object_bytes) = match part {
                Part::Written(object) => {
                    objects.push(object);
                    continue;
                }
                Part::Missing(from, to) => (from, to, memory.object_bytes),
                Part::Damaged(from, to) => (from, to, OBJECT_BYTES_MAX),
            };
            // The last page may exceed the size of an object, and arrives as a message that is as large.
            let mut reserved = memory.reserve(object_bytes + 2 * memory.page_bytes).await;
            let mut writer = ObjectWriter::new(from);
            let part_end = self.copy(&mut objects, &mut writer, to, object_bytes, written).await?;
            if matches!(part_end, PartEnd::Expired) {
                return Ok(None);
            }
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
        Ok(Some(objects))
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
        while writer.next() < to {
            let (next, begun) = (writer.next(), Instant::now());
            let page = self.source.read(Position::Index(next), self.how.memory.page_bytes as u32).await?;
            let pause = pause(begun.elapsed(), page.write_load);
            if page.next_index <= next {
                if self.source.is_confirmed() {
                    // A replica that lags behind the leader has answered.
                    tokio::time::sleep(LAG_PAUSE).await;
                    continue;
                }
                return Ok(PartEnd::OfReplicas);
            }
            let gap = page.batches.first().map_or(0, |first| first.index.saturating_sub(next));
            if gap > LARGE_GAP && self.source.horizon().await?.index > next {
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
        Ok(PartEnd::Complete)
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
