//! The strings and enums that many structures share.

use crate::model::shape::{Bounds, MapShape, Shape, bounds, choice, pattern};

/// Regular expressions, spelled as in the model. Functions check those that look ahead or use classes of Unicode.
mod patterns {
    use crate::model::shape::Pattern;

    /// Text on one line with more than white space.
    fn is_not_blank(text: &str) -> bool {
        !text.contains(['\n', '\r']) && text.bytes().any(|byte| !byte.is_ascii_whitespace())
    }

    fn is_tag_text(text: &str) -> bool {
        let is_allowed =
            |c: char| c.is_alphanumeric() || (c.is_whitespace() && !c.is_control()) || "_.:/=+-@%".contains(c);
        text.chars().all(is_allowed)
    }

    fn is_tag_key(text: &str) -> bool {
        !text.starts_with("aws:") && is_tag_text(text)
    }

    /// The service wants TLS. Receivers of a cluster of one's own are often reached without it.
    fn is_web_address(text: &str) -> bool {
        (text.starts_with("https://") || text.starts_with("http://")) && !text.contains(['\n', '\r'])
    }

    pub(super) static BUCKET_ARN: Pattern = Pattern::new(r"arn:.*:s3:::[\w\.\-]{1,255}");
    pub(super) static CLUSTER_ENDPOINT: Pattern = Pattern::checked_by("https:.*", is_web_address);
    /// The service wants a host of Redshift. The rules check the address instead, and name the form that works here.
    pub(super) static CLUSTER_JDBC_URL: Pattern = Pattern::checked_by(
        r"jdbc:(redshift|postgresql)://((?!-)[A-Za-z0-9-]{1,63}(?<!-)\.)+(redshift(-serverless)?)\.([a-zA-Z0-9\.\-]+):\d{1,5}/[a-zA-Z0-9_$-]+",
        is_not_blank,
    );
    pub(super) static CUSTOM_TIME_ZONE: Pattern = Pattern::new("^$|[a-zA-Z/_]+");
    pub(super) static DELIVERY_STREAM_ARN: Pattern =
        Pattern::new(r"arn:.*:firehose:[a-zA-Z0-9\-]+:\d{12}:deliverystream/[a-zA-Z0-9._-]+");
    pub(super) static DELIVERY_STREAM_VERSION_ID: Pattern = Pattern::new("[0-9]+");
    pub(super) static DESTINATION_ID: Pattern = Pattern::new("[a-zA-Z0-9-]+");
    pub(super) static FILE_EXTENSION: Pattern =
        Pattern::shown_as(r"^$|\.[0-9a-z!\-_.*'()]+", r"^(|\.[0-9a-z!\-_.*'()]+)$");
    pub(super) static GLUE_DATA_CATALOG_ARN: Pattern =
        Pattern::new(r"arn:.*:glue:.*:\d{12}:catalog(?:(/[a-z0-9_-]+){1,2})?");
    pub(super) static HTTP_ENDPOINT_URL: Pattern = Pattern::checked_by("https://.*", is_web_address);
    pub(super) static KINESIS_STREAM_ARN: Pattern =
        Pattern::new(r"arn:.*:kinesis:[a-zA-Z0-9\-]+:\d{12}:stream/[a-zA-Z0-9_.-]+");
    pub(super) static KMS_KEY_ARN: Pattern =
        Pattern::new(r"arn:.*:kms:[a-zA-Z0-9\-]+:\d{12}:(key|alias)/[a-zA-Z_0-9+=,.@\-_/]+");
    pub(super) static KMS_KEY_ARN_FOR_SSE: Pattern =
        Pattern::new(r"arn:.*:kms:[a-zA-Z0-9\-]+:\d{12}:key/[a-zA-Z_0-9+=,.@\-_/]+");
    pub(super) static LINE: Pattern = Pattern::new(".*");
    pub(super) static LOG_GROUP_NAME: Pattern = Pattern::new(r"[\.\-_/#A-Za-z0-9]*");
    pub(super) static LOG_STREAM_NAME: Pattern = Pattern::new("[^:*]*");
    pub(super) static NAME: Pattern = Pattern::new("[a-zA-Z0-9_.-]+");
    pub(super) static NOT_BLANK: Pattern = Pattern::checked_by(r"^(?!\s*$).+", is_not_blank);
    pub(super) static ROLE_ARN: Pattern = Pattern::new(r"arn:.*:iam::\d{12}:role/[a-zA-Z_0-9+=,.@\-_/]+");
    pub(super) static SEARCH_DOMAIN_ARN: Pattern =
        Pattern::new(r"arn:.*:es:[a-zA-Z0-9\-]+:\d{12}:domain/[a-z][-0-9a-z]{2,27}");
    pub(super) static SECRET_ARN: Pattern =
        Pattern::new(r"arn:.*:secretsmanager:[a-zA-Z0-9\-]+:\d{12}:secret:[a-zA-Z0-9\-/_+=.@!]+");
    pub(super) static TABLE_NAME: Pattern = Pattern::new(r"[a-zA-Z0-9\.\_]+");
    pub(super) static TAG_KEY: Pattern = Pattern::checked_by(r"^(?!aws:)[\p{L}\p{Z}\p{N}_.:\/=+\-@%]*$", is_tag_key);
    pub(super) static TAG_VALUE: Pattern = Pattern::checked_by(r"^[\p{L}\p{Z}\p{N}_.:\/=+\-@%]*$", is_tag_text);
    pub(super) static WAREHOUSE_LOCATION: Pattern = Pattern::new(r"s3:\/\/.*");
    pub(super) static WORD: Pattern = Pattern::new(r"^\S+$");
}

