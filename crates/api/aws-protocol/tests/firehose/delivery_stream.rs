//! What was given comes back: descriptions, changes, and the form in which a destination is kept.

use proptest::test_runner::{Config, TestRunner};
use serde_json::{Value as Json, json};
use thalweg_aws_protocol::firehose::{
    DeliverySource, DeliveryStream, DeliveryStreamStatus, Destination, DestinationKind,
};
use thalweg_aws_protocol::model::Shape;
use thalweg_aws_protocol::{ApiError, ErrorKind, FirehoseOperation, Struct};
use thalweg_types::UnixMillis;

use super::{CREATED, ROLE, as_json, created, created_s3, read, s3};
use crate::contract::values::any_struct;

const ARN: &str = "arn:aws:firehose:us-east-1:000000000000:deliverystream/clicks";
const CHANGED: UnixMillis = UnixMillis(1_700_000_060_000);

fn described(stream: &DeliveryStream) -> Json {
    let description = stream.describe(ARN.to_owned());
    let answer = Struct::new().with("DeliveryStreamDescription", description);
    assert_eq!(FirehoseOperation::DescribeDeliveryStream.output().unwrap().departure(&answer), None);
    as_json(&answer)["DeliveryStreamDescription"].take()
}

fn updated(stream: &DeliveryStream, version: &str, members: Json) -> Result<DeliveryStream, ApiError> {
    let request = super::with(
        json!({
            "DeliveryStreamName": "clicks", "CurrentDeliveryStreamVersionId": version,
            "DestinationId": "destinationId-000000000001",
        }),
        members,
    );
    stream.updated(read(FirehoseOperation::UpdateDestination, &request)?, CHANGED)
}

#[test]
fn a_new_delivery_stream_is_described_with_the_defaults_of_the_service() {
    let stream = created(json!({"S3DestinationConfiguration": s3(json!({"Prefix": "logs/"}))})).unwrap();
    let plain = json!({
        "RoleARN": ROLE, "BucketARN": "arn:aws:s3:::archive", "Prefix": "logs/",
        "BufferingHints": {"SizeInMBs": 5, "IntervalInSeconds": 300}, "CompressionFormat": "UNCOMPRESSED",
        "EncryptionConfiguration": {"NoEncryptionConfig": "NoEncryption"}, "CloudWatchLoggingOptions": {"Enabled": false},
    });
    let more = json!({
        "ProcessingConfiguration": {"Enabled": false, "Processors": []}, "S3BackupMode": "Disabled",
        "DataFormatConversionConfiguration": {"Enabled": false}, "CustomTimeZone": "UTC",
    });
    let expected = json!({
        "DeliveryStreamName": "clicks", "DeliveryStreamARN": ARN, "DeliveryStreamStatus": "CREATING",
        "DeliveryStreamEncryptionConfiguration": {"Status": "DISABLED"}, "DeliveryStreamType": "DirectPut",
        "VersionId": "1", "CreateTimestamp": 1_700_000_000.0, "HasMoreDestinations": false,
        "Destinations": [{
            "DestinationId": "destinationId-000000000001", "S3DestinationDescription": plain.clone(),
            "ExtendedS3DestinationDescription": super::with(plain, more),
        }],
    });
    assert_eq!(described(&stream), expected);
}

#[test]
fn the_key_of_an_endpoint_is_kept_and_never_shown() {
    let endpoint = json!({"Url": "https://collector.test/in", "Name": "collector", "AccessKey": "secret"});
    let destination = json!({"EndpointConfiguration": endpoint, "S3Configuration": s3(json!({}))});
    let stream = created(json!({"HttpEndpointDestinationConfiguration": destination})).unwrap();
    assert!(!described(&stream).to_string().contains("secret"));
    assert!(stream.to_json().to_string().contains("secret"));
    for (url, key) in [("https://collector.test/in", Some("secret")), ("https://other.test/in", None)] {
        let change = json!({"HttpEndpointDestinationUpdate": {"EndpointConfiguration": {"Url": url}}});
        let mut changed = updated(&stream, "1", change).unwrap().destination;
        assert_eq!(changed.endpoint_url(), Some(url));
        assert_eq!(changed.take_secret().as_deref(), key, "it goes only where its owner has sent it");
    }
}

#[test]
fn a_password_is_never_shown_and_stays_with_its_database_and_its_user() {
    let destination = json!({
        "RoleARN": ROLE, "ClusterJDBCURL": "jdbc:postgresql://db/shop", "Username": "ada", "Password": "secret",
        "CopyCommand": {"DataTableName": "clicks"}, "S3Configuration": s3(json!({})), "S3BackupConfiguration": s3(json!({})),
    });
    let stream = created(json!({"RedshiftDestinationConfiguration": destination})).unwrap();
    assert!(!described(&stream).to_string().contains("secret"));
    for (change, password) in [
        (json!({"CopyCommand": {"DataTableName": "views"}}), Some("secret")),
        (json!({"ClusterJDBCURL": "jdbc:postgresql://other/shop"}), None),
        (json!({"Username": "bob"}), None),
        (json!({"Username": "bob", "Password": "another"}), Some("another")),
    ] {
        let mut changed = updated(&stream, "1", json!({"RedshiftDestinationUpdate": change})).unwrap().destination;
        assert_eq!(changed.take_secret().as_deref(), password);
    }
}

