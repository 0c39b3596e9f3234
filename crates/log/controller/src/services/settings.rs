//! Changes the retention, settings and tags of a stream.

use std::time::Duration;

use thalweg_catalog::{CatalogOperation, Edit, RetentionChange};
use thalweg_proto::convert::stream_name;
use thalweg_proto::errors::WireError;
use thalweg_proto::v1::{
    self, StreamSummary, TagStreamRequest, TagStreamResponse, UpdateRetentionRequest, UpdateRetentionResponse,
    UpdateStreamRequest, UpdateStreamResponse,
};
use thalweg_proto::wire;
use thalweg_types::StreamName;
use tokio::time::Instant;

use super::stream::{StreamApi, about, rules};
use super::wait;
use crate::ClusterImage;

/// How long the response to a change of the encryption key waits for the shards, so that the caller's next write uses the
/// new key. After that, the response shows the stream as UPDATING.
const KEY_CHANGE_WAIT: Duration = Duration::from_secs(2);

impl StreamApi {
    pub(super) async fn set_retention(
        &self,
        request: UpdateRetentionRequest,
    ) -> Result<UpdateRetentionResponse, WireError> {
        let change = match request.change() {
            v1::RetentionChange::Unspecified => RetentionChange::Set,
            v1::RetentionChange::Increase => RetentionChange::Increase,
            v1::RetentionChange::Decrease => RetentionChange::Decrease,
        };
        let (stream, hours) = (stream_name(&request.name)?, request.retention_hours);
        let operation = CatalogOperation::SetRetention { stream: stream.clone(), hours, change };
        let stream = self.set(stream, request.stream_id, operation).await?;
        Ok(UpdateRetentionResponse { stream: Some(stream) })
    }

    pub(super) async fn update(&self, request: UpdateStreamRequest) -> Result<UpdateStreamResponse, WireError> {
        let stream = stream_name(&request.name)?;
        let patch = Box::new(wire::patch(request.patch.unwrap_or_default())?);
        let changes_key = patch.encryption_key != Edit::Keep;
        let operation =
            CatalogOperation::UpdateStream { stream: stream.clone(), patch, rules: rules(request.kinesis_rules) };
        let deadline = self.0.deadline();
        self.0.mutate(about(&stream, request.stream_id, operation), deadline).await?;
        if changes_key {
            let is_confirmed = |image: &ClusterImage| {
                image.catalog.stream(&stream).is_none_or(|stream| !stream.encryption.is_changing)
            };
            let deadline = deadline.min(Instant::now() + KEY_CHANGE_WAIT);
            let _ =
                wait::until(&self.0.node.image, deadline, |image| is_confirmed(image).then_some(()), |_| String::new())
                    .await;
        }
        Ok(UpdateStreamResponse { stream: Some(self.summary(&stream)?) })
    }

    pub(super) async fn tag(&self, request: TagStreamRequest) -> Result<TagStreamResponse, WireError> {
        let stream = stream_name(&request.name)?;
        let (set, remove) = (request.set.into_iter().collect(), request.remove.into_iter().collect());
        let operation = CatalogOperation::TagStream { stream: stream.clone(), set, remove };
        let stream = self.set(stream, request.stream_id, operation).await?;
        Ok(TagStreamResponse { stream: Some(stream) })
    }

    /// Carries out a change of settings. Returns the stream as this node then sees it.
    async fn set(&self, stream: StreamName, id: u64, operation: CatalogOperation) -> Result<StreamSummary, WireError> {
        self.0.mutate(about(&stream, id, operation), self.0.deadline()).await?;
        self.summary(&stream)
    }
}
