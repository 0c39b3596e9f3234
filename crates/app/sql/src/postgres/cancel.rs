//! Ends a query that its user has cancelled, or whose connection is gone.
//!
//! `pgwire` listens for a cancellation only until a statement has begun, and for the end of a connection only between
//! statements. But nearly all the work is done while it waits for rows.

use std::collections::HashMap;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Weak};
use std::task::Poll;
use std::time::Duration;
use std::{io, mem};

use datafusion_postgres::pgwire::api::results::Response;
use datafusion_postgres::pgwire::api::{ClientInfo, ConnectionHandle};
use datafusion_postgres::pgwire::error::PgWireError;
use datafusion_postgres::pgwire::messages::startup::SecretKey;
use futures::{FutureExt, StreamExt, stream};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::io::Interest;
use tokio::net::TcpStream;

use super::statements::refusal;
use crate::SqlError;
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

/// Lets a cancellation or a panic end the rows of these responses with an error.
pub(super) async fn allow(peer: &(impl ClientInfo + Sync), responses: &mut [Response]) {
    let Some(handle) = peer.session_extensions().get::<Arc<ConnectionHandle>>() else { return };
    let cancelled = handle.start_query().await.shared();
    for response in responses {
        let Response::Query(query) = response else { continue };
        let rows = AssertUnwindSafe(mem::replace(query.data_rows(), stream::empty().boxed())).catch_unwind();
        let mut rows = rows.map(|row| row.unwrap_or_else(|_| Err(refusal(SqlError::panicked())))).boxed();
        let mut cancelled = cancelled.clone().fuse();
        let until_cancelled = stream::poll_fn(move |context| {
            // An error only means that another statement has begun, while a portal keeps these rows.
            if cancelled.poll_unpin(context) == Poll::Ready(Ok(())) {
                rows = stream::iter([Err(PgWireError::QueryCanceled)]).boxed();
            }
            rows.poll_next_unpin(context)
        });
        *query.data_rows() = until_cancelled.boxed();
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
