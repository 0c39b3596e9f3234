//! The public port: one listener for all protocols that clients use.
//!
//! ```text
//!   first byte 0x16 ──► TLS, ALPN h2 or http/1.1 ─┐
//!   anything else ──────────────────────────────►├─► first byte 0 ─────────────────────────► Kafka
//!                                                 ├─► HTTP/1.1 or HTTP/2 by its first bytes
//!                                                 │      content type application/grpc* ──► gRPC
//!                                                 └────► everything else ────────────────► Kinesis
//! ```
//! Holds: a connection that does not reveal its protocol in time is closed. The number of connections is
//! bounded: further ones are closed at once. So is their [memory](super::connection_memory).
//! No connection delays another. When the node stops in order,
//! every request that has arrived is answered, for as long as [`ANSWERS_TIMEOUT`]: [`super::open_requests`].

use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use axum::{BoxError, Router};
use http::header::CONTENT_TYPE;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use socket2::{SockRef, TcpKeepalive};
use thalweg_access::Peer;
use thalweg_kafka::{Kafka, Listener};
use thalweg_lambda::ConnectionEnd;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, watch};
use tokio::task::JoinSet;
use tower::ServiceExt;

use crate::access::grpc_access::{CallerAddress, GrpcAccess};
use crate::descriptors::Port;
use crate::health::isolation::Isolation;
use crate::ports::connection_memory::bodies::CountedRequest;
use crate::ports::connection_memory::{Connection, ConnectionMemory};
use crate::ports::gathered_writes::gather_writes;
use crate::ports::grpc::{FRAME_BYTES, KEEPALIVE_INTERVAL, KEEPALIVE_TIMEOUT, STOP_GRACE, STREAMS_MAX};
use crate::ports::open_requests::OpenRequests;
use crate::ports::protocol_timeout;
use crate::tls::{Lacking, TLS_HANDSHAKE, Tls};

/// Maximum number of open connections.
const CONNECTIONS_MAX: usize = 16_384;
/// How long the port waits for evicted connections to close. Some of them may belong to another port.
const CLOSING_TIMEOUT: Duration = Duration::from_millis(20);
/// The most that a client can make the node buffer during a TLS handshake.
const HANDSHAKE_BYTES: usize = 64 * 1024;
/// Timeout for the first byte, for the TLS handshake, and for the bytes that distinguish HTTP/1.1 from HTTP/2.
const GREETING_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for the head of the next HTTP/1.1 request after an answer. It is longer than SDKs (60 to 90 s) and load
/// balancers (up to 600 s) keep an idle connection, so that they close it and not the node. Otherwise a request that is
/// sent at this moment would fail.
const HEAD_TIMEOUT: Duration = Duration::from_secs(620);
/// How long a node waits for the answers to requests that have arrived, before it closes their connections.
pub(super) const ANSWERS_TIMEOUT: Duration = Duration::from_secs(5);
/// Keeps an idle connection in the tables of NATs and load balancers, some of which forget it after a minute. The client's
/// next request would otherwise wait for its whole timeout.
const TCP_KEEPALIVE: TcpKeepalive =
    TcpKeepalive::new().with_time(Duration::from_secs(20)).with_interval(Duration::from_secs(10));

/// Routes gRPC calls that are authorized to one router, and all other requests to the other.
pub(crate) fn by_content_type(grpc: Router, kinesis: Router, grpc_access: GrpcAccess) -> Router {
    let grpc_access = Arc::new(grpc_access);
    Router::new().fallback(move |request: Request| {
        let is_grpc = is_grpc(&request);
        let (grpc, kinesis, grpc_access) = (grpc.clone(), kinesis.clone(), grpc_access.clone());
        async move {
            if is_grpc {
                return grpc_access.serve(request, grpc).await;
            }
            match kinesis.oneshot(request).await {
                Ok(response) => response,
                Err(never) => match never {},
            }
        }
    })
}

