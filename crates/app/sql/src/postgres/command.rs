//! What a statement asks of a connection. Pure.

use datafusion::sql::sqlparser::ast::{
    CloseCursor, ContextModifier, DiscardObject, Expr, FetchDirection, Reset, Set, Statement, TransactionMode,
};
use datafusion::sql::sqlparser::dialect::PostgreSqlDialect;
use datafusion::sql::sqlparser::parser::Parser;
use datafusion_postgres::pgwire::error::PgWireResult;

use super::errors::{NOT_SUPPORTED, error, refusal};
use crate::dialect::literals::text_of;
use crate::dialect::syntax::{folded, path};
use crate::{SqlError, limits};

/// `None` in the place of a name stands for `ALL`.
pub(super) enum Command {
    /// For the session, which refuses everything but reading.
    Query(Box<Statement>),
    Declare {
        name: String,
        query: Box<Statement>,
        is_binary: bool,
        is_held: bool,
    },
    Fetch {
        name: String,
        rows_max: usize,
    },
    Close(Option<String>),
    Deallocate(Option<String>),
    Show(Option<String>),
    Set {
        name: String,
        value: Option<String>,
        is_local: bool,
    },
    Reset(Option<String>),
    SetIsolation {
        level: String,
        is_local: bool,
    },
    Begin {
        level: Option<String>,
    },
    End {
        is_commit: bool,
        is_chained: bool,
    },
    Savepoint(String),
    Release(String),
    RollBackTo(String),
    DiscardAll,
    /// What holds already, with the tag of its answer.
    Nothing(&'static str),
}

pub(super) fn parse(text: &str) -> PgWireResult<Vec<Statement>> {
    limits::check_length(text).map_err(refusal)?;
    // The parser lacks this other name.
    let text = if text.trim().trim_end_matches(';').eq_ignore_ascii_case("abort") { "ROLLBACK" } else { text };
    let text = thalweg_sql_filter::with_plain_spaces(text);
    limits::check_text(&text).map_err(refusal)?;
    let _step = limits::planning::Step::begin();
    Parser::parse_sql(&PostgreSqlDialect {}, &text).map_err(|cause| refusal(SqlError::invalid(cause)))
}

impl Command {
    pub(super) fn of(statement: Statement) -> PgWireResult<Command> {
        let unless_all = |name: String| Some(name).filter(|name| name != "all");
        Ok(match statement {
            Statement::Set(set) => of_set(set)?,
            Statement::Reset(statement) => Command::Reset(match statement.reset {
                Reset::ALL => None,
                Reset::ConfigurationParameter(name) => Some(path(&name)),
            }),
            Statement::ShowVariable { variable } => {
                Command::Show(unless_all(match &*variable.iter().map(folded).collect::<Vec<_>>().join(".") {
                    "time.zone" => "timezone".to_owned(),
                    "transaction.isolation.level" => "transaction_isolation".to_owned(),
                    name => name.to_owned(),
                }))
            }
            Statement::StartTransaction { modes, .. } => Command::Begin { level: isolation(&modes) },
            Statement::Commit { chain, .. } => Command::End { is_commit: true, is_chained: chain },
            Statement::Rollback { savepoint: Some(name), .. } => Command::RollBackTo(folded(&name)),
            Statement::Rollback { chain, .. } => Command::End { is_commit: false, is_chained: chain },
            Statement::Savepoint { name } => Command::Savepoint(folded(&name)),
            Statement::ReleaseSavepoint { name } => Command::Release(folded(&name)),
            Statement::Declare { stmts } => {
                let cursor = stmts.into_iter().next().and_then(|declared| {
                    Some(Command::Declare {
                        name: folded(declared.names.first()?),
                        query: Box::new(Statement::Query(declared.for_query?)),
                        is_binary: declared.binary == Some(true),
                        is_held: declared.hold == Some(true),
                    })
                });
                cursor.ok_or_else(|| error(NOT_SUPPORTED, "only cursors can be declared"))?
            }
            Statement::Fetch { name, direction, .. } => {
                let backwards =
                    || error(NOT_SUPPORTED, "a cursor only moves forward: use NEXT, ALL or a number of rows");
                Command::Fetch { name: folded(&name), rows_max: rows_ahead(&direction).ok_or_else(backwards)? }
            }
            Statement::Close { cursor: CloseCursor::All } => Command::Close(None),
            Statement::Close { cursor: CloseCursor::Specific { name } } => Command::Close(Some(folded(&name))),
            Statement::Deallocate { name, .. } => Command::Deallocate(unless_all(folded(&name))),
            Statement::Discard { object_type: DiscardObject::ALL } => Command::DiscardAll,
            Statement::Discard { .. } => Command::Nothing("DISCARD"),
            other => Command::Query(Box::new(other)),
        })
    }
}

fn of_set(set: Set) -> PgWireResult<Command> {
    Ok(match set {
        Set::SingleAssignment { scope, variable, values, .. } => Command::Set {
            name: path(&variable),
            value: value(&values),
            is_local: scope == Some(ContextModifier::Local),
        },
        Set::SetTimeZone { local, value: zone } => Command::Set {
            name: "timezone".to_owned(),
            value: value(&[zone]).filter(|zone| zone != "local"),
            is_local: local,
        },
        Set::SetNames { charset_name, .. } => {
            Command::Set { name: "client_encoding".to_owned(), value: Some(charset_name.value), is_local: false }
        }
        Set::SetTransaction { modes, snapshot: None, session } => isolation(&modes)
            .map_or(Command::Nothing("SET"), |level| Command::SetIsolation { level, is_local: !session }),
        Set::SetRole { role_name: None, .. } => Command::Nothing("SET"),
        other => return Err(error(NOT_SUPPORTED, format!("`{other}` is not supported: SHOW ALL lists the settings"))),
    })
}

/// `None` for `DEFAULT`.
fn value(items: &[Expr]) -> Option<String> {
    let item = |item: &Expr| match item {
        Expr::Identifier(word) => Some(folded(word)).filter(|word| word != "default"),
        other => Some(text_of(other).map_or_else(|| other.to_string(), str::to_owned)),
    };
    Some(items.iter().map(item).collect::<Option<Vec<_>>>()?.join(", "))
}

fn isolation(modes: &[TransactionMode]) -> Option<String> {
    modes.iter().find_map(|mode| match mode {
        TransactionMode::IsolationLevel(level) => Some(level.to_string().to_lowercase()),
        TransactionMode::AccessMode(_) => None,
    })
}

fn rows_ahead(direction: &FetchDirection) -> Option<usize> {
    match direction {
        FetchDirection::Next | FetchDirection::Forward { limit: None } => Some(1),
        FetchDirection::Count { limit } | FetchDirection::Forward { limit: Some(limit) } => {
            limit.to_string().parse().ok()
        }
        FetchDirection::All | FetchDirection::ForwardAll => Some(usize::MAX),
        _ => None,
    }
}
