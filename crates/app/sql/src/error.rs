//! Why a query or a schedule fails, and the way of that reason through DataFusion.

use std::panic::AssertUnwindSafe;

use datafusion::common::SchemaError;
use datafusion::error::DataFusionError;
use futures::FutureExt;
use thalweg_client::tables::TableError;
use thalweg_client::{CallError, ConsumeError};
use thalweg_input::size;
use thalweg_schedules::ScheduleError;

/// Why a query has no result.
#[derive(Clone, Debug, thiserror::Error)]
pub enum SqlError {
    /// The query, a schema or a setting is wrong.
    #[error("{0}")]
    Invalid(String),
    /// A stream, a delivery or a schedule does not exist.
    #[error("{0}")]
    NotFound(String),
    /// A schedule of this name exists.
    #[error("{0}")]
    Exists(String),
    /// A result does not fit its type.
    #[error("{0}")]
    OutOfRange(String),
    /// The query would read more than it may. Nothing but samples has been read.
    #[error(
        "the query would read about {}, which exceeds the limit of {}: add a condition such as _time > now() - \
         interval '1 hour', or raise --max-read",
        size::format(*bytes),
        size::format(*bytes_max)
    )]
    TooLarge {
        /// An estimate.
        bytes: u64,
        /// The limit.
        bytes_max: u64,
    },
    /// The statement is too long or too deep, or takes too much memory or time.
    #[error("{0}")]
    Limit(String),
    /// A column has turned out too narrow for its numbers. The session plans the next statement with a wider one.
    #[error("{0}")]
    Widened(String),
    /// The cluster refused a call, or did not answer it.
    #[error(transparent)]
    Call(#[from] CallError),
    /// A shard could not be read.
    #[error(transparent)]
    Read(#[from] ConsumeError),
    /// The computation, the storage of an archive, or the output failed.
    #[error("{0}")]
    Failed(String),
}

impl SqlError {
    pub(crate) fn panicked() -> SqlError {
        SqlError::failed(
            "internal error in the query engine, possibly caused by a value out of range: rewrite the statement",
        )
    }

    /// Turns a panic of DataFusion into an error, so that the session goes on.
    pub(crate) async fn catching<T>(work: impl Future<Output = T>) -> Result<T, SqlError> {
        AssertUnwindSafe(work).catch_unwind().await.map_err(|_| SqlError::panicked())
    }

    pub(crate) fn failed(error: impl ToString) -> SqlError {
        SqlError::Failed(error.to_string())
    }

    pub(crate) fn invalid(error: impl ToString) -> SqlError {
        SqlError::Invalid(error.to_string())
    }
}

impl From<ScheduleError> for SqlError {
    fn from(error: ScheduleError) -> SqlError {
        match error {
            ScheduleError::NotFound(_) => SqlError::NotFound(error.to_string()),
            ScheduleError::Exists(_) => SqlError::Exists(error.to_string()),
            ScheduleError::Busy(_) | ScheduleError::StreamMissing { .. } | ScheduleError::Unreadable { .. } => {
                SqlError::failed(error)
            }
            ScheduleError::Table(TableError::Failed(error)) => SqlError::Call(error),
            ScheduleError::Table(TableError::Refused(refusal)) => {
                SqlError::Failed(format!("the schedule table rejected the request: {refusal}"))
            }
        }
    }
}

impl From<SqlError> for DataFusionError {
    fn from(error: SqlError) -> DataFusionError {
        DataFusionError::External(Box::new(error))
    }
}

impl From<DataFusionError> for SqlError {
    fn from(error: DataFusionError) -> SqlError {
        match error.find_root() {
            DataFusionError::External(inner) => {
                inner.downcast_ref().cloned().unwrap_or_else(|| SqlError::failed(inner))
            }
            DataFusionError::SQL(error, _) => SqlError::Invalid(format!(
                "{error}; a name such as \"sign-ups\" needs double quotes, and a string needs single quotes"
            )),
            DataFusionError::SchemaError(error, _) if matches!(**error, SchemaError::FieldNotFound { .. }) => {
                SqlError::Invalid(format!(
                    "{error}\nColumn names are in lower case. To read a field that was not found, declare it with \
                     --columns or use _data ->> 'name'"
                ))
            }
            error @ (DataFusionError::Plan(_)
            | DataFusionError::SchemaError(..)
            | DataFusionError::NotImplemented(_)) => SqlError::invalid(error.message()),
            DataFusionError::ResourcesExhausted(_) => SqlError::failed(
                "the query needs more memory than allowed, even when spilling to disk: read less data, or raise \
                 --memory",
            ),
            error => SqlError::failed(error.message()),
        }
    }
}