/// Whether the client speaks gRPC.
pub(crate) fn is_grpc(request: &Request) -> bool {
    request.headers().get(CONTENT_TYPE).is_some_and(|value| value.as_bytes().starts_with(b"application/grpc"))
}

/// The connections of clients, and the room for more. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct Connections {
    free: Arc<Semaphore>,
    memory: Arc<ConnectionMemory>,
    isolation: Option<watch::Receiver<Isolation>>,
}

impl Connections {
    pub(crate) fn new(memory: Arc<ConnectionMemory>) -> Connections {
        Connections { free: Arc::new(Semaphore::new(CONNECTIONS_MAX)), memory, isolation: None }
    }

    /// Closes the connections of HTTP clients after each answer while the node is cut off. AWS's APIs have no redirects,
    /// so only a new connection lets a load balancer or DNS choose another node.
    pub(crate) fn closed_during(self, isolation: watch::Receiver<Isolation>) -> Connections {
        Connections { isolation: Some(isolation), ..self }
    }

    /// The number of open connections.
    pub(crate) fn open(&self) -> usize {
        CONNECTIONS_MAX - self.free.available_permits()
    }
}

/// Serves until `stop` is true; returns when all requests that arrived before are answered. The rest of
/// the node must run until then.
pub(crate) async fn serve(
    port: Port,
    room: Connections,
    router: Router,
    kafka: Option<(Arc<Kafka>, Listener)>,
    tls: Option<Tls>,
    mut stop: watch::Receiver<bool>,
) {
    let serving = Arc::new(Serving {
        router,
        kafka,
        tls,
        http: http(&room.memory),
        open: OpenRequests::default(),
        isolation: room.isolation.clone(),
    });
    let (mut connections, stop_connections) = (JoinSet::new(), stop.clone());
    loop {
        tokio::select! {
            (socket, permit) = accept(&port, &room) => {
                let memory = room.memory.clone();
                connections.spawn(serving.clone().connection(socket, permit, memory, stop_connections.clone()));
            }
            () = port.running_short() => {
                // Until the descriptors are free, each further connection would close more of the others.
                let closing = room.memory.free_descriptors();
                let closed = async {
                    for _ in 0..closing {
                        connections.join_next().await;
                    }
                };
                let _ = tokio::time::timeout(CLOSING_TIMEOUT, closed).await;
            }
            Some(_) = connections.join_next() => {}
            _ = async { stop.wait_for(|stop| *stop).await.is_ok() } => break,
        }
    }
    drop(port);
    // Idle connections end at once, busy ones after their answers. Calls that continue although their
    // answer has begun are subscriptions: they are cut, and the client resumes at another node.
    tokio::select! {
        () = async { while connections.join_next().await.is_some() {} } => {}
        () = serving.open.wait_quiet(STOP_GRACE, ANSWERS_TIMEOUT) => {}
    }
    connections.abort_all();
}

async fn accept(port: &Port, room: &Connections) -> (TcpStream, OwnedSemaphorePermit) {
    loop {
        let (socket, _) = port.accept().await;
        match room.free.clone().try_acquire_owned() {
            Ok(permit) => return (socket, permit),
            Err(_) => port.refusals().note("clients have too many connections open"),
        }
    }
}

struct Serving {
    router: Router,
    /// With the port that this is for its clients.
    kafka: Option<(Arc<Kafka>, Listener)>,
    tls: Option<Tls>,
    http: auto::Builder<TokioExecutor>,
    open: OpenRequests,
    isolation: Option<watch::Receiver<Isolation>>,
}

