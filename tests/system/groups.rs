//! Consumer groups: workers share a stream while they are cut off, a leader is killed, and shards split and merge.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use thalweg_client::{
    Client, GroupDescription, GroupShardState, GroupStart, ListEvents, ListShards, NodeId, Reason, Record, ShardFilter,
    ShardId, ShardStart, StreamName, WorkError,
};
use thalweg_proto::v1::{AdvanceCursorRequest, AdviseRequest, ClaimCursorRequest, GroupRef, MemberState, ShardRef};
use thalweg_test_cluster::{CLOCK_AHEAD_HOURS, ClusterOptions, TestCluster, eventually};
use tokio::sync::watch;
use tokio::task::JoinHandle;

const PATIENCE: Duration = Duration::from_secs(180);
const GROUP: &str = "billing";

/// A record that a worker has handled.
#[derive(Clone, Debug)]
struct Handled {
    worker: &'static str,
    key: String,
    number: u64,
    token: u64,
}

/// What all workers have handled, in this order.
type Handling = Arc<Mutex<Vec<Handled>>>;

async fn cluster_with(shards: u32) -> (TestCluster, Client, StreamName) {
    let cluster = TestCluster::start(ClusterOptions::new(env!("CARGO_BIN_EXE_test-node"))).await.unwrap();
    let (client, stream): (_, StreamName) = (cluster.client(), "orders".parse().unwrap());
    cluster.create_stream(&stream, shards).await.unwrap();
    (cluster, client, stream)
}

/// A worker that handles records until it is aborted, which cuts it off from the cluster.
fn work(client: Client, stream: &StreamName, name: &'static str, handling: &Handling) -> JoinHandle<()> {
    let mut worker = client.consumer(stream).group(GROUP).member(name).start();
    let handling = handling.clone();
    tokio::spawn(async move {
        while let Some(batch) = worker.next().await {
            let batch = batch.unwrap();
            for record in &batch.records {
                let number = std::str::from_utf8(&record.data).unwrap().parse().unwrap();
                let (key, token) = (record.partition_key.clone(), batch.token);
                handling.lock().unwrap().push(Handled { worker: name, key, number, token });
                worker.done_up_to(batch.lease, record.sequence_number);
            }
        }
    })
}

/// Writes the numbers 0, 1, 2 … with each key until `stop` is true. Returns how many each key has.
async fn write(client: Client, stream: StreamName, keys: usize, mut stop: watch::Receiver<bool>) -> u64 {
    let producer = client.producer(&stream).build();
    for number in 0.. {
        if *stop.borrow_and_update() {
            return number;
        }
        let records = (0..keys).map(|key| Record::new(format!("key-{key}"), number.to_string())).collect();
        let deliveries = producer.send_all(records).await.unwrap();
        drop(deliveries);
        producer.flush().await;
    }
    unreachable!("the numbers do not end")
}

async fn until_handled(what: &str, handling: &Handling, enough: impl Fn(&[Handled]) -> bool) {
    let all = async || enough(&handling.lock().unwrap()).then_some(());
    eventually(what, PATIENCE, all).await.unwrap();
}

fn distinct(handled: &[Handled]) -> usize {
    handled.iter().map(|handled| (&handled.key, handled.number)).collect::<BTreeSet<_>>().len()
}

/// Waits until this worker has handled some more records.
async fn progress_of(worker: &'static str, handling: &Handling) {
    let count = |handled: &[Handled]| handled.iter().filter(|handled| handled.worker == worker).count();
    let before = count(&handling.lock().unwrap());
    until_handled(&format!("{worker} handles records"), handling, |handled| count(handled) > before + 20).await;
}

/// Each number of each key, in order at its first appearance.
fn check(handled: &[Handled], keys: usize, numbers: u64) {
    let mut first_seen: BTreeMap<&str, Vec<u64>> = BTreeMap::new();
    let mut seen = BTreeSet::new();
    for handled in handled {
        if seen.insert((&*handled.key, handled.number)) {
            first_seen.entry(&handled.key).or_default().push(handled.number);
        }
    }
    assert_eq!(first_seen.len(), keys);
    for (key, order) in first_seen {
        assert!(order.iter().copied().eq(0..numbers), "{key}: {order:?}");
    }
}

