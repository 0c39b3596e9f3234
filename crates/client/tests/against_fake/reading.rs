//! Pages read one at a time: what one node says of a moment is no answer, and reading again costs
//! no new watch of the routing.

use std::time::Duration;

use thalweg_client::{
    Client, Options, Position, ReadError, ReadOptions, ReadPage, Reason, Record, RoutingError, ShardId, StreamId,
    StreamName,
};
use tokio::time::Instant;

use crate::fake::Fake;

fn stream() -> StreamName {
    "s".parse().unwrap()
}

async fn read(client: &Client, shard: u32) -> Result<ReadPage, ReadError> {
    client.read_page(&stream(), ShardId(shard), Position::TrimHorizon, ReadOptions::default()).await
}

fn reason(error: &ReadError) -> Option<Reason> {
    match error {
        ReadError::Refused { error, .. } => Some(error.reason),
        _ => None,
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_has_not_heard_of_the_shard_or_stream_yet_does_not_fail_a_read() {
    for lagging in [Reason::ShardNotFound, Reason::StreamNotFound, Reason::CorruptData] {
        let fake = Fake::start(1);
        let client = fake.client();
        client.append(&stream(), vec![Record::new("k", "v")]).await.unwrap();
        fake.change(|world| world.read_refusals.extend([lagging; 3]));
        let page = read(&client, 0).await.unwrap();
        assert_eq!(page.records[0].data, "v", "{lagging}");
        assert_eq!(fake.look().read_requests, [1, 2, 3, 1], "{lagging}: another node is asked each time");
    }
}

#[tokio::test(start_paused = true)]
async fn a_read_of_a_shard_that_was_just_opened_waits_for_it() {
    let fake = Fake::start(1);
    let client = fake.client();
    let opening = async {
        tokio::time::sleep(Duration::from_millis(500)).await;
        fake.change(|world| world.split(0));
    };
    let (page, ()) = tokio::join!(read(&client, 2), opening);
    assert!(page.unwrap().records.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_read_of_a_stream_that_was_made_again_finds_the_new_one() {
    let fake = Fake::start(1);
    let client = fake.client();
    client.append(&stream(), vec![Record::new("k", "old")]).await.unwrap();
    assert_eq!(read(&client, 0).await.unwrap().records[0].data, "old");
    fake.look().create_again();
    fake.look().revision = 1;
    let telling = async {
        tokio::time::sleep(Duration::from_millis(200)).await;
        fake.change(|world| world.revision += 1);
    };
    let (page, ()) = tokio::join!(read(&client, 0), telling);
    assert!(page.unwrap().records.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_read_of_one_incarnation_gives_no_records_of_a_later_stream_of_that_name() {
    let fake = Fake::start(1);
    let client = fake.client();
    let read_of = async |id| {
        let options = ReadOptions { incarnation: Some(StreamId(id)), ..ReadOptions::default() };
        client.read_page(&stream(), ShardId(0), Position::TrimHorizon, options).await
    };
    let first = fake.look().stream_id;
    fake.client().append(&stream(), vec![Record::new("k", "old")]).await.unwrap();
    assert_eq!(read_of(first).await.unwrap().records[0].data, "old");
    fake.change(|world| world.create_again());
    fake.client().append(&stream(), vec![Record::new("k", "new")]).await.unwrap();
    let error = read_of(first).await.unwrap_err();
    assert!(matches!(error, ReadError::Routing(RoutingError::StreamNotFound { .. })), "{error:?}");
    assert_eq!(read_of(first + 1).await.unwrap().records[0].data, "new");
    // The client still has the image of the earlier stream.
    fake.look().create_again();
    assert!(read_of(first + 2).await.unwrap().records.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_deposed_leader_that_has_lost_the_others_does_not_keep_a_reader_at_empty_pages() {
    let fake = Fake::start(1);
    let client = fake.client();
    assert!(read(&client, 0).await.unwrap().records.is_empty());
    fake.change(|world| {
        world.cut_off = vec![1];
        world.move_leader(0, 2);
    });
    fake.client_of(["n2:1"]).append(&stream(), vec![Record::new("k", "v")]).await.unwrap();
    assert_eq!(read(&client, 0).await.unwrap().records[0].data, "v");
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(read(&client, 0).await.unwrap().records[0].data, "v");
    assert_eq!(fake.look().read_requests, [1, 1, 2, 2], "the routing was old, and is asked for again");
}

#[tokio::test(start_paused = true)]
async fn where_no_node_knows_what_is_newest_a_read_asks_one_more_and_seldom_for_the_routing() {
    let fake = Fake::start(1);
    let client = fake.client();
    read(&client, 0).await.unwrap();
    fake.change(|world| {
        world.heard_last = Some(world.image());
        world.cut_off = vec![1, 2, 3];
    });
    let began = Instant::now();
    for _ in 0..50 {
        let page = read(&client, 0).await.unwrap();
        assert!(page.records.is_empty() && page.millis_behind_latest > 0);
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    assert!(began.elapsed() < Duration::from_secs(6), "{:?}", began.elapsed());
    let world = fake.look();
    assert_eq!(world.read_requests.len(), 1 + 2 * 50);
    assert!(world.routing_watches <= 8, "{} watches", world.routing_watches);
}

#[tokio::test(start_paused = true)]
async fn a_shard_that_stays_unknown_is_reported_after_a_moment_and_within_the_deadline() {
    let fake = Fake::start(1);
    let began = Instant::now();
    let error = read(&fake.client(), 9).await.unwrap_err();
    assert_eq!(reason(&error), Some(Reason::ShardNotFound), "{error:?}");
    // A wait that would end after the bound is skipped.
    assert!((Duration::from_millis(700)..=Duration::from_secs(1)).contains(&began.elapsed()), "{:?}", began.elapsed());
    let hurried = Options { request_timeout: Duration::from_millis(300), ..fake.options(["n1:1", "n2:1", "n3:1"]) };
    let began = Instant::now();
    let error = read(&Client::connect(hurried).unwrap(), 9).await.unwrap_err();
    assert_eq!(reason(&error), Some(Reason::ShardNotFound), "{error:?}");
    assert!(began.elapsed() <= Duration::from_millis(300), "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn what_is_refused_for_good_is_not_asked_again() {
    let fake = Fake::start(1);
    fake.change(|world| world.read_refusals.push_back(Reason::InvalidArgument));
    let error = read(&fake.client(), 0).await.unwrap_err();
    assert_eq!((reason(&error), fake.look().read_requests.len()), (Some(Reason::InvalidArgument), 1));
}

#[tokio::test(start_paused = true)]
async fn reading_page_after_page_opens_one_watch_of_the_routing() {
    let fake = Fake::start(1);
    let client = fake.client();
    for _ in 0..20 {
        read(&client, 0).await.unwrap();
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    assert_eq!(fake.look().routing_watches, 1);
}

#[tokio::test(start_paused = true)]
async fn a_batch_larger_than_the_room_for_it_does_not_come_and_a_page_ends_after_so_many_records() {
    let fake = Fake::start(1);
    let client = fake.client();
    let large = vec![b'x'; 40_000];
    client.append(&stream(), vec![Record::new("k", large.clone())]).await.unwrap();
    client.append(&stream(), (0..10).map(|_| Record::new("k", "small")).collect()).await.unwrap();
    let within = async |from, bytes, records| {
        let options = ReadOptions { max_bytes: bytes, ..ReadOptions::default() };
        client.read_page_within(&stream(), ShardId(0), from, options, records).await.unwrap()
    };
    for room in [10_000, 30_000, 39_999] {
        assert_eq!(within(Position::TrimHorizon, room, 100).await, None, "{room}");
    }
    assert_eq!(fake.look().read_requests, [1, 1, 1], "no other node is asked for the same");
    let first = within(Position::TrimHorizon, 41_000, 1).await.unwrap();
    assert_eq!((first.records.len(), first.records[0].data.len()), (1, large.len()));
    let second = within(Position::Index(first.next_index), 1_000, 4).await.unwrap();
    assert_eq!(second.records.len(), 4);
    assert_eq!(second.next_index, first.next_index, "it goes on at the batch that was cut");
    assert!(second.millis_behind_latest > 0 && second.end.is_none());
    let whole = within(Position::Index(first.next_index), 1_000, 10).await.unwrap();
    assert_eq!((whole.records.len(), whole.next_index > first.next_index), (10, true));
}

/// The connection stays open, as it does when a machine loses power or its disk hangs.
#[tokio::test(start_paused = true)]
async fn a_read_waits_for_a_silent_leader_only_until_another_one_is_elected() {
    let fake = Fake::start(1);
    let client = fake.client();
    client.append(&stream(), vec![Record::new("k", "v")]).await.unwrap();
    fake.change(|world| world.silent = vec![1]);
    let electing = async {
        tokio::time::sleep(Duration::from_secs(1)).await;
        fake.change(|world| world.move_leader(0, 3));
        Instant::now()
    };
    let (page, elected_at) = tokio::join!(read(&client, 0), electing);
    assert_eq!(page.unwrap().records[0].data, "v");
    assert!(elected_at.elapsed() < Duration::from_millis(200), "{:?}", elected_at.elapsed());
    assert_eq!(fake.look().read_requests, [1, 3]);
}