fn http(memory: &ConnectionMemory) -> auto::Builder<TokioExecutor> {
    let mut http = auto::Builder::new(TokioExecutor::new());
    http.http1().timer(TokioTimer::new()).header_read_timeout(HEAD_TIMEOUT).max_buf_size(memory.buffer_bytes());
    http.http2()
        .timer(TokioTimer::new())
        .max_frame_size(FRAME_BYTES)
        .initial_stream_window_size(memory.window_bytes() / 2)
        .initial_connection_window_size(memory.window_bytes())
        .max_concurrent_streams(STREAMS_MAX)
        .keep_alive_interval(KEEPALIVE_INTERVAL)
        .keep_alive_timeout(KEEPALIVE_TIMEOUT);
    http
}

impl Serving {
    async fn connection(
        self: Arc<Self>,
        socket: TcpStream,
        _room: OwnedSemaphorePermit,
        memory: Arc<ConnectionMemory>,
        stop: watch::Receiver<bool>,
    ) {
        let (Ok(()), Ok(peer)) = (tune(&socket), socket.peer_addr()) else { return };
        let memory = memory.admit(peer.ip());
        tokio::select! {
            () = self.by_protocol(socket, peer.ip(), &memory, stop) => memory.release(),
            () = memory.evicted() => tracing::debug!(%peer, "closing a connection to free its memory or descriptor"),
        }
    }

    async fn by_protocol(&self, socket: TcpStream, ip: IpAddr, memory: &Arc<Connection>, stop: watch::Receiver<bool>) {
        let mut first = [0];
        let greeted = tokio::time::timeout(GREETING_TIMEOUT, socket.peek(&mut first)).await;
        if !matches!(greeted, Ok(Ok(1))) {
            return;
        }
        // Begins before the connection is judged, so that no change is missed.
        let changed = self.tls.as_ref().map(Tls::clients_changed);
        let judged_anew = async {
            match changed {
                Some(changed) => changed.await,
                None => std::future::pending().await,
            }
        };
        match &self.tls {
            Some(tls) if first[0] == TLS_HANDSHAKE => {
                let buffers = memory.charge(HANDSHAKE_BYTES);
                let handshake = tokio::time::timeout(GREETING_TIMEOUT, tls.accept(socket)).await;
                drop(buffers);
                let Ok(Ok((mut secured, lacking))) = handshake else { return };
                let peer = Peer { ip, secure: true };
                // A client that has agreed on HTTP may wait for the server to begin.
                let first = async {
                    secured.get_ref().1.alpn_protocol().is_none() && secured.fill_buf().await.is_ok_and(is_kafka)
                };
                match tokio::time::timeout(GREETING_TIMEOUT, first).await {
                    Ok(true) => self.kafka_on(secured, peer, memory, lacking, judged_anew, stop).await,
                    Ok(false) => self.http_on(secured, peer, memory, lacking, judged_anew, stop).await,
                    Err(_) => {}
                }
            }
            tls => {
                let lacking = tls.as_ref().and_then(Tls::lacking_in_plain);
                let peer = Peer { ip, secure: false };
                match is_kafka(&first) {
                    true => self.kafka_on(socket, peer, memory, lacking, judged_anew, stop).await,
                    false => self.http_on(socket, peer, memory, lacking, judged_anew, stop).await,
                }
            }
        }
    }

    async fn kafka_on(
        &self,
        io: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        peer: Peer,
        memory: &Arc<Connection>,
        lacking: Option<Lacking>,
        judged_anew: impl Future<Output = ()> + Send,
        mut stop: watch::Receiver<bool>,
    ) {
        let Some((kafka, listener)) = self.kafka.clone() else {
            return tracing::debug!("a Kafka client connected, but the `kafka` setting is off");
        };
        memory.release_memory();
        // The connection ends as soon as its request is answered.
        let _open = self.open.begin();
        let end = async {
            tokio::select! {
                () = judged_anew => {}
                _ = async { stop.wait_for(|stop| *stop).await.is_ok() } => {}
            }
        };
        // On the heap, so that other connections do not have its size.
        Box::pin(kafka.serve(io, Some(memory.clone()), peer, listener, lacking.map(Lacking::for_kafka), end)).await;
    }

