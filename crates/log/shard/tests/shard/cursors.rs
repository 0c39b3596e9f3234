//! What the leader of a shard tells of a cursor when requests arrive late or cannot be committed, and how long a note
//! outlives the records.

use thalweg_catalog::{FeatureLevel, ReplicaSpec, ReshardId};
use thalweg_proto::v1::cursor_service_client::CursorServiceClient;
use thalweg_proto::v1::{
    AdvanceCursorRequest, ClaimCursorRequest, CursorNote, DescribeCursorRequest, GroupRef, ShardRef,
};
use tonic::transport::Channel;

use crate::support::*;

/// Claims shard 1 at its leader. Returns a request of the owner that changes nothing.
async fn claimed(cluster: &Cluster, leader: u64) -> (CursorServiceClient<Channel>, AdvanceCursorRequest) {
    cluster.node(leader).host.set_feature_level(FeatureLevel::JOBS);
    let mut cursors = CursorServiceClient::connect(format!("http://{}", cluster.address(leader))).await.unwrap();
    let shard = Some(ShardRef { stream_id: 1, shard: 1 });
    let group = Some(GroupRef { group: "billing".to_owned(), generation: 1 });
    let claim = ClaimCursorRequest { shard, group: group.clone(), member: "a".to_owned(), ..Default::default() };
    let token = cursors.claim_cursor(claim).await.unwrap().into_inner().cursor.unwrap().token;
    (cursors, AdvanceCursorRequest { shard, group, token, ..Default::default() })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_that_arrives_late_brings_no_older_note_back() {
    let cluster = Cluster::start(1).await;
    cluster.apply(&[spec(1, &[1])]);
    cluster.leader(1).await;
    let (mut cursors, request) = claimed(&cluster, 1).await;
    for (number, text, kept) in [(1, "first", "first"), (2, "second", "second"), (1, "first", "second")] {
        let note = Some(CursorNote { number, text: text.into(), destination: 0 });
        let saved = cursors.advance_cursor(AdvanceCursorRequest { note, ..request.clone() }).await.unwrap();
        assert_eq!(saved.into_inner().cursor.unwrap().note.unwrap().text, kept);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cursor_is_not_finished_before_a_majority_has_that() {
    let cluster = Cluster::start(3).await;
    cluster.apply(&[spec(1, &[1, 2, 3])]);
    let leader = cluster.leader(1).await.node_id().0;
    let (mut cursors, request) = claimed(&cluster, leader).await;
    for other in (1..=3).filter(|node| *node != leader) {
        cluster.stop(other).await;
    }
    cursors.advance_cursor(AdvanceCursorRequest { finish: true, ..request.clone() }).await.unwrap_err();
    let describe = DescribeCursorRequest { shard: request.shard, group: request.group, ..Default::default() };
    // A leader without a majority may have stepped down, and then tells nothing.
    let described = cursors.describe_cursor(describe).await.map(|answer| answer.into_inner().cursor.unwrap());
    assert!(!described.is_ok_and(|cursor| cursor.finished));
}

/// Returns once shard 1, which has a note, would have expired without it, as shard 2 has.
async fn past_retention_with_a_note(cluster: &Cluster) -> (CursorServiceClient<Channel>, AdvanceCursorRequest) {
    let open = [spec(1, &[1]), spec(2, &[1])];
    cluster.apply(&open);
    cluster.leader(1).await;
    let (mut cursors, request) = claimed(cluster, 1).await;
    let note = Some(CursorNote { number: 1, text: "plan".into(), destination: 0 });
    cursors.advance_cursor(AdvanceCursorRequest { note, ..request.clone() }).await.unwrap();
    cluster.apply(&open.map(|open| ReplicaSpec { seal: Some(ReshardId(1)), ..open }));
    for group in [1, 2] {
        cluster.observed(1, group, |seen| seen.sealed_at.is_some()).await;
    }
    cluster.clock.advance_ms(DAY_MS + 1);
    cluster.observed(1, 2, |seen| seen.expired).await;
    assert!(!cluster.observed(1, 1, |_| true).await.expired);
    (cursors, request)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_closed_shard_stays_until_its_note_is_cleared() {
    let cluster = Cluster::start(1).await;
    let (mut cursors, request) = past_retention_with_a_note(&cluster).await;
    let note = Some(CursorNote { number: 2, ..CursorNote::default() });
    cursors.advance_cursor(AdvanceCursorRequest { note, ..request }).await.unwrap();
    cluster.observed(1, 1, |seen| seen.expired).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_note_keeps_a_closed_shard_for_only_one_more_day() {
    let cluster = Cluster::start(1).await;
    past_retention_with_a_note(&cluster).await;
    cluster.clock.advance_ms(DAY_MS);
    cluster.observed(1, 1, |seen| seen.expired).await;
}