/// A store that refuses lower tokens than it has seen must still get every record.
fn check_tokens(handled: &[Handled], keys: usize, numbers: u64) {
    let (mut highest, mut stored): (BTreeMap<&str, u64>, BTreeSet<(&str, u64)>) = Default::default();
    for handled in handled {
        let highest = highest.entry(&handled.key).or_default();
        if handled.token >= *highest {
            *highest = handled.token;
            stored.insert((&handled.key, handled.number));
        }
    }
    assert_eq!(stored.len() as u64, keys as u64 * numbers, "tokens fell, so the store refused records");
}

/// Lets three workers handle forty records one after the other. Returns the numbers of the records that came.
async fn handle_in_turns(client: &Client, stream: &StreamName) -> Vec<u64> {
    let mut numbers = Vec::new();
    for (name, count) in [("a", 10), ("b", 15), ("b", 15)] {
        let mut worker = client.consumer(stream).group(GROUP).member(name).start();
        let until = numbers.len() + count;
        while numbers.len() < until {
            let batch = worker.next().await.unwrap().unwrap();
            for record in batch.records.iter().take(until - numbers.len()) {
                numbers.push(std::str::from_utf8(&record.data).unwrap().parse().unwrap());
                worker.done_up_to(batch.lease, record.sequence_number);
            }
        }
        worker.leave().await;
    }
    numbers
}

