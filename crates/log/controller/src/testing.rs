//! Catalogs for the tests of this crate, and the observations of a healthy cluster.

use std::sync::Arc;

use thalweg_catalog::{Catalog, CatalogOperation, Command, NewStream, NodeRegistration, Observed, ShardState};
use thalweg_raft::Fitness;
use thalweg_types::{GroupId, Incarnation, NodeId, UnixMillis};

use crate::Followers;
use crate::leader::hub::ClusterView;

/// The time at which all commands of these catalogs are applied.
pub(crate) const NOW: UnixMillis = UnixMillis(5_000);

/// Registers a node, for the first time or again.
pub(crate) fn register(catalog: &mut Catalog, node: u64) {
    let node = NodeRegistration::new(NodeId(node), Incarnation(node));
    catalog.apply(&Command::RegisterNode { node, now: NOW }).unwrap();
}

/// A cluster whose founders have not registered yet.
pub(crate) fn formed(founders: u64) -> Catalog {
    let mut catalog = Catalog::new();
    let voters = (1..=founders).map(NodeId).collect();
    let (cluster_id, token_secret) = ("c".to_owned(), "s".to_owned());
    catalog.apply(&Command::FormCluster { cluster_id, token_secret, voters, now: NOW }).unwrap();
    catalog
}

/// A cluster of the nodes 1 to `nodes` without streams.
pub(crate) fn cluster(nodes: u64) -> Catalog {
    let mut catalog = formed(nodes.min(3));
    (1..=nodes).for_each(|node| register(&mut catalog, node));
    catalog
}

/// Begins to create a stream. Its shards are still opening.
pub(crate) fn create(catalog: &mut Catalog, stream: &str, shards: u32) {
    let wanted = CatalogOperation::CreateStream(NewStream::named(stream.parse().unwrap(), shards));
    catalog.apply(&wanted.command(catalog, NOW, 1).unwrap()).unwrap();
}

/// A cluster with the stream `orders`, whose shards are open.
pub(crate) fn with_orders(nodes: u64, shards: u32) -> Catalog {
    let mut catalog = cluster(nodes);
    create(&mut catalog, "orders", shards);
    let stream = catalog.streams().next().unwrap().clone();
    catalog.apply(&Command::ShardsOpened { stream: stream.name.clone(), id: stream.id }).unwrap();
    catalog
}

/// Every replica is fit to lead.
pub(crate) fn all_fit(_: NodeId, _: GroupId) -> Fitness {
    Fitness::Fit
}

/// The followers when every replica follows its leader.
pub(crate) fn all_follow(catalog: &Catalog) -> Arc<Followers> {
    Arc::new(catalog.shards().map(|(_, shard)| (shard.group, shard.hosts().collect::<Arc<[NodeId]>>())).collect())
}

/// All nodes are connected, and every group has the voters that the catalog wants and its preferred leader.
pub(crate) fn all_well(catalog: &Catalog) -> ClusterView {
    let mut view = ClusterView { listening: std::time::Duration::from_secs(600), ..ClusterView::default() };
    view.connected = catalog.nodes().map(|node| node.id).collect();
    for (_, shard) in catalog.shards() {
        let observed = Observed {
            leader: shard.preferred_leader(),
            voters: shard.replicas.clone(),
            placed: Some(shard.placement),
            ready: true,
            ..Observed::default()
        };
        view.observed.insert(shard.group, observed);
        view.holders.insert(shard.group, shard.replicas.iter().copied().collect());
    }
    view
}

/// As [`all_well`], with every shard sealed that is in state `Sealing`.
pub(crate) fn all_sealed(catalog: &Catalog) -> ClusterView {
    let mut view = all_well(catalog);
    for (_, shard) in catalog.shards().filter(|(_, shard)| shard.state == ShardState::Sealing) {
        view.observed.get_mut(&shard.group).unwrap().sealed_at = Some(shard.starting());
    }
    view
}
