//! Appends: their order, sequence numbers, retries and refusals.

use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use thalweg_catalog::ReplicaSpec;
use thalweg_shard::Options;
use thalweg_shard::append::AppendError;
use thalweg_types::{NodeId, UnixMillis};

use crate::support::*;

#[tokio::test(flavor = "multi_thread")]
async fn what_is_appended_reads_back_at_once_under_rising_numbers() {
    let cluster = Cluster::start(1).await;
    cluster.apply(&[spec(1, &[1])]);
    let shard = cluster.leader(1).await;
    let mut last = None;
    for i in 0..20 {
        let appended = append(&shard, &[&format!("{i}a"), &format!("{i}b")]).await;
        assert_eq!((appended.record_count, appended.duplicate), (2, false));
        assert!(last < Some(appended.first));
        last = Some(appended.first);
        assert_eq!(all_payloads(&shard).await.len(), 2 * (i + 1), "an acknowledged record can be read");
    }
    let expected: Vec<String> = (0..20).flat_map(|i| [format!("{i}a"), format!("{i}b")]).collect();
    assert_eq!(all_payloads(&shard).await, expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_gets_the_first_answer_and_writes_nothing() {
    let cluster = Cluster::start(1).await;
    cluster.apply(&[spec(1, &[1])]);
    let shard = cluster.leader(1).await;
    let first = append_tagged(&shard, "a", 1).await.unwrap();
    let retry = append_tagged(&shard, "a", 1).await.unwrap();
    assert_eq!((retry.first, retry.arrived, retry.duplicate), (first.first, first.arrived, true));
    // Both attempts are in flight at once: there is one outcome and one entry.
    let (one, other) = tokio::join!(append_tagged(&shard, "b", 2), append_tagged(&shard, "b", 2));
    assert_eq!(one.unwrap().first, other.unwrap().first);
    assert_eq!(all_payloads(&shard).await, ["a", "b"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn gaps_are_refused_and_what_is_too_old_is_said_to_be_unknown() {
    let cluster = Cluster::start(1).await;
    cluster.apply(&[spec(1, &[1])]);
    let shard = cluster.leader(1).await;
    for sequence in 1..25 {
        append_tagged(&shard, &sequence.to_string(), sequence).await.unwrap();
    }
    assert_eq!(append_tagged(&shard, "x", 26).await, Err(AppendError::OutOfOrder { sequence: 26, expected: 25 }));
    assert_eq!(append_tagged(&shard, "x", 6).await, Err(AppendError::TooOld { sequence: 6 }));
    assert!(append_tagged(&shard, "24", 24).await.unwrap().duplicate);
}

#[tokio::test(flavor = "multi_thread")]
async fn pipelined_batches_keep_the_order_in_which_they_were_submitted() {
    let cluster = Cluster::start(1).await;
    cluster.apply(&[spec(1, &[1])]);
    let shard = cluster.leader(1).await;
    let mut tickets = Vec::new();
    for sequence in 1..=100 {
        tickets.push(shard.submit(batch(&[&sequence.to_string()]), tag(sequence), PATIENCE).await.unwrap());
    }
    let mut last = None;
    for submitted in tickets {
        let appended = submitted.outcome(PATIENCE).await.unwrap();
        assert!(last < Some(appended.first));
        last = Some(appended.first);
    }
    assert_eq!(all_payloads(&shard).await, (1..=100).map(|i| i.to_string()).collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread")]
async fn arrival_never_falls_when_the_clock_does() {
    let cluster = Cluster::start(1).await;
    cluster.apply(&[spec(1, &[1])]);
    let shard = cluster.leader(1).await;
    let before = append(&shard, &["a"]).await;
    cluster.clock.set(UnixMillis(1));
    assert_eq!(append(&shard, &["b"]).await.arrived, before.arrived);
    cluster.clock.set(UnixMillis(START.0 + 5));
    assert_eq!(append(&shard, &["c"]).await.arrived, UnixMillis(START.0 + 5));
}

#[tokio::test(flavor = "multi_thread")]
async fn past_the_bound_appends_are_throttled_and_nothing_is_written() {
    let options = Options { shard_in_flight_bytes_max: 100, ..Options::default() };
    let cluster = Cluster::start_with(1, options).await;
    cluster.apply(&[spec(1, &[1])]);
    let shard = cluster.leader(1).await;
    let refused = shard.append(batch(&["too much for this shard"; 10]), None, PATIENCE).await;
    assert!(matches!(refused, Err(AppendError::Throttled { scope: "the shard", limit_bytes: 100 })), "{refused:?}");
    append(&shard, &["x"]).await;
    assert_eq!(all_payloads(&shard).await, ["x"]);
}

/// `Throttled` would keep the writers here, while another node may lead.
#[tokio::test(flavor = "multi_thread")]
async fn a_full_shard_whose_leader_is_cut_off_sends_its_writers_elsewhere() {
    let held = batch(&["waits for a majority that is down"]);
    let options = Options { shard_in_flight_bytes_max: held.len(), ..Options::default() };
    let cluster = Cluster::start_with(3, options).await;
    cluster.apply(&[spec(1, &[1, 2, 3])]);
    let leader = cluster.leader(1).await;
    let leads = leader.node_id();
    for other in (1..=3).map(NodeId).filter(|node| *node != leads) {
        cluster.node(leads.0).groups.remove_peer(other);
    }
    let held_up = leader.append(held, None, Duration::from_millis(10)).await;
    assert!(matches!(held_up, Err(AppendError::Timeout { .. })), "{held_up:?}");
    let refused = leader.append(batch(&["x"]), None, PATIENCE).await;
    assert!(matches!(refused, Err(AppendError::Unavailable { .. })), "{refused:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn writers_that_come_before_the_shard_opens_wait_a_moment_in_order() {
    let cluster = Cluster::start(1).await;
    let mut child = spec(1, &[1]);
    child.writable = false;
    cluster.apply(std::slice::from_ref(&child));
    let shard = cluster.leader(1).await;
    let refused = append_tagged(&shard, "a", 1).await.unwrap_err();
    assert_eq!(refused.to_string(), "the shard cannot accept writes now: it is not open for writes yet");
    let early = tokio::spawn({
        let shard = shard.clone();
        async move { append_tagged(&shard, "a", 1).await }
    });
    child.writable = true;
    cluster.apply(&[child]);
    early.await.unwrap().unwrap();
    append_tagged(&shard, "b", 2).await.unwrap();
    assert_eq!(all_payloads(&shard).await, ["a", "b"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deadline_leaves_the_outcome_open_and_a_retry_closes_it() {
    let cluster = Cluster::start(1).await;
    cluster.apply(&[spec(1, &[1])]);
    let shard = cluster.leader(1).await;
    let hasty = shard.append(batch(&["a"]), tag(1), Duration::ZERO).await;
    assert!(matches!(hasty, Err(AppendError::Timeout { .. }) | Ok(_)), "{hasty:?}");
    append_tagged(&shard, "a", 1).await.unwrap();
    assert_eq!(all_payloads(&shard).await, ["a"]);
}

/// A retry of the first batch would otherwise be refused as too old, although it may never have been
/// written.
#[tokio::test(flavor = "multi_thread")]
async fn a_successor_does_not_overtake_the_first_batch_of_a_producer_whose_caller_gave_up() {
    let cluster = Cluster::start(1).await;
    let child = ReplicaSpec { writable: false, ..spec(1, &[1]) };
    cluster.apply(std::slice::from_ref(&child));
    let shard = cluster.leader(1).await;
    let hasty = shard.append(batch(&["a"]), tag(1), Duration::ZERO).await;
    assert!(matches!(hasty, Err(AppendError::Timeout { .. })), "{hasty:?}");
    cluster.apply(&[ReplicaSpec { writable: true, ..child }]);
    assert_eq!(append_tagged(&shard, "b", 2).await, Err(AppendError::OutOfOrder { sequence: 2, expected: 1 }));
    append_tagged(&shard, "a", 1).await.unwrap();
    append_tagged(&shard, "b", 2).await.unwrap();
    assert_eq!(all_payloads(&shard).await, ["a", "b"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_batch_that_was_written_is_known_though_its_records_are_too_large_by_now() {
    let cluster = Cluster::start(1).await;
    cluster.apply(&[spec(1, &[1])]);
    let shard = cluster.leader(1).await;
    let first = append_tagged(&shard, "large", 1).await.unwrap();
    cluster.apply(&[ReplicaSpec { record_bytes_max: 5, ..spec(1, &[1]) }]);
    let retry = append_tagged(&shard, "large", 1).await.unwrap();
    assert_eq!((retry.first, retry.duplicate), (first.first, true));
    let refused = append_tagged(&shard, "large", 2).await;
    assert_eq!(refused, Err(AppendError::RecordTooLarge { bytes: 8, limit: 5 }));
    append_tagged(&shard, "x", 2).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn batches_without_room_do_not_wait_with_their_bytes_for_a_shard_that_opens() {
    let batches = [batch(&["a"]), batch(&["b"]), batch(&["c"])];
    let options = Options { shard_in_flight_bytes_max: batches[0].len(), ..Options::default() };
    let cluster = Cluster::start_with(1, options).await;
    let child = ReplicaSpec { writable: false, ..spec(1, &[1]) };
    cluster.apply(std::slice::from_ref(&child));
    let shard = cluster.leader(1).await;
    let [first, second, third] = batches.clone();
    let (mut first, mut second) =
        (pin!(shard.append(first, tag(1), PATIENCE)), pin!(shard.append(second, tag(2), PATIENCE)));
    assert!(futures::poll!(&mut first).is_pending() && futures::poll!(&mut second).is_pending());
    assert_eq!(batches.each_ref().map(Bytes::is_unique), [false, true, false]);
    let throttled = AppendError::Throttled { scope: "the shard", limit_bytes: batches[0].len() };
    assert_eq!(shard.append(third, None, PATIENCE).await, Err(throttled.clone()), "no earlier attempt of it can exist");
    cluster.apply(&[ReplicaSpec { writable: true, ..child }]);
    let (first, second) = tokio::join!(first, second);
    assert_eq!((first.map(|appended| appended.record_count), second), (Ok(1), Err(throttled)));
    append_tagged(&shard, "b", 2).await.unwrap();
    assert_eq!(all_payloads(&shard).await, ["a", "b"]);
}
