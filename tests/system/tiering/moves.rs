//! After `tiering change`, the new location gets every object, and the old one is no longer needed.

use thalweg_client::tiering::TieringStorage;
use thalweg_client::{Client, Edit, Record};
use thalweg_test_cluster::history::check;
use thalweg_test_cluster::{Load, LoadOptions, eventually, read_all};

use super::lost::abandon;
use super::storage::{Bucket, Gate};
use super::{
    DAY, PATIENCE, SHARD, all_tiered, has_no_problem, has_problem, keep_local, one_node, orders, size_is, start, texts,
    tier,
};

/// Copies the objects with records as an operator would, and returns the address of the copy.
async fn copy(client: &Client, from: &Bucket, to: &Bucket) -> TieringStorage {
    for name in from.tiered().await {
        to.put(&name, from.get(&name).await).await;
    }
    to.connect_as(client, "new").await;
    TieringStorage { url: to.url(), connection: "new".to_owned(), ..TieringStorage::default() }
}

async fn move_has_ended(client: &Client) {
    let ended = async || client.tiering().moving_from().await.ok()?.is_none().then_some(());
    eventually("the move has ended", PATIENCE, ended).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upload_to_the_old_location_that_ends_after_the_change_does_not_cut_the_log() {
    let (old, new) = (Bucket::in_memory().await, Bucket::in_memory().await);
    let (_cluster, client) = one_node(&old, DAY).await;
    tier(&client, &["a"]).await;
    let storage = copy(&client, &old, &new).await;
    old.set(Gate::HoldsUploads);
    client.append(&orders(), vec![Record::new("key", "b")]).await.unwrap();
    old.holds_upload().await;

    client.tiering().set(&storage).await.unwrap();
    old.set(Gate::Open);
    all_tiered(&client).await;
    move_has_ended(&client).await;
    old.set(Gate::Closed);
    assert_eq!([old.tiered().await.len(), new.tiered().await.len()], [2, 2]);
    assert_eq!(texts(&client).await, ["a", "b"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cluster_copies_what_was_tiered_after_the_operators_copy_although_a_leader_is_frozen() {
    let (old, new) = (Bucket::in_memory().await, Bucket::in_memory().await);
    let (mut cluster, client) = start(3).await;
    cluster.create_stream(&orders(), 2).await.unwrap();
    old.give_to(&client, DAY).await;
    keep_local(&client, Edit::Set(1)).await;
    let load = Load::start(&client, &orders(), LoadOptions::default());
    size_is(&client, "records are tiered", |size| size.tiered_bytes > 0).await;
    let storage = copy(&client, &old, &new).await;
    let copied = new.tiered().await.len();
    eventually("more is tiered", PATIENCE, async || (old.tiered().await.len() > copied + 2).then_some(()))
        .await
        .unwrap();

    let frozen = cluster.leader_of(&client, &orders(), SHARD).await.unwrap();
    cluster.node(frozen).pause().unwrap();
    eventually("the change is accepted", PATIENCE, async || client.tiering().set(&storage).await.ok()).await.unwrap();
    move_has_ended(&client).await;
    cluster.node(frozen).resume().unwrap();
    load.wait_acked(100).await.unwrap();
    let written = load.stop().await.unwrap();
    all_tiered(&client).await;

    old.set(Gate::Closed);
    assert_eq!(check(&written, &read_all(&client, &orders(), &written).await.unwrap()), Vec::<String>::new());
    has_no_problem(&client).await;
    client.deliveries().delete_place("default").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_corrupt_copy_of_the_right_size_is_replaced_before_the_move_ends() {
    let (old, new) = (Bucket::in_memory().await, Bucket::in_memory().await);
    let (_cluster, client) = one_node(&old, DAY).await;
    tier(&client, &["a"]).await;
    tier(&client, &["b"]).await;
    let storage = copy(&client, &old, &new).await;
    let name = new.tiered().await.remove(0);
    let intact = old.get(&name).await;
    new.put(&name, vec![0; intact.len()].into()).await;

    client.tiering().set(&storage).await.unwrap();
    move_has_ended(&client).await;
    assert_eq!(new.get(&name).await, intact);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_from_a_lost_location_ends_once_its_damaged_object_is_abandoned() {
    let (old, new) = (Bucket::in_memory().await, Bucket::in_memory().await);
    let (_cluster, client) = one_node(&old, DAY).await;
    for text in ["a", "b", "c"] {
        tier(&client, &[text]).await;
    }
    let storage = copy(&client, &old, &new).await;
    let name = new.tiered().await.remove(1);
    new.put(&name, vec![0; old.get(&name).await.len()].into()).await;
    old.set(Gate::Closed);

    client.tiering().set(&storage).await.unwrap();
    has_problem(&client, &format!("{name}'`")).await;
    assert!(client.tiering().moving_from().await.unwrap().is_some());
    assert_eq!(abandon(&client, &name).await.records, 1);
    move_has_ended(&client).await;
    has_no_problem(&client).await;
    assert_eq!(texts(&client).await, ["a", "c"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_object_that_is_damaged_at_both_locations_remains_a_problem_after_the_move() {
    let (old, new) = (Bucket::in_memory().await, Bucket::in_memory().await);
    let (_cluster, client) = one_node(&old, DAY).await;
    tier(&client, &["a"]).await;
    tier(&client, &["b"]).await;
    let name = old.tiered().await.remove(1);
    old.put(&name, vec![0; old.get(&name).await.len()].into()).await;

    client.tiering().set(&copy(&client, &old, &new).await).await.unwrap();
    move_has_ended(&client).await;
    has_problem(&client, &name).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_manual_backup_at_the_former_location_copies_the_records() {
    let (old, new) = (Bucket::in_memory().await, Bucket::in_memory().await);
    let (_cluster, client) = one_node(&old, DAY).await;
    tier(&client, &["a"]).await;
    client.tiering().set(&copy(&client, &old, &new).await).await.unwrap();
    move_has_ended(&client).await;
    assert!(super::backups::back_up(&client, &old.store()).await.new_bytes > 0);
    assert_eq!(super::backups::back_up(&client, &new.store()).await.new_bytes, 0);
}
