//! How many bytes the leaders on this node may still accept for each stream that refuses writes at its limit.
//!
//! The node measures such a stream, and grants its leaders a share of the room that is left. When they have used it, they
//! throttle writers and ask for a new measurement. The streams of a quota share one more grant, which works the same way.
//!
//! Holds: a stream is only called full after it was measured as full, under its present limit.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;
use thalweg_catalog::{Quota, ReplicaSpec, SizeLimit, WhenFull};
use thalweg_types::{ShardId, StreamId};
use tokio::sync::Notify;

use crate::append::AppendError;

/// The result of measuring a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SizeGrant {
    /// The limit at that time.
    pub limit: SizeLimit,
    /// The size of the stream.
    pub stream_bytes: u64,
    /// What this node may accept. The last batch may exceed it.
    pub share_bytes: u64,
    /// Shards that had no leader, as after a start. They may be full by themselves, so they wait for the next grant.
    pub unmeasured: BTreeSet<ShardId>,
}

/// The result of measuring all streams of a quota.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuotaGrant {
    /// The limit at that time.
    pub limit_bytes: Option<u64>,
    /// The size of the streams.
    pub stored_bytes: u64,
    /// What this node may accept. The last batch may exceed it.
    pub share_bytes: u64,
    /// Shards that had no leader, and wait for the next grant.
    pub unmeasured: BTreeSet<(StreamId, ShardId)>,
}

/// The grants of one node.
#[derive(Debug, Default)]
pub struct SizeGate {
    grants: Mutex<BTreeMap<StreamId, SizeGrant>>,
    quota_grants: Mutex<BTreeMap<String, QuotaGrant>>,
    exhausted: Notify,
}

impl SizeGate {
    /// Replaces all grants.
    pub fn grant(&self, grants: BTreeMap<StreamId, SizeGrant>) {
        *self.grants.lock() = grants;
    }

    /// Withdraws the grant of a stream that has shrunk, so that its next writer waits for a new one.
    pub fn withdraw(&self, stream: StreamId) {
        self.grants.lock().remove(&stream);
    }

    /// Replaces the grants of all quotas, by name.
    pub fn grant_quotas(&self, grants: BTreeMap<String, QuotaGrant>) {
        *self.quota_grants.lock() = grants;
    }

    /// Withdraws the grant of a quota whose streams have shrunk.
    pub fn withdraw_quota(&self, quota: &str) {
        if let Some(grant) = self.quota_grants.lock().get_mut(quota) {
            grant.limit_bytes = None;
        }
    }

    /// The size of a quota's streams at the last measurement.
    pub fn stored_bytes(&self, quota: &str) -> u64 {
        self.quota_grants.lock().get(quota).map_or(0, |grant| grant.stored_bytes)
    }

    /// Takes the bytes of a batch from the grant of its stream's quota.
    pub(crate) fn admit_to_quota(&self, quota: &Quota, spec: &ReplicaSpec, bytes: usize) -> Result<(), AppendError> {
        let Some(limit_bytes) = quota.limits.stored_bytes else { return Ok(()) };
        let mut grants = self.quota_grants.lock();
        match grants.get_mut(&quota.name).filter(|grant| grant.limit_bytes == Some(limit_bytes)) {
            Some(grant) if grant.stored_bytes >= limit_bytes => {
                Err(AppendError::QuotaFull { quota: quota.name.clone(), bytes: grant.stored_bytes, limit_bytes })
            }
            Some(grant) if grant.share_bytes > 0 && !grant.unmeasured.contains(&(spec.stream_id, spec.shard)) => {
                grant.share_bytes = grant.share_bytes.saturating_sub(bytes as u64);
                Ok(())
            }
            _ => {
                self.exhausted.notify_one();
                Err(AppendError::SizeUnknown)
            }
        }
    }

    /// Resolves when a leader needs a new grant.
    pub async fn exhausted(&self) {
        self.exhausted.notified().await;
    }

    /// Takes the bytes of a batch from the grant of its stream.
    pub(crate) fn admit(&self, spec: &ReplicaSpec, bytes: usize) -> Result<(), AppendError> {
        let Some(limit) = spec.size_limit.filter(|limit| limit.when_full == WhenFull::Refuse) else { return Ok(()) };
        let mut grants = self.grants.lock();
        match grants.get_mut(&spec.stream_id).filter(|grant| grant.limit == limit) {
            Some(grant) if limit.refuses_at(grant.stream_bytes) => Err(AppendError::StreamFull {
                stream: spec.stream.clone(),
                bytes: grant.stream_bytes,
                limit_bytes: limit.bytes,
            }),
            Some(grant) if grant.share_bytes > 0 && !grant.unmeasured.contains(&spec.shard) => {
                grant.share_bytes = grant.share_bytes.saturating_sub(bytes as u64);
                Ok(())
            }
            _ => {
                self.exhausted.notify_one();
                Err(AppendError::SizeUnknown)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::spec;

    #[test]
    fn writers_wait_for_a_measurement_unless_the_stream_is_known_to_be_full() {
        let limit = SizeLimit { bytes: 2_000, when_full: WhenFull::Refuse };
        let gate = SizeGate::default();
        let admit = |limit| gate.admit(&ReplicaSpec { size_limit: Some(limit), ..spec(1) }, 300);
        assert_eq!(admit(limit), Err(AppendError::SizeUnknown));
        gate.grant(
            [(StreamId(1), SizeGrant { limit, stream_bytes: 1_000, share_bytes: 500, unmeasured: [].into() })].into(),
        );
        assert_eq!([limit; 3].map(admit), [Ok(()), Ok(()), Err(AppendError::SizeUnknown)]);
        gate.grant(
            [(StreamId(1), SizeGrant { limit, stream_bytes: 2_000, share_bytes: 0, unmeasured: [].into() })].into(),
        );
        assert!(matches!(admit(limit), Err(AppendError::StreamFull { .. })));
        assert_eq!(admit(SizeLimit { bytes: 9_000, ..limit }), Err(AppendError::SizeUnknown));
        assert_eq!(admit(SizeLimit { when_full: WhenFull::DropOldest, ..limit }), Ok(()));
    }
}
