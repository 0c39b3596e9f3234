//! Reads and changes the target stream.
//!
//! Holds: every read ends at a position that the shard's leader has confirmed, so no acknowledged record is overlooked.

use std::ops::Range;

use thalweg_client::internal::{ClusterSource, ShardReader};
use thalweg_client::{CallError, ListShards, Position, Reason, StreamDescription, StreamMode, StreamPatch, UserRecord};
use thalweg_proto::convert::sequence_number;
use thalweg_proto::v1::ProducerTag;
use thalweg_types::{RecordBatch, SequenceNumber, ShardId, StreamId};

use crate::rules::layout::{Reshard, Shard, Shards};
use crate::rules::lineage::ShardState;
use crate::rules::record::Stamp;
use crate::{ImportError, Parts};

const PAGE_BYTES: u32 = 512 * 1024;

/// One incarnation of the target stream.
pub(crate) struct Target<'p> {
    parts: &'p Parts,
    id: StreamId,
    pages: ClusterSource,
}

/// The log index that follows a copied record's batch, or else the start of the shard.
pub(crate) fn index_after(last: Option<&Stamp>) -> u64 {
    last.map_or(0, |last| last.target.raft_index() + 1)
}

/// The log index of a record's batch.
pub(crate) fn index_of(number: SequenceNumber) -> u64 {
    number.raft_index()
}

/// The next records of a reader; `None` at its end.
pub(crate) async fn next_records(
    reader: &mut ShardReader<ClusterSource>,
) -> Result<Option<Vec<UserRecord>>, ImportError> {
    Ok(reader.next(PAGE_BYTES).await?.page().map(|page| page.records))
}

