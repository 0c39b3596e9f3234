//! A backup made under load, restored into another cluster after the first one is gone: every record is back at its
//! sequence number, consumers continue at their checkpoints, and new records follow the old ones.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use futures::FutureExt;
use thalweg_backup::location::Store;
use thalweg_backup::{Backup, Location, Progress, Restore, Restored, S3Access, manifest};
use thalweg_client::backup::LoadBatches;
use thalweg_client::{
    Checkpoint, Client, ConsumedRecord, GroupShardState, GroupStart, LeaseId, ListShards, Position, ReadOptions,
    Record, SequenceNumber, ShardDescription, ShardId, ShardProgress, StartPosition, StreamDefinition, StreamName,
    UnixMillis,
};
use thalweg_test_cluster::{ClusterOptions, Load, LoadOptions, TestCluster, eventually};
use thalweg_types::{Clock, SystemClock};

const PATIENCE: Duration = Duration::from_secs(180);

fn options() -> ClusterOptions {
    ClusterOptions::new(env!("CARGO_BIN_EXE_test-node"))
}

fn folder(path: &Path) -> Store {
    Location::Folder(path.to_owned()).create(&S3Access::default()).unwrap()
}

async fn back_up(client: &Client, store: &Store) -> (Backup, u64) {
    let created = thalweg_backup::create(client, store, &[], SystemClock.now(), &Progress::default()).await.unwrap();
    (created.backup, created.new_bytes)
}

pub(crate) async fn restore(client: &Client, store: &Store, backup: &Backup, name: &StreamName) -> Restored {
    let restore = Restore {
        backup,
        stream: &backup.streams[0],
        name: name.clone(),
        retention_hours: None,
        skip_damaged: false,
        now: SystemClock.now(),
    };
    thalweg_backup::restore(client, store, restore, &Progress::default()).await.unwrap()
}

async fn shards(client: &Client, stream: &StreamName) -> Vec<ShardDescription> {
    client.streams().list_shards(stream, ListShards::default()).await.unwrap()
}

/// Every record of every shard, in order.
pub(crate) async fn records(client: &Client, stream: &StreamName) -> BTreeMap<ShardId, Vec<ConsumedRecord>> {
    let mut all = BTreeMap::new();
    for shard in shards(client, stream).await {
        let (mut records, mut position) = (Vec::new(), Position::TrimHorizon);
        loop {
            let page = client.read_page(stream, shard.id, position, ReadOptions::default()).await.unwrap();
            let is_last = page.records.is_empty() && page.millis_behind_latest == 0;
            records.extend(page.records);
            position = Position::Index(page.next_index);
            if is_last || page.end.is_some() {
                break;
            }
        }
        all.insert(shard.id, records);
    }
    all
}

