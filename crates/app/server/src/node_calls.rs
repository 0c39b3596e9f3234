//! The connections of the public port that are left for other nodes when clients have used up theirs.
//!
//! Nodes pass on the records that clients send to the wrong node. If a node refused these calls, clients that only keep
//! connections open there would stop the producers of all other nodes. Any program can open such a connection, so it is
//! on trial until a call on it is signed with the key of the cluster's nodes.
//!
//! Holds: a client is served on none of these connections. Few are on trial at the same time, and each for
//! [`TRIAL_TIMEOUT`] at most. If there are too many, one of the address with the most of them ends, so that a
//! machine that opens connections all the time does not keep a node on another machine out.

use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;
use http::header::CONTENT_TYPE;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use parking_lot::Mutex;
use thalweg_access::Peer;
use thalweg_proto::errors::{Reason, WireError};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tower::ServiceExt;

use crate::access::grpc_access::{CallerAddress, NodeKeyCheck};
use crate::descriptors::{self, Port, TOO_MANY_FILES};
use crate::ports::grpc::{
    CONNECTION_WINDOW_BYTES, FRAME_BYTES, KEEPALIVE_INTERVAL, KEEPALIVE_TIMEOUT, STOP_GRACE, STREAM_WINDOW_BYTES,
    STREAMS_MAX,
};
use crate::ports::open_requests::OpenRequests;
use crate::tls::{Lacking, TLS_HANDSHAKE, Tls};

/// How long a connection may take until a node has shown its key. A node calls as soon as it is connected.
const TRIAL_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a node that stops waits for the answers to calls that have arrived.
const ANSWERS_TIMEOUT: Duration = Duration::from_secs(5);
/// What a client is told that got through to one of these connections.
const FULL: &str = "this node has too many connections open, and currently accepts requests only from \
    other nodes; try again, or use another node";

/// Serves calls of nodes until `stop` is true, and returns when those that arrived before are answered.
pub(crate) async fn serve(
    port: Port,
    router: Router,
    nodes: NodeKeyCheck,
    tls: Option<Tls>,
    mut stop: watch::Receiver<bool>,
) {
    let serving = Arc::new(Serving { router, nodes, tls, trials: Trials::default(), open: OpenRequests::default() });
    let (mut connections, stop_connections) = (JoinSet::new(), stop.clone());
    loop {
        tokio::select! {
            (socket, from) = port.accept() => {
                let trial = serving.trials.begin(from.ip(), descriptors::trials_max());
                let connection = serving.clone().connection(socket, trial.clone(), stop_connections.clone());
                let (serving, refusals) = (serving.clone(), port.refusals().clone());
                connections.spawn(async move {
                    connection.await;
                    if serving.trials.end(&trial) {
                        refusals.note(TOO_MANY_FILES);
                    }
                });
            }
            Some(_) = connections.join_next() => {}
            _ = stop.wait_for(|stop| *stop) => break,
        }
    }
    tokio::select! {
        () = async { while connections.join_next().await.is_some() {} } => {}
        () = serving.open.wait_quiet(STOP_GRACE, ANSWERS_TIMEOUT) => {}
    }
    connections.abort_all();
}

struct Serving {
    router: Router,
    nodes: NodeKeyCheck,
    tls: Option<Tls>,
    trials: Trials,
    open: OpenRequests,
}

impl Serving {
    async fn connection(self: Arc<Self>, socket: TcpStream, trial: Arc<Trial>, stop: watch::Receiver<bool>) {
        let overdue = async {
            tokio::time::sleep(TRIAL_TIMEOUT).await;
            if !trial.passed.load(Relaxed) {
                return;
            }
            std::future::pending().await
        };
        tokio::select! {
            () = trial.ended.cancelled() => {}
            () = overdue => {}
            () = self.secure(socket, &trial, stop) => {}
        }
    }

    async fn secure(&self, socket: TcpStream, trial: &Arc<Trial>, stop: watch::Receiver<bool>) {
        // Begins before the connection is judged, so that no change is missed.
        let changed = self.tls.as_ref().map(Tls::clients_changed);
        let judged_anew = async {
            match changed {
                Some(changed) => changed.await,
                None => std::future::pending().await,
            }
        };
        let mut first = [0];
        if socket.set_nodelay(true).is_err() || !matches!(socket.peek(&mut first).await, Ok(1)) {
            return;
        }
        match &self.tls {
            Some(tls) if first[0] == TLS_HANDSHAKE => {
                if let Ok((secured, lacking)) = tls.accept(socket).await {
                    self.http_on(secured, trial, (true, lacking), judged_anew, stop).await;
                }
            }
            tls => {
                let lacking = tls.as_ref().and_then(Tls::lacking_in_plain);
                self.http_on(socket, trial, (false, lacking), judged_anew, stop).await;
            }
        }
    }