pub(super) const COLUMN_TO_JSON_KEY_MAPPINGS: Shape = Shape::Map(&MapShape {
    key: bounds(1..=1024),
    key_pattern: Some(&patterns::WORD),
    value: bounds(1..=1024),
    value_pattern: Some(&patterns::NOT_BLANK),
    size: Bounds::NONE,
});
pub(super) const DELIVERY_STREAM_NAME: Shape = pattern(1..=64, &patterns::NAME);
pub(super) const DELIVERY_STREAM_TYPE: Shape =
    choice(&["DirectPut", "KinesisStreamAsSource", "MSKAsSource", "DatabaseAsSource"]);
pub(super) const DELIVERY_STREAM_ARN: Shape = pattern(1..=512, &patterns::DELIVERY_STREAM_ARN);
pub(super) const DESTINATION_ID: Shape = pattern(1..=100, &patterns::DESTINATION_ID);
pub(super) const TAG_KEY: Shape = pattern(1..=128, &patterns::TAG_KEY);
pub(super) const DELIVERY_STREAM_VERSION_ID: Shape = pattern(1..=50, &patterns::DELIVERY_STREAM_VERSION_ID);
pub(super) const KINESIS_STREAM_ARN: Shape = pattern(1..=512, &patterns::KINESIS_STREAM_ARN);
pub(super) const ROLE_ARN: Shape = pattern(1..=512, &patterns::ROLE_ARN);
pub(super) const KMS_KEY_ARN_FOR_SSE: Shape = pattern(1..=512, &patterns::KMS_KEY_ARN_FOR_SSE);
pub(super) const KEY_TYPE: Shape = choice(&["AWS_OWNED_CMK", "CUSTOMER_MANAGED_CMK"]);
pub(super) const BUCKET_ARN: Shape = pattern(1..=2048, &patterns::BUCKET_ARN);
pub(super) const PREFIX: Shape = pattern(0..=1024, &patterns::LINE);
pub(super) const COMPRESSION_FORMAT: Shape = choice(&["ZIP", "HADOOP_SNAPPY", "Snappy", "GZIP", "UNCOMPRESSED"]);
pub(super) const S3_BACKUP_MODE: Shape = choice(&["Disabled", "Enabled"]);
pub(super) const FILE_EXTENSION: Shape = pattern(0..=128, &patterns::FILE_EXTENSION);
pub(super) const CUSTOM_TIME_ZONE: Shape = pattern(0..=50, &patterns::CUSTOM_TIME_ZONE);
pub(super) const ELASTICSEARCH_DOMAIN_ARN: Shape = pattern(1..=512, &patterns::SEARCH_DOMAIN_ARN);
pub(super) const ELASTICSEARCH_CLUSTER_ENDPOINT: Shape = pattern(1..=512, &patterns::CLUSTER_ENDPOINT);
pub(super) const ELASTICSEARCH_INDEX_NAME: Shape = pattern(1..=80, &patterns::LINE);
pub(super) const ELASTICSEARCH_TYPE_NAME: Shape = pattern(0..=100, &patterns::LINE);
pub(super) const ELASTICSEARCH_INDEX_ROTATION_PERIOD: Shape =
    choice(&["NoRotation", "OneHour", "OneDay", "OneWeek", "OneMonth"]);
pub(super) const ELASTICSEARCH_S3_BACKUP_MODE: Shape = choice(&["FailedDocumentsOnly", "AllDocuments"]);
pub(super) const OPENSEARCH_INDEX_ROTATION_PERIOD: Shape =
    choice(&["NoRotation", "OneHour", "OneDay", "OneWeek", "OneMonth"]);
pub(super) const OPENSEARCH_S3_BACKUP_MODE: Shape = choice(&["FailedDocumentsOnly", "AllDocuments"]);
pub(super) const HTTP_ENDPOINT_S3_BACKUP_MODE: Shape = choice(&["FailedDataOnly", "AllData"]);
pub(super) const TAG_VALUE: Shape = pattern(0..=256, &patterns::TAG_VALUE);
pub(super) const ICEBERG_S3_BACKUP_MODE: Shape = choice(&["FailedDataOnly", "AllData"]);
pub(super) const DELIVERY_STREAM_STATUS: Shape =
    choice(&["CREATING", "CREATING_FAILED", "DELETING", "DELETING_FAILED", "ACTIVE"]);
