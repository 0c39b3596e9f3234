//! The logs about whose oldest records this node decides: those of the shards that it leads, and those that it loads.
//!
//! A standby cluster loads its shards for months, so they are tiered like the others.

pub(crate) mod compacted;

use std::sync::Arc;

use thalweg_catalog::{ByteSpan, ReplicaSpec};
use thalweg_raft::ProposeError;

use crate::agreement::AgreementError;
use crate::command::ShardCommand;
use crate::host::ShardHost;
use crate::load::LoadError;
use crate::load::loading_log::LoadingLog;
use crate::read::{ColdRecords, DataPage, ReadError, data_from};
use crate::replica::Replica;
use crate::replica::machine::SharedState;
use crate::state::{Extent, TierChange};

/// The log of one shard.
#[derive(Clone)]
pub struct LedLog(Kind);

#[derive(Clone)]
enum Kind {
    Replica(Arc<Replica>),
    Loading(LoadingLog),
}

/// Why a log was not changed, or may not have been.
#[derive(Debug, thiserror::Error)]
pub enum ChangeError {
    /// Its group has not taken the change.
    #[error(transparent)]
    Propose(#[from] ProposeError),
    /// A replica may hide records that the change would remove.
    #[error("on hold: {0}")]
    Held(#[from] AgreementError),
    /// It is being loaded, and cannot be written.
    #[error(transparent)]
    Load(#[from] LoadError),
}

impl ShardHost {
    /// Lets the replicas of this node read tiered records. Only the first call counts.
    pub fn read_cold_from(&self, cold: Arc<dyn ColdRecords>) {
        let _ = self.host().node.cold.set(cold);
    }

    /// The logs that this node leads or loads.
    pub async fn led_logs(&self) -> Vec<LedLog> {
        let mut logs = self.logs().await;
        logs.retain(|log| log.replica().is_none_or(|replica| replica.is_leading()));
        logs
    }

    /// All logs on this node. Those that it only follows refuse changes.
    pub async fn logs(&self) -> Vec<LedLog> {
        let mut logs = Vec::from_iter(self.host().replicas().into_iter().map(|replica| LedLog(Kind::Replica(replica))));
        for spec in self.host().loading_specs() {
            logs.extend(LoadingLog::open(self.shared(), spec).await.ok().map(|log| LedLog(Kind::Loading(log))));
        }
        logs
    }
}

impl LedLog {
    /// What the catalog says of the shard.
    pub fn spec(&self) -> Arc<ReplicaSpec> {
        match &self.0 {
            Kind::Replica(replica) => replica.spec(),
            Kind::Loading(log) => log.spec(),
        }
    }

    /// The replica, unless the shard is being loaded.
    pub fn replica(&self) -> Option<&Arc<Replica>> {
        match &self.0 {
            Kind::Replica(replica) => Some(replica),
            Kind::Loading(_) => None,
        }
    }

    fn state(&self) -> &SharedState {
        match &self.0 {
            Kind::Replica(replica) => replica.state(),
            Kind::Loading(log) => log.state(),
        }
    }

    /// Where its records are.
    pub fn extent(&self) -> Extent {
        self.state().with(|state| state.extent())
    }

    /// Whether it is being loaded and has had no batch yet. Nothing of it can be tiered, and it may not accept a change.
    pub fn awaits_first_batch(&self) -> bool {
        matches!(self.0, Kind::Loading(_)) && self.extent().last.is_none_or(|last| last.record_count == 0)
    }

    /// When its local bytes arrived.
    pub fn byte_spans(&self) -> Vec<ByteSpan> {
        self.state().ledger().byte_spans()
    }

    /// Waits until [`Self::extent`] contains all changes so far, also those of earlier leaders. Fails unless the replicas
    /// agree on the records, because the caller is about to replace them with what this replica shows.
    pub async fn confirm(&self) -> Result<(), ReadError> {
        match &self.0 {
            Kind::Replica(replica) => {
                replica.read_barrier().await?;
                Ok(replica.require_agreement(replica.extent().last.map_or(0, |last| last.index)).await?)
            }
            Kind::Loading(_) => Ok(()),
        }
    }

    /// The batches from a local index on: up to `max_bytes`, but at least one if there is any.
    pub async fn read(&self, from: u64, max_bytes: usize) -> Result<DataPage, ReadError> {
        match &self.0 {
            Kind::Replica(replica) => data_from(replica, from, max_bytes).await,
            Kind::Loading(log) => log.read(from, max_bytes).await,
        }
    }

    /// Applies a change on all replicas, unless another one came first.
    pub async fn change(&self, change: TierChange) -> Result<(), ChangeError> {
        match &self.0 {
            Kind::Replica(replica) => {
                if let TierChange::Cut { last, .. } = change {
                    replica.require_agreement(last.index).await?;
                }
                Ok(replica.change_tiered(change).await?)
            }
            Kind::Loading(log) => Ok(log.shorten(|at| ShardCommand::Tier { change, at }).await?),
        }
    }
}
