//! Reads one partition of a compacted topic by offset, through the bases and logs of its shards.
//!
//! Holds: the pages contain the records that a Kafka consumer receives, once and in the order of their offsets. After an
//! error or a cancellation, the next call continues at the same offset.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use thalweg_proto::convert::to_shard_ref;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::v1::{PartitionRead, ReadPartitionsRequest, ReadPartitionsResponse, SeekPartitionResponse};
use thalweg_types::{HashKey, Partition, ShardId, StreamId, StreamName, UnixMillis};
use tokio::time::Instant;

use super::partition_chain::{PartitionChain, PartitionRoute, Routed};
use crate::routing::Routing;
use crate::{CallError, Client};

/// A wait must end before the attempt of its call does.
const WAIT_MAX: Duration = Duration::from_secs(2);
/// The pause after a request without progress, for example because the child of a sealed shard is not known yet.
const STALL_PAUSE: Duration = Duration::from_millis(50);

/// The next records of a partition.
#[derive(Clone, Debug)]
pub struct PartitionPage {
    /// The shard that returned them.
    pub shard: ShardId,
    /// Base batches and ordinary batches, each with the arrival time of its log entry. There may be none.
    pub batches: Vec<(Bytes, UnixMillis)>,
    /// Only the partition's records with these offsets belong to the page.
    pub offsets: Range<u64>,
    /// Whether the shards had no further record.
    pub is_at_end: bool,
}

/// Pages through a partition. It skips offsets that have expired or were deleted.
#[derive(Clone, Debug)]
pub struct PartitionReader {
    client: Client,
    routing: Routing,
    stream: StreamId,
    /// Every shard of the partition contains it.
    hash_key: HashKey,
    route: Option<PartitionRoute>,
    read: PartitionRead,
    removed_until: u64,
}

impl PartitionReader {
    /// Reads from the offset that [`Client::seek_partition`] has found, and continues through later splits and merges.
    pub fn following(
        client: &Client,
        name: &StreamName,
        partition: Partition,
        found: &SeekPartitionResponse,
    ) -> Result<PartitionReader, CallError> {
        let hash_key = found.hash_key.parse::<HashKey>().map_err(|error| CallError::BadAnswer(error.to_string()))?;
        Ok(PartitionReader {
            client: client.clone(),
            routing: client.routing(name),
            stream: StreamId(found.stream_id),
            hash_key,
            route: None,
            read: PartitionRead { partition: partition.into(), offset: found.offset, ..PartitionRead::default() },
            removed_until: 0,
        })
    }

    /// The next page, of about `max_bytes`. At the end of the partition, it waits up to `wait` for a record.
    pub async fn next(&mut self, max_bytes: u32, wait: Duration) -> Result<PartitionPage, CallError> {
        self.read.max_bytes = max_bytes.max(1);
        let deadline = Instant::now() + WAIT_MAX + self.client.request_timeout();
        loop {
            let chain = self.chain().await?;
            if !self.route.is_some_and(|route| chain.0.contains(&route.shard)) {
                self.move_to(chain.search());
            }
            let route = self.route.ok_or_else(|| self.stalled())?;
            let before = (self.route, self.read.offset);
            let request = ReadPartitionsRequest {
                shard: Some(to_shard_ref(self.stream, route.shard)),
                partitions: vec![self.read],
                max_bytes: self.read.max_bytes,
                wait_ms: wait.min(WAIT_MAX).as_millis() as u32,
                follower_index: None,
            };
            let calls = self.client.partitions(self.routing.stream(), WAIT_MAX + self.client.request_timeout());
            let page = match calls.read(request).await {
                // The next image no longer lists a shard that was deleted.
                Err(error) if error.reason() == Some(Reason::ShardNotFound) => None,
                response => self.take(&chain, route, response?)?,
            };
            if let Some(page) = page {
                return Ok(page);
            }
            if (self.route, self.read.offset) == before {
                if Instant::now() >= deadline {
                    return Err(self.stalled());
                }
                tokio::time::sleep(STALL_PAUSE).await;
            }
        }
    }

    async fn chain(&self) -> Result<PartitionChain, CallError> {
        let timeout = self.client.request_timeout();
        let image =
            self.routing.known_of(Some(self.stream), timeout).await.map_err(|error| error.into_call_error(timeout))?;
        let shards = std::iter::successors(image.shard_for(self.hash_key), |shard| {
            shard.parents().filter_map(|id| image.shard(id)).find(|parent| parent.range.contains(self.hash_key))
        });
        Ok(PartitionChain(shards.map(|shard| shard.id).collect()))
    }

    /// Advances past a response. `None` if the response has nothing for the caller.
    fn take(
        &mut self,
        chain: &PartitionChain,
        route: PartitionRoute,
        response: ReadPartitionsResponse,
    ) -> Result<Option<PartitionPage>, CallError> {
        let missing =
            || CallError::BadAnswer(format!("{} did not report partition {}", route.shard, self.read.partition));
        let progress = *response.partitions.first().ok_or_else(missing)?;
        let from = self.read.offset;
        let routed = chain.check(route, from, &progress);
        let expired_until = if routed == Routed::Expired { progress.in_parents_until } else { 0 };
        self.removed_until = self.removed_until.max(progress.removed_until).max(expired_until);
        if from < self.removed_until {
            self.read.offset = self.removed_until;
            self.move_to(chain.search());
            return Ok(None);
        }
        let progress = match routed {
            Routed::Here(progress) => progress,
            Routed::Elsewhere(other) => {
                self.move_to(Some(other));
                return Ok(None);
            }
            Routed::Expired => return Ok(None),
        };
        self.read.offset = progress.offset;
        self.read.index = progress.index;
        if let Some(child) = chain.after(route.shard, response.is_sealed, &progress) {
            self.move_to(Some(child));
        }
        let is_at_end = chain.ends_with(route.shard) && !response.is_sealed && progress.offset >= progress.end;
        let batches = response.batches.into_iter().zip(response.arrived_ms.into_iter().map(UnixMillis)).collect();
        let offsets = from..progress.offset;
        let page = PartitionPage { shard: route.shard, batches, offsets, is_at_end };
        Ok((is_at_end || !page.offsets.is_empty()).then_some(page))
    }

    fn move_to(&mut self, route: Option<PartitionRoute>) {
        self.route = route;
        self.read.index = 0;
    }

    fn stalled(&self) -> CallError {
        let PartitionRead { partition, offset, .. } = self.read;
        let text = format!(
            "no shard of `{}` serves offset {offset} of partition {partition} at the moment: check `thalweg status`, and \
             try again",
            self.routing.stream()
        );
        CallError::Refused(WireError::new(Reason::Unavailable, text))
    }
}
