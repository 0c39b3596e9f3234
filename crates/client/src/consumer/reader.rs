//! Reads one shard for a consumer, to its end or up to an index. The pages go into the common queue.
//!
//! Holds: a page waits for buffer space before the next one is requested. Shards take turns to request pages, so the
//! pages that wait for space do not grow with the number of shards.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use thalweg_types::{HashRange, ShardId};
use tokio::sync::{Semaphore, SemaphorePermit, mpsc};

use super::batches::{Queued, ShardBatch};
use super::checkpoint::ShardProgress;
use super::error::ConsumeError;
use crate::internal::{ClusterSource, Step, Until, while_delivering};
use crate::shard::read::{Position, ReadPage};
use crate::shard::tail::{Tail, TailError, TailOptions};
use crate::user_record::UserRecord;

/// Even with a small buffer, so many shards are read at a time.
pub(super) const TURNS_MIN: usize = 4;
/// A request that takes longer continues without its turn, so that unavailable shards do not block the others.
const TURN_TIMEOUT: Duration = Duration::from_millis(500);

/// What all readers of a consumer share.
pub(super) struct ReaderContext {
    pub(super) source: ClusterSource,
    pub(super) room: Arc<Semaphore>,
    pub(super) room_bytes: u32,
    pub(super) page_bytes: u32,
    /// A turn lasts from the request for a page until the page has its buffer space.
    pub(super) turns: Semaphore,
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
    let mut tail = Tail::begin(client, routing, shard, position, options).beginning_at_home();
    tail.waits_for_key = !has_end;
    loop {
        let (page, _turn) = match tail.is_paging() {
            true => context.in_turn(tail.next_sized()).await,
            false => (tail.next_sized().await, None),
        };
        match page {
            Some(Ok((page, bytes))) => while_delivering(&mut tail, context.deliver(page, range, bytes)).await,
            // The shard has ended, or retention has removed it with its records.
            None | Some(Err(TailError::ShardNotFound { .. })) => return Ok(ReaderEnd::Finished),
            Some(Err(error)) => return Err(error.into()),
        }
    }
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
        let (step, _turn) = context.in_turn(reader.next(context.page_bytes)).await;
        let mut page = match step? {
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
    async fn in_turn<T>(&self, request: impl Future<Output = T>) -> (T, Option<SemaphorePermit<'_>>) {
        let turn = self.turns.acquire().await.expect("the semaphore is never closed");
        let mut request = pin!(request);
        if let Ok(answer) = tokio::time::timeout(TURN_TIMEOUT, &mut request).await {
            return (answer, Some(turn));
        }
        drop(turn);
        (request.await, None)
    }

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
