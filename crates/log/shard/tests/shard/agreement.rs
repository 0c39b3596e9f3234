//! Replicas that start from snapshots, the comparison of replicas, and the repair of those that release 0.3.0 has left wrong.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use thalweg_catalog::{FeatureLevel, ReplicaSpec};
use thalweg_shard::agreement::{AgreementError, CopyOutcome, RecordCopy};
use thalweg_shard::command::{EntryFacts, Numbering, ProducerTag, ShardCommand};
use thalweg_shard::read::{Page, ReadError, ReadPosition};
use thalweg_shard::state::TierChange;
use thalweg_shard::{ChangeError, Options, Replica, ShardHost};
use thalweg_storage::LogEntry;
use thalweg_types::{BatchOffsets, Clock, GroupId, NodeId, ProducerId, RecordBatch, Run, UnixMillis};

use crate::support::*;
use crate::topics::{INHERITED, topic};

const GROUP: GroupId = GroupId(1);
const BEFORE: FeatureLevel = FeatureLevel::PIPELINED_APPENDS;
const RETAINED: [&str; 5] = ["2", "3", "4", "5", "6"];

async fn until<F: Future<Output = bool>>(what: &str, holds: impl Fn() -> F) {
    let polling = async {
        while !holds().await {
            tokio::time::sleep(options().sweep_interval).await;
        }
    };
    tokio::time::timeout(PATIENCE, polling).await.unwrap_or_else(|_| panic!("never happened: {what}"));
}

async fn first_page(replica: &Arc<Replica>) -> Result<Page, ReadError> {
    replica.read(ReadPosition::at(0), 1 << 20, Duration::ZERO).await
}

async fn all_serve(cluster: &Cluster, expected: &[&str]) {
    for node in 1..=3 {
        let replica = cluster.replica(node, 1).await;
        let serves = || async { first_page(&replica).await.is_ok_and(|page| payloads(&page) == expected) };
        until(&format!("node {node} serves {expected:?}"), serves).await;
    }
}

fn set_level(cluster: &Cluster, level: FeatureLevel) {
    cluster.nodes.iter().for_each(|node| node.host.set_feature_level(level));
}

/// Replaces a host that was shut down. The node's log and its connections stay.
fn reopen(cluster: &mut Cluster, node: usize) {
    let node = &mut cluster.nodes[node - 1];
    node.host = ShardHost::new(node.groups.clone(), Arc::new(cluster.clock.clone()), options());
    node.host.set_feature_level(FeatureLevel::CURRENT);
}

/// A stopped node of these tests still answers pings on its open connections, so its peers have to drop them.
async fn take_down(cluster: &Cluster, id: u64) {
    cluster.stop(id).await;
    for node in &cluster.nodes {
        node.groups.remove_peer(NodeId(id));
        until("the node is down", || async { !node.groups.peers_up().borrow().contains(&NodeId(id)) }).await;
    }
}

fn pipelined(sequence: u64) -> ProducerTag {
    let numbering = match sequence {
        1 => Numbering::Rising { is_retry: false },
        _ => Numbering::After { previous: sequence - 1 },
    };
    ProducerTag { producer: ProducerId(7), sequence, numbering }
}

/// Proposes a pipelined batch past the appender, as a leader of release 0.3.0 does.
async fn append_as_released(cluster: &Cluster, spec: &ReplicaSpec, sequence: u64) {
    let mut body = batch(&[&sequence.to_string()]);
    if let Some(shard) = &spec.topic {
        let batch = RecordBatch::parse(body).unwrap();
        let partition = shard.partitions.of(batch.hash_range().start());
        let run = Run { partition, records: 1, first: INHERITED + sequence - 1, latest_ms: 0 };
        body = batch.with_offsets(&[run], &[]).unwrap();
    }
    let append = ShardCommand::Append { arrived: cluster.clock.now(), record_count: 1, tag: Some(pipelined(sequence)) };
    let group = cluster.node(1).groups.get(GROUP).unwrap();
    group.propose(append.to_payload(body, BEFORE).unwrap()).await.unwrap().outcome().await.unwrap();
    cluster.clock.advance_ms(1);
}

