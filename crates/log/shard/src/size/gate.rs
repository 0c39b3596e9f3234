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

/// The result of measuring a stream, or all streams of a quota.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SizeGrant {
    /// The limit at that time. The grant is void under any other limit.
    pub limit_bytes: Option<u64>,
    /// The measured size.
    pub stored_bytes: u64,
    /// What this node may accept, counted from the start of the measurement. The last batch may exceed it.
    pub share_bytes: u64,
    /// Shards that had no leader, as after a start. They may be full by themselves, so they wait for the next grant.
    pub unmeasured: BTreeSet<(StreamId, ShardId)>,
}

#[derive(Debug)]
struct Account {
    grant: SizeGrant,
    /// What was accepted since the latest measurement began, which that measurement may have missed.
    recent_bytes: u64,
}

/// The grants of one node for streams, or those for quotas.
#[derive(Debug)]
pub struct SizeGrants<K>(Mutex<BTreeMap<K, Account>>);

impl<K> Default for SizeGrants<K> {
    fn default() -> Self {
        SizeGrants(Mutex::default())
    }
}

impl<K: Ord> SizeGrants<K> {
    /// Marks the start of a measurement. Batches that are accepted from now on also count against the next grants.
    pub fn begin_measurement(&self) {
        self.0.lock().values_mut().for_each(|account| account.recent_bytes = 0);
    }

    /// Replaces all grants.
    pub fn replace(&self, grants: Vec<(K, SizeGrant)>) {
        let mut accounts = self.0.lock();
        let earlier = std::mem::take(&mut *accounts);
        for (key, mut grant) in grants {
            let recent_bytes = earlier.get(&key).map_or(0, |account| account.recent_bytes);
            grant.share_bytes = grant.share_bytes.saturating_sub(recent_bytes);
            accounts.insert(key, Account { grant, recent_bytes: 0 });
        }
    }

    /// Withdraws a grant after a trim, so that the next writer waits for a new one.
    pub fn withdraw(&self, key: &K) {
        if let Some(account) = self.0.lock().get_mut(key) {
            account.grant.limit_bytes = None;
        }
    }

    /// The size at the last measurement.
    pub fn stored_bytes(&self, key: &K) -> u64 {
        self.0.lock().get(key).map_or(0, |account| account.grant.stored_bytes)
    }

    /// Takes the bytes of a batch from a grant. `full` builds the error from the stored bytes.
    fn take(
        &self,
        key: &K,
        limit_bytes: u64,
        spec: &ReplicaSpec,
        bytes: u64,
        full: impl FnOnce(u64) -> AppendError,
    ) -> Result<(), AppendError> {
        let mut accounts = self.0.lock();
        let current = accounts.get_mut(key).filter(|account| account.grant.limit_bytes == Some(limit_bytes));
        let Account { grant, recent_bytes } = current.ok_or(AppendError::SizeUnknown)?;
        if grant.stored_bytes >= limit_bytes {
            return Err(full(grant.stored_bytes));
        }
        if grant.share_bytes == 0 || grant.unmeasured.contains(&(spec.stream_id, spec.shard)) {
            return Err(AppendError::SizeUnknown);
        }
        grant.share_bytes = grant.share_bytes.saturating_sub(bytes);
        *recent_bytes += bytes;
        Ok(())
    }
}

/// The grants of one node.
#[derive(Debug, Default)]
pub struct SizeGate {
    /// The grants for streams with a size limit.
    pub streams: SizeGrants<StreamId>,
    /// The grants for quotas, by name.
    pub quotas: SizeGrants<String>,
    exhausted: Notify,
}

impl SizeGate {
    /// Resolves when a leader needs a new grant.
    pub async fn exhausted(&self) {
        self.exhausted.notified().await;
    }

    /// Takes the bytes of a batch from the grants of its stream and of that stream's quota.
    pub(crate) fn admit(&self, spec: &ReplicaSpec, quota: Option<&Quota>, bytes: usize) -> Result<(), AppendError> {
        let taken = self.take(spec, quota, bytes as u64);
        if matches!(taken, Err(AppendError::SizeUnknown)) {
            self.exhausted.notify_one();
        }
        taken
    }

    fn take(&self, spec: &ReplicaSpec, quota: Option<&Quota>, bytes: u64) -> Result<(), AppendError> {
        if let Some(SizeLimit { bytes: limit_bytes, when_full: WhenFull::Refuse }) = spec.size_limit {
            let full = |bytes| AppendError::StreamFull { stream: spec.stream.clone(), bytes, limit_bytes };
            self.streams.take(&spec.stream_id, limit_bytes, spec, bytes, full)?;
        }
        if let Some(quota) = quota
            && let Some(limit_bytes) = quota.limits.stored_bytes
        {
            let full = |bytes| AppendError::QuotaFull { quota: quota.name.clone(), bytes, limit_bytes };
            self.quotas.take(&quota.name, limit_bytes, spec, bytes, full)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::spec;

    const LIMIT: SizeLimit = SizeLimit { bytes: 2_000, when_full: WhenFull::Refuse };

    fn grant(gate: &SizeGate, stored_bytes: u64, share_bytes: u64) {
        let grant = SizeGrant { limit_bytes: Some(LIMIT.bytes), stored_bytes, share_bytes, unmeasured: [].into() };
        gate.streams.replace(vec![(StreamId(1), grant)]);
    }

    fn admit(gate: &SizeGate, limit: SizeLimit) -> Result<(), AppendError> {
        gate.admit(&ReplicaSpec { size_limit: Some(limit), ..spec(1) }, None, 300)
    }

    #[test]
    fn writers_wait_for_a_measurement_unless_the_stream_is_known_to_be_full() {
        let gate = SizeGate::default();
        assert_eq!(admit(&gate, LIMIT), Err(AppendError::SizeUnknown));
        grant(&gate, 1_000, 500);
        assert_eq!([LIMIT; 3].map(|limit| admit(&gate, limit)), [Ok(()), Ok(()), Err(AppendError::SizeUnknown)]);
        grant(&gate, 2_000, 0);
        assert!(matches!(admit(&gate, LIMIT), Err(AppendError::StreamFull { .. })));
        assert_eq!(admit(&gate, SizeLimit { bytes: 9_000, ..LIMIT }), Err(AppendError::SizeUnknown));
        assert_eq!(admit(&gate, SizeLimit { when_full: WhenFull::DropOldest, ..LIMIT }), Ok(()));
    }

    #[test]
    fn a_batch_that_is_accepted_during_a_measurement_counts_against_its_grant() {
        let gate = SizeGate::default();
        grant(&gate, 1_800, 200);
        gate.streams.begin_measurement();
        assert_eq!(admit(&gate, LIMIT), Ok(()));
        grant(&gate, 1_800, 200);
        assert_eq!(admit(&gate, LIMIT), Err(AppendError::SizeUnknown));

        // The next measurement shows that the batch was not written after all.
        gate.streams.begin_measurement();
        grant(&gate, 1_800, 200);
        assert_eq!(admit(&gate, LIMIT), Ok(()));
    }
}
