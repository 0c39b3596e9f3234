//! Connections to the server, and the time limits of their transactions.
//!
//! Holds: only a connection without a transaction is used again. Any other closes when it is dropped, which rolls back.

mod guard;
mod tls;

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_egress::Outgoing;
use thalweg_sink::Login;
use tokio::time::timeout;
use tokio_postgres::config::SslMode;
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, Config, NoTls, Row, SimpleQueryMessage};
use tokio_util::task::AbortOnDropHandle;

use crate::address::{Address, REDSHIFT, Server, TlsMode};
use crate::error::Error;
use crate::statement::Statement;
use guard::Guarded;

/// The server ends the transaction of a node that is silent for so long, so that its successor gets the locks.
pub(crate) const SILENCE_SECS: u64 = 10;
const LOCK_SECS: u64 = SILENCE_SECS + 5;
const STATEMENT_SECS: u64 = 60;
const ANSWER_TIMEOUT: Duration = Duration::from_secs(STATEMENT_SECS + 5);
const LOGIN_TIMEOUT: Duration = Duration::from_secs(10);
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(2);
/// As many as a delivery has plans at once on a node.
const IDLE_CONNECTIONS_MAX: usize = 4;
const UNEXPECTED_RESULT: &str = "the server returned an unexpected result: check that it is PostgreSQL 13 or later";

pub(crate) type Parameter<'p> = (&'p (dyn ToSql + Sync), Type);

/// The connections of one delivery.
pub(crate) struct Pool {
    server: Server,
    tls: TlsMode,
    config: Config,
    outgoing: Outgoing,
    idle: Mutex<Vec<Session>>,
}

pub(crate) struct Session {
    client: Client,
    _connection: AbortOnDropHandle<Result<(), tokio_postgres::Error>>,
}

impl Pool {
    pub(crate) fn new(address: &Address, login: Option<Login>, outgoing: &Outgoing) -> Result<Pool, String> {
        let server = address.server.clone();
        outgoing.check(&server.url()).map_err(|refused| refused.to_string())?;
        let remedy = format!("set --connection to a connection with a user name and `--url postgres://{server}`");
        let Login { name, url, user, secret } =
            login.ok_or_else(|| format!("PostgreSQL needs a connection: {remedy}"))?;
        let own = Server::parse(&url).ok().filter(|(own, _)| *own == server);
        let (_, tls) = own.ok_or_else(|| format!("connection `{name}` is for another address: {remedy}"))?;
        let mut config = Config::new();
        config.user(user.ok_or_else(|| format!("connection `{name}` has no user name: {remedy}"))?);
        // The driver gets a stream that has its TLS already.
        config.dbname(&address.database).application_name("thalweg").ssl_mode(SslMode::Disable);
        if let Some(secret) = secret {
            config.password(secret);
        }
        Ok(Pool { server, tls, config, outgoing: outgoing.clone(), idle: Mutex::default() })
    }

    /// A connection with a new transaction.
    pub(crate) async fn begin(&self) -> Result<Session, Error> {
        let idle = self.idle.lock().pop();
        if let Some(session) = idle {
            if matches!(timeout(LOGIN_TIMEOUT, session.begin()).await, Ok(Ok(()))) {
                return Ok(session);
            }
            self.idle.lock().clear();
        }
        let late = |_| Error::failed(format!("PostgreSQL at {} did not respond within {LOGIN_TIMEOUT:?}", self.server));
        let session = timeout(LOGIN_TIMEOUT, self.connect()).await.map_err(late)??;
        session.begin().await?;
        Ok(session)
    }

    pub(crate) async fn commit(&self, session: Session) -> Result<(), Error> {
        self.end(session, "COMMIT").await
    }

    pub(crate) async fn roll_back(&self, session: Session) -> Result<(), Error> {
        self.end(session, "ROLLBACK").await
    }

    async fn end(&self, session: Session, statement: &str) -> Result<(), Error> {
        session.run(statement).await?;
        let mut idle = self.idle.lock();
        if idle.len() < IDLE_CONNECTIONS_MAX {
            idle.push(session);
        }
        Ok(())
    }

    async fn connect(&self) -> Result<Session, Error> {
        let failed = |error| Error::failed(format!("cannot connect to PostgreSQL at {}: {error}", self.server));
        let tcp = self.outgoing.connect(&self.server.url()).await.map_err(failed)?;
        let stream = tls::negotiate(tcp, &self.server.host, self.tls).await.map_err(failed)?;
        let (client, connection) = self.config.connect_raw(Guarded::new(stream, self.tls), NoTls).await?;
        let session = Session { client, _connection: AbortOnDropHandle::new(tokio::spawn(connection)) };
        for message in session.client.simple_query("SELECT version()").await? {
            if let SimpleQueryMessage::Row(row) = message
                && row.try_get(0)?.is_some_and(|version| version.contains("Redshift"))
            {
                return Err(Error::failed(REDSHIFT));
            }
        }
        Ok(session)
    }
}

