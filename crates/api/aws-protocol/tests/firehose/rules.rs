//! The rules that the model cannot say, with the texts that the service was recorded to answer with.

use serde_json::{Value as Json, json};
use thalweg_aws_protocol::{ErrorKind, FirehoseOperation};

use super::{ROLE, created, created_s3, s3, with};

const PREFIXES: &str = "The supplied prefix(es) do not satisfy the following constraint: ";
const FUNCTION: &str = "arn:aws:lambda:us-east-1:000000000000:function:clean";

#[track_caller]
fn refused(members: Json, expected: &str) {
    let error = created_s3(members.clone()).expect_err(&format!("{members}"));
    assert_eq!((error.kind, error.message.as_deref()), (ErrorKind::InvalidArgument, Some(expected)), "{members}");
}

#[test]
fn a_delivery_stream_has_one_destination() {
    let one = "Exactly one destination configuration is supported for a Firehose";
    let two = json!({"S3DestinationConfiguration": s3(json!({})), "ExtendedS3DestinationConfiguration": s3(json!({}))});
    for members in [json!({}), two] {
        assert_eq!(created(members).unwrap_err().message.as_deref(), Some(one));
    }
}

#[test]
fn prefixes() {
    let errors = |prefix: &str| json!({"Prefix": prefix, "ErrorOutputPrefix": "errors/"});
    let of_prefix = [
        ("!{bogus:x}/", "Namespace to the left of colon (bogus) is an invalid keyword!"),
        ("!{firehose:x}/", "Invalid conversion character used in the value of the expression in Prefix"),
        ("!{timestamp:yyyy-TT}/", "Invalid conversion character used in the value of the expression in Prefix"),
        ("!{timestamp:pH}/", "Invalid input to timestamp evaluation: pH"),
        ("p/!{timestamp:}/", "Invalid expression usage: p/!{timestamp:}/.Must be of the form !{<namespace>:<value>}"),
        ("p/!{HH", "Invalid expression usage: p/!{HH.Must be of the form !{<namespace>:<value>}"),
        ("!{firehose:error-output-type}/", "Prefix must not contain any occurrence of !{firehose:error-output-type}"),
    ];
    for (prefix, constraint) in of_prefix {
        refused(errors(prefix), &format!("{PREFIXES}{constraint}"));
    }
    let unset = "ErrorOutputPrefix cannot be null or empty when Prefix contains expressions";
    refused(json!({"Prefix": "!{bogus:x}/"}), &format!("{PREFIXES}{unset}"));
    refused(errors(&"x".repeat(513)), &format!("{PREFIXES}Length of evaluated prefix cannot be greater than 512"));
    for good in ["logs/!{timestamp:yyyy/MM/dd}/!{firehose:random-string}/", "legacy", ""] {
        assert!(created_s3(errors(good)).is_ok(), "{good}");
    }
    assert!(created_s3(json!({"ErrorOutputPrefix": "e/!{firehose:error-output-type}/"})).is_ok());
}

#[test]
fn partitions() {
    let keys = json!({"Prefix": "!{partitionKeyFromQuery:customer}/", "ErrorOutputPrefix": "errors/"});
    let off =
        "Dynamic Partitioning Namespaces can only be part of a prefix expression when Dynamic Partitioning is enabled.";
    refused(keys.clone(), off);
    let partitioned = |members: Json| with(json!({"DynamicPartitioningConfiguration": {"Enabled": true}}), members);
    let small = json!({"BufferingHints": {"SizeInMBs": 63, "IntervalInSeconds": 60}});
    let hint = "BufferingHints.SizeInMBs must be at least 64 when Dynamic Partitioning is enabled.";
    refused(partitioned(with(keys.clone(), small)), hint);
    refused(
        partitioned(json!({"Prefix": "logs/"})),
        "S3 Prefix should contain Dynamic Partitioning namespaces when Dynamic Partitioning is enabled",
    );
    let query = json!([{"ParameterName": "MetadataExtractionQuery", "ParameterValue": "{customer: .customer}"}]);
    let extracts = processors(json!([{"Type": "MetadataExtraction", "Parameters": query}]));
    assert!(created_s3(partitioned(with(keys, extracts.clone()))).is_ok());
    let class = "class com.amazonaws.services.firehose.internal.model.MetadataExtractionProcessor";
    refused(extracts, &format!("{class} can only be present when Dynamic Partitioning is enabled."));
}

fn processors(processors: Json) -> Json {
    json!({"ProcessingConfiguration": {"Enabled": true, "Processors": processors}})
}

fn function(parameters: &[(&str, &str)]) -> Json {
    let parameters: Vec<_> =
        parameters.iter().map(|(name, value)| json!({"ParameterName": name, "ParameterValue": value})).collect();
    json!({"Type": "Lambda", "Parameters": parameters})
}

#[test]
fn functions() {
    let arn = ("LambdaArn", FUNCTION);
    let twice = [("NumberOfRetries", "1"), ("NumberOfRetries", "2")];
    let cases = [
        (json!([function(&twice), function(&[])]), "Duplicate ProcessorParameter passed to ProcessingConfiguration."),
        (json!([function(&[]), function(&[])]), "Cannot have more than 1 Lambda processor."),
        (json!([function(&[])]), "LambdaArn is required when Lambda processor is used."),
        (json!([function(&[("LambdaArn", "clean")])]), "Invalid lambda ARN."),
        (
            json!([function(&[arn, ("BufferSizeInMBs", "1")])]),
            "Both BufferSizeInMBs and BufferIntervalInSeconds are required to configure buffering for lambda processor.",
        ),
    ];
    for (given, expected) in cases {
        refused(processors(given), expected);
    }
    let unchecked = [arn, ("NumberOfRetries", "99")];
    assert!(created_s3(processors(json!([function(&unchecked)]))).is_ok(), "the service does not check the range");
}

