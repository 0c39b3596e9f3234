//! Refuses a backup without a majority by a program of an earlier release, if the backup would shorten large headers or
//! forget that records were deleted.
//!
//! The shards cannot distinguish the reads of such a backup from those of consumers. The node that returns the stream's
//! definition therefore queries the reachable replicas first.
//!
//! Holds: the program is refused only if a replica has reported an obstacle. The check needs no leader, and ends before
//! the program gives up its request. A node that does not respond delays no query to another node.

use std::sync::Arc;
use std::time::Duration;

use futures::stream::{self, FuturesUnordered};
use futures::{FutureExt, StreamExt};
use thalweg_catalog::Stream;
use thalweg_client::backup::Survivors;
use thalweg_client::{Client, Position};
use thalweg_controller::EarlierBackupCheck;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_types::ShardId;
use tokio::time::timeout;

/// The program waits three seconds for the definition.
const CHECK_TIMEOUT: Duration = Duration::from_secs(2);
/// Shards that are queried at the same time on each node.
const SHARDS_MAX: usize = 64;
const UNCHECKED: &str = "not all replicas could be checked for large headers and deleted records, which a program of \
                         an earlier release cannot back up; its backup continues";

/// What the program cannot save.
#[derive(Clone, Copy)]
enum Obstacle {
    LargeHeaders,
    DeletedRecords,
}

/// The check for the backup service, with the node's client.
pub(super) fn check(client: &Client) -> EarlierBackupCheck {
    let client = client.clone();
    Arc::new(move |stream: Arc<Stream>| check_stream(client.clone(), stream).boxed())
}

async fn check_stream(client: Client, stream: Arc<Stream>) -> Result<(), WireError> {
    refuse_if_found(stream.name.as_str(), find_obstacle(&client, &stream)).await
}

/// An incomplete search refuses nothing, because this backup may be the only way to save the records.
async fn refuse_if_found(name: &str, search: impl Future<Output = Option<Obstacle>>) -> Result<(), WireError> {
    let what = match timeout(CHECK_TIMEOUT, search).await {
        Ok(Some(Obstacle::LargeHeaders)) => "records with large headers",
        Ok(Some(Obstacle::DeletedRecords)) => "deleted records",
        Ok(None) => return Ok(()),
        Err(_) => {
            tracing::warn!(stream = name, "{UNCHECKED}");
            return Ok(());
        }
    };
    let text =
        format!("stream `{name}` has {what}, which this version of the program cannot back up: upgrade the program");
    Err(WireError::new(Reason::InvalidArgument, text))
}

async fn find_obstacle(client: &Client, stream: &Stream) -> Option<Obstacle> {
    let nodes = match client.backups().each_node(&stream.name, stream.id).await {
        Ok(nodes) => nodes,
        Err(error) => {
            tracing::warn!(stream = stream.name.as_str(), %error, "{UNCHECKED}");
            return None;
        }
    };
    let searches = FuturesUnordered::from_iter(nodes.iter().map(|node| find_on_node(node, stream)));
    first_found(searches).await
}

async fn find_on_node(node: &Survivors, stream: &Stream) -> Option<Obstacle> {
    let shards = Vec::from_iter(stream.shards.iter().map(|shard| shard.id));
    let searches = stream::iter(shards).map(|shard| find_in_shard(node, shard)).buffer_unordered(SHARDS_MAX);
    first_found(searches).await
}

/// `None` also if the node has no readable replica of the shard.
async fn find_in_shard(node: &Survivors, shard: ShardId) -> Option<Obstacle> {
    let replica = node.of_shard(shard).await;
    if replica.read(Position::TrimHorizon, 1).await.is_ok_and(|page| page.has_large_headers) {
        return Some(Obstacle::LargeHeaders);
    }
    (!replica.start_offsets().await.is_empty()).then_some(Obstacle::DeletedRecords)
}

/// Returns at the first obstacle, without waiting for the other searches.
async fn first_found(mut searches: impl futures::Stream<Item = Option<Obstacle>> + Unpin) -> Option<Obstacle> {
    loop {
        if let Some(obstacle) = searches.next().await? {
            return Some(obstacle);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use super::*;

    /// The first node never responds, the second reports nothing, and the third reports `found`.
    async fn check_with_frozen_node(found: Option<Obstacle>) -> Result<(), WireError> {
        let nodes = [pending().boxed(), ready(None).boxed(), ready(found).boxed()];
        refuse_if_found("orders", first_found(FuturesUnordered::from_iter(nodes))).await
    }

    #[tokio::test(start_paused = true)]
    async fn a_frozen_node_neither_causes_a_refusal_nor_hides_what_another_node_reports() {
        check_with_frozen_node(None).await.unwrap();
        let refusal = check_with_frozen_node(Some(Obstacle::DeletedRecords)).await.unwrap_err();
        assert!(refusal.to_string().contains("has deleted records"), "{refusal}");
    }
}