/// Writes six pipelined batches and trims the first while node 3 is away, so that it starts from a snapshot.
async fn with_new_replica(level: FeatureLevel, spec: &ReplicaSpec) -> (Cluster, ReplicaSpec) {
    let cluster = Cluster::start(3).await;
    set_level(&cluster, level);
    cluster.nodes[..2].iter().for_each(|node| node.host.apply_specs(vec![spec.clone()]));
    let leader = cluster.leader_among(&[1], 1).await;
    for sequence in 1..=6 {
        append_as_released(&cluster, spec, sequence).await;
    }
    let trimmed = ReplicaSpec { dropped_until: Some(UnixMillis(START.0 + 1)), ..spec.clone() };
    cluster.node(1).host.apply_specs(vec![trimmed.clone()]);
    until("the log is trimmed", || async { cluster.node(1).log.group(GROUP).state().trimmed.is_some() }).await;
    assert_eq!(all_payloads(&leader).await, RETAINED);
    cluster.apply(std::slice::from_ref(&trimmed));
    (cluster, trimmed)
}

async fn lead(cluster: &Cluster, spec: &ReplicaSpec, node: u64) -> Arc<Replica> {
    cluster.apply(&[ReplicaSpec { preferred_leader: Some(NodeId(node)), ..spec.clone() }]);
    cluster.leader_among(&[node], 1).await
}

