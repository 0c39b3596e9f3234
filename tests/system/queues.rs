//! Queues: no record is forgotten or comes again after its acknowledgement, and the counts are exact, while nodes are
//! killed and shards split and merge.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::time::Duration;

use thalweg_client::queue::{ReceiptFailure, ReceivedRecord};
use thalweg_client::queues::{QueueCounts, QueueSettings, QueueTiming, UpdateQueueRequest};
use thalweg_client::{
    Client, GroupStart, Queue, QueueRecord, Reason, Record, Rejection, ShardId, StreamName, Unhandled, WorkError,
};
use thalweg_proto::aggregated::{PackedRecord, pack};
use thalweg_test_cluster::{CLOCK_AHEAD_HOURS, ClusterOptions, TestCluster, eventually};

const PATIENCE: Duration = Duration::from_secs(180);
const HOUR: Duration = Duration::from_secs(3_600);
const WAIT: Duration = Duration::from_secs(1);

async fn cluster(nodes: u64, shards: u32) -> (TestCluster, Client, StreamName) {
    let options = ClusterOptions::new(env!("CARGO_BIN_EXE_test-node")).set("THALWEG_RETENTION_INTERVAL", "1s");
    let cluster = TestCluster::start(options.nodes(nodes)).await.unwrap();
    let (client, jobs) = (cluster.client().with_request_timeout(PATIENCE), "jobs".parse().unwrap());
    cluster.create_stream(&jobs, shards).await.unwrap();
    (cluster, client, jobs)
}

async fn create(client: &Client, stream: &StreamName, visibility: Duration, max_receives: u32) -> Queue {
    let settings =
        QueueSettings { visibility_ms: Some(visibility.as_millis() as u64), max_receives: Some(max_receives) };
    client.queues().create("crm", stream, settings, GroupStart::TrimHorizon).await.unwrap();
    client.queue("crm")
}

/// Writes each number as a record.
async fn write(client: &Client, stream: &StreamName, numbers: std::ops::Range<u32>) {
    let (producer, mut deliveries) = (client.producer(stream).delivery_deadline(PATIENCE).build(), Vec::new());
    for number in numbers {
        deliveries.push(producer.send(Record::new(format!("key{number}"), number.to_string())).await.unwrap());
    }
    for delivery in deliveries {
        delivery.await.unwrap();
    }
}

fn number(data: &[u8]) -> u32 {
    std::str::from_utf8(data).unwrap().parse().unwrap()
}

async fn receive(queue: &Queue, count: usize) -> Vec<ReceivedRecord> {
    let mut all = Vec::new();
    let receiving = async {
        while all.len() < count {
            let received = queue.receive((count - all.len()).min(500), WAIT).await;
            all.extend(received.map(|received| received.records).unwrap_or_default());
        }
    };
    tokio::time::timeout(PATIENCE, receiving).await.expect("the records come");
    all
}

fn receipts(records: &[ReceivedRecord]) -> Vec<String> {
    records.iter().map(|record| record.receipt.clone()).collect()
}

async fn ack(queue: &Queue, records: &[ReceivedRecord]) {
    let is_done = async || queue.ack(receipts(records)).await.ok()?.is_empty().then_some(());
    eventually("the records are acknowledged", PATIENCE, is_done).await.unwrap();
}

/// Visible records, those in flight, and dead letters, as soon as all shards answer.
async fn counts(client: &Client) -> [u64; 3] {
    let describe = async || {
        let described = client.queues().describe("crm").await.ok()?;
        described.counts.filter(|counts| described.unknown_shards.is_empty() && !counts.has_more_visible)
    };
    let QueueCounts { visible, in_flight, visible_dead_letters, in_flight_dead_letters, .. } =
        eventually("all shards answer", PATIENCE, describe).await.unwrap();
    [visible, in_flight, visible_dead_letters + in_flight_dead_letters]
}