#[test]
fn a_change_merges_and_makes_a_new_version() {
    let hints = json!({"SizeInMBs": 1, "IntervalInSeconds": 60});
    let stream =
        created_s3(json!({"Prefix": "logs/", "BufferingHints": hints, "CustomTimeZone": "Asia/Tokyo"})).unwrap();
    for member in ["S3DestinationUpdate", "ExtendedS3DestinationUpdate"] {
        let changed = updated(&stream, "1", json!({member: {"Prefix": "web/"}})).unwrap();
        let shown = described(&changed);
        let destination = &shown["Destinations"][0]["ExtendedS3DestinationDescription"];
        assert_eq!((&shown["VersionId"], &destination["Prefix"]), (&json!("2"), &json!("web/")));
        assert_eq!((&destination["BufferingHints"], &destination["CustomTimeZone"]), (&hints, &json!("Asia/Tokyo")));
        assert_eq!(shown["LastUpdateTimestamp"], json!(1_700_000_060.0));
    }
    let stale = updated(&stream, "2", json!({"S3DestinationUpdate": {}})).unwrap_err();
    assert_eq!(stale.kind, ErrorKind::ConcurrentModification);
}

#[test]
fn another_type_of_destination_must_be_given_whole() {
    let stream = created_s3(json!({})).unwrap();
    let endpoint = json!({"EndpointConfiguration": {"Url": "https://collector.test/in"}});
    let incomplete = updated(&stream, "1", json!({"HttpEndpointDestinationUpdate": endpoint})).unwrap_err();
    let text = incomplete.message.unwrap();
    assert!(text.starts_with("HttpEndpointDestinationConfiguration lacks S3Configuration"), "{text}");
    let whole = super::with(endpoint, json!({"S3Update": s3(json!({}))}));
    let changed = updated(&stream, "1", json!({"HttpEndpointDestinationUpdate": whole})).unwrap();
    assert_eq!(changed.destination.kind, DestinationKind::HttpEndpoint);
    let search = json!({"ElasticsearchDestinationUpdate": {"IndexName": "clicks"}});
    assert!(updated(&stream, "1", search).unwrap_err().message.unwrap().contains("OpenSearch"));
}

#[test]
fn what_a_change_cannot_change_is_refused() {
    let backed_up = created_s3(json!({"S3BackupMode": "Enabled", "S3BackupConfiguration": s3(json!({}))})).unwrap();
    let off = json!({"ExtendedS3DestinationUpdate": {"S3BackupMode": "Disabled"}});
    assert!(updated(&backed_up, "1", off.clone()).is_err());
    let plain = created_s3(json!({})).unwrap();
    assert!(updated(&plain, "1", off).is_ok());
    let half = json!({"ExtendedS3DestinationUpdate": {"S3BackupMode": "Enabled", "S3BackupUpdate": {"RoleARN": ROLE}}});
    let text = updated(&plain, "1", half).unwrap_err().message.unwrap();
    assert!(text.starts_with("S3DestinationConfiguration lacks BucketARN"), "{text}");
    let partitioned = json!({"ExtendedS3DestinationUpdate": {"DynamicPartitioningConfiguration": {"Enabled": true}}});
    assert!(updated(&plain, "1", partitioned).is_err());
}

#[test]
fn a_kinesis_stream_as_source_needs_its_type() {
    let stream = "arn:aws:kinesis:us-east-1:000000000000:stream/orders";
    let source = json!({"KinesisStreamARN": stream, "RoleARN": ROLE});
    let to_s3 =
        json!({"ExtendedS3DestinationConfiguration": s3(json!({})), "KinesisStreamSourceConfiguration": source});
    assert!(created(to_s3.clone()).is_err());
    let typed = super::with(to_s3, json!({"DeliveryStreamType": "KinesisStreamAsSource"}));
    let shown = described(&created(typed.clone()).unwrap());
    assert_eq!(shown["DeliveryStreamType"], "KinesisStreamAsSource");
    let source = &shown["Source"]["KinesisStreamSourceDescription"];
    assert_eq!(
        (&source["KinesisStreamARN"], &source["DeliveryStartTimestamp"]),
        (&json!(stream), &json!(1_700_000_000.0))
    );
    let key = json!({"DeliveryStreamEncryptionConfigurationInput": {"KeyType": "AWS_OWNED_CMK"}});
    assert!(created(super::with(typed, key)).is_err(), "the stream is encrypted, not its reader");
}

#[test]
fn a_delivery_stream_survives_the_form_in_which_it_is_kept() {
    for kind in DestinationKind::ALL {
        let shape = FirehoseOperation::CreateDeliveryStream.input().member(kind.configuration()).unwrap().shape;
        let Shape::Struct(shape) = shape else { panic!("{kind:?}") };
        let mut runner = TestRunner::new(Config { cases: 24, failure_persistence: None, ..Config::default() });
        let outcome = runner.run(&any_struct(shape), |configuration| {
            let source = DeliverySource::DirectPut { hint_mibps: Some(3) };
            let stream = DeliveryStream {
                status: DeliveryStreamStatus::Active,
                version: 7,
                updated_at: Some(CHANGED),
                source,
                tags: [("stage".to_owned(), "test".to_owned())].into(),
                destination: Destination { kind: *kind, configuration },
                ..created_s3(json!({})).unwrap()
            };
            let read = DeliveryStream::from_json(&stream.to_json(), CREATED).unwrap();
            let shown = |stream: &DeliveryStream| as_json(&stream.describe(ARN.to_owned()));
            assert_eq!(shown(&read), shown(&stream), "only the order of members may differ");
            assert_eq!((read.to_json(), read.tags), (stream.to_json(), stream.tags));
            Ok(())
        });
        outcome.unwrap_or_else(|error| panic!("{kind:?}: {error}"));
    }
    assert_eq!(DeliveryStream::from_json(&json!({}), CREATED), None);
}
