//! What an error of the server means for a batch.
//!
//! Holds: an error that is not known to follow from a row's content holds the delivery, and refuses no record.

use thalweg_sink::SinkError;
use thalweg_types::visible;
use tokio_postgres::error::DbError;

/// A message may quote a whole value.
const MESSAGE_BYTES_MAX: usize = 400;

#[derive(Debug)]
pub(crate) enum Error {
    /// One of the rows of a statement is at fault.
    Row(String),
    /// One of the rows violates a foreign key, which a change of the other table may fix.
    ForeignKey(String),
    /// A statement has skipped a row or met one key twice. That is a row's fault only if the writer
    /// [verifies](crate::write::Writer::verifies).
    Unverified(String),
    /// Another transaction was in the way, and a repetition may succeed.
    Conflict(String),
    /// A lock was not granted in time.
    Locked(String),
    Other(SinkError),
}

impl Error {
    pub(crate) fn failed(reason: impl Into<String>) -> Error {
        Error::Other(SinkError::Failed(reason.into()))
    }
}

impl From<SinkError> for Error {
    fn from(error: SinkError) -> Error {
        Error::Other(error)
    }
}

impl From<Error> for SinkError {
    fn from(error: Error) -> SinkError {
        match error {
            Error::Row(reason)
            | Error::ForeignKey(reason)
            | Error::Unverified(reason)
            | Error::Conflict(reason)
            | Error::Locked(reason) => SinkError::Failed(reason),
            Error::Other(error) => error,
        }
    }
}

impl From<tokio_postgres::Error> for Error {
    fn from(error: tokio_postgres::Error) -> Error {
        let Some(answer) = error.as_db_error() else {
            let cause = std::error::Error::source(&error).map_or_else(|| error.to_string(), ToString::to_string);
            return Error::failed(format!("the connection to PostgreSQL failed: {cause}"));
        };
        let cut = |text: &str| visible(&text[..text.floor_char_boundary(MESSAGE_BYTES_MAX)]).to_string();
        let code = answer.code().code();
        let reason = format!("PostgreSQL error {}: {}", cut(code), cut(answer.message()));
        match code {
            "40001" | "40P01" => Error::Conflict(reason),
            "55P03" => Error::Locked(format!("{reason}: `pg_locks` shows the blocking transaction")),
            "23503" | "23001" => Error::ForeignKey(reason),
            "21000" => Error::Unverified(reason),
            "0A000" | "25006" if answer.routine() == Some("call_bool_check_hook") => {
                Error::failed(format!("{reason}: the server is a read-only standby, so deliver to the primary"))
            }
            _ if is_of_row(answer) => Error::Row(reason),
            _ => Error::failed(reason),
        }
    }
}

fn is_of_row(answer: &DbError) -> bool {
    let code = answer.code().code();
    match code.get(..2).unwrap_or_default() {
        // Values and constraints, but not a sequence that is used up.
        "21" | "22" | "23" | "27" | "P0" => code != "2200H",
        // A value is too large for an index, or too deep. Transaction ids that are used up have this class too.
        "54" => !answer.routine().is_some_and(|routine| routine.starts_with("GetNew")),
        // The state of the server.
        "08" | "25" | "40" | "53" | "55" | "57" | "58" => false,
        // A trigger may raise any code, and types such as `tsvector` call a bad value a syntax error. A row-level
        // security policy rejects a row with the code of a missing privilege.
        _ => {
            matches!(answer.routine(), Some("exec_stmt_raise" | "ExecWithCheckOptions"))
                || answer.where_().is_some_and(|context| context.starts_with("unnamed portal parameter"))
        }
    }
}
