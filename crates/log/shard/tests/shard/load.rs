//! Restoring a shard: its batches get the log indexes that they had, through restarts and on new replicas.

use std::time::Duration;

use thalweg_catalog::ReplicaSpec;
use thalweg_proto::convert::to_shard_ref;
use thalweg_proto::v1::load_service_client::LoadServiceClient;
use thalweg_proto::v1::{ReadUnconfirmedRequest, StoredBatch};
use thalweg_shard::read::StartPosition;
use thalweg_shard::{LoadError, LoadedBatch, LoadedPage};
use thalweg_types::{NodeId, SequenceNumber, ShardId, StreamId, UnixMillis};

use crate::support::*;

const FIRST: u64 = 1_000;

fn loaded(index: u64, payload: &str) -> LoadedBatch {
    LoadedBatch { index, arrived: UnixMillis(START.0 + index), batch: batch(&[payload]) }
}

fn page(batches: Vec<LoadedBatch>) -> LoadedPage {
    LoadedPage { first_index: FIRST, batches, ..LoadedPage::default() }
}

async fn load(cluster: &Cluster, page: LoadedPage) -> Result<u64, LoadError> {
    cluster.node(1).host.load(StreamId(1), ShardId(1), page).await
}

#[tokio::test(flavor = "multi_thread")]
async fn restored_batches_keep_their_places_through_a_restart_and_on_new_replicas() {
    let mut cluster = Cluster::start(3).await;
    let loading = ReplicaSpec { loading: true, bootstrap: false, writable: false, closed: true, ..spec(1, &[1]) };
    cluster.node(1).host.apply_specs(vec![loading.clone()]);
    let begin = vec![loaded(FIRST, "a"), loaded(FIRST + 1, "b"), loaded(FIRST + 4, "c")];
    assert_eq!(load(&cluster, page(begin.clone())).await.unwrap(), FIRST + 5);
    cluster.restart(1).await;
    cluster.node(1).host.apply_specs(vec![loading.clone()]);
    let rest = [begin, vec![loaded(FIRST + 9, "d")]].concat();
    assert_eq!(load(&cluster, page(rest)).await.unwrap(), FIRST + 10, "what was written is skipped");
    assert!(cluster.node(1).host.replica(StreamId(1), ShardId(1)).is_none(), "nothing is served yet");
    let end = LoadedPage { closed: Some(START), ..page(Vec::new()) };
    for _ in 0..2 {
        load(&cluster, end.clone()).await.unwrap();
    }

    let complete = ReplicaSpec { loading: false, children: vec![ShardId(7)], ..loading };
    cluster.node(1).host.apply_specs(vec![complete.clone()]);
    cluster.observed(1, 1, |seen| seen.ready && seen.sealed_at.is_some()).await;
    assert!(matches!(load(&cluster, end).await, Err(LoadError::NotLoading { .. })));
    let everywhere = ReplicaSpec { replicas: [1, 2, 3].map(NodeId).into(), placement: 5, settled: false, ..complete };
    cluster.apply(std::slice::from_ref(&everywhere));
    cluster.observed(1, 1, |seen| seen.placed == Some(5)).await;
    for node in 1..=3 {
        let replica = cluster.replica(node, 1).await;
        cluster.observed(node, 1, |seen| seen.sealed_at.is_some()).await;
        let page = replica.read(replica.resolve(StartPosition::TrimHorizon).await.unwrap(), 1 << 20, PATIENCE).await;
        let page = page.unwrap();
        let places: Vec<u64> = page.batches.iter().map(|batch| batch.facts.index - FIRST).collect();
        assert_eq!((payloads(&page).concat(), places), ("abcd".to_owned(), vec![0, 1, 4, 9]), "node {node}");
        assert_eq!(page.end, Some(vec![ShardId(7)]));
    }
}

