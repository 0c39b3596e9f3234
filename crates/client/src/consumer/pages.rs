//! Single pages of one incarnation of a stream, for applications that keep their own positions.

use thalweg_proto::errors::Reason;
use thalweg_types::{ShardId, StreamId, StreamName};

use super::error::ConsumeError;
use crate::client::Client;
use crate::internal::{ClusterSource, Step, Until};
use crate::shard::read::{Position, ReadError, ReadPage};
use crate::user_record::UserRecord;

/// Reads single pages. Made by [`Client::pages`].
#[derive(Clone, Debug)]
pub struct Pages {
    source: ClusterSource,
}

impl Client {
    /// For programs that choose the shards and the places in them by themselves.
    pub fn pages(&self, stream: &StreamName, incarnation: StreamId) -> Pages {
        Pages { source: ClusterSource::new(self, stream, incarnation) }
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
        Ok(unless_missing(self.source.page(shard, position, max_bytes).await)?.map(ReadPage::without_headers))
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
        Ok(self.read_with_headers_up_to(shard, position, end, max_bytes).await?.map(ReadPage::without_headers))
    }

    /// As [`Pages::read_up_to`], with the headers and the producer's time of each record.
    pub async fn read_with_headers_up_to(
        &self,
        shard: ShardId,
        position: Position,
        end: u64,
        max_bytes: u32,
    ) -> Result<Option<ReadPage<UserRecord>>, ConsumeError> {
        let mut reader = self.source.reader(shard, position, Until::Index(end));
        unless_missing(reader.next_untruncated(max_bytes).await.map(Step::page))
    }
}

/// Treats a shard that the stream never had like an expired one.
fn unless_missing<P>(page: Result<Option<P>, ReadError>) -> Result<Option<P>, ConsumeError> {
    match page {
        Err(ReadError::Refused { error, .. }) if error.reason == Reason::ShardNotFound => Ok(None),
        page => Ok(page?),
    }
}
