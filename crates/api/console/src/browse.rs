//! Finds the records of a stream that a page shows, without moving a position or charging a limit.
//!
//! ```text
//!   shard 0   ····────────────┤           each shard is read from one place on, in one direction. The shard that has
//!   shard 1   ·······─────────┤           got least far is read next, so that all are read back to about the same
//!   shard 2   ·····───────────┤           time. The scan ends when it has enough records up to that time.
//!                 reached ◄── from
//! ```
//! All records of a stream have one order, that of their [`Place`]. So one place says where a scan goes on, however many
//! shards there are. [`scan`] merges, [`shard_scan`] reads one shard, and [`filter`] says which records count.

pub(crate) mod filter;
mod place;
pub(crate) mod scan;
mod shard_scan;

use bytes::Bytes;
use parking_lot::Mutex;
use thalweg_client::{Position, ReadOptions, ReadPage, ShardId, StreamDescription, UserRecord};
use thalweg_memory::{Reservation, Share};

pub(crate) use self::place::{Direction, Place};
use crate::answer::PageError;
use crate::viewers::Viewer;
use crate::visit::Visit;

/// Most searches of a node, and of one viewer there. A second one is allowed because the first may just be ending.
const SEARCHES_MAX: usize = 4;
const SEARCHES_OF_A_VIEWER_MAX: usize = 2;
/// Most pages of shards that a node reads at a time, and most downloads.
const PAGES_MAX: usize = 12;
const DOWNLOADS_MAX: usize = 5;
/// The replicas of a busy shard are always a little behind their commit index.
const USUAL_LAG_MS: u64 = 1_000;

/// Whether a page is empty although the shard may have more: its replica is catching up, or has no leader.
pub(crate) fn is_from_stale_replica(page: &ReadPage<UserRecord>) -> bool {
    page.records.is_empty() && page.end.is_none() && page.millis_behind_latest > USUAL_LAG_MS
}

/// The shards of one stream.
pub(crate) trait Source: Sync {
    /// A page of about `max_bytes`, and how busy its node is with writes, from 0 to 1.
    fn page(
        &self,
        shard: ShardId,
        at: Position,
        max_bytes: u32,
    ) -> impl Future<Output = Result<(ReadPage<UserRecord>, f64), PageError>> + Send;
}

impl Source for (&Visit, &StreamDescription) {
    async fn page(
        &self,
        shard: ShardId,
        at: Position,
        max_bytes: u32,
    ) -> Result<(ReadPage<UserRecord>, f64), PageError> {
        let (visit, stream) = self;
        let _room = visit.viewer.share_of(&visit.console.reading().pages).reserve(1).await;
        let options = ReadOptions { incarnation: Some(stream.id), max_bytes, ..ReadOptions::default() };
        Ok(visit.client.browse_page_with_headers(&stream.name, shard, at, options).await?)
    }
}

/// The bounds of a node on reading records for viewers. A page or a download may be as large as the largest batch.
pub(crate) struct Reading {
    /// The viewers whose searches run.
    searches: Mutex<Vec<Viewer>>,
    pages: Share,
    downloads: Share,
}

impl Default for Reading {
    fn default() -> Reading {
        let (pages, downloads) = (Share::new(PAGES_MAX), Share::new(DOWNLOADS_MAX));
        Reading { searches: Mutex::default(), pages, downloads }
    }
}

/// Data that counts as a download until it is sent.
struct Download {
    data: Bytes,
    _permit: Reservation,
}

impl AsRef<[u8]> for Download {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

/// The right to search; returned on drop.
pub(crate) struct SearchPermit<'s>(&'s Reading, Viewer);

impl Reading {
    /// The same data, as one of the node's downloads.
    pub(crate) fn download(&self, viewer: &Viewer, data: Bytes) -> Result<Bytes, PageError> {
        let busy = || PageError::unavailable("too many downloads are running; try again");
        Ok(Bytes::from_owner(Download {
            data,
            _permit: viewer.share_of(&self.downloads).try_reserve(1).ok_or_else(busy)?,
        }))
    }

    pub(crate) fn begin_search(&self, viewer: &Viewer) -> Result<SearchPermit<'_>, PageError> {
        let mut running = self.searches.lock();
        if running.len() >= SEARCHES_MAX
            || running.iter().filter(|other| *other == viewer).count() >= SEARCHES_OF_A_VIEWER_MAX
        {
            return Err(PageError::unavailable("too many searches are running; try again in a few seconds"));
        }
        running.push(viewer.clone());
        Ok(SearchPermit(self, viewer.clone()))
    }
}

impl Drop for SearchPermit<'_> {
    fn drop(&mut self) {
        let mut running = self.0.searches.lock();
        if let Some(place) = running.iter().position(|viewer| *viewer == self.1) {
            running.swap_remove(place);
        }
    }
}
