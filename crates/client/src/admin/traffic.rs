//! What is written to the shards of streams, and under which keys. Each node answers for the shards that it leads.

mod advice;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
pub use thalweg_catalog::{Heat, Traffic};
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::{v1, wire};
use thalweg_types::{HashKey, HashRange, ShardId, StreamId, StreamName};
use tokio::time::Instant;

pub use self::advice::{Advice, KeyTraffic, ShardTraffic};
use crate::transport::call::ask_line_at;
use crate::transport::erased::Rpc;
use crate::transport::retry::{CallChannel, CallError};
use crate::transport::stub;
use crate::{Client, Image, NodeDescription};

/// A node that takes longer is left out, so that it does not hold up the figures of the others.
const NODE_TIMEOUT: Duration = Duration::from_secs(3);
/// A key with less of its shard than this may be in the sample by chance.
const KEY_PART_MIN: f64 = 0.01;

/// For which shards the heaviest keys are wanted. Keys need the right to read the stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeysOf {
    /// This many of the busiest, at most 100; 0 for none.
    Busiest(u32),
    /// This one.
    Shard(ShardId),
}

/// What is written to a stream in a second, as an average over about a minute.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct StreamTraffic {
    /// The stream and its shards.
    pub image: Arc<Image>,
    /// The sum of `shards`.
    pub total: Traffic,
    /// The open shards whose leaders have answered, the busiest first.
    pub shards: Vec<ShardTraffic>,
    /// The other open shards.
    pub unknown_shards: Vec<ShardId>,
}

/// What is written to a stream in a second, without its single shards.
#[derive(Clone, Copy, Debug, PartialEq)]
#[non_exhaustive]
pub struct TrafficSummary {
    /// All shards together.
    pub total: Traffic,
    /// The shard that takes most.
    pub busiest: (ShardId, Traffic),
}

impl Client {
    /// The traffic of each open shard of a stream.
    pub async fn traffic(&self, stream: &StreamName, keys: KeysOf) -> Result<StreamTraffic, CallError> {
        let (timeout, began) = (self.request_timeout(), Instant::now());
        let image = self.routing(stream).known(timeout).await.map_err(|error| match error {
            crate::RoutingError::StreamNotFound { .. } => {
                CallError::Refused(WireError::new(Reason::StreamNotFound, error.to_string()))
            }
            error => error.into_call_error(began.elapsed()),
        })?;
        let (shards_with_keys, shard_with_keys) = match keys {
            KeysOf::Busiest(count) => (count, None),
            KeysOf::Shard(shard) => (0, Some(shard.0)),
        };
        let request = v1::GetShardTrafficRequest { stream_name: stream.to_string(), shards_with_keys, shard_with_keys };
        let leaders: BTreeSet<&str> = image.open_shards().filter_map(|shard| image.leader_address(shard.id)).collect();
        let ask = |line| {
            let request = request.clone();
            async move { stub::traffic(line).get_shard_traffic(request).await }
        };
        let answers = self.ask_each(leaders, ask).await?;
        Ok(of_stream(image.clone(), answers.into_iter().flat_map(|answer| answer.shards), keys))
    }

    /// The traffic of all streams that are written to, as far as these nodes answer.
    pub async fn traffic_summaries(
        &self,
        nodes: &[NodeDescription],
    ) -> Result<BTreeMap<StreamId, TrafficSummary>, CallError> {
        let leaders = nodes.iter().filter(|node| node.connected).map(|node| node.public_address.as_str());
        let ask = |line| async move { stub::traffic(line).list_stream_traffic(v1::ListStreamTrafficRequest {}).await };
        let mut summaries = BTreeMap::new();
        for part in self.ask_each(leaders, ask).await?.into_iter().flat_map(|answer| answer.streams) {
            let busiest = (ShardId(part.busiest_shard), wire::traffic(part.busiest_traffic));
            let first = TrafficSummary { total: Traffic::default(), busiest };
            let summary = summaries.entry(StreamId(part.stream_id)).or_insert(first);
            summary.total = summary.total + wire::traffic(part.traffic);
            if busiest.1.weight() > summary.busiest.1.weight() {
                summary.busiest = busiest;
            }
        }
        Ok(summaries)
    }

    /// The answers of the nodes that give one. Fails only if a node refuses the caller.
    pub(super) async fn ask_each<T: Send + 'static, Fut: Rpc<T>>(
        &self,
        addresses: impl IntoIterator<Item = &str>,
        ask: impl Fn(CallChannel) -> Fut + Sync,
    ) -> Result<Vec<T>, CallError> {
        let deadline = Instant::now() + self.request_timeout().min(NODE_TIMEOUT);
        let calls: Vec<_> =
            addresses.into_iter().map(|node| ask_line_at(self, node, "answer", deadline, &ask)).collect();
        let is_refusal = |error: &WireError| matches!(error.reason, Reason::PermissionDenied | Reason::Unauthenticated);
        let outcomes =
            join_all(calls).await.into_iter().filter(|outcome| outcome.as_ref().err().is_none_or(is_refusal));
        outcomes.collect::<Result<_, _>>().map_err(CallError::Refused)
    }
}

/// Joins the answers of the nodes. Around an election two nodes may answer for one shard.
fn of_stream(image: Arc<Image>, answers: impl Iterator<Item = v1::ShardTraffic>, keys: KeysOf) -> StreamTraffic {
    let of_incarnation = answers.filter(|answer| answer.stream_id == image.stream_id().0);
    let mut answers: BTreeMap<_, _> = of_incarnation.map(|answer| (ShardId(answer.shard), answer)).collect();
    let (mut shards, mut unknown_shards) = (Vec::new(), Vec::new());
    for shard in image.open_shards() {
        match answers.remove(&shard.id) {
            Some(answer) => shards.push(of_shard(shard.range, answer)),
            None => unknown_shards.push(shard.id),
        }
    }
    shards.sort_by(|a, b| b.traffic.weight().total_cmp(&a.traffic.weight()));
    let (total, count) = (shards.iter().map(|shard| shard.traffic).sum(), shards.len() as u32);
    let settings = &image.stream().settings;
    for (place, shard) in (0..).zip(&mut shards) {
        shard.heat = shard.traffic.heat(total, count, &settings.limits.shard_limits());
        match keys {
            KeysOf::Busiest(wanted) if place >= wanted => shard.keys.clear(),
            KeysOf::Shard(wanted) if shard.shard != wanted => {}
            _ => shard.advice = Advice::of(shard, settings),
        }
    }
    StreamTraffic { image, total, shards, unknown_shards }
}

fn of_shard(range: HashRange, answer: v1::ShardTraffic) -> ShardTraffic {
    let traffic = wire::traffic(answer.traffic);
    let keys = answer.keys.into_iter().map(|key| KeyTraffic {
        hash_key: key.explicit_hash_key.parse().unwrap_or_else(|_| HashKey::of_partition_key(&key.partition_key)),
        traffic: wire::traffic(key.traffic),
        partition_key: key.partition_key,
    });
    let keys = keys.filter(|key| key.traffic.part_of(traffic) >= KEY_PART_MIN).collect();
    ShardTraffic { shard: ShardId(answer.shard), range, traffic, heat: None, keys, advice: None }
}
