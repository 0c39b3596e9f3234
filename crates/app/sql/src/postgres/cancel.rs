//! Ends a query that its user has cancelled, or whose connection is gone.
//!
//! `pgwire` listens for a cancellation only until a statement has begun, and for the end of a connection only between
//! statements. But nearly all the work is done while it waits for rows.

use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use std::{io, mem};

use datafusion_postgres::pgwire::api::results::Response;
use datafusion_postgres::pgwire::api::{ClientInfo, ConnectionHandle};
use datafusion_postgres::pgwire::error::PgWireError;
use futures::{FutureExt, StreamExt, stream};
use tokio::io::Interest;
use tokio::net::TcpStream;

/// How often a connection is checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Lets a cancellation end the rows of these responses with an error.
pub(super) async fn allow(peer: &(impl ClientInfo + Sync), responses: &mut [Response]) {
    let Some(handle) = peer.session_extensions().get::<Arc<ConnectionHandle>>() else { return };
    let cancelled = handle.start_query().await.shared();
    for response in responses {
        let Response::Query(query) = response else { continue };
        let mut rows = mem::replace(query.data_rows(), stream::empty().boxed());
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
