//! What the handlers need of the cluster: delivery streams by name, and their records.

use std::collections::BTreeMap;

use bytes::Bytes;
use thalweg_aws_protocol::ApiError;
use thalweg_aws_protocol::firehose::DeliveryStream;

use crate::actions::put::Written;

/// The delivery streams of a region.
pub(super) trait DeliveryStreams: Sync {
    /// The delivery stream with this name.
    fn find(&self, name: &str) -> impl Future<Output = Result<Option<DeliveryStream>, ApiError>> + Send;

    /// The types of all sources by the names of their delivery streams.
    fn list(&self) -> impl Future<Output = Result<BTreeMap<String, &'static str>, ApiError>> + Send;

    /// Creates a delivery stream whose name is free, and the stream that clients write to if they do.
    fn create(&self, stream: &DeliveryStream) -> impl Future<Output = Result<(), ApiError>> + Send;

    /// Replaces a delivery stream, unless another request has changed it since `before` was read.
    fn replace(
        &self,
        before: &DeliveryStream,
        after: &DeliveryStream,
    ) -> impl Future<Output = Result<(), ApiError>> + Send;

    /// Deletes a delivery stream, with the stream that clients write to.
    fn delete(&self, stream: &DeliveryStream) -> impl Future<Output = Result<(), ApiError>> + Send;

    /// Whether the caller may set the destination of a delivery stream, and not only describe it.
    fn may_configure(&self, stream: &DeliveryStream) -> bool;

    /// The real status of its encryption; `None` if the description only echoes what the client has requested.
    fn encryption_status(&self, stream: &DeliveryStream) -> Option<&'static str>;

    /// Writes records. Returns an id or an error for each of them, in their order.
    fn put(
        &self,
        stream: &DeliveryStream,
        records: Vec<Bytes>,
    ) -> impl Future<Output = Result<Written<String>, ApiError>> + Send;
}
