//! What the caller of a record service call may do with a stream.
//!
//! The front of a node knows the caller, and the service knows the stream of each message. So the front adds a
//! [`CallerPermit`] to the extensions of a request, and the service asks it before it serves a message. Without a
//! permit nothing is allowed.

use std::fmt;
use std::sync::Arc;

use thalweg_types::StreamId;

use crate::errors::{Reason, WireError};

/// What a message does with the records of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordUse<'a> {
    /// Appends records.
    Append,
    /// Reads records.
    Read,
    /// Follows a shard under the name of a subscriber.
    Subscribe(&'a str),
}

/// Decides about one caller.
pub trait Permit: Send + Sync + 'static {
    /// Returns the reason if the caller may not do this with the stream, as of now.
    fn check(&self, stream: StreamId, record_use: RecordUse<'_>) -> Result<(), WireError>;
}

/// The permit of a request's caller.
#[derive(Clone, Default)]
pub struct CallerPermit(Allowed);

#[derive(Clone, Default)]
enum Allowed {
    #[default]
    Nothing,
    Everything,
    ByRules(Arc<dyn Permit>),
}

impl CallerPermit {
    /// A permit that decides by these rules.
    pub fn new(permit: impl Permit) -> CallerPermit {
        CallerPermit(Allowed::ByRules(Arc::new(permit)))
    }

    /// For callers of a node that checks no access keys, and for other nodes.
    pub fn everything() -> CallerPermit {
        CallerPermit(Allowed::Everything)
    }

    /// The permit of a request.
    pub fn of<T>(request: &tonic::Request<T>) -> CallerPermit {
        request.extensions().get().cloned().unwrap_or_default()
    }

    /// Returns the reason if the caller may not do this with the stream, as of now.
    pub fn check(&self, stream: StreamId, record_use: RecordUse<'_>) -> Result<(), WireError> {
        match &self.0 {
            Allowed::Everything => Ok(()),
            Allowed::ByRules(permit) => permit.check(stream, record_use),
            Allowed::Nothing => {
                Err(WireError::new(Reason::PermissionDenied, "the node has not decided what this call may do"))
            }
        }
    }
}

impl fmt::Debug for CallerPermit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.0 {
            Allowed::Nothing => "CallerPermit(nothing)",
            Allowed::Everything => "CallerPermit(everything)",
            Allowed::ByRules(_) => "CallerPermit(by rules)",
        })
    }
}
