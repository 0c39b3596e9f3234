//! The callee's end of the streams between nodes: a gRPC service with one method, a bidirectional stream of
//! raw frames without protobuf.

use std::convert::Infallible;
use std::future::Ready;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::StreamExt;
use http::{Request, Response};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::server::NamedService;

use super::Registry;
use super::request_stream::RequestStream;
use crate::transport::{EXCHANGE, FrameReader, FrameWriter, PeerRefusal, checksum};

/// The gRPC service of the peer transport.
#[derive(Clone)]
pub struct Server {
    registry: Arc<Registry>,
}

/// The service to mount on the peer port.
pub(super) fn server(registry: Arc<Registry>) -> Server {
    Server { registry }
}

impl NamedService for Server {
    const NAME: &'static str = "thalweg.raft.v1.RaftTransport";
}

impl Server {
    fn exchange(&self, request: Request<Body>) -> Result<Response<Body>, Status> {
        if request.uri().path() != EXCHANGE {
            return Err(Status::unimplemented("there is no such method"));
        }
        let identities = self.registry.node.peers.identities();
        let caller = identities.recognise(request.headers()).map_err(refusal)?;
        let from = caller.node;
        let has_checksums = checksum::is_announced(request.headers());
        let requests = FrameReader::new(request.into_body(), has_checksums);
        let answers = RequestStream::new(self.registry.clone(), caller, requests);
        let answers = answers.map(move |frame| if has_checksums { checksum::add(frame) } else { frame });
        let mut response = Response::new(Body::new(FrameWriter::new(answers)));
        if has_checksums {
            checksum::announce(response.headers_mut());
        }
        response.headers_mut().insert(http::header::CONTENT_TYPE, tonic::metadata::GRPC_CONTENT_TYPE);
        identities.write_answer(response.headers_mut(), from);
        Ok(response)
    }
}

/// The status of a refusal. A caller soon tries again if the reason passes by itself.
pub(super) fn refusal(refusal: PeerRefusal) -> Status {
    let status = if refusal.is_passing() { Status::unavailable } else { Status::failed_precondition };
    status(refusal.to_string())
}

impl Service<Request<Body>> for Server {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Ready<Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        std::future::ready(Ok(self.exchange(request).unwrap_or_else(|refusal| refusal.into_http())))
    }
}
