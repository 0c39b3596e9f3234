//! What a client learns of the cluster: the versions of requests, the nodes, and the partitions of streams.
//!
//! Every node serves every partition. So its leader is that of its shard, which saves a hop, or else any node that is up. It
//! has none while its shard lacks a quorum: clients then leave it out of their requests, which would all wait for it.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use kafka_protocol::messages::api_versions_response::ApiVersion;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{ApiKey, ApiVersionsResponse, BrokerId, MetadataRequest, MetadataResponse, TopicName};
use thalweg_access::OneOf;
use thalweg_catalog::{Catalog, FeatureLevel, Shard, Stream};
use thalweg_types::{GroupId, NodeId, Partition, ShardId, StreamName};
use tokio::time::{Instant, timeout, timeout_at};
use uuid::Uuid;

use crate::Kafka;
use crate::connection::{Session, serving, stream_name};
use crate::failure::{Code, Failure, Result};
use crate::produce::WRITE_PARTITIONS;
use crate::topics::ids::{stream_with_id, topic_id, topic_name};
use crate::wire::{APIS, Request, text};

/// A caller may know a stream that it may use in any way.
pub(crate) const KNOWS_STREAM: &[OneOf] = &[thalweg_access::KNOWS_STREAM];
/// How long a request waits for a stream that another node may just have created. Clients ask again.
const UNKNOWN_STREAM_WAIT: Duration = Duration::from_millis(200);
/// About how many topics one request creates, and how long it waits for them to open. Clients ask again for the others.
const CREATIONS_MAX: usize = 16;
const CREATION_WAIT: Duration = Duration::from_secs(5);
/// How long ApiVersions waits for a new cluster to raise its feature level. The offers last as long as the connection.
const LEVEL_WAIT: Duration = Duration::from_secs(2);
const NULL_NAMES_SINCE: i16 = 12;

/// The port through which a client has connected. It decides which addresses of the nodes the client can reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Listener {
    /// The public port. Clients get the public addresses.
    Public,
    /// The port for clients in the nodes' own network. They get the hosts of the peer addresses.
    Inner {
        /// It is the same on all nodes.
        port: u16,
    },
}

/// What a node has registered about its location.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeAddresses {
    /// The node.
    pub id: NodeId,
    /// The `host:port` that clients dial.
    pub public: String,
    /// The `host:port` that other nodes dial.
    pub peer: String,
    /// Its failure domain; may be empty.
    pub zone: String,
}

/// A node as one client reaches it.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Broker {
    pub(crate) node: NodeId,
    pub(crate) host: String,
    pub(crate) port: i32,
    pub(crate) zone: String,
}

impl Broker {
    fn of(node: NodeAddresses, listener: Listener) -> Broker {
        let (host, port) = match listener {
            Listener::Public => host_and_port(&node.public),
            Listener::Inner { port } => (host_and_port(&node.peer).0, port.into()),
        };
        Broker { node: node.id, host: host.to_owned(), port, zone: node.zone }
    }
}

/// The nodes and the leaders, as this node knows them at one moment.
pub trait ClusterView: Send + Sync {
    /// The nodes to which clients are directed, including this one, by rising id. All of them are up, unless this node
    /// is cut off.
    fn nodes(&self) -> Vec<NodeAddresses>;
    /// Whether a node counts towards the quorum of a shard, even if clients are not directed to that node.
    fn is_up(&self, node: NodeId) -> bool;
    /// Whether this node has lost contact with most of its cluster, so that other nodes know it better.
    fn is_cut_off(&self) -> bool;
    /// Whether most nodes accept clients that this one rejects, or this node does not know their settings yet.
    fn may_be_stricter(&self) -> bool;
    /// The leader of a shard's group.
    fn leader(&self, group: GroupId) -> Option<NodeId>;
    /// The leader of the controller.
    fn controller(&self) -> Option<NodeId>;
}

fn has_quorum(cluster: &dyn ClusterView, shard: &Shard) -> bool {
    shard.has_quorum(|node| cluster.is_up(node))
}

pub(crate) fn broker_id(node: NodeId) -> BrokerId {
    BrokerId(i32::try_from(node.0).unwrap_or(i32::MAX))
}

fn host_and_port(address: &str) -> (&str, i32) {
    let (host, port) = address.rsplit_once(':').unwrap_or((address, ""));
    (host.trim_start_matches('[').trim_end_matches(']'), port.parse().unwrap_or(0))
}

/// Only topics, because a consumer that subscribes by a pattern would fail at another stream. Producers ask by name.
pub(crate) fn listed_topics(catalog: &Catalog) -> impl Iterator<Item = &Stream> {
    let streams = catalog.streams().map(|stream| &**stream);
    streams.filter(|stream| stream.serves() && stream.settings.partitions.is_some() && stream.name.region().is_none())
}

