//! Postgres' protocol, so that psql, Grafana and the drivers of all languages can ask.
//!
//! ```text
//!   connection ──► login: user and password are an access key ──► relay ──► a process with that key ──► backend
//! ```
//! Holds: the listener has no key of its own, so a user reads only what the cluster lets that user read. It keeps nothing
//! between connections, so any number of listeners may run. Connections without a login keep no user out.

mod backend;
mod cancel;
mod catalog;
mod command;
mod connection;
mod cursor;
mod errors;
mod login;
mod parameters;
mod relay;
mod settings;
mod types;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use datafusion_postgres::pgwire::api::RandomPidSecretKeyGenerator;
use datafusion_postgres::pgwire::error::{ErrorInfo, PgWireResult};
use datafusion_postgres::pgwire::messages::response::ErrorResponse;
use datafusion_postgres::pgwire::tokio::TlsAcceptor;
use thalweg_client::Client;
use thalweg_tls::{Reloaded, TlsFiles};
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, SemaphorePermit};
use tokio::time::{sleep, timeout};

use crate::process::{Processes, Role};
use crate::{Options, SqlError};
pub(crate) use cancel::CancelKey;
use cancel::Cancellable;
pub(crate) use connection::serve_statements;
use login::Peer;
use relay::{fatal, fatal_of};

/// Connections with a login. A further one waits for [`FULL_TIMEOUT`], and is then refused.
const CONNECTIONS_MAX: usize = 100;
const FULL_TIMEOUT: Duration = Duration::from_secs(8);
/// Connections without a login. If a further one comes, those that are older than [`LOGIN_GRACE`] are closed.
const LOGINS_MAX: usize = 128;
const LOGIN_GRACE: Duration = Duration::from_secs(2);
const LOGIN_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a connection gets to take its last error.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause after a connection could not be accepted, as when the process has no file descriptor left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// Codes of Postgres.
const TOO_MANY_CONNECTIONS: &str = "53300";
const CONNECTION_REJECTED: &str = "08004";

/// Answers the clients of Postgres.
pub struct Listener {
    processes: Processes,
    client: Client,
    tls: Option<Reloaded<TlsAcceptor>>,
    is_insecure: bool,
    connections: Semaphore,
    /// Notified while a new connection waits because too many have no login.
    crowded: Notify,
    cancel_keys: RandomPidSecretKeyGenerator,
    cancellable: Cancellable,
}

impl Listener {
    /// `client` says where the cluster is; its key is not used. Users of other machines need TLS and an access key, unless
    /// `is_insecure`.
    pub fn new(
        options: Options,
        client: Client,
        tls: Option<TlsFiles>,
        is_insecure: bool,
    ) -> Result<Listener, SqlError> {
        let load = |files| {
            Reloaded::load(files, |material| {
                let mut config = thalweg_tls::server::for_clients(material)?;
                config.alpn_protocols = vec![b"postgresql".to_vec()];
                Ok(TlsAcceptor::from(Arc::new(config)))
            })
        };
        let tls = tls.map(load).transpose().map_err(SqlError::invalid)?;
        Ok(Listener {
            processes: Processes::new(options),
            client,
            tls,
            is_insecure,
            connections: Semaphore::new(CONNECTIONS_MAX),
            crowded: Notify::new(),
            cancel_keys: RandomPidSecretKeyGenerator::default(),
            cancellable: Cancellable::default(),
        })
    }

    /// Serves the connections of this socket, until the future is dropped.
    pub async fn serve(self, socket: TcpListener) {
        let listener = Arc::new(self);
        let logins = Arc::new(Semaphore::new(LOGINS_MAX));
        loop {
            let accepted = socket.accept().await.and_then(|(stream, peer)| Ok((cancel::with_end(stream)?, peer)));
            let Ok(((stream, end), peer)) = accepted else {
                sleep(ACCEPT_PAUSE).await;
                continue;
            };
            let login = loop {
                match timeout(ACCEPT_PAUSE, logins.clone().acquire_owned()).await {
                    Ok(permit) => break permit.expect("the semaphore is never closed"),
                    Err(_) => listener.crowded.notify_waiters(),
                }
            };
            let listener = listener.clone();
            tokio::spawn(async move {
                tokio::select! {
                    ended = listener.attend(stream, login) => if let Err(error) = ended {
                        tracing::debug!(%peer, %error, "connection failed");
                    },
                    () = end => {}
                }
            });
        }
    }

    async fn attend(&self, stream: TcpStream, login: OwnedSemaphorePermit) -> PgWireResult<()> {
        let mut late = pin!(timeout(LOGIN_TIMEOUT, async {
            sleep(LOGIN_GRACE).await;
            self.crowded.notified().await;
        }));
        let greeted = tokio::select! {
            greeted = self.greet(stream) => greeted?,
            _ = &mut late => None,
        };
        let Some(mut peer) = greeted else { return Ok(()) };
        let admitted = tokio::select! {
            admitted = self.admit(&mut peer) => admitted,
            _ = late => Err(fatal(CONNECTION_REJECTED, "the login timed out: the client sent no password in time, \
                 or the cluster is not responding")),
        };
        let (client, _permit) = match admitted {
            Ok(admitted) => admitted,
            Err(error) => return close(peer, Err(error)).await,
        };
        drop(login);
        let outcome = self.relay(&mut peer, &client).await;
        close(peer, outcome).await
    }

    async fn admit(&self, peer: &mut Peer) -> PgWireResult<(Client, SemaphorePermit<'_>)> {
        let client = self.log_in(peer).await?;
        let Ok(Ok(permit)) = timeout(FULL_TIMEOUT, self.connections.acquire()).await else {
            let why = format!(
                "the listener has reached its limit of {CONNECTIONS_MAX} connections: close some, or start another \
                 listener"
            );
            return Err(fatal(TOO_MANY_CONNECTIONS, why));
        };
        Ok((client, permit))
    }

    async fn relay(&self, peer: &mut Peer, client: &Client) -> PgWireResult<()> {
        let role = Role::Connection(peer.cancel_key.clone());
        let (process, socket) = self.processes.start(role, client).await.map_err(fatal_of)?;
        self.cancellable.insert(peer.cancel_key.clone(), &process);
        relay::run(peer, &process, socket, client).await
    }
}

async fn close(mut peer: Peer, outcome: PgWireResult<()>) -> PgWireResult<()> {
    let closing = async {
        let Err(error) = outcome else { return Ok(peer.writer.shutdown().await?) };
        relay::tell(&mut peer.writer, ErrorResponse::from(ErrorInfo::from(error))).await?;
        peer.writer.shutdown().await?;
        // Closing a socket with unread bytes resets the connection, and the user would lose the error.
        Ok(tokio::io::copy(&mut peer.reader, &mut tokio::io::sink()).await.map(drop)?)
    };
    timeout(CLOSE_TIMEOUT, closing).await.unwrap_or(Ok(()))
}
