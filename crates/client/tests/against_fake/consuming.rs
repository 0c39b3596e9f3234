//! What a consumer promises, over gRPC: every record once, parents before children, resumable.

use std::collections::HashMap;
use std::time::Duration;

use thalweg_client::{
    Client, ConsumeError, ConsumedRecord, Consumer, EndPosition, Record, RoutingError, StartPosition, StreamName,
    UnixMillis,
};
use thalweg_proto::aggregated::{PackedRecord, pack};
use thalweg_proto::errors::Reason;
use tokio::time::{Instant, timeout};

use crate::fake::Fake;
use crate::fake::world::ARRIVED;

fn stream() -> StreamName {
    "s".parse().unwrap()
}

fn records(serials: std::ops::Range<u64>) -> Vec<Record> {
    serials.map(|serial| Record::new(format!("key-{}", serial % 16), serial.to_string())).collect()
}

async fn write(client: &Client, serials: std::ops::Range<u64>) {
    for serial in serials.step_by(5) {
        client.append(&stream(), records(serial..serial + 5)).await.unwrap();
    }
}

async fn begin(client: &Client, start: StartPosition) -> Consumer {
    client.consumer(&stream()).from(start).start().await.unwrap()
}

/// Takes exactly `count` records, then makes sure that no more come.
async fn take(consumer: &mut Consumer, count: usize) -> Vec<ConsumedRecord> {
    let mut taken = Vec::new();
    while taken.len() < count {
        let batch = timeout(Duration::from_secs(60), consumer.next()).await.expect("records come");
        taken.extend(batch.unwrap().unwrap().records);
    }
    while let Ok(batch) = timeout(Duration::from_secs(20), consumer.next()).await {
        let more = batch.unwrap().unwrap().records;
        assert!(more.is_empty(), "unexpected {more:?}");
    }
    assert_eq!(taken.len(), count);
    taken
}

fn serial(record: &ConsumedRecord) -> u64 {
    std::str::from_utf8(&record.data).unwrap().parse().unwrap()
}

/// Exactly the records `serials`, in order of each key, each at the place where it was written.
fn check(fake: &Fake, taken: &[ConsumedRecord], serials: std::ops::Range<u64>) {
    let mut last = HashMap::new();
    for record in taken {
        let before = last.insert(record.partition_key.clone(), serial(record));
        assert!(before.is_none_or(|before| before < serial(record)), "{record:?} came after {before:?}");
    }
    let mut all: Vec<u64> = taken.iter().map(serial).collect();
    all.sort_unstable();
    assert_eq!(all, serials.collect::<Vec<_>>());
    let written: HashMap<_, _> = fake.look().records().into_iter().collect();
    assert!(taken.iter().all(|record| written[&record.sequence_number].data == record.data));
}

#[tokio::test(start_paused = true)]
async fn parents_are_read_to_their_end_before_children_through_splits_and_merges() {
    let fake = Fake::start(2);
    let client = fake.client();
    write(&client, 0..50).await;
    fake.change(|world| world.split(0));
    write(&client, 50..100).await;
    fake.change(|world| world.merge(1));
    let mut consumer = begin(&client, StartPosition::TrimHorizon).await;
    let writing = async {
        write(&client, 100..150).await;
        fake.change(|world| world.split(1));
        write(&client, 150..200).await;
        fake.change(|world| world.merge(0));
        write(&client, 200..250).await;
    };
    let (taken, ()) = tokio::join!(take(&mut consumer, 250), writing);
    check(&fake, &taken, 0..250);
}

#[tokio::test(start_paused = true)]
async fn broken_tails_neither_skip_nor_repeat() {
    let fake = Fake::start(2);
    fake.change(|world| {
        world.tail_pages_max = Some(2);
        world.repeat_pages = true;
    });
    let client = fake.client();
    let mut consumer = begin(&client, StartPosition::TrimHorizon).await;
    let writing = async {
        for start in (0..200).step_by(20) {
            write(&client, start..start + 20).await;
            fake.network.cut(1 + start % 3);
            fake.change(|world| world.move_leader(start as usize / 20, 1 + start % 3));
        }
    };
    let (taken, ()) = tokio::join!(take(&mut consumer, 200), writing);
    check(&fake, &taken, 0..200);
}

