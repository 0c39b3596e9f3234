//! What a connection keeps between its messages, and what each command does to it.
//!
//! Holds: a statement of either protocol is a portal, and so is a cursor. Each query runs through [`Session::run`], as those of
//! the command do.

mod prepared;

use std::collections::HashMap;
use std::sync::Arc;

use datafusion::sql::parser::Statement as Parsed;
use datafusion::sql::sqlparser::ast::Statement;
use datafusion_postgres::pgwire::api::portal::Format;
use datafusion_postgres::pgwire::api::results::Tag;
use datafusion_postgres::pgwire::error::{PgWireError, PgWireResult};
use datafusion_postgres::pgwire::messages::PgWireBackendMessage as Message;
use datafusion_postgres::pgwire::messages::extendedquery::PortalSuspended;
use datafusion_postgres::pgwire::messages::response::{EmptyQueryResponse, TransactionStatus};
use datafusion_postgres::pgwire::messages::startup::ParameterStatus;
use futures::SinkExt;

use self::prepared::Prepared;
use super::catalog;
use super::command::Command;
use super::cursor::{Cursor, Out, description};
use super::errors::{NO_CURSOR, error, refusal, warning};
use super::settings::{Settings, Values};
use super::types::Columns;
use crate::{Session, SqlError};

const PORTALS_MAX: usize = 1_000;
/// The name of the statement and of the portal that each next one replaces.
const UNNAMED: &str = "";

pub(super) struct Backend {
    session: Session,
    pub(super) user: String,
    pub(super) settings: Settings,
    pub(super) status: TransactionStatus,
    /// The settings as the client knows them.
    pub(super) reported: Values,
    prepared: HashMap<String, Arc<Prepared>>,
    portals: HashMap<String, Portal>,
}

struct Portal {
    work: Work,
    format: Format,
    prepared: Option<Arc<Prepared>>,
    /// Whether it outlives its transaction.
    is_held: bool,
}

enum Work {
    Empty,
    Waiting(Command),
    Running(Cursor),
}

fn no_portal(name: &str) -> PgWireError {
    error(
        NO_CURSOR,
        format!(
            "cursor `{name}` does not exist: a cursor is closed at the end of its transaction, unless it is WITH HOLD"
        ),
    )
}

impl Backend {
    pub(super) fn new(session: Session) -> Result<Backend, SqlError> {
        catalog::install(&session.datafusion)?;
        Ok(Backend {
            session,
            user: String::new(),
            settings: Settings::default(),
            status: TransactionStatus::Idle,
            reported: Values::new(),
            prepared: HashMap::new(),
            portals: HashMap::new(),
        })
    }

    /// Answers a statement of the simple protocol.
    pub(super) async fn answer(&mut self, statement: Statement, out: &mut Out<'_>) -> PgWireResult<()> {
        let command = Command::of(statement)?;
        let format = match &command {
            Command::Fetch { name, .. } => self.portal(name)?.format.clone(),
            _ => Format::UnifiedText,
        };
        self.open(UNNAMED, Portal { work: Work::Waiting(command), format, prepared: None, is_held: false })?;
        if let Some(columns) = self.start(UNNAMED).await? {
            out.feed(description(&columns)).await?;
        }
        self.execute(UNNAMED, usize::MAX, out).await
    }

    /// Ends the transaction that statements outside of one have, and tells the client which settings have changed.
    pub(super) async fn finish(&mut self, out: &mut Out<'_>) -> PgWireResult<()> {
        self.portals.remove(UNNAMED);
        if self.status == TransactionStatus::Idle {
            self.end_transaction(true);
        }
        for (name, value) in self.settings.reported() {
            if self.reported.insert(name.clone(), value.clone()).as_ref() != Some(&value) {
                out.feed(Message::ParameterStatus(ParameterStatus::new(name, value))).await?;
            }
        }
        Ok(())
    }

    fn open(&mut self, name: &str, portal: Portal) -> PgWireResult<()> {
        if self.portals.len() >= PORTALS_MAX && name != UNNAMED {
            return Err(refusal(SqlError::Limit(format!(
                "the connection already has the maximum of {PORTALS_MAX} cursors: close some"
            ))));
        }
        self.portals.insert(name.to_owned(), portal);
        Ok(())
    }

    fn portal(&mut self, name: &str) -> PgWireResult<&mut Portal> {
        self.portals.get_mut(name).ok_or_else(|| no_portal(name))
    }

    /// A statement as the session takes it.
    fn for_session(&mut self, statement: Statement) -> PgWireResult<Parsed> {
        self.session.zone.set(self.settings.zone());
        Ok(Parsed::Statement(Box::new(catalog::rewrite(statement, &self.settings, &self.user)?)))
    }

    /// The query that gives the rows of a command.
    fn query_of(&self, command: &Command) -> PgWireResult<Option<Statement>> {
        match command {
            Command::Query(query) => Ok(Some(Statement::clone(query))),
            Command::Show(name) => catalog::show(name.as_deref(), &self.settings).map(Some),
            _ => Ok(None),
        }
    }

    /// Starts the query of a portal if it has not begun, and returns its columns; `None` if it gives no rows.
    async fn start(&mut self, name: &str) -> PgWireResult<Option<Columns>> {
        if let Some(Portal { work: Work::Waiting(command), .. }) = self.portals.get(name)
            && let Some(query) = self.query_of(command)?
        {
            let query = self.for_session(query)?;
            let started = self.session.run(query).await.map_err(refusal)?;
            self.portal(name)?.work = Work::Running(Cursor::new(started));
        }
        let portal = self.portals.get(name).ok_or_else(|| no_portal(name))?;
        match &portal.work {
            Work::Running(cursor) => cursor.columns(&portal.format, &self.settings).map(Some),
            Work::Waiting(Command::Fetch { name, .. }) => self.columns_of_cursor(name, &portal.format).map(Some),
            _ => Ok(None),
        }
    }

