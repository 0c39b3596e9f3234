//! Finds the replicas that this node leads, for the services that only a leader answers.

use std::sync::Arc;

use thalweg_proto::convert;
use thalweg_proto::errors::WireError;
use thalweg_proto::v1::ShardRef;
use thalweg_types::{ShardId, StreamId};

use super::wire::ErrorMapper;
use super::{Directory, wire};
use crate::append::AppendError;
use crate::host::ShardHost;
use crate::read::ReadError;
use crate::replica::Replica;

/// Tells which shards this node leads. Cheap to clone.
#[derive(Clone)]
pub struct LeaderCheck {
    host: ShardHost,
    pub(super) directory: Arc<dyn Directory>,
}

impl LeaderCheck {
    /// For the shards of this host.
    pub fn new(host: ShardHost, directory: Arc<dyn Directory>) -> LeaderCheck {
        LeaderCheck { host, directory }
    }

    /// The term in which this node leads the shard, or else an error that names the leader.
    pub fn check(&self, stream: StreamId, shard: ShardId) -> Result<u64, WireError> {
        self.leader(stream, shard).map(|replica| replica.status().term)
    }

    /// The replica of a shard, if it leads.
    pub fn leader(&self, stream: StreamId, shard: ShardId) -> Result<Arc<Replica>, WireError> {
        let replica = wire::find(&self.host, &*self.directory, stream, shard)?;
        match replica.status().leading {
            true => Ok(replica),
            false => Err(self.read_error(&replica, replica.not_leader())),
        }
    }

    pub(super) fn replica(&self, shard: Option<&ShardRef>) -> Result<Arc<Replica>, WireError> {
        let (stream, shard) = convert::shard_ref(shard)?;
        self.leader(stream, shard)
    }

    /// The replica of a shard, whether it leads or not.
    pub(super) fn any_replica(&self, shard: Option<&ShardRef>) -> Result<Arc<Replica>, WireError> {
        let (stream, shard) = convert::shard_ref(shard)?;
        wire::find(&self.host, &*self.directory, stream, shard)
    }

    pub(super) fn read_error(&self, replica: &Replica, error: ReadError) -> WireError {
        ErrorMapper { directory: &*self.directory, spec: &replica.spec() }.read(error)
    }

    pub(super) fn append_error(&self, replica: &Replica, error: AppendError) -> WireError {
        ErrorMapper { directory: &*self.directory, spec: &replica.spec() }.append(error)
    }
}
