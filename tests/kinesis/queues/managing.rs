//! Creating, describing, listing, changing, tagging and deleting queues.

use serde_json::{Value, json};

use super::{Queue, RECEIVE, data, dead_after, merged, wanted};
use crate::support::api::text;
use crate::support::{Api, arn, main_cluster};

fn starting(name: &str, stream: &str, position: Value) -> Value {
    json!({ "QueueName": name, "StreamConfigurationList": [{ "StreamARN": arn(stream), "StartingPosition": position }] })
}

#[tokio::test]
async fn a_new_queue_has_the_defaults_and_is_known_at_every_node() {
    let api = Api::to(main_cluster(), 0).await;
    api.stream("q-defaults", 1).await;
    let created = api.ok("CreateQueue", wanted("q-defaults", "q-defaults", json!({}))).await["QueueDescription"].take();
    let queue = Queue { api: api.clone(), arn: text(&created["QueueARN"]) };
    let id = queue.arn.strip_prefix("arn:aws:kinesis:us-east-1:000000000000:queue/").expect("an ARN of a queue");
    assert_eq!(id.split('-').map(str::len).collect::<Vec<_>>(), [8, 4, 4, 4, 12]);
    let mut expected = merged(
        starting("q-defaults", "q-defaults", json!({ "Type": "LATEST" })),
        json!({
            "QueueARN": queue.arn, "QueueStatus": "CREATING", "QueueCreationTimestamp": created["QueueCreationTimestamp"],
            "QueueAttributes": { "VisibilityTimeoutSeconds": 30, "DeadLetterConfiguration": dead_after(6) },
        }),
    );
    assert_eq!(created, expected);

    expected["QueueStatus"] = json!("ACTIVE");
    expected["StreamConfigurationList"][0]["StartingPosition"]["Timestamp"] = created["QueueCreationTimestamp"].clone();
    for node in [2, 1, 0] {
        assert_eq!(queue.at(node).await.description().await, expected, "node {node}");
    }
    let summary = api.summary("q-defaults").await;
    assert_eq!((&summary["QueueCount"], &summary["ConsumerCount"]), (&json!(1), &json!(0)));
}

#[tokio::test]
async fn a_queue_starts_at_the_latest_record_unless_another_position_is_named() {
    let api = Api::to(main_cluster(), 0).await;
    api.ok("CreateStream", json!({ "StreamName": "q-start", "StreamModeDetails": { "StreamMode": "ON_DEMAND" } }))
        .await;
    api.until_active("q-start").await;
    api.put("q-start", "k", b"before").await;
    let latest = Queue::create(&api, wanted("q-start-latest", "q-start", json!({}))).await;
    let oldest = Queue::create(&api, starting("q-start-oldest", "q-start", json!({ "Type": "TRIM_HORIZON" }))).await;
    let position = json!({ "Type": "AT_TIMESTAMP", "Timestamp": 1_700_000_000 });
    let timed = Queue::create(&api, starting("q-start-timed", "q-start", position)).await;
    api.put("q-start", "k", b"after").await;

    assert_eq!(data(&latest.one(RECEIVE).await), b"after");
    for queue in [&oldest, &timed] {
        let mut received: Vec<_> = queue.receive(RECEIVE, 2, json!({})).await.iter().map(data).collect();
        received.sort();
        assert_eq!(received, [&b"after"[..], b"before"]);
    }
    let shown = timed.description().await["StreamConfigurationList"][0]["StartingPosition"].take();
    assert_eq!((text(&shown["Type"]), shown["Timestamp"].as_f64()), ("AT_TIMESTAMP".to_owned(), Some(1.7e9)));
}

#[tokio::test]
async fn wrong_creations_are_refused_with_their_cause() {
    let api = Queue::with_stream("q-wrong", 1).await.at(1).await.api;
    let source = json!({ "StreamARN": arn("q-wrong") });
    let with = |members| wanted("q-wrong-2", "q-wrong", members);
    let from = |position| starting("q-wrong-2", "q-wrong", position);
    let built_in = json!({ "DeadLetterConfiguration": { "TargetType": "BUILT_IN" } });
    let cases = [
        (wanted("q-wrong", "q-wrong", json!({})), "ResourceInUse", "already exists"),
        (wanted("q-wrong-2", "q-missing", json!({})), "ResourceNotFound", "q-missing"),
        (with(json!({ "StreamConfigurationList": [source, source] })), "Validation", "exactly one stream"),
        (with(json!({ "QueueAttributes": built_in })), "Validation", "requires a MaxReceiveCount"),
        (with(json!({ "QueueAttributes": { "VisibilityTimeoutSeconds": 43_201 } })), "Validation", "43200"),
        (with(json!({ "Tags": { "aws:own": "x" } })), "InvalidArgument", "aws:"),
        (from(json!({ "Type": "AT_TIMESTAMP" })), "Validation", "requires a Timestamp"),
        (from(json!({ "Type": "LATEST", "Timestamp": 1 })), "Validation", "does not accept a Timestamp"),
        (from(json!({ "Type": "AT_TIMESTAMP", "Timestamp": 4_000_000_000u64 })), "InvalidArgument", "future"),
    ];
    for (input, kind, cause) in cases {
        let refused = api.refused("CreateQueue", input.clone()).await;
        assert!(refused.kind == format!("{kind}Exception") && refused.text.contains(cause), "{input}: {refused:?}");
    }
    assert_eq!(api.summary("q-wrong").await["QueueCount"], 1);
}

