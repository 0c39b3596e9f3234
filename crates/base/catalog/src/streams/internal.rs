//! The stream whose one shard has the lease tables. The cluster places, repairs and moves it like any other.
//!
//! Holds: no operation deletes it, changes its shards, or lets it be read as a stream of records.

use crate::{CatalogOperation, NewStream, Refusal, StreamPatch};

impl CatalogOperation {
    /// Refuses what would harm the lease tables. Operators may choose the leader and the number of replicas.
    pub(crate) fn check_internal(&self) -> Result<(), Refusal> {
        let stream = match self {
            CatalogOperation::CreateStream(wanted) if *wanted != NewStream::named(wanted.name.clone(), 1) => {
                &wanted.name
            }
            CatalogOperation::RestoreStream { definition, .. } => &definition.name,
            CatalogOperation::UpdateStream { stream, patch, .. }
                if **patch != StreamPatch { replication: patch.replication, ..StreamPatch::default() } =>
            {
                stream
            }
            CatalogOperation::DeleteStream { stream, .. }
            | CatalogOperation::TrimStream { stream, .. }
            | CatalogOperation::SplitShard { stream, .. }
            | CatalogOperation::UpdateShardCount { stream, .. }
            | CatalogOperation::SetPartitions { stream, .. }
            | CatalogOperation::RegisterConsumer { stream, .. }
            | CatalogOperation::CreateGroup { stream, .. }
            | CatalogOperation::ChangeJob { stream, .. } => stream,
            _ => return Ok(()),
        };
        if stream.is_internal() { Err(Refusal::StreamInternal { stream: stream.clone() }) } else { Ok(()) }
    }
}
