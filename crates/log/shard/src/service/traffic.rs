//! The TrafficService: the traffic of the shards that this node leads, and their heaviest keys.

use std::collections::BTreeMap;
use std::sync::Arc;

use thalweg_catalog::Traffic;
use thalweg_proto::convert::stream_name;
use thalweg_proto::permit::{CallerPermit, Shown};
use thalweg_proto::v1::traffic_service_server::{TrafficService, TrafficServiceServer};
use thalweg_proto::{v1, wire};
use thalweg_types::StreamId;
use tonic::{Request, Response, Status};

use crate::host::ShardHost;
use crate::replica::Replica;
use crate::replica::heavy_keys::HeavyKey;

/// Most keys of a shard in an answer.
const KEYS_MAX: usize = 10;
/// Most shards with keys in an answer.
const SHARDS_WITH_KEYS_MAX: u32 = 100;

/// Answers clients.
pub struct TrafficApi(ShardHost);

/// The public service for the traffic of shards.
pub fn traffic_service(host: ShardHost) -> TrafficServiceServer<TrafficApi> {
    TrafficServiceServer::new(TrafficApi(host))
}

impl TrafficApi {
    /// The wanted replicas that lead open shards, the busiest first.
    fn led(&self, is_wanted: impl Fn(&Replica) -> bool) -> Vec<(Arc<Replica>, Traffic)> {
        let wanted = self.0.host().replicas().into_iter().filter(|replica| is_wanted(replica));
        let mut led: Vec<_> =
            wanted.filter_map(|replica| replica.traffic().map(|traffic| (replica, traffic))).collect();
        led.sort_by(|(_, a), (_, b)| b.weight().total_cmp(&a.weight()));
        led
    }
}

fn to_key(HeavyKey { partition_key, explicit_hash_key, traffic }: HeavyKey) -> v1::KeyTraffic {
    let explicit_hash_key = explicit_hash_key.map(|key| key.to_string()).unwrap_or_default();
    v1::KeyTraffic { partition_key, explicit_hash_key, traffic: wire::to_traffic(traffic) }
}

#[tonic::async_trait]
impl TrafficService for TrafficApi {
    async fn get_shard_traffic(
        &self,
        request: Request<v1::GetShardTrafficRequest>,
    ) -> Result<Response<v1::GetShardTrafficResponse>, Status> {
        let request = request.into_inner();
        let (stream, busiest) =
            (stream_name(&request.stream_name)?, request.shards_with_keys.min(SHARDS_WITH_KEYS_MAX));
        let led = self.led(|replica| replica.spec().stream == stream);
        // Partition keys are part of the records, so they must become unreadable with the encryption key.
        let keys_max = match led.first() {
            Some((replica, _)) if replica.check_write_key().await.is_err() => 0,
            _ => KEYS_MAX,
        };
        let shards = (0..).zip(led).map(|(place, (replica, traffic))| {
            let has_keys = place < busiest || request.shard_with_keys == Some(replica.spec().shard.0);
            let limit = if has_keys { keys_max } else { 0 };
            let (spec, keys) = (replica.spec(), replica.heaviest_keys(limit).into_iter().map(to_key).collect());
            v1::ShardTraffic {
                stream_id: spec.stream_id.0,
                shard: spec.shard.0,
                traffic: wire::to_traffic(traffic),
                keys,
            }
        });
        Ok(Response::new(v1::GetShardTrafficResponse { shards: shards.collect() }))
    }

    async fn list_stream_traffic(
        &self,
        request: Request<v1::ListStreamTrafficRequest>,
    ) -> Result<Response<v1::ListStreamTrafficResponse>, Status> {
        let mut streams = BTreeMap::<StreamId, v1::StreamTraffic>::new();
        for (replica, traffic) in self.led(|_| true).into_iter().filter(|(_, traffic)| traffic.weight() > 0.0) {
            let spec = replica.spec();
            let stream = streams.entry(spec.stream_id).or_insert(v1::StreamTraffic {
                stream_id: spec.stream_id.0,
                traffic: None,
                busiest_shard: spec.shard.0,
                busiest_traffic: wire::to_traffic(traffic),
            });
            stream.traffic = wire::to_traffic(wire::traffic(stream.traffic) + traffic);
        }
        let permit = CallerPermit::of(&request);
        streams.retain(|stream, _| permit.covers(Shown::Stream(*stream)));
        Ok(Response::new(v1::ListStreamTrafficResponse { streams: streams.into_values().collect() }))
    }
}
