//! What a client learns of the cluster: the versions of requests, the nodes, and the partitions of streams.
//!
//! Every node serves every partition. So its leader is that of its shard, which saves a hop, or else any node that is up. It
//! has none while its shard lacks a quorum: clients then leave it out of their requests, which would all wait for it.

use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::api_versions_response::ApiVersion;
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{ApiKey, ApiVersionsResponse, BrokerId, MetadataRequest, MetadataResponse, TopicName};
use thalweg_access::OneOf;
use thalweg_catalog::{Catalog, Shard, Stream};
use thalweg_types::{GroupId, NodeId, Partition, ShardId};

use crate::connection::{Session, serving, stream_name};
use crate::failure::{Code, Result};
use crate::produce::WRITE_PARTITIONS;
use crate::wire::{APIS, Request, text};

/// A caller may know a stream that it may use in any way.
pub(crate) const KNOWS_STREAM: &[OneOf] = &[thalweg_access::KNOWS_STREAM];
/// How long a request waits for a stream that another node may just have created. Clients ask again.
const UNKNOWN_STREAM_WAIT: Duration = Duration::from_millis(200);

/// The nodes and the leaders, as this node knows them at one moment.
pub trait ClusterView: Send + Sync {
    /// This node and the others that are up, each with its public address.
    fn nodes(&self) -> Vec<(NodeId, String)>;
    /// Whether it is one of these.
    fn is_up(&self, node: NodeId) -> bool;
    /// The leader of a shard's group.
    fn leader(&self, group: GroupId) -> Option<NodeId>;
    /// The leader of the controller.
    fn controller(&self) -> Option<NodeId>;
}

fn has_quorum(cluster: &dyn ClusterView, shard: &Shard) -> bool {
    2 * shard.replicas.iter().filter(|node| cluster.is_up(**node)).count() > shard.replicas.len()
}

pub(crate) fn broker_id(node: NodeId) -> BrokerId {
    BrokerId(i32::try_from(node.0).unwrap_or(i32::MAX))
}

/// The host and the port of a public address.
pub(crate) fn host_and_port(address: &str) -> (&str, i32) {
    let (host, port) = address.rsplit_once(':').unwrap_or((address, ""));
    (host.trim_start_matches('[').trim_end_matches(']'), port.parse().unwrap_or(0))
}

pub(crate) fn api_versions(request: &Request) -> Result<Bytes, String> {
    let versions = APIS.iter().map(|api| {
        // Unless Produce begins at 0, librdkafka before 2.1 takes the server for one without compression or Fetch.
        let lowest = if api.key == ApiKey::Produce { 0 } else { *api.versions.start() };
        ApiVersion::default()
            .with_api_key(api.key as i16)
            .with_min_version(lowest)
            .with_max_version(*api.versions.end())
    });
    let answer = ApiVersionsResponse::default().with_api_keys(versions.collect());
    match request.api.versions.contains(&request.version) {
        true => request.answer(&answer, request.version),
        false => request.answer(&answer.with_error_code(Code::UnsupportedVersion as i16), 0),
    }
}

impl Session {
    pub(crate) async fn metadata(&self, request: MetadataRequest) -> MetadataResponse {
        let named = request.topics.filter(|topics| self.version > 0 || !topics.is_empty());
        let mut named = named.map(|topics| Vec::from_iter(topics.into_iter().filter_map(|topic| topic.name)));
        if let Some(names) = &mut named {
            names.sort_unstable();
            names.dedup();
            let _ =
                tokio::time::timeout(UNKNOWN_STREAM_WAIT, self.catalog_with(names.iter().map(|name| name.as_str())))
                    .await;
        }
        let (catalog, cluster) = (self.catalog(), (self.front.parts.cluster)());
        let nodes = cluster.nodes();
        let up = Vec::from_iter(nodes.iter().map(|(node, _)| *node));
        let topics = named.unwrap_or_else(|| self.known_streams(&catalog)).into_iter().map(|name| {
            let stream = stream_name(&name).and_then(|name| {
                self.permit(Code::TopicDenied, KNOWS_STREAM, Some(&name))?;
                serving(&catalog, &name)
            });
            let topic = MetadataResponseTopic::default().with_name(Some(name)).with_error_code(self.code(&stream));
            topic.with_partitions(stream.map(|stream| partitions(&stream, &*cluster, &up)).unwrap_or_default())
        });
        let brokers = nodes.iter().map(|(node, address)| {
            let (host, port) = host_and_port(address);
            MetadataResponseBroker::default().with_node_id(broker_id(*node)).with_host(text(host)).with_port(port)
        });
        // Clients send CreateTopics to the controller. Any node takes it.
        let controller = cluster.controller().filter(|node| up.contains(node)).or(up.first().copied());
        MetadataResponse::default()
            .with_brokers(brokers.collect())
            .with_cluster_id(catalog.cluster().map(|cluster| text(&cluster.id)))
            .with_controller_id(controller.map_or(BrokerId(-1), broker_id))
            .with_topics(topics.collect())
    }

    /// Fails at once if a shard cannot elect a leader, so that the other partitions of the request do not wait for it.
    pub(crate) fn check_quorum(&self, stream: &Stream, shard: ShardId) -> Result<()> {
        match stream.shards.get(shard).is_none_or(|shard| has_quorum(&*(self.front.parts.cluster)(), shard)) {
            true => Ok(()),
            false => Err(Code::NotLeader
                .because(format!("{shard} of `{}` has no quorum: too few of its replicas are up", stream.name))),
        }
    }

    /// Only topics, because a consumer that subscribes by a pattern would fail at another stream. Producers ask by name.
    fn known_streams(&self, catalog: &Catalog) -> Vec<TopicName> {
        // A client without its login only gets an empty list. The log says why.
        self.code(&self.permit(Code::ClusterDenied, &[], None));
        let streams = catalog
            .streams()
            .filter(|stream| stream.serves() && stream.settings.partitions.is_some() && stream.name.region().is_none());
        let known = streams.filter(|stream| self.denial(KNOWS_STREAM, Some(&stream.name)).is_none());
        known.map(|stream| TopicName(text(stream.name.as_str()))).collect()
    }
}

fn partitions(stream: &Stream, cluster: &dyn ClusterView, up: &[NodeId]) -> Vec<MetadataResponsePartition> {
    let count = stream.settings.partitions.map_or(WRITE_PARTITIONS, |partitions| partitions.0);
    let partition = |partition: u32| {
        let shard = stream.shards_of_partition(partition as Partition).next();
        let any = || up.get((stream.id.0 as usize + partition as usize) % up.len().max(1)).copied();
        let leader = shard.and_then(|shard| cluster.leader(shard.group)).filter(|node| up.contains(node)).or_else(any);
        let leader = leader.filter(|_| shard.is_none_or(|shard| has_quorum(cluster, shard)));
        let replicas = shard.map_or_else(|| Vec::from_iter(leader), |shard| shard.replicas.clone());
        let (in_sync, offline) = replicas.iter().partition::<Vec<NodeId>, _>(|node| up.contains(node));
        let ids = |nodes: Vec<NodeId>| nodes.into_iter().map(broker_id).collect();
        MetadataResponsePartition::default()
            .with_partition_index(partition as i32)
            .with_error_code(leader.map_or(Code::LeaderNotAvailable as i16, |_| 0))
            .with_leader_id(leader.map_or(BrokerId(-1), broker_id))
            .with_replica_nodes(ids(replicas))
            .with_isr_nodes(ids(in_sync))
            .with_offline_replicas(ids(offline))
    };
    (0..count).map(partition).collect()
}
