//! What carries a call to a node: an HTTP/2 connection, or the port of the node in this process.
//!
//! Holds: both carry the same request, with its credentials, grant and timeout. No code above this layer depends on which
//! of them is used.

use std::sync::Arc;
use std::task::{Context, Poll};

use futures::future::BoxFuture;
use futures::{FutureExt, TryFutureExt};
use http_body_util::BodyExt;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::transport::{Channel, Error};

use crate::internal::HomePort;
use crate::transport::liveness::Liveness;
use crate::transport::session::SessionLink;

/// An open HTTP/2 connection.
#[derive(Clone)]
pub(crate) struct WatchedChannel {
    pub(super) channel: Channel,
    pub(crate) liveness: Liveness,
}

/// The transport of the calls to one node.
#[derive(Clone)]
pub(crate) enum Link {
    Socket(WatchedChannel),
    InProcess(Arc<dyn HomePort>),
    /// One of the others, for a client that may have to exchange its token first.
    WithSession(Box<SessionLink>),
}

impl Service<http::Request<Body>> for Link {
    type Response = http::Response<Body>;
    type Error = Status;
    type Future = BoxFuture<'static, Result<http::Response<Body>, Status>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Status>> {
        match self {
            Link::Socket(watched) => watched.channel.poll_ready(context).map_err(to_status),
            Link::InProcess(_) | Link::WithSession(_) => Poll::Ready(Ok(())),
        }
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        match self {
            Link::Socket(watched) => {
                let liveness = watched.liveness.clone();
                let response = watched.channel.call(request).map_err(to_status);
                response.map_ok(|response| response.map(|body| noting_progress(body, liveness))).boxed()
            }
            Link::InProcess(port) => HomePort::call(&**port, request),
            Link::WithSession(link) => SessionLink::clone(link).send(request).boxed(),
        }
    }
}

/// The HTTP/2 library postpones its ping whenever the application reads a frame, even one that arrived long ago.
fn noting_progress(body: Body, liveness: Liveness) -> Body {
    Body::new(body.map_frame(move |frame| {
        liveness.note_progress(0);
        frame
    }))
}

/// The conversion that tonic applies itself. It keeps the cause, which shows whether the request was sent.
fn to_status(error: Error) -> Status {
    Status::from_error(Box::new(error))
}