#[tokio::test(start_paused = true)]
async fn latest_begins_with_what_is_written_after_start() {
    let fake = Fake::start(2);
    let client = fake.client();
    write(&client, 0..20).await;
    let mut consumer = begin(&client, StartPosition::Latest).await;
    write(&client, 20..40).await;
    check(&fake, &take(&mut consumer, 20).await, 20..40);
}

#[tokio::test(start_paused = true)]
async fn a_checkpoint_resumes_without_gap_or_repeat_across_a_split() {
    let fake = Fake::start(1);
    let client = fake.client();
    let mut first = begin(&client, StartPosition::Latest).await;
    write(&client, 0..30).await;
    let mut taken = first.next().await.unwrap().unwrap().records;
    let checkpoint = first.checkpoint().clone();
    drop(first);
    fake.change(|world| world.split(0));
    write(&client, 30..60).await;
    let mut second = begin(&client, StartPosition::Resume(checkpoint)).await;
    let rest = 60 - taken.len();
    taken.extend(take(&mut second, rest).await);
    check(&fake, &taken, 0..60);
    assert!(second.checkpoint().shards().all(|(shard, _)| second.checkpoint().created(shard).is_some()));
}

#[tokio::test(start_paused = true)]
async fn a_checkpoint_of_a_deleted_stream_is_refused_by_one_made_again() {
    let fake = Fake::start(1);
    let client = fake.client();
    write(&client, 0..10).await;
    let mut first = begin(&client, StartPosition::TrimHorizon).await;
    take(&mut first, 10).await;
    let checkpoint = first.checkpoint().clone();
    fake.change(|world| world.create_again());
    let error = loop {
        if let Err(error) = first.next().await.expect("an error comes before the end") {
            break error;
        }
    };
    assert!(matches!(error, ConsumeError::Routing(RoutingError::StreamNotFound { .. })), "{error:?}");
    let resumed = fake.client().consumer(&stream()).from(StartPosition::Resume(checkpoint)).start().await;
    let error = resumed.unwrap_err();
    assert!(matches!(error, ConsumeError::OtherStream { .. }), "{error:?}");
}

#[tokio::test(start_paused = true)]
async fn a_checkpoint_is_not_refused_because_nodes_know_only_the_stream_before() {
    let fake = Fake::start(1);
    let before = fake.look().image();
    fake.change(|world| world.create_again());
    let client = fake.client();
    write(&client, 0..10).await;
    let mut first = begin(&client, StartPosition::TrimHorizon).await;
    take(&mut first, 10).await;
    let checkpoint = StartPosition::Resume(first.checkpoint().clone());
    fake.change(|world| world.heard_last = Some(before));
    fake.change(|world| world.cut_off = vec![1, 2]);
    begin(&fake.client(), checkpoint.clone()).await;
    fake.change(|world| world.cut_off = vec![1, 2, 3]);
    let error = fake.client().consumer(&stream()).from(checkpoint).start().await.unwrap_err();
    assert!(matches!(error, ConsumeError::Routing(RoutingError::Unreachable { .. })), "{error:?}");
}

#[tokio::test(start_paused = true)]
async fn children_are_read_although_the_node_that_tells_the_routing_has_lost_the_others() {
    let fake = Fake::start(1);
    fake.change(|world| world.move_leader(0, 2));
    let client = fake.client();
    write(&client, 0..10).await;
    let mut consumer = begin(&client, StartPosition::TrimHorizon).await;
    fake.change(|world| world.cut_off = vec![1]);
    fake.change(|world| world.split(0));
    write(&fake.client_of(["n2:1"]), 10..20).await;
    check(&fake, &take(&mut consumer, 20).await, 0..20);
}

