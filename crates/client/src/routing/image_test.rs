//! Promises of the routing image: keys find their shard, leaders named by refusals last as long as they are true.

use thalweg_types::HashRange;

use super::*;
use crate::testing::{image, shard};

#[test]
fn keys_go_to_the_open_shard_whose_range_holds_them() {
    let halves = HashRange::tile(2);
    let image = image(
        1,
        vec![shard(0, HashRange::FULL, &[], true), shard(1, halves[0], &[0], false), shard(2, halves[1], &[0], false)],
    );
    let place = |key| image.shard_for(key).map(|shard| shard.id);
    assert_eq!(place(HashKey::MIN), Some(ShardId(1)));
    assert_eq!(place(halves[0].end()), Some(ShardId(1)));
    assert_eq!(place(halves[1].start()), Some(ShardId(2)));
    assert_eq!(place(HashKey::MAX), Some(ShardId(2)));
}

#[test]
fn a_stream_being_created_routes_nowhere() {
    assert_eq!(image(1, vec![]).route(HashKey::MIN), None);
}

#[test]
fn a_hint_outlives_a_new_image_until_the_cluster_names_a_new_leader() {
    let old = image(1, vec![shard(0, HashRange::FULL, &[], false)]).with_leader(ShardId(0), "n2:1");
    assert_eq!(old.leader_address(ShardId(0)), Some("n2:1"));
    let same = image(2, vec![shard(0, HashRange::FULL, &[], false)]).with_newer_leaders_of(&old);
    assert_eq!(same.leader_address(ShardId(0)), Some("n2:1"));
    let mut moved = shard(0, HashRange::FULL, &[], false);
    (moved.leader, moved.leader_term) = (Some(NodeId(3)), 2);
    let moved = image(3, vec![moved]).with_newer_leaders_of(&same);
    assert_eq!(moved.leader_address(ShardId(0)), Some("n3:1"));
    let behind = image(3, vec![shard(0, HashRange::FULL, &[], false)]).with_newer_leaders_of(&moved);
    assert_eq!(behind.leader_address(ShardId(0)), Some("n3:1"), "a node that was cut off names the one before");
}

#[test]
fn a_hint_ends_with_an_election_that_returns_the_lead_to_the_earlier_leader() {
    let old = image(1, vec![shard(0, HashRange::FULL, &[], false)]).with_leader(ShardId(0), "n2:1");
    let mut returned = shard(0, HashRange::FULL, &[], false);
    returned.leader_term = 3;
    let returned = image(2, vec![returned]).with_newer_leaders_of(&old);
    assert_eq!(returned.leader_address(ShardId(0)), Some("n1:1"));
}

#[test]
fn the_leader_is_asked_first_then_replicas_then_anyone() {
    let image = image(1, vec![shard(0, HashRange::FULL, &[], false)]).with_leader(ShardId(0), "n2:1");
    assert_eq!(image.candidates(ShardId(0)), ["n2:1", "n1:1", "n3:1"]);
}

#[test]
fn an_older_image_never_replaces_a_newer_one() {
    assert!(!image(1, vec![]).succeeds(&image(2, vec![])));
    assert!(image(2, vec![]).succeeds(&image(2, vec![])));
}

#[test]
fn the_shards_of_a_rollback_replace_an_image_with_a_higher_revision() {
    let parent = || shard(0, HashRange::FULL, &[], true);
    let mut reelected = parent();
    (reelected.leader, reelected.leader_term) = (Some(NodeId(3)), 9);
    let abandoned = image(90, vec![reelected, shard(1, HashRange::FULL, &[0], false)]);
    let lagging = image(10, vec![shard(0, HashRange::FULL, &[], false)]);
    assert!(!lagging.succeeds(&abandoned));
    assert!(!lagging.succeeds(&image(90, vec![])));

    let rolled_back = image(12, vec![parent(), shard(125_000_000, HashRange::FULL, &[0], false)]);
    assert!(rolled_back.succeeds(&abandoned));
    assert_eq!(rolled_back.with_newer_leaders_of(&abandoned).leader_address(ShardId(0)), Some("n1:1"));
}
