//! Refuses a backup without a majority by a program of an earlier release, if the backup would shorten large headers or
//! forget that records were deleted.
//!
//! The shards cannot distinguish the reads of such a backup from those of consumers. The node that returns the stream's
//! definition therefore queries the reachable replicas first.
//!
//! Holds: the check needs no leader, and ends before the program gives up its request.

use std::sync::Arc;
use std::time::Duration;

use futures::{FutureExt, StreamExt, stream};
use thalweg_catalog::Stream;
use thalweg_client::backup::Survivors;
use thalweg_client::{Client, Position};
use thalweg_controller::EarlierBackupCheck;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_types::ShardId;
use tokio::time::timeout;

/// A node that does not respond within this time counts as lost.
const CALL_TIMEOUT: Duration = Duration::from_secs(1);
/// The program waits three seconds for the definition.
const CHECK_TIMEOUT: Duration = Duration::from_millis(2_500);
/// Shards that are queried at the same time.
const SHARDS_MAX: usize = 64;
const UNCHECKED: &str = "could not be checked in time, and may have large headers or deleted records";

/// The check for the backup service, with the node's client.
pub(super) fn check(client: &Client) -> EarlierBackupCheck {
    let client = client.with_request_timeout(CALL_TIMEOUT);
    Arc::new(move |stream: Arc<Stream>| check_stream(client.clone(), stream).boxed())
}

async fn check_stream(client: Client, stream: Arc<Stream>) -> Result<(), WireError> {
    let obstacle = match timeout(CHECK_TIMEOUT, find_obstacle(&client, &stream)).await {
        Ok(None) => return Ok(()),
        Ok(Some(obstacle)) => obstacle,
        Err(_) => UNCHECKED,
    };
    let name = &stream.name;
    let text =
        format!("stream `{name}` {obstacle}, which this version of the program cannot back up: upgrade the program");
    Err(WireError::new(Reason::InvalidArgument, text))
}

/// What the stream has that the program cannot save, as a part of a sentence.
async fn find_obstacle(client: &Client, stream: &Stream) -> Option<&'static str> {
    let Ok(survivors) = client.backups().survivors(&stream.name, stream.id).await else { return Some(UNCHECKED) };
    let lookups = Vec::from_iter(stream.shards.iter().map(|shard| find_in_shard(&survivors, shard.id)));
    let found: Vec<Option<&'static str>> = stream::iter(lookups).buffer_unordered(SHARDS_MAX).collect().await;
    found.into_iter().flatten().next()
}

/// `None` also if no replica is readable, because the program then saves nothing of the shard.
async fn find_in_shard(survivors: &Survivors, shard: ShardId) -> Option<&'static str> {
    let replicas = survivors.of_shard(shard).await;
    if replicas.read(Position::TrimHorizon, 1).await.is_ok_and(|page| page.has_large_headers) {
        return Some("has records with large headers");
    }
    (!replicas.start_offsets().await.is_empty()).then_some("has deleted records")
}