impl Kafka {
    /// The tenants that keep asking for a topic that does not exist, each with that topic.
    pub fn missing_topics(&self) -> Vec<(String, StreamName)> {
        let catalog = self.parts.node.catalog.borrow().clone();
        self.missing.lock().awaited(Instant::now()).filter(|(_, topic)| catalog.stream(topic).is_none()).collect()
    }

    /// Fails at once if a shard cannot elect a leader, so that the other partitions of the request do not wait for it.
    pub(crate) fn check_quorum(&self, stream: &Stream, shard: ShardId) -> Result<()> {
        match stream.shards.get(shard).is_none_or(|shard| has_quorum(&*(self.parts.cluster)(), shard)) {
            true => Ok(()),
            false => Err(Code::NotLeader
                .because(format!("{shard} of `{}` has no quorum: too few of its replicas are up", stream.name))),
        }
    }
}

impl Session {
    pub(crate) async fn api_versions(&self, request: &Request) -> Result<Bytes, String> {
        let has_level = self.front.parts.node.has_level(FeatureLevel::TOPIC_IDS);
        let offers_all = timeout(LEVEL_WAIT, has_level).await.unwrap_or(false);
        let versions = APIS.iter().map(|api| {
            // Unless Produce begins at 0, librdkafka before 2.1 takes the server for one without compression or Fetch.
            let lowest = if api.key == ApiKey::Produce { 0 } else { *api.versions.start() };
            let highest = if offers_all { *api.versions.end() } else { api.offered };
            ApiVersion::default().with_api_key(api.key as i16).with_min_version(lowest).with_max_version(highest)
        });
        let answer = ApiVersionsResponse::default().with_api_keys(versions.collect());
        match request.api.versions.contains(&request.version) {
            true => request.answer(&answer, request.version),
            false => request.answer(&answer.with_error_code(Code::UnsupportedVersion as i16), 0),
        }
    }

    pub(crate) async fn metadata(&self, request: MetadataRequest) -> MetadataResponse {
        let named = request.topics.filter(|topics| self.version > 0 || !topics.is_empty());
        let mut unknown_ids = Vec::new();
        let mut named = named.map(|topics| self.requested_names(topics, &mut unknown_ids));
        let mut uncreated = BTreeMap::new();
        if let Some(names) = &mut named {
            names.sort_unstable();
            names.dedup();
            let _ = timeout(UNKNOWN_STREAM_WAIT, self.catalog_with(names.iter().map(|name| name.as_str()))).await;
            if request.allow_auto_topic_creation && self.front.parts.topics.auto_create {
                uncreated = self.create_missing(names).await;
            }
        }
        let (catalog, cluster) = (self.catalog(), (self.front.parts.cluster)());
        let brokers = self.brokers(&*cluster);
        let up = Vec::from_iter(brokers.iter().map(|broker| broker.node).filter(|node| cluster.is_up(*node)));
        let topics = named.unwrap_or_else(|| self.known_streams(&catalog)).into_iter().map(|name| {
            let stream = stream_name(&name).and_then(|name| {
                self.permit(Code::TopicDenied, KNOWS_STREAM, Some(&name))?;
                if request.allow_auto_topic_creation && catalog.cluster().is_some() && catalog.stream(&name).is_none() {
                    self.front.missing.lock().note(&self.shares.tenant, &name, Instant::now());
                }
                serving(&catalog, &name).map_err(|failure| uncreated.remove(&name).unwrap_or(failure))
            });
            let topic = MetadataResponseTopic::default().with_name(Some(name)).with_error_code(self.code(&stream));
            let Ok(stream) = stream else { return topic };
            topic.with_topic_id(topic_id(&catalog, &stream)).with_partitions(partitions(&stream, &*cluster, &up))
        });
        let brokers = brokers.into_iter().map(|Broker { node, host, port, zone }| {
            let broker = MetadataResponseBroker::default().with_node_id(broker_id(node));
            broker.with_host(text(host)).with_port(port).with_rack((!zone.is_empty()).then(|| text(zone)))
        });
        // Clients send CreateTopics to the controller. Any node takes it.
        let controller = cluster.controller().filter(|node| up.contains(node)).or(up.first().copied());
        MetadataResponse::default()
            .with_brokers(brokers.collect())
            .with_cluster_id(catalog.cluster().map(|cluster| text(&cluster.id)))
            .with_controller_id(controller.map_or(BrokerId(-1), broker_id))
            .with_topics(topics.chain(unknown_ids).collect())
    }

