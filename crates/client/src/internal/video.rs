//! The call that uploads of video make besides their appends.

use thalweg_proto::v1::IndexVideoRequest;

use crate::transport::retry::Idempotency;
use crate::transport::{stub, version};
use crate::{CallError, Client, StreamName};

/// Makes a node update the index of a video stream. A node of an earlier release does nothing.
pub async fn index_video(client: &Client, stream: &StreamName) -> Result<(), CallError> {
    let call = |line| async move {
        version::or_default(stub::video(line).index_video(IndexVideoRequest { stream_name: stream.to_string() }).await)
    };
    client.call(Idempotency::Idempotent, call).await.map(drop)
}
