//! Ends a statement that its user has cancelled, whose time is over, or whose connection is gone.

use std::collections::HashMap;
use std::io;
use std::sync::{Arc, Weak};
use std::time::Duration;

use datafusion_postgres::pgwire::api::{ClientInfo, ConnectionHandle};
use datafusion_postgres::pgwire::error::{PgWireError, PgWireResult};
use datafusion_postgres::pgwire::messages::startup::SecretKey;
use futures::channel::oneshot;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::io::Interest;
use tokio::net::TcpStream;
use tokio::time::Instant;

use super::errors::{CANCELLED, error, refusal};
use crate::SqlError;
use crate::limits::stopping::Running;
use crate::process::Process;

/// How often a connection is checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// What a second connection shows to cancel the statement of another one, as psql does at Ctrl-C.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct CancelKey {
    id: i32,
    secret: Vec<u8>,
}

impl CancelKey {
    pub(super) fn new(id: i32, secret: &SecretKey) -> CancelKey {
        CancelKey { id, secret: secret.to_bytes().to_vec() }
    }

    pub(super) fn give_to(&self, peer: &mut impl ClientInfo) {
        let secret = SecretKey::Bytes(self.secret.clone().into());
        peer.set_pid_and_secret_key(self.id, secret.as_i32().map_or(secret, SecretKey::I32));
    }
}

/// The processes of the open connections.
#[derive(Default)]
pub(super) struct Cancellable(Mutex<HashMap<CancelKey, Weak<Process>>>);

impl Cancellable {
    pub(super) fn insert(&self, key: CancelKey, process: &Arc<Process>) {
        let mut processes = self.0.lock();
        processes.retain(|_, process| process.strong_count() > 0);
        processes.insert(key, Arc::downgrade(process));
    }

    pub(super) async fn cancel(&self, key: &CancelKey) {
        let process = self.0.lock().get(key).and_then(Weak::upgrade);
        if let Some(process) = process {
            process.cancel().await;
        }
    }
}

/// Lets a cancellation, a timeout or a panic end a statement, which may take several messages, with an error.
pub(super) struct Interruption {
    handle: Arc<ConnectionHandle>,
    cancelled: Option<oneshot::Receiver<()>>,
    /// How long the steps of the statement have taken. Waiting for the client between them does not count.
    spent: Duration,
}

impl Interruption {
    pub(super) fn new(handle: Arc<ConnectionHandle>) -> Interruption {
        Interruption { handle, cancelled: None, spent: Duration::ZERO }
    }

    pub(super) async fn step<T>(
        &mut self,
        timeout: Option<Duration>,
        work: impl Future<Output = PgWireResult<T>>,
    ) -> PgWireResult<T> {
        let mut cancelled = match self.cancelled.take() {
            Some(cancelled) => cancelled,
            None => self.handle.start_query().await,
        };
        let began = Instant::now();
        let left = timeout.unwrap_or_default().saturating_sub(self.spent);
        let _running = Running::until(timeout.and_then(|_| began.checked_add(left)));
        let outcome = tokio::select! {
            biased;
            _ = &mut cancelled => return Err(PgWireError::QueryCanceled),
            () = tokio::time::sleep(left), if timeout.is_some() => {
                return Err(error(CANCELLED, "canceling statement due to statement timeout"));
            }
            outcome = SqlError::catching(work) => outcome,
        };
        self.cancelled = Some(cancelled);
        self.spent += began.elapsed();
        outcome.map_err(refusal)?
    }

    pub(super) async fn last_step(
        &mut self,
        timeout: Option<Duration>,
        work: impl Future<Output = PgWireResult<()>>,
    ) -> PgWireResult<()> {
        let outcome = self.step(timeout, work).await;
        self.spent = Duration::ZERO;
        outcome
    }

    /// A cancellation that comes while the connection is idle ends nothing.
    pub(super) fn reset(&mut self) {
        self.cancelled = None;
        self.spent = Duration::ZERO;
    }
}

/// The connection, and a future that resolves when its other side has closed it.
pub(super) fn with_end(connection: TcpStream) -> io::Result<(TcpStream, impl Future<Output = ()>)> {
    let connection = connection.into_std()?;
    let watched = TcpStream::from_std(connection.try_clone()?)?;
    let end = async move {
        // The socket stays ready after its first bytes, because nothing reads from this handle.
        while watched.ready(Interest::READABLE).await.is_ok_and(|ready| !ready.is_read_closed()) {
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
        // Its last message may be a request to cancel.
        tokio::time::sleep(CHECK_INTERVAL).await;
    };
    Ok((TcpStream::from_std(connection)?, end))
}
