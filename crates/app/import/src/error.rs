//! Why an import stops. Each message contains the cause and the remedy.

use thalweg_client::tables::TableError;
use thalweg_client::{CallError, ReadError, Reason, RoutingError};
use thalweg_types::{ShardId, StreamName};

/// Why an import stops.
#[derive(Debug, thiserror::Error)]
pub enum ImportError {
    /// The source has refused a call.
    #[error("{text}")]
    Source {
        /// The name of the exception, or an empty string.
        exception: String,
        /// The cause and the remedy.
        text: String,
    },
    /// The source did not respond, or throttled all attempts.
    #[error("{0}")]
    SourceUnavailable(String),
    /// A call to the target's cluster failed.
    #[error(transparent)]
    Call(CallError),
    /// The target cannot be read.
    #[error(transparent)]
    Read(ReadError),
    /// The target is changing, so that a later attempt may succeed.
    #[error("{0}")]
    Busy(String),
    /// The stream has no import.
    #[error("stream `{0}` is not the target of an import\n next: start one with `thalweg import copy {0}`")]
    NoImport(StreamName),
    /// An argument is missing.
    #[error("{0}")]
    Usage(String),
    /// The state of one side does not allow the step. Nothing is damaged.
    #[error("{cause}\n next: {remedy}")]
    Conflict {
        /// What is wrong.
        cause: String,
        /// What to do.
        remedy: String,
    },
    /// Records of the source cannot be copied.
    #[error("{cause}\n next: {remedy}")]
    Loss {
        /// Which records.
        cause: String,
        /// What to do.
        remedy: String,
    },
    /// The target is not a faithful copy, and cannot become one.
    #[error(
        "{cause}\n next: delete the copy with `thalweg stream delete {stream}` and import again, or import into another \
         stream. Applications that have moved must return to the source first"
    )]
    Diverged {
        /// The target.
        stream: StreamName,
        /// What differs.
        cause: String,
    },
}

impl ImportError {
    pub(crate) fn conflict(cause: impl Into<String>, remedy: impl Into<String>) -> ImportError {
        ImportError::Conflict { cause: cause.into(), remedy: remedy.into() }
    }

    pub(crate) fn diverged(stream: &StreamName, cause: impl Into<String>) -> ImportError {
        ImportError::Diverged { stream: stream.clone(), cause: cause.into() }
    }

    pub(crate) fn foreign_reshard(stream: &StreamName, shard: ShardId) -> ImportError {
        let cause = format!("{shard} of `{stream}` was split, merged or restored by something other than the import");
        ImportError::diverged(stream, cause)
    }

    pub(crate) fn foreign_write(stream: &StreamName, shard: ShardId) -> ImportError {
        let cause = format!(
            "{shard} of `{stream}` contains a record that the import did not write: keep producers on the source until \
             `thalweg import finish` has succeeded"
        );
        ImportError::diverged(stream, cause)
    }

    pub(crate) fn finished(stream: &StreamName) -> ImportError {
        ImportError::conflict(
            format!("the import into `{stream}` is finished, so the stream belongs to its producers"),
            format!("`thalweg import compare {stream}` checks whether the source has received records since"),
        )
    }

    pub(crate) fn expired(shard: ShardId) -> ImportError {
        ImportError::Loss {
            cause: format!("records of the source's {shard} may have expired before they were copied"),
            remedy:
                "increase the source's retention period, so that no more expire. Then add --accept-loss to continue \
                     with the records that remain, or import into a new stream for a history without a gap"
                    .to_owned(),
        }
    }

    /// Whether the source has refused a call with this exception.
    pub fn is_exception(&self, name: &str) -> bool {
        matches!(self, ImportError::Source { exception, .. } if exception == name)
    }

    /// Whether a later attempt at the target may succeed. Calls to the source have been retried already.
    pub(crate) fn is_transient(&self) -> bool {
        use Reason::{DiskFull, Internal, KeyUnavailable, NotLeader, OutcomeUnknown, Throttled, Timeout, Unavailable};
        let reason = match self {
            ImportError::Busy(_)
            | ImportError::Call(CallError::Unreachable { .. })
            | ImportError::Read(ReadError::Routing(RoutingError::Unreachable { .. })) => return true,
            ImportError::Call(CallError::Refused(error)) | ImportError::Read(ReadError::Refused { error, .. }) => {
                error.reason
            }
            _ => return false,
        };
        [DiskFull, Internal, KeyUnavailable, NotLeader, OutcomeUnknown, Throttled, Timeout, Unavailable]
            .contains(&reason)
    }
}

impl From<CallError> for ImportError {
    fn from(error: CallError) -> ImportError {
        ImportError::Call(error)
    }
}

impl From<ReadError> for ImportError {
    fn from(error: ReadError) -> ImportError {
        ImportError::Read(error)
    }
}

impl From<TableError> for ImportError {
    fn from(error: TableError) -> ImportError {
        match error {
            TableError::Failed(error) => ImportError::Call(error),
            TableError::Refused(refusal) => ImportError::conflict(
                format!("the cluster's lease tables refused a request: {}", refusal.message),
                "check the tables with `thalweg table ls`, and repeat the command",
            ),
        }
    }
}