    async fn http_on(
        &self,
        io: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        peer: Peer,
        memory: &Arc<Connection>,
        lacking: Option<Lacking>,
        judged_anew: impl Future<Output = ()>,
        mut stop: watch::Receiver<bool>,
    ) {
        let (router, open) = (self.router.clone(), self.open.clone());
        let (_until_closed, end) = watch::channel(());
        let caller = CallerAddress::new(peer.ip);
        let charged = memory.clone();
        let plain_request = Arc::new(Notify::new());
        let arrived = plain_request.clone();
        let service = service_fn(move |request: http::Request<Incoming>| {
            let (counted, mut request) = CountedRequest::begin(&charged, request.map(Body::new));
            request.extensions_mut().insert(caller.clone());
            request.extensions_mut().insert(peer);
            request.extensions_mut().insert(ConnectionEnd(end.clone()));
            if !is_grpc(&request) {
                arrived.notify_one();
            }
            let (router, waiting) = (router.clone(), open.begin());
            async move {
                let answer = match lacking {
                    Some(lacking) => Ok(lacking.refuse(request)),
                    None => router.oneshot(request).await,
                };
                drop(waiting);
                answer.map(|response| counted.respond(response))
            }
        });
        let (io, silent) = protocol_timeout::detect_silence(io, memory.clone(), GREETING_TIMEOUT);
        let (io, flusher) = gather_writes(io);
        let mut connection = pin!(self.http.serve_connection(TokioIo::new(io), service));
        let limit = tokio::select! {
            ended = flusher.drive(connection.as_mut()) => return note_end(ended),
            () = silent => return tracing::debug!("timed out detecting the protocol of a connection"),
            () = judged_anew => {
                tracing::debug!("closing a connection, because the cluster's authentication requirements have changed");
                ANSWERS_TIMEOUT
            }
            // The fronts end their long answers themselves.
            true = is_sent_away(&plain_request, self.isolation.clone()) => Duration::MAX,
            // [`serve`] limits this time.
            _ = stop.wait_for(|stop| *stop) => Duration::MAX,
        };
        connection.as_mut().graceful_shutdown();
        if let Ok(ended) = tokio::time::timeout(limit, flusher.drive(connection)).await {
            note_end(ended);
        }
    }
}

fn tune(socket: &TcpStream) -> std::io::Result<()> {
    socket.set_nodelay(true)?;
    SockRef::from(socket).set_tcp_keepalive(&TCP_KEEPALIVE)
}

/// Returns true once a connection has had a request that is not a gRPC call, and the node is cut off. gRPC calls end with
/// an error that sends their clients elsewhere.
async fn is_sent_away(plain_request: &Notify, isolation: Option<watch::Receiver<Isolation>>) -> bool {
    let Some(mut isolation) = isolation else { return false };
    plain_request.notified().await;
    isolation.wait_for(Isolation::sends_clients_away).await.is_ok()
}

fn is_kafka(first_bytes: &[u8]) -> bool {
    first_bytes.first() == Some(&thalweg_kafka::FIRST_BYTE)
}

