//! Objects are deleted when their records have expired, and only by the cluster that owns them.

use std::time::Duration;

use thalweg_client::{Client, Edit, NodeId, Options, Record};
use thalweg_test_cluster::{CLOCK_AHEAD_HOURS, TestCluster, eventually};

use super::storage::Bucket;
use super::{PATIENCE, has_no_problem, has_problem, keep_local, one_node, orders, size_is, texts, tier};

pub(super) const DELETE_AFTER: Duration = Duration::from_secs(1);
/// More than it takes to delete what may be deleted.
pub(super) const SWEEPS: Duration = Duration::from_secs(5);

pub(super) async fn objects_become(bucket: &Bucket, wanted: &[String]) {
    let is_so = async || (bucket.tiered().await == wanted).then_some(());
    eventually(&format!("the objects are {wanted:?}"), PATIENCE, is_so).await.unwrap();
}

pub(super) async fn restart_ahead(cluster: &mut TestCluster, hours: u64) {
    cluster.node(NodeId(1)).stop().await.unwrap();
    cluster.node(NodeId(1)).set(CLOCK_AHEAD_HOURS, &hours.to_string());
    cluster.restart_all().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn objects_go_with_retention_and_with_their_stream() {
    let bucket = Bucket::in_memory().await;
    let (mut cluster, client) = one_node(&bucket, DELETE_AFTER).await;
    tier(&client, &["first day"]).await;
    restart_ahead(&mut cluster, 20).await;
    tier(&client, &["later"]).await;
    let (names, both) = (bucket.tiered().await, size_is(&client, "it is measured", |_| true).await.tiered_bytes);
    assert_eq!(names.len(), 2);

    restart_ahead(&mut cluster, 30).await;
    objects_become(&bucket, &names[1..]).await;
    assert_eq!(texts(&client).await, ["later"]);
    size_is(&client, "the size lacks the first object", |size| (1..both).contains(&size.tiered_bytes)).await;

    client.streams().delete(&orders()).await.unwrap();
    objects_become(&bucket, &[]).await;
    has_no_problem(&client).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_at_other_addresses_reads_the_objects_and_deletes_none() {
    let bucket = Bucket::in_memory().await;
    let (mut cluster, client) = one_node(&bucket, DELETE_AFTER).await;
    tier(&client, &["a"]).await;
    cluster.node(NodeId(1)).stop().await.unwrap();
    let names = bucket.tiered().await;

    let mut copy = cluster.copies().unwrap().remove(0);
    copy.set("THALWEG_OUTGOING_HOSTS", "127.0.0.1");
    copy.restart().await.unwrap();
    let of_copy = Client::connect(Options::new([copy.public_address()])).unwrap().with_request_timeout(PATIENCE);
    assert_eq!(texts(&of_copy).await, ["a"]);
    of_copy.append(&orders(), vec![Record::new("key", "of the copy")]).await.unwrap();
    has_problem(&of_copy, "may be a copy").await;
    of_copy.streams().delete(&orders()).await.unwrap();
    tokio::time::sleep(SWEEPS).await;
    assert_eq!(bucket.tiered().await, names);

    cluster.restart_all().await.unwrap();
    tier(&client, &["b"]).await;
    assert_eq!(texts(&client).await, ["a", "b"]);
    has_no_problem(&client).await;
}

/// A disk that is set back is a copy with the same addresses, which meets the objects of the other.
#[tokio::test(flavor = "multi_thread")]
async fn a_copy_with_the_same_addresses_neither_writes_nor_deletes_until_it_claims_the_objects() {
    let bucket = Bucket::in_memory().await;
    let (mut cluster, client) = one_node(&bucket, DELETE_AFTER).await;
    tier(&client, &["common"]).await;
    let saved = cluster.node(NodeId(1)).scratch_path("saved");
    cluster.node(NodeId(1)).stop().await.unwrap();
    cluster.node(NodeId(1)).copy_data_to(&saved).unwrap();
    cluster.restart_all().await.unwrap();
    tier(&client, &["original 1", "original 2"]).await;
    let names = bucket.tiered().await;

    cluster.node(NodeId(1)).stop().await.unwrap();
    cluster.node(NodeId(1)).restore_data_from(&saved).unwrap();
    cluster.restart_all().await.unwrap();
    let client = cluster.client().with_request_timeout(PATIENCE);
    for text in ["copy 1", "copy 2", "copy 3"] {
        client.append(&orders(), vec![Record::new("key", text)]).await.unwrap();
    }
    has_problem(&client, "thalweg tiering claim").await;
    assert_eq!(bucket.tiered().await, names);
    assert_eq!(bucket.names("/rivals/").await.len(), 1, "so the original would delete nothing either");

    assert!(client.tiering().claim().await.unwrap());
    tier(&client, &[]).await;
    keep_local(&client, Edit::Clear).await;
    assert_eq!(texts(&client).await, ["common", "copy 1", "copy 2", "copy 3"]);
    assert_eq!(bucket.names("/disowned/").await.len(), names.len() - 1);
    has_no_problem(&client).await;
}
