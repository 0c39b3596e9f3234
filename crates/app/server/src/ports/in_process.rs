//! The port on which a node takes the gRPC calls of its own client, such as an append to a shard that it leads.
//!
//! ```text
//!   another node ──► socket, TLS, HTTP/2 ──┬─► router of the public port: access keys, grants, metrics ──► service
//!   this node ─────► in-process port ──────┘
//! ```
//! The port behaves like one HTTP/2 connection. Each call runs in a task of its own, so the call does not see the
//! task-local values of its caller, and does not stall if the caller stops polling.
//!
//! Holds: at most [`STREAMS_MAX`] calls are served at a time. A call is cancelled when its caller drops it. When the node
//! stops, new calls are refused as not applied, and open calls get as much time as those on sockets.

use std::net::Ipv4Addr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::Router;
use futures::FutureExt;
use futures::future::BoxFuture;
use http_body_util::BodyExt;
use hyper::body::{Body as HttpBody, Bytes, Frame};
use parking_lot::Mutex;
use thalweg_access::Peer;
use thalweg_client::Client;
use thalweg_client::internal::HomePort;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::handover::Handover;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;
use tonic::body::Body;
use tower::ServiceExt;

use crate::ports::grpc::{STOP_GRACE, STREAMS_MAX};
use crate::ports::open_requests::{OpenRequest, OpenRequests};
use crate::ports::public::ANSWERS_TIMEOUT;

type CallResult = Result<http::Response<Body>, Status>;

/// Serves the calls of a node's own client. Dropping it closes the port and ends all its calls.
pub struct InProcessPort(Arc<Shared>);

/// The part of the port that the client holds.
struct Shared {
    /// `None` once the port is closed. The services hold the client, so a router that stayed here would never be freed.
    router: Mutex<Option<Router>>,
    /// Services start tasks of their own, which must not depend on the runtime of a caller.
    runtime: Handle,
    slots: Arc<Semaphore>,
    open: OpenRequests,
    ended: CancellationToken,
}

impl InProcessPort {
    /// Makes `client` send its calls for `address`, which the node advertises, to `router`. Call it within the node's runtime.
    pub fn open(client: &Client, address: String, router: Router) -> InProcessPort {
        let port = InProcessPort::new(router);
        client.set_home_port(address, port.0.clone());
        port
    }

    fn new(router: Router) -> InProcessPort {
        InProcessPort(Arc::new(Shared {
            router: Mutex::new(Some(router)),
            runtime: Handle::current(),
            slots: Arc::new(Semaphore::new(STREAMS_MAX as usize)),
            open: OpenRequests::default(),
            ended: CancellationToken::new(),
        }))
    }

    /// Runs `sockets`, which serves the node's clients, and takes new calls until `stop` is true. Streaming calls continue
    /// until `sockets` has returned, because a client's request may be waiting for an append on one of them.
    pub async fn serve_with(self, sockets: impl Future<Output = ()>, mut stop: watch::Receiver<bool>) {
        let own_calls = async {
            let _ = stop.wait_for(|stop| *stop).await.is_ok();
            self.close();
            tokio::select! {
                biased;
                _ = self.0.slots.acquire_many(STREAMS_MAX) => {}
                () = self.0.open.wait_quiet(STOP_GRACE, ANSWERS_TIMEOUT) => {}
            }
        };
        tokio::join!(sockets, own_calls);
    }

    fn close(&self) {
        // The services are dropped after the lock is released.
        let _router = self.0.router.lock().take();
    }
}

impl Drop for InProcessPort {
    fn drop(&mut self) {
        self.close();
        self.0.ended.cancel();
    }
}

impl HomePort for Shared {
    fn replaces_connection(&self) -> bool {
        self.router.lock().is_some()
    }

    fn call(&self, request: http::Request<Body>) -> BoxFuture<'static, CallResult> {
        let router = self.router.lock().clone();
        let Some(router) = router else {
            let refusal = WireError::new(Reason::Unavailable, "this node is shutting down");
            return std::future::ready(Err(Status::from(refusal))).boxed();
        };
        let call = Call { router, slots: self.slots.clone(), ended: self.ended.clone(), _open: self.open.begin() };
        let task = AbortOnDropHandle::new(self.runtime.spawn(call.run(request)));
        async move { task.await.unwrap_or_else(|_| Err(interrupted())) }.boxed()
    }
}

/// A call whose response has not begun.
struct Call {
    router: Router,
    slots: Arc<Semaphore>,
    ended: CancellationToken,
    /// Held, not read.
    _open: OpenRequest,
}

impl Call {
    async fn run(self, request: http::Request<Body>) -> CallResult {
        tokio::select! {
            biased;
            () = self.ended.cancelled() => Err(interrupted()),
            response = self.respond(request) => response,
        }
    }

    async fn respond(&self, mut request: http::Request<Body>) -> CallResult {
        let slot = self.slots.clone().acquire_owned().await.map_err(|_| interrupted())?;
        request.extensions_mut().insert(Peer { ip: Ipv4Addr::LOCALHOST.into(), secure: true });
        let request = without_copies(request).map(|body| self.interruptible(body, None));
        let Ok(response) = self.router.clone().oneshot(request).await;
        Ok(response.map(|body| self.interruptible(Body::new(body), Some(slot))))
    }

