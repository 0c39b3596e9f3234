//! Delivery streams: creation and deletion, description, records, tags, encryption.

use super::http_endpoint::{
    HTTP_ENDPOINT_DESTINATION_CONFIGURATION, HTTP_ENDPOINT_DESTINATION_DESCRIPTION, HTTP_ENDPOINT_DESTINATION_UPDATE,
};
use super::iceberg::{ICEBERG_DESTINATION_CONFIGURATION, ICEBERG_DESTINATION_DESCRIPTION, ICEBERG_DESTINATION_UPDATE};
use super::redshift::{
    REDSHIFT_DESTINATION_CONFIGURATION, REDSHIFT_DESTINATION_DESCRIPTION, REDSHIFT_DESTINATION_UPDATE,
};
use super::refused::{
    DATABASE_SOURCE_CONFIGURATION, DATABASE_SOURCE_DESCRIPTION, MSK_SOURCE_CONFIGURATION, MSK_SOURCE_DESCRIPTION,
    SERVERLESS_DESTINATION_CONFIGURATION, SERVERLESS_DESTINATION_DESCRIPTION, SERVERLESS_DESTINATION_UPDATE,
    SNOWFLAKE_DESTINATION_CONFIGURATION, SNOWFLAKE_DESTINATION_DESCRIPTION, SNOWFLAKE_DESTINATION_UPDATE,
    SPLUNK_DESTINATION_CONFIGURATION, SPLUNK_DESTINATION_DESCRIPTION, SPLUNK_DESTINATION_UPDATE,
};
use super::s3::{
    EXTENDED_S3_DESTINATION_CONFIGURATION, EXTENDED_S3_DESTINATION_DESCRIPTION, EXTENDED_S3_DESTINATION_UPDATE,
    S3_DESTINATION_CONFIGURATION, S3_DESTINATION_DESCRIPTION, S3_DESTINATION_UPDATE,
};
use super::scalar::*;
use super::search::{
    ELASTICSEARCH_DESTINATION_CONFIGURATION, ELASTICSEARCH_DESTINATION_DESCRIPTION, ELASTICSEARCH_DESTINATION_UPDATE,
    OPENSEARCH_DESTINATION_CONFIGURATION, OPENSEARCH_DESTINATION_DESCRIPTION, OPENSEARCH_DESTINATION_UPDATE,
};
use crate::model::shape::*;