    async fn http_on(
        &self,
        io: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        trial: &Arc<Trial>,
        (secure, lacking): (bool, Option<Lacking>),
        judged_anew: impl Future<Output = ()>,
        mut stop: watch::Receiver<bool>,
    ) {
        let (caller, peer) = (CallerAddress::new(trial.ip), Peer { ip: trial.ip, secure });
        let service = service_fn(|mut request: http::Request<Incoming>| {
            request.extensions_mut().insert(caller.clone());
            request.extensions_mut().insert(peer);
            let waiting = self.open.begin();
            let is_of_node = self.nodes.accepts(request.uri().path(), request.headers());
            if is_of_node {
                self.trials.pass(trial);
            }
            let router = self.router.clone();
            async move {
                let answer = match lacking {
                    Some(lacking) => Ok(lacking.refuse(request.map(Body::new))),
                    None if is_of_node => router.oneshot(request).await,
                    None => Ok(refuse(request.map(Body::new))),
                };
                drop(waiting);
                answer
            }
        });
        let http = http();
        let mut connection = pin!(http.serve_connection(TokioIo::new(io), service));
        tokio::select! {
            _ = connection.as_mut() => return,
            () = judged_anew => {}
            _ = stop.wait_for(|stop| *stop) => {}
        }
        connection.as_mut().graceful_shutdown();
        let _ = tokio::time::timeout(ANSWERS_TIMEOUT, connection).await.is_ok();
    }
}

fn http() -> auto::Builder<TokioExecutor> {
    let mut http = auto::Builder::new(TokioExecutor::new());
    http.http1().timer(TokioTimer::new()).header_read_timeout(TRIAL_TIMEOUT);
    http.http2()
        .timer(TokioTimer::new())
        .max_frame_size(FRAME_BYTES)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_concurrent_streams(STREAMS_MAX)
        .keep_alive_interval(KEEPALIVE_INTERVAL)
        .keep_alive_timeout(KEEPALIVE_TIMEOUT);
    http
}

/// Answers a client in its protocol, with an error that makes it try again.
fn refuse(request: Request) -> Response {
    let content_type = request.headers().get(CONTENT_TYPE);
    if content_type.is_some_and(|value| value.as_bytes().starts_with(b"application/grpc")) {
        return Status::from(WireError::new(Reason::Unavailable, FULL)).into_http();
    }
    thalweg_aws_api::unavailable(&request.into_parts().0, FULL)
}

/// A connection that a node has yet to show its key on.
#[derive(Debug)]
struct Trial {
    ip: IpAddr,
    passed: AtomicBool,
    ended: CancellationToken,
}

/// The connections on trial, the oldest first.
#[derive(Default)]
struct Trials(Mutex<Vec<Arc<Trial>>>);

impl Trials {
    /// Adds a connection from `ip`, and ends another one if there are `max` already.
    fn begin(&self, ip: IpAddr, max: usize) -> Arc<Trial> {
        let mut open = self.0.lock();
        if open.len() >= max {
            let addresses: Vec<IpAddr> = open.iter().map(|trial| trial.ip).collect();
            open.remove(first_to_end(&addresses)).ended.cancel();
        }
        let trial = Arc::new(Trial { ip, passed: AtomicBool::new(false), ended: CancellationToken::new() });
        open.push(trial.clone());
        trial
    }

    /// Keeps the connection of a node.
    fn pass(&self, trial: &Arc<Trial>) {
        if !trial.passed.swap(true, Relaxed) {
            self.remove(trial);
        }
    }

    /// Forgets a connection that has ended. Returns whether it was refused.
    fn end(&self, trial: &Arc<Trial>) -> bool {
        self.remove(trial);
        !trial.passed.load(Relaxed)
    }

    fn remove(&self, trial: &Arc<Trial>) {
        self.0.lock().retain(|open| !Arc::ptr_eq(open, trial));
    }
}

/// The oldest connection of the address that has the most.
fn first_to_end(addresses: &[IpAddr]) -> usize {
    let count = |address: &IpAddr| addresses.iter().filter(|other| *other == address).count();
    let most = addresses.iter().map(count).max();
    addresses.iter().position(|address| Some(count(address)) == most).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    const FLOOD: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 9));
    const NODE: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 1));

    #[test]
    fn a_flood_of_connections_does_not_end_the_one_of_a_node_elsewhere() {
        let trials = Trials::default();
        let first = trials.begin(FLOOD, 4);
        let node = trials.begin(NODE, 4);
        let others: Vec<_> = (0..100).map(|_| trials.begin(FLOOD, 4)).collect();
        assert!(first.ended.is_cancelled() && !node.ended.is_cancelled());
        assert_eq!(others.iter().filter(|trial| !trial.ended.is_cancelled()).count(), 3);
    }

    #[test]
    fn a_node_that_has_shown_its_key_takes_no_place_and_stays() {
        let trials = Trials::default();
        let node = trials.begin(NODE, 1);
        trials.pass(&node);
        let stranger = trials.begin(NODE, 1);
        assert!(!node.ended.is_cancelled() && !stranger.ended.is_cancelled());
        assert!(!trials.end(&node) && trials.end(&stranger), "only the stranger was refused");
        assert!(trials.0.lock().is_empty());
    }
}
