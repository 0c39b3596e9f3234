//! The sizes of streams: measuring them across nodes, keeping them to their limits, and naming what readers lose.
//!
//! ```text
//!   leaders of shards ──► measure ──┬─► service: sizes, trims, previews
//!                                   ├─► limits: grants for this node's leaders; drops, by the controller's leader
//!                                   └─► loss: events for deletions, whichever API asks for them
//! ```
//! The rules are those of [`SizeLimit`](thalweg_catalog::SizeLimit). Holds: nothing travels between nodes unless a stream
//! has a limit or a quota, or a caller asks.

mod compaction;
pub(crate) mod limits;
mod loss;
mod service;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use thalweg_access::Access;
use thalweg_catalog::{Catalog, Stream, UnhandledRecords};
use thalweg_client::Client;
use thalweg_consumer_groups::{KclLeases, MayRead, kcl_group};
use thalweg_controller::ClusterImage;
use thalweg_node_handles::{ChangeCatalog, Lookup};
use thalweg_proto::v1::{ByteSpan, MeasureShardsRequest, ShardSize, StreamSize};
use thalweg_proto::wire;
use thalweg_shard::{Amount, Replica, ShardBytes, ShardHost};
use thalweg_types::{Clock, NodeId, ShardId, StreamId, UnixMillis};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use crate::core::Core;

/// A node that takes longer is left out of a measurement.
const NODE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a node reads its logs for one measurement, and how much of them. What is left then is reported as unknown.
const READ_TIMEOUT: Duration = Duration::from_millis(1_500);
const READ_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Measures streams for one node. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Sizes {
    host: ShardHost,
    image: watch::Receiver<Arc<ClusterImage>>,
    lookup: Lookup,
    client: Client,
    change: ChangeCatalog,
    clock: Arc<dyn Clock>,
    compaction_window: Duration,
    /// How far the tiering of this node's shards is.
    pub(crate) tiering: Arc<thalweg_tiering::Report>,
    pub(crate) kcl_leases: Arc<KclLeases>,
}

/// The answers of leaders. Around an election two nodes may answer for a shard, which counts once.
#[derive(Default)]
struct Measured(BTreeMap<(StreamId, ShardId), ShardSize>);

impl Measured {
    /// Each shard of a stream; `None` for those without an answer.
    fn shards<'m>(&'m self, stream: &'m Stream) -> impl Iterator<Item = Option<&'m ShardSize>> {
        stream.visible_shards().map(|shard| self.0.get(&(stream.id, shard.id)))
    }

    fn size(&self, stream: &Stream) -> StreamSize {
        let bytes = self.shards(stream).flatten().map(|shard| shard.bytes).sum();
        let unknown_shards = self.shards(stream).filter(|shard| shard.is_none_or(|shard| shard.partial)).count() as u32;
        let full = stream.settings.size_limit.is_some_and(|limit| limit.refuses_at(bytes));
        let tiered_bytes = self.shards(stream).flatten().map(|shard| shard.tiered_bytes).sum();
        let behind = self.shards(stream).flatten().map(|shard| shard.tiering_behind_seconds).max();
        let tiering_behind_seconds = behind.unwrap_or(0);
        let gaps = || stream.tiering.lost.iter().filter(|lost| lost.is_abandoned);
        StreamSize {
            stream_id: stream.id.0,
            bytes,
            unknown_shards,
            full,
            tiered_bytes,
            tiering_behind_seconds,
            abandoned_objects: gaps().count() as u32,
            abandoned_records: gaps().map(|gap| gap.records).sum(),
            compaction: compaction::of_topic(stream, self.shards(stream)),
        }
    }
}

impl Sizes {
    pub(crate) fn new(core: &Core, client: Client, compaction_window: Duration, access: Option<Arc<Access>>) -> Sizes {
        let may_read: MayRead = Box::new(move |table, stream| {
            access.as_ref().is_none_or(|access| access.table_users_may_read(table, stream))
        });
        Sizes {
            host: core.host().clone(),
            image: core.image(),
            kcl_leases: Arc::new(KclLeases::new(client.clone(), core.controller().catalog(), core.clock(), may_read)),
            lookup: core.lookup(),
            client,
            change: Arc::new(core.controller().changer()),
            clock: core.clock(),
            compaction_window,
            tiering: Arc::default(),
        }
    }

    pub(crate) fn catalog(&self) -> Arc<Catalog> {
        self.lookup.catalog.borrow().clone()
    }

    /// The replicas of a stream that lead on this node.
    pub(crate) fn led(&self, stream: &Stream) -> Vec<Arc<Replica>> {
        let here = stream.visible_shards().filter_map(|shard| self.host.replica(stream.id, shard.id));
        here.filter(|replica| replica.is_leading()).collect()
    }