impl Session {
    /// Overrides the settings that would change the meaning of the delivery's statements. `TimeZone`, `DateStyle` and
    /// `search_path` stay as they are, because the table's defaults and triggers depend on them.
    ///
    /// A deferred constraint would fail at the commit, where no row can be blamed.
    pub(crate) async fn begin(&self) -> Result<(), Error> {
        let begin = format!(
            "BEGIN ISOLATION LEVEL READ COMMITTED, READ WRITE;
             SET LOCAL idle_in_transaction_session_timeout = '{SILENCE_SECS}s';
             SET LOCAL lock_timeout = '{LOCK_SECS}s';
             SET LOCAL statement_timeout = '{STATEMENT_SECS}s';
             SET LOCAL client_min_messages = error;
             SET LOCAL jit = off;
             SET LOCAL array_nulls = on;
             SET LOCAL IntervalStyle = postgres;
             SET LOCAL xmloption = content;
             SET LOCAL extra_float_digits = 1;
             SET LOCAL quote_all_identifiers = off;
             SET LOCAL row_security = on;
             SET LOCAL exit_on_error = off;
             SELECT set_config('transaction_timeout', '0', true) WHERE current_setting('transaction_timeout', true) <> '0';
             SET CONSTRAINTS ALL IMMEDIATE;
             SELECT set_config('synchronous_commit', 'on', true) WHERE current_setting('synchronous_commit') = 'off'"
        );
        self.run(&begin).await
    }

    pub(crate) async fn run(&self, statements: &str) -> Result<(), Error> {
        answer(self.client.batch_execute(statements)).await
    }

    pub(crate) async fn query(&self, statement: &str, parameters: &[Parameter<'_>]) -> Result<Vec<Row>, Error> {
        answer(self.client.query_typed(statement, parameters)).await
    }

    pub(crate) async fn query_one(&self, statement: &str, parameters: &[Parameter<'_>]) -> Result<Row, Error> {
        self.query(statement, parameters).await?.pop().ok_or_else(|| Error::failed(UNEXPECTED_RESULT))
    }

    pub(crate) async fn select(&self, statement: &Statement<'_>) -> Result<Vec<Row>, Error> {
        self.query(&statement.text, &statement.parameters()).await
    }

    /// Runs a statement that selects one row with arrays of this length.
    pub(crate) async fn select_arrays<const N: usize>(
        &self,
        statement: &Statement<'_>,
        length: usize,
    ) -> Result<[Vec<i64>; N], Error> {
        let row = self.query_one(&statement.text, &statement.parameters()).await?;
        let arrays: [Vec<i64>; N] = std::array::from_fn(|column| row.try_get(column).unwrap_or_default());
        if arrays.iter().all(|array| array.len() == length) {
            Ok(arrays)
        } else {
            Err(Error::failed(UNEXPECTED_RESULT))
        }
    }

    /// Runs statements in order, in one round trip. Returns the row count of each, or the first error.
    pub(crate) async fn pipeline(&self, statements: &[Statement<'_>]) -> Result<Vec<u64>, Error> {
        let mut calls = Vec::new();
        for statement in statements {
            let mut call =
                Box::pin(async move { self.client.execute_typed(&statement.text, &statement.parameters()).await });
            // The driver sends a request when its future is first polled. Combinators do not promise an order for that.
            let first_poll = poll_fn(|context| Poll::Ready(call.as_mut().poll(context))).await;
            calls.push((first_poll, call));
        }
        let mut counts = Vec::new();
        for (first_poll, call) in calls {
            counts.push(match first_poll {
                Poll::Ready(count) => count?,
                Poll::Pending => answer(call).await?,
            });
        }
        Ok(counts)
    }

    /// Waits for other work, and shows the server meanwhile that the node is alive.
    pub(crate) async fn during<T>(&self, work: impl Future<Output = T>) -> Result<T, Error> {
        let mut work = pin!(work);
        loop {
            match timeout(KEEP_ALIVE_INTERVAL, &mut work).await {
                Ok(result) => return Ok(result),
                Err(_) => self.run("SELECT").await?,
            }
        }
    }
}

async fn answer<T>(call: impl Future<Output = Result<T, tokio_postgres::Error>>) -> Result<T, Error> {
    let late = |_| Error::failed(format!("PostgreSQL did not respond within {ANSWER_TIMEOUT:?}"));
    Ok(timeout(ANSWER_TIMEOUT, call).await.map_err(late)??)
}
