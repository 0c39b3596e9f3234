//! Reads one shard for a trigger, within the memory of its node.
//!
//! ```text
//!   behind: read one page ──► wait for room ──── at the end of the shard ──► follow: a tail pushes new records
//!      ▲                                                                       │
//!      └───────────────────────── no room: the tail is closed ─────────────────┘
//! ```
//! A tail makes the time from a put to its call short. But a tail that is not read holds up to 1 MiB, so a shard has one
//! only while it takes its records at once. The other triggers of that shard read when this tail has seen records.
//!
//! Holds: each page that a feed yields has its room. Records that were dropped from memory can be read again.

use std::time::Duration;

use futures::Stream;
use thalweg_client::internal::failing_without_key;
use thalweg_client::{Position, ReadOptions, ReadPage, Tail, TailOptions, UserRecord};
use thalweg_memory::Reservation;
use thalweg_types::{HashRange, SequenceNumber, ShardId};
use tokio::sync::MutexGuard;

use crate::read_ahead::ShardEnd;
use crate::work::{Setup, Subject};

const PAGE_BYTES: u32 = 128 * 1024;
/// What a record takes besides its key and its data in memory.
const RECORD_OVERHEAD_BYTES: usize = 512;
/// How long a read may keep other shards from theirs.
const READ_TIMEOUT: Duration = Duration::from_secs(3);
/// The pause after a shard could not be read.
const READ_PAUSE: Duration = Duration::from_secs(1);
/// The pause after a read from a replica that does not have the records yet which a tail has seen.
const BEHIND_PAUSE: Duration = Duration::from_millis(20);
/// A tail is closed after a larger page, because its buffers keep the size of their largest one.
const TAIL_PAGE_BYTES_MAX: usize = 512 * 1024;

/// A tail, with the right to have it.
type OwnTail<'a> = (Tail, MutexGuard<'a, ()>);

/// Names a user record: its sequence number, and its place among the user records with that number.
pub(crate) type RecordId = (SequenceNumber, usize);

/// Consecutive records of a shard.
pub(crate) struct Page {
    /// Each record of the shard with the user records in it: itself, or those that are packed in it.
    pub(crate) records: Vec<(SequenceNumber, Vec<UserRecord>)>,
    /// Whether the shard is closed, and has no further record.
    pub(crate) is_last: bool,
    pub(crate) next_index: u64,
    has_more: bool,
}

impl Page {
    fn of(page: ReadPage<UserRecord>, range: &HashRange) -> Page {
        let has_more = !page.records.is_empty() && page.millis_behind_latest > 0;
        let records = page.records.into_iter().map(|record| (record.sequence_number, record.unpack(range).records));
        Page { records: records.collect(), is_last: page.end.is_some(), next_index: page.next_index, has_more }
    }

    pub(crate) fn get(&self, (number, part): RecordId) -> Option<&UserRecord> {
        let index = self.records.binary_search_by_key(&number, |(number, _)| *number).ok()?;
        self.records[index].1.get(part)
    }

    /// Whether the page ends behind the place of this record.
    fn reaches(&self, (number, _): RecordId) -> bool {
        self.is_last || number.raft_index() < self.next_index
    }

    fn bytes(&self) -> usize {
        self.records.iter().flat_map(|(_, records)| records).map(record_bytes).sum()
    }
}

fn record_bytes(record: &UserRecord) -> usize {
    record.counted_bytes() + RECORD_OVERHEAD_BYTES
}

/// Reads one shard.
#[derive(Clone, Copy)]
pub(crate) struct Feed<'a> {
    pub(crate) setup: &'a Setup,
    pub(crate) shard: ShardId,
    pub(crate) range: HashRange,
    pub(crate) end: &'a ShardEnd,
}

