//! One connection: its login, and the session that its statements go to afterwards.

use std::fmt::Debug;
use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use datafusion_postgres::pgwire::api::auth::{self, DefaultServerParameterProvider, StartupHandler};
use datafusion_postgres::pgwire::api::cancel::{CancelHandler, DefaultCancelHandler};
use datafusion_postgres::pgwire::api::portal::Portal;
use datafusion_postgres::pgwire::api::query::{ExtendedQueryHandler, SimpleQueryHandler};
use datafusion_postgres::pgwire::api::results::Response;
use datafusion_postgres::pgwire::api::store::PortalStore;
use datafusion_postgres::pgwire::api::{
    ClientInfo, ClientPortalStore, ErrorHandler, METADATA_USER, PgWireConnectionState, PgWireServerHandlers,
    PidSecretKeyGenerator, RandomPidSecretKeyGenerator,
};
use datafusion_postgres::pgwire::error::{ErrorInfo, PgWireError, PgWireResult};
use datafusion_postgres::pgwire::messages::startup::Authentication;
use datafusion_postgres::pgwire::messages::{PgWireBackendMessage, PgWireFrontendMessage};
use datafusion_postgres::{DfSessionService, Parser};
use futures::{Sink, SinkExt};
use thalweg_client::{Client, Credentials, Reason, Secret};
use thalweg_types::SystemClock;

use super::{Listener, cancel, statements};
use crate::SqlError;

/// The code of Postgres for a login that is refused.
const INVALID_AUTHORIZATION: &str = "28000";

pub(super) struct Connection {
    listener: Arc<Listener>,
    /// Set by the login.
    service: OnceLock<DfSessionService>,
}

struct Handlers(Arc<Connection>);

impl Connection {
    pub(super) fn handlers(listener: Arc<Listener>) -> impl PgWireServerHandlers {
        Handlers(Arc::new(Connection { listener, service: OnceLock::new() }))
    }

    fn service(&self) -> &DfSessionService {
        self.service.get().expect("the protocol passes statements on only after the login")
    }

    /// A client with these credentials; `None` if the cluster does not accept them.
    async fn accepted(&self, credentials: Credentials) -> PgWireResult<Option<Client>> {
        let client = self.listener.client.with_credentials(credentials);
        match client.cluster().arn_scope().await {
            Ok(_) => Ok(Some(client)),
            Err(error) if matches!(error.reason(), Some(Reason::Unauthenticated | Reason::PermissionDenied)) => {
                Ok(None)
            }
            Err(error) => Err(refusal(format!("the cluster does not answer: {error}"))),
        }
    }

    /// A client without a key, if the cluster demands none. Otherwise the user has to be asked for one.
    async fn without_key(&self, peer: &(impl ClientInfo + Sync + ?Sized)) -> PgWireResult<Option<Client>> {
        let is_trusted = self.listener.is_insecure || peer.socket_addr().ip().to_canonical().is_loopback();
        if !is_trusted && !peer.is_secure() {
            return Err(refusal(
                "the secret would travel in clear text: use TLS, for which the listener needs --certificate",
            ));
        }
        let client = self.accepted(Credentials::from_source(|| None, Arc::new(SystemClock))).await?;
        if !is_trusted && client.is_some() {
            return Err(refusal(
                "the cluster demands no access key, so other machines may ask only if the listener has --insecure",
            ));
        }
        Ok(client)
    }
}

fn refusal(why: impl Into<String>) -> PgWireError {
    PgWireError::UserError(Box::new(ErrorInfo::new("FATAL".to_owned(), INVALID_AUTHORIZATION.to_owned(), why.into())))
}

