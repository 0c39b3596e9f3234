//! The Kafka front: Kafka's clients write to any stream, and read topics in consumer groups.
//!
//! ```text
//!   connection ──► wire: frame, bounds, message ──► login ──┬─ produce ──► a batch to each shard
//!                                                           ├─ read ─────► the shards of each partition
//!                                                           ├─ groups ───► members in memory, commits in the shards
//!                                                           └─ metadata, topics
//! ```
//! Any node answers for any partition, and calls the leaders of shards as a client does. The leader of the controller
//! coordinates all groups. Read in this order: [`connection`], [`produce`], [`read`], [`groups`]. All that clients
//! share is divided by [`tenant`].
//!
//! Holds: the requests of a connection are answered in order, and take effect in order in each partition, as in Kafka. The
//! front has no task, timer or memory for a client that is not connected, except for the members of groups and the raised
//! epochs of producers.

mod connection;
mod failure;
mod fair_table;
mod groups;
mod login;
mod metadata;
mod produce;
mod read;
mod tenant;
mod topics;
mod wire;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use ring::digest::{SHA256, digest};
use thalweg_access::{Access, CallCounts};
use thalweg_memory::Budget;
use thalweg_node_handles::NodeHandles;
use thalweg_proto::failure_log::LineLimit;
use thalweg_types::{NodeId, Partitions};

pub use groups::{KafkaMember, RefusedCommit};
pub use metadata::{ClusterView, Listener, NodeAddresses};
pub use read::FetchCompression;

/// The first byte of a connection that speaks Kafka's protocol: that of the length of its first request.
pub const FIRST_BYTE: u8 = 0;

/// What the front needs of its node.
pub struct KafkaParts {
    /// Its id.
    pub id: NodeId,
    /// Its client, its catalog and its clock.
    pub node: NodeHandles,
    /// Access control.
    pub access: Arc<Access>,
    /// Its memory budget. The front uses the shares of the other APIs.
    pub memory: Budget,
    /// Returns the nodes and the leaders as of now.
    pub cluster: Arc<dyn Fn() -> Arc<dyn ClusterView> + Send + Sync>,
    /// How topics are created.
    pub topics: TopicDefaults,
    /// How fetched records are compressed.
    pub fetch_compression: FetchCompression,
}

/// The node's settings for new topics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopicDefaults {
    /// Whether a topic is created when a client first asks for it.
    pub auto_create: bool,
    /// The partitions of a topic whose creator specifies no count.
    pub default_partitions: Partitions,
}

impl Default for TopicDefaults {
    fn default() -> TopicDefaults {
        TopicDefaults { auto_create: false, default_partitions: Partitions(1) }
    }
}

/// The front of one node.
pub struct Kafka {
    parts: KafkaParts,
    coordinator: groups::Coordinator,
    shares: tenant::Shares,
    connections: connection::Connections,
    epochs: produce::Epochs,
    missing: parking_lot::Mutex<topics::missing::MissingTopics>,
    calls: Arc<CallCounts>,
    log: LineLimit,
    draws: AtomicU64,
    /// How often [`Kafka::request_refresh`] was called.
    refreshes: AtomicU64,
}

impl Kafka {
    /// A front without connections.
    pub fn new(parts: KafkaParts) -> Arc<Kafka> {
        let calls = Arc::new(CallCounts::new(wire::APIS.iter().map(|api| api.name)));
        let (coordinator, epochs, log, draws) = Default::default();
        let shares = tenant::Shares::new(&parts.memory);
        let connections = connection::Connections::new(&parts.memory);
        Arc::new(Kafka {
            parts,
            coordinator,
            shares,
            connections,
            epochs,
            missing: Default::default(),
            calls,
            log,
            draws,
            refreshes: AtomicU64::new(0),
        })
    }

    /// The answered requests and their errors.
    pub fn calls(&self) -> Arc<CallCounts> {
        self.calls.clone()
    }

    /// Random bits that do not reveal the node's seed.
    fn draw(&self) -> u128 {
        let count = self.draws.fetch_add(1, Ordering::Relaxed);
        let input = [self.parts.node.seed, count, self.parts.node.clock.now().0].map(u64::to_le_bytes);
        first_bits(input.as_flattened())
    }
}

/// The first 128 bits of the SHA-256 of these bytes.
fn first_bits(bytes: &[u8]) -> u128 {
    u128::from_le_bytes(*digest(&SHA256, bytes).as_ref().first_chunk().expect("it has 32 bytes"))
}