async fn is_held(cluster: &Cluster, node: u64) -> bool {
    let confirmed = cluster.node(node).host.logs().await[0].confirm().await;
    matches!(confirmed, Err(ReadError::Held(AgreementError::Failed(_))))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_starts_from_a_snapshot_has_every_pipelined_record() {
    let (cluster, spec) = with_new_replica(FeatureLevel::CURRENT, &spec(1, &[1, 2, 3])).await;
    all_serve(&cluster, &RETAINED).await;
    let leader = lead(&cluster, &spec, 3).await;
    assert!(leader.append(batch(&["6"]), Some(pipelined(6)), PATIENCE).await.unwrap().duplicate);
    until("all are compared", || async { leader.compare().await.unwrap().unanswered.is_empty() }).await;
    assert_eq!(leader.findings(), Default::default(), "it needed no repair");
}

#[tokio::test(flavor = "multi_thread")]
async fn until_the_upgrade_is_final_a_leader_proposes_no_pipelined_entry() {
    let cluster = Cluster::start(3).await;
    set_level(&cluster, BEFORE);
    cluster.apply(&[spec(1, &[1, 2, 3])]);
    let leader = cluster.leader(1).await;
    let send = |sequence| leader.append(batch(&["v"]), Some(pipelined(sequence)), PATIENCE);
    // A batch waits only briefly for its predecessors, so a slow machine refuses some, and their sender retries.
    for (sequence, outcome) in (1..).zip(futures::future::join_all((1..=6).map(send)).await) {
        if outcome.is_err() {
            send(sequence).await.unwrap();
        }
    }
    let log = cluster.node(leader.node_id().0).groups.get(GROUP).unwrap().read(0, 1 << 20).await.unwrap();
    let numbering = |entry: &thalweg_raft::CommittedEntry| match ShardCommand::decode(&entry.payload.head) {
        Ok(ShardCommand::Append { tag, .. }) => tag.map(|tag| (tag.sequence, tag.numbering)),
        _ => None,
    };
    let expected = (1..=6).map(|sequence| (sequence, Numbering::Rising { is_retry: false }));
    assert!(log.entries.iter().filter_map(numbering).eq(expected));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_replica_avoids_readers_until_the_upgrade_is_final_and_is_repaired_then() {
    let (cluster, _) = with_new_replica(BEFORE, &spec(1, &[1, 2, 3])).await;
    let (leader, wrong) = (cluster.leader(1).await, cluster.replica(3, 1).await);
    until("it notices", || async { wrong.findings().hidden.is_some_and(|span| span.records == 5) }).await;
    assert!(matches!(first_page(&wrong).await, Err(ReadError::NotLeader { .. })) && !wrong.is_current());
    let cut = TierChange::Cut { from: 1, last: leader.extent().last.unwrap(), records: 5, bytes: 9, generation: 0 };
    assert!(matches!(cluster.node(3).host.logs().await[0].change(cut).await, Err(ChangeError::Held(_))));
    let group = cluster.node(leader.node_id().0).groups.get(GROUP).unwrap();
    until("it does not lead", || async { !group.may_balance_to(NodeId(3)) }).await;

    assert!(is_held(&cluster, leader.node_id().0).await, "a correct leader would tier the evidence");

    set_level(&cluster, FeatureLevel::CURRENT);
    all_serve(&cluster, &RETAINED).await;
    let gap = wrong.findings().gap.unwrap();
    assert_eq!((gap.span.records, gap.moved_records, gap.is_acknowledged), (5, 0, false));
    assert_eq!((wrong.findings().hidden, wrong.findings().awaits_repair), (None, false));
    leader.acknowledge_gap().await.unwrap();
    until("all know", || async { wrong.findings().gap.is_some_and(|gap| gap.is_acknowledged) }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_replica_serves_readers_only_if_no_other_replica_can() {
    let (cluster, _) = with_new_replica(BEFORE, &spec(1, &[1, 2, 3])).await;
    let (leader, wrong) = (cluster.leader(1).await, cluster.replica(3, 1).await);
    until("it notices", || async { wrong.findings().hidden.is_some_and(|span| span.records == 5) }).await;
    // Node 2 stays up without its replica, so it is a successor that never takes over.
    cluster.node(2).host.shutdown().await;
    append(&leader, &["7"]).await;
    take_down(&cluster, 1).await;
    assert!(first_page(&wrong).await.is_err());
    take_down(&cluster, 2).await;
    until("it serves", || async { first_page(&wrong).await.is_ok_and(|page| payloads(&page) == ["7"]) }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn tiering_stays_on_hold_while_the_wrong_replica_is_down() {
    let (cluster, _) = with_new_replica(BEFORE, &spec(1, &[1, 2, 3])).await;
    let wrong = cluster.replica(3, 1).await;
    until("it notices", || async { wrong.findings().hidden.is_some() }).await;
    take_down(&cluster, 3).await;
    for level in [BEFORE, FeatureLevel::CURRENT] {
        set_level(&cluster, level);
        assert!(is_held(&cluster, 1).await, "at {level:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forked_topic_keeps_both_histories_and_gives_each_offset_to_one_record() {
    let (cluster, spec) = with_new_replica(BEFORE, &topic(&[1, 2, 3], 0)).await;
    let wrong = cluster.replica(3, 1).await;
    until("it notices", || async { wrong.findings().hidden.is_some() }).await;
    // An entry with used offsets, as a wrong leader writes it.
    let forked = RecordBatch::parse(batch(&["forked"])).unwrap();
    let partition = spec.topic.as_ref().unwrap().partitions.of(forked.hash_range().start());
    let body = forked.with_offsets(&[Run { partition, records: 1, first: INHERITED + 2, latest_ms: 0 }], &[]).unwrap();
    let append = ShardCommand::Append { arrived: cluster.clock.now(), record_count: 1, tag: None };
    let leader = cluster.leader(1).await;
    let group = cluster.node(leader.node_id().0).groups.get(GROUP).unwrap();
    group.propose(append.to_payload(body, BEFORE).unwrap()).await.unwrap().outcome().await.unwrap();

    for node in &cluster.nodes {
        let host = node.host.clone();
        node.host.append_copies_with(Box::new(move |RecordCopy { batch, producer, sequence, .. }| {
            let tag = ProducerTag { producer, sequence, numbering: Numbering::Rising { is_retry: false } };
            let replica = host.replica_of(GROUP).unwrap();
            let append = async move { replica.append(batch.bytes().clone(), Some(tag), PATIENCE).await };
            append.map(|appended| appended.map(|_| CopyOutcome::Stored).map_err(|error| error.to_string())).boxed()
        }));
    }
    set_level(&cluster, FeatureLevel::CURRENT);
    all_serve(&cluster, &["2", "3", "4", "5", "6", "forked"]).await;
    let batches = page(&wrong, ReadPosition::at(0)).await.batches;
    let runs = batches.iter().flat_map(|read| BatchOffsets::of(&read.batch).unwrap().runs());
    assert!(runs.filter(|run| run.records > 0).map(|run| run.first).eq(INHERITED + 1..=INHERITED + 6));
    assert_eq!(wrong.findings().gap.map(|gap| (gap.span.records, gap.moved_records)), Some((6, 1)));
}

/// Cuts the log behind the batch `last`, past all holds, as a leader of release 0.3.0 does.
async fn cut_as_released(cluster: &Cluster, from: u64, last: EntryFacts) {
    let change = TierChange::Cut { from, last, records: 1, bytes: 9, generation: 0 };
    let cut = ShardCommand::Tier { change, at: cluster.clock.now() }.to_payload(Bytes::new(), BEFORE).unwrap();
    let group = cluster.node(cluster.leader(1).await.node_id().0).groups.get(GROUP).unwrap();
    group.propose(cut).await.unwrap().outcome().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn hidden_records_that_a_right_leader_has_tiered_are_part_of_the_gap() {
    let (cluster, _) = with_new_replica(BEFORE, &spec(1, &[1, 2, 3])).await;
    let (leader, wrong) = (cluster.leader(1).await, cluster.replica(3, 1).await);
    until("it notices", || async { wrong.findings().hidden.is_some_and(|span| span.records == 5) }).await;
    let (hidden, extent) = (wrong.findings().hidden.unwrap(), leader.extent());
    cut_as_released(&cluster, extent.local_first(), extent.last.unwrap()).await;
    set_level(&cluster, FeatureLevel::CURRENT);
    until("it is repaired", || async { !wrong.findings().awaits_repair }).await;
    let span = wrong.findings().gap.unwrap().span;
    assert_eq!((span.first_index, span.records, wrong.extent()), (hidden.first_index, 5, leader.extent()));
    assert!(span.first_arrived <= hidden.first_arrived && hidden.last_arrived <= span.last_arrived);
}

#[tokio::test(flavor = "multi_thread")]
async fn no_repair_discards_the_log_that_only_a_wrong_replica_has_tiered() {
    let (cluster, _) = with_new_replica(BEFORE, &spec(1, &[1, 2, 3])).await;
    let (leader, wrong) = (cluster.leader(1).await, cluster.replica(3, 1).await);
    until("it notices", || async { wrong.findings().hidden.is_some_and(|span| span.records == 5) }).await;
    let first = leader.extent().local_first();
    cut_as_released(&cluster, first, leader.extent().last.unwrap()).await;
    append(&leader, &["7"]).await;
    cut_as_released(&cluster, first, leader.extent().last.unwrap()).await;
    until("it has tiered its own view", || async { wrong.extent().local_first() > leader.extent().local_first() })
        .await;
    let kept = leader.extent();

    set_level(&cluster, FeatureLevel::CURRENT);
    until("a dispute", || async { leader.findings().dispute.is_some() }).await;
    assert_eq!(leader.findings().dispute.unwrap().sides, [vec![NodeId(3)], vec![NodeId(1), NodeId(2)]]);
    assert!(leader.reconcile(NodeId(1)).await.is_err_and(|error| error.to_string().contains("`--trust 3`")));
    assert_eq!(leader.extent(), kept);
    leader.reconcile(NodeId(3)).await.unwrap();
    assert_eq!((leader.findings().dispute, leader.extent()), (None, wrong.extent()));
}

/// Gives node 3 another version of the leader's newest entry, with an arrival that makes it reject the batch.
async fn with_planted_divergence(options: Options) -> Cluster {
    let mut cluster = Cluster::start_with(3, options).await;
    cluster.apply(&[spec(1, &[1, 2, 3])]);
    let leader = cluster.leader_among(&[1], 1).await;
    append(&leader, &["a"]).await;
    all_serve(&cluster, &["a"]).await;
    cluster.node(3).host.shutdown().await;
    let index = append(&leader, &["b"]).await.first.raft_index();
    let log = cluster.node(3).log.group(GROUP);
    let next = log.state().last.unwrap().0 + 1;
    let mut missed = cluster.node(1).log.group(GROUP).read(next, index + 1, 1 << 20).unwrap();
    let entry = missed.pop().unwrap();
    let head = Bytes::from([&entry.head[..9], &[0; 8]].concat());
    missed.push(LogEntry { head, ..entry });
    let (done, written) = tokio::sync::oneshot::channel();
    log.append(missed, true, Box::new(move |result| drop(done.send(result))));
    written.await.unwrap().unwrap();
    reopen(&mut cluster, 3);
    cluster.apply(&[spec(1, &[1, 2, 3])]);
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn a_divergence_is_found_without_a_request() {
    let cluster = with_planted_divergence(Options { compare_interval: options().sweep_interval, ..options() }).await;
    let follower = cluster.replica(2, 1).await;
    until("a dispute", || async { follower.findings().dispute.is_some() }).await;
    let dispute = follower.findings().dispute.unwrap();
    assert_eq!(dispute.parts, ["records"]);
    assert_eq!(dispute.sides, [vec![NodeId(1), NodeId(2)], vec![NodeId(3)]]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dispute_holds_tiering_while_the_dissenter_is_down_and_ends_when_an_operator_reconciles() {
    let mut cluster = with_planted_divergence(options()).await;
    until("tiering compares first", || async {
        append(&*cluster.leader(1).await, &["b"]).await;
        is_held(&cluster, 1).await && cluster.leader(1).await.findings().dispute.is_some()
    })
    .await;
    cluster.node(3).host.shutdown().await;
    let leader = lead(&cluster, &spec(1, &[1, 2, 3]), 2).await;
    assert_eq!(leader.compare().await.unwrap().unanswered, BTreeSet::from([NodeId(3)]));
    assert!(is_held(&cluster, 2).await);
    assert!(leader.reconcile(NodeId(1)).await.is_err_and(|error| error.to_string().contains("node 3")));

    reopen(&mut cluster, 3);
    let leader = lead(&cluster, &spec(1, &[1, 2, 3]), 2).await;
    let served = all_payloads(&leader).await;
    until("it is reconciled", || async { leader.reconcile(NodeId(3)).await.is_ok() }).await;
    all_serve(&cluster, &Vec::from_iter(served.iter().map(String::as_str))).await;
    assert_eq!(leader.findings().gap.map(|gap| gap.span.records), Some(1), "trusting the wrong one loses nothing");
    until("tiering continues", || async { !is_held(&cluster, 2).await }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_shard_is_compared_without_an_entry_and_a_busy_one_raises_no_alarm() {
    let cluster = Cluster::start(3).await;
    cluster.apply(&[spec(1, &[1, 2, 3])]);
    let leader = cluster.leader_among(&[1], 1).await;
    append(&leader, &["a"]).await;
    all_serve(&cluster, &["a"]).await;
    let log_end = || cluster.node(1).log.group(GROUP).state().last;
    let before = log_end();
    assert_eq!(leader.compare().await.unwrap().unanswered, BTreeSet::new());
    assert_eq!(log_end(), before);

    let writing = async {
        for sequence in 1..=u64::MAX {
            append_tagged(&leader, "v", sequence).await.unwrap();
        }
    };
    let comparing = async {
        for _ in 0..10 {
            until("all answer", || async { leader.compare().await.unwrap().unanswered.is_empty() }).await;
            assert_eq!(leader.findings().dispute, None);
        }
    };
    tokio::select! { () = writing => {}, () = comparing => {} }
}
