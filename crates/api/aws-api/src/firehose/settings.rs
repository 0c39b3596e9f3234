//! What the nodes are told to do for a delivery stream. Its description for clients stays as they gave it.
//!
//! Holds: a configuration is refused if the nodes would deliver other objects than it says.

mod conversion;
mod processing;
mod tables;

pub(super) use conversion::time_unit;
use thalweg_aws_protocol::firehose::{DeliveryStream, DestinationKind, rules};
use thalweg_aws_protocol::{ApiError, ErrorKind, Struct};
use thalweg_catalog::Catalog;
use thalweg_client::deliveries::{DeliverySettings, RequestSettings};

use super::place_of_role;
use processing::Processing;

/// The buffer of the service, if none is given.
const BUFFER_MIB: i64 = 5;
const BUFFER_SECS: i64 = 300;
/// The buffer of a destination that converts its records.
const CONVERSION_BUFFER_MIB: i64 = 128;

/// The settings for the delivery stream with this ARN. A place that is called like a role has its credentials.
pub(super) fn settings(stream: &DeliveryStream, arn: String, catalog: &Catalog) -> Result<DeliverySettings, ApiError> {
    let given = &stream.destination.configuration;
    if given.text("S3BackupMode") == Some("Enabled") {
        return Err(unsupported(
            "S3 backup",
            "create a second delivery stream with the same Kinesis stream as its source",
        ));
    }
    let is_place = |name: &str| catalog.place(name).is_some();
    let place = |given: &Struct| place_of_role(given.text("RoleARN").unwrap_or_default(), is_place);
    let hints = given.structure("BufferingHints");
    let hint = |name: &str, default: i64| hints.and_then(|hints| hints.int(name)).unwrap_or(default).unsigned_abs();
    let buffer_mib = if rules::converts(given) { CONVERSION_BUFFER_MIB } else { BUFFER_MIB };
    let processing = Processing::of(given)?;
    let settings = DeliverySettings {
        place: place(given),
        errors_place: given.structure("S3Configuration").map(place).unwrap_or_default(),
        format: if processing.breaks_lines { "lines" } else { "raw" }.to_owned(),
        every_ms: Some(hint("IntervalInSeconds", BUFFER_SECS) * 1000),
        size_bytes: Some(hint("SizeInMBs", buffer_mib) * 1024 * 1024),
        partition_by: processing.partition_by.into_iter().collect(),
        function: processing.function,
        function_retries: processing.function_retries,
        decompress: processing.decompress,
        extract: processing.extract,
        split: processing.split,
        ..DeliverySettings::default()
    };
    match stream.destination.kind {
        DestinationKind::S3 => to_s3(given, settings),
        DestinationKind::HttpEndpoint => to_endpoint(given, arn, settings),
        DestinationKind::OpenSearch => to_search("opensearch", given, settings),
        DestinationKind::Elasticsearch => to_search("elasticsearch", given, settings),
        DestinationKind::Redshift => tables::to_postgres(given, settings),
        DestinationKind::Iceberg => tables::to_iceberg(given, catalog, settings),
    }
}

fn to_s3(given: &Struct, settings: DeliverySettings) -> Result<DeliverySettings, ApiError> {
    let text = |name: &str| given.text(name).unwrap_or_default();
    processing::check_keys(text("Prefix"), |key| settings.partition_by.contains_key(key))?;
    let compression = match text("CompressionFormat") {
        "GZIP" => "gzip",
        "ZIP" => "zip",
        "Snappy" => "snappy",
        "HADOOP_SNAPPY" => "hadoop_snappy",
        _ => "none",
    };
    let settings = DeliverySettings {
        to: bucket(given, text("Prefix")),
        compression: compression.to_owned(),
        errors: match text("ErrorOutputPrefix") {
            // The nodes would take it for the address of another bucket.
            prefix if prefix.contains("://") => bucket(given, prefix),
            prefix => prefix.to_owned(),
        },
        time_zone: text("CustomTimeZone").to_owned(),
        extension: text("FileExtension").to_owned(),
        ..settings
    };
    match given.structure("DataFormatConversionConfiguration").filter(|_| rules::converts(given)) {
        Some(given) => conversion::added(given, settings),
        None => Ok(settings),
    }
}

fn to_endpoint(given: &Struct, arn: String, settings: DeliverySettings) -> Result<DeliverySettings, ApiError> {
    let endpoint = given.structure("EndpointConfiguration");
    let request = given.structure("RequestConfiguration");
    let attributes = request.into_iter().flat_map(|request| request.structures("CommonAttributes"));
    let text = |attribute: &Struct, member| attribute.text(member).unwrap_or_default().to_owned();
    let request = RequestSettings {
        source_arn: arn,
        attributes: attributes.map(|one| (text(one, "AttributeName"), text(one, "AttributeValue"))).collect(),
        gzip: request.and_then(|request| request.text("ContentEncoding")) == Some("GZIP"),
    };
    Ok(DeliverySettings {
        to: endpoint.and_then(|endpoint| endpoint.text("Url")).unwrap_or_default().to_owned(),
        // The secret of a place is sent to the endpoint, and that of a role is one for storage.
        place: String::new(),
        errors: errors_of_service(given)?,
        request: Some(request),
        ..settings
    })
}

