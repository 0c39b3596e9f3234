//! A consumer that returns user records.
//!
//! Holds: a batch is unpacked completely before its progress counts. A program that stops within a batch and
//! resumes from the previous checkpoint reads some user records again and misses none.

use std::pin::Pin;
use std::task::{Context, Poll};

use futures::Stream;
use thalweg_types::{HashRange, ShardId};

use super::batches::{Consumer, ShardBatch};
use super::checkpoint::{Checkpoint, ShardProgress};
use super::error::ConsumeError;
use super::skips::BatchStart;
use crate::user_record::{UserRecord, UserRecords};

/// Consecutive user records of one shard.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct UserRecordBatch {
    /// The shard.
    pub shard: ShardId,
    /// The user records, in order; may be empty.
    pub records: Vec<UserRecord>,
    /// See [`UserRecords::misplaced`].
    pub misplaced: usize,
    /// Number of records that were left out before the first one, because the consumer began within a batch.
    pub skipped: u32,
    /// How far the last of them is behind the newest record; 0 at the end of the shard.
    pub millis_behind_latest: u64,
    /// How far the shard has been read with this batch.
    pub progress: ShardProgress,
}

impl UserRecordBatch {
    fn of(batch: ShardBatch, range: &HashRange, whole_records: bool) -> UserRecordBatch {
        let ShardBatch { shard, records, millis_behind_latest, progress } = batch;
        let (mut unpacked, mut misplaced) = (Vec::with_capacity(records.len()), 0);
        for record in records {
            let packed = if whole_records { None } else { record.parts(range) };
            match packed {
                Some(UserRecords { records, misplaced: more }) => {
                    unpacked.extend(records);
                    misplaced += more;
                }
                None => unpacked.push(record),
            }
        }
        UserRecordBatch { shard, records: unpacked, misplaced, skipped: 0, millis_behind_latest, progress }
    }
}

/// Returns the batches of a [`Consumer`] as user records. Made by
/// [`ConsumerBuilder::start_user_records`](super::ConsumerBuilder::start_user_records).
#[derive(Debug)]
pub struct UserRecordConsumer(Consumer);

impl UserRecordConsumer {
    pub(super) fn new(consumer: Consumer) -> UserRecordConsumer {
        UserRecordConsumer(consumer)
    }

    /// The next batch; `None` after an error, or if everything that is wanted was read.
    pub async fn next(&mut self) -> Option<Result<UserRecordBatch, ConsumeError>> {
        std::future::poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }

    /// How far the returned batches go. Consumers of both kinds can continue here without a gap or a repetition.
    pub fn checkpoint(&self) -> &Checkpoint {
        self.0.checkpoint()
    }

    /// See [`Consumer::ends`].
    pub fn ends(&self) -> Option<&Checkpoint> {
        self.0.ends()
    }

    /// See [`Consumer::skips`].
    pub fn skips(&self) -> impl Iterator<Item = (ShardId, BatchStart)> {
        self.0.skips()
    }
}

impl Stream for UserRecordConsumer {
    type Item = Result<UserRecordBatch, ConsumeError>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let (next, whole_records) = (self.0.poll_batch(cx), self.0.whole_records);
        let of = |(batch, range)| {
            let mut batch = UserRecordBatch::of(batch, &range, whole_records);
            let index = |record: &UserRecord| record.sequence_number.raft_index();
            batch.skipped = self.0.skips.apply(batch.shard, &mut batch.records, index);
            batch
        };
        next.map(|next| next.map(|batch| batch.map(of)))
    }
}
