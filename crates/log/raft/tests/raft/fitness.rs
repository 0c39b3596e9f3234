//! A leader whose node answers pings, but cannot do a leader's work.

use std::time::Duration;

use thalweg_raft::{Fitness, Group};
use thalweg_types::{GroupId, NodeId};

use crate::full::{fill, in_time};
use crate::support::{Cluster, bodies, command, leader_of, put};

/// A group whose leader is node 1, with one record.
async fn led_by_first(cluster: &Cluster, group: u64) -> Vec<Group> {
    // Two nodes can elect a leader before the third is connected, and a transfer to that node would be refused.
    let is_connected = |(from, to)| from == to || cluster.node(from).groups.peers_up().borrow().contains(&NodeId(to));
    until(|| (1..=3).flat_map(|from| (1..=3).map(move |to| (from, to))).all(is_connected)).await;
    let groups = cluster.open_all(group, &[1, 2, 3]).await;
    let last = put(&leader_of(&groups).await, "before").await;
    in_time(bodies(&groups[0], last)).await;
    leader_of(&groups).await.transfer_leader(NodeId(1)).await.unwrap();
    leader_of(&groups[..1]).await;
    groups
}

async fn until(condition: impl Fn() -> bool) {
    in_time(async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_a_full_disk_hands_over_its_shards_and_the_controller() {
    let cluster = Cluster::start(3).await;
    let led = [led_by_first(&cluster, 1).await, led_by_first(&cluster, GroupId::CONTROLLER.0).await];
    fill(cluster.node(1)).await;
    for groups in led {
        let successor = leader_of(&groups[1..]).await;
        in_time(put(&successor, "after")).await;
        until(|| !successor.may_balance_to(NodeId(1))).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_key_moves_only_its_own_group_and_to_the_replica_that_has_the_key() {
    let cluster = Cluster::start(3).await;
    let encrypted = led_by_first(&cluster, 1).await;
    let plain = led_by_first(&cluster, 2).await;
    encrypted[..2].iter().for_each(|replica| replica.set_fitness(Fitness::KeyMissing));
    let successor = leader_of(&encrypted[2..]).await;
    assert!(plain[0].status().borrow().leading);
    until(|| !successor.may_balance_to(NodeId(1))).await;
    encrypted[0].set_fitness(Fitness::Fit);
    until(|| successor.may_balance_to(NodeId(1))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_with_a_stalled_disk_is_replaced_and_catches_up_when_the_disk_responds() {
    let cluster = Cluster::start(3).await;
    let groups = led_by_first(&cluster, 1).await;
    // The writer's thread runs this callback, and so waits as it would for a sync.
    let (resume, stalled) = std::sync::mpsc::channel::<()>();
    cluster.node(1).log.group(GroupId(9)).save_vote(vec![7].into(), Box::new(move |_| _ = stalled.recv()));
    drop(groups[0].propose(command("during")).await.unwrap());

    let last = in_time(put(&leader_of(&groups[1..]).await, "after")).await;
    until(|| groups[0].status().borrow().leader.is_none()).await;
    assert_eq!(groups[0].entries_behind(), None, "readers must not take its log for the newest");
    assert!(cluster.node(1).groups.findings().is_disk_stalled);

    drop(resume);
    assert_eq!(in_time(bodies(&groups[0], last)).await, ["before", "during", "after"]);
    assert_ne!(cluster.node(2).groups.fitness(NodeId(1), GroupId(1)), Fitness::Fit, "it gets no leaders yet");
}

/// Node 3 is stopped. The first group then needs the stalled node, and the second has a majority without it.
#[tokio::test(flavor = "multi_thread")]
async fn a_stalled_replica_is_suspended_only_if_its_group_has_a_majority_without_it() {
    let mut cluster = Cluster::start(4).await;
    let mut needing = led_by_first(&cluster, 1).await;
    needing[0].transfer_leader(NodeId(2)).await.unwrap();
    let sparing = cluster.open_all(2, &[1, 2, 4]).await;
    let last = put(&leader_of(&sparing).await, "before").await;
    in_time(bodies(&sparing[0], last)).await;
    leader_of(&sparing).await.transfer_leader(NodeId(1)).await.unwrap();
    leader_of(&sparing[..1]).await;
    let leader = leader_of(&needing[1..2]).await;
    in_time(bodies(&needing[0], put(&leader, "moved").await)).await;
    needing.pop();
    drop(cluster.kill(3).await);
    let (_resume, stalled) = std::sync::mpsc::channel::<()>();
    cluster.node(1).log.group(GroupId(9)).save_vote(vec![7].into(), Box::new(move |_| _ = stalled.recv()));

    until(|| cluster.node(2).groups.fitness(NodeId(1), GroupId(1)) == Fitness::DiskStalled).await;
    in_time(put(&leader_of(&sparing[1..]).await, "after")).await;
    leader.read_barrier().await.expect("the stalled replica confirms its leader");
    assert!(cluster.node(2).groups.disk_failure(NodeId(1)).is_some());
}
