//! Delivery to an HTTP endpoint.

use super::s3::{
    CLOUD_WATCH_LOGGING_OPTIONS, S3_DESTINATION_CONFIGURATION, S3_DESTINATION_DESCRIPTION, S3_DESTINATION_UPDATE,
};
use super::scalar::*;
use super::transformation::PROCESSING_CONFIGURATION;
use crate::model::shape::*;

shapes! {
    HTTP_ENDPOINT_DESTINATION_CONFIGURATION = HttpEndpointDestinationConfiguration {
        EndpointConfiguration!: of(&HTTP_ENDPOINT_CONFIGURATION), BufferingHints?: of(&HTTP_ENDPOINT_BUFFERING_HINTS),
        CloudWatchLoggingOptions?: of(&CLOUD_WATCH_LOGGING_OPTIONS),
        RequestConfiguration?: of(&HTTP_ENDPOINT_REQUEST_CONFIGURATION),
        ProcessingConfiguration?: of(&PROCESSING_CONFIGURATION), RoleARN?: ROLE_ARN,
        RetryOptions?: of(&HTTP_ENDPOINT_RETRY_OPTIONS), S3BackupMode?: HTTP_ENDPOINT_S3_BACKUP_MODE,
        S3Configuration!: of(&S3_DESTINATION_CONFIGURATION),
        SecretsManagerConfiguration?: of(&SECRETS_MANAGER_CONFIGURATION),
    }
    HTTP_ENDPOINT_DESTINATION_UPDATE = HttpEndpointDestinationUpdate {
        EndpointConfiguration?: of(&HTTP_ENDPOINT_CONFIGURATION), BufferingHints?: of(&HTTP_ENDPOINT_BUFFERING_HINTS),
        CloudWatchLoggingOptions?: of(&CLOUD_WATCH_LOGGING_OPTIONS),
        RequestConfiguration?: of(&HTTP_ENDPOINT_REQUEST_CONFIGURATION),
        ProcessingConfiguration?: of(&PROCESSING_CONFIGURATION), RoleARN?: ROLE_ARN,
        RetryOptions?: of(&HTTP_ENDPOINT_RETRY_OPTIONS), S3BackupMode?: HTTP_ENDPOINT_S3_BACKUP_MODE,
        S3Update?: of(&S3_DESTINATION_UPDATE), SecretsManagerConfiguration?: of(&SECRETS_MANAGER_CONFIGURATION),
    }
    HTTP_ENDPOINT_CONFIGURATION = HttpEndpointConfiguration {
        Url!: HTTP_ENDPOINT_URL, Name?: HTTP_ENDPOINT_NAME, AccessKey?: HTTP_ENDPOINT_ACCESS_KEY,
    }
    HTTP_ENDPOINT_BUFFERING_HINTS = HttpEndpointBufferingHints {
        SizeInMBs?: int(1..=64), IntervalInSeconds?: int(0..=900),
    }
    HTTP_ENDPOINT_REQUEST_CONFIGURATION = HttpEndpointRequestConfiguration {
        ContentEncoding?: CONTENT_ENCODING, CommonAttributes?: list!(of HTTP_ENDPOINT_COMMON_ATTRIBUTE, 0..=50),
    }
    HTTP_ENDPOINT_RETRY_OPTIONS = HttpEndpointRetryOptions { DurationInSeconds?: int(0..=7200) }
    SECRETS_MANAGER_CONFIGURATION = SecretsManagerConfiguration {
        SecretARN?: SECRET_ARN, RoleARN?: ROLE_ARN, Enabled!: BOOL,
    }
    HTTP_ENDPOINT_COMMON_ATTRIBUTE = HttpEndpointCommonAttribute {
        AttributeName!: HTTP_ENDPOINT_NAME, AttributeValue!: PREFIX,
    }
    HTTP_ENDPOINT_DESTINATION_DESCRIPTION = HttpEndpointDestinationDescription {
        EndpointConfiguration?: of(&HTTP_ENDPOINT_DESCRIPTION), BufferingHints?: of(&HTTP_ENDPOINT_BUFFERING_HINTS),
        CloudWatchLoggingOptions?: of(&CLOUD_WATCH_LOGGING_OPTIONS),
        RequestConfiguration?: of(&HTTP_ENDPOINT_REQUEST_CONFIGURATION),
        ProcessingConfiguration?: of(&PROCESSING_CONFIGURATION), RoleARN?: ROLE_ARN,
        RetryOptions?: of(&HTTP_ENDPOINT_RETRY_OPTIONS), S3BackupMode?: HTTP_ENDPOINT_S3_BACKUP_MODE,
        S3DestinationDescription?: of(&S3_DESTINATION_DESCRIPTION),
        SecretsManagerConfiguration?: of(&SECRETS_MANAGER_CONFIGURATION),
    }
    HTTP_ENDPOINT_DESCRIPTION = HttpEndpointDescription { Url?: HTTP_ENDPOINT_URL, Name?: HTTP_ENDPOINT_NAME }
}
