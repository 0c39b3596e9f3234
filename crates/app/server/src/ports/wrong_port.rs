//! Answers to clients that call a port that is not for them: they name the right one.

use std::sync::Arc;

use axum::extract::Request;
use axum::response::Response;
use thalweg_controller::ClusterImage;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_types::NodeId;
use tokio::sync::watch;
use tonic::Status;

use super::public::is_grpc;

/// A port that clients may take for the public one.
#[derive(Clone)]
pub(crate) struct OtherPort {
    /// What it is for.
    pub(crate) purpose: &'static str,
    pub(crate) node: NodeId,
    pub(crate) image: watch::Receiver<Arc<ClusterImage>>,
}

impl OtherPort {
    /// Whether a request comes from a client that speaks gRPC or uses the Kinesis API.
    pub(crate) fn is_for_clients(request: &Request) -> bool {
        is_grpc(request) || request.headers().contains_key("x-amz-target")
    }

    /// The answer to such a request.
    pub(crate) fn refuse(&self, request: Request) -> Response {
        let image = self.image.borrow().clone();
        let public = image.public_address(self.node).map_or_else(
            || "the public port (4567 by default)".to_owned(),
            |address| format!("{address}, the public port of this node"),
        );
        refuse(request, Reason::InvalidArgument, &format!("this port is for {}: use {public}", self.purpose))
    }
}

/// Refuses a request in the protocol that its client speaks.
pub(crate) fn refuse(request: Request, reason: Reason, why: &str) -> Response {
    if is_grpc(&request) {
        return Status::from(WireError::new(reason, why)).into_http();
    }
    thalweg_aws_api::refusal(&request.into_parts().0, why)
}

#[cfg(test)]
mod tests {
    use axum::body::Body;

    use super::*;

    #[tokio::test]
    async fn clients_of_every_kind_learn_which_port_is_theirs() {
        let (_, image) = watch::channel(Arc::default());
        let port = OtherPort { purpose: "other nodes", node: NodeId(1), image };
        let says = "this port is for other nodes: use the public port (4567 by default)";
        let request = |header, value| Request::post("/").header(header, value).body(Body::empty()).unwrap();
        let grpc = port.refuse(request("content-type", "application/grpc+proto"));
        let status = Status::from_header_map(grpc.headers()).unwrap();
        assert!(status.message().starts_with(says), "{status:?}");
        let kinesis = port.refuse(request("x-amz-target", "Kinesis_20131202.ListStreams"));
        assert_eq!(kinesis.status(), 400);
        let body = axum::body::to_bytes(kinesis.into_body(), 1_000).await.unwrap();
        assert!(String::from_utf8_lossy(&body).contains(says), "{body:?}");
    }
}
