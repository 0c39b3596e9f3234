//! Reads one shard for a consumer, to its end or up to an index. The pages go into the common queue.
//!
//! Holds: a page waits for buffer space before the next one is requested. Shards take turns to request pages, so the
//! pages that wait for space do not grow with the number of shards. In a node, they also have to fit into the
//! [read-ahead memory](crate::internal::ReadAhead).

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use thalweg_types::{HashRange, ShardId};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit, mpsc};

use super::batches::{Queued, ShardBatch};
use super::checkpoint::ShardProgress;
use super::error::ConsumeError;
use crate::internal::{ClusterSource, Page, Reread, Step, Until, while_delivering};
use crate::shard::read::{Position, ReadPage};
use crate::shard::tail::window::long_round_trip;
use crate::shard::tail::{Tail, TailError, TailOptions};
use crate::user_record::UserRecord;

/// Even with a small buffer, so many shards are read at a time.
pub(super) const TURNS_MIN: usize = 4;
/// A request that takes longer continues without its turn, so that unavailable shards do not block the others.
const TURN_TIMEOUT: Duration = Duration::from_millis(500);
/// A read with an end continues with single pages if its tail is silent for this long.
const STREAMING_TIMEOUT: Duration = Duration::from_secs(2);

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

type KeptSpace = Reread<OwnedSemaphorePermit>;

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
    let tail_from = |position| {
        let mut tail = context.tail(shard, position).beginning_at_home();
        tail.waits_for_key = !has_end;
        tail
    };
    let mut tail = tail_from(position);
    let mut kept = KeptSpace::default();
    loop {
        let (page, _turn) = match tail.is_paging() {
            true => context.in_turn(&mut kept, tail.next_sized()).await,
            false => (kept.during(tail.next_sized()).await, None),
        };
        match page {
            Some(Ok((page, bytes))) => {
                if let Some(dropped) = while_delivering(&mut tail, context.deliver(page, range, bytes, &mut kept)).await
                {
                    tail = tail_from(dropped);
                }
            }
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
    let position = match long_round_trip(&context.source.client, &context.source.routing) {
        Some(_) => stream_up_to(context, shard, range, position, end).await,
        None => position,
    };
    let mut reader = context.source.reader(shard, position, Until::Index(end));
    let mut kept = KeptSpace::default();
    loop {
        let (step, _turn) = context.in_turn(&mut kept, reader.next(context.page_bytes)).await;
        let page = match step? {
            Step::Page(page) => page,
            Step::Expired => return Ok(ReaderEnd::Finished),
            _ => return Ok(ReaderEnd::Reached),
        };
        if let Some(dropped) = context.deliver_up_to(page, range, end, &mut kept).await {
            reader = context.source.reader(shard, dropped, Until::Index(end));
        }
    }
}

/// Reads through a tail, which saves a round trip per page. Returns the position that it has reached. Failures and lagging
/// replicas are left to single pages, because a tail would retry without a time limit.
async fn stream_up_to(
    context: &ReaderContext,
    shard: ShardId,
    range: HashRange,
    mut position: Position,
    end: u64,
) -> Position {
    let _turn = context.turns.acquire().await;
    let mut tail = context.tail(shard, position);
    tail.waits_for_key = false;
    while !matches!(position, Position::Index(next) if next >= end)
        && let Ok(Some(Ok(mut page))) = tokio::time::timeout(STREAMING_TIMEOUT, tail.next_with_headers()).await
        && !page.records.is_empty()
    {
        page.truncate(Until::Index(end));
        position = Position::Index(page.next_index);
        if let Some(dropped) = context.deliver_up_to(page, range, end, &mut KeptSpace::default()).await {
            return dropped;
        }
    }
    position
}

impl ReaderContext {
    fn tail(&self, shard: ShardId, position: Position) -> Tail {
        let ClusterSource { client, routing, stream, .. } = self.source.clone();
        let options = TailOptions { incarnation: Some(stream), max_bytes: self.page_bytes, ..TailOptions::default() };
        Tail::begin(client, routing, shard, position, options)
    }

    async fn deliver_up_to(
        &self,
        mut page: ReadPage<UserRecord>,
        range: HashRange,
        end: u64,
        kept: &mut KeptSpace,
    ) -> Option<Position> {
        // The checkpoint stays at the requested end, even if the shard has been closed since.
        if page.end.take().is_some() {
            page.next_index = end;
        }
        let bytes = page.records.iter().map(UserRecord::counted_bytes).sum();
        self.deliver(page, range, bytes, kept).await
    }

    async fn in_turn<T>(
        &self,
        kept: &mut KeptSpace,
        request: impl Future<Output = T>,
    ) -> (T, Option<SemaphorePermit<'_>>) {
        // The holders of the turns may be waiting for this space.
        if kept.has_space() {
            return (kept.during(request).await, None);
        }
        let turn = self.turns.acquire().await.expect("the semaphore is never closed");
        let mut request = pin!(request);
        if let Ok(answer) = tokio::time::timeout(TURN_TIMEOUT, &mut request).await {
            return (answer, Some(turn));
        }
        drop(turn);
        (request.await, None)
    }

    /// Queues a page when there is buffer space. If the page was dropped during the wait, returns where it began.
    async fn deliver(
        &self,
        page: ReadPage<UserRecord>,
        range: HashRange,
        bytes: usize,
        kept: &mut KeptSpace,
    ) -> Option<Position> {
        let ended = page.end.is_some();
        if page.records.is_empty() && !ended {
            return None;
        }
        let memory_bytes = bytes + size_of_val(page.records.as_slice());
        let room = kept.take();
        let room = match (room, page.records.first().map(|first| first.sequence_number)) {
            (Some(room), _) => room,
            (None, None) => self.space(bytes).await,
            (None, Some(first)) => {
                let Some(room) = self.source.client.read_ahead.unless_full(memory_bytes, self.space(bytes)).await
                else {
                    drop(page);
                    // New records may fill the page up.
                    kept.keep(self.space(bytes.max(self.page_bytes as usize)).await);
                    return Some(Position::Index(first.raft_index()));
                };
                room
            }
        };
        let progress = if ended { ShardProgress::Finished } else { ShardProgress::ReadTo(page.next_index) };
        let ReadPage { shard, records, millis_behind_latest, shard_created, .. } = page;
        let batch = ShardBatch { shard, records, millis_behind_latest, progress };
        // The receiver is gone if the consumer was dropped. The coordinator then ends this task.
        let _ = self.sender.send(Ok(Queued { batch, range, shard_created, _room: room }));
        None
    }

    async fn space(&self, bytes: usize) -> OwnedSemaphorePermit {
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX).clamp(1, self.room_bytes);
        self.room.clone().acquire_many_owned(bytes).await.expect("the semaphore is never closed")
    }
}