/// Where a consumer is that has read the first half of each shard.
fn halfway(stream: thalweg_client::StreamId, records: &BTreeMap<ShardId, Vec<ConsumedRecord>>) -> (Checkpoint, usize) {
    let (mut checkpoint, mut left) = (Checkpoint::new(stream, None), 0);
    for (shard, records) in records {
        let middle = records.get(records.len() / 2).map_or(0, |record| record.sequence_number.raft_index());
        checkpoint.note(*shard, ShardProgress::ReadTo(middle));
        left += records.iter().filter(|record| record.sequence_number.raft_index() >= middle).count();
    }
    (checkpoint, left)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_cluster_is_restored_with_every_record_at_its_sequence_number() {
    let (name, dir): (StreamName, _) = ("orders".parse().unwrap(), tempfile::tempdir().unwrap());
    let store = folder(dir.path());
    let cluster = TestCluster::start(options()).await.unwrap();
    let client = cluster.client();
    let id = cluster.create_stream(&name, 2).await.unwrap().id;
    client.streams().tag(&name, [("team".to_owned(), "billing".to_owned())].into(), Default::default()).await.unwrap();
    client.streams().register_consumer(&name, "audit", Default::default()).await.unwrap();
    let load = Load::start(&client, &name, LoadOptions::default());
    load.wait_acked(500).await.unwrap();
    client.streams().split(&name, ShardId(0), None).await.unwrap();
    load.wait_acked(500).await.unwrap();
    let (first, first_bytes) = back_up(&client, &store).await;
    client.streams().merge(&name, ShardId(3), ShardId(1)).await.unwrap();
    load.wait_acked(500).await.unwrap();
    assert_eq!(load.stop().await.unwrap().failures(), Vec::<String>::new());
    let explicit = Record { explicit_hash_key: Some(thalweg_client::HashKey(7)), ..Record::new("k", "explicit") };
    client.append(&name, vec![explicit]).await.unwrap();
    let (second, new_bytes) = back_up(&client, &store).await;
    assert!(
        new_bytes < second.streams[0].bytes && first_bytes <= first.streams[0].bytes,
        "only new records are copied"
    );
    let expected = records(&client, &name).await;
    let before = shards(&client, &name).await;
    let (checkpoint, left) = halfway(id, &expected);
    drop(cluster);

    let verified = thalweg_backup::verify(&store, &second, &Progress::default()).await.unwrap();
    let count: usize = expected.values().map(Vec::len).sum();
    assert_eq!((verified.records, verified.damage), (count as u64, Vec::new()));

    let cluster = TestCluster::start(options()).await.unwrap();
    let client = cluster.client();
    let restored = restore(&client, &store, &second, &name).await;
    assert_eq!((restored.records, restored.expired_records), (count as u64, 0));
    let mut found = records(&client, &name).await;
    let successors = found.split_off(&ShardId(5));
    assert!(successors.values().all(Vec::is_empty));
    assert_eq!(found, expected, "every record is back, with number, arrival time and keys");
    let after = shards(&client, &name).await;
    for (before, after) in before.iter().zip(&after) {
        assert_eq!(
            (before.id, before.range, before.parents().collect::<Vec<_>>()),
            (after.id, after.range, after.parents().collect())
        );
        assert_eq!(before.starting, after.starting);
    }
    let described = client.streams().describe(&name).await.unwrap();
    assert_eq!((described.id, described.settings.tags["team"].as_str()), (id, "billing"));
    assert_eq!(client.streams().consumers(&name).await.unwrap()[0].name, "audit");

    let mut consumer = client.consumer(&name).from(StartPosition::Resume(checkpoint)).start().await.unwrap();
    for number in 0..20 {
        client.append(&name, vec![Record::new("key", format!("new {number}"))]).await.unwrap();
    }
    let (mut old, mut new, mut written_to) = (0, Vec::new(), None);
    while new.len() < 20 {
        let batch = tokio::time::timeout(PATIENCE, consumer.next()).await.expect("records in time").unwrap().unwrap();
        for record in batch.records {
            match String::from_utf8_lossy(&record.data).strip_prefix("new ") {
                Some(number) => {
                    written_to = Some(record.shard);
                    new.push((record.sequence_number, number.parse::<u32>().unwrap()));
                }
                None => old += 1,
            }
        }
    }
    assert_eq!(old, left, "the consumer gets what it had not read");
    assert!(new.is_sorted() && new.iter().map(|(_, number)| *number).eq(0..20), "{new:?}");
    let successor = shards(&client, &name).await.into_iter().find(|shard| Some(shard.id) == written_to).unwrap();
    let newest = successor.parents().filter_map(|parent| expected[&parent].last()).map(|record| record.sequence_number);
    assert!(newest.max() < Some(new[0].0), "new records are above those of the shard that they follow");
    let replicated = async || {
        let shards = shards(&client, &name).await;
        shards.iter().all(|shard| shard.present_replicas.len() == 3).then_some(())
    };
    eventually("the restored shards have all replicas", PATIENCE, replicated).await.unwrap();
}

/// Lets a worker of the group `billing` handle this many records, and waits until the group has stored its positions.
/// Returns the data of the records.
///
/// A lease can expire on a busy machine. A record that this worker receives again under a new lease counts only once.
pub(crate) async fn work(client: &Client, stream: &StreamName, count: usize) -> Vec<String> {
    let mut worker = client.consumer(stream).group("billing").member("a").start();
    let mut handled = Vec::new();
    let mut last_handled = BTreeMap::<ShardId, (LeaseId, SequenceNumber)>::new();
    let is_stored = async || {
        while let Some(batch) = worker.next().now_or_never() {
            let batch = batch.unwrap().unwrap();
            for record in &batch.records {
                match last_handled.get(&batch.shard) {
                    Some((lease, last)) if *lease != batch.lease && record.sequence_number <= *last => {}
                    _ if handled.len() == count => break,
                    _ => {
                        handled.push(String::from_utf8(record.data.to_vec()).unwrap());
                        last_handled.insert(batch.shard, (batch.lease, record.sequence_number));
                    }
                }
                worker.done_up_to(batch.lease, record.sequence_number);
            }
        }
        if handled.len() < count {
            return None;
        }
        let shards = client.groups().describe(stream, "billing").await.ok()?.shards;
        let mut unfinished = shards.iter().filter(|shard| shard.state != GroupShardState::Finished);
        unfinished.all(|shard| shard.position >= last_handled.get(&shard.shard).map(|(_, last)| *last)).then_some(())
    };
    eventually("the records are handled and the positions are stored", PATIENCE, is_stored).await.unwrap();
    worker.leave().await;
    handled
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_consumer_group_continues_where_it_was() {
    let (name, dir): (StreamName, _) = ("orders".parse().unwrap(), tempfile::tempdir().unwrap());
    let store = folder(dir.path());
    let write = async |client: &Client, stream: &StreamName, numbers: std::ops::Range<u32>| {
        for number in numbers {
            client.append(stream, vec![Record::new(number.to_string(), number.to_string())]).await.unwrap();
        }
    };
    let cluster = TestCluster::start(options().nodes(1)).await.unwrap();
    let client = cluster.client();
    cluster.create_stream(&name, 2).await.unwrap();
    client.groups().create(&name, "billing", GroupStart::TrimHorizon).await.unwrap();
    client.groups().create(&name, "audit", GroupStart::Latest).await.unwrap();
    write(&client, &name, 0..20).await;
    client.streams().split(&name, ShardId(0), None).await.unwrap();
    write(&client, &name, 20..40).await;
    let mut handled = work(&client, &name, 25).await;
    let (backup, _) = back_up(&client, &store).await;
    drop(cluster);

    let cluster = TestCluster::start(options().nodes(1)).await.unwrap();
    let client = cluster.client();
    restore(&client, &store, &backup, &name).await;
    write(&client, &name, 40..50).await;
    handled.extend(work(&client, &name, 25).await);
    let mut numbers: Vec<u32> = handled.iter().map(|data| data.parse().unwrap()).collect();
    numbers.sort();
    assert!(numbers.iter().copied().eq(0..50), "each record once: {numbers:?}");
    let audit = client.groups().describe(&name, "audit").await.unwrap();
    assert_eq!(audit.group.start, GroupStart::Latest);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_that_has_handled_more_than_the_backup_contains_misses_no_new_record() {
    let name: StreamName = "orders".parse().unwrap();
    let cluster = TestCluster::start(options().nodes(1)).await.unwrap();
    let (client, backups) = (cluster.client(), cluster.client().backups());
    let id = cluster.create_stream(&name, 1).await.unwrap().id;
    client.groups().create(&name, "billing", GroupStart::TrimHorizon).await.unwrap();
    client.append(&name, vec![Record::new("k", "old")]).await.unwrap();
    let all = ReadOptions { incarnation: Some(id), ..ReadOptions::default() };
    let batches = backups.read(&name, ShardId(0), Position::TrimHorizon, all).await.unwrap().batches;
    for _ in 0..20 {
        client.append(&name, vec![Record::new("k", "lost")]).await.unwrap();
    }
    work(&client, &name, 21).await;
    let definition = backups.source(&name).await.unwrap().definition;
    let positions = backups.positions(&name, id, ShardId(0), &definition.groups).await.unwrap();
    let done = positions[0].done.map_or(0, |done| done.raft_index());
    assert!(done > batches[0].index + 10, "{positions:?}");

    let copy: StreamName = "copy".parse().unwrap();
    let definition = StreamDefinition { name: copy.clone(), ..definition };
    let restoring = backups.begin_restore(&definition, "b").await.unwrap();
    let (first_index, closed) = (batches[0].index, Some(SystemClock.now()));
    let load = LoadBatches { first_index, batches, closed, positions, continue_at: None };
    backups.load(&restoring, &restoring.shards[0], load).await.unwrap();
    backups.end_restore(&copy, restoring.id).await.unwrap();
    for number in 0..5 {
        client.append(&copy, vec![Record::new("k", format!("new {number}"))]).await.unwrap();
    }
    let handled = work(&client, &copy, 5).await;
    assert_eq!(handled, ["new 0", "new 1", "new 2", "new 3", "new 4"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_restore_shows_nothing_and_is_continued() {
    let (name, dir): (StreamName, _) = ("orders".parse().unwrap(), tempfile::tempdir().unwrap());
    let store = folder(dir.path());
    let mut cluster = TestCluster::start(options().nodes(1)).await.unwrap();
    let client = cluster.client();
    cluster.create_stream(&name, 2).await.unwrap();
    let load = Load::start(&client, &name, LoadOptions::default());
    load.wait_acked(500).await.unwrap();
    load.stop().await.unwrap();
    let (backup, _) = back_up(&client, &store).await;
    let copy: StreamName = "copy".parse().unwrap();
    let source = client.backups().source(&name).await.unwrap();
    let definition = StreamDefinition { name: copy.clone(), ..source.definition };
    let from = format!("{}/{}", backup.id, backup.streams[0].sha256);
    let restoring = client.backups().begin_restore(&definition, &from).await.unwrap();
    assert_eq!(restoring.shards.len(), 2);
    let early = client.backups().end_restore(&copy, thalweg_client::StreamId(u64::MAX)).await;
    assert!(early.is_err(), "another incarnation");
    assert_eq!(client.streams().describe(&copy).await.unwrap().status, thalweg_client::StreamStatus::Creating);
    cluster.kill_all().unwrap();
    cluster.restart_all().await.unwrap();

    let client = cluster.client();
    restore(&client, &store, &backup, &copy).await;
    let without_shard = |all: BTreeMap<ShardId, Vec<ConsumedRecord>>| all.into_values().flatten().collect::<Vec<_>>();
    let (original, copied) = (records(&client, &name).await, records(&client, &copy).await);
    assert_eq!(without_shard(original), without_shard(copied));
    let again = manifest::find(&store, None).await.unwrap();
    let repeated = Restore {
        backup: &again,
        stream: &again.streams[0],
        name: copy,
        retention_hours: None,
        skip_damaged: false,
        now: UnixMillis(0),
    };
    let refused = thalweg_backup::restore(&client, &store, repeated, &Progress::default()).await.unwrap_err();
    assert!(refused.to_string().contains("already exists"), "{refused}");
}
