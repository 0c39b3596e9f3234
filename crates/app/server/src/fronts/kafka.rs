//! The Kafka front, and what it needs of the shards.

mod silent_brokers;

use std::sync::Arc;
use std::time::Duration;

use thalweg_access::Access;
use thalweg_client::Client;
use thalweg_client::internal::find_commits;
use thalweg_consumer_groups::KafkaCoordinator;
use thalweg_controller::{ClusterImage, Problems, Topic};
use thalweg_kafka::{ClusterView, FetchCompression, Kafka, KafkaMember, KafkaParts, NodeAddresses, TopicDefaults};
use thalweg_node_handles::NodeHandles;
use thalweg_proto::peer::TenantProblem;
use thalweg_proto::v1::{GroupMember, MemberState, RefusedCommits};
use thalweg_shard::{FindCommits, partition_service};
use thalweg_types::{GroupId, NodeId, StreamName};
use tokio::sync::watch;

use super::{Calling, Front, FrontParts};
use crate::core::Core;
use crate::health::isolation::Isolation;
use crate::metrics::calls::CallMetrics;
use crate::ports::grpc::ImageDirectory;

const COMMITS_TIMEOUT: Duration = Duration::from_secs(5);
const MISSING_TOPICS_INTERVAL: Duration = Duration::from_secs(5);

/// A node whose front is switched off still leads shards of topics.
pub(super) fn front(parts: &FrontParts<'_>) -> Front {
    parts.core.host().find_commits_with(commit_finder(parts.calling.client.clone()));
    let directory = Arc::new(ImageDirectory { image: parts.core.image() });
    let front = Front::default().service(partition_service(parts.core.host().clone(), directory));
    let Some(kafka) = &parts.kafka else { return front };
    let front = front
        .metrics(None, CallMetrics::of_kafka(kafka.calls()))
        .task(kafka.clone().coordinate())
        .task(report_missing_topics(kafka.clone(), parts.core.controller().problems()));
    // This task resolves names and opens real sockets, which a simulated node must not do.
    match parts.http {
        Some(_) => front.task(silent_brokers::watch(kafka.clone(), parts.core.groups().peers_up(), parts.core.image())),
        None => front,
    }
}

fn commit_finder(client: Client) -> FindCommits {
    Box::new(move |stream, group, shard| {
        let calls = client.partitions(&stream.name, COMMITS_TIMEOUT);
        Box::pin(async move { find_commits(&calls, &stream, &group, shard).await.ok() })
    })
}

/// They are warnings, because a consumer that waits for a topic sends the same requests as a producer.
async fn report_missing_topics(kafka: Arc<Kafka>, problems: Problems) {
    let text = "keeps asking for a Kafka topic that does not exist, so nothing can be written to it: create the topic \
                with `thalweg stream create NAME --partitions N`";
    loop {
        tokio::time::sleep(MISSING_TOPICS_INTERVAL).await;
        // Other teams see the text, but not the tenant.
        let found = kafka.missing_topics().into_iter().map(|(tenant, topic)| TenantProblem {
            tenant: format!("{tenant} (topic {topic})"),
            text: text.to_owned(),
            is_warning: true,
        });
        problems.set_of_tenants(Topic::MissingTopics, found.collect());
    }
}

pub(super) fn kafka(
    core: &Core,
    calling: &Calling,
    access: Arc<Access>,
    node: NodeHandles,
    topics: TopicDefaults,
    fetch_compression: FetchCompression,
) -> Arc<Kafka> {
    let (image, own) = (core.image(), (core.id(), calling.address.clone()));
    let groups = core.groups().clone();
    let is_reachable: IsReachable = Arc::new(move |node| groups.is_reached_by(node));
    let isolation = core.checks().isolation();
    Kafka::new(KafkaParts {
        id: core.id(),
        node,
        access,
        memory: core.host().memory().clone(),
        cluster: Arc::new(move || {
            let is_cut_off = *isolation.borrow() != Isolation::None;
            Arc::new(View {
                image: image.borrow().clone(),
                own: own.clone(),
                is_reachable: is_reachable.clone(),
                is_cut_off,
            })
        }),
        topics,
        fetch_compression,
    })
}

/// Tells commands, health and metrics about the members of Kafka's groups.
pub(super) fn coordinator(core: &Core, calling: &Calling, kafka: Option<Arc<Kafka>>) -> Arc<dyn KafkaCoordinator> {
    Arc::new(Coordinator { kafka, image: core.image(), id: core.id(), address: calling.address.clone() })
}

struct Coordinator {
    kafka: Option<Arc<Kafka>>,
    image: watch::Receiver<Arc<ClusterImage>>,
    id: NodeId,
    address: String,
}

