//! A consumer with a checkpoint outside the cluster receives every new record after a second restore of one backup, and
//! after a rollback of all disks.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use thalweg_backup::{Location, Progress, S3Access};
use thalweg_client::{
    Checkpoint, Client, ListEvents, ListShards, Record, ShardDescription, ShardProgress, StartPosition, StreamName,
};
use thalweg_test_cluster::{ClusterOptions, Load, LoadOptions, Tail, TestCluster, eventually, history, read_all};
use thalweg_types::{Clock, SystemClock};

use crate::backup::{records, restore};

const PATIENCE: Duration = Duration::from_secs(180);

fn orders() -> StreamName {
    "orders".parse().unwrap()
}

async fn start(nodes: u64) -> (TestCluster, Client) {
    let cluster = TestCluster::start(ClusterOptions::new(env!("CARGO_BIN_EXE_test-node")).nodes(nodes)).await.unwrap();
    let client = cluster.client().with_request_timeout(PATIENCE);
    (cluster, client)
}

/// Writes each number in a batch of its own.
async fn write(client: &Client, numbers: Range<u32>) {
    for number in numbers {
        client.append(&orders(), vec![Record::new("key", number.to_string())]).await.unwrap();
    }
}

async fn shards(client: &Client) -> Vec<ShardDescription> {
    client.streams().list_shards(&orders(), ListShards::default()).await.unwrap()
}

/// The checkpoint of a consumer that has read everything.
async fn read_to_the_end(client: &Client) -> Checkpoint {
    let mut checkpoint = Checkpoint::new(client.streams().describe(&orders()).await.unwrap().id, None);
    let all = records(client, &orders()).await;
    for shard in shards(client).await {
        let next = all[&shard.id].last().map_or(0, |record| record.sequence_number.raft_index() + 1);
        checkpoint.note(shard.id, if shard.is_open() { ShardProgress::ReadTo(next) } else { ShardProgress::Finished });
    }
    checkpoint
}

async fn resumes_with(client: &Client, checkpoint: Checkpoint, numbers: Range<u32>) {
    let mut consumer = client.consumer(&orders()).from(StartPosition::Resume(checkpoint)).start().await.unwrap();
    let expected: Vec<String> = numbers.map(|number| number.to_string()).collect();
    let mut read = Vec::new();
    while read.len() < expected.len() {
        let batch = tokio::time::timeout(PATIENCE, consumer.next()).await.expect("no record is skipped");
        read.extend(
            batch.unwrap().unwrap().records.iter().map(|record| str::from_utf8(&record.data).unwrap().to_owned()),
        );
    }
    assert_eq!(read, expected);
}

/// Takes a snapshot of all disks, and returns what rolls them back to it.
pub(crate) async fn snapshot(cluster: &mut TestCluster) -> impl AsyncFn(&mut TestCluster) + use<> {
    cluster.kill_all().unwrap();
    cluster.nodes().iter().for_each(|node| node.copy_data_to(&node.scratch_path("snapshot")).unwrap());
    cluster.restart_all().await.unwrap();
    async |cluster: &mut TestCluster| {
        cluster.kill_all().unwrap();
        cluster.nodes().iter().for_each(|node| node.restore_data_from(&node.scratch_path("snapshot")).unwrap());
        cluster.restart_all().await.unwrap();
    }
}

pub(crate) async fn until_replaced(client: &Client) {
    let is_complete =
        async || client.cluster().rollback_progress().await.ok().filter(|progress| progress.shards_left == 0);
    eventually("all shards are replaced", PATIENCE, is_complete).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_checkpoint_of_the_first_restore_skips_no_record_of_the_second() {
    let dir = tempfile::tempdir().unwrap();
    let store = Location::Folder(dir.path().to_owned()).create(&S3Access::default()).unwrap();
    let (cluster, original) = start(1).await;
    cluster.create_stream(&orders(), 1).await.unwrap();
    write(&original, 0..5).await;
    let created =
        thalweg_backup::create(&original, &store, &[], SystemClock.now(), &Progress::default()).await.unwrap();
    drop(cluster);

    let (cluster, first) = start(1).await;
    restore(&first, &store, &created.backup, &orders()).await;
    write(&first, 100..120).await;
    let checkpoint = read_to_the_end(&first).await;
    drop(cluster);
    // The clock provides a new shard ID four times per second.
    tokio::time::sleep(Duration::from_millis(250)).await;

    let (_cluster, second) = start(1).await;
    restore(&second, &store, &created.backup, &orders()).await;
    write(&second, 200..210).await;
    let child = shards(&second).await.pop().unwrap().id;
    assert_eq!(checkpoint.progress(child), None, "both restores have created {child}");
    resumes_with(&second, checkpoint, 200..210).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_checkpoint_of_a_lost_history_skips_no_record_after_each_of_two_rollbacks() {
    let (mut cluster, client) = start(1).await;
    cluster.create_stream(&orders(), 1).await.unwrap();
    write(&client, 0..5).await;
    let roll_back = snapshot(&mut cluster).await;
    write(&client, 100..120).await;
    for numbers in [200..215, 300..310] {
        let checkpoint = read_to_the_end(&client).await;
        roll_back(&mut cluster).await;
        // The client keeps running, with the routing image of the lost history.
        client.cluster().confirm_rollback(None).await.unwrap();
        until_replaced(&client).await;
        write(&client, numbers.clone()).await;
        resumes_with(&client, checkpoint, numbers).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_acknowledged_record_is_lost_while_shards_are_replaced_and_the_controller_fails_over() {
    let (mut cluster, client) = start(3).await;
    cluster.create_stream(&orders(), 8).await.unwrap();
    let tail = Tail::start(&client, &orders()).await.unwrap();
    let load = Load::start(&client, &orders(), LoadOptions::default());
    load.wait_acked(100).await.unwrap();
    let old: BTreeSet<_> = shards(&client).await.iter().map(|shard| shard.id).collect();
    let leader = client.cluster().describe().await.unwrap().controller_leader.unwrap();
    client.cluster().confirm_rollback(None).await.unwrap();
    cluster.node(leader).kill().unwrap();
    cluster.node(leader).restart().await.unwrap();
    until_replaced(&client).await;
    load.wait_acked(100).await.unwrap();

    let written = load.stop().await.unwrap();
    assert_eq!(written.failures(), Vec::<String>::new());
    let read = read_all(&client, &orders(), &written).await.unwrap();
    assert_eq!(history::check(&written, &read), Vec::<String>::new());
    assert_eq!(history::check(&written, &tail.finish(&written).await.unwrap()), Vec::<String>::new());
    let open = shards(&client).await.into_iter().filter(ShardDescription::is_open);
    assert_eq!(open.map(|shard| shard.parent.unwrap()).collect::<BTreeSet<_>>(), old);
    let has_events = async || {
        let events = client.cluster().events(&ListEvents::default()).await.ok()?.events;
        ["rolled_back", "rollback_completed"]
            .iter()
            .all(|kind| events.iter().any(|event| event.kind == *kind))
            .then_some(())
    };
    eventually("the event log has the rollback", PATIENCE, has_events).await.unwrap();
}