impl<'p> Target<'p> {
    pub(crate) fn new(parts: &'p Parts, id: StreamId) -> Target<'p> {
        Target { parts, id, pages: ClusterSource::new(&parts.client, &parts.stream, id) }
    }

    /// The usual remedy for a missing stream, to create it, does not apply during an import.
    fn explained(&self, error: CallError) -> ImportError {
        match error.reason() {
            Some(Reason::StreamNotFound) => ImportError::conflict(
                format!("stream `{}` was deleted during the import", self.parts.stream),
                "to import it again from the start, run `thalweg import copy` with the same source options",
            ),
            _ => error.into(),
        }
    }

    /// Fails if the stream was recreated, or if its settings do not allow an import.
    pub(crate) async fn check(&self) -> Result<StreamDescription, ImportError> {
        let name = &self.parts.stream;
        let stream = self.parts.client.streams().describe(name).await.map_err(|error| self.explained(error))?;
        if stream.id != self.id {
            let cause = format!("stream `{name}` was deleted and created again during the import");
            return Err(ImportError::conflict(cause, "repeat the command to import into the new stream"));
        }
        if stream.settings.mode == StreamMode::OnDemand {
            return Err(ImportError::conflict(
                format!("stream `{name}` scales automatically, so it cannot keep the source's shards"),
                format!("run `thalweg stream change {name} --mode provisioned`, and repeat the command"),
            ));
        }
        if stream.settings.partitions.is_some() || stream.settings.video.is_some() {
            let cause = format!("`{name}` is a topic or a video stream, so it cannot have the source's shards");
            return Err(ImportError::conflict(cause, "import into another stream, and name the source with --source"));
        }
        Ok(stream)
    }

    pub(crate) async fn list(&self) -> Result<Shards, ImportError> {
        let listed = self.parts.client.streams().list_shards(&self.parts.stream, ListShards::default()).await;
        let listed = listed.map_err(|error| self.explained(error))?;
        let shards = listed.iter().map(|it| Shard {
            id: it.id,
            range: it.range,
            parents: it.parents().collect(),
            is_open: it.is_open(),
        });
        Ok(shards.map(|shard| (shard.id, shard)).collect())
    }

    pub(crate) async fn reshard(&self, reshard: Reshard) -> Result<(), ImportError> {
        let streams = self.parts.client.streams().incarnation(self.id);
        let outcome = match reshard {
            Reshard::Split { shard, at } => streams.split(&self.parts.stream, shard, Some(at)).await.map(drop),
            Reshard::Merge { lower, upper } => streams.merge(&self.parts.stream, lower, upper).await.map(drop),
        };
        outcome.map_err(|error| match error.reason() {
            // Another copy may be making the same change.
            Some(Reason::InUse | Reason::ShardClosed | Reason::ShardNotFound | Reason::InvalidArgument) => {
                ImportError::Busy(error.to_string())
            }
            _ => error.into(),
        })
    }

    /// Returns whether the limit on the size of a record was lower.
    pub(crate) async fn allow_records_of(&self, bytes: u32) -> Result<bool, ImportError> {
        let is_lower = self.check().await?.record_bytes_max < bytes;
        if is_lower {
            let patch = StreamPatch { record_bytes_max: Some(bytes.next_multiple_of(1024)), ..StreamPatch::default() };
            self.parts.client.streams().incarnation(self.id).update(&self.parts.stream, &patch).await?;
        }
        Ok(is_lower)
    }

    /// The log index after all committed entries; 0 if the shard has expired.
    pub(crate) async fn end(&self, shard: ShardId) -> Result<u64, ImportError> {
        Ok(self.pages.page(shard, Position::Latest, PAGE_BYTES).await?.map_or(0, |page| page.next_index))
    }

    pub(crate) fn read(&self, shard: ShardId, indexes: Range<u64>) -> ShardReader<ClusterSource> {
        self.pages.range(shard, indexes)
    }

    /// The first retained batch among these log indexes, or nothing.
    async fn first_batch(&self, shard: ShardId, indexes: Range<u64>) -> Result<Vec<UserRecord>, ImportError> {
        Ok(self.read(shard, indexes).next(1).await?.page().map(|page| page.records).unwrap_or_default())
    }

    pub(crate) async fn is_empty(&self, shard: ShardId) -> Result<bool, ImportError> {
        Ok(self.first_batch(shard, 0..self.end(shard).await?).await?.is_empty())
    }

    /// The number of copied records that the shard no longer retains.
    pub(crate) async fn dropped(&self, state: &ShardState) -> Result<u64, ImportError> {
        let shard = state.pair.target;
        let oldest = self.first_batch(shard, 0..self.end(shard).await?).await?;
        Ok(oldest.first().and_then(Stamp::of).map_or(state.records(), |oldest| oldest.ordinal.saturating_sub(1)))
    }

    pub(crate) fn stamp(&self, record: &UserRecord) -> Result<Stamp, ImportError> {
        Stamp::of(record).ok_or_else(|| ImportError::foreign_write(&self.parts.stream, record.shard))
    }

    /// The last record among these log indexes, or else `last`, which precedes them. Fails if the import has not written
    /// all of them.
    pub(crate) async fn scan(
        &self,
        shard: ShardId,
        indexes: Range<u64>,
        mut last: Option<Stamp>,
    ) -> Result<Option<Stamp>, ImportError> {
        let mut reader = self.read(shard, indexes);
        while let Some(records) = next_records(&mut reader).await? {
            for record in &records {
                let stamp = self.stamp(record)?;
                if last.is_some_and(|last| last.ordinal >= stamp.ordinal || last.source >= stamp.source) {
                    return Err(ImportError::foreign_write(&self.parts.stream, shard));
                }
                last = Some(stamp);
            }
        }
        Ok(last)
    }

    /// A binary search among the retained records before the index `end`. Returns the last record that `is_before` accepts,
    /// and the first one that it does not.
    pub(crate) async fn search(
        &self,
        shard: ShardId,
        end: u64,
        is_before: impl Fn(&Stamp) -> bool,
    ) -> Result<(Option<Stamp>, Option<Stamp>), ImportError> {
        let mut unknown = 0..end;
        let mut before = None;
        let mut after = None;
        while !unknown.is_empty() {
            let middle = unknown.start.midpoint(unknown.end);
            let batch = self.first_batch(shard, middle..unknown.end).await?;
            let stamps = batch.iter().map(|record| self.stamp(record)).collect::<Result<Vec<Stamp>, _>>()?;
            let (earlier, later) = stamps.split_at(stamps.partition_point(&is_before));
            before = earlier.last().cloned().or(before);
            after = later.first().cloned().or(after);
            match (earlier.last(), later.first()) {
                (Some(_), Some(_)) => break,
                (Some(last), None) => unknown.start = index_after(Some(last)),
                (None, _) => unknown.end = middle,
            }
        }
        Ok((before, after))
    }

    /// Appends the batch that follows `copied` records, and returns its first number. `None` if the shard has received
    /// that place from another attempt or another copy, whose batch may have other records.
    pub(crate) async fn append(
        &self,
        shard: ShardId,
        batch: &RecordBatch,
        copied: u64,
    ) -> Result<Option<SequenceNumber>, ImportError> {
        let Parts { client, stream, .. } = self.parts;
        let producer_id = [*b"imported", self.id.0.to_be_bytes()].concat().into();
        let tag = ProducerTag { producer_id, sequence: copied + 1, has_gaps: true, ..ProducerTag::default() };
        let error = match client.append_numbered(stream, shard, batch, &tag, client.request_timeout()).await {
            Ok(appended) if appended.duplicate => return Ok(None),
            Ok(appended) => {
                return Ok(Some(sequence_number(&appended.first_sequence_number).map_err(CallError::from)?));
            }
            Err(failed) => failed.error,
        };
        match error.reason() {
            Some(Reason::OutOfOrder | Reason::TooOld | Reason::ShardClosed) => Ok(None),
            // The source has raised its limit, or the shard's leader has not learned of ours yet.
            Some(Reason::InvalidArgument) => {
                self.allow_records_of(batch.largest_record_bytes() as u32).await?;
                Err(ImportError::Busy(error.to_string()))
            }
            _ => Err(error.into()),
        }
    }
}
