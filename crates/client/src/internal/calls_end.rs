//! Why a node ends the long calls of its clients, which then continue at another node.

use thalweg_proto::errors::{Reason, WireError};

/// The cause, which all fronts of a node watch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallsEnd {
    /// The node is about to close its connections.
    #[error("this node is shutting down")]
    Stopping,
    /// The node keeps its connections, but cannot reach its cluster.
    #[error("this node is cut off from the other nodes")]
    CutOff,
}

impl From<CallsEnd> for WireError {
    fn from(cause: CallsEnd) -> WireError {
        WireError::new(Reason::Unavailable, format!("{cause}: retry on another node"))
    }
}
