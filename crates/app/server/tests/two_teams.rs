//! Two teams share a node, and the key of one reaches nothing of the other.
//!
//! [`walk`] tries all operations. The tests here are about names that a job or an object carries, and about open calls.

mod aws_requests;
mod grpc_requests;
mod key_changes;
mod quotas;
mod walk;
mod world;

use std::pin::pin;

use serde_json::json;
use thalweg_client::deliveries::DeliverySettings;
use thalweg_client::{GroupStart, Record};
use thalweg_proto::encode;
use thalweg_proto::v1::{FollowRequest, ReceiveRequest, TakeInvocationRequest, WatchRoutingRequest};

use crate::trigger_rights::assert_denied;
use world::{World, arn, channel, delivery_stream, eventually, is_denied, rest_of, stream, to_place};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn names_in_the_settings_of_a_job_lead_to_nothing_of_another_team() {
    let world = World::start().await;
    let ((a, _), _) = tokio::join!(world.furnished("a"), world.furnished("b"));
    let before = world.state_of_b().await;
    let forge = async |name: &str, source: &str, aws: serde_json::Value| {
        let settings = DeliverySettings { aws: aws.to_string(), ..to_place("a-x") };
        a.client.deliveries().create(name, &stream(source), settings, GroupStart::Latest).await.unwrap();
    };
    forge("a-forged", "a-x", json!({"version": 1, "request": delivery_stream("b-hose", "a-x")})).await;
    // The stream of a delivery stream may outlast it.
    forge("b-left", "a-x", json!({"version": 1, "request": delivery_stream("b-left", "a-x")})).await;
    world.create_stream("firehose.b-left").await;
    for name in ["a-forged", "b-left"] {
        let request = json!({"DeliveryStreamName": name, "Record": {"Data": "eA=="}});
        for operation in ["firehose:PutRecord", "firehose:DeleteDeliveryStream"] {
            assert_eq!(a.aws(operation, &request).await.status(), 400, "{operation} {name}");
        }
    }
    forge("channel.a-forged", "a-x", json!({"channel_id": "1", "request": channel("b-x", "a-x", "a-x")})).await;
    assert_eq!(a.aws("DeleteChannel", &json!({"ChannelARN": arn("channel/1")})).await.status(), 400);

    // A change of tags makes the settings anew from what is stored.
    let mut request = delivery_stream("a-calls", "a-x");
    let function = "arn:aws:lambda:us-east-1:000000000000:function:b-x";
    let processor =
        json!({"Type": "Lambda", "Parameters": [{"ParameterName": "LambdaArn", "ParameterValue": function}]});
    request["ExtendedS3DestinationConfiguration"]["ProcessingConfiguration"] =
        json!({"Enabled": true, "Processors": [processor]});
    let mut of_b = delivery_stream("a-new", "a-x");
    of_b["DeliveryStreamType"] = "KinesisStreamAsSource".into();
    of_b["KinesisStreamSourceConfiguration"] =
        json!({"KinesisStreamARN": arn("stream/b-x"), "RoleARN": world::role("a-x")});
    for request in [&request, &of_b, &delivery_stream("a-new", "b-x")] {
        let answer = rest_of(a.aws("firehose:CreateDeliveryStream", request).await).await;
        assert!(is_denied(&answer), "{answer}");
    }
    world.create_stream("firehose.a-calls").await;
    forge("a-calls", "firehose.a-calls", json!({"version": 1, "request": request})).await;
    let tag = |name: &str| json!({"DeliveryStreamName": name, "Tags": [{"Key": "k"}]});
    let answer = rest_of(a.aws("firehose:TagDeliveryStream", &tag("a-calls")).await).await;
    assert!(answer.contains("InvokeFunction:b-x"), "{answer}");
    let answer = rest_of(a.aws("CreateChannel", &channel("a-new", "a-x", "b-x")).await).await;
    assert!(answer.contains("UsePlace:b-x"), "{answer}");
    assert_denied(a.client.deliveries().update("a-x", to_place(""), 0).await, "UsePlace:default");
    let clash = a.client.deliveries().create("b-hose", &stream("a-x"), to_place("a-x"), GroupStart::Latest).await;
    let clash = format!("{:?}", clash.unwrap_err());
    assert!(clash.contains("for another stream") && !clash.contains("firehose.b-hose"), "{clash}");
    assert_eq!(world.state_of_b().await, before);

    a.done("firehose:TagDeliveryStream", &tag("a-hose")).await;
    a.done("firehose:DeleteDeliveryStream", &tag("a-hose")).await;
    world.cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_open_calls_of_a_deleted_key_end_and_its_jobs_are_named() {
    let world = World::start().await;
    let (a, names) = world.furnished("a").await;
    assert_eq!(a.client.queues().find("a-x").await.unwrap().created_by, a.key.id);
    let name = || "a-x".to_owned();
    let subscription = json!({"ConsumerARN": names.consumer, "ShardId": "0", "StartingPosition": {"Type": "LATEST"}});
    let streaming = [
        a.grpc(
            "ClusterService/WatchRouting",
            encode(&WatchRoutingRequest { stream_name: name(), accepts_partial: false }),
        )
        .await,
        a.grpc("PlainRecordService/Follow", encode(&FollowRequest { stream_name: name(), ..Default::default() })).await,
        a.aws("SubscribeToShard", &subscription).await,
    ];
    let receive = ReceiveRequest { queue: name(), limit: 1, wait_ms: 20_000, ..Default::default() };
    let poll = json!({"QueueARN": names.queue, "WaitTimeSeconds": 20});
    let take = TakeInvocationRequest { name: name(), ..Default::default() };
    let mut waiting = pin!(futures::future::join3(
        a.grpc("QueueService/Receive", encode(&receive)),
        a.aws("ReceiveQueueRecords", &poll),
        a.grpc("FunctionService/TakeInvocation", encode(&take)),
    ));
    // They share a connection, so the last one arrives last.
    let all_wait = eventually(async || world.operator.functions().describe("a-x").await.unwrap().idle_runtimes == 1);
    tokio::select! {
        _ = &mut waiting => panic!("there is nothing to receive"),
        () = all_wait => {}
    }

    let jobs = world.operator.cluster().revoke_access_key(&a.key.id).await.unwrap();
    world.operator.append(&stream("a-x"), vec![Record::new("k", "too late")]).await.unwrap();
    for response in streaming.into_iter().chain(<[_; 3]>::from(waiting.await)) {
        let answer = rest_of(response).await;
        assert!(answer.contains("was deleted") && !answer.contains("too late"), "{answer}");
        assert_eq!(answer.contains(":exception-type"), answer.contains(":error-message"), "boto3 reads that header");
    }
    let jobs = Vec::from_iter(jobs.iter().map(|job| format!("{} {}", job.kind, job.name)));
    let mapping = format!("trigger {}", names.mapping);
    for job in ["delivery a-x", "delivery a-hose", "delivery channel.a-x", "queue a-x", "trigger a-x", &mapping] {
        assert!(jobs.iter().any(|listed| listed == job), "{job}: {jobs:?}");
    }
    world.cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_limited_key_retries_its_own_error_objects_and_not_those_of_a_deleted_namesake() {
    let world = World::start().await;
    let settings = DeliverySettings {
        to: "file:///lake/".to_owned(),
        accepts: "json".to_owned(),
        every_ms: Some(0),
        ..DeliverySettings::default()
    };
    let team = world.team("a", &["*"]).await;
    let (all, a) = (world.operator.deliveries(), team.client.deliveries());
    tokio::join!(world.create_stream("a-x"), world.create_stream("b-x"));
    for (name, objects) in [("b-x", 1), ("a-x", 2)] {
        world.operator.append(&stream(name), vec![Record::new("k", name)]).await.unwrap();
        all.create("archive", &stream(name), settings.clone(), GroupStart::TrimHorizon).await.unwrap();
        eventually(async || all.retry("archive", "").await.unwrap().refused == objects).await;
        all.delete("archive").await.unwrap();
    }
    let takes_all = DeliverySettings { accepts: String::new(), ..settings };
    a.create("archive", &stream("a-x"), takes_all, GroupStart::Latest).await.unwrap();
    let (mut counts, mut next) = ((0, 0), Some(String::new()));
    while let Some(after) = next {
        let retried = a.retry("archive", &after).await.unwrap();
        counts = (counts.0 + retried.records, counts.1 + retried.skipped_objects);
        next = Some(retried.next).filter(|next| !next.is_empty());
    }
    assert_eq!(counts, (1, 1));
    let by_operator = all.retry("archive", "").await.unwrap();
    assert_eq!((by_operator.records, by_operator.skipped_objects), (0, 1), "the team would get them all the same");
    world.operator.cluster().revoke_access_key(&team.key.id).await.unwrap();
    assert_eq!(all.retry("archive", "").await.unwrap().skipped_objects, 1, "the destination is still the team's");
    world.cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_front_writes_to_a_shard_of_its_own_node_without_a_connection_but_through_the_access_check() {
    let world = World::start().await;
    let team = world.team("a", &["*"]).await;
    tokio::join!(world.create_stream("a-x"), world.create_stream("b-x"));
    let put = |name: &str| json!({"StreamName": name, "PartitionKey": "k", "Data": "eA=="});
    team.done("PutRecord", &put("a-x")).await;
    let refusal = rest_of(team.aws("PutRecord", &put("b-x")).await).await;
    assert!(is_denied(&refusal), "{refusal}");

    // This closes the connections of the test, so that only those of the node's own client remain.
    let World { cluster, operator, .. } = world;
    drop((team, operator));
    let http = reqwest::Client::builder().no_proxy().tls_built_in_root_certs(false).build().unwrap();
    let url = format!("http://{}/metrics", cluster.ready().admin[0]);
    let sum = async |prefix: &str| -> u64 {
        let metrics = http.get(&url).send().await.unwrap().text().await.unwrap();
        let series = metrics.lines().filter(|line| line.starts_with(prefix));
        series.map(|line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap()).sum()
    };
    // The routing watch has a connection of its own. An append over a socket would have left a second one open.
    eventually(async || sum("thalweg_connections ").await == 1).await;
    // The access check counts the calls that it receives, and this node refuses those without a key.
    assert!(sum(r#"thalweg_grpc_requests_total{method="RecordService/Append"#).await > 0);
    assert_eq!(sum("thalweg_appends_total ").await, 1);
    cluster.shutdown().await;
}