#[tokio::test(flavor = "multi_thread")]
async fn counts_and_receipts_hold_when_the_leader_dies_and_when_all_nodes_do() {
    let (mut cluster, client, jobs) = cluster(3, 2).await;
    write(&client, &jobs, 0..600).await;
    let queue = create(&client, &jobs, HOUR, 6).await;
    write(&client, &jobs, 600..1_000).await;
    assert_eq!(counts(&client).await, [1_000, 0, 0]);

    let taken = receive(&queue, 300).await;
    ack(&queue, &taken[..100]).await;
    let give_up = Rejection::GiveUp { reason: "no such customer".to_owned() };
    let set_aside = async || queue.reject(receipts(&taken[100..110]), give_up.clone()).await.ok().map(drop);
    eventually("the records are set aside", PATIENCE, set_aside).await.unwrap();
    // A receive whose answer is lost hides records too, so the counts are compared with what they were.
    let before = counts(&client).await;
    assert_eq!((before[0] + before[1], before[2]), (890, 10));

    let leader = cluster.leader_of(&client, &jobs, ShardId(0)).await.unwrap();
    cluster.node(leader).kill().unwrap();
    assert_eq!(counts(&client).await, before);
    ack(&queue, &taken[110..200]).await;
    cluster.node(leader).restart().await.unwrap();
    cluster.kill_all().unwrap();
    cluster.restart_all().await.unwrap();
    assert_eq!(counts(&client).await, [before[0], before[1] - 90, 10]);

    let dead = receive(&queue.clone().dead_letters().visibility(WAIT), 1).await;
    assert_eq!(dead[0].reason, "no such customer");
    let numbers = |records: &[ReceivedRecord]| -> BTreeSet<u32> {
        records.iter().map(|received| number(&received.records[0].data)).collect()
    };
    let rest = receive(&queue, 200).await;
    assert!(numbers(&rest).is_disjoint(&numbers(&taken)), "they are done, dead or hidden");
}

