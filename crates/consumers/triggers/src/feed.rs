//! Reads one shard for a trigger, within the room of its node.
//!
//! ```text
//!   behind: read one page ──► wait for room ──── at the end of the shard ──► follow: a tail pushes new records
//!      ▲                                                                       │
//!      └───────────────────────── no room: the tail is closed ─────────────────┘
//! ```
//! A tail makes the time from a put to its call short. But a tail that is not read holds up to 1 MiB, so a shard has one
//! only while it takes its records at once.
//!
//! Holds: each page that a feed yields has its room. Records that were dropped from memory can be read again.

use std::time::Duration;

use futures::Stream;
use thalweg_client::{Position, ReadOptions, ReadPage, Tail, TailOptions, UserRecord};
use thalweg_types::{HashRange, SequenceNumber, ShardId};

use crate::room::Reservation;
use crate::work::{Setup, Subject};

const PAGE_BYTES: u32 = 128 * 1024;
/// What a record takes besides its key and its data, in memory and in the body of a call.
const RECORD_OVERHEAD_BYTES: usize = 512;
/// How long a read may keep other shards from theirs.
const READ_TIMEOUT: Duration = Duration::from_secs(3);
/// The pause after a shard could not be read.
const READ_PAUSE: Duration = Duration::from_secs(1);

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
    fn of(page: ReadPage, range: &HashRange) -> Page {
        let has_more = !page.records.is_empty() && page.millis_behind_latest > 0;
        let records =
            page.records.into_iter().map(|record| (record.sequence_number, UserRecord::of(record, range).records));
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

pub(crate) fn record_bytes(record: &UserRecord) -> usize {
    record.data.len() + record.partition_key.len() + RECORD_OVERHEAD_BYTES
}

/// Reads one shard.
#[derive(Clone, Copy)]
pub(crate) struct Feed<'a> {
    pub(crate) setup: &'a Setup,
    pub(crate) shard: ShardId,
    pub(crate) range: HashRange,
}

impl Feed<'_> {
    /// The pages from `position` on. The caller has to poll it until it yields, or drop it, because it holds turns of
    /// other shards.
    pub(crate) fn pages(self, position: Position) -> impl Stream<Item = (Page, Reservation)> {
        futures::stream::unfold((position, None, false), move |(position, mut tail, follows)| async move {
            let followed = if follows { self.follow(position, &mut tail).await } else { None };
            let (page, room) = match followed {
                Some(followed) => followed,
                None => {
                    tail = None;
                    self.read(position).await
                }
            };
            let follows = tail.is_some() || !page.has_more;
            let next = (Position::Index(page.next_index), tail, follows);
            Some(((page, room), next))
        })
    }

    /// The next page of the tail; `None` if it finds no room, or after an error. The next read shows whether that lasts.
    async fn follow(&self, position: Position, tail: &mut Option<Tail>) -> Option<(Page, Reservation)> {
        let Setup { node, stream, stream_id, .. } = self.setup;
        let options =
            TailOptions { incarnation: Some(*stream_id), max_bytes: PAGE_BYTES, heartbeats: false, subscriber: None };
        let tail = tail.get_or_insert_with(|| node.client.tail(stream, self.shard, position, options));
        let page = Page::of(tail.next().await?.ok()?, &self.range);
        node.room.try_reserve(page.bytes()).map(|room| (page, room))
    }

    /// Reads until a page comes, and waits for its room.
    async fn read(&self, position: Position) -> (Page, Reservation) {
        let (setup, room) = (self.setup, &self.setup.node.room);
        loop {
            let turns = (setup.reads.acquire().await, room.read_turn().await);
            match self.page_at(position).await {
                Ok(page) => {
                    let reservation = room.reserve(page.bytes()).await;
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
        let page = client.read_page(stream, self.shard, position, options).await;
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
                page = Some(self.page_at(Position::At(id.0)).await?);
            }
            let page = page.as_ref().filter(|page| page.reaches(*id));
            *record = page.ok_or("the replica that was read does not have the records yet")?.get(*id).cloned();
        }
        Ok(())
    }
}