fn to_search(service: &str, given: &Struct, settings: DeliverySettings) -> Result<DeliverySettings, ApiError> {
    let (cluster, index) =
        (given.text("ClusterEndpoint").unwrap_or_default(), given.text("IndexName").unwrap_or_default());
    let rotation = match given.text("IndexRotationPeriod").unwrap_or("OneDay") {
        "OneHour" => "-!{timestamp:yyyy-MM-dd-HH}",
        "OneDay" => "-!{timestamp:yyyy-MM-dd}",
        "OneWeek" => "-!{timestamp:YYYY-'w'ww}",
        "OneMonth" => "-!{timestamp:yyyy-MM}",
        _ => "",
    };
    let to = format!("{service}+{}/{index}{rotation}", cluster.trim_end_matches('/'));
    Ok(DeliverySettings { to, errors: errors_of_service(given)?, ..settings })
}

/// Where the records go that a service or a table refuses.
fn errors_of_service(given: &Struct) -> Result<String, ApiError> {
    if given.text("S3BackupMode").is_some_and(|mode| mode.starts_with("All")) {
        return Err(unsupported("a backup of all records", "create a second delivery stream to S3"));
    }
    let Some(s3) = given.structure("S3Configuration") else { return Ok(String::new()) };
    let prefix = s3.text("ErrorOutputPrefix").filter(|prefix| !prefix.is_empty()).or(s3.text("Prefix"));
    Ok(bucket(s3, prefix.unwrap_or_default()))
}

/// The address of a prefix in the bucket of an S3 configuration.
fn bucket(s3: &Struct, prefix: &str) -> String {
    bucket_address(s3.text("BucketARN").unwrap_or_default(), prefix)
}

/// The address of a prefix in the bucket with this ARN.
pub(crate) fn bucket_address(arn: &str, prefix: &str) -> String {
    format!("s3://{}/{prefix}", arn.rsplit_once(":::").map_or("", |(_, bucket)| bucket))
}