#[tokio::test]
async fn an_update_keeps_what_it_does_not_name() {
    let queue = Queue::with_stream("q-update", 1).await;
    let none = json!({ "TargetType": "NONE" });
    let steps = [
        (json!({ "VisibilityTimeoutSeconds": 0 }), 0, dead_after(2)),
        (json!({ "DeadLetterConfiguration": none }), 0, none.clone()),
        (json!({ "VisibilityTimeoutSeconds": 43_200 }), 43_200, none),
        (json!({ "DeadLetterConfiguration": dead_after(1_000) }), 43_200, dead_after(1_000)),
        (json!({}), 43_200, dead_after(1_000)),
    ];
    for (change, seconds, dead_letters) in steps {
        let answer = queue.ok("UpdateQueue", json!({ "QueueAttributes": change })).await["QueueDescription"].take();
        let expected = json!({ "VisibilityTimeoutSeconds": seconds, "DeadLetterConfiguration": dead_letters });
        assert_eq!((&answer["QueueStatus"], &answer["QueueAttributes"]), (&json!("UPDATING"), &expected));
        assert_eq!(queue.description().await, merged(answer, json!({ "QueueStatus": "ACTIVE" })));
    }
}

#[tokio::test]
async fn queues_are_listed_by_name_in_pages_and_by_stream() {
    let api = Queue::with_stream("q-list-b", 1).await.api;
    Queue::with_stream("q-list-other", 1).await;
    for name in ["q-list-c", "q-list-a"] {
        Queue::create(&api, wanted(name, "q-list-b", json!({}))).await;
    }
    let names = |page: &Value| -> Vec<String> {
        page["QueueSummaries"].as_array().expect("a list").iter().map(|queue| text(&queue["QueueName"])).collect()
    };
    let input = json!({ "StreamFilter": [{ "StreamARN": arn("q-list-b") }], "MaxResults": 2 });
    let first = api.ok("ListQueues", input.clone()).await;
    assert_eq!(names(&first), ["q-list-a", "q-list-b"]);
    let created = api.summary("q-list-b").await["StreamCreationTimestamp"].take();
    let streams = json!([{ "StreamARN": arn("q-list-b"), "StreamCreationTimestamp": created }]);
    assert_eq!(first["QueueSummaries"][0]["Streams"], streams);
    let rest = api.ok("ListQueues", merged(input, json!({ "NextToken": first["NextToken"] }))).await;
    assert_eq!((names(&rest), rest.get("NextToken")), (vec!["q-list-c".to_owned()], None));
    assert!(names(&api.ok("ListQueues", json!({})).await).contains(&"q-list-other".to_owned()));
}

#[tokio::test]
async fn a_queue_has_tags_and_no_policy() {
    let api = Api::to(main_cluster(), 0).await;
    api.stream("q-tags", 1).await;
    let queue = Queue::create(&api, wanted("q-tags", "q-tags", json!({ "Tags": { "a": "1", "b": "2" } }))).await;
    let named = |members| merged(json!({ "ResourceARN": queue.arn }), members);
    api.ok("TagResource", named(json!({ "Tags": { "b": "3" } }))).await;
    api.ok("UntagResource", named(json!({ "TagKeys": ["a"] }))).await;
    assert_eq!(api.ok("ListTagsForResource", named(json!({}))).await["Tags"], json!([{ "Key": "b", "Value": "3" }]));
    assert_eq!(api.ok("ListTagsForResource", json!({ "ResourceARN": arn("q-tags") })).await["Tags"], json!([]));

    let policy = r#"{"Statement":{"Effect":"Allow","Principal":"*","Action":"kinesis:*"}}"#;
    for operation in ["PutResourcePolicy", "GetResourcePolicy", "DeleteResourcePolicy"] {
        let refused = api.refused(operation, named(json!({ "Policy": policy }))).await;
        assert!(refused.kind == "InvalidArgumentException" && refused.text.contains(&arn("q-tags")), "{refused:?}");
    }
}

#[tokio::test]
async fn a_stream_outlives_its_queues_and_an_arn_never_names_a_later_queue() {
    let queue = Queue::with_stream("q-delete", 1).await;
    let stream = json!({ "StreamName": "q-delete", "EnforceConsumerDeletion": true });
    let refused = queue.api.refused("DeleteStream", stream.clone()).await;
    assert!(refused.kind == "ResourceInUseException" && refused.text.contains("the queue q-delete"), "{refused:?}");

    queue.ok("DeleteQueue", json!({})).await;
    let later = Queue::create(&queue.api, wanted("q-delete", "q-delete", json!({}))).await;
    let foreign = Queue { arn: later.arn.replace("000000000000", "111111111111"), ..later.clone() };
    let members = json!({ "Entries": [{ "ReceiptHandle": "x" }] });
    for operation in ["DescribeQueue", "DeleteQueue", RECEIVE, "AcknowledgeQueueRecords"] {
        for gone in [&queue, &foreign] {
            assert_eq!(gone.call(operation, members.clone()).await.unwrap_err().kind, "ResourceNotFoundException");
        }
    }
    later.ok("DeleteQueue", json!({})).await;
    queue.api.ok("DeleteStream", stream).await;
}
