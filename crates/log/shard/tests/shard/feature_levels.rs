//! A leader proposes nothing that a node of its cluster could not read.

use thalweg_catalog::FeatureLevel;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::v1::cursor_service_client::CursorServiceClient;
use thalweg_proto::v1::{
    AdvanceCursorRequest, AppendRequest, ClaimCursorRequest, CursorNote, GroupRef, ProducerTag, ShardRef,
};
use thalweg_types::{RecordBatch, compression};

use crate::support::*;

const SHARD: Option<ShardRef> = Some(ShardRef { stream_id: 1, shard: 1 });

async fn cluster_at(level: FeatureLevel) -> Cluster {
    let cluster = Cluster::start(1).await;
    cluster.node(1).host.set_feature_level(level);
    cluster.apply(&[spec(1, &[1])]);
    cluster.leader(1).await;
    cluster
}

#[track_caller]
fn assert_not_upgraded(refused: &tonic::Status, what: &str) {
    let refused = WireError::from_status(refused);
    assert_eq!(refused.reason, Reason::Unavailable);
    assert!(refused.message.starts_with(&format!("{what} need a newer version on all nodes: upgrade")), "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_compressed_batch_is_refused_until_the_level_rises_and_then_written_once() {
    let cluster = cluster_at(FeatureLevel::FIRST).await;
    let text = "x".repeat(10_000);
    let compressed = RecordBatch::parse(batch(&[&text])).unwrap().into_compressed().bytes().clone();
    assert!(compression::is_compressed(&compressed));
    let producer = Some(ProducerTag { producer_id: vec![1; 16].into(), sequence: 1, ..Default::default() });
    let request = AppendRequest { shard: SHARD, batch: compressed, producer, ..Default::default() };
    let mut client = cluster.client(1).await;
    assert_not_upgraded(&client.append(request.clone()).await.unwrap_err(), "compressed batches");
    cluster.node(1).host.set_feature_level(FeatureLevel::NAMED_PEERS);
    assert!(!client.append(request).await.unwrap().into_inner().duplicate);
    assert_eq!(all_payloads(&cluster.replica(1, 1).await).await, [text]);
}

#[tokio::test(flavor = "multi_thread")]
async fn cursors_and_their_notes_each_wait_for_their_level_and_a_refused_note_blocks_nothing() {
    let cluster = cluster_at(FeatureLevel::FIRST).await;
    let mut cursors = CursorServiceClient::connect(format!("http://{}", cluster.address(1))).await.unwrap();
    let group = Some(GroupRef { group: "billing".to_owned(), generation: 1 });
    let claim = ClaimCursorRequest { shard: SHARD, group: group.clone(), member: "a".to_owned(), ..Default::default() };
    assert_not_upgraded(&cursors.claim_cursor(claim.clone()).await.unwrap_err(), "consumer groups");

    cluster.node(1).host.set_feature_level(FeatureLevel::NAMED_PEERS);
    let token = cursors.claim_cursor(claim.clone()).await.unwrap().into_inner().cursor.unwrap().token;
    let next = Some(CursorNote { number: 1, text: "next".into(), destination: 0 });
    let note = AdvanceCursorRequest { shard: SHARD, group, token, note: next.clone(), ..Default::default() };
    assert_not_upgraded(&cursors.advance_cursor(note.clone()).await.unwrap_err(), "checkpoints with metadata");
    let token = cursors.claim_cursor(claim).await.unwrap().into_inner().cursor.unwrap().token;

    cluster.node(1).host.set_feature_level(FeatureLevel::JOBS);
    let noted = cursors.advance_cursor(AdvanceCursorRequest { token, ..note }).await.unwrap();
    assert_eq!(noted.into_inner().cursor.unwrap().note, next);
}
