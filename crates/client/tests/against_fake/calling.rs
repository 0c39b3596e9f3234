//! Calls to any node: which are repeated, and where.

use std::time::Duration;

use thalweg_client::{
    CallError, Charge, Client, ConnectError, CreateStream, GroupStart, ListEvents, ListShards, NewAccessKey, NodeId,
    Options, Position, ProduceError, ReadOptions, Reason, Record, Refusal, Secret, ShardId, ShardLimits, ShardStart,
    StreamId, StreamMode, StreamName, StreamPatch, wire,
};
use thalweg_proto::v1::ProducerTag;
use thalweg_types::BatchBuilder;
use tokio::time::Instant;

use crate::fake::Fake;

fn stream() -> StreamName {
    "s".parse().unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_call_finds_a_node_that_is_up() {
    let fake = Fake::start(1);
    fake.stop(1);
    fake.stop(2);
    let described = fake.client().streams().describe(&stream()).await.unwrap();
    assert_eq!(described.name, stream());
}

#[tokio::test(start_paused = true)]
async fn nodes_that_the_cluster_named_are_asked_when_the_endpoints_are_gone() {
    let fake = Fake::start(1);
    let client = fake.client_of(["n1:1"]);
    client.cluster().describe().await.unwrap();
    fake.stop(1);
    client.streams().describe(&stream()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_node_that_does_not_say_what_it_confirms_confirms_nothing() {
    let fake = Fake::start(1);
    fake.change(|world| world.confirmed_revision = 17);
    assert_eq!(fake.client().cluster().confirmed_revision().await.unwrap(), 17);
    fake.change(|world| world.confirmed_revision = 0);
    let error = fake.client().cluster().confirmed_revision().await.unwrap_err();
    assert!(matches!(error, CallError::BadAnswer(_)), "{error:?}");
}

#[tokio::test(start_paused = true)]
async fn a_creation_of_unknown_outcome_is_not_repeated() {
    let fake = Fake::start(1);
    let error = fake.client().streams().create(&"new".parse().unwrap(), CreateStream::default()).await.unwrap_err();
    assert!(error.perhaps_applied(), "{error:?}");
    assert_eq!(fake.look().create_attempts, 1);
}

#[tokio::test(start_paused = true)]
async fn a_creation_that_is_refused_until_the_deadline_is_known_not_to_be_applied() {
    for delay_ms in (100..240).step_by(10) {
        let fake = Fake::start(1);
        fake.change(|world| world.create_refused_after = Some(Duration::from_millis(delay_ms)));
        let error = fake.client().streams().create(&stream(), CreateStream::default()).await.unwrap_err();
        assert!(!error.perhaps_applied() && fake.look().create_attempts > 1, "{delay_ms} ms: {error:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_refusal_is_final_and_names_its_reason() {
    let fake = Fake::start(1);
    let error = fake.client().streams().describe(&"other".parse().unwrap()).await.unwrap_err();
    assert_eq!((error.reason(), error.perhaps_applied()), (Some(Reason::StreamNotFound), false));
    assert!(!fake.client().streams().exists(&"other".parse().unwrap()).await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn without_any_node_a_call_ends_at_its_deadline() {
    let fake = Fake::start(1);
    (1..=3).for_each(|node| fake.network.stop(node));
    let began = Instant::now();
    let error = fake.client().streams().describe(&stream()).await.unwrap_err();
    assert!(matches!(error, CallError::Unreachable { .. }), "{error:?}");
    assert!(began.elapsed() <= Duration::from_secs(11));
}

#[tokio::test(start_paused = true)]
async fn shards_are_listed_across_pages() {
    let shards = Fake::start(5).client().streams().list_shards(&stream(), ListShards::default()).await.unwrap();
    assert_eq!(shards.iter().map(|shard| shard.id.0).collect::<Vec<_>>(), [0, 1, 2, 3, 4]);
}

#[tokio::test(start_paused = true)]
async fn a_page_is_read_from_whoever_leads() {
    let fake = Fake::start(1);
    let client = fake.client();
    client.append(&stream(), vec![Record::new("k", "v")]).await.unwrap();
    fake.change(|world| world.move_leader(0, 3));
    let page = client.read_page(&stream(), ShardId(0), Position::TrimHorizon, ReadOptions::default()).await.unwrap();
    assert_eq!(page.records[0].data, "v");
    let next = Position::Index(page.next_index);
    let page = client.read_page(&stream(), ShardId(0), next, ReadOptions::default()).await.unwrap();
    assert!(page.records.is_empty() && page.end.is_none());
}

#[tokio::test(start_paused = true)]
async fn a_change_of_settings_is_repeated_with_the_incarnation_and_the_rules_that_were_asked() {
    let fake = Fake::start(1);
    let patch = StreamPatch { mode: Some(StreamMode::OnDemand), ..StreamPatch::default() };
    let streams = fake.client().streams().incarnation(StreamId(7)).kinesis_rules();
    streams.update(&stream(), &patch).await.unwrap();
    let updates = fake.look().updates.clone();
    assert_eq!(updates.len(), 2, "the first answer was lost");
    for request in updates {
        assert_eq!((request.stream_id, request.kinesis_rules), (7, true));
        assert_eq!(wire::patch(request.patch.unwrap()).unwrap(), patch);
    }
}

#[tokio::test(start_paused = true)]
async fn a_refusal_of_the_catalog_arrives_whole() {
    let error = Fake::start(1).client().streams().register_consumer(&stream(), "c", [].into()).await.unwrap_err();
    assert_eq!(error.refusal(), Some(Refusal::ConsumerLimit { stream: stream(), limit: 20 }));
    assert_eq!(error.reason(), Some(Reason::LimitExceeded));
    let other = Fake::start(1).client().streams().describe(&"other".parse().unwrap()).await.unwrap_err();
    assert_eq!(other.refusal(), None, "not every refusal is the catalog's");
}

#[tokio::test(start_paused = true)]
async fn a_secret_is_revealed_but_never_printed() {
    let wanted = NewAccessKey { description: "ci".to_owned(), ..NewAccessKey::default() };
    let key = Fake::start(1).client().cluster().create_access_key(wanted).await.unwrap();
    assert_eq!((&*key.id, key.secret.reveal(), &*key.description), ("drawn", "hush", "ci"));
    assert!(!format!("{key:?}").contains("hush"));
}

#[test]
fn endpoints_are_checked_before_anything_is_sent() {
    assert_eq!(Client::connect(Options::new([""; 0])).unwrap_err(), ConnectError::NoEndpoint);
    let given = "localhost".to_owned();
    assert_eq!(Client::connect(Options::new(["localhost"])).unwrap_err(), ConnectError::BadEndpoint { given });
}

#[tokio::test(start_paused = true)]
async fn an_endpoint_may_be_the_url_that_other_tools_take() {
    let fake = Fake::start(1);
    fake.client_of(["http://n1:1/\r"]).streams().describe(&stream()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_key_that_a_cluster_of_an_earlier_version_did_not_restrict_is_not_given_out() {
    let fake = Fake::start(1);
    let calls = fake.client().cluster();
    let wanted = |id: Option<&str>, allowed: Option<&str>| NewAccessKey {
        import: id.map(|id| (id.to_owned(), Secret::new("known"))),
        allowed: allowed.map(|action| [action.to_owned()].into()),
        ..NewAccessKey::default()
    };
    for allowed in [None, Some("List*")] {
        assert!(calls.create_access_key(wanted(None, allowed)).await.is_ok(), "{allowed:?}");
        fake.look().access_keys.clear();
    }
    fake.look().restricts_keys = false;
    for id in [None, Some("theirs")] {
        let error = calls.create_access_key(wanted(id, Some("List*"))).await.unwrap_err();
        assert!(!error.perhaps_applied() && error.to_string().contains("has therefore been deleted"), "{error}");
        assert_eq!(fake.look().access_keys.len(), 0, "no request can be signed with it");
    }
    calls.create_access_key(wanted(Some("theirs"), None)).await.unwrap();
    let error = calls.create_access_key(wanted(Some("theirs"), Some("List*"))).await.unwrap_err();
    assert!(!error.perhaps_applied(), "{error}");
    assert_eq!(fake.look().access_keys.len(), 1, "what was there before is not taken away");
}

#[tokio::test(start_paused = true)]
async fn what_takes_long_is_waited_for_as_long_as_was_asked() {
    let client = Fake::start(1).client();
    let begun = Instant::now();
    client.with_request_timeout(Duration::from_secs(60)).cluster().remove(NodeId(3)).await.unwrap();
    assert!((58..60).contains(&begun.elapsed().as_secs()), "{:?}", begun.elapsed());
    let wanted = ListEvents { wait: Duration::from_secs(5), ..ListEvents::default() };
    let page = client.cluster().events(&wanted).await.unwrap();
    assert!(page.events.is_empty(), "nothing happened, which is no error");
}

#[tokio::test(start_paused = true)]
async fn why_no_node_can_be_reached_is_known_until_one_is() {
    let fake = Fake::start(1);
    let client = fake.client_of(["n1:1"]);
    assert_eq!(client.connection_trouble(), None);
    fake.stop(1);
    client.with_request_timeout(Duration::from_secs(2)).streams().describe(&stream()).await.unwrap_err();
    let trouble = client.connection_trouble().unwrap();
    assert!(trouble.contains("cannot connect to n1:1"), "{trouble}");
}

#[tokio::test(start_paused = true)]
async fn patience_covers_the_time_that_connecting_takes() {
    let fake = Fake::start(1);
    let request_timeout = Duration::from_millis(400);
    let client = Client::connect(Options { request_timeout, ..fake.options(["n2:1", "n1:1", "n3:1"]) }).unwrap();
    client.routing(&stream()).known(request_timeout).await.unwrap();
    for node in 1..=3 {
        fake.network.hang(node);
    }
    let (limits, charge) = (ShardLimits::default(), Charge { reads: true, ..Charge::default() });
    let begun = Instant::now();
    let timeout = Duration::from_millis(300);
    client.charge(&stream(), ShardId(0), &limits, charge, timeout).await.unwrap_err();
    assert!(begun.elapsed() <= timeout, "charged for {:?}", begun.elapsed());
    let begun = Instant::now();
    let read = client.read_page(&stream(), ShardId(0), Position::TrimHorizon, ReadOptions::default()).await;
    assert!(read.is_err() && begun.elapsed() <= request_timeout, "read for {:?}", begun.elapsed());
    let begun = Instant::now();
    client.cluster().describe().await.unwrap_err();
    assert!(begun.elapsed() <= request_timeout, "described for {:?}", begun.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_client_that_all_nodes_refuse_hears_so_at_once() {
    let fake = Fake::start(1);
    fake.look().refuses_strangers = true;
    // A node that does not answer does not keep the others' refusal from the caller.
    fake.network.stop(3);
    let (client, begun) = (fake.client(), Instant::now());
    let delivery = client.producer(&stream()).build().send(Record::new("k", "v")).await.unwrap();
    let error = delivery.await.unwrap_err();
    assert!(matches!(&error, ProduceError::Refused(error) if error.message == "not from there"), "{error:?}");
    let error = client.consumer(&stream()).start().await.unwrap_err();
    assert_eq!(error.to_string(), "not from there");
    let error =
        client.read_page(&stream(), ShardId(0), Position::TrimHorizon, ReadOptions::default()).await.unwrap_err();
    assert_eq!(error.to_string(), "not from there");
    assert!(begun.elapsed() < Duration::from_secs(2), "after {:?}", begun.elapsed());

    let producer = client.producer(&stream()).build();
    fake.look().refuses_strangers = false;
    let written = async {
        while producer.send(Record::new("k", "v")).await.unwrap().await.is_err() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(10), written).await.expect("the client goes on asking");
}

/// The fake describes its cluster as the first release does.
#[tokio::test(start_paused = true)]
async fn a_request_is_not_sent_to_a_node_that_would_ignore_one_of_its_fields() {
    let fake = Fake::start(1);
    let client = fake.client();
    let start = ShardStart::Common(GroupStart::Latest);
    let patch = StreamPatch { replication: Some(1), ..StreamPatch::default() };
    for refused in [
        client.groups().create_filtered(&stream(), "g", GroupStart::Latest, "a = 1").await.unwrap_err(),
        client.groups().seek_shard(&stream(), "g", ShardId(0), start).await.unwrap_err(),
        client.groups().preview_seek_shard(&stream(), "g", ShardId(0), start).await.unwrap_err(),
        client.streams().update(&stream(), &patch).await.unwrap_err(),
        client
            .cluster()
            .create_access_key_for(NewAccessKey::default(), Some(["a*".to_owned()].into()))
            .await
            .unwrap_err(),
    ] {
        assert_eq!(refused.reason(), Some(Reason::InUse), "{refused}");
        assert!(refused.to_string().contains("not all nodes are upgraded"), "{refused}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_hint_at_a_silent_former_leader_delays_only_one_call() {
    let fake = Fake::start(1);
    fake.change(|world| world.move_leader(0, 1));
    let client = fake.client();
    let mut batch = BatchBuilder::with_capacity(64);
    batch.push(&Record::new("k", "v")).unwrap();
    let batch = batch.finish().unwrap();
    let append = async |sequence| {
        let began = Instant::now();
        let tag = ProducerTag { producer_id: vec![1; 16].into(), sequence, ..ProducerTag::default() };
        client.append_numbered(&stream(), ShardId(0), &batch, &tag, Duration::from_secs(30)).await.unwrap();
        began.elapsed()
    };
    append(1).await;
    // The client's image keeps naming node 1.
    fake.change(|world| {
        world.heard_last = Some(world.image());
        world.cut_off = vec![1, 2, 3];
        world.move_leader(0, 2);
    });
    append(2).await;
    fake.change(|world| world.move_leader(0, 1));
    fake.network.freeze(2);
    assert!(append(3).await > Duration::from_secs(1));
    assert!(append(4).await < Duration::from_millis(100));
}

#[tokio::test(start_paused = true)]
async fn a_refusal_by_a_leader_does_not_hide_an_earlier_unknown_outcome() {
    for (refusals, reason, perhaps_applied) in [
        ([Reason::Timeout, Reason::Unavailable], Reason::Timeout, true),
        ([Reason::Timeout, Reason::PermissionDenied], Reason::PermissionDenied, true),
        ([Reason::Unavailable, Reason::PermissionDenied], Reason::PermissionDenied, false),
    ] {
        let fake = Fake::start(1);
        fake.change(|world| world.charge_refusals = refusals.into());
        let (client, stream, limits) = (fake.client(), stream(), ShardLimits::default());
        let error = client.charge(&stream, ShardId(0), &limits, Charge::default(), Duration::from_secs(2)).await;
        let error = error.unwrap_err();
        assert_eq!((error.reason(), error.perhaps_applied()), (Some(reason), perhaps_applied), "{refusals:?}");
    }
}
