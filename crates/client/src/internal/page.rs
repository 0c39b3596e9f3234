//! What the shard reader requires of a page and of its source.

use thalweg_types::{SequenceNumber, ShardId};

use crate::admin::backup::BatchPage;
use crate::shard::read::{Position, ReadError, ReadPage};
use crate::user_record::UserRecord;

/// Where reading ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Until {
    /// Before this log index.
    Index(u64),
    /// After this record. An undecoded page ends with the record's whole batch.
    Record(SequenceNumber),
    /// As soon as a replica reports that it has no newer record. No majority confirms this end.
    Newest,
}

impl Until {
    /// The first log index that is not needed.
    pub(super) fn index(self) -> u64 {
        match self {
            Until::Index(end) => end,
            Until::Record(last) => last.raft_index() + 1,
            Until::Newest => u64::MAX,
        }
    }

    fn includes(self, number: SequenceNumber) -> bool {
        match self {
            Until::Record(last) => number <= last,
            Until::Index(_) | Until::Newest => number.raft_index() < self.index(),
        }
    }
}

/// A request for one page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fetch {
    /// The shard.
    pub shard: ShardId,
    /// Where the page begins.
    pub position: Position,
    /// The size limit. A larger batch is returned alone.
    pub max_bytes: u32,
    /// Whether the reader has already received a page, and needs more.
    pub is_backlog: bool,
}

/// Fetches single pages of one incarnation of a stream. The source chooses the replica and retries failed requests.
pub trait PageSource: Send + Sync {
    /// Decoded records or stored batches.
    type Page: Page;
    /// Why a page could not be fetched.
    type Error: From<ReadError>;

    /// Returns `None` only if the catalog confirms that retention has removed the shard.
    fn fetch(&self, fetch: Fetch) -> impl Future<Output = Result<Option<Self::Page>, Self::Error>> + Send;
}

/// Consecutive records of one shard.
pub trait Page: Send {
    /// The log index of the first record; `None` if the page is empty.
    fn first_index(&self) -> Option<u64>;

    /// The log index at which the next page begins.
    fn next_index(&self) -> u64;

    /// Whether the replica reports that no newer record exists.
    fn is_newest(&self) -> bool;

    /// The child shards, if the replica reports that this is the last page of a closed shard.
    fn children(&self) -> Option<&[ShardId]>;

    /// Removes everything beyond `until`.
    fn truncate(&mut self, until: Until);
}

impl Page for ReadPage<UserRecord> {
    fn first_index(&self) -> Option<u64> {
        self.records.first().map(|first| first.sequence_number.raft_index())
    }

    fn next_index(&self) -> u64 {
        self.next_index
    }

    fn is_newest(&self) -> bool {
        self.millis_behind_latest == 0
    }

    fn children(&self) -> Option<&[ShardId]> {
        self.end.as_deref()
    }

    fn truncate(&mut self, until: Until) {
        let included = self.records.partition_point(|record| until.includes(record.sequence_number));
        if included < self.records.len() {
            self.records.truncate(included);
            self.end = None;
        }
        self.next_index = self.next_index.min(until.index());
    }
}

/// These pages do not report the end of their shard, so read them up to an index.
impl Page for BatchPage {
    fn first_index(&self) -> Option<u64> {
        self.batches.first().map(|first| first.index)
    }

    fn next_index(&self) -> u64 {
        self.next_index
    }

    fn is_newest(&self) -> bool {
        false
    }

    fn children(&self) -> Option<&[ShardId]> {
        None
    }

    fn truncate(&mut self, until: Until) {
        self.batches.retain(|batch| batch.index < until.index());
        self.next_index = self.next_index.min(until.index());
    }
}
