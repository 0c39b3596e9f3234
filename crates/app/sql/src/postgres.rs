//! Postgres' protocol, so that psql, Grafana and the drivers of all languages can ask.
//!
//! ```text
//!   connection ──► login: user and password are an access key ──► session with that key ──► statements
//! ```
//! Holds: the listener has no key of its own, so a user reads only what the cluster lets that user read. It keeps nothing
//! between connections, so any number of listeners may run.

mod cancel;
mod connection;
mod statements;

use std::sync::Arc;
use std::time::Duration;

use datafusion_postgres::pgwire::api::ConnectionManager;
use datafusion_postgres::pgwire::tokio::{TlsAcceptor, process_socket};
use thalweg_client::Client;
use thalweg_tls::{Reloaded, TlsFiles};
use tokio::net::TcpListener;
use tokio::sync::Semaphore;

use crate::{Engine, SqlError};
use connection::Connection;

/// Further connections wait until one ends.
const CONNECTIONS_MAX: usize = 100;
/// The pause after a connection could not be accepted, as when the process has no file descriptor left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Answers the clients of Postgres.
pub struct Listener {
    engine: Engine,
    client: Client,
    tls: Option<Reloaded<TlsAcceptor>>,
    is_insecure: bool,
    /// Lets a second connection cancel the statement of another one, as psql does at Ctrl-C.
    connections: Arc<ConnectionManager>,
}

impl Listener {
    /// `client` says where the cluster is; its key is not used. Users of other machines need TLS and an access key, unless
    /// `is_insecure`.
    pub fn new(engine: Engine, client: Client, tls: Option<TlsFiles>, is_insecure: bool) -> Result<Listener, SqlError> {
        let load = |files| {
            Reloaded::load(files, |material| {
                let mut config = thalweg_tls::server::for_clients(material)?;
                config.alpn_protocols = vec![b"postgresql".to_vec()];
                Ok(TlsAcceptor::from(Arc::new(config)))
            })
        };
        let tls = tls.map(load).transpose().map_err(SqlError::invalid)?;
        Ok(Listener { engine, client, tls, is_insecure, connections: Arc::default() })
    }

    /// Serves the connections of this socket, until the future is dropped.
    pub async fn serve(self, socket: TcpListener) {
        let (listener, room) = (Arc::new(self), Arc::new(Semaphore::new(CONNECTIONS_MAX)));
        while let Ok(place) = room.clone().acquire_owned().await {
            let accepted = socket.accept().await.and_then(|(stream, peer)| Ok((cancel::with_end(stream)?, peer)));
            let Ok(((stream, end), peer)) = accepted else {
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            };
            let tls = listener.tls.as_ref().map(|tls| {
                tls.refresh();
                TlsAcceptor::clone(&tls.current())
            });
            let connection = Connection::handlers(listener.clone());
            tokio::spawn(async move {
                tokio::select! {
                    ended = process_socket(stream, tls, connection) => if let Err(error) = ended {
                        tracing::debug!(%peer, %error, "a connection broke");
                    },
                    () = end => {}
                }
                drop(place);
            });
        }
    }
}