/// The restore gives up on a shard that is not loading, and the catalog may arrive before the answer is made.
#[tokio::test(flavor = "multi_thread")]
async fn a_shard_of_which_a_node_has_not_heard_yet_does_not_count_as_restored() {
    let cluster = Cluster::start(1).await;
    let first = page(vec![loaded(FIRST, "a")]);
    assert!(matches!(load(&cluster, first.clone()).await, Err(LoadError::NotPlaced { .. })));
    let loading = ReplicaSpec { loading: true, bootstrap: false, writable: false, ..spec(1, &[1]) };
    cluster.node(1).host.apply_specs(vec![loading]);
    assert_eq!(load(&cluster, first).await.unwrap(), FIRST + 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_checkpoint_after_the_last_restored_record_continues_with_the_children() {
    let cluster = Cluster::start(1).await;
    let loading = ReplicaSpec { loading: true, bootstrap: false, writable: false, closed: true, ..spec(1, &[1]) };
    cluster.node(1).host.apply_specs(vec![loading.clone()]);
    let all = LoadedPage { closed: Some(START), ..page(vec![loaded(FIRST, "a")]) };
    load(&cluster, all).await.unwrap();
    cluster.node(1).host.apply_specs(vec![ReplicaSpec { loading: false, children: vec![ShardId(7)], ..loading }]);
    let replica = cluster.leader(1).await;
    let lost = SequenceNumber::new(START, ShardId(1), FIRST + 500, 3, START);
    let from = replica.resolve(StartPosition::After(lost)).await.unwrap();
    let page = replica.read(from, 1 << 20, PATIENCE).await.unwrap();
    assert_eq!((page.batches.len(), page.end), (0, Some(vec![ShardId(7)])));
}

#[tokio::test(flavor = "multi_thread")]
async fn many_batches_that_a_backup_has_lost_are_passed_over_in_steps() {
    let cluster = Cluster::start(1).await;
    let loading = ReplicaSpec { loading: true, bootstrap: false, writable: false, closed: true, ..spec(1, &[1]) };
    cluster.node(1).host.apply_specs(vec![loading]);
    let far = FIRST + 300_000;
    let mut next = load(&cluster, page(vec![loaded(FIRST, "a")])).await.unwrap();
    assert!(load(&cluster, page(vec![loaded(far, "b")])).await.is_err(), "so many are not missing by accident");
    while next < far {
        let passed = load(&cluster, LoadedPage { continue_at: Some(far), ..page(Vec::new()) }).await.unwrap();
        assert!((next + 1..=next + (1 << 17)).contains(&passed), "{passed} after {next}");
        next = passed;
    }
    assert_eq!(next, far);
    assert_eq!(load(&cluster, page(vec![loaded(far, "b")])).await.unwrap(), far + 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_node_shows_what_it_cannot_commit_to_those_who_ask_for_it() {
    let cluster = Cluster::start(3).await;
    cluster.apply(&[spec(1, &[1, 2, 3])]);
    let shard = cluster.leader_among(&[1], 1).await;
    append(&shard, &["committed"]).await;
    for lost in [2, 3] {
        cluster.stop(lost).await;
    }
    for payload in ["first", "second"] {
        let refused = shard.append(batch(&[payload]), None, Duration::from_millis(300)).await;
        assert!(refused.is_err(), "{refused:?}");
    }
    assert_eq!(all_payloads(&shard).await, ["committed"]);
    let mut loads = LoadServiceClient::connect(format!("http://{}", cluster.address(1))).await.unwrap();
    let mut read = async |from_index| {
        let shard = Some(to_shard_ref(StreamId(1), ShardId(1)));
        let request = ReadUnconfirmedRequest { shard, from_index, max_bytes: 1, accepts_encrypted: false };
        loads.read_unconfirmed(request).await.unwrap().into_inner()
    };
    let expected = ["first", "second"].map(|payload| batch(&[payload]));
    let (mut found, mut next) = (Vec::<StoredBatch>::new(), 0);
    loop {
        let page = read(next).await;
        if page.batches.is_empty() {
            break;
        }
        assert!(page.batches.len() == 1 && page.next_index > next, "{page:?}");
        (next, found) = (page.next_index, [found, page.batches].concat());
    }
    assert!(found.iter().map(|stored| &stored.batch).eq(&expected), "{found:?}");
}
