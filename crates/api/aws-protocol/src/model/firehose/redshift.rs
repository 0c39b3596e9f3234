//! The shapes of Amazon Redshift, which lead to PostgreSQL.

use super::http_endpoint::SECRETS_MANAGER_CONFIGURATION;
use super::s3::{
    CLOUD_WATCH_LOGGING_OPTIONS, S3_DESTINATION_CONFIGURATION, S3_DESTINATION_DESCRIPTION, S3_DESTINATION_UPDATE,
};
use super::scalar::*;
use super::transformation::PROCESSING_CONFIGURATION;
use crate::model::shape::*;

shapes! {
    REDSHIFT_DESTINATION_CONFIGURATION = RedshiftDestinationConfiguration {
        RoleARN!: ROLE_ARN, ClusterJDBCURL!: CLUSTER_JDBC_URL, CopyCommand!: of(&COPY_COMMAND), Username?: SQL_NAME,
        Password?: PASSWORD, RetryOptions?: of(&REDSHIFT_RETRY_OPTIONS),
        S3Configuration!: of(&S3_DESTINATION_CONFIGURATION), ProcessingConfiguration?: of(&PROCESSING_CONFIGURATION),
        S3BackupMode?: S3_BACKUP_MODE, S3BackupConfiguration?: of(&S3_DESTINATION_CONFIGURATION),
        CloudWatchLoggingOptions?: of(&CLOUD_WATCH_LOGGING_OPTIONS),
        SecretsManagerConfiguration?: of(&SECRETS_MANAGER_CONFIGURATION),
    }
    REDSHIFT_DESTINATION_UPDATE = RedshiftDestinationUpdate {
        RoleARN?: ROLE_ARN, ClusterJDBCURL?: CLUSTER_JDBC_URL, CopyCommand?: of(&COPY_COMMAND), Username?: SQL_NAME,
        Password?: PASSWORD, RetryOptions?: of(&REDSHIFT_RETRY_OPTIONS), S3Update?: of(&S3_DESTINATION_UPDATE),
        ProcessingConfiguration?: of(&PROCESSING_CONFIGURATION), S3BackupMode?: S3_BACKUP_MODE,
        S3BackupUpdate?: of(&S3_DESTINATION_UPDATE), CloudWatchLoggingOptions?: of(&CLOUD_WATCH_LOGGING_OPTIONS),
        SecretsManagerConfiguration?: of(&SECRETS_MANAGER_CONFIGURATION),
    }
    COPY_COMMAND = CopyCommand { DataTableName!: SQL_NAME, DataTableColumns?: SQL_TEXT, CopyOptions?: SQL_TEXT }
    REDSHIFT_RETRY_OPTIONS = RedshiftRetryOptions { DurationInSeconds?: int(0..=7200) }
    REDSHIFT_DESTINATION_DESCRIPTION = RedshiftDestinationDescription {
        RoleARN!: ROLE_ARN, ClusterJDBCURL!: CLUSTER_JDBC_URL, CopyCommand!: of(&COPY_COMMAND), Username?: SQL_NAME,
        RetryOptions?: of(&REDSHIFT_RETRY_OPTIONS), S3DestinationDescription!: of(&S3_DESTINATION_DESCRIPTION),
        ProcessingConfiguration?: of(&PROCESSING_CONFIGURATION), S3BackupMode?: S3_BACKUP_MODE,
        S3BackupDescription?: of(&S3_DESTINATION_DESCRIPTION),
        CloudWatchLoggingOptions?: of(&CLOUD_WATCH_LOGGING_OPTIONS),
        SecretsManagerConfiguration?: of(&SECRETS_MANAGER_CONFIGURATION),
    }
}
