//! Keeps the [demands](thalweg_catalog::Demands) of the cluster up to date with the settings of its nodes.

use thalweg_catalog::{Catalog, Command, FeatureLevel};

use super::founders;
use super::hub::ClusterView;

/// The command that changes the demands, if that is due. While a living node is out of contact, or has a version that
/// does not report its settings, they stay as they are. The nodes that found a cluster register one after the other, and
/// only all of them together say what it demands.
pub(crate) fn due(catalog: &Catalog, view: &ClusterView) -> Option<Command> {
    if !founders::have_registered(catalog) || catalog.feature_level() < FeatureLevel::NAMED_PEERS {
        return None;
    }
    let living = catalog.nodes().filter(|node| node.is_alive());
    let settings = living.map(|node| Some((node.id, *view.client_demands.get(&node.id)?))).collect::<Option<_>>()?;
    let demands = catalog.demands().after(&settings);
    (demands != *catalog.demands()).then_some(Command::SetDemands { demands })
}

#[cfg(test)]
mod tests {
    use thalweg_catalog::{ClientDemands, Demand, Stance};
    use thalweg_types::NodeId;

    use super::*;
    use crate::testing::{formed, register, with_orders};

    #[test]
    fn the_cluster_requires_keys_once_all_nodes_have_reported_their_settings() {
        let mut catalog = with_orders(3, 1);
        let requires = ClientDemands { access_key: Stance::Made, ..ClientDemands::default() };
        let mut view = ClusterView::default();
        view.client_demands.extend([1, 2].map(|node| (NodeId(node), requires)));
        assert_eq!(due(&catalog, &view), None, "node 3 may have a version that does not report its settings");
        view.client_demands.insert(NodeId(3), ClientDemands::default());
        assert_eq!(due(&catalog, &view), None, "an earlier version may return");
        catalog.apply(&Command::RaiseFeatureLevel { to: FeatureLevel::CURRENT }).unwrap();
        catalog.apply(&due(&catalog, &view).unwrap()).unwrap();
        assert!(catalog.demands().contains(Demand::AccessKey));
        assert_eq!(due(&catalog, &view), None);
    }

    #[test]
    fn the_order_in_which_founders_register_does_not_decide() {
        let mut catalog = formed(3);
        catalog.apply(&Command::RaiseFeatureLevel { to: FeatureLevel::CURRENT }).unwrap();
        let requires = ClientDemands { access_key: Stance::Made, ..ClientDemands::default() };
        let mut view = ClusterView::default();
        for (node, settings) in [(1, requires), (2, ClientDemands::default()), (3, ClientDemands::default())] {
            register(&mut catalog, node);
            view.client_demands.insert(NodeId(node), settings);
            assert_eq!(due(&catalog, &view), None, "most nodes require no keys");
        }
    }
}
