//! Keeps the controller's voters in different zones, and finds shards that the loss of one zone would stop. Pure.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_catalog::placement::zone_use;
use thalweg_catalog::{Catalog, NodeState};
use thalweg_types::NodeId;

/// With fewer zones, or fewer replicas, no placement survives the loss of every zone.
const SPREAD_MIN: usize = 3;

/// How many of the `members` are in the zone of `node`.
fn in_zone_of(catalog: &Catalog, node: NodeId, members: &[NodeId]) -> usize {
    catalog.node(node).map_or(0, |known| zone_use(catalog, members, &known.zone))
}

/// The voters with one of them replaced, if that spreads them more evenly. The change is optional, so all nodes that take
/// part in it must be healthy.
pub(super) fn spread_voters(catalog: &Catalog, is_healthy: impl Fn(NodeId) -> bool) -> Option<Vec<NodeId>> {
    let voters = catalog.controller_voters();
    if catalog.movement().balancing_paused || !voters.iter().all(|voter| is_healthy(*voter)) {
        return None;
    }
    let crowding = |node: &NodeId| in_zone_of(catalog, *node, voters);
    let others = catalog.active_nodes().map(|node| node.id).filter(|id| !voters.contains(id) && is_healthy(*id));
    let joining = others.min_by_key(crowding)?;
    let leaving = voters.iter().copied().max_by_key(crowding)?;
    (crowding(&joining) + 1 < crowding(&leaving))
        .then(|| voters.iter().copied().filter(|voter| *voter != leaving).chain([joining]).collect())
}

/// A warning for each zone without which shards would have no quorum, in a cluster that has enough zones to avoid that.
pub(super) fn warnings(catalog: &Catalog) -> Vec<String> {
    let present = catalog.nodes().filter(|node| node.state != NodeState::Removed);
    if present.map(|node| &node.zone).collect::<BTreeSet<_>>().len() < SPREAD_MIN {
        return Vec::new();
    }
    let mut exposed = BTreeMap::<&str, usize>::new();
    for replicas in catalog.shards().map(|(_, shard)| &shard.replicas).filter(|it| it.len() >= SPREAD_MIN) {
        let crowded = replicas.iter().find(|node| 2 * in_zone_of(catalog, **node, replicas) > replicas.len());
        if let Some(node) = crowded.and_then(|node| catalog.node(*node)) {
            *exposed.entry(&node.zone).or_default() += 1;
        }
    }
    let warning = |(zone, shards)| {
        format!(
            "the loss of zone `{zone}` would stop {shards} of the shards, because it has most of their replicas. \
             Balancing spreads them once three zones have an active node with enough space"
        )
    };
    exposed.into_iter().map(warning).collect()
}

#[cfg(test)]
mod tests {
    use thalweg_catalog::{Command, NodeRegistration};
    use thalweg_types::Incarnation;

    use super::*;
    use crate::testing::{NOW, with_orders};

    /// The first three nodes vote, and hold the two shards.
    fn in_zones(zones: &str) -> Catalog {
        let mut catalog = with_orders(3, 2);
        for (id, zone) in (1..).zip(zones.chars()) {
            let node = NodeRegistration { zone: zone.into(), ..NodeRegistration::new(NodeId(id), Incarnation(id)) };
            catalog.apply(&Command::RegisterNode { node, now: NOW }).unwrap();
        }
        catalog
    }

    #[test]
    fn a_voter_moves_only_to_an_emptier_zone_and_only_among_healthy_nodes() {
        let spread = |zones, unhealthy| spread_voters(&in_zones(zones), |node| node != NodeId(unhealthy));
        assert_eq!(spread("accab", 0), Some([1, 2, 5].map(NodeId).to_vec()));
        assert_eq!([spread("abcd", 0), spread("acca", 0), spread("accb", 1), spread("accb", 4)], [const { None }; 4]);
    }

    #[test]
    fn a_crowded_zone_is_reported_only_if_the_cluster_has_three() {
        assert!(warnings(&in_zones("accb")).concat().contains("zone `c` would stop 2 of the shards"));
        assert!(warnings(&in_zones("abcc")).is_empty() && warnings(&in_zones("acca")).is_empty());
    }
}