    fn interruptible(&self, messages: Body, slot: Option<OwnedSemaphorePermit>) -> Body {
        Body::new(CallBody { messages, ended: Box::pin(self.ended.clone().cancelled_owned()), _slot: slot })
    }
}

/// Lets the service use the buffers into which the client has encoded its requests. Each frame begins with a message,
/// because no connection has cut them.
fn without_copies(mut request: http::Request<Body>) -> http::Request<Body> {
    let handover = Handover::default();
    request.extensions_mut().insert(handover.clone());
    request.map(|body| Body::new(body.map_frame(move |frame| frame.map_data(|framed| handover.pass(framed)))))
}

/// The messages of a call in one direction. They fail when the port has ended, as they would on a closed connection.
struct CallBody {
    messages: Body,
    ended: Pin<Box<WaitForCancellationFutureOwned>>,
    /// Held, not read. A call occupies its slot until its response is dropped.
    _slot: Option<OwnedSemaphorePermit>,
}

impl HttpBody for CallBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if self.ended.as_mut().poll(context).is_ready() {
            return Poll::Ready(Some(Err(interrupted())));
        }
        Pin::new(&mut self.messages).poll_frame(context)
    }
}

/// The error of a call that may have reached its service.
fn interrupted() -> Status {
    WireError::new(Reason::OutcomeUnknown, "the call was interrupted before this node had answered it").into()
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::future::pending;

    use thalweg_proto::grant::Grant;
    use tokio::sync::{Notify, mpsc, oneshot};

    use super::*;

    fn call(port: &Shared) -> BoxFuture<'static, CallResult> {
        port.call(http::Request::new(Body::empty()))
    }

    async fn text_of(response: http::Response<Body>) -> Result<Bytes, axum::Error> {
        axum::body::to_bytes(axum::body::Body::new(response.into_body()), usize::MAX).await
    }

    /// Its responses begin at once and never end.
    fn streaming() -> Router {
        Router::new().fallback(|| async {
            axum::body::Body::from_stream(futures::stream::pending::<Result<Bytes, Infallible>>())
        })
    }

    #[tokio::test]
    async fn a_call_that_is_dropped_is_cancelled() {
        let (arrived, mut arrivals) = mpsc::unbounded_channel();
        let port = InProcessPort::new(Router::new().fallback(move || async move {
            let (_running, cancelled) = oneshot::channel::<()>();
            arrived.send(cancelled).unwrap();
            pending::<()>().await;
        }));
        let open = call(&port.0);
        let cancelled = arrivals.recv().await.unwrap();
        drop(open);
        assert!(cancelled.await.is_err());
    }

    #[tokio::test]
    async fn a_service_does_not_work_under_the_grant_of_its_caller() {
        let port = InProcessPort::new(Router::new().fallback(|| async { Grant::current().is_some().to_string() }));
        let response = Grant::default().run(async { call(&port.0).await }).await.unwrap();
        assert_eq!(text_of(response).await.unwrap(), "false");
    }

    #[tokio::test(start_paused = true)]
    async fn a_call_beyond_the_limit_waits_until_another_has_ended() {
        let port = InProcessPort::new(streaming());
        let mut responses = Vec::new();
        for _ in 0..STREAMS_MAX {
            responses.push(call(&port.0).await.unwrap());
        }
        let mut waiting = call(&port.0);
        assert!(tokio::time::timeout(ANSWERS_TIMEOUT, &mut waiting).await.is_err());
        drop(responses.pop());
        waiting.await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_that_stops_answers_open_calls_and_refuses_new_ones_as_not_applied() {
        let release = Arc::new(Notify::new());
        let released = release.clone();
        let port = InProcessPort::new(Router::new().fallback(move || async move { released.notified().await }));
        let shared = port.0.clone();
        let open = call(&shared);
        let (_stop, stopping) = watch::channel(true);
        let mut serving = tokio::spawn(port.serve_with(async {}, stopping));
        assert!(tokio::time::timeout(2 * STOP_GRACE, &mut serving).await.is_err());

        assert!(!shared.replaces_connection());
        let refused = WireError::from_status(&call(&shared).await.unwrap_err());
        assert_eq!((refused.reason, refused.perhaps_applied()), (Reason::Unavailable, false));
        release.notify_one();
        text_of(open.await.unwrap()).await.unwrap();
        serving.await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn a_streaming_call_fails_only_after_the_clients_of_the_node_have_their_answers() {
        let port = InProcessPort::new(streaming());
        let mut reading = text_of(call(&port.0).await.unwrap()).boxed();
        let (clients_answered, sockets) = oneshot::channel::<()>();
        let (_stop, stopping) = watch::channel(true);
        tokio::spawn(port.serve_with(sockets.map(|_| ()), stopping));
        assert!(tokio::time::timeout(2 * ANSWERS_TIMEOUT, &mut reading).await.is_err());
        drop(clients_answered);
        assert!(reading.await.is_err());
    }

    #[tokio::test]
    async fn a_call_that_is_open_when_the_port_ends_is_perhaps_applied() {
        let port = InProcessPort::new(Router::new().fallback(pending::<()>));
        let open = call(&port.0);
        drop(port);
        assert!(WireError::from_status(&open.await.unwrap_err()).perhaps_applied());
    }
}
