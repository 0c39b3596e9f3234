//! The version and the client settings of each node, which the leader forwards to all nodes. Pure.
//!
//! Holds: an image keeps the profile of a node that is out of contact, so an outage does not change which settings count
//! as those of the majority.

use std::collections::BTreeMap;

use thalweg_catalog::{ClientDemands, Demand, FeatureLevel, Stance};
use thalweg_proto::peer::{self, CatalogUpdate};
use thalweg_types::NodeId;

use crate::{ClusterImage, report};

/// What other nodes have to know about a node. It changes only when the node restarts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeProfile {
    pub(crate) feature_level: FeatureLevel,
    pub(crate) client_demands: ClientDemands,
    pub(crate) is_kafka_off: bool,
    pub(crate) aws_scope: Option<u64>,
}

pub(crate) type Profiles = BTreeMap<NodeId, NodeProfile>;

pub(crate) fn to_wire(profiles: &Profiles) -> Vec<peer::NodeProfile> {
    let encode = |(node, profile): (&NodeId, &NodeProfile)| peer::NodeProfile {
        node: node.0,
        feature_level: profile.feature_level.0,
        client_demands: Some(report::demands_to_wire(&profile.client_demands)),
        is_kafka_off: profile.is_kafka_off,
        aws_scope: profile.aws_scope,
    };
    profiles.iter().map(encode).collect()
}

pub(crate) fn from_wire(update: &CatalogUpdate) -> Profiles {
    let decode = |wire: &peer::NodeProfile| NodeProfile {
        feature_level: FeatureLevel(wire.feature_level),
        client_demands: wire.client_demands.as_ref().map(report::demands_from_wire).unwrap_or_default(),
        is_kafka_off: wire.is_kafka_off,
        aws_scope: wire.aws_scope,
    };
    update.profiles.iter().map(|wire| (NodeId(wire.node), decode(wire))).collect()
}

/// Whether a connected node has an earlier release than this one. A leader that sends no profiles is such a node.
pub(crate) fn has_older_node(update: &CatalogUpdate) -> bool {
    let current = update.profiles.iter().filter(|profile| profile.feature_level >= FeatureLevel::CURRENT.0);
    current.count() < update.connected_nodes.len()
}

impl ClusterImage {
    /// The demands that `node` makes of its clients although most nodes do not.
    pub fn unusual_demands(&self, node: NodeId) -> impl Iterator<Item = Demand> {
        Demand::ALL.into_iter().filter(move |demand| {
            let makes = |node: NodeId| {
                let stance = self.profiles.get(&node)?.client_demands.on(*demand);
                Some(stance == Stance::Made || stance == Stance::Silent && self.catalog.demands().contains(*demand))
            };
            let alive = || self.catalog.nodes().filter(|other| other.is_alive());
            makes(node) == Some(true)
                && 2 * alive().filter(|other| makes(other.id) == Some(false)).count() > alive().count()
        })
    }

    /// Whether `node` disagrees with at least half of the nodes that report their AWS region and account.
    pub fn has_unusual_aws_scope(&self, node: NodeId) -> bool {
        let scope = |node: NodeId| self.profiles.get(&node)?.aws_scope;
        let all = || self.catalog.nodes().filter(|other| other.is_alive()).filter_map(|other| scope(other.id));
        scope(node).is_some_and(|own| 2 * all().filter(|other| *other != own).count() >= all().count().max(1))
    }

    /// Whether `node` has switched its Kafka front off, although another node serves Kafka clients.
    pub fn lacks_kafka(&self, node: NodeId) -> bool {
        let is_off = |node: NodeId| self.profiles.get(&node).map(|profile| profile.is_kafka_off);
        is_off(node) == Some(true)
            && self.catalog.nodes().any(|other| other.is_alive() && is_off(other.id) == Some(false))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use Stance::{Made, Silent, Waived};

    use super::*;
    use crate::testing::with_orders;

    fn profile(access_key: Stance) -> NodeProfile {
        let client_demands = ClientDemands { access_key, ..ClientDemands::default() };
        NodeProfile { feature_level: FeatureLevel::CURRENT, client_demands, is_kafka_off: false, aws_scope: None }
    }

    fn update(profiles: &[NodeProfile]) -> CatalogUpdate {
        let profiles = to_wire(&(1..).map(NodeId).zip(profiles.iter().copied()).collect());
        CatalogUpdate { profiles, connected_nodes: vec![1, 2, 3], ..CatalogUpdate::default() }
    }

    fn image(profiles: &[NodeProfile]) -> ClusterImage {
        let profiles = from_wire(&update(profiles));
        ClusterImage { catalog: Arc::new(with_orders(3, 1)), profiles, ..ClusterImage::default() }
    }

    #[test]
    fn a_node_of_the_previous_level_is_older_whether_or_not_it_leads() {
        let current = profile(Silent);
        let previous = NodeProfile { feature_level: FeatureLevel(FeatureLevel::CURRENT.0 - 1), ..current };
        assert!(has_older_node(&update(&[current, previous, current])));
        assert!(has_older_node(&update(&[])));
        assert!(!has_older_node(&update(&[current; 3])));
    }

    #[test]
    fn a_demand_is_unusual_only_if_most_nodes_are_known_not_to_make_it() {
        let of_first = |profiles: &[NodeProfile]| Vec::from_iter(image(profiles).unusual_demands(NodeId(1)));
        assert_eq!(of_first(&[Made, Silent, Waived].map(profile)), [Demand::AccessKey]);
        assert!(of_first(&[Made, Made, Waived].map(profile)).is_empty());
        assert!(of_first(&[Made, Waived].map(profile)).is_empty());
    }

    #[test]
    fn only_nodes_outside_the_majority_have_an_unusual_aws_scope() {
        let unusual = |scopes: [Option<u64>; 3]| {
            let image = image(&scopes.map(|aws_scope| NodeProfile { aws_scope, ..profile(Silent) }));
            [1, 2, 3].map(|node| image.has_unusual_aws_scope(NodeId(node)))
        };
        assert_eq!(unusual([Some(7), Some(8), Some(7)]), [false, true, false]);
        assert_eq!(unusual([Some(7), Some(8), None]), [true, true, false]);
        assert_eq!(unusual([Some(7), None, None]), [false; 3]);
    }

    #[test]
    fn no_node_lacks_kafka_if_all_have_switched_it_off() {
        let off = NodeProfile { is_kafka_off: true, ..profile(Silent) };
        assert!(image(&[off, off, profile(Silent)]).lacks_kafka(NodeId(1)));
        assert!(!image(&[off; 3]).lacks_kafka(NodeId(1)));
    }
}