impl<'a> Feed<'a> {
    /// The pages from `position` on. The caller has to poll it until it yields, or drop it, because it holds turns of
    /// other shards.
    pub(crate) fn pages(self, position: Position) -> impl Stream<Item = (Page, Reservation)> {
        futures::stream::unfold((position, None, None), move |(position, mut tail, follows_at)| async move {
            let followed = match follows_at {
                Some(index) => self.follow(index, &mut tail).await,
                None => None,
            };
            let (page, room) = match followed {
                Some(followed) => followed,
                None => {
                    tail = None;
                    self.read(position).await
                }
            };
            if tail.is_none() && follows_at == Some(page.next_index) {
                tokio::time::sleep(BEHIND_PAUSE).await;
            }
            let follows_at = (tail.is_some() || !page.has_more).then_some(page.next_index);
            let next = (Position::Index(page.next_index), tail, follows_at);
            Some(((page, room), next))
        })
    }

    /// The next page of the tail. `None` tells the caller to read: the tail of another trigger has seen records, the page
    /// finds no room, or there was an error. That read shows whether the error lasts.
    async fn follow(&self, index: u64, tail: &mut Option<OwnTail<'a>>) -> Option<(Page, Reservation)> {
        let Setup { node, stream, stream_id, .. } = self.setup;
        if tail.is_none() {
            let mut seen = self.end.next_index.subscribe();
            let turn = tokio::select! {
                biased;
                _ = seen.wait_for(|seen| *seen > index) => return None,
                turn = self.end.tail.lock() => turn,
            };
            // This trigger may have read records that those which wait have not.
            self.announce(index);
            let options = TailOptions {
                incarnation: Some(*stream_id),
                max_bytes: PAGE_BYTES,
                heartbeats: false,
                subscriber: None,
            };
            let opened = node.client.tail(stream, self.shard, Position::Index(index), options);
            *tail = Some((failing_without_key(opened), turn));
        }
        let page = Page::of(tail.as_mut()?.0.next_with_headers().await?.ok()?, &self.range);
        self.announce(page.next_index);
        let bytes = page.bytes();
        if bytes > TAIL_PAGE_BYTES_MAX {
            *tail = None;
        }
        node.read_ahead.memory.try_reserve(bytes).map(|room| (page, room))
    }

    fn announce(&self, next_index: u64) {
        self.end.next_index.send_if_modified(|seen| std::mem::replace(seen, next_index.max(*seen)) < next_index);
    }

    /// Reads until a page comes, and waits for its room.
    async fn read(&self, position: Position) -> (Page, Reservation) {
        let (setup, all) = (self.setup, &self.setup.node.read_ahead);
        loop {
            let turns = (setup.reads.acquire().await, all.reads.acquire().await);
            match self.page_at(position).await {
                Ok(page) => {
                    let reservation = all.memory.reserve(page.bytes()).await;
                    return (page, reservation);
                }
                Err(error) => setup.note(self.shard, Subject::Reading, Some(error)),
            }
            drop(turns);
            tokio::time::sleep(READ_PAUSE).await;
        }
    }

    async fn page_at(&self, position: Position) -> Result<Page, String> {
        let Setup { node, stream, stream_id, .. } = self.setup;
        let options = ReadOptions { incarnation: Some(*stream_id), max_bytes: PAGE_BYTES, wait: Duration::ZERO };
        let client = node.client.with_request_timeout(READ_TIMEOUT);
        let page = client.read_page_with_headers(stream, self.shard, position, options).await;
        page.map(|page| Page::of(page, &self.range)).map_err(|error| error.to_string())
    }

    /// Reads the records that are `None` again. Their ids rise. Those that have expired stay `None`.
    pub(crate) async fn read_again(&self, records: &mut [(RecordId, Option<UserRecord>)]) -> Result<(), String> {
        let mut page: Option<Page> = None;
        for (id, record) in records {
            if record.is_some() {
                continue;
            }
            if !page.as_ref().is_some_and(|page| page.reaches(*id)) {
                let _turn = self.setup.node.read_ahead.rereads.acquire().await;
                page = Some(self.page_at(Position::At(id.0)).await?);
            }
            let page = page.as_ref().filter(|page| page.reaches(*id));
            *record =
                page.ok_or("the replica that served the read has not received the records yet")?.get(*id).cloned();
            // Without a copy, the record would keep its whole batch in memory.
            if let Some(record) = record {
                record.data = record.data.to_vec().into();
                record.attributes = record.attributes.view().to_owned();
            }
        }
        Ok(())
    }
}