#[async_trait]
impl StartupHandler for Connection {
    async fn on_startup<C>(&self, peer: &mut C, message: PgWireFrontendMessage) -> PgWireResult<()>
    where
        C: ClientInfo + Sink<PgWireBackendMessage> + Unpin + Send + Sync,
        C::Error: Debug,
        PgWireError: From<C::Error>,
    {
        let is_asked = matches!(peer.state(), PgWireConnectionState::AuthenticationInProgress);
        let client = match message {
            PgWireFrontendMessage::Startup(startup) => {
                auth::protocol_negotiation(peer, &startup).await?;
                auth::save_startup_parameters_to_metadata(peer, &startup);
                let Some(client) = self.without_key(peer).await? else {
                    // The cluster checks signatures, so the listener needs the secret itself and no proof of it.
                    peer.set_state(PgWireConnectionState::AuthenticationInProgress);
                    return Ok(peer
                        .send(PgWireBackendMessage::Authentication(Authentication::CleartextPassword))
                        .await?);
                };
                client
            }
            PgWireFrontendMessage::PasswordMessageFamily(password) if is_asked => {
                let id = peer.metadata().get(METADATA_USER).cloned().unwrap_or_default();
                let key = Credentials::new(id, Secret::new(password.into_password()?.password));
                let unknown = "the cluster refuses this access key: the user is its id, and the password its secret";
                self.accepted(key).await?.ok_or_else(|| refusal(unknown))?
            }
            _ => return Ok(()),
        };
        let service = self.listener.engine.session(client).and_then(statements::service);
        let _ = self.service.set(service.map_err(|error| refusal(error.to_string()))?);
        let (process, secret) = RandomPidSecretKeyGenerator::default().generate(peer);
        peer.set_pid_and_secret_key(process, secret.clone());
        let (handle, guard) = self.listener.connections.register(process, secret);
        peer.session_extensions().insert(handle);
        peer.session_extensions().insert(guard);
        let mut parameters = DefaultServerParameterProvider::default();
        (parameters.is_superuser, parameters.default_transaction_read_only) = (false, true);
        auth::finish_authentication(peer, &parameters).await
    }
}

#[async_trait]
impl SimpleQueryHandler for Connection {
    async fn do_query<C>(&self, peer: &mut C, query: &str) -> PgWireResult<Vec<Response>>
    where
        C: ClientInfo + ClientPortalStore + Sink<PgWireBackendMessage> + Unpin + Send + Sync,
        C::PortalStore: PortalStore,
        C::Error: Debug,
        PgWireError: From<C::Error>,
    {
        let mut responses = SimpleQueryHandler::do_query(self.service(), peer, query).await?;
        cancel::allow(peer, &mut responses).await;
        Ok(responses)
    }
}

#[async_trait]
impl ExtendedQueryHandler for Connection {
    type Statement = <DfSessionService as ExtendedQueryHandler>::Statement;
    type QueryParser = Parser;

    fn query_parser(&self) -> Arc<Parser> {
        self.service().query_parser()
    }

    async fn do_query<C>(
        &self,
        peer: &mut C,
        portal: &Portal<Self::Statement>,
        rows_max: usize,
    ) -> PgWireResult<Response>
    where
        C: ClientInfo + ClientPortalStore + Sink<PgWireBackendMessage> + Unpin + Send + Sync,
        C::PortalStore: PortalStore<Statement = Self::Statement>,
        C::Error: Debug,
        PgWireError: From<C::Error>,
    {
        let mut response = ExtendedQueryHandler::do_query(self.service(), peer, portal, rows_max).await?;
        cancel::allow(peer, std::slice::from_mut(&mut response)).await;
        Ok(response)
    }
}

impl ErrorHandler for Connection {
    /// Gives errors that came through DataFusion their own text and code again.
    fn on_error<C: ClientInfo>(&self, _: &C, error: &mut PgWireError) {
        if let PgWireError::ApiError(inner) = error {
            let inner = std::mem::replace(inner, String::new().into());
            let known = inner.downcast::<datafusion::error::DataFusionError>();
            *error = statements::refusal(known.map_or_else(SqlError::invalid, |inner| SqlError::from(*inner)));
        }
    }
}

impl PgWireServerHandlers for Handlers {
    fn startup_handler(&self) -> Arc<impl StartupHandler> {
        self.0.clone()
    }

    fn simple_query_handler(&self) -> Arc<impl SimpleQueryHandler> {
        self.0.clone()
    }

    fn extended_query_handler(&self) -> Arc<impl ExtendedQueryHandler> {
        self.0.clone()
    }

    fn error_handler(&self) -> Arc<impl ErrorHandler> {
        self.0.clone()
    }

    fn cancel_handler(&self) -> Arc<impl CancelHandler> {
        Arc::new(DefaultCancelHandler::new(self.0.listener.connections.clone()))
    }
}
