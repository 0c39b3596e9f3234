//! Marks the gRPC responses that a cut-off node derives from its last catalog, so that clients can prefer another node.
//!
//! The node does not refuse these calls, because a recovery needs them when most nodes are lost.

use axum::Router;
use axum::extract::Request;
use axum::http::HeaderValue;
use axum::middleware::{Next, from_fn};
use thalweg_proto::errors::OUTDATED_VIEW_HEADER;
use tokio::sync::watch;

use crate::health::isolation::Isolation;

/// Marks descriptions and refusals while the node is cut off.
pub(crate) fn marked(grpc: Router, isolation: watch::Receiver<Isolation>) -> Router {
    grpc.layer(from_fn(move |request: Request, next: Next| {
        let is_outdated = *isolation.borrow() != Isolation::None;
        async move {
            let describes = is_outdated && is_description(request.uri().path());
            let mut response = next.run(request).await;
            // A response with a message has its status in the trailers.
            if describes || is_outdated && response.headers().contains_key("grpc-status") {
                response.headers_mut().insert(OUTDATED_VIEW_HEADER, HeaderValue::from_static("true"));
            }
            response
        }
    }))
}

/// `DescribeCluster` is exempt, because its response shows the isolation itself.
fn is_description(path: &str) -> bool {
    ["/Describe", "/List", "/Get"].iter().any(|verb| path.contains(verb)) && !path.ends_with("/DescribeCluster")
}
