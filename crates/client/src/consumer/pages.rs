//! Single pages of one incarnation of a stream, for what a consumer has to know before it follows the shards.

use std::time::Duration;

use thalweg_proto::errors::{Reason, WireError};
use thalweg_types::{ShardId, StreamId, StreamName};
use tokio::time::Instant;

use super::ConsumeError;
use super::checkpoint::ShardProgress;
use crate::client::Client;
use crate::routing::Routing;
use crate::shard::read::{Position, ReadError, ReadOptions, ReadPage, read_page};
use crate::user_record::UserRecord;

/// The pause before a replica that lacks records is asked again.
const LAGGING_PAUSE: Duration = Duration::from_millis(20);

/// Reads single pages. Made by [`Client::pages`].
#[derive(Clone, Debug)]
pub struct Pages {
    pub(super) client: Client,
    pub(super) routing: Routing,
    pub(super) stream: StreamId,
}

impl Client {
    /// For programs that choose the shards and the places in them by themselves.
    pub fn pages(&self, stream: &StreamName, incarnation: StreamId) -> Pages {
        Pages { client: self.clone(), routing: self.routing(stream), stream: incarnation }
    }
}

impl Pages {
    /// A page of a shard; `None` if retention has removed the shard.
    pub async fn read(
        &self,
        shard: ShardId,
        position: Position,
        max_bytes: u32,
    ) -> Result<Option<ReadPage>, ConsumeError> {
        self.read_of(shard, position, max_bytes).await
    }

    async fn read_of<R: From<UserRecord>>(
        &self,
        shard: ShardId,
        position: Position,
        max_bytes: u32,
    ) -> Result<Option<ReadPage<R>>, ConsumeError> {
        let options = ReadOptions { incarnation: Some(self.stream), max_bytes, ..ReadOptions::default() };
        match read_page(&self.client, &self.routing, shard, position, options).await {
            Ok(page) => Ok(Some(page)),
            Err(ReadError::Refused { error, .. }) if error.reason == Reason::ShardNotFound => Ok(None),
            Err(ReadError::Routing(error)) => Err(ConsumeError::Routing(error)),
            Err(ReadError::Refused { shard, error }) => Err(ConsumeError::Refused { shard, error }),
            Err(ReadError::BadAnswer { shard, what }) => Err(ConsumeError::Damaged { shard, what }),
        }
    }

    /// The place after the newest record of a shard.
    pub(super) async fn end(&self, shard: ShardId) -> Result<ShardProgress, ConsumeError> {
        Ok(self.read(shard, Position::Latest, 1).await?.map_or(ShardProgress::Finished, |page| progress(&page)))
    }

    /// As [`Pages::read`], with records or at `end`, up to which records exist. A replica that has not applied them yet
    /// is asked again.
    pub async fn read_up_to(
        &self,
        shard: ShardId,
        position: Position,
        end: u64,
        max_bytes: u32,
    ) -> Result<Option<ReadPage>, ConsumeError> {
        self.read_up_to_of(shard, position, end, max_bytes).await
    }

    /// As [`Pages::read_up_to`], with the headers and the producer's time of each record.
    pub async fn read_with_headers_up_to(
        &self,
        shard: ShardId,
        position: Position,
        end: u64,
        max_bytes: u32,
    ) -> Result<Option<ReadPage<UserRecord>>, ConsumeError> {
        self.read_up_to_of(shard, position, end, max_bytes).await
    }

    async fn read_up_to_of<R: From<UserRecord>>(
        &self,
        shard: ShardId,
        position: Position,
        end: u64,
        max_bytes: u32,
    ) -> Result<Option<ReadPage<R>>, ConsumeError> {
        let patience = self.client.request_timeout();
        let give_up_at = Instant::now() + patience;
        loop {
            let Some(page) = self.read_of(shard, position, max_bytes).await? else { return Ok(None) };
            if !page.records.is_empty() || page.end.is_some() || page.next_index >= end {
                return Ok(Some(page));
            }
            if Instant::now() >= give_up_at {
                let text = format!(
                    "no reachable replica has all records: the newest records were still missing after {patience:?}"
                );
                return Err(ConsumeError::Refused { shard, error: WireError::new(Reason::Unavailable, text) });
            }
            tokio::time::sleep(LAGGING_PAUSE).await;
        }
    }
}

/// How far a shard is read with this page.
pub(super) fn progress(page: &ReadPage) -> ShardProgress {
    if page.end.is_some() { ShardProgress::Finished } else { ShardProgress::ReadTo(page.next_index) }
}
