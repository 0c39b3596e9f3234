//! Lets a backup continue without the shards and tables that cannot be read, and explains why they cannot.
//!
//! Holds: whatever is left out has a cause here. Only the first shard that does not answer costs the whole time limit of a call.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use thalweg_client::{CallError, Client, ReadError, Reason, ShardId, StreamId, WireError};

use crate::BackupError;
use crate::scheduled::probes::{Probes, Watched};

/// The time limit of a small request after a failure. Elections have ended by then.
const LATER_TIMEOUT: Duration = Duration::from_secs(5);
/// The time limits in a scheduled backup, before and after the first failure. The other streams wait meanwhile, and a
/// shard that was only slow is copied by the next backup.
const SCHEDULED_TIMEOUTS: [Duration; 2] = [Duration::from_secs(5), Duration::from_secs(2)];

/// The failures for which a backup has left something out.
pub(crate) struct Outage {
    first: OnceLock<BackupError>,
    /// Why each shard has failed. The backup does not wait for such a shard again.
    shards: Mutex<BTreeMap<(StreamId, ShardId), String>>,
    /// Set in a scheduled backup.
    probes: Option<Arc<Probes>>,
}

impl BackupError {
    /// Whether a call has failed because no majority answers.
    pub fn lacks_majority(&self) -> bool {
        self.refusal().is_some_and(|refusal| is_unanswered(refusal.reason) && !refusal.is_tiered())
    }

    /// Whether the cause may be limited to one shard, so that the other shards can still be copied.
    pub(crate) fn is_of_shard(&self) -> bool {
        match self {
            BackupError::Damaged { .. }
            | BackupError::Read(ReadError::BadAnswer { .. })
            | BackupError::Call(CallError::Unreachable { .. }) => true,
            _ => self.refusal().is_some_and(|refusal| refusal.reason.is_fault() || refusal.reason == Reason::NotLeader),
        }
    }

    /// Whether the cluster has found records damaged or missing.
    pub(crate) fn is_data_loss(&self) -> bool {
        self.refusal().is_some_and(|refusal| refusal.reason == Reason::CorruptData)
    }

    /// The cause and the remedy, for operators. `is_cold` tells whether the failed request was for tiered records.
    pub(crate) fn explained(&self, is_cold: bool) -> String {
        match self.refusal() {
            Some(refusal) if refusal.is_tiered() || !is_unanswered(refusal.reason) => refusal.message.clone(),
            // The time limit has ended before the node reported the error of the storage.
            Some(refusal) if is_cold && refusal.reason == Reason::Timeout => {
                "reading its tiered records timed out; `thalweg tiering describe` shows the state of the storage"
                    .to_owned()
            }
            Some(refusal) => {
                format!("no leader answers ({}); `thalweg admin nodes` shows which nodes are down", refusal.message)
            }
            None => self.to_string(),
        }
    }

    fn refusal(&self) -> Option<&WireError> {
        match self {
            BackupError::Call(CallError::Refused(error)) | BackupError::Read(ReadError::Refused { error, .. }) => {
                Some(error)
            }
            _ => None,
        }
    }
}

fn is_unanswered(reason: Reason) -> bool {
    matches!(reason, Reason::Unavailable | Reason::NotLeader | Reason::Timeout | Reason::OutcomeUnknown)
}

impl Outage {
    pub(crate) fn new(probes: Option<Arc<Probes>>) -> Outage {
        Outage { first: OnceLock::new(), shards: Mutex::default(), probes }
    }

    pub(crate) fn is_scheduled(&self) -> bool {
        self.probes.is_some()
    }

    /// Why a shard has failed in this backup, or why its probe has not succeeded yet.
    pub(crate) fn failure_of(&self, stream: StreamId, shard: ShardId) -> Option<String> {
        let own = self.shards.lock().unwrap_or_else(PoisonError::into_inner).get(&(stream, shard)).cloned();
        own.or_else(|| self.probes.as_ref()?.failure(Watched::Shard(stream, shard)))
    }

    /// The shard stays failed for the whole backup, because its records must not be saved without its positions.
    pub(crate) fn note_shard(&self, stream: StreamId, shard: ShardId, why: String) {
        self.shards.lock().unwrap_or_else(PoisonError::into_inner).entry((stream, shard)).or_insert(why);
    }

    /// Records a failure that the backup tolerates.
    pub(crate) fn note(&self, error: BackupError) {
        self.first.get_or_init(|| error);
    }

    /// The client for a small request, which shows whether a shard can be read at all.
    pub(crate) fn impatient(&self, client: &Client) -> Client {
        let limit = match (self.is_scheduled(), self.first.get().is_some()) {
            (true, has_failed) => SCHEDULED_TIMEOUTS[usize::from(has_failed)],
            (false, true) => LATER_TIMEOUT,
            (false, false) => client.request_timeout(),
        };
        client.with_request_timeout(limit.min(client.request_timeout()))
    }

    pub(crate) fn into_cause(self) -> Option<BackupError> {
        self.first.into_inner()
    }
}

#[cfg(test)]
mod tests {
    use thalweg_proto::errors::META_TIERED;

    use super::*;

    fn of_read(error: WireError) -> BackupError {
        ReadError::Refused { shard: ShardId(0), error }.into()
    }

    #[test]
    fn only_a_missing_leader_is_blamed_on_the_nodes() {
        let storage = of_read(WireError::new(Reason::Unavailable, "the bucket refuses").with(META_TIERED, "yes"));
        assert_eq!((storage.explained(true).as_str(), storage.lacks_majority()), ("the bucket refuses", false));
        let timeout = of_read(WireError::new(Reason::Timeout, "no page in time"));
        assert!(timeout.explained(true).contains("tiering describe") && !timeout.explained(true).contains("nodes"));
        assert!(timeout.explained(false).contains("admin nodes"));
    }

    #[test]
    fn a_refused_access_key_fails_the_whole_backup() {
        let is_of_shard = |reason| of_read(WireError::new(reason, "")).is_of_shard();
        assert_eq!(
            [Reason::PermissionDenied, Reason::CorruptData, Reason::NotLeader].map(is_of_shard),
            [false, true, true]
        );
    }
}
