//! Notices restores whose command has failed or was stopped.
//!
//! While a restore runs, its client regularly sends an empty page to the stream's first shard. Only the node that has this
//! shard watches the restore, because other nodes may wait a long time for their turn.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_catalog::{Catalog, ReplicaSpec, StreamStatus};
use thalweg_types::StreamId;
use tokio::time::Instant;

use crate::host::ShardHost;

/// For each restore that this node watches: when it last received a page, or began to watch.
#[derive(Default)]
pub(super) struct Activity(Mutex<BTreeMap<StreamId, Instant>>);

impl Activity {
    pub(super) fn note_request(&self, stream: StreamId, now: Instant) {
        self.0.lock().entry(stream).and_modify(|last| *last = now);
    }

    /// Watches exactly these streams from now on, and counts those that have had no request for `patience`.
    fn count_idle(&self, streams: impl IntoIterator<Item = StreamId>, patience: Duration, now: Instant) -> usize {
        let mut watched = self.0.lock();
        *watched = streams.into_iter().map(|id| (id, watched.get(&id).copied().unwrap_or(now))).collect();
        watched.values().filter(|last| now.duration_since(**last) >= patience).count()
    }
}

impl ShardHost {
    /// The number of restores that this node watches, and whose client has been silent for `patience`. Call it regularly:
    /// a restore is watched from the first call after its start.
    pub fn idle_restores(&self, patience: Duration) -> usize {
        let host = self.host();
        // A standby loads its streams itself, and reports its own failures.
        let Some(catalog) = host.node.catalog().filter(|catalog| catalog.closed_standby().is_none()) else { return 0 };
        let watched = host.loading_specs().into_iter().filter(|spec| is_first_shard(&catalog, spec));
        host.loads.activity.count_idle(watched.map(|spec| spec.stream_id), patience, Instant::now())
    }
}

fn is_first_shard(catalog: &Catalog, spec: &ReplicaSpec) -> bool {
    let stream = catalog.stream_by_id(spec.stream_id).filter(|stream| stream.status == StreamStatus::Creating);
    stream.and_then(|stream| stream.shards.iter().next()).is_some_and(|first| first.id == spec.shard)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restore_is_idle_from_its_last_request_until_it_resumes_or_ends() {
        let (activity, start) = (Activity::default(), Instant::now());
        let at = |secs| start + Duration::from_secs(secs);
        let idle = |ids: &[u64], secs| activity.count_idle(ids.iter().copied().map(StreamId), at(30) - start, at(secs));
        assert_eq!(idle(&[1, 2], 0), 0);
        activity.note_request(StreamId(2), at(20));
        assert_eq!([idle(&[1, 2], 29), idle(&[1, 2], 30), idle(&[1, 2], 50)], [0, 1, 2]);
        activity.note_request(StreamId(1), at(60));
        assert_eq!([idle(&[1, 2], 60), idle(&[1], 60)], [1, 0]);
    }
}
