//! The handlers against delivery streams in memory: one story a test.

use bytes::Bytes;
use serde_json::{Value as Json, json};
use thalweg_aws_protocol::{ApiError, ErrorKind, FirehoseOperation, Format, Operation, decode, encode, validate};

use super::answer;
use super::memory_store::{MemoryStore, UNWRITABLE};
use crate::testing;

const ROLE: &str = "arn:aws:iam::000000000000:role/delivery";

/// Calls an operation as a client does, and compares its answer with the model.
async fn call(store: &MemoryStore, operation: FirehoseOperation, request: Json) -> Result<Json, ApiError> {
    let input = decode(Format::Json, operation.input(), &Bytes::from(request.to_string()))?;
    validate(operation, &input)?;
    let output = answer(store, &testing::call(Operation::PutRecords, "eu-west-1"), operation, input).await?;
    assert_eq!(operation.output().unwrap().departure(&output), None, "{operation}");
    Ok(serde_json::from_slice(&encode(Format::Json, &output)).unwrap())
}

async fn create(store: &MemoryStore, name: &str) -> Result<Json, ApiError> {
    let s3 = json!({"RoleARN": ROLE, "BucketARN": "arn:aws:s3:::archive"});
    let request = json!({"DeliveryStreamName": name, "S3DestinationConfiguration": s3});
    call(store, FirehoseOperation::CreateDeliveryStream, request).await
}

fn blob(data: &[u8]) -> Json {
    json!({"Data": base64_simd::STANDARD.encode_to_string(data)})
}

#[tokio::test]
async fn a_delivery_stream_is_created_changed_and_deleted() {
    let (store, named) = (MemoryStore::default(), json!({"DeliveryStreamName": "clicks"}));
    let arn = "arn:aws:firehose:eu-west-1:000000000000:deliverystream/clicks";
    assert_eq!(create(&store, "clicks").await.unwrap()["DeliveryStreamARN"], arn);
    let taken = create(&store, "clicks").await.unwrap_err();
    let text = "Firehose clicks under accountId 000000000000 already exists";
    assert_eq!((taken.kind, taken.message.as_deref()), (ErrorKind::ResourceInUse, Some(text)));

    let describe = FirehoseOperation::DescribeDeliveryStream;
    let described = call(&store, describe, named.clone()).await.unwrap()["DeliveryStreamDescription"].take();
    assert_eq!((&described["DeliveryStreamStatus"], &described["DeliveryStreamARN"]), (&json!("ACTIVE"), &json!(arn)));
    let change = json!({
        "DeliveryStreamName": "clicks", "CurrentDeliveryStreamVersionId": described["VersionId"],
        "DestinationId": described["Destinations"][0]["DestinationId"], "S3DestinationUpdate": {"Prefix": "web/"},
    });
    call(&store, FirehoseOperation::UpdateDestination, change.clone()).await.unwrap();
    let stale = call(&store, FirehoseOperation::UpdateDestination, change).await.unwrap_err();
    assert_eq!(stale.kind, ErrorKind::ConcurrentModification);

    call(&store, FirehoseOperation::DeleteDeliveryStream, named.clone()).await.unwrap();
    let gone = call(&store, describe, named).await.unwrap_err();
    let text = "Firehose clicks under account 000000000000 not found.";
    assert_eq!((gone.kind, gone.message.as_deref()), (ErrorKind::ResourceNotFound, Some(text)));
}

#[tokio::test]
async fn each_record_has_an_answer_of_its_own() {
    let store = MemoryStore::default();
    create(&store, "clicks").await.unwrap();
    let records = [blob(b"a"), blob(UNWRITABLE), blob(b"")];
    let request = json!({"DeliveryStreamName": "clicks", "Records": records});
    let answer = call(&store, FirehoseOperation::PutRecordBatch, request).await.unwrap();
    assert_eq!((&answer["FailedPutCount"], &answer["Encrypted"]), (&json!(1), &json!(false)));
    let codes: Vec<_> = answer["RequestResponses"].as_array().unwrap().iter().map(|one| &one["ErrorCode"]).collect();
    assert_eq!(codes, [&Json::Null, &json!("ServiceUnavailableException"), &Json::Null]);
    let one = json!({"DeliveryStreamName": "clicks", "Record": blob(b"b")});
    assert!(call(&store, FirehoseOperation::PutRecord, one).await.unwrap()["RecordId"].is_string());
    let one = json!({"DeliveryStreamName": "clicks", "Record": blob(UNWRITABLE)});
    assert_eq!(call(&store, FirehoseOperation::PutRecord, one).await.unwrap_err().kind, ErrorKind::ServiceUnavailable);
    let large = vec![blob(&vec![0; 1_000_000]); 5];
    let request = json!({"DeliveryStreamName": "clicks", "Records": large});
    let refused = call(&store, FirehoseOperation::PutRecordBatch, request).await.unwrap_err();
    assert_eq!(refused.kind, ErrorKind::InvalidArgument);
}

