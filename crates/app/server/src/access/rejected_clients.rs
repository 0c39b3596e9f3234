//! Reports the settings with which this node rejects clients that its peers accept, and gives up the leadership that
//! would direct those clients here.
//!
//! Any broker serves any partition, so a node without Kafka may lead shards. It gives up only the controller, whose leader
//! coordinates Kafka's groups.

use std::sync::Arc;

use thalweg_catalog::Demand;
use thalweg_controller::{ClusterImage, Problems, Severity, Topic};
use thalweg_raft::{Fitness, RaftGroups};
use thalweg_types::GroupId;
use tokio::sync::watch;

const KAFKA_OFF: &str = "`kafka` is `false` on this node, while other nodes serve Kafka clients, so those clients use only \
                         the other nodes: set `kafka` to the same value on all nodes";
const OTHER_SCOPE: &str = "`region`, `regions` or `account` differs from that of other nodes, so AWS clients may not find \
                           their streams through this node: set the same values on all nodes";

/// Runs until the node ends.
pub(crate) async fn watch(groups: RaftGroups, mut images: watch::Receiver<Arc<ClusterImage>>, problems: Problems) {
    loop {
        let image = images.borrow_and_update().clone();
        let unusual = Vec::from_iter(image.unusual_demands(groups.node_id()));
        let lacks_kafka = image.lacks_kafka(groups.node_id());
        groups.set_rejects_clients(!unusual.is_empty());
        if let Some(controller) = groups.get(GroupId::CONTROLLER) {
            controller.set_fitness(if lacks_kafka { Fitness::RejectsClients } else { Fitness::Fit });
        }
        let errors = unusual.into_iter().map(|demand| (Severity::Error, describe(demand)));
        let other_scope = image.has_unusual_aws_scope(groups.node_id()).then_some(OTHER_SCOPE);
        let warnings = lacks_kafka.then_some(KAFKA_OFF).into_iter().chain(other_scope);
        let warnings = warnings.map(|text| (Severity::Warning, text.to_owned()));
        problems.set_with_severity(Topic::RejectedClients, errors.chain(warnings));
        if images.changed().await.is_err() {
            return;
        }
    }
}

fn describe(demand: Demand) -> String {
    let setting = match demand {
        Demand::AccessKey => "auth",
        Demand::Tls | Demand::Certificate => "tls.clients",
    };
    format!(
        "this node rejects clients without {demand}, while most nodes accept them, so other nodes lead its shards and \
         serve Kafka clients: set `{setting}` to the same value on all nodes"
    )
}