#[tokio::test(start_paused = true)]
async fn a_silent_connection_is_left() {
    let fake = Fake::start(1);
    let client = fake.client();
    let mut consumer = begin(&client, StartPosition::TrimHorizon).await;
    write(&client, 0..5).await;
    assert_eq!(consumer.next().await.unwrap().unwrap().records.len(), 5);
    fake.change(|world| world.silent = vec![1]);
    fake.change(|world| world.move_leader(0, 2));
    write(&client, 5..10).await;
    let began = Instant::now();
    assert_eq!(consumer.next().await.unwrap().unwrap().records.len(), 5);
    assert!(began.elapsed() < Duration::from_secs(12), "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_consumer_that_is_not_read_holds_a_bounded_number_of_bytes() {
    let fake = Fake::start(1);
    let client = fake.client();
    let large = |_| Record::new("k", vec![1; 500_000]);
    for _ in 0..40 {
        client.append(&stream(), (0..2).map(large).collect()).await.unwrap();
    }
    let builder = client.consumer(&stream()).from(StartPosition::TrimHorizon).max_buffered_bytes(2_000_000);
    let mut consumer = builder.start().await.unwrap();
    tokio::time::sleep(Duration::from_secs(30)).await;
    // Of 40 MB: what the consumer holds, and what HTTP/2's window lets travel (8 MiB) with the
    // pages around both.
    let tailed_bytes = fake.look().tailed_bytes;
    assert!(tailed_bytes < 18_000_000, "{tailed_bytes}");
    assert_eq!(take(&mut consumer, 80).await.len(), 80, "waiting for room loses nothing");
}

#[tokio::test(start_paused = true)]
async fn a_missing_stream_is_reported() {
    let client = Fake::start(1).client();
    let error = client.consumer(&"other".parse().unwrap()).start().await.unwrap_err();
    assert!(matches!(error, ConsumeError::Routing(_)), "{error:?}");
}

#[tokio::test(start_paused = true)]
async fn what_the_producer_library_packs_comes_as_user_records_or_whole() {
    let packed = |key: &str, data: &'static str| PackedRecord {
        partition_key: key.into(),
        explicit_hash_key: None,
        data: data.into(),
    };
    let aggregate = pack(&[packed("customer-7", "one"), packed("customer-9", "two")]);
    let client = Fake::start(1).client();
    client.append(&stream(), vec![Record::new("a", aggregate.clone()), Record::new("k", "alone")]).await.unwrap();

    let builder = client.consumer(&stream()).from(StartPosition::TrimHorizon);
    let mut whole = builder.clone().whole_records().start().await.unwrap();
    let records = take(&mut whole, 2).await;
    assert_eq!(records[0].data, aggregate, "a record as it lies in its shard");

    let unpacked = take(&mut begin(&client, StartPosition::TrimHorizon).await, 3).await;
    let said: Vec<_> = unpacked.iter().map(|one| (&*one.partition_key, &one.data[..])).collect();
    assert_eq!(said, [("customer-7", &b"one"[..]), ("customer-9", b"two"), ("k", b"alone")]);
    assert_eq!(unpacked[1].sequence_number, records[0].sequence_number);
    assert_eq!(unpacked[2], records[1]);

    let mut consumer = builder.start_user_records().await.unwrap();
    let before = consumer.checkpoint().clone();
    let mut read = Vec::new();
    while read.len() < 3 {
        read.extend(consumer.next().await.unwrap().unwrap().records);
    }
    let said: Vec<_> = read.iter().map(|one| (&*one.partition_key, &one.data[..], one.sub_sequence_number)).collect();
    let expected: [(&str, &[u8], _); 3] =
        [("customer-7", b"one", Some(0)), ("customer-9", b"two", Some(1)), ("k", b"alone", None)];
    assert_eq!(said, expected);
    assert_eq!(read[0].sequence_number, records[0].sequence_number);
    assert_eq!(read[1].sequence_number, records[0].sequence_number);

    // Checkpoints are those of whole records, so a stop within an aggregate repeats it.
    let mut again = begin(&client, StartPosition::Resume(before)).await;
    assert_eq!(take(&mut again, 3).await, unpacked);
}

#[tokio::test(start_paused = true)]
async fn a_packed_record_without_records_is_passed_over() {
    // A table with one partition key, and nothing that has it.
    let empty: &[u8] = b"\xf3\x89\x9a\xc2\x0a\x01k\x6d\x44\x22\x0b\x0e\xea\xc8\xbc\xfd\x28\xa2\x81\x07\xa9\x6f\xf4";
    let client = Fake::start(1).client();
    client.append(&stream(), vec![Record::new("a", empty)]).await.unwrap();
    let mut consumer = begin(&client, StartPosition::TrimHorizon).await;
    let next = tokio::time::timeout(Duration::from_secs(5), consumer.next()).await;
    assert!(next.is_err(), "{next:?}");
    client.append(&stream(), vec![Record::new("a", "alone")]).await.unwrap();
    assert_eq!(consumer.next().await.unwrap().unwrap().records[0].data, "alone");
}