    fn columns_of_cursor(&self, name: &str, format: &Format) -> PgWireResult<Columns> {
        match self.portals.get(name) {
            Some(Portal { work: Work::Running(cursor), .. }) => cursor.columns(format, &self.settings),
            _ => Err(no_portal(name)),
        }
    }

    pub(super) async fn execute(&mut self, name: &str, rows_max: usize, out: &mut Out<'_>) -> PgWireResult<()> {
        let columns = self.start(name).await?.unwrap_or_default();
        let portal = self.portal(name)?;
        if let Some(prepared) = portal.prepared.take() {
            prepared.check_columns(&columns)?;
        }
        let end = match std::mem::replace(&mut portal.work, Work::Empty) {
            Work::Empty => Message::EmptyQueryResponse(EmptyQueryResponse::new()),
            Work::Waiting(command) => Message::CommandComplete(self.perform(command, &columns, out).await?.into()),
            running @ Work::Running(_) => {
                portal.work = running;
                match self.send(name, rows_max, &columns, out).await? {
                    sent if sent == rows_max => Message::PortalSuspended(PortalSuspended::new()),
                    sent => Message::CommandComplete(Tag::new("SELECT").with_rows(sent).into()),
                }
            }
        };
        out.feed(end).await
    }

    async fn send(&mut self, name: &str, rows_max: usize, columns: &Columns, out: &mut Out<'_>) -> PgWireResult<usize> {
        let Some(Portal { work: Work::Running(cursor), .. }) = self.portals.get_mut(name) else {
            return Err(no_portal(name));
        };
        cursor.send(rows_max, columns, &self.settings, out).await
    }

    async fn perform(&mut self, command: Command, columns: &Columns, out: &mut Out<'_>) -> PgWireResult<Tag> {
        Ok(Tag::new(match command {
            Command::Query(_) | Command::Show(_) => unreachable!("the portal of a query runs since its start"),
            Command::Declare { name, query, is_binary, is_held } => {
                let query = self.for_session(*query)?;
                let work = Work::Running(Cursor::new(self.session.run(query).await.map_err(refusal)?));
                let format = if is_binary { Format::UnifiedBinary } else { Format::UnifiedText };
                let is_held = is_held || self.status == TransactionStatus::Idle;
                self.open(&name, Portal { work, format, prepared: None, is_held })?;
                "DECLARE CURSOR"
            }
            Command::Fetch { name, rows_max } => {
                return Ok(Tag::new("FETCH").with_rows(self.send(&name, rows_max, columns, out).await?));
            }
            Command::Close(name) => {
                self.portals.retain(|other, _| name.as_ref().is_some_and(|name| name != other));
                "CLOSE CURSOR"
            }
            Command::Deallocate(name) => {
                self.prepared.retain(|other, _| name.as_ref().is_some_and(|name| name != other));
                if name.is_some() { "DEALLOCATE" } else { "DEALLOCATE ALL" }
            }
            Command::Set { name, value, is_local } => {
                self.settings.set(&name, value.as_deref(), is_local).map(|()| "SET")?
            }
            Command::Reset(Some(name)) => self.settings.set(&name, None, false).map(|()| "RESET")?,
            Command::Reset(None) => {
                self.settings.reset();
                "RESET"
            }
            Command::SetIsolation { level, is_local } => self.isolate(&level, is_local, out).await.map(|()| "SET")?,
            Command::Begin { level } => {
                self.begin_transaction();
                if let Some(level) = level {
                    self.isolate(&level, true, out).await?;
                }
                "BEGIN"
            }
            Command::End { is_commit, is_chained } => {
                let is_committed = is_commit && self.status != TransactionStatus::Error;
                self.end_transaction(is_committed);
                if is_chained {
                    self.begin_transaction();
                }
                if is_committed { "COMMIT" } else { "ROLLBACK" }
            }
            Command::Savepoint(name) => self.settings.save(name).map(|()| "SAVEPOINT")?,
            Command::Release(name) => self.settings.release(&name).map(|()| "RELEASE")?,
            Command::RollBackTo(name) => {
                self.settings.roll_back_to(&name)?;
                self.status = TransactionStatus::Transaction;
                "ROLLBACK"
            }
            Command::DiscardAll => {
                self.portals.clear();
                self.prepared.clear();
                self.settings.reset();
                "DISCARD ALL"
            }
            Command::Nothing(tag) => tag,
        }))
    }

    fn begin_transaction(&mut self) {
        self.settings.begin();
        self.status = self.status.to_in_transaction_state();
    }

    fn end_transaction(&mut self, is_committed: bool) {
        self.settings.end(is_committed);
        self.portals.retain(|_, portal| portal.is_held);
        self.status = TransactionStatus::Idle;
    }

    /// Some tools ask for a high level before each query, and could not work if it were refused.
    async fn isolate(&mut self, level: &str, is_local: bool, out: &mut Out<'_>) -> PgWireResult<()> {
        if self.settings.set("transaction_isolation", Some(level), is_local).is_ok() {
            return Ok(());
        }
        out.feed(warning(format!(
            "isolation level {level} is not provided: each statement sees the records that exist when it begins"
        )))
        .await
    }
}
