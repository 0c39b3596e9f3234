//! Reads one shard for a consumer, to its end or up to an index. The pages go into the common queue.
//!
//! Holds: a page waits for buffer space before the next one is requested.

use std::sync::Arc;

use thalweg_types::{HashRange, ShardId};
use tokio::sync::{Semaphore, mpsc};

use super::batches::{Queued, ShardBatch};
use super::checkpoint::ShardProgress;
use super::error::ConsumeError;
use crate::internal::{ClusterSource, Step, Until};
use crate::shard::read::{Position, ReadPage};
use crate::shard::tail::{Tail, TailError, TailOptions};
use crate::user_record::UserRecord;

/// What all readers of a consumer share.
pub(super) struct ReaderContext {
    pub(super) source: ClusterSource,
    pub(super) room: Arc<Semaphore>,
    pub(super) room_bytes: u32,
    pub(super) page_bytes: u32,
    pub(super) sender: mpsc::UnboundedSender<Result<Queued, ConsumeError>>,
}

/// How a reader ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReaderEnd {
    /// The shard is closed and was read to its end, or retention has removed it.
    Finished,
    /// It was read as far as it is wanted.
    Reached,
}

/// Reads `shard` from `position` until its end. A consumer that `has_end` fails instead of waiting for an encryption key.
pub(super) async fn follow(
    context: &ReaderContext,
    shard: ShardId,
    range: HashRange,
    position: Position,
    has_end: bool,
) -> Result<ReaderEnd, ConsumeError> {
    let ClusterSource { client, routing, stream, .. } = context.source.clone();
    let options = TailOptions { incarnation: Some(stream), max_bytes: context.page_bytes, ..TailOptions::default() };
    let mut tail = Tail::begin(client, routing, shard, position, options);
    tail.waits_for_key = !has_end;
    while let Some(page) = tail.next_sized().await {
        match page {
            Ok((page, bytes)) => context.deliver(page, range, bytes).await,
            // Retention has removed the shard and its records.
            Err(TailError::ShardNotFound { .. }) => break,
            Err(error) => return Err(error.into()),
        }
    }
    Ok(ReaderEnd::Finished)
}

/// Reads `shard` from `position` up to an index. All records before it exist.
pub(super) async fn read_up_to(
    context: &ReaderContext,
    shard: ShardId,
    range: HashRange,
    position: Position,
    end: u64,
) -> Result<ReaderEnd, ConsumeError> {
    let mut reader = context.source.reader(shard, position, Until::Index(end));
    loop {
        let mut page = match reader.next(context.page_bytes).await? {
            Step::Page(page) => page,
            Step::Expired => return Ok(ReaderEnd::Finished),
            _ => return Ok(ReaderEnd::Reached),
        };
        // The checkpoint stays at the requested end, even if the shard has been closed since.
        if page.end.take().is_some() {
            page.next_index = end;
        }
        let bytes = page.records.iter().map(UserRecord::counted_bytes).sum();
        context.deliver(page, range, bytes).await;
    }
}

impl ReaderContext {
    /// Queues a page when there is buffer space.
    async fn deliver(&self, page: ReadPage<UserRecord>, range: HashRange, bytes: usize) {
        let ended = page.end.is_some();
        if page.records.is_empty() && !ended {
            return;
        }
        let progress = if ended { ShardProgress::Finished } else { ShardProgress::ReadTo(page.next_index) };
        let ReadPage { shard, records, millis_behind_latest, .. } = page;
        let batch = ShardBatch { shard, records, millis_behind_latest, progress };
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX).clamp(1, self.room_bytes);
        let room = self.room.clone().acquire_many_owned(bytes).await;
        let room = room.expect("the semaphore is never closed");
        // The receiver is gone if the consumer was dropped. The coordinator then ends this task.
        let _ = self.sender.send(Ok(Queued { batch, range, _room: room }));
    }
}
