//! Pages of decoded records from the replicas of a cluster.
//!
//! Holds: a shard counts as expired only if the routing image confirms it. A node also reports a shard as missing when it
//! has not heard of the shard yet.

use std::ops::Range;

use futures::future::BoxFuture;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_types::{ShardId, StreamId, StreamName};

use super::page::{Fetch, PageSource, Until};
use super::reader::{OnLag, ReadPlan, ShardReader};
use crate::client::Client;
use crate::routing::{Image, Routing};
use crate::shard::read::{Position, ReadError, ReadOptions, ReadPage, read_page};
use crate::user_record::UserRecord;

type Fetched = Result<Option<ReadPage<UserRecord>>, ReadError>;

/// One incarnation of a stream. Requests go to the leader of a shard first, and then to its other replicas.
#[derive(Clone, Debug)]
pub struct ClusterSource {
    pub(crate) client: Client,
    pub(crate) routing: Routing,
    pub(crate) stream: StreamId,
    prefers_local: bool,
}

impl ClusterSource {
    /// Sends no read request yet.
    pub fn new(client: &Client, name: &StreamName, stream: StreamId) -> ClusterSource {
        ClusterSource::with_routing(client, client.routing(name), stream)
    }

    pub(crate) fn with_routing(client: &Client, routing: Routing, stream: StreamId) -> ClusterSource {
        ClusterSource { client: client.clone(), routing, stream, prefers_local: false }
    }

    /// Reads backlogs from the node's own replicas where possible, without a check of permissions.
    #[must_use]
    pub fn preferring_local(self) -> ClusterSource {
        ClusterSource { prefers_local: true, ..self }
    }

    /// A reader that waits for lagging replicas for up to the client's request timeout.
    pub fn reader(&self, shard: ShardId, from: Position, until: Until) -> ShardReader<ClusterSource> {
        let on_lag = OnLag::Wait(self.client.request_timeout());
        ShardReader::new(self.clone(), shard, ReadPlan { from, until, on_lag })
    }

    /// A [reader](Self::reader) of the records with these log indexes.
    pub fn range(&self, shard: ShardId, indexes: Range<u64>) -> ShardReader<ClusterSource> {
        self.reader(shard, Position::Index(indexes.start), Until::Index(indexes.end))
    }

    /// A single page, which may come from a lagging replica. `None` if retention has removed the shard.
    pub fn page(&self, shard: ShardId, position: Position, max_bytes: u32) -> BoxFuture<'_, Fetched> {
        self.fetch_boxed(Fetch { shard, position, max_bytes, is_backlog: false })
    }

    /// Boxed, so that the request is not compiled again in each crate that reads.
    fn fetch_boxed(&self, fetch: Fetch) -> BoxFuture<'_, Fetched> {
        let Fetch { shard, position, max_bytes, is_backlog } = fetch;
        let ClusterSource { client, routing, .. } = self;
        let options = ReadOptions { incarnation: Some(self.stream), max_bytes, ..ReadOptions::default() };
        Box::pin(async move {
            let page = match is_backlog && self.prefers_local {
                true => client.read_backlog_page_with_headers(routing.stream(), shard, position, options).await,
                false => read_page(client, routing, shard, position, options).await,
            };
            match page {
                Err(ReadError::Refused { error, .. }) if error.reason == Reason::ShardNotFound => {
                    let image = routing.known_of(options.incarnation, client.request_timeout()).await?;
                    confirm_expiry(&image, shard, error).map_err(|error| ReadError::Refused { shard, error })?;
                    Ok(None)
                }
                page => page.map(Some),
            }
        })
    }
}

impl PageSource for ClusterSource {
    type Page = ReadPage<UserRecord>;
    type Error = ReadError;

    fn fetch(&self, fetch: Fetch) -> impl Future<Output = Fetched> + Send {
        self.fetch_boxed(fetch)
    }
}

/// Shard ids only increase. So even an outdated image proves that a shard is gone, if it has a later shard instead.
fn confirm_expiry(image: &Image, shard: ShardId, not_found: WireError) -> Result<(), WireError> {
    if image.shard(shard).is_some() {
        let text = format!("the shard exists, but no reachable node serves it (last error: {})", not_found.message);
        return Err(WireError::new(Reason::Unavailable, text));
    }
    if image.shards().any(|other| other.id > shard) { Ok(()) } else { Err(not_found) }
}

#[cfg(test)]
mod tests {
    use thalweg_types::HashRange;

    use super::*;
    use crate::testing::{image, shard};

    #[test]
    fn a_missing_shard_has_expired_only_if_the_catalog_has_moved_past_it() {
        let image = image(1, vec![shard(1, HashRange::FULL, &[0], false)]);
        let confirm = |id| confirm_expiry(&image, ShardId(id), WireError::new(Reason::ShardNotFound, "no such shard"));
        let reasons = [0, 1, 2].map(|id| confirm(id).err().map(|error| error.reason));
        assert_eq!(reasons, [None, Some(Reason::Unavailable), Some(Reason::ShardNotFound)]);
    }
}
