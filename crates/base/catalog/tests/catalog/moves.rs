//! The commands that move replicas and change preferred leaders.

use thalweg_catalog::{
    Applied, Catalog, CatalogOperation, Command, NewStream, Refusal, Rules, StreamPatch, desired_replicas,
};
use thalweg_types::{NodeId, ShardId};

use crate::support::{START, ask, at_hour, cluster, create_stream, ids, name, shard, stream};

fn with_stream(zones: &[&str], shards: u32) -> Catalog {
    let mut catalog = cluster(zones);
    create_stream(&mut catalog, NewStream::named(name("s"), shards), START);
    catalog
}

fn settle_all(catalog: &mut Catalog) {
    let moving = stream(catalog).shards.iter().filter(|shard| !shard.settled);
    let moving: Vec<_> = moving.map(|shard| (shard.id, shard.replicas.clone(), shard.placement)).collect();
    for (shard, voters, placement) in moving {
        catalog.apply(&settled(shard, voters, placement)).unwrap();
    }
}

fn settled(shard: ShardId, voters: Vec<NodeId>, placement: u64) -> Command {
    Command::ReplicasSettled { stream: name("s"), shard, voters, placement: Some(placement) }
}

#[test]
fn a_moved_replica_is_released_only_when_the_new_voters_are_in_place() {
    let mut catalog = with_stream(&["a", "b", "c", "a"], 1);
    let before = shard(&catalog, 0).replicas.clone();
    let (out, into) = (before[2], (1..=4).map(NodeId).find(|node| !before.contains(node)).unwrap());
    let replicas = vec![before[0], before[1], into];
    catalog.apply(&Command::SetReplicas { stream: name("s"), shard: ShardId(0), replicas: replicas.clone() }).unwrap();
    assert_eq!(desired_replicas(&catalog, out).len(), 1);
    assert_eq!(desired_replicas(&catalog, into).len(), 1);

    let early = settled(ShardId(0), before.clone(), 0);
    assert_eq!(catalog.apply(&early), Err(Refusal::ReplicasDiffer { voters: before, wanted: replicas }));
    settle_all(&mut catalog);
    assert_eq!(desired_replicas(&catalog, out), []);
    assert!(!desired_replicas(&catalog, into)[0].bootstrap);
}

/// A leader that lags behind may have the same voters by an earlier placement, and may be about to change them.
#[test]
fn voters_of_an_earlier_placement_release_nobody() {
    let mut catalog = with_stream(&["a", "b", "c", "a"], 1);
    let first = shard(&catalog, 0).replicas.clone();
    let into = (1..=4).map(NodeId).find(|node| !first.contains(node)).unwrap();
    let moved = vec![first[0], first[1], into];
    let mut placements = vec![0];
    for replicas in [&moved, &first, &moved] {
        let (stream, replicas) = (name("s"), replicas.clone());
        catalog.apply(&Command::SetReplicas { stream, shard: ShardId(0), replicas }).unwrap();
        placements.push(shard(&catalog, 0).placement);
    }
    assert!(placements.is_sorted_by(|a, b| a < b), "{placements:?}");
    let (stale, newest) = (placements[1], placements[3]);
    let refused = catalog.apply(&settled(ShardId(0), moved.clone(), stale));
    assert_eq!(refused, Err(Refusal::PlacementDiffers { placement: stale, wanted: newest }));
    assert_eq!(desired_replicas(&catalog, first[2]).len(), 1);
    assert_eq!(catalog.apply(&settled(ShardId(0), moved, newest)), Ok(Applied::Changed));
}

#[test]
fn a_group_that_forms_is_not_moved() {
    let mut catalog = cluster(&["a", "b", "c", "d"]);
    ask(&mut catalog, CatalogOperation::CreateStream(NewStream::named(name("s"), 1)), START).unwrap();
    let forced = Command::SetReplicas { stream: name("s"), shard: ShardId(0), replicas: ids(&[2, 3, 4]) };
    assert_eq!(catalog.apply(&forced), Err(Refusal::ShardOpening { stream: name("s"), shard: ShardId(0) }));
}

#[test]
fn transferring_a_leader_reorders_the_set_and_needs_no_settling() {
    let mut catalog = with_stream(&["a", "b", "c"], 1);
    let last = shard(&catalog, 0).replicas[2];
    let wish = CatalogOperation::TransferLeader { stream: name("s"), shard: ShardId(0), to: last };
    assert_eq!(ask(&mut catalog, wish, START), Ok(Applied::Changed));
    assert_eq!(shard(&catalog, 0).preferred_leader(), Some(last));
    assert!(shard(&catalog, 0).settled && shard(&catalog, 0).previous.is_empty());
}

fn set_replication(catalog: &mut Catalog, replication: u32) -> Result<Applied, Refusal> {
    let patch = StreamPatch { replication: Some(replication), ..StreamPatch::default() };
    let update = Command::UpdateStream { stream: name("s"), patch: patch.into(), rules: Rules::Free, now: at_hour(1) };
    catalog.apply(&update)
}

#[test]
fn a_stream_may_want_as_many_replicas_as_there_are_nodes() {
    let mut catalog = with_stream(&["a", "b", "c", "a"], 6);
    assert_eq!(set_replication(&mut catalog, 4), Ok(Applied::Changed));
    assert_eq!(set_replication(&mut catalog, 5), Err(Refusal::TooFewNodes { wanted: 5, nodes: 4 }));
    assert_eq!(set_replication(&mut catalog, 0), Err(Refusal::Replication { given: 0 }));
}
