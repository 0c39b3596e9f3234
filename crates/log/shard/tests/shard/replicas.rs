//! Many replicas on several nodes: they follow, hand over, move, open and are deleted.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use thalweg_catalog::{ReplicaReport, ReplicaSpec};
use thalweg_shard::append::AppendError;
use thalweg_shard::read::{ReadError, ReadPosition};
use thalweg_shard::{Replica, Scan};
use thalweg_types::{GroupId, NodeId, ShardId, StreamId};
use tokio::sync::watch;

use crate::notice;
use crate::support::*;

/// Long enough for a leader to start any duty that it has.
const SWEEPS: Duration = Duration::from_millis(500);

#[tokio::test(flavor = "multi_thread")]
async fn followers_serve_what_they_have_applied_and_refuse_writes() {
    let cluster = Cluster::start(3).await;
    cluster.apply(&[spec(1, &[1, 2, 3])]);
    let leader = cluster.leader(1).await;
    append(&leader, &["a"]).await;
    for node in 1..=3 {
        let replica = cluster.replica(node, 1).await;
        let page = replica.read(ReadPosition::at(0), 1 << 20, PATIENCE).await.unwrap();
        assert_eq!(payloads(&page), ["a"]);
        if !cluster.observed(node, 1, |seen| seen.leader.is_some()).await.is_leading() {
            let refused = replica.append(batch(&["b"]), None, PATIENCE).await;
            assert!(matches!(refused, Err(AppendError::NotLeader { leader: Some(_) })), "{refused:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn leadership_goes_to_the_preferred_node_and_retries_are_known_there() {
    let cluster = Cluster::start(3).await;
    let shard = spec(1, &[1, 2, 3]);
    cluster.apply(std::slice::from_ref(&shard));
    let first = append_tagged(&*cluster.leader(1).await, "a", 1).await.unwrap();
    cluster.apply(&[ReplicaSpec { preferred_leader: Some(NodeId(3)), ..shard }]);
    cluster.observed(3, 1, |seen| seen.ready).await;
    let leader = cluster.replica(3, 1).await;
    let retry = append_tagged(&leader, "a", 1).await.unwrap();
    assert_eq!((retry.first, retry.duplicate), (first.first, true));
    append_tagged(&leader, "b", 2).await.unwrap();
    assert_eq!(all_payloads(&leader).await, ["a", "b"]);
}

/// A handover costs as much as an election, so each shard would need two of them.
#[tokio::test(flavor = "multi_thread")]
async fn after_a_restart_of_all_nodes_each_shard_elects_its_preferred_leader_at_once() {
    const SHARDS: u32 = 12;
    let mut cluster = Cluster::start(3).await;
    // Without a preference, group 1 would begin with node 2.
    let led_by = |shard: u32| 1 + u64::from(shard + 1) % 3;
    let specs = |bootstrap| -> Vec<ReplicaSpec> {
        let spec = |shard| ReplicaSpec { preferred_leader: Some(NodeId(led_by(shard))), ..spec(shard, &[1, 2, 3]) };
        (1..=SHARDS).map(|shard| ReplicaSpec { bootstrap, ..spec(shard) }).collect()
    };
    // On a busy machine, single elections are repeated. So the best of three restarts counts.
    let mut terms = Vec::<u64>::new();
    for bootstrap in [true, false, false, false] {
        cluster.apply(&specs(bootstrap));
        let mut sum = 0;
        for shard in 1..=SHARDS {
            sum += cluster.observed(led_by(shard), shard, |seen| seen.ready).await.term;
        }
        let elections = terms.last().map(|before| sum - before);
        if elections.is_some_and(|elections| elections < u64::from(SHARDS) * 3 / 2) {
            return;
        }
        if let Some(elections) = elections.filter(|_| terms.len() < 3) {
            notice::repeated(format!("{elections} elections for {SHARDS} shards"));
        }
        terms.push(sum);
        for id in 1..=3 {
            cluster.stop(id).await;
        }
        for id in 1..=3 {
            cluster.restart(id).await;
        }
    }
    panic!("too many elections for {SHARDS} shards: sums of the terms before and after each restart: {terms:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_moves_to_another_node_with_everything_it_held() {
    let cluster = Cluster::start(3).await;
    let shard = spec(1, &[1, 2]);
    cluster.apply(std::slice::from_ref(&shard));
    append_tagged(&*cluster.leader(1).await, "a", 1).await.unwrap();
    let moved = ReplicaSpec {
        replicas: vec![NodeId(1), NodeId(3)],
        preferred_leader: Some(NodeId(1)),
        bootstrap: false,
        ..shard
    };
    cluster.apply(std::slice::from_ref(&moved));
    let wanted = BTreeSet::from([NodeId(1), NodeId(3)]);
    cluster.observed(1, 1, |seen| seen.voters == wanted && seen.learners.is_empty()).await;
    cluster.node(2).host.apply_specs(Vec::new());
    cluster.node(2).host.observe().wait_for(|all| all.is_empty()).await.unwrap();
    let arrived = cluster.replica(3, 1).await;
    assert_eq!(payloads(&arrived.read(ReadPosition::at(0), 1 << 20, PATIENCE).await.unwrap()), ["a"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_is_released_as_soon_as_it_has_removed_itself_still_hands_over() {
    // Without a handover, the followers wait for ten seconds.
    const HANDED_OVER_WITHIN: Duration = Duration::from_secs(8);
    let cluster = Cluster::start(3).await;
    let shard = ReplicaSpec { preferred_leader: Some(NodeId(1)), ..spec(1, &[1, 2, 3]) };
    cluster.apply(std::slice::from_ref(&shard));
    cluster.observed(1, 1, |seen| seen.ready).await;
    let wanted = BTreeSet::from([2, 3].map(NodeId));
    let replicas = Vec::from_iter(wanted.clone());
    cluster.apply(&[ReplicaSpec { replicas, preferred_leader: None, bootstrap: false, ..shard }]);
    cluster.observed(1, 1, |seen| seen.voters == wanted).await;
    cluster.node(1).host.apply_specs(Vec::new());
    tokio::time::timeout(HANDED_OVER_WITHIN, cluster.leader_among(&[2, 3], 1)).await.expect("a voter takes over");
}

/// The replica that a placement left out may be deleted already, because the catalog trusted the first
/// leader's report.
#[tokio::test(flavor = "multi_thread")]
async fn a_leader_whose_catalog_lags_does_not_undo_a_placement() {
    let cluster = Cluster::start(4).await;
    let old = ReplicaSpec { preferred_leader: None, ..spec(1, &[1, 2, 3]) };
    cluster.apply(std::slice::from_ref(&old));
    cluster.leader(1).await;
    let moved = ReplicaSpec {
        replicas: [1, 3, 4].map(NodeId).into(),
        preferred_leader: Some(NodeId(3)),
        placement: 7,
        settled: false,
        bootstrap: false,
        ..old.clone()
    };
    // Node 1 does not learn of the new placement.
    for node in 2..=4 {
        cluster.node(node).host.apply_specs(vec![moved.clone()]);
    }
    let first = cluster.leader(1).await;
    if first.node_id() == NodeId(1) {
        cluster.node(1).host.apply_specs(vec![ReplicaSpec { preferred_leader: Some(NodeId(3)), ..old.clone() }]);
    }
    let voters = BTreeSet::from([1, 3, 4].map(NodeId));
    let is_made = |seen: &ReplicaReport| seen.voters == voters && seen.learners.is_empty();
    cluster.observed(3, 1, |seen| seen.placed == Some(7) && is_made(seen)).await;
    // Now node 1 leads, with the old image of the catalog.
    cluster.node(1).host.apply_specs(vec![ReplicaSpec { preferred_leader: Some(NodeId(1)), ..old.clone() }]);
    cluster.node(3).host.apply_specs(vec![ReplicaSpec { preferred_leader: Some(NodeId(1)), ..moved.clone() }]);
    cluster.observed(1, 1, |seen| seen.ready).await;
    tokio::time::sleep(SWEEPS).await;
    let led = cluster.observed(1, 1, |seen| seen.ready).await;
    assert_eq!((led.voters, led.placed), (voters.clone(), None));
    // It follows a placement that it learns of later.
    let (replicas, stays) = ([1, 2, 3].map(NodeId), Some(NodeId(1)));
    let last = ReplicaSpec { replicas: replicas.into(), preferred_leader: stays, placement: 9, ..moved };
    cluster.apply(std::slice::from_ref(&last));
    cluster.observed(1, 1, |seen| seen.placed == Some(9) && seen.voters == BTreeSet::from(replicas)).await;
}

/// By then the group may need this replica again. The test has one thread, so that the first action gets
/// the only slot first.
#[tokio::test]
async fn a_replica_that_is_wanted_again_while_its_removal_waits_keeps_what_it_has() {
    let cluster = Cluster::start_with(1, thalweg_shard::Options { opens_max: 1, ..options() }).await;
    let host = &cluster.node(1).host;
    let shard = ReplicaSpec { bootstrap: false, ..spec(1, &[1]) };
    cluster.apply(&[spec(1, &[1])]);
    append(&*cluster.leader(1).await, &["a"]).await;
    let others: Vec<ReplicaSpec> = (2..=100).map(|shard| spec(shard, &[1])).collect();
    cluster.apply(&others);
    while host.replica_of(others[0].group).is_none() {
        tokio::task::yield_now().await;
    }
    assert!(host.replica_of(shard.group).is_some(), "its removal waits for a slot");
    cluster.apply(&[others, vec![shard]].concat());
    cluster.replica(1, 100).await;
    tokio::time::sleep(SWEEPS).await;
    assert_eq!(all_payloads(&cluster.leader(1).await).await, ["a"]);
}

/// No other node knows of the replica any more. The entries that it had not moved would occupy the
/// write-ahead log for ever.
#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_was_released_while_its_node_was_down_leaves_the_disk() {
    let mut cluster = Cluster::start(1).await;
    cluster.apply(&[spec(1, &[1]), spec(2, &[1]), spec(3, &[1])]);
    for shard in 1..=3 {
        append(&*cluster.leader(shard).await, &["a"]).await;
    }
    cluster.restart(1).await;
    cluster.apply(&[spec(2, &[1])]);
    cluster.leader(2).await;
    let node = cluster.node(1);
    assert_eq!(node.log.groups(), [1, 2, 3].map(GroupId), "the catalog may be older than what is on disk");
    // This catalog has not assigned the third id yet.
    node.host.remove_unlisted(GroupId(3));
    let left = async {
        while node.log.groups() != [2, 3].map(GroupId) {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(PATIENCE, left).await.expect("it is deleted in time");
    assert_eq!(all_payloads(&cluster.leader(2).await).await, ["a"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn readers_of_a_replica_that_is_removed_get_an_error() {
    let cluster = Cluster::start(1).await;
    cluster.apply(&[spec(1, &[1])]);
    let shard = cluster.leader(1).await;
    let waiting = tokio::spawn(async move { shard.read(ReadPosition::at(0), 1 << 20, PATIENCE).await });
    cluster.node(1).host.apply_specs(Vec::new());
    assert_eq!(waiting.await.unwrap(), Err(ReadError::Gone));
    assert!(cluster.node(1).host.replica(StreamId(1), ShardId(1)).is_none());
}

/// Pause before a refused writer asks the next replica, so that it does not starve the replicas for which
/// it waits.
const RETRY_PAUSE: Duration = Duration::from_millis(5);
/// How long a writer waits for a leader that may have stopped.
const ATTEMPT_MAX: Duration = Duration::from_secs(10);

/// Writes `count` tagged batches one after the other. Each is tried on all replicas until one takes it.
async fn write_through(replicas: Vec<Arc<Replica>>, count: u64, progress: watch::Sender<u64>) {
    for sequence in 1..=count {
        let mut at = 0;
        let record = batch(&[&sequence.to_string()]);
        while replicas[at % replicas.len()].append(record.clone(), tag(sequence), ATTEMPT_MAX).await.is_err() {
            at += 1;
            tokio::time::sleep(RETRY_PAUSE).await;
        }
        progress.send_replace(sequence);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_writer_that_retries_loses_and_doubles_nothing_when_leaders_stop_and_change() {
    const RECORDS: u64 = 300;
    let cluster = Cluster::start(3).await;
    let shard = spec(1, &[1, 2, 3]);
    cluster.apply(std::slice::from_ref(&shard));
    cluster.leader(1).await;
    let mut replicas = Vec::new();
    for node in 1..=3 {
        replicas.push(cluster.replica(node, 1).await);
    }
    let (progress, mut reached) = watch::channel(0);
    let writer = tokio::spawn(write_through(replicas.clone(), RECORDS, progress));
    for (at, preferred) in [(50, 2), (100, 3), (150, 1)] {
        reached.wait_for(|count| *count >= at).await.unwrap();
        cluster.apply(&[ReplicaSpec { preferred_leader: Some(NodeId(preferred)), ..shard.clone() }]);
    }
    cluster.observed(1, 1, |seen| seen.ready).await;
    cluster.stop(1).await;
    for goal in (10..=RECORDS).step_by(10) {
        let written = reached.wait_for(|count| *count >= goal);
        tokio::time::timeout(PATIENCE, written).await.expect("the survivors continue").unwrap();
    }
    writer.await.unwrap();
    let expected: Vec<String> = (1..=RECORDS).map(|sequence| sequence.to_string()).collect();
    assert_eq!(all_payloads(&cluster.leader_among(&[2, 3], 1).await).await, expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn two_hundred_replicas_open_and_lead() {
    let cluster = Cluster::start(1).await;
    let specs: Vec<ReplicaSpec> = (1..=200).map(|shard| spec(shard, &[1])).collect();
    cluster.apply(&specs);
    let mut observations = cluster.node(1).host.observe();
    let all_ready = observations.wait_for(|all| all.values().filter(|seen| seen.ready).count() == 200);
    tokio::time::timeout(PATIENCE * 3, all_ready).await.expect("all lead in time").unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_cannot_advance_is_checked_in_every_pass_among_idle_ones() {
    const IDLE: u32 = 20;
    let cluster = Cluster::start(2).await;
    let host = &cluster.node(1).host;
    // Node 2 never opens its replica, so the last group has no majority.
    let stuck = spec(IDLE + 1, &[1, 2]);
    host.apply_specs((1..=IDLE).map(|shard| spec(shard, &[1])).chain([stuck.clone()]).collect());
    cluster.replica(1, IDLE + 1).await;
    let mut scan = Scan::default();
    let mut short_passes = 0;
    let checks = async {
        while short_passes < 2 * IDLE {
            tokio::time::sleep(options().sweep_interval).await;
            let pass = scan.next_pass(host);
            assert!(pass.iter().any(|replica| replica.spec().group == stuck.group));
            short_passes += u32::from(pass.len() <= 2);
        }
    };
    tokio::time::timeout(PATIENCE, checks).await.expect("the other replicas become idle");
}
