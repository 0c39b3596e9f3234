//! The beginning of a connection: TLS, and the access key of its user.
//!
//! Holds: before its login, a connection is read only in messages of at most 10,000 bytes, and a refusal ends it.

use std::io::Cursor;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use datafusion_postgres::pgwire::api::{ClientInfo, METADATA_USER, PidSecretKeyGenerator, auth};
use datafusion_postgres::pgwire::error::{PgWireError, PgWireResult};
use datafusion_postgres::pgwire::messages::PgWireFrontendMessage;
use datafusion_postgres::pgwire::messages::startup::{Authentication, Startup};
use datafusion_postgres::pgwire::tokio::TlsAcceptor;
use datafusion_postgres::pgwire::tokio::server::{MaybeTls, negotiate_tls};
use futures::{SinkExt, StreamExt};
use thalweg_client::{CallError, Client, Credentials, Reason, Secret};
use thalweg_types::SystemClock;
use tokio::io::{AsyncReadExt, Chain, ReadHalf, WriteHalf};
use tokio::net::TcpStream;

use super::relay::{fatal, tell};
use super::{CancelKey, Listener};

/// The code of Postgres for a login that is refused.
const INVALID_AUTHORIZATION: &str = "28000";
const PASSWORD_BYTES_MAX: u32 = 10_000;
/// How soon an open connection notices that its key is deleted.
const RECHECK_INTERVAL: Duration = Duration::from_secs(2);

/// A connection that has sent its first message.
pub(super) struct Peer {
    pub(super) reader: Chain<Cursor<BytesMut>, ReadHalf<MaybeTls>>,
    pub(super) writer: WriteHalf<MaybeTls>,
    pub(super) startup: Startup,
    pub(super) cancel_key: CancelKey,
    is_local: bool,
    has_tls: bool,
}

impl Listener {
    /// `None` if the connection has ended, or only cancels the statement of another one.
    pub(super) async fn greet(&self, stream: TcpStream) -> PgWireResult<Option<Peer>> {
        let tls = self.tls.as_ref().map(|tls| {
            tls.refresh();
            TlsAcceptor::clone(&tls.current())
        });
        let Some(mut socket) = negotiate_tls::<()>(stream, tls).await? else { return Ok(None) };
        let startup = match socket.next().await.transpose()? {
            Some(PgWireFrontendMessage::Startup(startup)) => startup,
            Some(PgWireFrontendMessage::CancelRequest(request)) => {
                self.cancellable.cancel(&CancelKey::new(request.pid, &request.secret_key)).await;
                socket.close().await?;
                return Ok(None);
            }
            _ => return Ok(None),
        };
        auth::protocol_negotiation(&mut socket, &startup).await?;
        socket.flush().await?;
        let (id, secret) = self.cancel_keys.generate(&socket);
        let is_local = socket.socket_addr().ip().to_canonical().is_loopback();
        let has_tls = socket.is_secure();
        // From here on, `pgwire` would keep a message of a gigabyte.
        let parts = socket.into_parts();
        let (reader, writer) = tokio::io::split(parts.io);
        let reader = Cursor::new(parts.read_buf).chain(reader);
        Ok(Some(Peer { reader, writer, startup, cancel_key: CancelKey::new(id, &secret), is_local, has_tls }))
    }

    /// A client with the key of the user, or without one if the cluster demands none.
    pub(super) async fn log_in(&self, peer: &mut Peer) -> PgWireResult<Client> {
        let is_trusted = self.is_insecure || peer.is_local;
        if !is_trusted && !peer.has_tls {
            return Err(refusal(
                "the secret would be sent in clear text: connect with TLS, which requires --certificate on the \
                 listener",
            ));
        }
        let without_key = self.accepted(Credentials::from_source(|| None, Arc::new(SystemClock))).await?;
        if let Some(client) = without_key {
            let why = "the cluster does not require access keys, so the listener accepts remote connections only \
                 with --insecure";
            return if is_trusted { Ok(client) } else { Err(refusal(why)) };
        }
        let id = peer.startup.parameters.get(METADATA_USER).cloned().unwrap_or_default();
        let key = Credentials::new(id, peer.password().await?);
        let unknown =
            "the cluster rejected this access key: use its id as the user name and its secret as the password";
        self.accepted(key).await?.ok_or_else(|| refusal(unknown))
    }

    /// A client with these credentials; `None` if the cluster does not accept them.
    async fn accepted(&self, credentials: Credentials) -> PgWireResult<Option<Client>> {
        let client = self.client.with_credentials(credentials);
        match client.cluster().arn_scope().await {
            Ok(_) => Ok(Some(client)),
            Err(error) if is_refusal(&error) => Ok(None),
            Err(error) => Err(refusal(format!("the cluster is not responding: {error}"))),
        }
    }
}

impl Peer {
    /// The cluster checks signatures, so the listener needs the secret itself and no proof of it.
    async fn password(&mut self) -> PgWireResult<Secret> {
        tell(&mut self.writer, Authentication::CleartextPassword).await?;
        let kind = self.reader.read_u8().await?;
        // The length counts its own four bytes, and the text ends with a zero.
        let length = self.reader.read_u32().await?;
        if kind != b'p' || !(5..=PASSWORD_BYTES_MAX).contains(&length) {
            return Err(refusal(format!("the listener expects a password of at most {PASSWORD_BYTES_MAX} bytes")));
        }
        let mut text = vec![0; length as usize - 4];
        self.reader.read_exact(&mut text).await?;
        text.pop();
        Ok(Secret::new(String::from_utf8_lossy(&text)))
    }
}

/// Resolves when the cluster refuses the key of this client. A cluster that does not answer ends no connection.
pub(super) async fn revocation(client: &Client) -> PgWireError {
    loop {
        tokio::time::sleep(RECHECK_INTERVAL).await;
        if client.cluster().arn_scope().await.is_err_and(|error| is_refusal(&error)) {
            return refusal("the access key of this connection is no longer valid: log in with another one");
        }
    }
}

fn is_refusal(error: &CallError) -> bool {
    matches!(error.reason(), Some(Reason::Unauthenticated | Reason::PermissionDenied))
}

fn refusal(why: impl ToString) -> PgWireError {
    fatal(INVALID_AUTHORIZATION, why)
}