fn unsupported(what: &str, instead: &str) -> ApiError {
    ApiError::new(
        ErrorKind::InvalidArgument,
        format!("Thalweg does not support {what} for delivery streams yet: {instead}."),
    )
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use serde_json::{Value as Json, json};
    use thalweg_aws_protocol::{FirehoseOperation, Format, decode};
    use thalweg_types::UnixMillis;

    use super::*;

    const ROLE: &str = "arn:aws:iam::000000000000:role/team/lake";

    fn of(members: Json) -> Result<DeliverySettings, ApiError> {
        let mut s3 =
            json!({"RoleARN": "arn:aws:iam::000000000000:role/team/lake", "BucketARN": "arn:aws:s3:::archive"});
        members.as_object().unwrap().iter().for_each(|(name, value)| s3[name] = value.clone());
        from(json!({"ExtendedS3DestinationConfiguration": s3}))
    }

    fn from(mut request: Json) -> Result<DeliverySettings, ApiError> {
        request["DeliveryStreamName"] = json!("clicks");
        let shape = FirehoseOperation::CreateDeliveryStream.input();
        let request = decode(Format::Json, shape, &Bytes::from(request.to_string())).unwrap();
        let mut catalog = serde_json::to_value(Catalog::new()).unwrap();
        for name in ["lake", "rest", "rest.storage"] {
            catalog["places"][name] = json!({"name": name, "endpoint": "https://host.test/api/", "changed_at": 1});
        }
        let catalog = serde_json::from_value(catalog).unwrap();
        settings(&DeliveryStream::requested(request, UnixMillis(0)).unwrap(), String::new(), &catalog)
    }

    fn processors(processors: Json) -> Json {
        json!({"ProcessingConfiguration": {"Enabled": true, "Processors": processors}})
    }

    #[test]
    fn a_bucket_with_defaults_gets_the_buffer_of_the_service() {
        let expected = DeliverySettings {
            to: "s3://archive/".to_owned(),
            place: "lake".to_owned(),
            format: "raw".to_owned(),
            compression: "none".to_owned(),
            every_ms: Some(300_000),
            size_bytes: Some(5 * 1024 * 1024),
            ..DeliverySettings::default()
        };
        assert_eq!(of(json!({})), Ok(expected));
    }

    #[test]
    fn line_breaks_and_partitions_are_what_processors_can_ask_for() {
        let delimiter = |text: &str| {
            let parameters = json!([{"ParameterName": "Delimiter", "ParameterValue": text}]);
            processors(json!([{"Type": "AppendDelimiterToRecord", "Parameters": parameters}]))
        };
        assert_eq!(of(delimiter("\\n")).unwrap().format, "lines");
        assert!(of(delimiter(";")).is_err());
        let query = "{customer: .customer_id, \"region\":.address.region}";
        let parameters = json!([{"ParameterName": "MetadataExtractionQuery", "ParameterValue": query}]);
        let mut partitioned = processors(json!([{"Type": "MetadataExtraction", "Parameters": parameters}]));
        partitioned["DynamicPartitioningConfiguration"] = json!({"Enabled": true});
        partitioned["Prefix"] = json!("!{partitionKeyFromQuery:customer}/!{partitionKeyFromQuery:region}/");
        partitioned["ErrorOutputPrefix"] = json!("errors/");
        let found = of(partitioned).unwrap().partition_by;
        let paths = [("customer", ".customer_id"), ("region", ".address.region")];
        assert_eq!(found, paths.map(|(name, path)| (name.to_owned(), path.to_owned())).into());
    }

    #[test]
    fn services_are_named_as_deliveries_name_them() {
        let s3 = json!({"RoleARN": ROLE, "BucketARN": "arn:aws:s3:::archive", "ErrorOutputPrefix": "refused/"});
        let endpoint = json!({
            "EndpointConfiguration": {"Url": "https://collector.test/in"}, "S3Configuration": s3.clone(),
            "RoleARN": ROLE,
        });
        let found = from(json!({"HttpEndpointDestinationConfiguration": endpoint})).unwrap();
        assert_eq!((&*found.to, &*found.errors), ("https://collector.test/in", "s3://archive/refused/"));
        assert_eq!((&*found.place, &*found.errors_place), ("", "lake"), "the endpoint gets no secret of the storage");
        let search = json!({
            "RoleARN": ROLE, "ClusterEndpoint": "http://127.0.0.1:9200/", "IndexName": "clicks", "S3Configuration": s3,
        });
        let found = from(json!({"AmazonopensearchserviceDestinationConfiguration": search})).unwrap();
        assert_eq!(found.to, "opensearch+http://127.0.0.1:9200/clicks-!{timestamp:yyyy-MM-dd}");
    }

    #[test]
    fn the_place_of_a_catalog_is_never_that_of_its_bucket() {
        for (role, bucket_role, storage) in
            [("rest", "lake", "lake"), ("rest", "rest", "rest.storage"), ("lake", "lake", "")]
        {
            let iceberg = json!({
                "RoleARN": format!("{ROLE}/{role}"),
                "CatalogConfiguration": {"CatalogARN": "arn:aws:glue:us-east-1:000000000000:catalog/s3tablescatalog/gold"},
                "DestinationTableConfigurationList": [{"DestinationDatabaseName": "eu.shop", "DestinationTableName": "a.b"}],
                "S3Configuration": {"RoleARN": format!("{ROLE}/{bucket_role}"), "BucketARN": "arn:aws:s3:::archive"},
            });
            let found = from(json!({"IcebergDestinationConfiguration": iceberg})).unwrap();
            let rows = found.rows.unwrap();
            assert_eq!([found.to, rows.warehouse], ["iceberg+https://host.test/api/eu.shop.a%2Eb", "gold"]);
            assert_eq!([found.place, found.errors_place, rows.storage_place], [role, storage, storage]);
        }
    }

    #[test]
    fn a_conversion_has_the_defaults_of_the_service_and_refuses_what_the_nodes_lack() {
        let converting = |parquet: Json, version: &str| {
            of(json!({"DataFormatConversionConfiguration": {
                "SchemaConfiguration": {"RoleARN": ROLE, "DatabaseName": "shop", "TableName": "orders", "VersionId": version},
                "InputFormatConfiguration": {"Deserializer": {"OpenXJsonSerDe": {}}},
                "OutputFormatConfiguration": {"Serializer": {"ParquetSerDe": parquet}},
            }}))
        };
        let found = converting(json!({}), "LATEST").unwrap();
        assert_eq!((&*found.format, &*found.schema, found.size_bytes), ("parquet", "shop/orders", Some(128 << 20)));
        let table = found.table.unwrap();
        assert!(table.only_columns && table.no_dictionary && !table.case_sensitive && !table.uncompressed);
        let refusal = |parquet, version| converting(parquet, version).unwrap_err().message.unwrap();
        assert!(refusal(json!({"Compression": "GZIP"}), "LATEST").contains("use SNAPPY"));
        assert!(refusal(json!({}), "3").contains("use LATEST"));
    }

    #[test]
    fn what_the_nodes_cannot_do_is_refused_and_what_is_switched_off_is_not() {
        let function = "arn:aws:lambda:us-east-1:000000000000:function:clean";
        let parameters = json!([{"ParameterName": "LambdaArn", "ParameterValue": function}]);
        let mut lambda = processors(json!([{"Type": "Lambda", "Parameters": parameters}]));
        assert_eq!(of(lambda.clone()).unwrap().function, "clean");
        lambda["ProcessingConfiguration"]["Enabled"] = json!(false);
        assert_eq!(of(lambda).unwrap().function, "");
        let parameters = json!([{"ParameterName": "CompressionFormat", "ParameterValue": "ZIP"}]);
        let refused = of(processors(json!([{"Type": "Decompression", "Parameters": parameters}]))).unwrap_err();
        assert!(refused.message.unwrap().contains("CompressionFormat must be GZIP"));
        assert!(of(json!({"DataFormatConversionConfiguration": {"Enabled": false}})).is_ok());
    }
}
