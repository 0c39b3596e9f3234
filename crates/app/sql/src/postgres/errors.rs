//! Errors and notices with the codes of Postgres.

use datafusion_postgres::pgwire::error::{ErrorInfo, PgWireError};
use datafusion_postgres::pgwire::messages::PgWireBackendMessage;
use thalweg_client::Reason;

use crate::SqlError;

pub(super) const NOT_SUPPORTED: &str = "0A000";
pub(super) const PROTOCOL_VIOLATION: &str = "08P01";
pub(super) const INVALID_VALUE: &str = "22023";
pub(super) const NO_STATEMENT: &str = "26000";
pub(super) const NO_CURSOR: &str = "34000";
pub(super) const NO_SAVEPOINT: &str = "3B001";
pub(super) const NO_SETTING: &str = "42704";
pub(super) const CANCELLED: &str = "57014";
const WARNING: &str = "01000";

pub(super) fn error(code: &str, text: impl ToString) -> PgWireError {
    PgWireError::UserError(Box::new(ErrorInfo::new("ERROR".to_owned(), code.to_owned(), text.to_string())))
}

pub(super) fn warning(text: impl ToString) -> PgWireBackendMessage {
    PgWireBackendMessage::NoticeResponse(
        ErrorInfo::new("WARNING".to_owned(), WARNING.to_owned(), text.to_string()).into(),
    )
}

/// Drivers know this error by its routine, and prepare the statement again.
pub(super) fn changed_columns() -> PgWireError {
    let text =
        "cached plan must not change result type: the inferred columns have changed; prepare the statement again";
    let mut info = ErrorInfo::new("ERROR".to_owned(), NOT_SUPPORTED.to_owned(), text.to_owned());
    info.routine = Some("RevalidateCachedQuery".to_owned());
    PgWireError::UserError(Box::new(info))
}

pub(super) fn refusal(cause: impl Into<SqlError>) -> PgWireError {
    let cause = cause.into();
    error(code(&cause), cause)
}

pub(super) fn code(error: &SqlError) -> &'static str {
    match error {
        SqlError::Invalid(_) | SqlError::Exists(_) => "42000",
        SqlError::NotFound(_) => "42P01",
        SqlError::OutOfRange(_) => "22003",
        SqlError::Widened(_) => NOT_SUPPORTED,
        SqlError::TooLarge { .. } | SqlError::Limit(_) => "54000",
        SqlError::Call(error) if error.reason() == Some(Reason::PermissionDenied) => "42501",
        SqlError::Call(_) | SqlError::Read(_) | SqlError::Failed(_) => "58000",
    }
}
