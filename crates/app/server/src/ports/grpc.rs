//! The two gRPC ports: their limits, and the services for other nodes.

use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::Request;
use thalweg_controller::{ClusterImage, ControllerHandle};
use thalweg_proto::permit::CallerPermit;
use thalweg_raft::RaftGroups;
use thalweg_shard::{Directory, Located};
use thalweg_types::{NodeId, ShardId, StreamId};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::watch;
use tonic::service::Routes;
use tonic::transport::Server;
use tonic::transport::server::Connected;

use super::wrong_port::OtherPort;

/// Frames much larger than HTTP/2's default take far less processor time.
pub(crate) const FRAME_BYTES: u32 = 1024 * 1024;
pub(crate) const STREAM_WINDOW_BYTES: u32 = 16 * 1024 * 1024;
pub(crate) const CONNECTION_WINDOW_BYTES: u32 = 32 * 1024 * 1024;
/// Maximum number of concurrent calls on one connection.
pub(crate) const STREAMS_MAX: u32 = 4_096;
pub(crate) const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
pub(crate) const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long open calls may take to end when the node stops.
pub(crate) const STOP_GRACE: Duration = Duration::from_millis(500);

/// These services for callers that may do everything.
pub fn without_access_control(routes: Routes) -> Routes {
    routes.into_axum_router().layer(Extension(CallerPermit::everything())).into()
}

/// The services for other nodes.
pub(crate) fn peer_routes(controller: &ControllerHandle, groups: &RaftGroups, port: OtherPort) -> Routes {
    let mut routes = Routes::builder();
    routes.add_service(groups.service()).add_service(controller.peer_service());
    let turn_away = move |request: Request| {
        let answer = port.refuse(request);
        async { answer }
    };
    routes.routes().into_axum_router().fallback(turn_away).into()
}

/// Serves connections until `stop` is true. Open calls then get `STOP_GRACE` to end.
pub async fn serve<C>(
    incoming: impl futures::Stream<Item = std::io::Result<C>>,
    routes: Routes,
    mut stop: watch::Receiver<bool>,
) where
    C: AsyncRead + AsyncWrite + Connected + Unpin + Send + 'static,
{
    let mut stop_hard = stop.clone();
    let stopping = async move {
        let _ = stop.wait_for(|stop| *stop).await.is_ok();
    };
    let serving = Server::builder()
        .tcp_nodelay(true)
        .max_frame_size(Some(FRAME_BYTES))
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_concurrent_streams(STREAMS_MAX)
        .http2_keepalive_interval(Some(KEEPALIVE_INTERVAL))
        .http2_keepalive_timeout(Some(KEEPALIVE_TIMEOUT))
        .add_routes(routes)
        .serve_with_incoming_shutdown(incoming, stopping);
    let goodbye = async {
        let _ = stop_hard.wait_for(|stop| *stop).await.is_ok();
        tokio::time::sleep(STOP_GRACE).await;
    };
    tokio::select! {
        served = serving => if let Err(error) = served {
            tracing::error!(%error, "a gRPC port stopped serving");
        },
        () = goodbye => {}
    }
}

/// Locates shards and nodes by the newest image.
pub(crate) struct ImageDirectory {
    pub(crate) image: watch::Receiver<Arc<ClusterImage>>,
}

impl Directory for ImageDirectory {
    fn coordinator(&self) -> Option<NodeId> {
        self.image.borrow().controller_leader
    }

    fn locate(&self, stream: StreamId, shard: ShardId) -> Located {
        let image = self.image.borrow().clone();
        // Before its first image a node knows no streams, which does not mean that a stream does not exist.
        if image.catalog.cluster().is_none() {
            return Located::Elsewhere { leader: None };
        }
        let Some(stream) = image.catalog.stream_by_id(stream) else {
            return Located::StreamUnknown;
        };
        match stream.visible_shard(shard) {
            Some(shard) => Located::Elsewhere { leader: image.leader(shard.group) },
            None => Located::ShardUnknown,
        }
    }

    fn public_address(&self, node: NodeId) -> Option<String> {
        self.image.borrow().public_address(node).map(str::to_owned)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_without_its_first_image_does_not_say_that_a_stream_does_not_exist() {
        let directory = ImageDirectory { image: watch::channel(Arc::new(ClusterImage::default())).1 };
        assert_eq!(directory.locate(StreamId(1), ShardId(0)), Located::Elsewhere { leader: None });
    }
}
