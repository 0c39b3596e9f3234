//! The Runtime API for one process on this machine, which reaches the cluster as any client does.
//!
//! Runtimes neither sign nor encrypt, know one address, and end when it fails. A relay does all that for them.
//! Holds: it listens only on the loopback interface. Its invocations are lost, and have not failed, when it is dropped.

use std::collections::HashMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::Router;
use axum::extract::Request;
use axum::response::Response;
use axum::serve::ListenerExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use thalweg_access::is_from_page;
use thalweg_client::functions::{Functions, Taken};
use thalweg_proto::errors::{Reason, WireError};
use thalweg_types::Clock;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::runtime_api::{self, Asked};

/// The pause after no node has answered.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// How often the open invocations are looked at.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);

/// Serves one runtime until it is dropped.
pub struct Relay {
    address: SocketAddr,
    state: Arc<State>,
    server: JoinHandle<()>,
}

struct State {
    functions: Functions,
    name: String,
    clock: Arc<dyn Clock>,
    /// The invocations that the runtime has, with their deadlines and their calls to the cluster.
    open: Mutex<HashMap<String, (Instant, BoxFuture<'static, ()>)>>,
    has_asked: AtomicBool,
    is_closing: watch::Sender<bool>,
    trouble: watch::Sender<Option<WireError>>,
}

impl Relay {
    /// Listens on a free port for a runtime of this function. `trouble` gets why the cluster gives no invocation, or `None`
    /// once it answers again.
    pub async fn listen(
        functions: Functions,
        name: &str,
        clock: Arc<dyn Clock>,
        trouble: watch::Sender<Option<WireError>>,
    ) -> io::Result<Relay> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let (address, (open, has_asked, is_closing)) = (listener.local_addr()?, Default::default());
        let state = Arc::new(State { functions, name: name.to_owned(), clock, open, has_asked, is_closing, trouble });
        let served = state.clone();
        let routes = Router::new().fallback(move |request: Request| async move { served.serve(request).await });
        let listener = listener.tap_io(|socket| drop(socket.set_nodelay(true)));
        let server = tokio::spawn(async move { drop(axum::serve(listener, routes).await) });
        Ok(Relay { address, state, server })
    }

    /// The value for `AWS_LAMBDA_RUNTIME_API`.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Whether the runtime has started and asked for an invocation.
    pub fn has_asked(&self) -> bool {
        self.state.has_asked.load(Ordering::Relaxed)
    }

    /// Resolves when an invocation has outlasted its timeout. The cluster has counted it as failed.
    pub async fn timed_out(&self) {
        while self.state.open.lock().values().all(|(deadline, _)| *deadline > Instant::now()) {
            tokio::time::sleep(LOOK_INTERVAL).await;
        }
    }

    /// Takes no further invocation, and resolves when the open ones are answered.
    pub async fn close(&self) {
        self.state.is_closing.send_replace(true);
        while !self.state.open.lock().is_empty() {
            tokio::time::sleep(LOOK_INTERVAL).await;
        }
    }

    /// Lets the open invocations fail. `how` continues the words "the runtime".
    pub async fn runtime_ended(self, how: &str) {
        self.state.is_closing.send_replace(true);
        let open = std::mem::take(&mut *self.state.open.lock());
        for (id, _call) in open {
            let _ = self.state.functions.finish(runtime_api::ended(id, how)).await;
        }
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.server.abort();
        self.state.is_closing.send_replace(true);
        self.state.open.lock().clear();
    }
}

impl State {
    async fn serve(self: Arc<Self>, request: Request) -> Response {
        let (head, body) = request.into_parts();
        let Some((_, asked)) = Asked::of(&head.method, head.uri.path()) else { return runtime_api::unknown_path() };
        if is_from_page(&head.headers) {
            return runtime_api::from_page();
        }
        if asked == Asked::Next {
            self.has_asked.store(true, Ordering::Relaxed);
            let mut is_closing = self.is_closing.subscribe();
            let closing = async { drop(is_closing.wait_for(|is_closing| *is_closing).await) };
            return tokio::select! {
                biased;
                () = closing => std::future::pending().await,
                response = self.next() => response,
            };
        }
        if let Some(finish) = asked.report(&self.name, body).await {
            let id = finish.id.clone();
            // If this fails, the caller learns that the invocation is lost.
            let _ = self.functions.finish(finish).await;
            self.open.lock().remove(&id);
        }
        runtime_api::accepted()
    }

    async fn next(&self) -> Response {
        loop {
            let taken = self.functions.take(&self.name).await;
            let trouble = taken.as_ref().err().cloned();
            let reason = |trouble: &Option<WireError>| trouble.as_ref().map(|error| error.reason);
            // Each refusal is news, so that the supervisor sees whether it lasts.
            let is_refusal = matches!(reason(&trouble), Some(Reason::PermissionDenied | Reason::Unauthenticated));
            self.trouble.send_if_modified(|known| {
                reason(&trouble) != reason(&std::mem::replace(known, trouble.clone())) || is_refusal
            });
            match taken {
                Ok(Some(Taken { invocation, over })) => {
                    let deadline = Instant::now() + Duration::from_millis(invocation.timeout_ms);
                    self.open.lock().insert(invocation.id.clone(), (deadline, over));
                    return runtime_api::invocation(invocation, self.clock.now());
                }
                Ok(None) => {}
                Err(_) => tokio::time::sleep(RETRY_PAUSE).await,
            }
        }
    }
}
