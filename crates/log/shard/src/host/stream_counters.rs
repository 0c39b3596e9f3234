//! What this node has acknowledged for each stream since its start.
//!
//! Holds: the counters of a stream never fall while the stream exists, also if its replicas leave this node.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use thalweg_catalog::Catalog;
use thalweg_proto::v1::StreamSample;
use thalweg_types::StreamId;

use super::ShardHost;
use crate::replica::traffic::{Counts, WriteCounters};

#[derive(Default)]
pub(crate) struct StreamCounters(Mutex<BTreeMap<StreamId, Arc<WriteCounters>>>);

impl StreamCounters {
    pub(crate) fn of(&self, stream: StreamId) -> Arc<WriteCounters> {
        self.0.lock().entry(stream).or_default().clone()
    }
}

impl ShardHost {
    /// The counters of the streams that have had a replica here. Forgets those that have left the catalog.
    pub fn sample_streams(&self, catalog: &Catalog) -> Vec<StreamSample> {
        let mut led = BTreeMap::<StreamId, u32>::new();
        for replica in self.0.replicas().into_iter().filter(|replica| replica.is_leading()) {
            let spec = replica.spec();
            let is_open = catalog.shard(&spec.stream, spec.shard).is_some_and(|shard| shard.is_open());
            *led.entry(spec.stream_id).or_default() += u32::from(is_open);
        }
        let mut all = self.0.node.stream_counters.0.lock();
        all.retain(|stream, counters| Arc::strong_count(counters) > 1 || catalog.stream_by_id(*stream).is_some());
        let sample = |(stream, counters): (&StreamId, &Arc<WriteCounters>)| {
            let Counts { bytes, records } = counters.counts();
            StreamSample { stream_id: stream.0, records, bytes, led_shards: led.get(stream).copied().unwrap_or(0) }
        };
        all.iter().map(sample).collect()
    }
}