/// Waits until this many records of the only shard are left to the group. If the shard's leader is busy, it may not
/// answer in time, and then none of them counts.
async fn until_left(client: &Client, stream: &StreamName, records: u64) -> GroupDescription {
    let as_wanted = async || {
        let described = client.groups().describe(stream, GROUP).await.ok()?;
        (described.shards.len() == 1 && described.shards[0].records_behind == records).then_some(described)
    };
    eventually(&format!("{records} records are left"), PATIENCE, as_wanted).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_successor_continues_after_the_last_record_that_is_done() {
    let (_cluster, client, stream) = cluster_with(1).await;
    let refused = client.consumer(&stream).group(GROUP).member("a").start().next().await;
    assert!(matches!(refused, Some(Err(WorkError::Refused(error))) if error.reason == Reason::GroupNotFound));
    client.groups().create(&stream, GROUP, GroupStart::TrimHorizon).await.unwrap();
    for number in 0..40 {
        client.append(&stream, vec![Record::new("k", number.to_string())]).await.unwrap();
    }
    let numbers = handle_in_turns(&client, &stream).await;
    assert!(numbers.iter().copied().eq(0..40), "without any failure nothing comes twice: {numbers:?}");

    let described = until_left(&client, &stream, 0).await;
    assert_eq!(described.shards[0].bytes_behind, 0);
    let previewed = async || {
        let preview = client.groups().preview_seek(&stream, GROUP, GroupStart::TrimHorizon).await.ok()?;
        (preview.shards[0].records_behind == 40).then_some(preview)
    };
    let preview = eventually("all records would be left", PATIENCE, previewed).await.unwrap();
    assert_eq!(preview.group.generation, described.group.generation);
    client.groups().seek(&stream, GROUP, GroupStart::TrimHorizon).await.unwrap();
    let described = until_left(&client, &stream, 40).await;
    assert_eq!(described.shards[0].state, GroupShardState::Free);
    assert!(described.shards[0].bytes_behind > 40, "{described:?}");
    let mut worker = client.consumer(&stream).group(GROUP).member("c").start();
    assert_eq!(&*worker.next().await.unwrap().unwrap().records[0].data, b"0");
    client.groups().delete(&stream, GROUP).await.unwrap();
    let ended = async {
        while let Some(next) = worker.next().await {
            if let Err(WorkError::Refused(error)) = next {
                return error.reason;
            }
        }
        panic!("the worker ended without a reason");
    };
    assert_eq!(tokio::time::timeout(PATIENCE, ended).await.unwrap(), Reason::GroupNotFound);
}

/// The node collects acknowledgements for a second before it sends them to the shard's leader.
#[tokio::test(flavor = "multi_thread")]
async fn a_worker_that_replaces_another_continues_after_its_acknowledgements() {
    let (_cluster, client, stream) = cluster_with(1).await;
    client.groups().create(&stream, GROUP, GroupStart::TrimHorizon).await.unwrap();
    client.append(&stream, vec![Record::new("k", "first"), Record::new("k", "second")]).await.unwrap();
    let mut replaced = client.consumer(&stream).group(GROUP).member("a").max_records(1).start();
    let batch = replaced.next().await.unwrap().unwrap();
    replaced.done(&batch);
    assert_eq!(next_texts(&client, &stream, 1).await, ["second"]);
}

/// Otherwise operators think that nothing moves.
#[tokio::test(flavor = "multi_thread")]
async fn the_bytes_that_are_left_shrink_while_the_records_of_one_batch_are_handled() {
    let (_cluster, client, stream) = cluster_with(1).await;
    client.groups().create(&stream, GROUP, GroupStart::TrimHorizon).await.unwrap();
    let records = (0..10).map(|_| Record::new("k", "x".repeat(1_000))).collect();
    client.append(&stream, records).await.unwrap();
    let all = until_left(&client, &stream, 10).await.shards[0].bytes_behind;
    assert!(all > 10_000, "{all}");
    let mut worker = client.consumer(&stream).group(GROUP).member("a").max_records(6).start();
    let batch = worker.next().await.unwrap().unwrap();
    assert_eq!(batch.records.len(), 6);
    worker.done(&batch);
    let shrinks = async || {
        // If the node has lost this worker meanwhile, the six records come again.
        if let Ok(Some(Ok(again))) = tokio::time::timeout(Duration::from_millis(20), worker.next()).await
            && again.records.len() == 6
        {
            worker.done(&again);
        }
        let described = client.groups().describe(&stream, GROUP).await.ok()?;
        (described.shards[0].bytes_behind.abs_diff(all * 4 / 10) < 10).then_some(())
    };
    eventually("four of ten records are left", PATIENCE, shrinks).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shard_moves_when_the_records_in_hand_are_done_and_the_others_are_handled_once() -> anyhow::Result<()> {
    // The first worker handles nothing but what it has in hand.
    let (_cluster, client, stream) = cluster_with(2).await;
    client.groups().create(&stream, GROUP, GroupStart::TrimHorizon).await.unwrap();
    let records = || (0..200).map(|number| Record::new(format!("key-{}", number % 20), number.to_string())).collect();
    client.append(&stream, records()).await.unwrap();
    let mut first = client.consumer(&stream).group(GROUP).member("first").max_records(1).start();
    let mut in_hand = BTreeMap::new();
    while in_hand.len() < 2 {
        let batch = first.next().await.unwrap().unwrap();
        first.done(&batch);
        in_hand.insert(batch.shard, batch);
    }
    // All records of one shard may have been handled before the first one of the other.
    client.append(&stream, records()).await.unwrap();
    let started = std::time::Instant::now();
    let mut second = client.consumer(&stream).group(GROUP).member("second").start();
    let moved = tokio::time::timeout(PATIENCE, second.next()).await.unwrap().unwrap().unwrap();
    // After 30 s, the shard would move in any case.
    let waited = started.elapsed();
    anyhow::ensure!(waited < Duration::from_secs(29), "the shard waited for records that no worker has begun");
    let last = in_hand[&moved.shard].records[0].sequence_number;
    anyhow::ensure!(moved.records[0].sequence_number > last, "it is delivered twice");
    while let Ok(batch) = tokio::time::timeout(Duration::from_secs(1), first.next()).await {
        let batch = batch.unwrap().unwrap();
        anyhow::ensure!(batch.shard != moved.shard, "the first worker has lost it");
        first.done(&batch);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn every_record_is_delivered_in_order_through_splits_merges_and_failures() {
    const KEYS: usize = 32;
    let (mut cluster, client, stream) = cluster_with(3).await;
    client.groups().create(&stream, GROUP, GroupStart::TrimHorizon).await.unwrap();
    let (stop, handling) = (watch::Sender::new(false), Handling::default());
    let writing = tokio::spawn(write(cluster.client(), stream.clone(), KEYS, stop.subscribe()));

    let first = work(cluster.client(), &stream, "first", &handling);
    progress_of("first", &handling).await;
    let second = work(cluster.client(), &stream, "second", &handling);
    progress_of("second", &handling).await;

    client.streams().split(&stream, ShardId(0), None).await.unwrap();
    first.abort();
    let third = work(cluster.client(), &stream, "third", &handling);
    progress_of("third", &handling).await;
    let first = work(cluster.client(), &stream, "first", &handling);
    progress_of("first", &handling).await;

    let leader: NodeId = cluster.leader_of(&client, &stream, ShardId(1)).await.unwrap();
    cluster.node(leader).kill().unwrap();
    progress_of("second", &handling).await;
    cluster.node(leader).restart().await.unwrap();

    let which = ListShards { filter: ShardFilter::AtLatest, ..ListShards::default() };
    let mut open = client.streams().list_shards(&stream, which).await.unwrap();
    open.sort_by_key(|shard| shard.range.start());
    client.streams().merge(&stream, open[0].id, open[1].id).await.unwrap();
    second.abort();
    progress_of("third", &handling).await;

    stop.send_replace(true);
    let numbers = writing.await.unwrap();
    until_handled("every record is handled", &handling, |handled| distinct(handled) == KEYS * numbers as usize).await;
    first.abort();
    third.abort();
    let handled = handling.lock().unwrap().clone();
    println!("{numbers} numbers of {KEYS} keys, {} records handled", handled.len());
    check(&handled, KEYS, numbers);
    check_tokens(&handled, KEYS, numbers);
}

/// An upgrade restarts all nodes, and must not make workers repeat what they do.
#[tokio::test(flavor = "multi_thread")]
async fn no_record_comes_again_when_all_nodes_are_restarted_in_order() -> anyhow::Result<()> {
    let (mut cluster, client, stream) = cluster_with(4).await;
    client.groups().create(&stream, GROUP, GroupStart::TrimHorizon).await?;
    let (handling, stop) = (Handling::default(), watch::Sender::new(false));
    let writing = tokio::spawn(write(client.clone(), stream.clone(), 8, stop.subscribe()));
    let worker = work(client.clone(), &stream, "a", &handling);
    for node in [1, 2, 3] {
        progress_of("a", &handling).await;
        cluster.node(NodeId(node)).stop().await?;
        progress_of("a", &handling).await;
        cluster.node(NodeId(node)).restart().await?;
    }
    stop.send_replace(true);
    let numbers = writing.await?;
    let count = 8 * numbers as usize;
    until_handled("all records are handled", &handling, |handled| distinct(handled) == count).await;
    worker.abort();
    let handled = handling.lock().unwrap().clone();
    check(&handled, 8, numbers);
    anyhow::ensure!(handled.len() == count, "{} records came {} times", count, handled.len());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operator_learns_that_records_have_expired_of_which_a_group_has_handled_none() {
    let options = ClusterOptions::new(env!("CARGO_BIN_EXE_test-node")).nodes(1);
    let mut cluster = TestCluster::start(options.set("THALWEG_RETENTION_INTERVAL", "1s")).await.unwrap();
    let (client, stream): (_, StreamName) = (cluster.client(), "orders".parse().unwrap());
    cluster.create_stream(&stream, 1).await.unwrap();
    for group in ["fails", "idle"] {
        client.groups().create(&stream, group, GroupStart::TrimHorizon).await.unwrap();
    }
    client.append(&stream, vec![Record::new("key", "poison")]).await.unwrap();
    let mut worker = client.consumer(&stream).group("fails").member("a").start();
    assert_eq!(worker.next().await.unwrap().unwrap().records.len(), 1);
    drop(worker);
    let node = cluster.node(NodeId(1));
    assert!(node.stop().await.unwrap().success(), "{}", node.log_end());
    node.set(CLOCK_AHEAD_HOURS, "30");
    cluster.restart_all().await.unwrap();

    let client = cluster.client();
    for group in ["fails", "idle"] {
        let told = async || {
            let events = client.cluster().events(&ListEvents::default()).await.ok()?.events;
            let told = |what: &str| what.contains(group);
            events.iter().any(|event| event.kind == "group_lost_records" && told(&event.what)).then_some(())
        };
        eventually(&format!("the loss of {group} is an event"), PATIENCE, told).await.unwrap();
    }
}

/// When the adviser changes while new shards appear, the new one may give out a shard that a worker has just begun.
#[tokio::test(flavor = "multi_thread")]
async fn a_claim_on_the_advice_of_a_new_adviser_takes_a_shard_from_no_other_worker() {
    let (_cluster, client, stream) = cluster_with(1).await;
    let group = client.groups().create(&stream, GROUP, GroupStart::TrimHorizon).await.unwrap();
    let shard = Some(ShardRef { stream_id: client.streams().describe(&stream).await.unwrap().id.0, shard: 0 });
    let group = Some(GroupRef { group: group.name, generation: group.generation });
    let cursors = client.cursors(&stream, PATIENCE);
    let claim = async |member: &str, only_free| {
        let (group, member) = (group.clone(), member.to_owned());
        let request = ClaimCursorRequest { shard, group, member, only_free, ..Default::default() };
        cursors.claim(request).await.map(|cursor| cursor.token).map_err(|error| error.reason())
    };
    claim("one", true).await.unwrap();
    assert_eq!(claim("two", true).await, Err(Some(Reason::InUse)));
    let token = claim("one", true).await.expect("it has started again");
    let release = AdvanceCursorRequest { shard, group: group.clone(), token, release: true, ..Default::default() };
    cursors.advance(release).await.unwrap();
    assert!(claim("two", true).await.unwrap() > token);
    claim("one", false).await.expect("the adviser knows that `two` is gone");
}

/// Otherwise two nodes would give out the children of the shard, and two workers would get their first records.
#[tokio::test(flavor = "multi_thread")]
async fn the_leader_of_a_closed_shard_advises_no_more() {
    let (_cluster, client, stream) = cluster_with(2).await;
    let group = client.groups().create(&stream, GROUP, GroupStart::TrimHorizon).await.unwrap();
    let report = AdviseRequest {
        adviser_shard: Some(ShardRef { stream_id: client.streams().describe(&stream).await.unwrap().id.0, shard: 0 }),
        group: Some(GroupRef { group: group.name, generation: group.generation }),
        member: "one".to_owned(),
        state: MemberState::Working.into(),
        ..Default::default()
    };
    let cursors = client.cursors(&stream, PATIENCE);
    let advises = async |held_shards: &[u32], expected: &[u32]| {
        let report = AdviseRequest { held_shards: held_shards.to_vec(), ..report.clone() };
        (cursors.advise(report).await.ok()?.shards == expected).then_some(())
    };
    eventually("the member gets both shards", PATIENCE, async || advises(&[], &[0, 1]).await).await.unwrap();
    client.streams().split(&stream, ShardId(0), None).await.unwrap();
    eventually("it only keeps what it holds", PATIENCE, async || advises(&[1], &[1]).await).await.unwrap();
}

/// The next records of a worker, by their text.
async fn next_texts(client: &Client, stream: &StreamName, count: usize) -> Vec<String> {
    let mut worker = client.consumer(stream).group(GROUP).member("a").start();
    let mut texts = Vec::new();
    while texts.len() < count {
        let batch = tokio::time::timeout(PATIENCE, worker.next()).await.unwrap().unwrap().unwrap();
        texts.extend(batch.records.iter().map(|record| String::from_utf8(record.data.to_vec()).unwrap()));
        worker.done(&batch);
    }
    worker.leave().await;
    texts.sort();
    texts
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_that_starts_at_the_newest_records_gets_none_from_before() {
    let (_cluster, client, stream) = cluster_with(3).await;
    let write = async |text: &'static str| {
        let records = (0..20).map(|key| Record::new(format!("key-{key}"), text)).collect();
        client.append(&stream, records).await.unwrap();
    };
    write("before").await;
    client.groups().create(&stream, GROUP, GroupStart::Latest).await.unwrap();
    write("after").await;
    assert_eq!(next_texts(&client, &stream, 20).await, vec!["after"; 20]);
    write("before the move").await;
    client.groups().seek(&stream, GROUP, GroupStart::Latest).await.unwrap();
    write("after the move").await;
    assert_eq!(next_texts(&client, &stream, 20).await, vec!["after the move"; 20]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_can_be_moved_past_a_record_and_back_to_it_in_one_shard() {
    let (_cluster, client, stream) = cluster_with(2).await;
    client.groups().create(&stream, GROUP, GroupStart::TrimHorizon).await.unwrap();
    let record = |number: u32| Record::new("key", number.to_string());
    let written = client.append(&stream, (0..5).map(record).collect()).await.unwrap();
    let others = (0..20).map(|key| Record::new(format!("key-{key}"), "other")).collect();
    client.append(&stream, others).await.unwrap();
    next_texts(&client, &stream, 25).await;
    let position = written[2];
    let groups = client.groups();
    for (start, first) in
        [(ShardStart::At(position.sequence_number), 2), (ShardStart::After(position.sequence_number), 3)]
    {
        groups.seek_shard(&stream, GROUP, position.shard, start).await.unwrap();
        let described = groups.describe(&stream, GROUP).await.unwrap();
        let left = |shard: ShardId| described.shards.iter().find(|found| found.shard == shard).unwrap().records_behind;
        assert_eq!(left(ShardId(1 - position.shard.0)), 0, "the other shard stays where it was");
        let texts = next_texts(&client, &stream, left(position.shard) as usize).await;
        let numbers: Vec<String> = (first..5).map(|number| number.to_string()).collect();
        assert_eq!(texts.into_iter().filter(|text| text != "other").collect::<Vec<_>>(), numbers);
    }
}
