//! Encrypted shards: what the log stores, what readers receive, and what still works without the key.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use thalweg_catalog::{ReplicaSpec, ReshardId};
use thalweg_encryption::{Key, KeyError, Keyring};
use thalweg_proto::v1::position::At;
use thalweg_proto::v1::queue_shard_service_client::QueueShardServiceClient;
use thalweg_proto::v1::{
    FindTimeRequest, KnownQueues, PartitionRead, Position, QueueRef, QueueShardRef, ReadPartitionsRequest, ReadRequest,
    StoredBatch, TailRequest, TakeRequest,
};
use thalweg_shard::append::AppendError;
use thalweg_shard::read::{ReadError, ReadPosition};
use thalweg_shard::{LoadError, LoadedBatch, LoadedPage, Replica};
use thalweg_types::{Envelope, HashRange, KeyName, NodeId, ShardId, StreamId, is_encrypted};
use tonic::Status;

use crate::deleted_records::{RETRIES_OVER_MS, delete, record};
use crate::merged;
use crate::support::*;
use crate::topics::{INHERITED, SHARD, client, read, records_of, topic};

fn key(number: u8) -> Key {
    Key::from_file(KeyName::default(), &[number; 32])
}

/// The spec with this key, whose number is also its epoch.
pub(crate) fn with_key(number: u8, spec: ReplicaSpec) -> ReplicaSpec {
    ReplicaSpec { encryption_key: Some(key(number).version()), key_epoch: number.into(), ..spec }
}

/// Replaces the keys of the first node. The other nodes never have any.
pub(crate) fn set_keys(cluster: &Cluster, numbers: &[u8]) {
    cluster.node(1).keyring.set_file_keys(numbers.iter().copied().map(key).collect());
}

async fn start(spec: ReplicaSpec) -> (Cluster, Arc<Replica>) {
    let cluster = Cluster::start(spec.replicas.len() as u64).await;
    set_keys(&cluster, &[1, 2]);
    cluster.apply(&[spec]);
    let shard = cluster.leader_among(&[1], 1).await;
    (cluster, shard)
}

async fn change_key(cluster: &Cluster, spec: ReplicaSpec) {
    let epoch = spec.key_epoch;
    cluster.node(1).host.apply_specs(vec![spec]);
    cluster.observed(1, 1, |seen| seen.key_epochs.fenced == epoch).await;
}

fn from_start() -> Option<Position> {
    Some(Position { at: Some(At::TrimHorizon(true)) })
}

/// The batches of a replica as a backup receives them. Waits for the first one.
async fn stored(cluster: &Cluster, node: u64) -> Vec<StoredBatch> {
    let request = ReadRequest {
        shard: SHARD,
        position: from_start(),
        wait_ms: 30_000,
        accepts_encrypted: true,
        ..ReadRequest::default()
    };
    cluster.client(node).await.read(request).await.unwrap().into_inner().batches
}

#[track_caller]
pub(crate) fn assert_key_is_missing(status: &Status) {
    assert!(status.message().contains(&KeyError::Missing { key: key(1).version() }.to_string()), "{status}");
}

#[tokio::test(flavor = "multi_thread")]
async fn replicas_without_the_key_store_envelopes_and_readers_receive_the_original_batch() {
    let (cluster, shard) = start(with_key(1, spec(1, &[1, 2, 3]))).await;
    assert!(append(&shard, &["a secret"]).await.is_encrypted);
    let envelope = stored(&cluster, 1).await.remove(0).batch;
    assert!(!envelope.windows(8).any(|bytes| bytes == b"a secret"));
    assert_eq!(Envelope::of(&envelope).unwrap().hash_range(), HashRange::FULL);
    let follower = cluster.replica(2, 1).await;
    assert_eq!(stored(&cluster, 2).await[0].batch, envelope);

    let tail = async |node| {
        let request = TailRequest { shard: SHARD, position: from_start(), ..TailRequest::default() };
        cluster.client(node).await.tail(request).await?.into_inner().message().await
    };
    let received = tail(1).await.unwrap().unwrap().page.unwrap().batches.remove(0);
    assert_eq!((received.batch, received.encrypted), (batch(&["a secret"]), true));
    assert_key_is_missing(&tail(2).await.unwrap_err());
    assert!(matches!(append_tagged(&follower, "b", 1).await, Err(AppendError::NotLeader { .. })));
    assert!(matches!(shard.append(envelope, None, PATIENCE).await, Err(AppendError::Batch(_))));
}

