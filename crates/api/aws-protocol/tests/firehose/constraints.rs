//! Violated constraints of the model: unlike Kinesis, the service does not repeat the value.

use serde_json::{Value as Json, json};
use thalweg_aws_protocol::{ErrorKind, FirehoseOperation};

use super::{ROLE, read, s3};

#[track_caller]
fn refused(operation: FirehoseOperation, request: Json, expected: &str) {
    let error = read(operation, &request).unwrap_err();
    assert_eq!((error.kind, error.message.as_deref()), (ErrorKind::Validation, Some(expected)));
}

#[test]
fn texts_name_the_member_in_which_the_value_came_and_not_the_value() {
    let formats = "Member must satisfy enum value set: [ZIP, HADOOP_SNAPPY, Snappy, GZIP, UNCOMPRESSED]";
    for member in ["S3DestinationConfiguration", "ExtendedS3DestinationConfiguration"] {
        let (first, rest) = member.split_at(1);
        let path = format!("{}{rest}.compressionFormat", first.to_lowercase());
        let expected =
            format!("1 validation error detected: Value at '{path}' failed to satisfy constraint: {formats}");
        let request = json!({"DeliveryStreamName": "clicks", member: s3(json!({"CompressionFormat": "SNAPPY"}))});
        refused(FirehoseOperation::CreateDeliveryStream, request, &expected);
    }
    let update = json!({
        "DeliveryStreamName": "clicks", "CurrentDeliveryStreamVersionId": "1", "DestinationId": "d",
        "ExtendedS3DestinationUpdate": {"FileExtension": "gz"},
    });
    let expected = "1 validation error detected: Value at 'extendedS3DestinationUpdate.fileExtension' failed to satisfy \
                    constraint: Member must satisfy regular expression pattern: ^(|\\.[0-9a-z!\\-_.*'()]+)$";
    refused(FirehoseOperation::UpdateDestination, update, expected);
    let expected = "1 validation error detected: Value at 'deliveryStreamName' failed to satisfy constraint: Member must \
                    not be null";
    refused(FirehoseOperation::DescribeDeliveryStream, json!({}), expected);
}

#[test]
fn patterns_that_look_ahead_hold_too() {
    let tag = |key: &str| json!({"DeliveryStreamName": "clicks", "Tags": [{"Key": key, "Value": "é 1"}]});
    assert!(read(FirehoseOperation::TagDeliveryStream, &tag("stage: ü")).is_ok());
    for key in ["aws:x", "a*b", ""] {
        assert!(read(FirehoseOperation::TagDeliveryStream, &tag(key)).is_err(), "{key}");
    }
    let endpoint = |url: &str, name: &str| {
        let endpoint = json!({"Url": url, "Name": name});
        let destination = json!({"EndpointConfiguration": endpoint, "RoleARN": ROLE, "S3Configuration": s3(json!({}))});
        read(
            FirehoseOperation::CreateDeliveryStream,
            &json!({"DeliveryStreamName": "clicks", "HttpEndpointDestinationConfiguration": destination}),
        )
    };
    assert!(endpoint("https://collector.test/in", "collector").is_ok());
    assert!(endpoint("http://127.0.0.1:4318/in", "collector").is_ok(), "receivers nearby have no certificate");
    assert!(endpoint("ftp://collector.test", "collector").is_err());
    assert!(endpoint("https://collector.test/in", "  ").is_err());
}
