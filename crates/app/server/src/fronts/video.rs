//! The VideoService, which updates the indexes of video streams for their uploaders.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;
use thalweg_catalog::FeatureLevel;
use thalweg_node_handles::NodeHandles;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::v1::video_service_server::{VideoService, VideoServiceServer};
use thalweg_proto::v1::{IndexVideoRequest, IndexVideoResponse};
use thalweg_types::{StreamId, StreamName};
use tonic::{Request, Response, Status};

use super::{Front, FrontParts};

pub(super) fn front(parts: &FrontParts<'_>) -> Front {
    Front::default().service(VideoServiceServer::new(Indexer { node: parts.node.clone(), updating: Arc::default() }))
}

#[derive(Clone)]
struct Indexer {
    node: NodeHandles,
    /// A node runs one update per stream at a time.
    updating: Arc<Mutex<BTreeSet<StreamId>>>,
}

impl Indexer {
    async fn update(self, name: StreamName, id: StreamId) {
        if let Err(error) = thalweg_video::update_index(&self.node.client, &name, id).await {
            tracing::warn!(stream = %name, %error, "cannot update the index of a video stream; its upload will retry");
        }
        self.updating.lock().remove(&id);
    }
}

#[tonic::async_trait]
impl VideoService for Indexer {
    async fn index_video(&self, request: Request<IndexVideoRequest>) -> Result<Response<IndexVideoResponse>, Status> {
        let catalog = self.node.catalog.borrow().clone();
        let name = request.get_ref().stream_name.parse::<StreamName>().ok();
        let stream = name.and_then(|name| catalog.stream(&name)).filter(|stream| stream.settings.video.is_some());
        let unknown = || WireError::new(Reason::StreamNotFound, "no video stream has this name");
        let stream = stream.ok_or_else(|| self.node.lookup.missing(unknown()))?;
        if self.node.has_level(FeatureLevel::VIDEO_INDEX).await && self.updating.lock().insert(stream.id) {
            // The task completes a slow update even if the uploader stops waiting.
            let _ = tokio::spawn(self.clone().update(stream.name.clone(), stream.id)).await;
        }
        Ok(Response::new(IndexVideoResponse {}))
    }
}