    /// Replaces IDs with names, and adds the answers for the other IDs to `unknown`.
    fn requested_names(
        &self,
        topics: Vec<MetadataRequestTopic>,
        unknown: &mut Vec<MetadataResponseTopic>,
    ) -> Vec<TopicName> {
        let mut names = Vec::new();
        for topic in topics {
            match requested_id(&topic).map(|id| self.known_topic(id)) {
                None => names.extend(topic.name),
                Some(Ok(stream)) => names.push(topic_name(&stream)),
                Some(failed) => {
                    let name = (self.version < NULL_NAMES_SINCE).then(TopicName::default);
                    let answer = MetadataResponseTopic::default().with_name(name).with_topic_id(topic.topic_id);
                    unknown.push(answer.with_error_code(self.code(&failed)));
                }
            }
        }
        names
    }

    /// At most how many partitions the answer to a request has.
    pub(crate) fn described_partitions(&self, request: &MetadataRequest) -> usize {
        let catalog = self.catalog();
        let count = |stream: &Stream| stream.settings.partitions.map_or(1, |partitions| partitions.0 as usize);
        let Some(topics) = request.topics.as_ref().filter(|topics| self.version > 0 || !topics.is_empty()) else {
            return catalog.streams().map(|stream| count(stream)).sum();
        };
        let streams = topics.iter().filter_map(|topic| match requested_id(topic) {
            Some(id) => stream_with_id(&catalog, id).ok(),
            None => catalog.stream(&stream_name(topic.name.as_ref()?).ok()?),
        });
        streams.map(|stream| count(stream)).sum()
    }

    /// The nodes that are up, at the addresses that this client can reach.
    pub(crate) fn brokers(&self, cluster: &dyn ClusterView) -> Vec<Broker> {
        cluster.nodes().into_iter().map(|node| Broker::of(node, self.listener)).collect()
    }

    /// Creates the topics that do not exist, and waits for them, so that the client's first write needs no retry. Returns
    /// for each of them the error to report if it is still not open.
    async fn create_missing(&self, names: &[TopicName]) -> BTreeMap<StreamName, Failure> {
        let catalog = self.catalog();
        let missing = names.iter().flat_map(|name| stream_name(name)).filter(|name| catalog.stream(name).is_none());
        let missing = Vec::from_iter(missing.filter(|name| self.denial(KNOWS_STREAM, Some(name)).is_none()));
        let mut failures =
            BTreeMap::from_iter(missing.iter().map(|name| (name.clone(), Code::LeaderNotAvailable.into())));
        // Without the controller, the attempt would only delay the other requests of the connection.
        if missing.is_empty() || (self.front.parts.cluster)().controller().is_none() {
            return failures;
        }
        let deadline = Instant::now() + CREATION_WAIT;
        let mut created = Vec::new();
        for names in missing.chunks(CREATIONS_MAX) {
            let creations = Vec::from_iter(names.iter().map(|name| timeout_at(deadline, self.auto_create(name))));
            for (name, outcome) in names.iter().zip(join_all(creations).await) {
                match outcome {
                    Ok(Ok(())) => created.push(name.clone()),
                    Ok(Err(failure)) => drop(failures.insert(name.clone(), failure)),
                    Err(_) => {}
                }
            }
            if created.len() >= CREATIONS_MAX || Instant::now() >= deadline {
                break;
            }
        }
        // A topic that another node has just created may not be in this node's catalog yet.
        self.wait_while(&created, deadline, |stream| stream.is_none_or(|stream| !stream.serves())).await;
        failures
    }

    fn known_streams(&self, catalog: &Catalog) -> Vec<TopicName> {
        // A client without its login only gets an empty list. The log says why.
        if let Err(denied) = self.permit(Code::ClusterDenied, &[], None) {
            self.report(denied.code, &denied.text);
        }
        let known = listed_topics(catalog).filter(|stream| self.denial(KNOWS_STREAM, Some(&stream.name)).is_none());
        known.map(topic_name).collect()
    }
}

fn requested_id(topic: &MetadataRequestTopic) -> Option<Uuid> {
    Some(topic.topic_id).filter(|id| !id.is_nil() && topic.name.as_ref().is_none_or(|name| name.is_empty()))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_gets_the_addresses_of_the_network_through_which_it_came() {
        let reached = |peer: &str, listener| {
            let public = "pod-1.streams.example:4567".to_owned();
            let node = NodeAddresses { id: NodeId(1), public, peer: peer.to_owned(), zone: String::new() };
            let Broker { host, port, .. } = Broker::of(node, listener);
            format!("{host} {port}")
        };
        assert_eq!(reached("pod-1.nodes.svc:4568", Listener::Public), "pod-1.streams.example 4567");
        assert_eq!(reached("pod-1.nodes.svc:4568", Listener::Inner { port: 9092 }), "pod-1.nodes.svc 9092");
        assert_eq!(reached("[fd00::1]:4568", Listener::Inner { port: 9092 }), "fd00::1 9092");
    }
}
