//! Placement from a catalog and reports, without a cluster.

use std::time::Duration;

use thalweg_catalog::{CatalogOperation, Edit, MovementPatch, NewStream, NodeChange};
use thalweg_proto::peer::{DiskUsage, ReplicaUsage};

use super::*;
use crate::testing::{NOW, all_fit, all_well, cluster, register, with_orders};

const MB: u64 = 1_000_000;

fn report(view: &mut ClusterView, node: u64, free_bytes: u64, replicas: &[ReplicaUsage]) {
    let room_bytes = free_bytes.saturating_sub(256 * MB);
    let disk = DiskUsage { total_bytes: 1_000_000 * MB, room_bytes, segment_bytes: 64 * MB, ..DiskUsage::default() };
    view.usage.entry(NodeId(node)).or_default().apply(Some(disk), replicas);
}

/// One shard of 100 MB, whose replica on the draining node 1 is being copied to node 4. All disks are 99.9% full.
fn draining() -> (Catalog, ClusterView) {
    let mut catalog = with_orders(3, 1);
    register(&mut catalog, 4);
    catalog.apply(&Command::ChangeNode { node: NodeId(1), change: NodeChange::Drain, now: NOW }).unwrap();
    let mut view = all_well(&catalog);
    (1..=3).for_each(|node| {
        report(&mut view, node, 1_000 * MB, &[ReplicaUsage { group: 1, bytes: 100 * MB, applied: 99 }])
    });
    report(&mut view, 4, 1_000 * MB, &[]);
    let (commands, _) = Snapshot::new(&catalog, &view, &all_fit).plan(&MoveHistory::new(), false, 0);
    catalog.apply(&commands[0]).unwrap();
    (catalog, view)
}

#[tokio::test(start_paused = true)]
async fn a_slow_transfer_continues_and_one_without_progress_is_cancelled() {
    for (rate, patience_s) in [(Edit::Clear, 120), (Edit::Set(100_000), 791)] {
        let (mut catalog, mut view) = draining();
        catalog
            .apply(&Command::UpdateMovement(MovementPatch { catch_up_bytes_per_s: rate, ..MovementPatch::default() }))
            .unwrap();
        let mut history = MoveHistory::new();
        for (applied, failures) in [(1, 0), (1, 0), (2, 0), (2, 0), (2, 1)] {
            tokio::time::advance(Duration::from_secs(patience_s - 1)).await;
            report(&mut view, 4, 1_000 * MB, &[ReplicaUsage { group: 1, bytes: MB, applied }]);
            history.observe(&catalog, &view, &all_fit);
            let (commands, findings) = Snapshot::new(&catalog, &view, &all_fit).plan(&history, false, 0);
            assert_eq!((commands.len(), findings.failed.len()), (failures, failures));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_complete_copy_that_waits_for_another_is_not_stuck() {
    let (mut catalog, mut view) = draining();
    register(&mut catalog, 5);
    let (stream, shard) = catalog.shards().next().unwrap();
    let both =
        Command::SetReplicas { stream: stream.name.clone(), shard: shard.id, replicas: [3, 4, 5].map(NodeId).into() };
    catalog.apply(&both).unwrap();
    view.connected.insert(NodeId(5));
    report(&mut view, 4, 900 * MB, &[ReplicaUsage { group: 1, bytes: 100 * MB, applied: 99 }]);
    let mut history = MoveHistory::new();
    history.observe(&catalog, &view, &all_fit);
    tokio::time::advance(Duration::from_secs(600)).await;
    history.observe(&catalog, &view, &all_fit);
    assert_eq!([4, 5].map(|node| history.is_stuck(GroupId(1), NodeId(node))), [false, true]);
}

#[test]
fn a_transfer_shows_its_progress_and_is_taken_back_before_it_fills_its_target() {
    let (mut catalog, mut view) = draining();
    report(&mut view, 4, 300 * MB, &[ReplicaUsage { group: 1, bytes: 30 * MB, applied: 30 }]);
    let snapshot = Snapshot::new(&catalog, &view, &all_fit);
    let shown = snapshot.describe(&status::PlacementStatus::new(Default::default())).moves.remove(0);
    assert_eq!((shown.from_node_id, shown.to_node_id, &*shown.reason), (Some(1), 4, "drain"));
    assert_eq!((shown.copied_bytes, shown.total_bytes), (30 * MB, 100 * MB));
    let (commands, findings) = snapshot.plan(&MoveHistory::new(), false, 0);
    assert!(
        findings.obstacles[0].1.text.contains("draining node 1 cannot move, because no other node has a working disk")
    );
    catalog.apply(&commands[0]).unwrap();
    assert_eq!(catalog.shards().next().unwrap().1.previous, [NodeId(4)]);
}

#[tokio::test(start_paused = true)]
async fn disks_are_balanced_only_ten_minutes_after_an_upgrade_is_final() {
    let mut catalog = cluster(3);
    let view = all_well(&catalog);
    let mut history = MoveHistory::new();
    assert_eq!(Snapshot::new(&catalog, &view, &all_fit).balancing(&history).0, Balancing::Counts);
    history.note_upgrading(Duration::from_secs(3_600));
    catalog.apply(&Command::RaiseFeatureLevel { to: FeatureLevel::BALANCING }).unwrap();
    for expected in [Balancing::Counts, Balancing::Full] {
        tokio::time::advance(Duration::from_secs(300)).await;
        history.observe(&catalog, &view, &all_fit);
        assert_eq!(Snapshot::new(&catalog, &view, &all_fit).balancing(&history).0, expected);
    }
}

#[test]
fn a_new_group_has_a_connected_majority_and_leader_although_half_of_the_nodes_are_away() {
    let mut catalog = cluster(4);
    let view = ClusterView { connected: [1, 2].map(NodeId).into(), ..all_well(&catalog) };
    let create = CatalogOperation::CreateStream(NewStream::named("orders".parse().unwrap(), 8));
    let mut commands = [create.command(&catalog, NOW, 7).unwrap()];
    Snapshot::new(&catalog, &view, &all_fit).place(&mut commands, 7);
    catalog.apply(&commands[0]).unwrap();
    assert!(catalog.shards().all(|(_, shard)| shard.replicas[..2].iter().all(|node| node.0 <= 2)));
}

#[test]
fn a_full_disk_that_nothing_relieves_is_explained() {
    let catalog = with_orders(3, 1);
    let mut view = all_well(&catalog);
    let disk = DiskUsage { total_bytes: 1_000 * MB, replica_bytes: 700 * MB, ..DiskUsage::default() };
    view.usage
        .entry(NodeId(2))
        .or_default()
        .apply(Some(disk), &[ReplicaUsage { group: 1, bytes: 700 * MB, applied: 9 }]);
    let found = Vec::from_iter(Snapshot::new(&catalog, &view, &all_fit).unrelieved_disks().map(|(_, it)| it.text));
    assert!(matches!(&found[..], [text] if text.contains("node 2, because no other node can take them")), "{found:?}");
}
