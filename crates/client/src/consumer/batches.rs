//! The application's side of a consumer: takes batches from the queue, and keeps the checkpoint.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures::Stream;
use thalweg_types::{HashRange, ShardId, UnixMillis};
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::task::AbortHandle;

use super::checkpoint::{Checkpoint, ShardProgress};
use super::error::ConsumeError;
use super::skips::{BatchStart, Skips};
use crate::shard::record::ConsumedRecord;
use crate::user_record::{UserRecord, unpack_all};

/// Consecutive records of one shard. For their headers, see [`ConsumerBuilder::start_user_records`](crate::ConsumerBuilder::start_user_records).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumedBatch {
    /// The shard.
    pub shard: ShardId,
    /// The records; empty only in the shard's last batch. Those that the Kinesis Producer Library has packed into one
    /// record share its sequence number, see [`ConsumerBuilder::whole_records`](crate::ConsumerBuilder::whole_records).
    pub records: Vec<ConsumedRecord>,
    /// How far the last of them is behind the newest record; 0 at the end of the shard.
    pub millis_behind_latest: u64,
    /// How far the shard has been read with this batch.
    pub progress: ShardProgress,
}

/// A [`ConsumedBatch`] whose records have their attributes, and are not unpacked.
pub(super) struct ShardBatch {
    pub(super) shard: ShardId,
    pub(super) records: Vec<UserRecord>,
    pub(super) millis_behind_latest: u64,
    pub(super) progress: ShardProgress,
}

/// A batch in the queue, with its buffer space.
pub(super) struct Queued {
    pub(super) batch: ShardBatch,
    /// The hash key range of its shard.
    pub(super) range: HashRange,
    pub(super) shard_created: UnixMillis,
    pub(super) _room: OwnedSemaphorePermit,
}

/// Returns the batches of a stream's shards. Made by [`crate::Client::consumer`]. Reading stops when it is
/// dropped, or after an error.
pub struct Consumer {
    pub(super) queue: mpsc::UnboundedReceiver<Result<Queued, ConsumeError>>,
    pub(super) checkpoint: Checkpoint,
    pub(super) ends: Option<Checkpoint>,
    pub(super) skips: Skips,
    /// Whether packed records are returned as they lie in their shards.
    pub(super) whole_records: bool,
    pub(super) exact_start: bool,
    pub(super) task: AbortHandle,
}

impl Consumer {
    /// The next batch; `None` after an error, or if everything that is wanted was read.
    pub async fn next(&mut self) -> Option<Result<ConsumedBatch, ConsumeError>> {
        std::future::poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }

    /// How far the returned batches go. A consumer that starts here continues without a gap or a repetition.
    pub fn checkpoint(&self) -> &Checkpoint {
        &self.checkpoint
    }

    /// Where reading ends in each shard, see [`ConsumerBuilder::until`](crate::ConsumerBuilder::until). Another consumer that continues from the
    /// checkpoint can end at the same place.
    pub fn ends(&self) -> Option<&Checkpoint> {
        self.ends.as_ref()
    }

    /// Records that are still to be left out, because the consumer began within a batch. A checkpoint from before their
    /// shard's first batch needs them, see [`ConsumerBuilder::skip`](crate::ConsumerBuilder::skip).
    pub fn skips(&self) -> impl Iterator<Item = (ShardId, BatchStart)> {
        self.skips.iter()
    }

    /// The next batch, and the hash key range of its shard.
    pub(super) fn poll_batch(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<(ShardBatch, HashRange), ConsumeError>>> {
        let Some(queued) = ready!(self.queue.poll_recv(cx)) else { return Poll::Ready(None) };
        if let Ok(queued) = &queued {
            self.checkpoint.note_created(queued.batch.shard, queued.shard_created);
        }
        let mut batch = queued.map(|queued| (queued.batch, queued.range));
        match &mut batch {
            Ok((batch, _)) => {
                // For a time in the future, a shard starts at its current end.
                let since = self.checkpoint.since().filter(|_| self.exact_start);
                let early = batch.records.partition_point(|record| Some(record.arrived) < since);
                batch.records.drain(..early);
                self.checkpoint.note(batch.shard, batch.progress);
            }
            Err(_) => self.queue.close(),
        }
        Poll::Ready(Some(batch))
    }
}

impl Stream for Consumer {
    type Item = Result<ConsumedBatch, ConsumeError>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            let Some(next) = ready!(self.poll_batch(cx)) else { return Poll::Ready(None) };
            let (ShardBatch { shard, records, millis_behind_latest, progress }, range) = next?;
            let records = match self.whole_records {
                true => records.into_iter().map(ConsumedRecord::from).collect(),
                false => unpack_all(records, &range),
            };
            let mut batch = ConsumedBatch { shard, records, millis_behind_latest, progress };
            self.skips.apply(batch.shard, &mut batch.records, |record| record.sequence_number.raft_index());
            // A packed record may contain none.
            if batch.records.is_empty() && batch.progress != ShardProgress::Finished {
                continue;
            }
            return Poll::Ready(Some(Ok(batch)));
        }
    }
}

impl Drop for Consumer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl std::fmt::Debug for Consumer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Consumer").field("checkpoint", &self.checkpoint).finish_non_exhaustive()
    }
}