pub(super) const NO_ENCRYPTION_CONFIG: Shape = choice(&["NoEncryption"]);
pub(super) const LOG_GROUP_NAME: Shape = pattern(0..=512, &patterns::LOG_GROUP_NAME);
pub(super) const LOG_STREAM_NAME: Shape = pattern(0..=512, &patterns::LOG_STREAM_NAME);
pub(super) const DEFAULT_DOCUMENT_ID_FORMAT: Shape = choice(&["FIREHOSE_DEFAULT", "NO_DOCUMENT_ID"]);
pub(super) const HTTP_ENDPOINT_URL: Shape = pattern(1..=1000, &patterns::HTTP_ENDPOINT_URL);
pub(super) const HTTP_ENDPOINT_NAME: Shape = pattern(1..=256, &patterns::NOT_BLANK);
pub(super) const HTTP_ENDPOINT_ACCESS_KEY: Shape = pattern(0..=4096, &patterns::LINE);
pub(super) const CONTENT_ENCODING: Shape = choice(&["NONE", "GZIP"]);
pub(super) const SECRET_ARN: Shape = pattern(1..=2048, &patterns::SECRET_ARN);
pub(super) const STRING_WITH_LETTERS_DIGITS_UNDERSCORES_DOTS: Shape = pattern(1..=255, &patterns::TABLE_NAME);
pub(super) const NON_EMPTY_STRING_WITHOUT_WHITESPACE: Shape = pattern(1..=1024, &patterns::WORD);
pub(super) const GLUE_DATA_CATALOG_ARN: Shape = pattern(1..=512, &patterns::GLUE_DATA_CATALOG_ARN);
pub(super) const WAREHOUSE_LOCATION: Shape = pattern(1..=2048, &patterns::WAREHOUSE_LOCATION);
pub(super) const DELIVERY_STREAM_FAILURE_TYPE: Shape = choice(&[
    "VPC_ENDPOINT_SERVICE_NAME_NOT_FOUND",
    "VPC_INTERFACE_ENDPOINT_SERVICE_ACCESS_DENIED",
    "RETIRE_KMS_GRANT_FAILED",
    "CREATE_KMS_GRANT_FAILED",
    "KMS_ACCESS_DENIED",
    "DISABLED_KMS_KEY",
    "INVALID_KMS_KEY",
    "KMS_KEY_NOT_FOUND",
    "KMS_OPT_IN_REQUIRED",
    "CREATE_ENI_FAILED",
    "DELETE_ENI_FAILED",
    "SUBNET_NOT_FOUND",
    "SECURITY_GROUP_NOT_FOUND",
    "ENI_ACCESS_DENIED",
    "SUBNET_ACCESS_DENIED",
    "SECURITY_GROUP_ACCESS_DENIED",
    "UNKNOWN_ERROR",
]);
pub(super) const NON_EMPTY_STRING: Shape = pattern(1..=1024, &patterns::NOT_BLANK);
pub(super) const DELIVERY_STREAM_ENCRYPTION_STATUS: Shape =
    choice(&["ENABLED", "ENABLING", "ENABLING_FAILED", "DISABLED", "DISABLING", "DISABLING_FAILED"]);
pub(super) const KMS_KEY_ARN: Shape = pattern(1..=512, &patterns::KMS_KEY_ARN);
pub(super) const PROCESSOR_TYPE: Shape = choice(&[
    "RecordDeAggregation",
    "Decompression",
    "CloudWatchLogProcessing",
    "Lambda",
    "MetadataExtraction",
    "AppendDelimiterToRecord",
]);
pub(super) const PROCESSOR_PARAMETER_NAME: Shape = choice(&[
    "LambdaArn",
    "NumberOfRetries",
    "MetadataExtractionQuery",
    "JsonParsingEngine",
    "RoleArn",
    "BufferSizeInMBs",
    "BufferIntervalInSeconds",
    "SubRecordType",
    "Delimiter",
    "CompressionFormat",
    "DataMessageExtraction",
]);
pub(super) const PROCESSOR_PARAMETER_VALUE: Shape = pattern(1..=5120, &patterns::NOT_BLANK);
pub(super) const PARQUET_COMPRESSION: Shape = choice(&["UNCOMPRESSED", "GZIP", "SNAPPY"]);
pub(super) const PARQUET_WRITER_VERSION: Shape = choice(&["V1", "V2"]);
pub(super) const CLUSTER_JDBC_URL: Shape = pattern(1..=512, &patterns::CLUSTER_JDBC_URL);
pub(super) const PASSWORD: Shape = pattern(6..=512, &patterns::LINE);
pub(super) const SQL_NAME: Shape = pattern(1..=512, &patterns::LINE);
pub(super) const SQL_TEXT: Shape = pattern(0..=10_240, &patterns::LINE);
