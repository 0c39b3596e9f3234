//! What a cluster demands of its clients, so that one node with other settings does not open it.
//!
//! ```text
//!   settings of each node ─► ClientDemands ─► Demands::after ─► Command::SetDemands ─► Catalog::demands
//!                                                                                        │
//!   a node whose settings say nothing about a demand makes it too, if the cluster does ◄─┘
//! ```
//! Holds: a demand ends only when an operator has withdrawn it on a node that made it, or has waived it on another
//! one, and no node makes it any more. New nodes without the setting never end it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};
use thalweg_types::NodeId;

/// Something that clients have to show before they are served.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Demand {
    /// An access key of the cluster.
    AccessKey,
    /// A connection with TLS.
    Tls,
    /// A certificate of the cluster's authority.
    Certificate,
}

impl Demand {
    /// All of them.
    pub const ALL: [Demand; 3] = [Demand::AccessKey, Demand::Tls, Demand::Certificate];
}

impl fmt::Display for Demand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Demand::AccessKey => "an access key",
            Demand::Tls => "TLS",
            Demand::Certificate => "a certificate",
        })
    }
}

/// What the settings of a node say about a demand.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Stance {
    /// Nothing, or that clients are not checked. This is the default of every setting, so it may be an oversight.
    #[default]
    Silent,
    /// The node serves clients that do not meet the demand, as in a cluster that is being changed.
    Waived,
    /// The node makes the demand.
    Made,
}

/// What the settings of one node demand of clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClientDemands {
    /// For [`Demand::AccessKey`].
    pub access_key: Stance,
    /// For [`Demand::Tls`].
    pub tls: Stance,
    /// For [`Demand::Certificate`].
    pub certificate: Stance,
}

impl ClientDemands {
    /// The stance on one demand.
    pub fn on(&self, demand: Demand) -> Stance {
        match demand {
            Demand::AccessKey => self.access_key,
            Demand::Tls => self.tls,
            Demand::Certificate => self.certificate,
        }
    }
}

/// The demands of a cluster, each with the nodes that make it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Demands(BTreeMap<Demand, BTreeSet<NodeId>>);

impl Demands {
    /// Whether the cluster makes this demand.
    pub fn contains(&self, demand: Demand) -> bool {
        self.0.contains_key(&demand)
    }

    /// The demands, in order.
    pub fn iter(&self) -> impl Iterator<Item = Demand> {
        self.0.keys().copied()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The demands once the settings of all living nodes are known.
    #[must_use]
    pub fn after(&self, nodes: &BTreeMap<NodeId, ClientDemands>) -> Demands {
        let made = |demand: Demand| {
            let stances = nodes.iter().map(|(node, settings)| (*node, settings.on(demand))).collect();
            let makers = makers(self.0.get(&demand), &stances);
            (!makers.is_empty()).then_some((demand, makers))
        };
        Demands(Demand::ALL.into_iter().filter_map(made).collect())
    }
}

/// The nodes that make a demand of the cluster. `before` are those that did so far.
fn makers(before: Option<&BTreeSet<NodeId>>, stances: &BTreeMap<NodeId, Stance>) -> BTreeSet<NodeId> {
    let with = |wanted: Stance| stances.iter().filter(move |(_, stance)| **stance == wanted).map(|(node, _)| *node);
    let made: BTreeSet<NodeId> = with(Stance::Made).collect();
    match before {
        // One new node with the demand does not lock out the clients of a cluster without it.
        None if made.len() < with(Stance::Silent).count() => BTreeSet::new(),
        Some(before) if made.is_empty() => {
            let is_withdrawn = before.iter().any(|node| stances.contains_key(node)) || with(Stance::Waived).count() > 0;
            if is_withdrawn { BTreeSet::new() } else { before.clone() }
        }
        _ => made,
    }
}

#[cfg(test)]
mod tests {
    use Stance::{Made, Silent, Waived};

    use super::*;

    /// The demands after one step after the other, each with the stances of nodes 1, 2, ... on access keys.
    fn demanded(steps: &[&[(u64, Stance)]]) -> Vec<bool> {
        let mut demands = Demands::default();
        let step = |stances: &&[(u64, Stance)]| {
            let settings = |access_key| ClientDemands { access_key, ..ClientDemands::default() };
            let nodes = stances.iter().map(|(node, stance)| (NodeId(*node), settings(*stance))).collect();
            demands = demands.after(&nodes);
            demands.contains(Demand::AccessKey)
        };
        steps.iter().map(step).collect()
    }

    #[test]
    fn a_node_without_the_setting_does_not_open_a_cluster_that_requires_keys() {
        let closed = [(1, Made), (2, Made), (3, Made)];
        let joined = [(1, Made), (2, Made), (3, Made), (4, Silent)];
        let restarted = [(1, Made), (2, Silent), (3, Silent)];
        assert_eq!(demanded(&[&closed, &joined, &restarted]), [true, true, true]);
        assert_eq!(demanded(&[&[(1, Silent), (2, Made), (3, Made)]]), [true], "also if it is there from the beginning");
        let replaced = [(4, Silent), (5, Silent), (6, Silent)];
        assert_eq!(demanded(&[&closed, &replaced]), [true, true], "also if all nodes are replaced by such nodes");
    }

    #[test]
    fn a_node_that_requires_keys_does_not_lock_out_the_clients_of_a_cluster_without_them() {
        assert_eq!(demanded(&[&[(1, Silent), (2, Silent), (3, Silent), (4, Made)]]), [false]);
    }

    #[test]
    fn keys_are_turned_on_and_off_node_by_node() {
        let on: [&[(u64, Stance)]; 4] = [
            &[(1, Silent), (2, Silent)],
            &[(1, Waived), (2, Silent)],
            &[(1, Waived), (2, Waived)],
            &[(1, Made), (2, Waived)],
        ];
        assert_eq!(demanded(&on), [false, false, false, true]);
        let made: &[(u64, Stance)] = &[(1, Made), (2, Made)];
        for way_back in [Waived, Silent] {
            assert_eq!(
                demanded(&[made, &[(1, way_back), (2, Made)], &[(1, way_back), (2, way_back)]]),
                [true, true, false]
            );
        }
    }
}
