//! Which statements of a connection are answered, and by what.
//!
//! Holds: those about the connection, such as `SET`, `BEGIN` and cursors, go to `datafusion-postgres`. All others are planned
//! by the [`Session`], which refuses everything but reading.

use std::sync::Arc;

use async_trait::async_trait;
use datafusion::common::ParamValues;
use datafusion::logical_expr::LogicalPlan;
use datafusion::prelude::{DataFrame, SessionContext};
use datafusion::sql::parser::Statement as Parsed;
use datafusion::sql::sqlparser::ast::Statement;
use datafusion_postgres::arrow_pg::datatypes::df::encode_dataframe;
use datafusion_postgres::datafusion_pg_catalog::pg_catalog::context::EmptyContextProvider;
use datafusion_postgres::datafusion_pg_catalog::setup_pg_catalog;
use datafusion_postgres::hooks::HookClient;
use datafusion_postgres::hooks::cursor::CursorStatementHook;
use datafusion_postgres::hooks::set_show::SetShowHook;
use datafusion_postgres::hooks::transactions::TransactionStatementHook;
use datafusion_postgres::pgwire::api::ClientInfo;
use datafusion_postgres::pgwire::api::portal::Format;
use datafusion_postgres::pgwire::api::results::{Response, Tag};
use datafusion_postgres::pgwire::error::{ErrorInfo, PgWireError, PgWireResult};
use datafusion_postgres::pgwire::types::format::FormatOptions;
use datafusion_postgres::{DfSessionService, QueryHook};
use thalweg_client::Reason;

use crate::session::DATABASE;
use crate::{Session, SqlError};

pub(super) fn service(session: Session) -> Result<DfSessionService, SqlError> {
    setup_pg_catalog(&session.datafusion, DATABASE, EmptyContextProvider).map_err(|error| *error)?;
    let datafusion = Arc::new(session.datafusion.clone());
    let hooks: Vec<Arc<dyn QueryHook>> = vec![
        Arc::new(Planner(session)),
        Arc::new(CursorStatementHook),
        Arc::new(SetShowHook),
        Arc::new(TransactionStatementHook),
    ];
    Ok(DfSessionService::new_with_hooks(datafusion, hooks))
}

/// The error with the code that Postgres has for it.
pub(super) fn refusal(error: SqlError) -> PgWireError {
    PgWireError::UserError(Box::new(ErrorInfo::new("ERROR".to_owned(), code(&error).to_owned(), error.to_string())))
}

pub(super) fn code(error: &SqlError) -> &'static str {
    match error {
        SqlError::Invalid(_) | SqlError::Exists(_) => "42000",
        SqlError::Widened(_) => "0A000",
        SqlError::NotFound(_) => "42P01",
        SqlError::TooLarge { .. } | SqlError::Limit(_) => "54000",
        SqlError::Call(error) if error.reason() == Some(Reason::PermissionDenied) => "42501",
        SqlError::Call(_) | SqlError::Read(_) | SqlError::Failed(_) => "58000",
    }
}

struct Planner(Session);

/// What a statement is about.
enum Subject {
    Connection,
    /// Prepared statements, which the protocol keeps. Drivers drop them also in SQL.
    Prepared,
    Data,
}

fn subject(statement: &Statement) -> Subject {
    use Statement::{
        Close, Commit, Deallocate, Declare, Discard, Fetch, Rollback, Set, ShowStatus, ShowVariable, StartTransaction,
    };
    match statement {
        // The settings of the engine are those of the listener, such as the memory of all connections.
        Set(set) if set.to_string().to_lowercase().contains("datafusion") => Subject::Data,
        Set(_) | ShowVariable { .. } | ShowStatus { .. } => Subject::Connection,
        StartTransaction { .. } | Commit { .. } | Rollback { .. } => Subject::Connection,
        Declare { .. } | Fetch { .. } | Close { .. } => Subject::Connection,
        Deallocate { .. } | Discard { .. } => Subject::Prepared,
        _ => Subject::Data,
    }
}

impl Planner {
    async fn plan(&self, statement: Statement) -> PgWireResult<LogicalPlan> {
        self.0.plan(Parsed::Statement(Box::new(statement))).await.map_err(refusal)
    }

    /// Plans the query of a cursor, only to refuse it as any other.
    async fn check_cursor(&self, statement: &Statement) -> PgWireResult<()> {
        let Statement::Declare { stmts } = statement else { return Ok(()) };
        for query in stmts.iter().filter_map(|declared| declared.for_query.clone()) {
            self.plan(Statement::Query(query)).await?;
        }
        Ok(())
    }

    async fn answer(&self, statement: &Statement, options: FormatOptions) -> PgWireResult<Response> {
        let plan = self.plan(statement.clone()).await?;
        let rows = DataFrame::new(self.0.datafusion.state(), plan);
        Ok(Response::Query(encode_dataframe(rows, &Format::UnifiedText, Some(Arc::new(options))).await?))
    }
}

fn dropped() -> Option<PgWireResult<Response>> {
    Some(Ok(Response::Execution(Tag::new("DEALLOCATE"))))
}

#[async_trait]
impl QueryHook for Planner {
    async fn handle_simple_query(
        &self,
        statement: &Statement,
        _: &SessionContext,
        peer: &mut dyn HookClient,
    ) -> Option<PgWireResult<Response>> {
        match subject(statement) {
            Subject::Connection => self.check_cursor(statement).await.err().map(Err),
            Subject::Prepared => dropped(),
            Subject::Data => Some(self.answer(statement, FormatOptions::from_client_metadata(peer.metadata())).await),
        }
    }

    async fn handle_extended_parse_query(
        &self,
        statement: &Statement,
        _: &SessionContext,
        _: &(dyn ClientInfo + Send + Sync),
    ) -> Option<PgWireResult<LogicalPlan>> {
        match subject(statement) {
            Subject::Connection => self.check_cursor(statement).await.err().map(Err),
            Subject::Prepared => Some(Ok(LogicalPlan::default())),
            Subject::Data => Some(self.plan(statement.clone()).await),
        }
    }

    async fn handle_extended_query(
        &self,
        statement: &Statement,
        _: &LogicalPlan,
        _: &ParamValues,
        _: &SessionContext,
        _: &mut dyn HookClient,
    ) -> Option<PgWireResult<Response>> {
        // A prepared statement sees the records that exist when it is executed.
        self.0.begin(self.0.is_listing());
        if matches!(subject(statement), Subject::Prepared) { dropped() } else { None }
    }
}
