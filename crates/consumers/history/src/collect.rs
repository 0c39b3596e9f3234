//! Samples all nodes at each interval, while this node is a voter of the controller.
//!
//! Holds: a round takes one call for each node, however many streams and readers there are.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use thalweg_catalog::{Catalog, NodeState, Stream};
use thalweg_proto::v1::{ReaderKind, SampleNodeResponse};
use thalweg_types::{NodeId, UnixMillis};
use tokio::time::Instant;

use crate::History;
use crate::ring::INTERVAL_MS;
use crate::round::{Layout, Round};
use crate::store::Subject;

const SAMPLE_TIMEOUT: Duration = Duration::from_secs(3);
/// A round is this late, so that a timer that is slightly early does not take an interval twice.
const DELAY_MS: u64 = 100;

impl History {
    /// Keeps the history up to date for as long as it runs.
    pub async fn collect(self: Arc<Self>) {
        // The counters of this node begin at zero, so a single node has the rates of its first interval too.
        let mut before = Round { nodes: [(self.id, self.sample().into())].into(), ..Round::default() };
        loop {
            // All voters sample at the same times, so that one can fill the gaps of another.
            let wait_ms = INTERVAL_MS - self.node.clock.now().0 % INTERVAL_MS + DELAY_MS;
            tokio::time::sleep(Duration::from_millis(wait_ms)).await;
            let began = self.node.clock.now().minus_ms(INTERVAL_MS);
            let catalog = self.node.catalog.borrow().clone();
            before = if catalog.controller_voters().contains(&self.id) {
                self.record(&catalog, began, &before, self.sample_all(&catalog).await)
            } else {
                self.store.lock().begin_round(began, |_| false);
                Round::default()
            };
        }
    }

    /// A node that is down, or of a version without history, is left out.
    pub(crate) async fn sample_all(&self, catalog: &Catalog) -> Vec<(NodeId, SampleNodeResponse)> {
        let deadline = Instant::now() + SAMPLE_TIMEOUT;
        let own = (self.id, self.sample());
        let mut calls = Vec::new();
        for node in catalog.nodes().filter(|node| node.id != self.id && node.state != NodeState::Removed) {
            calls.push(async move {
                Some((node.id, self.node.client.sample_node(&node.public_address, deadline).await.ok()?))
            });
        }
        join_all(calls).await.into_iter().flatten().chain([own]).collect()
    }

    fn record(
        &self,
        catalog: &Catalog,
        began: UnixMillis,
        before: &Round,
        samples: Vec<(NodeId, SampleNodeResponse)>,
    ) -> Round {
        let streams = catalog.streams().filter(|stream| stream.serves() && !stream.name.is_internal());
        let mut round =
            Round { streams: streams.map(|stream| (stream.id, layout(stream))).collect(), ..Round::default() };
        let mut readers = Vec::new();
        let mut store = self.store.lock();
        store.begin_round(began, |subject| subject.may_exist(catalog));
        for (node, mut sample) in samples {
            store.add(&Subject::Node(node), &[sample.disk_used_bytes as f32, sample.disk_free_bytes as f32]);
            readers.append(&mut sample.readers);
            round.nodes.insert(node, sample.into());
        }
        for stream in round.streams.keys() {
            if let Some(rate) = round.rate_since(before, *stream) {
                store.add(&Subject::Stream(*stream), &[rate.records as f32, rate.bytes as f32]);
            }
        }
        for reader in readers.iter().filter(|reader| reader.kind() != ReaderKind::Unspecified) {
            if let Some(subject) = Subject::named(catalog, &reader.stream_name, reader.kind(), &reader.name) {
                store.add(&subject, &[reader.millis_behind as f32]);
            }
        }
        round
    }
}

fn layout(stream: &Stream) -> Layout {
    Layout {
        open_shards: stream.open_shards().count() as u32,
        hosts: stream.open_shards().flat_map(|shard| shard.hosts()).collect(),
    }
}
