//! Delivery to OpenSearch and Elasticsearch.

use super::refused::{VPC_CONFIGURATION, VPC_CONFIGURATION_DESCRIPTION};
use super::s3::{
    CLOUD_WATCH_LOGGING_OPTIONS, S3_DESTINATION_CONFIGURATION, S3_DESTINATION_DESCRIPTION, S3_DESTINATION_UPDATE,
};
use super::scalar::*;
use super::transformation::PROCESSING_CONFIGURATION;
use crate::model::shape::*;

shapes! {
    ELASTICSEARCH_DESTINATION_CONFIGURATION = ElasticsearchDestinationConfiguration {
        RoleARN!: ROLE_ARN, DomainARN?: ELASTICSEARCH_DOMAIN_ARN, ClusterEndpoint?: ELASTICSEARCH_CLUSTER_ENDPOINT,
        IndexName!: ELASTICSEARCH_INDEX_NAME, TypeName?: ELASTICSEARCH_TYPE_NAME,
        IndexRotationPeriod?: ELASTICSEARCH_INDEX_ROTATION_PERIOD, BufferingHints?: of(&ELASTICSEARCH_BUFFERING_HINTS),
        RetryOptions?: of(&ELASTICSEARCH_RETRY_OPTIONS), S3BackupMode?: ELASTICSEARCH_S3_BACKUP_MODE,
        S3Configuration!: of(&S3_DESTINATION_CONFIGURATION), ProcessingConfiguration?: of(&PROCESSING_CONFIGURATION),
        CloudWatchLoggingOptions?: of(&CLOUD_WATCH_LOGGING_OPTIONS), VpcConfiguration?: of(&VPC_CONFIGURATION),
        DocumentIdOptions?: of(&DOCUMENT_ID_OPTIONS),
    }
    OPENSEARCH_DESTINATION_CONFIGURATION = AmazonopensearchserviceDestinationConfiguration {
        RoleARN!: ROLE_ARN, DomainARN?: ELASTICSEARCH_DOMAIN_ARN, ClusterEndpoint?: ELASTICSEARCH_CLUSTER_ENDPOINT,
        IndexName!: ELASTICSEARCH_INDEX_NAME, TypeName?: ELASTICSEARCH_TYPE_NAME,
        IndexRotationPeriod?: OPENSEARCH_INDEX_ROTATION_PERIOD, BufferingHints?: of(&OPENSEARCH_BUFFERING_HINTS),
        RetryOptions?: of(&OPENSEARCH_RETRY_OPTIONS), S3BackupMode?: OPENSEARCH_S3_BACKUP_MODE,
        S3Configuration!: of(&S3_DESTINATION_CONFIGURATION), ProcessingConfiguration?: of(&PROCESSING_CONFIGURATION),
        CloudWatchLoggingOptions?: of(&CLOUD_WATCH_LOGGING_OPTIONS), VpcConfiguration?: of(&VPC_CONFIGURATION),
        DocumentIdOptions?: of(&DOCUMENT_ID_OPTIONS),
    }
    ELASTICSEARCH_DESTINATION_UPDATE = ElasticsearchDestinationUpdate {
        RoleARN?: ROLE_ARN, DomainARN?: ELASTICSEARCH_DOMAIN_ARN, ClusterEndpoint?: ELASTICSEARCH_CLUSTER_ENDPOINT,
        IndexName?: ELASTICSEARCH_INDEX_NAME, TypeName?: ELASTICSEARCH_TYPE_NAME,
        IndexRotationPeriod?: ELASTICSEARCH_INDEX_ROTATION_PERIOD, BufferingHints?: of(&ELASTICSEARCH_BUFFERING_HINTS),
        RetryOptions?: of(&ELASTICSEARCH_RETRY_OPTIONS), S3Update?: of(&S3_DESTINATION_UPDATE),
        ProcessingConfiguration?: of(&PROCESSING_CONFIGURATION),
        CloudWatchLoggingOptions?: of(&CLOUD_WATCH_LOGGING_OPTIONS), DocumentIdOptions?: of(&DOCUMENT_ID_OPTIONS),
    }
    OPENSEARCH_DESTINATION_UPDATE = AmazonopensearchserviceDestinationUpdate {
        RoleARN?: ROLE_ARN, DomainARN?: ELASTICSEARCH_DOMAIN_ARN, ClusterEndpoint?: ELASTICSEARCH_CLUSTER_ENDPOINT,
        IndexName?: ELASTICSEARCH_INDEX_NAME, TypeName?: ELASTICSEARCH_TYPE_NAME,
        IndexRotationPeriod?: OPENSEARCH_INDEX_ROTATION_PERIOD, BufferingHints?: of(&OPENSEARCH_BUFFERING_HINTS),
        RetryOptions?: of(&OPENSEARCH_RETRY_OPTIONS), S3Update?: of(&S3_DESTINATION_UPDATE),
        ProcessingConfiguration?: of(&PROCESSING_CONFIGURATION),
        CloudWatchLoggingOptions?: of(&CLOUD_WATCH_LOGGING_OPTIONS), DocumentIdOptions?: of(&DOCUMENT_ID_OPTIONS),
    }
    ELASTICSEARCH_BUFFERING_HINTS = ElasticsearchBufferingHints {
        IntervalInSeconds?: int(0..=900), SizeInMBs?: int(1..=100),
    }
    ELASTICSEARCH_RETRY_OPTIONS = ElasticsearchRetryOptions { DurationInSeconds?: int(0..=7200) }
    DOCUMENT_ID_OPTIONS = DocumentIdOptions { DefaultDocumentIdFormat!: DEFAULT_DOCUMENT_ID_FORMAT }
    OPENSEARCH_BUFFERING_HINTS = AmazonopensearchserviceBufferingHints {
        IntervalInSeconds?: int(0..=900), SizeInMBs?: int(1..=100),
    }
    OPENSEARCH_RETRY_OPTIONS = AmazonopensearchserviceRetryOptions { DurationInSeconds?: int(0..=7200) }
    ELASTICSEARCH_DESTINATION_DESCRIPTION = ElasticsearchDestinationDescription {
        RoleARN?: ROLE_ARN, DomainARN?: ELASTICSEARCH_DOMAIN_ARN, ClusterEndpoint?: ELASTICSEARCH_CLUSTER_ENDPOINT,
        IndexName?: ELASTICSEARCH_INDEX_NAME, TypeName?: ELASTICSEARCH_TYPE_NAME,
        IndexRotationPeriod?: ELASTICSEARCH_INDEX_ROTATION_PERIOD, BufferingHints?: of(&ELASTICSEARCH_BUFFERING_HINTS),
        RetryOptions?: of(&ELASTICSEARCH_RETRY_OPTIONS), S3BackupMode?: ELASTICSEARCH_S3_BACKUP_MODE,
        S3DestinationDescription?: of(&S3_DESTINATION_DESCRIPTION),
        ProcessingConfiguration?: of(&PROCESSING_CONFIGURATION),
        CloudWatchLoggingOptions?: of(&CLOUD_WATCH_LOGGING_OPTIONS),
        VpcConfigurationDescription?: of(&VPC_CONFIGURATION_DESCRIPTION), DocumentIdOptions?: of(&DOCUMENT_ID_OPTIONS),
    }
    OPENSEARCH_DESTINATION_DESCRIPTION = AmazonopensearchserviceDestinationDescription {
        RoleARN?: ROLE_ARN, DomainARN?: ELASTICSEARCH_DOMAIN_ARN, ClusterEndpoint?: ELASTICSEARCH_CLUSTER_ENDPOINT,
        IndexName?: ELASTICSEARCH_INDEX_NAME, TypeName?: ELASTICSEARCH_TYPE_NAME,
        IndexRotationPeriod?: OPENSEARCH_INDEX_ROTATION_PERIOD, BufferingHints?: of(&OPENSEARCH_BUFFERING_HINTS),
        RetryOptions?: of(&OPENSEARCH_RETRY_OPTIONS), S3BackupMode?: OPENSEARCH_S3_BACKUP_MODE,
        S3DestinationDescription?: of(&S3_DESTINATION_DESCRIPTION),
        ProcessingConfiguration?: of(&PROCESSING_CONFIGURATION),
        CloudWatchLoggingOptions?: of(&CLOUD_WATCH_LOGGING_OPTIONS),
        VpcConfigurationDescription?: of(&VPC_CONFIGURATION_DESCRIPTION), DocumentIdOptions?: of(&DOCUMENT_ID_OPTIONS),
    }
}
