//! The gRPC services over a [`ShardHost`]: records for clients, cursors of consumer groups and queues for other nodes, and the
//! restoring of shards.
//!
//! Errors become wire errors in [`wire`] and nowhere else.

mod append_stream;
mod cursor;
mod leader;
mod load;
mod merged;
mod metered_tail;
mod partition;
mod position;
mod queue;
mod record;
mod table;
mod tail_stream;
mod traffic;
mod wire;

use std::sync::Arc;

use thalweg_proto::v1::record_service_server::RecordServiceServer;
use thalweg_types::{NodeId, ShardId, StreamId};

use crate::host::ShardHost;

pub use cursor::{CursorApi, cursor_service};
pub use leader::LeaderCheck;
pub use load::{LoadApi, load_service};
pub use partition::{PartitionApi, partition_service};
pub use queue::{QueueShardApi, queue_shard_service};
pub use record::RecordApi;
pub use table::{TableApi, table_service};
pub use traffic::{TrafficApi, traffic_service};

/// Bytes of one message, either way: the largest batch and room for its frame.
pub const MESSAGE_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Where a shard is that does not run here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Located {
    /// The cluster has no such stream, or has it in another incarnation.
    StreamUnknown,
    /// The stream has no such shard.
    ShardUnknown,
    /// The cluster has it.
    Elsewhere {
        /// The node that leads it, if known.
        leader: Option<NodeId>,
    },
}

/// What a node knows of the rest of the cluster, so that it can redirect callers.
pub trait Directory: Send + Sync + 'static {
    /// Where a shard is, by this node's image of the catalog.
    fn locate(&self, stream: StreamId, shard: ShardId) -> Located;

    /// Where clients reach a node.
    fn public_address(&self, node: NodeId) -> Option<String>;

    /// The node that coordinates Kafka's groups, if this node knows one.
    fn coordinator(&self) -> Option<NodeId> {
        None
    }
}

/// The public service for records.
pub fn record_service(host: ShardHost, directory: Arc<dyn Directory>) -> RecordServiceServer<RecordApi> {
    RecordServiceServer::new(RecordApi::new(host, directory))
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
}
