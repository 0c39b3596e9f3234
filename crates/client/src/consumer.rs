//! Reading a whole stream: all its shards, through splits and merges.
//!
//! ```text
//!   routing image ──► Lineage ──► which shards may be read now ──► a reader each ──► Tail
//!                     (pure)                                          │
//!   Consumer (a Stream of batches) ◄── one queue, bounded in bytes ◄──┘
//! ```
//! Holds: each record is returned once and in order within its shard, through all failures. The first record of a
//! child comes after the last record of all its parents, so the records of a partition key keep their order
//! through splits and merges.

mod builder;
mod checkpoint;
mod coordinator;
mod ends;
mod lineage;
mod newest;
mod pages;
mod reader;
mod skips;
mod user_records;

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures::Stream;
use thalweg_proto::errors::WireError;
use thalweg_types::{HashRange, ShardId, StreamId, StreamName};
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::task::AbortHandle;

pub use builder::ConsumerBuilder;
pub use checkpoint::{Checkpoint, ShardProgress, StartPosition};
pub use ends::EndPosition;
pub use pages::Pages;
pub use skips::BatchStart;
use skips::Skips;
pub use user_records::{UserRecordBatch, UserRecordConsumer};

use crate::routing::RoutingError;
pub use crate::shard::read::ConsumedRecord;
use crate::user_record::{UserRecord, unpack_all};

/// Consecutive records of one shard. For their headers, see [`ConsumerBuilder::start_user_records`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumedBatch {
    /// The shard.
    pub shard: ShardId,
    /// The records; empty only in the shard's last batch. Those that the Kinesis Producer Library has packed into one
    /// record share its sequence number, see [`ConsumerBuilder::whole_records`].
    pub records: Vec<ConsumedRecord>,
    /// How far the last of them is behind the newest record; 0 at the end of the shard.
    pub millis_behind_latest: u64,
    /// How far the shard has been read with this batch.
    pub progress: ShardProgress,
}

/// Why a consumer ended.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ConsumeError {
    /// The stream does not exist, or no node answered where its shards are.
    #[error(transparent)]
    Routing(#[from] RoutingError),
    /// The checkpoint belongs to an earlier stream of the same name.
    #[error(
        "the checkpoint belongs to a different stream that was also named `{stream}` ({checkpoint:?}, but the current \
         stream is {found:?}); start without the checkpoint, for example at the trim horizon"
    )]
    OtherStream {
        /// The name.
        stream: StreamName,
        /// The incarnation of the checkpoint.
        checkpoint: StreamId,
        /// The incarnation that exists.
        found: StreamId,
    },
    /// All replicas of a shard refuse the read.
    #[error("cannot read {shard}: {error}")]
    Refused {
        /// The shard.
        shard: ShardId,
        /// Why.
        error: WireError,
    },
    /// No replica has an intact copy of the records at this place.
    #[error("the data read from {shard} is damaged: {what}")]
    Damaged {
        /// The shard.
        shard: ShardId,
        /// What is wrong.
        what: String,
    },
}

/// A [`ConsumedBatch`] whose records have their attributes, and are not unpacked.
struct ShardBatch {
    shard: ShardId,
    records: Vec<UserRecord>,
    millis_behind_latest: u64,
    progress: ShardProgress,
}

/// A batch in the queue, with its buffer space.
struct Queued {
    batch: ShardBatch,
    /// The hash key range of its shard.
    range: HashRange,
    _room: OwnedSemaphorePermit,
}

/// Returns the batches of a stream's shards. Made by [`crate::Client::consumer`]. Reading stops when it is
/// dropped, or after an error.
pub struct Consumer {
    queue: mpsc::UnboundedReceiver<Result<Queued, ConsumeError>>,
    checkpoint: Checkpoint,
    ends: Option<Checkpoint>,
    skips: Skips,
    /// Whether packed records are returned as they lie in their shards.
    whole_records: bool,
    task: AbortHandle,
}

impl Consumer {
    /// A builder of a consumer.
    pub fn builder(client: crate::Client, stream: StreamName) -> ConsumerBuilder {
        ConsumerBuilder::new(client, stream)
    }

    /// The next batch; `None` after an error, or if everything that is wanted was read.
    pub async fn next(&mut self) -> Option<Result<ConsumedBatch, ConsumeError>> {
        std::future::poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }

    /// How far the returned batches go. A consumer that starts here continues without a gap or a repetition.
    pub fn checkpoint(&self) -> &Checkpoint {
        &self.checkpoint
    }

    /// Where reading ends in each shard, see [`ConsumerBuilder::until`]. Another consumer that continues from the
    /// checkpoint can end at the same place.
    pub fn ends(&self) -> Option<&Checkpoint> {
        self.ends.as_ref()
    }

    /// Records that are still to be left out, because the consumer began within a batch. A checkpoint from before their
    /// shard's first batch needs them, see [`ConsumerBuilder::skip`].
    pub fn skips(&self) -> impl Iterator<Item = (ShardId, BatchStart)> {
        self.skips.iter()
    }
}

impl Consumer {
    /// The next batch, and the hash key range of its shard.
    fn poll_batch(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<(ShardBatch, HashRange), ConsumeError>>> {
        let Some(queued) = ready!(self.queue.poll_recv(cx)) else { return Poll::Ready(None) };
        let batch = queued.map(|queued| (queued.batch, queued.range));
        match &batch {
            Ok((batch, _)) => self.checkpoint.note(batch.shard, batch.progress),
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