/// All records up to the end of a consumer that has one.
async fn rest(mut consumer: Consumer) -> Vec<ConsumedRecord> {
    let mut taken = Vec::new();
    while let Some(batch) = timeout(Duration::from_secs(60), consumer.next()).await.expect("it ends") {
        taken.extend(batch.unwrap().records);
    }
    taken
}

#[tokio::test(start_paused = true)]
async fn exactly_the_newest_records_are_returned_through_a_split_and_within_a_batch() {
    let fake = Fake::start(1);
    let client = fake.client();
    write(&client, 0..30).await;
    fake.change(|world| world.split(0));
    write(&client, 30..50).await;
    for last in [1, 7, 23, 50, 100] {
        let newest = client.consumer(&stream()).last(last).until(EndPosition::Now).start().await.unwrap();
        let taken = rest(newest).await;
        assert_eq!(taken.len(), last.min(50) as usize);
        if last >= 20 {
            check(&fake, &taken, 50 - u64::from(last.min(50))..50);
        }
    }
    let mut followed = client.consumer(&stream()).last(23).start().await.unwrap();
    write(&client, 50..60).await;
    check(&fake, &take(&mut followed, 33).await, 27..60);
}

#[tokio::test(start_paused = true)]
async fn a_consumer_ends_at_its_end_also_if_another_one_continues_it() {
    let fake = Fake::start(2);
    let client = fake.client();
    write(&client, 0..60).await;
    let mut first = client.consumer(&stream()).last(53).until(EndPosition::Now).start().await.unwrap();
    write(&client, 60..80).await;
    let mut taken = first.next().await.unwrap().unwrap().records;
    let (ends, start) = (first.ends().unwrap().clone(), StartPosition::Resume(first.checkpoint().clone()));
    let second = client.consumer(&stream()).from(start).until(EndPosition::SameAs(ends));
    let second = first.skips().fold(second, |second, (shard, skip)| second.skip(shard, skip));
    taken.extend(rest(second.start().await.unwrap()).await);
    assert_eq!(taken.len(), 53);
    assert!(taken.iter().all(|record| serial(record) < 60));
}

#[tokio::test(start_paused = true)]
async fn a_consumer_ends_before_the_records_of_a_time() {
    let fake = Fake::start(2);
    let client = fake.client();
    write(&client, 0..20).await;
    for (time, count) in [(ARRIVED.0, 0), (ARRIVED.0 + 1, 20)] {
        let consumer = client.consumer(&stream()).from(StartPosition::TrimHorizon);
        let consumer = consumer.until(EndPosition::Before(UnixMillis(time))).start().await.unwrap();
        assert_eq!(rest(consumer).await.len(), count);
    }
}

#[tokio::test(start_paused = true)]
async fn a_distant_consumer_streams_up_to_its_end_and_pages_only_if_tails_keep_failing() {
    for refusals in [0, 10_000] {
        let fake = Fake::start(1);
        fake.look().routing_delay = Some(Duration::from_millis(50));
        fake.look().tail_refusals.resize(refusals, Reason::Unavailable);
        let client = fake.client();
        write(&client, 0..100).await;
        let all = client.consumer(&stream()).from(StartPosition::TrimHorizon);
        let ends = all.clone().until(EndPosition::Now).start().await.unwrap().ends().cloned().unwrap();
        write(&client, 100..120).await;
        fake.look().read_requests.clear();
        let mut consumer = all.until(EndPosition::SameAs(ends)).start().await.unwrap();
        let mut serials = Vec::new();
        while let Some(batch) = consumer.next().await {
            serials.extend(batch.unwrap().records.iter().map(serial));
        }
        assert_eq!(serials, Vec::from_iter(0..100));
        assert_eq!(fake.look().read_requests.is_empty(), refusals == 0);
    }
}
