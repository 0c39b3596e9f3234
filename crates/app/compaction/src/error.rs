//! Why the work on a shard failed, and the time limit of each step.

use std::time::Duration;

use thalweg_client::CallError;
use thalweg_proto::errors::WireError;
use thalweg_shard::read::ReadError;
use thalweg_shard::{AdoptError, BaseError};
use thalweg_types::limits::BASE_BATCHES_MAX;
use thalweg_types::{BatchError, NodeId, ShardId};

/// How long a call to another shard is retried. The other shards of the node wait for their turn meanwhile.
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(10);
const STEP_TIMEOUT: Duration = Duration::from_secs(30);

/// After any of these, the next attempt starts from the replicated state, so it does not matter what was applied.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CompactionError {
    #[error("cannot read the log: {0}")]
    Read(#[from] ReadError),
    #[error("cannot copy a batch: {0}")]
    Batch(#[from] BatchError),
    #[error("cannot write the compacted records: {0}")]
    Base(#[from] BaseError),
    #[error("cannot query the topic's closed shards: {0}")]
    Call(#[from] CallError),
    #[error("the controller did not confirm a request: {0}")]
    Controller(#[from] WireError),
    #[error("cannot copy committed offsets from the closed shards: {0}")]
    Commits(#[from] AdoptError),
    #[error("{0}")]
    Clock(String),
    #[error(
        "the shard's records were written while the clocks were ahead, and cannot be compacted for another {hours} hours: \
         check the clocks, and wait or copy the records to a new topic"
    )]
    FutureRecords { hours: u64 },
    #[error("the closed shard {0} did not return all of its records: check that its replicas are available")]
    AncestorIncomplete(ShardId),
    #[error("the log changed while it was being compacted")]
    Overtaken,
    #[error("a step did not finish within {STEP_TIMEOUT:?}: check the disks and the replicas of the shard")]
    Timeout,
    #[error("compaction needs {mib} MiB of free disk space above the reserve on node {node}: add space or delete data")]
    DiskSpace { node: NodeId, mib: u64 },
    #[error(
        "the shard's live records exceed the maximum of {BASE_BATCHES_MAX} batches (about 32 GiB): split the shard with \
         `thalweg stream scale`, or, if it has one partition, copy the records to a topic with more partitions"
    )]
    TooLarge,
    #[error(
        "reader `{0}` has unhandled records from before the last reshard or restore, which keeps closed shards and \
         tombstones from being deleted: resume, seek or delete the reader"
    )]
    ReaderBehind(String),
}

/// Bounds one step, so that a shard that hangs does not block the others.
pub(crate) async fn in_time<T, E: Into<CompactionError>>(
    step: impl Future<Output = Result<T, E>>,
) -> Result<T, CompactionError> {
    tokio::time::timeout(STEP_TIMEOUT, step).await.map_err(|_| CompactionError::Timeout)?.map_err(Into::into)
}
