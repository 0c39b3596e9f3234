//! Kills the controller's leader at every step of a workflow, and loses nodes for good.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::support::TestCluster;
use thalweg_catalog::{NodeState, StreamStatus};
use thalweg_controller::ClusterImage;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::v1::*;
use thalweg_types::{NodeId, StreamName};

fn orders() -> StreamName {
    "orders".parse().unwrap()
}

fn create(shard_count: u32) -> CreateStreamRequest {
    CreateStreamRequest { name: "orders".to_owned(), shard_count, ..CreateStreamRequest::default() }
}

fn split_first() -> SplitShardRequest {
    let (name, shard_id) = ("orders".to_owned(), "shardId-000000000000".to_owned());
    SplitShardRequest { name, shard_id, ..SplitShardRequest::default() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_split_goes_on_whenever_its_leader_is_killed() {
    let mut cluster = TestCluster::formed(3).await;
    cluster.streams(1).create_stream(create(1)).await.unwrap();
    for (splits, pause_ms) in (0u64..).zip([0, 1, 2, 4, 8, 16, 32]) {
        let leader = cluster.leader().await;
        let asked = cluster.up().into_iter().find(|id| *id != leader).unwrap();
        let shard_id = format!("shardId-{:012}", splits * 2);
        let mut streams = cluster.streams(asked);
        let request = SplitShardRequest { shard_id, ..split_first() };
        let splitting = tokio::spawn(async move { streams.split_shard(request).await });
        tokio::time::sleep(Duration::from_millis(pause_ms)).await;
        cluster.kill(leader).await;
        cluster.leader().await;
        cluster.start(leader).await;
        cluster.all_joined().await;
        // Whatever the callers were answered, no reshard may be left incomplete.
        let outcome = splitting.await.unwrap();
        // A mutation is answered by a node whose image contains it, and therefore everything before it.
        let retention_hours = 25 + splits as u32;
        let fresh = UpdateRetentionRequest { name: "orders".to_owned(), retention_hours, ..Default::default() };
        cluster.streams(asked).update_retention(fresh).await.unwrap();
        let idle = |image: &ClusterImage| {
            image.catalog.reshards().next().is_none()
                && image.catalog.stream(&orders()).unwrap().status == StreamStatus::Active
        };
        let image = cluster.until(asked, "the stream active", idle).await;
        image.catalog.check().unwrap();
        let open = image.catalog.stream(&orders()).unwrap().shards.open_count() as u64;
        assert!(open == splits + 1 || open == splits + 2, "{open} open after {splits} splits");
        if outcome.is_ok() {
            assert_eq!(open, splits + 2, "a split that succeeded is visible");
        }
        if let Err(status) = &outcome {
            assert!(matches!(
                WireError::from_status(status).reason,
                Reason::OutcomeUnknown | Reason::Timeout | Reason::Unavailable
            ));
        }
        if open == splits + 1 {
            let shard_id = format!("shardId-{:012}", splits * 2);
            let again = SplitShardRequest { shard_id, ..split_first() };
            cluster.streams(asked).split_shard(again).await.unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_replicas_of_a_dead_node_move_and_the_node_can_return() {
    let mut cluster = TestCluster::formed_with(4, Duration::from_secs(1)).await;
    cluster.streams(1).create_stream(create(4)).await.unwrap();
    cluster.kill(3).await;
    let rebuilt = |image: &ClusterImage| {
        let gone = NodeId(3);
        let dead = matches!(image.catalog.node(gone).unwrap().state, NodeState::Dead { .. });
        let settled = image.catalog.shards().all(|(_, shard)| shard.settled && shard.replicas.len() == 3);
        dead && image.catalog.replicas_on(gone) == 0 && settled
    };
    cluster.until(1, "no replica on node 3", rebuilt).await;
    cluster.start(3).await;
    let back = |image: &ClusterImage| image.catalog.node(NodeId(3)).unwrap().state == NodeState::Active;
    cluster.until(1, "node 3 active again", back).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dead_voter_of_the_controller_is_replaced_and_its_successor_counts() {
    let mut cluster = TestCluster::formed_with(4, Duration::from_secs(1)).await;
    cluster.kill(2).await;
    let wanted = [1, 3, 4].map(NodeId);
    let replaced = |image: &ClusterImage| {
        let voters: BTreeSet<NodeId> = image.catalog.controller_voters().iter().copied().collect();
        voters == BTreeSet::from(wanted)
    };
    cluster.until(1, "node 4 voting instead of node 2", replaced).await;
    cluster.voting(4, &wanted).await;
    // Two of the new three are a majority; of the old three only one is left.
    cluster.kill(1).await;
    let left = |image: &ClusterImage| image.connected == [3, 4].map(NodeId).into();
    cluster.until(4, "nodes 3 and 4 attached to a new leader", left).await;
    cluster.streams(4).create_stream(CreateStreamRequest { replication: 1, ..create(1) }).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_forms_a_majority_with_a_node_that_joined_while_it_was_down() {
    let mut cluster = TestCluster::formed(3).await;
    cluster.kill(1).await;
    cluster.add(4, &[1, 2, 3]).await;
    cluster.start(4).await;
    cluster.all_joined().await;
    cluster.cluster(3).drain_node(DrainNodeRequest { node_id: 2, cancel: false }).await.unwrap();
    for id in [3, 4] {
        cluster.voting(id, &[1, 3, 4].map(NodeId)).await;
    }
    // This is committed after the last change of the voters.
    cluster.streams(4).create_stream(CreateStreamRequest { replication: 1, ..create(1) }).await.unwrap();
    for id in [2, 3, 4] {
        cluster.kill(id).await;
    }
    for id in [1, 4] {
        cluster.start(id).await;
    }
    cluster.until(1, "the stream that it has missed", |image| image.catalog.stream(&orders()).is_some()).await;
}

/// A new voter that is out of contact would delay every further change of the voters.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drained_voter_votes_on_through_restarts_until_its_successor_is_there() {
    let mut cluster = TestCluster::formed(4).await;
    let votes = |image: &ClusterImage| image.catalog.controller_voters().contains(&NodeId(1));
    assert!(!cluster.image(1).catalog.controller_voters().contains(&NodeId(4)), "three founders vote");
    cluster.kill(4).await;
    cluster.until(1, "node 4 gone", |image| image.connected.len() == 3).await;
    cluster.cluster(2).drain_node(DrainNodeRequest { node_id: 1, cancel: false }).await.unwrap();
    let drained =
        |image: &ClusterImage| image.catalog.node(NodeId(1)).is_some_and(|node| node.state == NodeState::Draining);
    for id in [1, 2, 3] {
        cluster.until(id, "node 1 drained", drained).await;
    }
    for id in [1, 2, 3] {
        cluster.kill(id).await;
    }
    // Two of the three that vote.
    for id in [1, 2] {
        cluster.start(id).await;
    }
    cluster.all_joined().await;
    cluster.leader().await;
    assert!(votes(&cluster.image(1)));
    cluster.start(3).await;
    cluster.start(4).await;
    cluster.until(2, "node 1 to vote no more", |image| !votes(image)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drained_node_is_emptied_and_can_be_removed() {
    let cluster = TestCluster::formed_with(4, Duration::from_secs(1)).await;
    cluster.streams(1).create_stream(create(4)).await.unwrap();
    let refused = cluster.cluster(2).remove_node(RemoveNodeRequest { node_id: 4 }).await.map(drop);
    if let Err(status) = refused {
        assert_eq!(WireError::from_status(&status).reason, Reason::InUse, "{status}");
        cluster.cluster(2).drain_node(DrainNodeRequest { node_id: 4, cancel: false }).await.unwrap();
        let empty = |image: &ClusterImage| image.catalog.replicas_on(NodeId(4)) == 0;
        cluster.until(2, "node 4 empty", empty).await;
        cluster.cluster(2).remove_node(RemoveNodeRequest { node_id: 4 }).await.unwrap();
    }
    assert_eq!(cluster.image(2).catalog.node(NodeId(4)).unwrap().state, NodeState::Removed);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_node_is_removed_and_its_id_never_comes_back() {
    let mut cluster = TestCluster::formed(4).await;
    cluster.streams(1).create_stream(create(2)).await.unwrap();
    cluster.kill(4).await;
    cluster.until(1, "node 4 gone", |image| image.connected.len() == 3).await;
    cluster.cluster(1).remove_node(RemoveNodeRequest { node_id: 4 }).await.unwrap();
    cluster.add(4, &[1, 2, 3]).await;
    cluster.start(4).await;
    assert!(cluster.refused(4).await.contains("cannot be reused"));
}

/// A supervisor restarts the node whenever it ends, and each start tries to register it again.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_node_is_given_up_however_often_a_new_disk_asks_for_its_id() {
    let mut cluster = TestCluster::formed_with(4, Duration::from_secs(3)).await;
    cluster.kill(4).await;
    cluster.add(4, &[1, 2, 3]).await;
    let given_up =
        |image: &ClusterImage| matches!(image.catalog.node(NodeId(4)).unwrap().state, NodeState::Dead { .. });
    let asking = async {
        while !given_up(&cluster.image(1)) {
            cluster.start(4).await;
            cluster.refused(4).await;
            cluster.kill(4).await;
        }
    };
    tokio::time::timeout(crate::support::LONG, asking).await.expect("node 4 is marked dead");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transfer_returns_when_the_wanted_node_leads() {
    let cluster = TestCluster::formed(3).await;
    cluster.streams(1).create_stream(create(1)).await.unwrap();
    for to_node_id in [1, 2, 3] {
        let (stream_name, shard_id) = ("orders".to_owned(), "shardId-000000000000".to_owned());
        let request = TransferLeaderRequest { stream_name, shard_id, to_node_id };
        cluster.cluster(2).transfer_leader(request).await.unwrap();
        let image = cluster.image(2);
        let shard = image.catalog.stream(&orders()).unwrap().open_shards().next().unwrap().clone();
        assert_eq!(image.leader(shard.group), Some(NodeId(to_node_id)));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_shuts_down_hands_over_and_no_mutation_is_lost_meanwhile() {
    let mut cluster = TestCluster::formed(3).await;
    cluster.streams(1).create_stream(create(1)).await.unwrap();
    let leader = cluster.leader().await;
    let asked = cluster.up().into_iter().find(|id| *id != leader).unwrap();
    let mut streams = cluster.streams(asked);
    let changing = tokio::spawn(async move {
        for retention_hours in 30..60 {
            let request = UpdateRetentionRequest { name: "orders".to_owned(), retention_hours, ..Default::default() };
            streams.update_retention(request).await.unwrap();
        }
    });
    cluster.shutdown(leader).await;
    changing.await.unwrap();
    assert_eq!(cluster.image(asked).catalog.stream(&orders()).unwrap().retention_hours, 59);
}