impl KafkaCoordinator for Coordinator {
    fn members(&self, stream: &StreamName, group: &str) -> Option<Vec<GroupMember>> {
        let Some(kafka) = &self.kafka else {
            // No client can join at a coordinator whose front is switched off.
            return (self.image.borrow().controller_leader == Some(self.id)).then(Vec::new);
        };
        let member = |KafkaMember { id, host, joined, partitions }| GroupMember {
            name: id,
            state: MemberState::Working.into(),
            joined_ms: joined.0,
            node_address: self.address.clone(),
            partitions: partitions.into_iter().map(u32::from).collect(),
            host,
            ..GroupMember::default()
        };
        Some(kafka.members(stream, group)?.into_iter().map(member).collect())
    }

    fn refused_commits(&self) -> Option<Vec<RefusedCommits>> {
        let Some(kafka) = &self.kafka else {
            return (self.image.borrow().controller_leader == Some(self.id)).then(Vec::new);
        };
        let refused = kafka.refused_commits()?.into_iter().map(|refused| RefusedCommits {
            stream_name: refused.stream.to_string(),
            group: refused.group,
            reason: refused.reason,
            last_ms: refused.last.0,
        });
        Some(refused.collect())
    }

    fn address(&self) -> Option<String> {
        let image = self.image.borrow();
        image.public_address(image.controller_leader?).map(str::to_owned)
    }
}

/// Whether Raft's pings between this node and another one succeed in both directions.
type IsReachable = Arc<dyn Fn(NodeId) -> bool + Send + Sync>;

/// Just after the controller's leader has changed, `image.connected` lacks the nodes that have not connected to the new
/// leader yet. Raft's pings fill that gap. They time out sooner than a connection to the controller, so they do not delay
/// the detection of a failed node.
struct View {
    image: Arc<ClusterImage>,
    own: (NodeId, String),
    is_reachable: IsReachable,
    is_cut_off: bool,
}

impl View {
    fn rejects_clients(&self, node: NodeId) -> bool {
        self.image.lacks_kafka(node) || self.image.unusual_demands(node).next().is_some()
    }
}

impl ClusterView for View {
    fn nodes(&self) -> Vec<NodeAddresses> {
        // A node that is not connected to the controller may have a stale catalog, so clients are not directed to it.
        // The exception is the controller's leader itself, which clients need as their group coordinator.
        let mut listed = self.image.connected.clone();
        listed.extend(self.controller().filter(|node| self.is_up(*node)));
        if self.is_cut_off {
            // Clients forget the brokers that an answer omits, and would be left with this node alone.
            listed.extend(self.image.catalog.nodes().filter(|node| node.is_alive()).map(|node| node.id));
        }
        let others = listed.iter().filter(|node| **node != self.own.0 && !self.rejects_clients(**node));
        let others = others.filter_map(|node| Some((*node, self.image.public_address(*node)?.to_owned())));
        let mut nodes = Vec::from_iter(others.chain([self.own.clone()]));
        nodes.sort_unstable();
        let located = |(id, public): (NodeId, String)| {
            // A new node is not registered yet.
            let registered = self.image.catalog.node(id);
            let peer = registered.map_or(&public, |node| &node.peer_address).clone();
            NodeAddresses { id, public, peer, zone: registered.map(|node| node.zone.clone()).unwrap_or_default() }
        };
        nodes.into_iter().map(located).collect()
    }

    fn is_up(&self, node: NodeId) -> bool {
        node == self.own.0 || (!self.is_cut_off && self.image.connected.contains(&node)) || (self.is_reachable)(node)
    }

    fn is_cut_off(&self) -> bool {
        self.is_cut_off
    }

    fn may_be_stricter(&self) -> bool {
        self.image.connected.is_empty() || self.rejects_clients(self.own.0)
    }

    fn leader(&self, group: GroupId) -> Option<NodeId> {
        self.image.leader(group)
    }

    fn controller(&self) -> Option<NodeId> {
        self.image.controller_leader.filter(|_| !self.is_cut_off)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reachable_node_is_up_before_it_has_connected_to_a_new_controller_leader() {
        let view = View {
            image: Arc::new(ClusterImage { connected: [NodeId(2)].into(), ..ClusterImage::default() }),
            own: (NodeId(1), "node-1:4567".to_owned()),
            is_reachable: Arc::new(|node: NodeId| node == NodeId(3)),
            is_cut_off: false,
        };
        assert_eq!([1, 2, 3, 4].map(|id| view.is_up(NodeId(id))), [true, true, true, false]);
        let cut_off = View { is_cut_off: true, ..view };
        assert!(!cut_off.is_up(NodeId(2)), "the controller's last report is outdated");
    }
}
