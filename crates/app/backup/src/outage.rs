//! Lets a backup go on without the shards and tables that do not answer.
//!
//! Holds: whatever is left out has a cause here. Only the first shard that does not answer costs the whole time limit of a call.

use std::sync::OnceLock;
use std::time::Duration;

use thalweg_client::{ReadError, Reason};

use crate::BackupError;

/// How long a shard may take for its first answer when another one has not answered. Elections have ended by then.
const LATER_TIMEOUT: Duration = Duration::from_secs(5);

/// The first failure for which a backup has left something out.
#[derive(Default)]
pub(crate) struct Outage(OnceLock<BackupError>);

impl BackupError {
    /// Whether a call has failed because no majority answers.
    pub fn lacks_majority(&self) -> bool {
        let reason = match self {
            BackupError::Call(error) => error.reason(),
            BackupError::Read(ReadError::Refused { error, .. }) => Some(error.reason),
            _ => None,
        };
        matches!(reason, Some(Reason::Unavailable | Reason::NotLeader | Reason::Timeout | Reason::OutcomeUnknown))
    }
}

impl Outage {
    /// `None` if the call has failed because no majority answers.
    pub(crate) fn tolerate<T>(&self, result: Result<T, BackupError>) -> Result<Option<T>, BackupError> {
        match result {
            Err(error) if error.lacks_majority() => {
                self.0.get_or_init(|| error);
                Ok(None)
            }
            result => result.map(Some),
        }
    }

    /// As [`Outage::tolerate`], for the first call to a shard.
    pub(crate) async fn probe<T>(
        &self,
        call: impl Future<Output = Result<T, BackupError>>,
    ) -> Result<Option<T>, BackupError> {
        match self.0.get() {
            None => self.tolerate(call.await),
            Some(_) => tokio::time::timeout(LATER_TIMEOUT, call).await.map_or(Ok(None), |result| self.tolerate(result)),
        }
    }

    pub(crate) fn into_cause(self) -> Option<BackupError> {
        self.0.into_inner()
    }
}
