//! A connection after its login, within its own process: checks the texts of its statements, and passes them to its session.

use std::fmt::Debug;
use std::io;
use std::sync::Arc;

use async_trait::async_trait;
use datafusion_postgres::pgwire::api::auth::{self, DefaultServerParameterProvider, StartupHandler};
use datafusion_postgres::pgwire::api::portal::Portal;
use datafusion_postgres::pgwire::api::query::{ExtendedQueryHandler, SimpleQueryHandler};
use datafusion_postgres::pgwire::api::results::Response;
use datafusion_postgres::pgwire::api::store::PortalStore;
use datafusion_postgres::pgwire::api::{
    ClientInfo, ClientPortalStore, ConnectionHandle, ErrorHandler, PgWireServerHandlers,
};
use datafusion_postgres::pgwire::error::{PgWireError, PgWireResult};
use datafusion_postgres::pgwire::messages::extendedquery::Parse;
use datafusion_postgres::pgwire::messages::{PgWireBackendMessage, PgWireFrontendMessage};
use datafusion_postgres::pgwire::tokio::process_socket_unix;
use datafusion_postgres::{DfSessionService, Parser};
use futures::Sink;
use tokio::net::UnixStream;

use super::statements::{self, refusal};
use super::{CancelKey, cancel};
use crate::{Session, SqlError, limits};

struct Connection {
    service: DfSessionService,
    cancel_key: CancelKey,
    /// Cancels the statement that runs.
    statement: Arc<ConnectionHandle>,
}

struct Handlers(Arc<Connection>);

/// Answers the messages that the listener passes on.
pub(crate) async fn serve_statements(
    socket: UnixStream,
    session: Session,
    cancel_key: CancelKey,
    statement: Arc<ConnectionHandle>,
) -> io::Result<()> {
    let service = statements::service(session).map_err(io::Error::other)?;
    process_socket_unix(socket, Handlers(Arc::new(Connection { service, cancel_key, statement }))).await
}

async fn guarded<T>(work: impl Future<Output = PgWireResult<T>>) -> PgWireResult<T> {
    SqlError::catching(limits::planning::watched(work)).await.map_err(refusal)?
}

#[async_trait]
impl StartupHandler for Connection {
    async fn on_startup<C>(&self, peer: &mut C, message: PgWireFrontendMessage) -> PgWireResult<()>
    where
        C: ClientInfo + Sink<PgWireBackendMessage> + Unpin + Send + Sync,
        C::Error: Debug,
        PgWireError: From<C::Error>,
    {
        let PgWireFrontendMessage::Startup(startup) = message else { return Ok(()) };
        auth::save_startup_parameters_to_metadata(peer, &startup);
        self.cancel_key.give_to(peer);
        peer.session_extensions().insert(self.statement.clone());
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
        limits::check_text(query).map_err(refusal)?;
        let mut responses = guarded(SimpleQueryHandler::do_query(&self.service, peer, query)).await?;
        cancel::allow(peer, &mut responses).await;
        Ok(responses)
    }
}

#[async_trait]
impl ExtendedQueryHandler for Connection {
    type Statement = <DfSessionService as ExtendedQueryHandler>::Statement;
    type QueryParser = Parser;

    fn query_parser(&self) -> Arc<Parser> {
        self.service.query_parser()
    }

    async fn on_parse<C>(&self, peer: &mut C, message: Parse) -> PgWireResult<()>
    where
        C: ClientInfo + ClientPortalStore + Sink<PgWireBackendMessage> + Unpin + Send + Sync,
        C::PortalStore: PortalStore<Statement = Self::Statement>,
        C::Error: Debug,
        PgWireError: From<C::Error>,
    {
        limits::check_text(&message.query).map_err(refusal)?;
        guarded(self.service.on_parse(peer, message)).await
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
        let mut response = guarded(ExtendedQueryHandler::do_query(&self.service, peer, portal, rows_max)).await?;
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
            *error = refusal(known.map_or_else(SqlError::invalid, |inner| SqlError::from(*inner)));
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
}
