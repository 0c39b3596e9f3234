//! The calls of the ClusterService for a cluster whose disks were all rolled back to a snapshot.
//!
//! The controller's leader does the work: see [`thalweg_catalog::rollback`].

use thalweg_catalog::{CatalogOperation, FeatureLevel};
use thalweg_proto::errors::{Reason, WireError, not_upgraded};
use thalweg_proto::v1::{ConfirmRollbackRequest, ConfirmRollbackResponse, DescribeRollbackResponse, ShardPlace};

use super::cluster::ClusterApi;
use super::wait;

/// The most shards that an answer names.
const WAITING_MAX: usize = 10;

impl ClusterApi {
    pub(super) async fn begin_rollback(
        &self,
        request: ConfirmRollbackRequest,
    ) -> Result<ConfirmRollbackResponse, WireError> {
        let ConfirmRollbackRequest { request_id, offset_gap } = request;
        // A snapshot may contain an earlier request. With a constant id, the next rollback would count as its repetition.
        if request_id == 0 {
            return Err(WireError::new(Reason::InvalidArgument, "`request_id` is 0: set it to a random number"));
        }
        let deadline = self.mutator.deadline();
        if wait::confirmed_by(&self.mutator.forwarder, deadline).await?.feature_level() < FeatureLevel::OWNERSHIP {
            return Err(not_upgraded(Reason::InUse, "rollback confirmations"));
        }
        self.mutator.mutate(CatalogOperation::BeginRollback { request: request_id, offset_gap }, deadline).await?;
        Ok(ConfirmRollbackResponse {})
    }

    pub(super) async fn rollback_progress(&self) -> Result<DescribeRollbackResponse, WireError> {
        // An image from before the confirmation has no stale shards, and would report the work as complete.
        let catalog = wait::confirmed_by(&self.mutator.forwarder, self.mutator.deadline()).await?;
        let waiting = catalog.stale_shards().take(WAITING_MAX);
        let waiting = waiting
            .map(|(stream, shard)| ShardPlace { stream_name: stream.name.to_string(), shard_id: shard.id.to_string() });
        Ok(DescribeRollbackResponse { shards_left: catalog.stale_shards().count() as u32, waiting: waiting.collect() })
    }
}