#[tokio::test]
async fn a_delivery_stream_that_reads_a_stream_takes_no_records() {
    let store = MemoryStore::default();
    let source = json!({"KinesisStreamARN": "arn:aws:kinesis:eu-west-1:000000000000:stream/orders", "RoleARN": ROLE});
    let request = json!({
        "DeliveryStreamName": "orders", "DeliveryStreamType": "KinesisStreamAsSource",
        "KinesisStreamSourceConfiguration": source,
        "ExtendedS3DestinationConfiguration": {"RoleARN": ROLE, "BucketARN": "arn:aws:s3:::archive"},
    });
    call(&store, FirehoseOperation::CreateDeliveryStream, request).await.unwrap();
    let one = json!({"DeliveryStreamName": "orders", "Record": blob(b"b")});
    assert_eq!(call(&store, FirehoseOperation::PutRecord, one).await.unwrap_err().kind, ErrorKind::InvalidArgument);
}

#[tokio::test]
async fn names_and_tags_come_in_pages() {
    let store = MemoryStore::default();
    for number in 0..12 {
        create(&store, &format!("s{number:02}")).await.unwrap();
    }
    let list = |request| call(&store, FirehoseOperation::ListDeliveryStreams, request);
    let first = list(json!({})).await.unwrap();
    assert_eq!(
        (first["DeliveryStreamNames"].as_array().unwrap().len(), &first["HasMoreDeliveryStreams"]),
        (10, &json!(true))
    );
    let rest = list(json!({"ExclusiveStartDeliveryStreamName": "s09"})).await.unwrap();
    assert_eq!(rest, json!({"DeliveryStreamNames": ["s10", "s11"], "HasMoreDeliveryStreams": false}));
    let none = list(json!({"DeliveryStreamType": "KinesisStreamAsSource"})).await.unwrap();
    assert_eq!(none["DeliveryStreamNames"], json!([]));

    let tags = json!([{"Key": "b", "Value": "2"}, {"Key": "a"}, {"Key": "c", "Value": "3"}]);
    call(&store, FirehoseOperation::TagDeliveryStream, json!({"DeliveryStreamName": "s00", "Tags": tags}))
        .await
        .unwrap();
    let untag = json!({"DeliveryStreamName": "s00", "TagKeys": ["c"]});
    call(&store, FirehoseOperation::UntagDeliveryStream, untag).await.unwrap();
    let page = json!({"DeliveryStreamName": "s00", "Limit": 1});
    let page = call(&store, FirehoseOperation::ListTagsForDeliveryStream, page).await.unwrap();
    assert_eq!(page, json!({"Tags": [{"Key": "a", "Value": ""}], "HasMoreTags": true}));
}

#[tokio::test]
async fn encryption_is_recorded_and_changes_no_version() {
    let store = MemoryStore::default();
    create(&store, "clicks").await.unwrap();
    let named = json!({"DeliveryStreamName": "clicks"});
    for (operation, status) in [
        (FirehoseOperation::StartDeliveryStreamEncryption, "ENABLED"),
        (FirehoseOperation::StopDeliveryStreamEncryption, "DISABLED"),
    ] {
        assert_eq!(call(&store, operation, named.clone()).await.unwrap(), json!({}));
        let described = call(&store, FirehoseOperation::DescribeDeliveryStream, named.clone()).await.unwrap();
        let described = &described["DeliveryStreamDescription"];
        assert_eq!(described["DeliveryStreamEncryptionConfiguration"]["Status"], status);
        assert_eq!(described["VersionId"], "1");
    }
}

#[tokio::test]
async fn a_password_is_described_masked_and_stays_if_that_is_sent_back() {
    use super::store::DeliveryStreams;
    let store = MemoryStore::default();
    let s3 = json!({"RoleARN": ROLE, "BucketARN": "arn:aws:s3:::archive"});
    let endpoint = json!({"EndpointConfiguration": {"Url": "https://ann:hush@logs.test/in"}, "S3Configuration": s3});
    let request = json!({"DeliveryStreamName": "clicks", "HttpEndpointDestinationConfiguration": endpoint});
    call(&store, FirehoseOperation::CreateDeliveryStream, request).await.unwrap();
    let described =
        call(&store, FirehoseOperation::DescribeDeliveryStream, json!({"DeliveryStreamName": "clicks"})).await;
    let destination = &described.unwrap()["DeliveryStreamDescription"]["Destinations"][0];
    let shown = &destination["HttpEndpointDestinationDescription"]["EndpointConfiguration"];
    assert_eq!(shown["Url"], "https://ann:***@logs.test/in");
    let change = json!({
        "DeliveryStreamName": "clicks", "CurrentDeliveryStreamVersionId": "1",
        "DestinationId": destination["DestinationId"], "HttpEndpointDestinationUpdate": {"EndpointConfiguration": shown},
    });
    call(&store, FirehoseOperation::UpdateDestination, change).await.unwrap();
    let stored = store.find("clicks").await.unwrap().unwrap();
    assert_eq!(stored.destination.address(), Some("https://ann:hush@logs.test/in"));
}
