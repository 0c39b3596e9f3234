//! A connection after its login, within its own process: passes each message to its [`Backend`].
//!
//! `pgwire` reads and writes the messages. Its own ways to answer them are replaced, because they keep a whole result in memory,
//! cannot send a notice after rows, and listen for a cancellation only until the first row.

use std::collections::HashMap;
use std::fmt::Debug;
use std::io;
use std::sync::Arc;

use async_trait::async_trait;
use datafusion_postgres::pgwire::api::auth::{self, ServerParameterProvider, StartupHandler};
use datafusion_postgres::pgwire::api::portal::Portal;
use datafusion_postgres::pgwire::api::query::{ExtendedQueryHandler, SimpleQueryHandler};
use datafusion_postgres::pgwire::api::results::Response;
use datafusion_postgres::pgwire::api::stmt::NoopQueryParser;
use datafusion_postgres::pgwire::api::{ClientInfo, ConnectionHandle, PgWireServerHandlers};
use datafusion_postgres::pgwire::error::{ErrorInfo, PgWireError, PgWireResult};
use datafusion_postgres::pgwire::messages::extendedquery::{self, Bind, Close, Describe, Execute, Parse};
use datafusion_postgres::pgwire::messages::response::{EmptyQueryResponse, ReadyForQuery};
use datafusion_postgres::pgwire::messages::simplequery::Query;
use datafusion_postgres::pgwire::messages::{PgWireBackendMessage, PgWireFrontendMessage};
use datafusion_postgres::pgwire::tokio::process_socket_unix;
use futures::{Sink, SinkExt};
use tokio::net::UnixStream;
use tokio::sync::Mutex;

use super::backend::Backend;
use super::cancel::Interruption;
use super::cursor::Out;
use super::errors::{NO_SETTING, warning};
use super::relay::fatal;
use super::settings::{self, Values};
use super::{CancelKey, command};
use crate::Session;

const REPLACED: &str = "only the handlers that are replaced call this";

struct Connection {
    cancel_key: CancelKey,
    state: Mutex<State>,
}

struct State {
    backend: Backend,
    interruption: Interruption,
}

struct Handlers(Arc<Connection>);

/// Answers the messages that the listener passes on. `statement` cancels the one that runs.
pub(crate) async fn serve_statements(
    socket: UnixStream,
    session: Session,
    cancel_key: CancelKey,
    statement: Arc<ConnectionHandle>,
) -> io::Result<()> {
    let state =
        State { backend: Backend::new(session).map_err(io::Error::other)?, interruption: Interruption::new(statement) };
    process_socket_unix(socket, Handlers(Arc::new(Connection { cancel_key, state: Mutex::new(state) }))).await
}

enum Request {
    Query(Query),
    Parse(Parse),
    Bind(Bind),
    Describe(Describe),
    Execute(Execute),
    Close(Close),
    Sync,
}

impl State {
    async fn answer(&mut self, request: Request, out: &mut Out<'_>) -> PgWireResult<()> {
        let State { backend, interruption } = self;
        let timeout = backend.settings.statement_timeout();
        match request {
            Request::Parse(message) => interruption.step(timeout, backend.parse(message, out)).await,
            Request::Bind(message) => interruption.step(timeout, backend.bind(message, out)).await,
            Request::Describe(message) => interruption.step(timeout, backend.describe(message, out)).await,
            Request::Close(message) => backend.close(message, out).await,
            Request::Execute(message) => {
                let rows_max = usize::try_from(message.max_rows).ok().filter(|rows| *rows > 0).unwrap_or(usize::MAX);
                interruption.last_step(timeout, backend.execute(&message.name.unwrap_or_default(), rows_max, out)).await
            }
            Request::Sync => self.finish(Ok(()), out).await,
            Request::Query(message) => {
                let outcome = self.answer_text(&message.query, out).await;
                self.finish(outcome, out).await
            }
        }
    }

    async fn answer_text(&mut self, text: &str, out: &mut Out<'_>) -> PgWireResult<()> {
        let statements = self.interruption.step(None, async { command::parse(text) }).await?;
        if statements.is_empty() {
            out.feed(PgWireBackendMessage::EmptyQueryResponse(EmptyQueryResponse::new())).await?;
        }
        for statement in statements {
            let timeout = self.backend.settings.statement_timeout();
            self.interruption.last_step(timeout, self.backend.answer(statement, out)).await?;
        }
        Ok(())
    }