#[tokio::test(flavor = "multi_thread")]
async fn no_batch_overtakes_one_that_lacked_its_key_and_a_retry_needs_no_key() {
    let (cluster, shard) = start(with_key(1, spec(1, &[1]))).await;
    for (sequence, payload) in [(1, "a"), (2, "b")] {
        set_keys(&cluster, &[]);
        assert!(matches!(append_tagged(&shard, payload, sequence).await, Err(AppendError::Key(_))));
        set_keys(&cluster, &[1]);
        let early = append_tagged(&shard, "early", sequence + 1).await;
        assert_eq!(early, Err(AppendError::OutOfOrder { sequence: sequence + 1, expected: sequence }));
        append_tagged(&shard, payload, sequence).await.unwrap();
    }
    assert_eq!(all_payloads(&shard).await, ["a", "b"]);
    set_keys(&cluster, &[]);
    assert!(append_tagged(&shard, "b", 2).await.unwrap().duplicate);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_leader_with_a_stale_image_writes_nothing() {
    let plain = spec(1, &[1, 2, 3]);
    let (cluster, _) = start(plain.clone()).await;
    change_key(&cluster, with_key(1, plain.clone())).await;
    let moved = ReplicaSpec { preferred_leader: Some(NodeId(2)), ..plain };
    for node in [2, 3] {
        cluster.node(node).host.apply_specs(vec![moved.clone()]);
    }
    cluster.node(1).host.apply_specs(vec![with_key(1, moved.clone())]);
    let stale = cluster.leader_among(&[2], 1).await;
    let refused = append_tagged(&stale, "a", 1).await.unwrap_err();
    assert!(matches!(&refused, AppendError::Unavailable { reason } if reason.contains("encryption")), "{refused}");

    cluster.apply(&[with_key(1, moved.clone())]);
    let refused = append_tagged(&stale, "a", 1).await.unwrap_err();
    assert!(matches!(&refused, AppendError::Unavailable { reason } if reason.contains("handing over")), "{refused}");
    // Only node 1 has the key, so it leads although node 2 is preferred.
    let fit = cluster.leader_among(&[1], 1).await;
    let appended = append_tagged(&fit, "a", 1).await.unwrap();
    assert!(appended.is_encrypted && !appended.duplicate);
    cluster.apply(&[ReplicaSpec { key_epoch: 2, ..moved }]);
    let preferred = cluster.leader_among(&[2], 1).await;
    assert!(!append_tagged(&preferred, "b", 2).await.unwrap().is_encrypted);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reader_stops_at_a_missing_key_until_retention_has_removed_its_batches() {
    let (cluster, shard) = start(spec(1, &[1])).await;
    append(&shard, &["plain"]).await;
    change_key(&cluster, with_key(1, spec(1, &[1]))).await;
    append(&shard, &["first key"]).await;
    change_key(&cluster, with_key(2, spec(1, &[1]))).await;
    cluster.clock.advance_ms(DAY_MS / 2);
    append(&shard, &["second key"]).await;
    assert_eq!(all_payloads(&shard).await, ["plain", "first key", "second key"]);
    assert_eq!(cluster.observed(1, 1, |_| true).await.key_epochs.oldest, 0);

    set_keys(&cluster, &[2]);
    let first = page(&shard, ReadPosition::at(0)).await;
    assert_eq!(payloads(&first), ["plain"]);
    assert!(first.millis_behind_latest > 0);
    assert!(matches!(shard.read(first.next, 1 << 20, Duration::ZERO).await, Err(ReadError::Key { .. })));

    cluster.clock.advance_ms(DAY_MS / 2 + 1);
    cluster.observed(1, 1, |seen| seen.key_epochs.oldest == 2).await;
    assert_eq!(all_payloads(&shard).await, ["second key"]);
    set_keys(&cluster, &[]);
    cluster.apply(&[with_key(2, ReplicaSpec { seal: Some(ReshardId(1)), ..spec(1, &[1]) })]);
    cluster.clock.advance_ms(DAY_MS);
    cluster.observed(1, 1, |seen| seen.key_epochs.oldest == u64::MAX).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_serves_nothing_and_counts_no_receive_while_the_key_is_missing() {
    let (cluster, shard) = start(with_key(1, spec(1, &[1]))).await;
    append(&shard, &["a", "b"]).await;
    let mut queues = QueueShardServiceClient::connect(format!("http://{}", cluster.address(1))).await.unwrap();
    let known = Some(KnownQueues { generations: vec![1], revision: 1 });
    let request = TakeRequest {
        queue: Some(QueueRef { generation: 1, max_receives: 1, open_shards: 1, known, ..QueueRef::default() }),
        shard: Some(QueueShardRef { shard: SHARD, start_after: String::new() }),
        limit: 1,
        visibility_ms: 60_000,
        dead_letters: false,
    };
    // In the second round, the leader has the decrypted batch in memory.
    for expected in ["a", "b"] {
        set_keys(&cluster, &[]);
        assert_key_is_missing(&queues.take(request.clone()).await.unwrap_err());
        set_keys(&cluster, &[1]);
        let received = queues.take(request.clone()).await.unwrap().into_inner().records.remove(0);
        assert_eq!((&received.records[0].data[..], received.receive_count), (expected.as_bytes(), 1));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_merged_append_is_encrypted_and_a_refused_one_uses_no_offsets() {
    let (cluster, _) = start(with_key(1, topic(&[1], 0))).await;
    let mut client = client(&cluster, 1).await;
    let request = merged::request(&[(3, 11_111_111), (5, 22_222_222)]);
    set_keys(&cluster, &[]);
    assert_key_is_missing(&client.append_merged(request.clone()).await.unwrap_err());
    set_keys(&cluster, &[1]);
    client.append_merged(request).await.unwrap();
    assert!(is_encrypted(&stored(&cluster, 1).await[0].batch));
    let data = i64::from_le_bytes(*b"22222222");
    assert_eq!(read(&mut client, &[(5, INHERITED)]).await, [Some(vec![(INHERITED, data), (INHERITED + 1, data)])]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partition_never_passes_a_batch_without_its_key_but_can_be_trimmed() {
    let (cluster, shard) = start(topic(&[1], 0)).await;
    let mut client = client(&cluster, 1).await;
    shard.append(record(0, 10).bytes().clone(), None, PATIENCE).await.unwrap();
    cluster.clock.advance_ms(1);
    change_key(&cluster, with_key(1, topic(&[1], 0))).await;
    shard.append(record(0, 20).bytes().clone(), None, PATIENCE).await.unwrap();
    let by_time = FindTimeRequest { shard: SHARD, partition: 0, time_ms: 15 };
    assert_eq!(client.find_time(by_time).await.unwrap().into_inner().offset, Some(INHERITED + 1));

    set_keys(&cluster, &[]);
    assert_key_is_missing(&client.find_time(by_time).await.unwrap_err());
    let from = |offset, index| {
        let partitions = vec![PartitionRead { partition: 0, offset, index, max_bytes: 10_000 }];
        ReadPartitionsRequest { shard: SHARD, partitions, max_bytes: 10_000, wait_ms: 0, follower_index: None }
    };
    let first = client.read_partitions(from(INHERITED, 0)).await.unwrap().into_inner();
    assert_eq!((first.batches.len(), first.partitions[0].offset), (1, INHERITED + 1));
    let next = from(INHERITED + 1, first.partitions[0].index);
    assert_key_is_missing(&client.read_partitions(next.clone()).await.unwrap_err());

    delete(&mut client, SHARD, 0, INHERITED + 1).await.unwrap();
    cluster.clock.advance_ms(RETRIES_OVER_MS);
    cluster.observed(1, 1, |seen| seen.key_epochs.oldest == 1).await;
    set_keys(&cluster, &[1]);
    let second = client.read_partitions(next).await.unwrap().into_inner();
    assert_eq!(records_of(&second.batches[0], 0), [(INHERITED + 1, 20)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn envelopes_load_without_the_key_and_a_forged_one_stops_the_reader() {
    let cluster = Cluster::start(1).await;
    let restored = with_key(1, ReplicaSpec { bootstrap: false, writable: false, closed: true, ..spec(1, &[1]) });
    cluster.apply(&[ReplicaSpec { loading: true, ..restored.clone() }]);
    let load = async |batches: Vec<Bytes>| {
        let batches = (2..).zip(batches).map(|(index, batch)| LoadedBatch { index, arrived: START, batch }).collect();
        let page = LoadedPage { first_index: 2, batches, closed: Some(START), ..LoadedPage::default() };
        cluster.node(1).host.load(StreamId(1), ShardId(1), page).await
    };
    let intact = Keyring::default().encrypt(&key(1), &batch(&["a"]), HashRange::FULL).unwrap();
    let forged = Envelope::wrap(&batch(&["b"]), HashRange::FULL, key(1).reference(), &[0; 16], |_, _| [0; 16]).unwrap();
    let mut damaged = intact.to_vec();
    *damaged.last_mut().unwrap() ^= 1;
    assert!(matches!(load(vec![damaged.into()]).await, Err(LoadError::Batch { .. })));
    load(vec![intact.clone(), forged, intact]).await.unwrap();

    cluster.apply(&[restored]);
    let shard = cluster.leader(1).await;
    set_keys(&cluster, &[1]);
    let first = page(&shard, ReadPosition::at(0)).await;
    assert_eq!((payloads(&first).concat(), first.end), ("a".to_owned(), None));
    let second = shard.read(first.next, 1 << 20, Duration::ZERO).await;
    assert!(matches!(second, Err(ReadError::Key { error: KeyError::Authentication { .. }, .. })), "{second:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_backup_program_of_an_earlier_release_is_refused() {
    let (cluster, _) = start(with_key(1, spec(1, &[1]))).await;
    let position = Some(Position { at: Some(At::Latest(true)) });
    let request = ReadRequest { shard: SHARD, position, accepts_extended: true, ..ReadRequest::default() };
    let refused = cluster.client(1).await.read(request).await.unwrap_err();
    assert!(refused.message().contains("encrypted records"), "{refused}");
}