shapes! {
    CREATE_DELIVERY_STREAM_INPUT = CreateDeliveryStreamInput {
        DeliveryStreamName!: DELIVERY_STREAM_NAME, DeliveryStreamType?: DELIVERY_STREAM_TYPE,
        DirectPutSourceConfiguration?: of(&DIRECT_PUT_SOURCE_CONFIGURATION),
        KinesisStreamSourceConfiguration?: of(&KINESIS_STREAM_SOURCE_CONFIGURATION),
        DeliveryStreamEncryptionConfigurationInput?: of(&DELIVERY_STREAM_ENCRYPTION_CONFIGURATION_INPUT),
        S3DestinationConfiguration?: of(&S3_DESTINATION_CONFIGURATION),
        ExtendedS3DestinationConfiguration?: of(&EXTENDED_S3_DESTINATION_CONFIGURATION),
        RedshiftDestinationConfiguration?: of(&REDSHIFT_DESTINATION_CONFIGURATION),
        ElasticsearchDestinationConfiguration?: of(&ELASTICSEARCH_DESTINATION_CONFIGURATION),
        AmazonopensearchserviceDestinationConfiguration?: of(&OPENSEARCH_DESTINATION_CONFIGURATION),
        SplunkDestinationConfiguration?: of(&SPLUNK_DESTINATION_CONFIGURATION),
        HttpEndpointDestinationConfiguration?: of(&HTTP_ENDPOINT_DESTINATION_CONFIGURATION),
        Tags?: list!(of TAG, 1..=50),
        AmazonOpenSearchServerlessDestinationConfiguration?: of(&SERVERLESS_DESTINATION_CONFIGURATION),
        MSKSourceConfiguration?: of(&MSK_SOURCE_CONFIGURATION),
        SnowflakeDestinationConfiguration?: of(&SNOWFLAKE_DESTINATION_CONFIGURATION),
        IcebergDestinationConfiguration?: of(&ICEBERG_DESTINATION_CONFIGURATION),
        DatabaseSourceConfiguration?: of(&DATABASE_SOURCE_CONFIGURATION),
    }
    CREATE_DELIVERY_STREAM_OUTPUT = CreateDeliveryStreamOutput { DeliveryStreamARN?: DELIVERY_STREAM_ARN }
    DELETE_DELIVERY_STREAM_INPUT = DeleteDeliveryStreamInput {
        DeliveryStreamName!: DELIVERY_STREAM_NAME, AllowForceDelete?: BOOL,
    }
    DELETE_DELIVERY_STREAM_OUTPUT = DeleteDeliveryStreamOutput {}
    DESCRIBE_DELIVERY_STREAM_INPUT = DescribeDeliveryStreamInput {
        DeliveryStreamName!: DELIVERY_STREAM_NAME, Limit?: int(1..=10_000),
        ExclusiveStartDestinationId?: DESTINATION_ID,
    }
    DESCRIBE_DELIVERY_STREAM_OUTPUT = DescribeDeliveryStreamOutput {
        DeliveryStreamDescription!: of(&DELIVERY_STREAM_DESCRIPTION),
    }
    LIST_DELIVERY_STREAMS_INPUT = ListDeliveryStreamsInput {
        Limit?: int(1..=10_000), DeliveryStreamType?: DELIVERY_STREAM_TYPE,
        ExclusiveStartDeliveryStreamName?: DELIVERY_STREAM_NAME,
    }
    LIST_DELIVERY_STREAMS_OUTPUT = ListDeliveryStreamsOutput {
        DeliveryStreamNames!: list!(DELIVERY_STREAM_NAME), HasMoreDeliveryStreams!: BOOL,
    }
    LIST_TAGS_FOR_DELIVERY_STREAM_INPUT = ListTagsForDeliveryStreamInput {
        DeliveryStreamName!: DELIVERY_STREAM_NAME, ExclusiveStartTagKey?: TAG_KEY, Limit?: int(1..=50),
    }
    LIST_TAGS_FOR_DELIVERY_STREAM_OUTPUT = ListTagsForDeliveryStreamOutput {
        Tags!: list!(of TAG, 0..=50), HasMoreTags!: BOOL,
    }
    PUT_RECORD_INPUT = PutRecordInput { DeliveryStreamName!: DELIVERY_STREAM_NAME, Record!: of(&RECORD) }
    PUT_RECORD_OUTPUT = PutRecordOutput { RecordId!: text_from(1), Encrypted?: BOOL }
    PUT_RECORD_BATCH_INPUT = PutRecordBatchInput {
        DeliveryStreamName!: DELIVERY_STREAM_NAME, Records!: list!(of RECORD, 1..=500),
    }
    PUT_RECORD_BATCH_OUTPUT = PutRecordBatchOutput {
        FailedPutCount!: int_from(0), Encrypted?: BOOL,
        RequestResponses!: list!(of PUT_RECORD_BATCH_RESPONSE_ENTRY, 1..=500),
    }
    START_DELIVERY_STREAM_ENCRYPTION_INPUT = StartDeliveryStreamEncryptionInput {
        DeliveryStreamName!: DELIVERY_STREAM_NAME,
        DeliveryStreamEncryptionConfigurationInput?: of(&DELIVERY_STREAM_ENCRYPTION_CONFIGURATION_INPUT),
    }
    START_DELIVERY_STREAM_ENCRYPTION_OUTPUT = StartDeliveryStreamEncryptionOutput {}
    STOP_DELIVERY_STREAM_ENCRYPTION_INPUT = StopDeliveryStreamEncryptionInput {
        DeliveryStreamName!: DELIVERY_STREAM_NAME,
    }
    STOP_DELIVERY_STREAM_ENCRYPTION_OUTPUT = StopDeliveryStreamEncryptionOutput {}
    TAG_DELIVERY_STREAM_INPUT = TagDeliveryStreamInput {
        DeliveryStreamName!: DELIVERY_STREAM_NAME, Tags!: list!(of TAG, 1..=50),
    }
    TAG_DELIVERY_STREAM_OUTPUT = TagDeliveryStreamOutput {}
    UNTAG_DELIVERY_STREAM_INPUT = UntagDeliveryStreamInput {
        DeliveryStreamName!: DELIVERY_STREAM_NAME, TagKeys!: list!(TAG_KEY, 1..=50),
    }
    UNTAG_DELIVERY_STREAM_OUTPUT = UntagDeliveryStreamOutput {}
    UPDATE_DESTINATION_INPUT = UpdateDestinationInput {
        DeliveryStreamName!: DELIVERY_STREAM_NAME, CurrentDeliveryStreamVersionId!: DELIVERY_STREAM_VERSION_ID,
        DestinationId!: DESTINATION_ID, S3DestinationUpdate?: of(&S3_DESTINATION_UPDATE),
        ExtendedS3DestinationUpdate?: of(&EXTENDED_S3_DESTINATION_UPDATE),
        RedshiftDestinationUpdate?: of(&REDSHIFT_DESTINATION_UPDATE),
        ElasticsearchDestinationUpdate?: of(&ELASTICSEARCH_DESTINATION_UPDATE),
        AmazonopensearchserviceDestinationUpdate?: of(&OPENSEARCH_DESTINATION_UPDATE),
        SplunkDestinationUpdate?: of(&SPLUNK_DESTINATION_UPDATE),
        HttpEndpointDestinationUpdate?: of(&HTTP_ENDPOINT_DESTINATION_UPDATE),
        AmazonOpenSearchServerlessDestinationUpdate?: of(&SERVERLESS_DESTINATION_UPDATE),
        SnowflakeDestinationUpdate?: of(&SNOWFLAKE_DESTINATION_UPDATE),
        IcebergDestinationUpdate?: of(&ICEBERG_DESTINATION_UPDATE),
    }
    UPDATE_DESTINATION_OUTPUT = UpdateDestinationOutput {}
    DIRECT_PUT_SOURCE_CONFIGURATION = DirectPutSourceConfiguration { ThroughputHintInMBs!: int(1..=100) }
    KINESIS_STREAM_SOURCE_CONFIGURATION = KinesisStreamSourceConfiguration {
        KinesisStreamARN!: KINESIS_STREAM_ARN, RoleARN!: ROLE_ARN,
    }
    DELIVERY_STREAM_ENCRYPTION_CONFIGURATION_INPUT = DeliveryStreamEncryptionConfigurationInput {
        KeyARN?: KMS_KEY_ARN_FOR_SSE, KeyType!: KEY_TYPE,
    }
    TAG = Tag { Key!: TAG_KEY, Value?: TAG_VALUE }
    DELIVERY_STREAM_DESCRIPTION = DeliveryStreamDescription {
        DeliveryStreamName!: DELIVERY_STREAM_NAME, DeliveryStreamARN!: DELIVERY_STREAM_ARN,
        DeliveryStreamStatus!: DELIVERY_STREAM_STATUS, FailureDescription?: of(&FAILURE_DESCRIPTION),
        DeliveryStreamEncryptionConfiguration?: of(&DELIVERY_STREAM_ENCRYPTION_CONFIGURATION),
        DeliveryStreamType!: DELIVERY_STREAM_TYPE, VersionId!: DELIVERY_STREAM_VERSION_ID, CreateTimestamp?: TIME,
        LastUpdateTimestamp?: TIME, Source?: of(&SOURCE_DESCRIPTION), Destinations!: list!(of DESTINATION_DESCRIPTION),
        HasMoreDestinations!: BOOL,
    }
    RECORD = Record { Data!: Shape::Blob(bounds(0..=1_024_000)) }
    PUT_RECORD_BATCH_RESPONSE_ENTRY = PutRecordBatchResponseEntry {
        RecordId?: text_from(1), ErrorCode?: TEXT, ErrorMessage?: TEXT,
    }
    FAILURE_DESCRIPTION = FailureDescription { Type!: DELIVERY_STREAM_FAILURE_TYPE, Details!: NON_EMPTY_STRING }
    DELIVERY_STREAM_ENCRYPTION_CONFIGURATION = DeliveryStreamEncryptionConfiguration {
        KeyARN?: KMS_KEY_ARN_FOR_SSE, KeyType?: KEY_TYPE, Status?: DELIVERY_STREAM_ENCRYPTION_STATUS,
        FailureDescription?: of(&FAILURE_DESCRIPTION),
    }
    SOURCE_DESCRIPTION = SourceDescription {
        DirectPutSourceDescription?: of(&DIRECT_PUT_SOURCE_DESCRIPTION),
        KinesisStreamSourceDescription?: of(&KINESIS_STREAM_SOURCE_DESCRIPTION),
        MSKSourceDescription?: of(&MSK_SOURCE_DESCRIPTION),
        DatabaseSourceDescription?: of(&DATABASE_SOURCE_DESCRIPTION),
    }
    DESTINATION_DESCRIPTION = DestinationDescription {
        DestinationId!: DESTINATION_ID, S3DestinationDescription?: of(&S3_DESTINATION_DESCRIPTION),
        ExtendedS3DestinationDescription?: of(&EXTENDED_S3_DESTINATION_DESCRIPTION),
        RedshiftDestinationDescription?: of(&REDSHIFT_DESTINATION_DESCRIPTION),
        ElasticsearchDestinationDescription?: of(&ELASTICSEARCH_DESTINATION_DESCRIPTION),
        AmazonopensearchserviceDestinationDescription?: of(&OPENSEARCH_DESTINATION_DESCRIPTION),
        SplunkDestinationDescription?: of(&SPLUNK_DESTINATION_DESCRIPTION),
        HttpEndpointDestinationDescription?: of(&HTTP_ENDPOINT_DESTINATION_DESCRIPTION),
        SnowflakeDestinationDescription?: of(&SNOWFLAKE_DESTINATION_DESCRIPTION),
        AmazonOpenSearchServerlessDestinationDescription?: of(&SERVERLESS_DESTINATION_DESCRIPTION),
        IcebergDestinationDescription?: of(&ICEBERG_DESTINATION_DESCRIPTION),
    }
    DIRECT_PUT_SOURCE_DESCRIPTION = DirectPutSourceDescription { ThroughputHintInMBs?: int(1..=100) }
    KINESIS_STREAM_SOURCE_DESCRIPTION = KinesisStreamSourceDescription {
        KinesisStreamARN?: KINESIS_STREAM_ARN, RoleARN?: ROLE_ARN, DeliveryStartTimestamp?: TIME,
    }
}