    /// Asks the leaders of all shards of these streams. This node answers last, so that its part is the newest.
    async fn measure(&self, streams: &[Arc<Stream>], mut request: MeasureShardsRequest) -> Measured {
        request.stream_ids = streams.iter().map(|stream| stream.id.0).collect();
        let image = self.image.borrow().clone();
        let shards = streams.iter().flat_map(|stream| stream.visible_shards());
        // The image may not know the newest leaders, so every node with a replica is asked.
        let mut others: BTreeSet<NodeId> = shards.flat_map(|shard| shard.hosts()).collect();
        others.retain(|node| *node != self.host.node_id() && self.host.reaches(*node));
        let deadline = Instant::now() + NODE_TIMEOUT;
        let addresses = others.iter().filter_map(|node| image.public_address(*node));
        let calls: Vec<_> =
            addresses.map(|address| self.client.measure_shards(address, request.clone(), deadline)).collect();
        let mut shards: Vec<ShardSize> = join_all(calls).await.into_iter().flatten().flatten().collect();
        shards.extend(self.measure_here(&request).await);
        Measured(shards.into_iter().map(|size| ((StreamId(size.stream_id), ShardId(size.shard)), size)).collect())
    }

    async fn measure_here(&self, request: &MeasureShardsRequest) -> Vec<ShardSize> {
        let catalog = self.catalog();
        let deadline = Instant::now() + READ_TIMEOUT;
        let mut sizes = Vec::new();
        for id in &request.stream_ids {
            let Some(stream) = catalog.stream_by_id(StreamId(*id)) else { continue };
            let led = self.led(stream);
            let read_bytes = (READ_BYTES_MAX / (led.len() * request.groups.len()).max(1)).max(1);
            for replica in led {
                let measuring =
                    ShardMeasurement { node: self, stream, replica: &replica, request, deadline, read_bytes };
                sizes.push(measuring.run().await);
            }
            if request.after_trim {
                self.host.size_gate().streams.withdraw(&stream.id);
                if let Some(quota) = catalog.quota_of_stream(&stream.name) {
                    self.host.size_gate().quotas.withdraw(&quota.name);
                }
            }
        }
        sizes
    }
}

/// Answers a request for one shard.
struct ShardMeasurement<'a> {
    node: &'a Sizes,
    stream: &'a Stream,
    replica: &'a Replica,
    request: &'a MeasureShardsRequest,
    deadline: Instant,
    /// How much is read for each group.
    read_bytes: usize,
}

impl ShardMeasurement<'_> {
    async fn run(&self) -> ShardSize {
        let mut has_older = false;
        if let Some(before_ms) = self.request.before_ms {
            has_older = self.in_time(self.replica.has_records_before(UnixMillis(before_ms))).await.unwrap_or(true);
            self.in_time(self.replica.count_bytes()).await;
        }
        let older = match self.request.before_ms.filter(|_| has_older && self.request.with_older) {
            Some(before_ms) => {
                self.in_time(self.replica.amount_before(UnixMillis(before_ms))).await.unwrap_or_default()
            }
            None => Amount::default(),
        };
        let mut unhandled = Vec::new();
        for group in &self.request.groups {
            let unknown = || UnhandledRecords { group: group.clone(), records: 0, has_more: true };
            unhandled.push(wire::to_unhandled(self.unhandled(group).await.unwrap_or_else(unknown)));
        }
        unhandled.retain(|unhandled| unhandled.records > 0 || unhandled.has_more);
        let spans = if self.request.with_spans { self.replica.byte_spans() } else { Vec::new() };
        let spans = spans.into_iter().map(|span| ByteSpan { since_ms: span.since.0, bytes: span.bytes }).collect();
        let ShardBytes { bytes, is_partial } = self.replica.size();
        let key = (self.stream.id, self.replica.spec().shard);
        // The extent is read again below, so that its bytes are not older than this answer.
        let cold = self.replica.extent().cold();
        let is_counted = cold.is_empty() || self.node.tiering.has_counted(key, cold.start);
        ShardSize {
            stream_id: self.stream.id.0,
            shard: key.1.0,
            bytes,
            partial: is_partial || self.request.after_trim && !is_counted,
            spans,
            unhandled,
            has_older,
            older_records: older.records,
            older_bytes: older.bytes,
            compaction: compaction::of_shard(self.stream, self.replica, self.node.compaction_window),
            tiered_bytes: self.replica.extent().tiered_bytes(),
            tiering_behind_seconds: self.node.tiering.behind(key, self.node.clock.now()).as_secs(),
        }
    }

    async fn unhandled(&self, group: &str) -> Option<UnhandledRecords> {
        let before = UnixMillis(self.request.before_ms.unwrap_or(u64::MAX));
        let name = group.strip_prefix(UnhandledRecords::KCL_PREFIX);
        let positions = self.request.applications.iter().find(|positions| name == Some(&positions.application));
        let application = positions.map(|positions| kcl_group(positions, self.replica.spec().shard));
        let reader = self.stream.groups.get(group).or(application.as_ref())?;
        let unhandled = self.in_time(self.replica.unhandled(reader, before, self.read_bytes)).await?;
        Some(UnhandledRecords { group: group.to_owned(), ..unhandled })
    }

    async fn in_time<T, E>(&self, read: impl Future<Output = Result<T, E>>) -> Option<T> {
        if Instant::now() >= self.deadline {
            return None;
        }
        timeout_at(self.deadline, read).await.ok()?.ok()
    }
}
