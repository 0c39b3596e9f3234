//! Observes the cluster: all routing images from every node, and the controller's leader.
//!
//! Holds: each connection counts as a separate observer, because a restarted node may begin with an older
//! image. Images of a stream that is being created are ignored, because its shards do not tile yet.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_checker::{Image, ImageShard, Parent, Position, Reshard};
use thalweg_client::{Client, ClusterDescription, NodeDescription, NodeId, ShardDescription, ShardId, StreamName};
use thalweg_proto::v1::cluster_service_client::ClusterServiceClient;
use thalweg_proto::v1::{StreamStatus, WatchRoutingRequest};
use tokio::task::JoinSet;

use crate::node::{self, public_address};
use crate::record::Recorder;

/// Pause between two attempts to watch a node, and interval of requests to the controller.
const RETRY: Duration = Duration::from_millis(100);
const LOOK: Duration = Duration::from_millis(500);
/// Maximum size of an image.
const IMAGE_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Interval and timeout of keep-alive pings.
const KEEPALIVE: Duration = Duration::from_secs(5);

/// The newest known state of the cluster.
#[derive(Clone, Debug, Default)]
pub(crate) struct View {
    /// The newest revision that any node has sent.
    pub(crate) revision: u64,
    /// All shards of that revision, by id.
    pub(crate) shards: BTreeMap<ShardId, ShardDescription>,
    /// The node that leads the controller.
    pub(crate) controller: Option<NodeId>,
    /// When each shard was first seen.
    first_seen: HashMap<ShardId, u64>,
    /// The ids of the run for those that the cluster uses.
    known_as: KnownAs,
}

/// The id under which the run knows each node, by the one that the cluster uses.
pub(crate) type KnownAs = BTreeMap<NodeId, NodeId>;

/// The ids of a cluster's nodes.
pub(crate) fn known_as(cluster: &ClusterDescription) -> KnownAs {
    let place = |node: &NodeDescription| Some((node.id, node::at(&node.public_address)?));
    cluster.nodes.iter().filter_map(place).collect()
}

impl View {
    /// Shards that accept records.
    pub(crate) fn open_shards(&self) -> impl Iterator<Item = &ShardDescription> {
        self.shards.values().filter(|shard| shard.is_open())
    }

    /// Number of open shards that each node leads.
    pub(crate) fn leaders(&self) -> BTreeMap<NodeId, usize> {
        let mut leaders = BTreeMap::new();
        for leader in self.open_shards().filter_map(|shard| shard.leader) {
            *leaders.entry(self.known_as.get(&leader).copied().unwrap_or(leader)).or_default() += 1;
        }
        leaders
    }

    /// The splits and merges that created these shards.
    pub(crate) fn reshards(&self) -> Vec<Reshard> {
        let mut by_parents: BTreeMap<Vec<ShardId>, Vec<&ShardDescription>> = BTreeMap::new();
        for shard in self.shards.values() {
            let mut parents: Vec<ShardId> = shard.parents().collect();
            parents.sort_unstable();
            if !parents.is_empty() {
                by_parents.entry(parents).or_default().push(shard);
            }
        }
        by_parents.into_iter().map(|(parents, children)| self.reshard(&parents, &children)).collect()
    }

    fn reshard(&self, parents: &[ShardId], children: &[&ShardDescription]) -> Reshard {
        let seen = children.iter().filter_map(|child| self.first_seen.get(&child.id)).min();
        let last = |id: &ShardId| self.shards.get(id).and_then(|shard| shard.ending).map(Position::from);
        Reshard {
            call: 0,
            done: seen.copied().unwrap_or(u64::MAX),
            parents: parents.iter().map(|id| Parent { id: *id, last: last(id) }).collect(),
            children: children.iter().map(|child| (child.id, child.range)).collect(),
        }
    }
}

/// Observes the cluster until it is dropped.
#[derive(Debug)]
pub(crate) struct Observer {
    shared: Arc<Shared>,
    tasks: Mutex<JoinSet<()>>,
}

#[derive(Debug)]
struct Shared {
    stream: StreamName,
    recorder: Arc<Recorder>,
    view: Mutex<View>,
    observers: AtomicU32,
}

impl Observer {
    /// Starts observing the controller's leader, but no node's images.
    pub(crate) fn start(client: Client, stream: &StreamName, recorder: &Arc<Recorder>) -> Observer {
        let (stream, recorder) = (stream.clone(), recorder.clone());
        let shared = Arc::new(Shared { stream, recorder, view: Mutex::default(), observers: AtomicU32::new(0) });
        let mut tasks = JoinSet::new();
        let looking = shared.clone();
        tasks.spawn(async move {
            loop {
                if let Ok(cluster) = client.cluster().describe().await {
                    let mut view = looking.view.lock();
                    view.known_as = known_as(&cluster);
                    view.controller = cluster.controller_leader.and_then(|id| view.known_as.get(&id).copied());
                }
                tokio::time::sleep(LOOK).await;
            }
        });
        Observer { shared, tasks: Mutex::new(tasks) }
    }

    /// Also watches the images of a node. After an error it connects again.
    pub(crate) fn add_node(&self, node: NodeId) {
        let shared = self.shared.clone();
        self.tasks.lock().spawn(async move {
            loop {
                // The call returns whenever the node ends.
                let _ = shared.watch(node).await;
                tokio::time::sleep(RETRY).await;
            }
        });
    }

    /// The newest known state of the cluster.
    pub(crate) fn view(&self) -> View {
        self.shared.view.lock().clone()
    }
}

impl Shared {
    async fn watch(&self, node: NodeId) -> anyhow::Result<()> {
        let endpoint = tonic::transport::Endpoint::new(format!("http://{}", public_address(node)))?
            .connect_timeout(Duration::from_secs(1))
            .http2_keep_alive_interval(KEEPALIVE)
            .keep_alive_timeout(KEEPALIVE)
            .keep_alive_while_idle(true);
        let mut service =
            ClusterServiceClient::new(endpoint.connect().await?).max_decoding_message_size(IMAGE_BYTES_MAX);
        let request = WatchRoutingRequest { stream_name: self.stream.to_string(), accepts_partial: false };
        let mut images = service.watch_routing(request).await?.into_inner();
        let observer = self.observers.fetch_add(1, Ordering::Relaxed);
        while let Some(image) = images.message().await? {
            if image.stream.as_ref().is_some_and(|stream| stream.status() == StreamStatus::Creating) {
                continue;
            }
            let revision = image.revision;
            let shards: Result<Vec<_>, _> = image.shards.into_iter().map(ShardDescription::try_from).collect();
            match shards {
                Ok(shards) => self.note(observer, revision, shards),
                Err(error) => {
                    self.recorder.violation(format!("node {node} sent an image that cannot be decoded: {error}"))
                }
            }
        }
        Ok(())
    }

    fn note(&self, observer: u32, revision: u64, shards: Vec<ShardDescription>) {
        let listed = shards.iter().map(|shard| ImageShard { id: shard.id, range: shard.range, open: shard.is_open() });
        self.recorder.image(Image { observer, revision, shards: listed.collect() });
        let now = self.recorder.now();
        let mut view = self.view.lock();
        for shard in &shards {
            view.first_seen.entry(shard.id).or_insert(now);
        }
        if revision >= view.revision {
            view.revision = revision;
            view.shards = shards.into_iter().map(|shard| (shard.id, shard)).collect();
        }
    }
}
