//! Reads the shards of one trigger within its memory.
//!
//! ```text
//!   behind: wait for room ──► read one page ──── at the end of the shard ──► follow: a tail pushes new records
//!      ▲                                                                       │
//!      └───────────────────────── no room: the tail is closed ─────────────────┘
//! ```
//! A tail makes the time from a put to its call short. But a tail that is not read holds up to 1 MiB, so a shard has one
//! only while its records find room at once.
//!
//! Holds: the records of a trigger take at most [`ROOM_BYTES`] in a node, and [`READS_MAX`] further pages wait for room.
//! A shard reads on only while it has less than its share, so that a shard that is stuck leaves room to the others.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use thalweg_client::{Client, Position, ReadOptions, ReadPage, TailOptions, UserRecord};
use thalweg_types::{HashRange, SequenceNumber, ShardId, StreamId, StreamName};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};

const ROOM_BYTES: usize = 16 * 1024 * 1024;
const READS_MAX: usize = 4;
const PAGE_BYTES: u32 = 128 * 1024;
/// What a record takes besides its key and its data, in memory and in the body of a call.
const RECORD_OVERHEAD_BYTES: usize = 512;
/// How long a read may keep other shards from theirs.
const READ_TIMEOUT: Duration = Duration::from_secs(3);

/// The memory of one trigger in this node.
pub(crate) struct Room {
    bytes: Arc<Semaphore>,
    reads: Semaphore,
    shards: AtomicUsize,
}

impl Room {
    pub(crate) fn new() -> Room {
        let bytes = Arc::new(Semaphore::new(ROOM_BYTES));
        Room { bytes, reads: Semaphore::new(READS_MAX), shards: AtomicUsize::new(1) }
    }

    pub(crate) fn divide(&self, shards: usize) {
        self.shards.store(shards.max(1), Relaxed);
    }

    /// Half of the room is divided. The other half is for the last page of each shard, which may exceed its share.
    fn share_bytes(&self) -> usize {
        (ROOM_BYTES / 2 / self.shards.load(Relaxed)).max(1)
    }
}

/// The room of a page. The page's records share one buffer, so the room is free when the last of them is dropped.
pub(crate) struct Reservation {
    permit: OwnedSemaphorePermit,
    of_shard: watch::Sender<usize>,
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.of_shard.send_modify(|bytes| *bytes -= self.permit.num_permits());
    }
}

/// Consecutive records of a shard.
pub(crate) struct Page {
    /// Each record of the shard with the user records in it: itself, or those that are packed in it.
    pub(crate) records: Vec<(SequenceNumber, Vec<UserRecord>)>,
    /// Whether the shard is closed, and has no further record.
    pub(crate) is_last: bool,
    next: Position,
    has_more: bool,
}

impl Page {
    fn of(page: ReadPage, range: &HashRange) -> Page {
        let has_more = !page.records.is_empty() && page.millis_behind_latest > 0;
        let records =
            page.records.into_iter().map(|record| (record.sequence_number, UserRecord::of(record, range).records));
        Page {
            records: records.collect(),
            is_last: page.end.is_some(),
            next: Position::Index(page.next_index),
            has_more,
        }
    }

    /// A page that is larger than the room takes all of it.
    fn room_bytes(&self) -> u32 {
        let bytes: usize = self.records.iter().flat_map(|(_, records)| records).map(record_bytes).sum();
        bytes.min(ROOM_BYTES) as u32
    }
}

pub(crate) fn record_bytes(record: &UserRecord) -> usize {
    record.data.len() + record.partition_key.len() + RECORD_OVERHEAD_BYTES
}

/// Reads one shard.
pub(crate) struct Feed<'a> {
    pub(crate) client: &'a Client,
    pub(crate) room: &'a Room,
    pub(crate) stream: (&'a StreamName, StreamId),
    pub(crate) shard: (ShardId, HashRange),
    pub(crate) position: Position,
    /// Bytes of this shard's pages that are in memory.
    pub(crate) held: watch::Sender<usize>,
    pub(crate) pages: mpsc::Sender<(Page, Reservation)>,
}

impl Feed<'_> {
    /// Passes on at least one page, and more as long as they find room at once. Returns whether the shard has ended.
    pub(crate) async fn advance(&mut self) -> Result<bool, String> {
        let ((stream, stream_id), (shard, range), room) = (self.stream, self.shard, self.room);
        let _ = self.held.subscribe().wait_for(|held| *held < room.share_bytes()).await;
        let read = room.reads.acquire().await.expect("it is never closed");
        let options = ReadOptions { incarnation: Some(stream_id), max_bytes: PAGE_BYTES, wait: Duration::ZERO };
        let client = self.client.with_request_timeout(READ_TIMEOUT);
        let page = client.read_page(stream, shard, self.position, options).await.map_err(|error| error.to_string())?;
        let page = Page::of(page, &range);
        let permit = room.bytes.clone().acquire_many_owned(page.room_bytes()).await.expect("it is never closed");
        drop(read);
        let (is_last, has_more) = (page.is_last, page.has_more);
        self.pass_on(page, permit).await;
        Ok(is_last || (!has_more && self.follow().await))
    }

    /// Follows the shard until there is no room or the tail fails. Returns whether the shard has ended.
    async fn follow(&mut self) -> bool {
        let ((stream, stream_id), (shard, range)) = (self.stream, self.shard);
        let options =
            TailOptions { incarnation: Some(stream_id), max_bytes: PAGE_BYTES, heartbeats: false, subscriber: None };
        let mut tail = self.client.tail(stream, shard, self.position, options);
        // After an error, the next read shows whether it lasts.
        while self.has_share()
            && let Some(Ok(page)) = tail.next().await
        {
            let page = Page::of(page, &range);
            let Ok(permit) = self.room.bytes.clone().try_acquire_many_owned(page.room_bytes()) else { break };
            let is_last = page.is_last;
            self.pass_on(page, permit).await;
            if is_last {
                return true;
            }
        }
        false
    }

    fn has_share(&self) -> bool {
        *self.held.borrow() < self.room.share_bytes()
    }

    async fn pass_on(&mut self, page: Page, permit: OwnedSemaphorePermit) {
        self.position = page.next;
        self.held.send_modify(|bytes| *bytes += permit.num_permits());
        // The receiving end takes each page at once, and ends together with this one.
        let _ = self.pages.send((page, Reservation { permit, of_shard: self.held.clone() })).await;
    }
}
