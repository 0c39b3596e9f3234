//! Groups that lost the majority of their voters for good.

use thalweg_types::{GroupId, NodeId};

use crate::support::{Cluster, bodies, leader_of, put};

const ID: GroupId = GroupId(1);

#[tokio::test(flavor = "multi_thread")]
async fn the_most_complete_survivor_continues_with_all_it_has() {
    let mut cluster = Cluster::start(5).await;
    let groups = cluster.open_all(1, &[1, 2, 3, 4, 5]).await;
    let leader = leader_of(&groups).await;
    let mut last = 0;
    for i in 0..20 {
        last = put(&leader, &i.to_string()).await;
    }
    // This survivor misses what the others write from here on.
    cluster.node(5).groups.close(ID).await;
    let next = leader_of(&groups[..4]).await;
    for i in 20..30 {
        last = put(&next, &i.to_string()).await;
    }
    bodies(&groups[3], last).await;
    drop((groups, leader, next));
    for lost in [1, 2, 3] {
        drop(cluster.kill(lost).await);
    }
    let ends = [4, 5].map(|id| cluster.node(id).groups.log_ends()[&ID]);
    assert!(ends[0] > ends[1], "{ends:?}");

    cluster.node(4).groups.close(ID).await;
    // An interrupted recovery is repeated.
    let groups = cluster.node(4).groups.clone();
    let term = groups.term_max() + 100;
    assert_eq!(groups.last_voters(ID).await.unwrap(), [(1..=5).map(NodeId).collect()]);
    assert!(!groups.has_continued(ID, term));
    for _ in 0..2 {
        groups.continue_alone(ID, term).await.unwrap();
    }
    assert!(groups.has_continued(ID, term));
    assert_eq!(groups.last_voters(ID).await.unwrap(), [[NodeId(4)].into()]);
    let four = cluster.open(4, 1, &[]).await;
    leader_of([&four]).await;
    let after = put(&four, "after").await;
    assert!(after > last);
    let expected: Vec<String> = (0..30).map(|i| i.to_string()).chain(["after".to_owned()]).collect();
    assert_eq!(bodies(&four, after).await, expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_without_a_surviving_replica_continues_with_an_empty_log() {
    let cluster = Cluster::start(1).await;
    cluster.node(1).groups.continue_alone(ID, 100).await.unwrap();
    let group = cluster.open(1, 1, &[]).await;
    leader_of([&group]).await;
    let last = put(&group, "first").await;
    assert_eq!(bodies(&group, last).await, ["first"]);
}
