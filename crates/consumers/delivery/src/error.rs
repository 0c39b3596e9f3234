//! Why a delivery has to wait and try again.

use std::sync::Arc;
use std::time::Duration;

use thalweg_client::ReadError;
use thalweg_consumer_groups::MemberError;
use thalweg_egress::{CallerError, PlaceError};
use thalweg_memory::Recalled;
use thalweg_types::ShardId;

use crate::columns::ColumnsError;
use crate::definition::DefinitionError;

/// Why a delivery does not reach its destination.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TargetError {
    #[error(transparent)]
    Definition(#[from] DefinitionError),
    #[error(transparent)]
    Place(#[from] PlaceError),
    #[error(transparent)]
    Recalled(#[from] Recalled),
    #[error(transparent)]
    Columns(#[from] ColumnsError),
    #[error("the cluster has no connection `{0}`: create it with `thalweg connection create {0}`")]
    NoPlace(String),
    #[error("the role or profile of the connection `{0}` works only for S3: use a connection with its own credentials")]
    OnlyForStorage(String),
    #[error(
        "the connection `{place}` cannot be used for {origin}, because its secret is sent only to its own URL: create \
         another connection with `thalweg connection create NAME --url {origin}`"
    )]
    OtherAddress { place: String, origin: String },
    #[error("{0}")]
    Caller(#[from] CallerError),
    /// A service has not taken all records. It may have asked for a pause, and may have taken some in this attempt.
    #[error("{reason}")]
    Waits { reason: Arc<str>, pause: Duration, has_advanced: bool },
    #[error("{0}")]
    Service(String),
    /// The table is likely to accept this plan in a moment, and accepts other plans meanwhile.
    #[error("{0}")]
    NotYet(String),
    #[error("records were refused, but the delivery has no error output: set `errors` to s3://BUCKET/PREFIX. {0}")]
    NoErrors(String),
    #[error("`{0}` in the error output cannot be read: {1}; repair or delete it")]
    Damaged(String, String),
    #[error("this node has no folder for deliveries: set `outgoing_dir`")]
    NoFolder,
    #[error("this version cannot read the settings of the delivery: {0}; upgrade the node")]
    Unreadable(String),
    #[error("a newer version left an unfinished batch in {0}, which this version cannot read; upgrade the node")]
    UnknownNote(ShardId),
}

/// Why an object is not complete. The notes in the shard logs record where to resume.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CommitError {
    /// The node has lost a shard, or its leader does not answer.
    #[error(transparent)]
    Shard(#[from] MemberError),
    #[error("this node's cluster metadata does not include {0} yet")]
    NewShard(ShardId),
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Target(#[from] TargetError),
    #[error(transparent)]
    Definition(#[from] DefinitionError),
}

impl From<Recalled> for CommitError {
    fn from(recalled: Recalled) -> CommitError {
        CommitError::Target(recalled.into())
    }
}

impl CommitError {
    /// Whether it concerns all shards, and not only those of one object.
    pub(crate) fn is_of_destination(&self) -> bool {
        match self {
            CommitError::Target(error) => !matches!(error, TargetError::NotYet(_)),
            CommitError::Definition(_) => true,
            CommitError::Shard(_) | CommitError::NewShard(_) | CommitError::Read(_) => false,
        }
    }
}