#[test]
fn conversion_is_checked_in_the_services_order() {
    let convert = |members: Json| json!({"DataFormatConversionConfiguration": members});
    let compressed = json!({"CompressionFormat": "GZIP", "BufferingHints": {"SizeInMBs": 5, "IntervalInSeconds": 60}});
    let text = "The S3 destination's compression format must be set to UNCOMPRESSED when data format conversion is \
                enabled. To enable compression within the converted output format, set the appropriate serialization \
                option in the output format configuration.";
    refused(with(convert(json!({})), compressed), text);
    let small = json!({"BufferingHints": {"SizeInMBs": 5, "IntervalInSeconds": 60}});
    let hint = "BufferingHints.SizeInMBs must be at least 64 when data format conversion is enabled.";
    refused(with(convert(json!({})), small), hint);

    let mut conversion = json!({});
    let both = (json!({"OpenXJsonSerDe": {}, "HiveJsonSerDe": {}}), json!({"ParquetSerDe": {}, "OrcSerDe": {}}));
    let steps = [
        ("InputFormatConfiguration must not be null", json!({"InputFormatConfiguration": {}})),
        ("OutputFormatConfiguration must not be null", json!({"OutputFormatConfiguration": {}})),
        ("SchemaConfiguration must not be null", json!({"SchemaConfiguration": {}})),
        ("Deserializer must not be null", json!({"InputFormatConfiguration": {"Deserializer": {}}})),
        ("Deserializer must not be null", json!({"InputFormatConfiguration": {"Deserializer": both.0}})),
        (
            "More than one deserializer specified. Only one may be chosen.",
            json!({"InputFormatConfiguration": {"Deserializer": {"OpenXJsonSerDe": {}}}}),
        ),
        ("Serializer must not be null", json!({"OutputFormatConfiguration": {"Serializer": both.1}})),
        (
            "More than one serializer specified. Only one may be chosen.",
            json!({"OutputFormatConfiguration": {"Serializer": {"OrcSerDe": {}}}}),
        ),
        ("SchemaConfiguration.RoleArn must not be null or empty", json!({"SchemaConfiguration": {"RoleARN": ROLE}})),
        (
            "SchemaConfiguration.DatabaseName must not be null or empty",
            json!({"SchemaConfiguration": {"RoleARN": ROLE, "DatabaseName": "web"}}),
        ),
        (
            "SchemaConfiguration.TableName must not be null or empty",
            json!({"SchemaConfiguration": {"RoleARN": ROLE, "DatabaseName": "web", "TableName": "clicks"}}),
        ),
        (
            "Thalweg does not support OrcSerDe: write Parquet with ParquetSerDe.",
            json!({"OutputFormatConfiguration": {"Serializer": {"ParquetSerDe": {}}}}),
        ),
    ];
    for (expected, remedy) in steps {
        refused(convert(conversion.clone()), expected);
        conversion = with(conversion, remedy);
    }
    assert!(created_s3(convert(conversion)).is_ok());
    assert!(created_s3(convert(json!({"Enabled": false}))).is_ok(), "nothing is checked while it is off");
}

#[test]
fn what_thalweg_lacks_is_refused_by_name_with_what_to_use_instead() {
    let all = [
        ("SplunkDestinationConfiguration", "Splunk"),
        ("SnowflakeDestinationConfiguration", "Snowflake"),
        ("AmazonOpenSearchServerlessDestinationConfiguration", "Amazon OpenSearch Serverless"),
    ];
    for (member, name) in all {
        let error = created(json!({member: {"Whatever": [1, 2.5]}})).unwrap_err();
        let text = error.message.unwrap();
        assert!(text.starts_with(&format!("Thalweg does not support {name}: ")), "{text}");
        assert_eq!(error.kind, ErrorKind::InvalidArgument);
    }
    let to_s3 = json!({"ExtendedS3DestinationConfiguration": s3(json!({}))});
    for source in ["MSK", "Database"] {
        let members = [(format!("{source}SourceConfiguration"), json!({}))];
        let by_member = with(to_s3.clone(), Json::Object(members.into_iter().collect()));
        let by_type = with(to_s3.clone(), json!({"DeliveryStreamType": format!("{source}AsSource")}));
        for request in [by_member, by_type] {
            assert!(created(request).unwrap_err().message.unwrap().contains("as a source"));
        }
    }
    let cluster = json!({
        "RoleARN": ROLE, "IndexName": "clicks", "ClusterEndpoint": "http://127.0.0.1:9200", "S3Configuration": s3(json!({})),
    });
    let search = |members: Json| {
        created(json!({"AmazonopensearchserviceDestinationConfiguration": with(cluster.clone(), members)}))
    };
    assert!(search(json!({})).is_ok());
    assert!(search(json!({"VpcConfiguration": {}})).unwrap_err().message.unwrap().contains("VpcConfiguration"));
}

#[test]
fn every_operation_has_an_answer_that_may_be_empty() {
    for operation in FirehoseOperation::ALL {
        assert!(operation.output().is_some(), "{operation}: no answer has an empty body");
    }
}
