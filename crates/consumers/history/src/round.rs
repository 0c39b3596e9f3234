//! The rates of streams, from the counters of the nodes in two consecutive rounds. Pure.
//!
//! Holds: a change of leaders loses nothing, because each node counts what it has acknowledged itself. If a node is silent
//! or has restarted, a stream has a rate only if the other nodes led all its open shards in both rounds.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_catalog::Traffic;
use thalweg_proto::v1::{SampleNodeResponse, StreamSample};
use thalweg_types::{NodeId, StreamId};

use crate::ring::INTERVAL_MS;

/// Samples that lie further apart say too little about the latest interval.
const APART_MS_MAX: u64 = 2 * INTERVAL_MS;

/// What the catalog says of a stream.
pub(crate) struct Layout {
    pub(crate) open_shards: u32,
    /// The nodes with replicas of these shards.
    pub(crate) hosts: BTreeSet<NodeId>,
}

pub(crate) struct NodeCounters {
    run_id: u64,
    uptime_ms: u64,
    /// In the order of their ids.
    streams: Vec<StreamSample>,
}

impl From<SampleNodeResponse> for NodeCounters {
    fn from(SampleNodeResponse { run_id, uptime_ms, mut streams, .. }: SampleNodeResponse) -> NodeCounters {
        streams.sort_by_key(|stream| stream.stream_id);
        NodeCounters { run_id, uptime_ms, streams }
    }
}

impl NodeCounters {
    fn of(&self, stream: StreamId) -> StreamSample {
        let found = self.streams.binary_search_by_key(&stream.0, |sample| sample.stream_id);
        found.map(|index| self.streams[index]).unwrap_or_default()
    }

    fn seconds_since(&self, before: &NodeCounters) -> Option<f64> {
        let millis = self.uptime_ms.saturating_sub(before.uptime_ms);
        (self.run_id == before.run_id && (1..=APART_MS_MAX).contains(&millis)).then_some(millis as f64 / 1_000.0)
    }
}

#[derive(Default)]
pub(crate) struct Round {
    /// The nodes that have answered.
    pub(crate) nodes: BTreeMap<NodeId, NodeCounters>,
    pub(crate) streams: BTreeMap<StreamId, Layout>,
}

impl Round {
    /// What was written to a stream in a second; `None` if a part of it may be missing.
    pub(crate) fn rate_since(&self, before: &Round, stream: StreamId) -> Option<Traffic> {
        let mut rate = Traffic::default();
        let mut counted = BTreeSet::new();
        for (node, new) in &self.nodes {
            let Some(old) = before.nodes.get(node) else { continue };
            let Some(seconds) = new.seconds_since(old) else { continue };
            rate.records += new.of(stream).records.saturating_sub(old.of(stream).records) as f64 / seconds;
            rate.bytes += new.of(stream).bytes.saturating_sub(old.of(stream).bytes) as f64 / seconds;
            counted.insert(*node);
        }
        (!counted.is_empty() && before.is_covered(stream, &counted) && self.is_covered(stream, &counted))
            .then_some(rate)
    }

    /// Whether only these nodes took records of the stream.
    fn is_covered(&self, stream: StreamId, nodes: &BTreeSet<NodeId>) -> bool {
        let led_shards: u32 = nodes.iter().map(|node| self.nodes[node].of(stream).led_shards).sum();
        self.streams.get(&stream).is_none_or(|layout| layout.hosts.is_subset(nodes) || led_shards == layout.open_shards)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ORDERS: StreamId = StreamId(7);

    /// Two shards on nodes 1 and 2. Each answer is a node, its run, its records, and the shards that it leads.
    fn round(number: u64, answers: &[(u64, u64, u64, u32)]) -> Round {
        let node = |&(node, run_id, records, led_shards): &(u64, u64, u64, u32)| {
            let streams = vec![StreamSample { stream_id: ORDERS.0, records, bytes: 0, led_shards }];
            (NodeId(node), NodeCounters { run_id, uptime_ms: number * INTERVAL_MS, streams })
        };
        let layout = Layout { open_shards: 2, hosts: [NodeId(1), NodeId(2)].into() };
        Round { nodes: answers.iter().map(node).collect(), streams: [(ORDERS, layout)].into() }
    }

    fn rates(rounds: &[Round]) -> Vec<Option<f64>> {
        rounds.windows(2).map(|pair| pair[1].rate_since(&pair[0], ORDERS).map(|rate| rate.records)).collect()
    }

    #[test]
    fn a_change_of_leaders_changes_no_rate() {
        let before = round(1, &[(1, 1, 500, 2), (2, 1, 0, 0)]);
        let electing = round(2, &[(1, 1, 570, 0), (2, 1, 30, 1)]);
        let after = round(3, &[(1, 1, 570, 0), (2, 1, 130, 2)]);
        assert_eq!(rates(&[Round::default(), before, electing, after]), [None, Some(10.0), Some(10.0)]);
    }

    #[test]
    fn a_silent_or_restarted_node_makes_a_gap_only_while_it_may_lead() {
        let rounds = [
            round(1, &[(1, 1, 0, 1), (2, 1, 900, 1)]),
            round(2, &[(1, 1, 50, 1)]),
            round(3, &[(1, 1, 120, 2)]),
            round(4, &[(1, 1, 220, 2), (2, 2, 0, 0)]),
            round(5, &[(1, 1, 300, 1), (2, 3, 20, 1)]),
            round(6, &[(1, 1, 350, 1), (2, 3, 70, 1)]),
            round(60, &[(1, 1, 999, 1), (2, 3, 999, 1)]),
        ];
        assert_eq!(rates(&rounds), [None, None, Some(10.0), None, Some(10.0), None]);
    }
}
