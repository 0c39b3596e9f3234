//! A team's key expires, or its rights change, while the team uses it.

use reqwest::Response;
use serde_json::json;
use thalweg_client::{Edit, KeyPatch};
use thalweg_proto::encode;
use thalweg_proto::v1::{
    DeleteGroupRequest, FollowRequest, Join, ReceiveRequest, WatchRoutingRequest, WorkRequest, work_request,
};
use thalweg_types::{Clock, SystemClock, UnixMillis};

use super::world::{Names, Team, World, arn, is_denied, rest_of};

async fn open_calls(team: &Team, names: &Names) -> [Response; 3] {
    let name = || names.name.clone();
    let subscription = json!({"ConsumerARN": names.consumer, "ShardId": "shardId-000000000000", "StartingPosition": {"Type": "LATEST"}});
    [
        team.grpc(
            "ClusterService/WatchRouting",
            encode(&WatchRoutingRequest { stream_name: name(), accepts_partial: false }),
        )
        .await,
        team.grpc("PlainRecordService/Follow", encode(&FollowRequest { stream_name: name(), ..Default::default() }))
            .await,
        team.aws("SubscribeToShard", &subscription).await,
    ]
}

async fn update(world: &World, team: &Team, patch: KeyPatch) {
    world.operator.cluster().update_access_key(&team.key.id, patch).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn open_calls_survive_wider_rights_and_every_api_reports_the_expiry() {
    let world = World::start().await;
    let (a, names) = world.furnished("a").await;
    let calls = open_calls(&a, &names).await;
    let expires_at = Edit::Set(UnixMillis(SystemClock.now().0 + 1_000));
    update(&world, &a, KeyPatch { streams: Edit::Clear, ..KeyPatch::default() }).await;
    update(&world, &a, KeyPatch { expires_at, ..KeyPatch::default() }).await;
    let mut answers = Vec::new();
    for call in calls {
        answers.push(rest_of(call).await);
    }
    answers.push(rest_of(a.grpc("StreamService/ListStreams", Vec::new()).await).await);
    for operation in [
        "ListStreams",
        "firehose:ListDeliveryStreams",
        "dynamodb:ListTables",
        "kinesisvideo:ListStreams",
        "lambda:GET event-source-mappings",
    ] {
        answers.push(rest_of(a.aws(operation, &json!({})).await).await);
    }
    assert!(answers.iter().all(|answer| answer.contains("expired at")), "{answers:#?}");

    update(&world, &a, KeyPatch { expires_at: Edit::Clear, ..KeyPatch::default() }).await;
    a.done("ListStreams", &json!({})).await;
    world.cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn narrower_rights_apply_to_groups_queues_and_open_calls() {
    let world = World::start().await;
    let (a, names) = world.furnished("a").await;
    let calls = open_calls(&a, &names).await;
    update(&world, &a, KeyPatch { groups: Edit::Set(["mail-*".to_owned()].into()), ..KeyPatch::default() }).await;
    let name = || names.name.clone();
    let join = Join { stream_name: name(), group: name(), member: "m".to_owned(), ..Default::default() };
    let source = json!([{"StreamARN": arn("stream/a-x"), "StartingPosition": {"Type": "LATEST"}}]);
    let queue = |name: &str| json!({"QueueName": name, "StreamConfigurationList": source});
    for response in [
        a.grpc("GroupService/Work", encode(&WorkRequest { what: Some(work_request::What::Join(join)) })).await,
        a.grpc("GroupService/DeleteGroup", encode(&DeleteGroupRequest { stream_name: name(), group: name() })).await,
        a.grpc("QueueService/Receive", encode(&ReceiveRequest { queue: name(), limit: 1, ..Default::default() })).await,
        a.aws("ReceiveQueueRecords", &json!({"QueueARN": names.queue})).await,
        a.aws("CreateQueue", &queue("other")).await,
    ] {
        let answer = rest_of(response).await;
        assert!(answer.contains("may not use a group or a queue named"), "{answer}");
    }
    a.done("CreateQueue", &queue("mail-out")).await;

    update(&world, &a, KeyPatch { streams: Edit::Set(["c-*".to_owned()].into()), ..KeyPatch::default() }).await;
    for call in calls {
        let answer = rest_of(call).await;
        assert!(is_denied(&answer), "{answer}");
    }
    world.cluster.shutdown().await;
}