    async fn finish(&mut self, outcome: PgWireResult<()>, out: &mut Out<'_>) -> PgWireResult<()> {
        self.interruption.reset();
        self.backend.finish(out).await?;
        // After an error, `pgwire` says that the connection is ready.
        outcome?;
        out.send(PgWireBackendMessage::ReadyForQuery(ReadyForQuery::new(self.backend.status))).await
    }
}

/// The client, as `pgwire` hands it to a handler.
trait Peer: ClientInfo + Sink<PgWireBackendMessage, Error: Into<PgWireError>> + Unpin + Send {}

impl<C: ClientInfo + Sink<PgWireBackendMessage, Error: Into<PgWireError>> + Unpin + Send> Peer for C {}

impl Connection {
    async fn answer<C: Peer>(&self, peer: &mut C, request: Request) -> PgWireResult<()> {
        let mut state = self.state.lock().await;
        // `pgwire` marks a transaction as failed when it sends an error.
        state.backend.status = peer.transaction_status();
        let outcome = state.answer(request, &mut (&mut *peer).sink_err_into::<PgWireError>()).await;
        peer.set_transaction_status(state.backend.status);
        outcome
    }
}

struct Reported(Values);

impl ServerParameterProvider for Reported {
    fn server_parameters<C: ClientInfo>(&self, _: &C) -> Option<HashMap<String, String>> {
        Some(self.0.clone().into_iter().collect())
    }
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
        let mut state = self.state.lock().await;
        let backend = &mut state.backend;
        let mut given = startup.parameters;
        backend.user = given.remove("user").unwrap_or_default();
        given.remove("database");
        let mut ignored = Vec::new();
        for (name, value) in settings::of_options(&given.remove("options").unwrap_or_default()).into_iter().chain(given)
        {
            let Err(refused) = backend.settings.set_initial(&name, &value).map_err(ErrorInfo::from) else { continue };
            // Drivers send settings that their users cannot change, and follow the encoding that is reported.
            if refused.code != NO_SETTING && name != "client_encoding" {
                return Err(fatal(&refused.code, refused.message));
            }
            ignored.push(refused.message);
        }
        backend.reported = backend.settings.reported();
        backend.reported.insert("session_authorization".to_owned(), backend.user.clone());
        self.cancel_key.give_to(peer);
        auth::finish_authentication(peer, &Reported(backend.reported.clone())).await?;
        for text in ignored {
            peer.feed(warning(text)).await?;
        }
        Ok(())
    }
}

#[async_trait]
impl SimpleQueryHandler for Connection {
    async fn on_query<C: Peer>(&self, peer: &mut C, message: Query) -> PgWireResult<()> {
        self.answer(peer, Request::Query(message)).await
    }

    async fn do_query<C: Send>(&self, _: &mut C, _: &str) -> PgWireResult<Vec<Response>> {
        unreachable!("{REPLACED}")
    }
}

#[async_trait]
impl ExtendedQueryHandler for Connection {
    type Statement = String;
    type QueryParser = NoopQueryParser;

    fn query_parser(&self) -> Arc<NoopQueryParser> {
        Arc::new(NoopQueryParser)
    }

    async fn on_parse<C: Peer>(&self, peer: &mut C, message: Parse) -> PgWireResult<()> {
        self.answer(peer, Request::Parse(message)).await
    }

    async fn on_bind<C: Peer>(&self, peer: &mut C, message: Bind) -> PgWireResult<()> {
        self.answer(peer, Request::Bind(message)).await
    }

    async fn on_describe<C: Peer>(&self, peer: &mut C, message: Describe) -> PgWireResult<()> {
        self.answer(peer, Request::Describe(message)).await
    }

    async fn on_execute<C: Peer>(&self, peer: &mut C, message: Execute) -> PgWireResult<()> {
        self.answer(peer, Request::Execute(message)).await
    }

    async fn on_close<C: Peer>(&self, peer: &mut C, message: Close) -> PgWireResult<()> {
        self.answer(peer, Request::Close(message)).await
    }

    async fn on_sync<C: Peer>(&self, peer: &mut C, _: extendedquery::Sync) -> PgWireResult<()> {
        self.answer(peer, Request::Sync).await
    }

    async fn do_query<C: Send>(&self, _: &mut C, _: &Portal<String>, _: usize) -> PgWireResult<Response> {
        unreachable!("{REPLACED}")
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
}