#[tokio::test(flavor = "multi_thread")]
async fn workers_handle_each_record_while_nodes_die_and_shards_split_and_merge() {
    let (mut cluster, client, jobs) = cluster(3, 2).await;
    let queue = create(&client, &jobs, Duration::from_secs(5), 0).await;
    let (handled, (stop, stopped)) = (Mutex::new(BTreeSet::new()), tokio::sync::watch::channel(false));
    let handle = |received: QueueRecord| {
        let number = number(&received.record.data);
        std::future::ready(match number % 100 {
            7 => Err(Unhandled::Refused("poison")),
            8 if received.receive_count == 1 => Err(Unhandled::Failed("not yet")),
            _ => {
                handled.lock().unwrap().insert(number);
                Ok(())
            }
        })
    };
    let work = || {
        let mut stopped = stopped.clone();
        queue.run(20, async move { drop(stopped.wait_for(|stop| *stop).await) }, handle)
    };
    let trouble = async {
        for round in 0..3 {
            write(&client, &jobs, round * 1_000..round * 1_000 + 500).await;
            let node = cluster.nodes()[round as usize].id();
            cluster.node(node).kill().unwrap();
            write(&client, &jobs, round * 1_000 + 500..(round + 1) * 1_000).await;
            cluster.node(node).restart().await.unwrap();
            match round {
                0 => drop(client.streams().merge(&jobs, ShardId(0), ShardId(1)).await.unwrap()),
                1 => drop(client.streams().split(&jobs, ShardId(2), None).await.unwrap()),
                _ => {}
            }
        }
        let is_done = async || (counts(&client).await == [0, 0, 30]).then_some(());
        eventually("all records are done or dead", PATIENCE, is_done).await.unwrap();
        stop.send_replace(true);
    };
    let (one, other, ()) = tokio::join!(work(), work(), trouble);
    one.and(other).unwrap();
    let wanted: BTreeSet<u32> = (0..3_000).filter(|number| number % 100 != 7).collect();
    assert_eq!(*handled.lock().unwrap(), wanted);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_that_no_worker_finishes_becomes_a_dead_letter_and_can_be_restored() {
    let (_cluster, client, jobs) = cluster(1, 1).await;
    let queue = create(&client, &jobs, Duration::ZERO, 2).await;
    write(&client, &jobs, 0..1).await;
    let (first, second) = (receive(&queue, 1).await, receive(&queue, 1).await);
    assert_eq!(first[0].first_received_ms, second[0].first_received_ms);
    let is_dead = async || {
        let records = queue.receive(1, WAIT).await.ok()?.records;
        (records.is_empty() && counts(&client).await == [0, 0, 1]).then_some(())
    };
    eventually("the third receive sets it aside", PATIENCE, is_dead).await.unwrap();

    let dead = receive(&queue.clone().dead_letters(), 1).await;
    let mixed = vec!["nonsense".to_owned(), first[0].receipt.clone(), dead[0].receipt.clone()];
    let failed = queue.restore(mixed).await.unwrap();
    let failed: BTreeMap<_, _> = failed.iter().map(|failed| (failed.index, failed.failure())).collect();
    assert_eq!(failed, [(0, ReceiptFailure::Invalid), (1, ReceiptFailure::Invalid)].into());
    let again = receive(&queue.clone().visibility(HOUR), 1).await;
    assert_eq!((number(&again[0].records[0].data), again[0].receive_count), (0, 1));

    client.queues().seek("crm", GroupStart::Latest).await.unwrap();
    assert_eq!(queue.ack(receipts(&again)).await.unwrap()[0].failure(), ReceiptFailure::NotInFlight);
    assert_eq!(counts(&client).await, [0, 0, 0]);
    client.queues().delete("crm").await.unwrap();
    let ended = queue.run(1, std::future::pending(), async |_| Ok::<(), Unhandled<String>>(())).await;
    assert!(matches!(ended, Err(WorkError::Refused(error)) if error.reason == Reason::JobNotFound));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_queue_says_so_and_goes_on_when_records_are_done() {
    let (mut cluster, client, jobs) = cluster(1, 1).await;
    let queue = create(&client, &jobs, HOUR, 6).await;
    for _ in 0..13 {
        client.append(&jobs, vec![Record::new("k", "0"); 10_000]).await.unwrap();
    }
    let taken = Mutex::new(Vec::new());
    let fill = async {
        loop {
            let Ok(received) = queue.receive(500, WAIT).await else { continue };
            taken.lock().unwrap().extend(received.records.into_iter().take(1));
            if received.full {
                return;
            }
        }
    };
    tokio::time::timeout(PATIENCE, fill).await.unwrap();
    assert_eq!(counts(&client).await, [10_000, 120_000, 0]);
    let node = &cluster.nodes()[0];
    // The shard also remembers one producer.
    let expected = 19_200_000..19_201_000;
    let is_counted =
        async || crate::ageing::gauge(node, "memory_replicated_bytes").await.filter(|bytes| expected.contains(bytes));
    eventually("the open records count against the memory", PATIENCE, is_counted).await.unwrap();
    assert_eq!(client.queues().describe("crm").await.unwrap().full_shards, [0]);

    let taken = taken.into_inner().unwrap();
    ack(&queue, &taken[..3]).await;
    receive(&queue, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn records_that_always_come_again_do_not_starve_fresh_ones() {
    let (_cluster, client, jobs) = cluster(1, 1).await;
    let queue = create(&client, &jobs, Duration::ZERO, 0).await;
    client.append(&jobs, vec![Record::new("k", "0"), Record::new("k", "1")]).await.unwrap();
    let is_second = async || (number(&receive(&queue, 1).await[0].records[0].data) == 1).then_some(());
    eventually("the second record comes", PATIENCE, is_second).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn packed_records_come_one_by_one_under_one_receipt() {
    let (_cluster, client, jobs) = cluster(1, 1).await;
    let queue = create(&client, &jobs, Duration::ZERO, 0).await;
    let packed =
        ["1", "2"].map(|data| PackedRecord { partition_key: "k".into(), explicit_hash_key: None, data: data.into() });
    client.append(&jobs, vec![Record::new("k", pack(&packed))]).await.unwrap();
    let unpacked = QueueRecord::all_of(&receive(&queue, 1).await[0]).unwrap();
    assert_eq!(unpacked.iter().map(|job| number(&job.record.data)).collect::<Vec<_>>(), [1, 2]);
    assert_eq!(receive(&queue.whole_records(), 1).await[0].records[0].data, pack(&packed));
}

#[tokio::test(flavor = "multi_thread")]
async fn records_that_expire_leave_the_queue_and_the_others_are_counted_again() {
    let (mut cluster, client, jobs) = cluster(1, 1).await;
    let queue = create(&client, &jobs, HOUR, 6).await;
    let mut restart_ahead = async |hours: u32| {
        cluster.nodes()[0].stop().await.unwrap();
        cluster.nodes()[0].set(CLOCK_AHEAD_HOURS, &hours.to_string());
        cluster.restart_all().await.unwrap();
    };
    write(&client, &jobs, 0..10).await;
    receive(&queue, 3).await;
    restart_ahead(13).await;
    write(&client, &jobs, 10..15).await;
    assert_eq!(counts(&client).await, [15, 0, 0]);
    restart_ahead(26).await;
    let has_expired = async || (counts(&client).await == [5, 0, 0]).then_some(());
    eventually("the first records expire", PATIENCE, has_expired).await.unwrap();
    assert!(receive(&queue, 1).await.iter().all(|received| number(&received.records[0].data) >= 10));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_job_that_kills_its_worker_is_the_only_dead_letter_and_has_a_reason() {
    let (_cluster, client, jobs) = cluster(1, 4).await;
    write(&client, &jobs, 0..16).await;
    let queue = create(&client, &jobs, WAIT, 2).await;
    let (kill, done) = (tokio::sync::Notify::new(), Mutex::new(BTreeSet::new()));
    let handle = async |job: QueueRecord| {
        let number = number(&job.record.data);
        if number == 7 {
            kill.notify_one();
            std::future::pending::<()>().await;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
        done.lock().unwrap().insert(number);
        Ok::<_, Unhandled<String>>(())
    };
    let supervisor = async {
        loop {
            tokio::select! {
                ended = queue.run(16, std::future::pending(), &handle) => panic!("{ended:?}"),
                () = kill.notified() => {}
            }
        }
    };
    let is_empty = async || matches!(counts(&client).await, [0, 0, _]).then_some(());
    tokio::select! {
        () = supervisor => {}
        emptied = eventually("all jobs are done or dead", PATIENCE, is_empty) => emptied.unwrap(),
    }
    assert_eq!(counts(&client).await, [0, 0, 1]);
    assert_eq!(done.lock().unwrap().len(), 15);
    assert!(receive(&queue.dead_letters(), 1).await[0].reason.starts_with("no answer"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_fails_whole_batches_makes_a_dead_letter_only_of_the_bad_job() {
    let (_cluster, client, jobs) = cluster(1, 1).await;
    write(&client, &jobs, 0..12).await;
    let queue = create(&client, &jobs, HOUR, 2).await;
    let work = async || {
        let batch = queue.receive(100, WAIT).await.ok()?.records;
        assert!(batch.iter().all(|job| !job.alone), "no worker has to wait for its other jobs");
        if batch.iter().any(|job| number(&job.records[0].data) == 7) {
            queue.reject(receipts(&batch), Rejection::Failed { reason: "7".to_owned() }).await.unwrap();
        } else if !batch.is_empty() {
            ack(&queue, &batch).await;
        }
        matches!(counts(&client).await, [0, 0, _]).then_some(())
    };
    eventually("all jobs are done or dead", PATIENCE, work).await.unwrap();
    assert_eq!(counts(&client).await, [0, 0, 1]);
}

async fn set_timing(client: &Client, timing: QueueTiming) {
    let request = UpdateQueueRequest { queue: "crm".to_owned(), timing: Some(timing), ..Default::default() };
    client.queues().update(request).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_delayed_record_is_counted_as_such_and_comes_after_its_delay() {
    let (mut cluster, client, jobs) = cluster(1, 1).await;
    let queue = create(&client, &jobs, HOUR, 6).await;
    set_timing(&client, QueueTiming { delay_ms: Some(3_600_000), time_limit_ms: None }).await;
    write(&client, &jobs, 0..3).await;
    assert_eq!(queue.receive(9, WAIT).await.unwrap().records, []);
    let counted = client.queues().describe("crm").await.unwrap().counts.unwrap();
    assert_eq!(counted, QueueCounts { delayed: 3, ..QueueCounts::default() });
    let mut has_visible = async |records: u64| {
        assert_eq!(client.readers().health().await.unwrap().readers[0].records_behind, records);
        let metrics = cluster.nodes()[0].metrics().await.unwrap();
        assert!(metrics.contains(&format!("thalweg_queue_visible_records{{queue=\"crm\"}} {records}\n")));
    };
    has_visible(0).await;

    set_timing(&client, QueueTiming { delay_ms: Some(700), time_limit_ms: None }).await;
    assert_eq!(counts(&client).await, [3, 0, 0]);
    has_visible(3).await;
    write(&client, &jobs, 3..4).await;
    for job in receive(&queue, 4).await {
        assert!(job.first_received_ms >= job.records[0].arrived_ms + 700, "{job:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_handler_that_hangs_or_panics_fails_only_its_own_job() {
    let (_cluster, client, jobs) = cluster(1, 1).await;
    let queue = create(&client, &jobs, HOUR, 1).await;
    set_timing(&client, QueueTiming { delay_ms: None, time_limit_ms: Some(200) }).await;
    write(&client, &jobs, 0..3).await;
    let handle = async |job: QueueRecord| match number(&job.record.data) {
        0 => std::future::pending().await,
        1 => std::panic::resume_unwind(Box::new("one")),
        _ => Ok::<_, Unhandled<String>>(()),
    };
    let is_empty = async || (counts(&client).await == [0, 0, 2]).then_some(());
    queue.run(3, async { eventually("two are dead", PATIENCE, is_empty).await.unwrap() }, handle).await.unwrap();
    let reasons = Vec::from_iter(receive(&queue.dead_letters(), 2).await.into_iter().map(|letter| letter.reason));
    assert_eq!(reasons, ["the job has passed its time limit of 200ms", "the handler has panicked: one"]);
}