fn note_end(ended: Result<(), BoxError>) {
    if let Err(error) = ended {
        tracing::debug!(%error, "a connection ended");
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
    use tokio::net::TcpListener;
    use tokio::sync::Notify;
    use tokio::time::Instant;

    use super::*;
    use crate::descriptors::{DescriptorShare, Refusals};

    fn memory() -> Arc<ConnectionMemory> {
        ConnectionMemory::new(&thalweg_memory::Budget::default())
    }

    fn connection() -> DuplexStream {
        let (ours, theirs) = tokio::io::duplex(64 * 1024);
        let serving = Serving {
            router: Router::new(),
            kafka: None,
            tls: None,
            http: http(&memory()),
            open: OpenRequests::default(),
            isolation: None,
        };
        tokio::spawn(async move {
            let (_node, stop) = watch::channel(false);
            let ip = Ipv4Addr::LOCALHOST.into();
            let peer = Peer { ip, secure: false };
            serving.http_on(theirs, peer, &memory().admit(ip), None, std::future::pending(), stop).await;
        });
        ours
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_that_does_not_say_what_it_speaks_is_closed() {
        for said in ["", "P", "PRI * HTTP/2.0\r\n"] {
            let (mut ours, since) = (connection(), Instant::now());
            ours.write_all(said.as_bytes()).await.unwrap();
            let mut answer = Vec::new();
            let closed = tokio::time::timeout(2 * GREETING_TIMEOUT, ours.read_to_end(&mut answer)).await;
            assert!(closed.is_ok(), "{said:?} is open after {:?}", since.elapsed());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_that_has_said_it_stays_open() {
        let mut ours = connection();
        for _ in 0..3 {
            ours.write_all(b"GET / HTTP/1.1\r\nhost: localhost\r\n\r\n").await.unwrap();
            let mut answer = [0; 12];
            ours.read_exact(&mut answer).await.unwrap();
            assert_eq!(&answer, b"HTTP/1.1 404");
            tokio::time::sleep(GREETING_TIMEOUT + Duration::from_secs(1)).await;
            let mut rest = vec![0; 4_096];
            assert!(ours.read(&mut rest).await.unwrap() > 0, "the rest of the answer");
        }
    }

    #[tokio::test]
    async fn a_node_that_is_cut_off_answers_an_http_request_and_then_closes_the_connection() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let isolation = watch::Sender::new(Isolation::Total);
        let stop = watch::Sender::new(false);
        let port = Port::new(listener, DescriptorShare::Clients, Refusals::default());
        let connections = Connections::new(memory()).closed_during(isolation.subscribe());
        tokio::spawn(serve(
            port,
            connections,
            Router::new().fallback(async || "answered"),
            None,
            None,
            stop.subscribe(),
        ));
        client.write_all(b"GET / HTTP/1.1\r\nhost: localhost\r\n\r\n").await.unwrap();
        let mut answer = String::new();
        tokio::time::timeout(HEAD_TIMEOUT / 10, client.read_to_string(&mut answer)).await.unwrap().unwrap();
        assert!(answer.ends_with("answered"), "{answer}");
    }

    #[tokio::test]
    async fn an_idle_connection_is_probed_before_a_nat_forgets_it() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let socket = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        tune(&socket).unwrap();
        let socket = SockRef::from(&socket);
        assert!(socket.keepalive().unwrap() && socket.tcp_keepalive_time().unwrap() < Duration::from_secs(30));
    }

    #[tokio::test]
    async fn a_request_that_has_arrived_is_answered_although_the_node_stops() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let (arrived, release) = (Arc::new(Notify::new()), Arc::new(Notify::new()));
        let (at_handler, at_release) = (arrived.clone(), release.clone());
        let router = Router::new().fallback(move || async move {
            at_handler.notify_one();
            at_release.notified().await;
            "answered"
        });
        let stop = watch::Sender::new(false);
        let port = Port::new(listener, DescriptorShare::Clients, Refusals::default());
        let mut serving = tokio::spawn(serve(port, Connections::new(memory()), router, None, None, stop.subscribe()));
        let mut client = TcpStream::connect(address).await.unwrap();
        client.write_all(b"GET / HTTP/1.1\r\nhost: localhost\r\n\r\n").await.unwrap();
        arrived.notified().await;
        stop.send_replace(true);
        let ended = tokio::time::timeout(2 * STOP_GRACE, &mut serving).await;
        assert!(ended.is_err(), "it is waited for, longer than for what follows something");
        release.notify_one();
        let mut answer = String::new();
        client.read_to_string(&mut answer).await.unwrap();
        assert!(answer.starts_with("HTTP/1.1 200") && answer.ends_with("answered"), "{answer}");
        serving.await.unwrap();
    }
}
