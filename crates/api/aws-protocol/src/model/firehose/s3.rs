//! Delivery to S3, which is also the backup of every other destination.

use super::scalar::*;
use super::transformation::{DATA_FORMAT_CONVERSION_CONFIGURATION, PROCESSING_CONFIGURATION};
use crate::model::shape::*;

shapes! {
    S3_DESTINATION_CONFIGURATION = S3DestinationConfiguration {
        RoleARN!: ROLE_ARN, BucketARN!: BUCKET_ARN, Prefix?: PREFIX, ErrorOutputPrefix?: PREFIX,
        BufferingHints?: of(&BUFFERING_HINTS), CompressionFormat?: COMPRESSION_FORMAT,
        EncryptionConfiguration?: of(&ENCRYPTION_CONFIGURATION),
        CloudWatchLoggingOptions?: of(&CLOUD_WATCH_LOGGING_OPTIONS),
    }
    EXTENDED_S3_DESTINATION_CONFIGURATION = ExtendedS3DestinationConfiguration {
        RoleARN!: ROLE_ARN, BucketARN!: BUCKET_ARN, Prefix?: PREFIX, ErrorOutputPrefix?: PREFIX,
        BufferingHints?: of(&BUFFERING_HINTS), CompressionFormat?: COMPRESSION_FORMAT,
        EncryptionConfiguration?: of(&ENCRYPTION_CONFIGURATION),
        CloudWatchLoggingOptions?: of(&CLOUD_WATCH_LOGGING_OPTIONS),
        ProcessingConfiguration?: of(&PROCESSING_CONFIGURATION), S3BackupMode?: S3_BACKUP_MODE,
        S3BackupConfiguration?: of(&S3_DESTINATION_CONFIGURATION),
        DataFormatConversionConfiguration?: of(&DATA_FORMAT_CONVERSION_CONFIGURATION),
        DynamicPartitioningConfiguration?: of(&DYNAMIC_PARTITIONING_CONFIGURATION), FileExtension?: FILE_EXTENSION,
        CustomTimeZone?: CUSTOM_TIME_ZONE,
    }
    S3_DESTINATION_UPDATE = S3DestinationUpdate {
        RoleARN?: ROLE_ARN, BucketARN?: BUCKET_ARN, Prefix?: PREFIX, ErrorOutputPrefix?: PREFIX,
        BufferingHints?: of(&BUFFERING_HINTS), CompressionFormat?: COMPRESSION_FORMAT,
        EncryptionConfiguration?: of(&ENCRYPTION_CONFIGURATION),
        CloudWatchLoggingOptions?: of(&CLOUD_WATCH_LOGGING_OPTIONS),
    }
    EXTENDED_S3_DESTINATION_UPDATE = ExtendedS3DestinationUpdate {
        RoleARN?: ROLE_ARN, BucketARN?: BUCKET_ARN, Prefix?: PREFIX, ErrorOutputPrefix?: PREFIX,
        BufferingHints?: of(&BUFFERING_HINTS), CompressionFormat?: COMPRESSION_FORMAT,
        EncryptionConfiguration?: of(&ENCRYPTION_CONFIGURATION),
        CloudWatchLoggingOptions?: of(&CLOUD_WATCH_LOGGING_OPTIONS),
        ProcessingConfiguration?: of(&PROCESSING_CONFIGURATION), S3BackupMode?: S3_BACKUP_MODE,
        S3BackupUpdate?: of(&S3_DESTINATION_UPDATE),
        DataFormatConversionConfiguration?: of(&DATA_FORMAT_CONVERSION_CONFIGURATION),
        DynamicPartitioningConfiguration?: of(&DYNAMIC_PARTITIONING_CONFIGURATION), FileExtension?: FILE_EXTENSION,
        CustomTimeZone?: CUSTOM_TIME_ZONE,
    }
    BUFFERING_HINTS = BufferingHints { SizeInMBs?: int(1..=128), IntervalInSeconds?: int(0..=900) }
    ENCRYPTION_CONFIGURATION = EncryptionConfiguration {
        NoEncryptionConfig?: NO_ENCRYPTION_CONFIG, KMSEncryptionConfig?: of(&KMS_ENCRYPTION_CONFIG),
    }
    CLOUD_WATCH_LOGGING_OPTIONS = CloudWatchLoggingOptions {
        Enabled?: BOOL, LogGroupName?: LOG_GROUP_NAME, LogStreamName?: LOG_STREAM_NAME,
    }
    DYNAMIC_PARTITIONING_CONFIGURATION = DynamicPartitioningConfiguration {
        RetryOptions?: of(&RETRY_OPTIONS), Enabled?: BOOL,
    }
    RETRY_OPTIONS = RetryOptions { DurationInSeconds?: int(0..=7200) }
    KMS_ENCRYPTION_CONFIG = KMSEncryptionConfig { AWSKMSKeyARN!: KMS_KEY_ARN }
    S3_DESTINATION_DESCRIPTION = S3DestinationDescription {
        RoleARN!: ROLE_ARN, BucketARN!: BUCKET_ARN, Prefix?: PREFIX, ErrorOutputPrefix?: PREFIX,
        BufferingHints!: of(&BUFFERING_HINTS), CompressionFormat!: COMPRESSION_FORMAT,
        EncryptionConfiguration!: of(&ENCRYPTION_CONFIGURATION),
        CloudWatchLoggingOptions?: of(&CLOUD_WATCH_LOGGING_OPTIONS),
    }
    EXTENDED_S3_DESTINATION_DESCRIPTION = ExtendedS3DestinationDescription {
        RoleARN!: ROLE_ARN, BucketARN!: BUCKET_ARN, Prefix?: PREFIX, ErrorOutputPrefix?: PREFIX,
        BufferingHints!: of(&BUFFERING_HINTS), CompressionFormat!: COMPRESSION_FORMAT,
        EncryptionConfiguration!: of(&ENCRYPTION_CONFIGURATION),
        CloudWatchLoggingOptions?: of(&CLOUD_WATCH_LOGGING_OPTIONS),
        ProcessingConfiguration?: of(&PROCESSING_CONFIGURATION), S3BackupMode?: S3_BACKUP_MODE,
        S3BackupDescription?: of(&S3_DESTINATION_DESCRIPTION),
        DataFormatConversionConfiguration?: of(&DATA_FORMAT_CONVERSION_CONFIGURATION),
        DynamicPartitioningConfiguration?: of(&DYNAMIC_PARTITIONING_CONFIGURATION), FileExtension?: FILE_EXTENSION,
        CustomTimeZone?: CUSTOM_TIME_ZONE,
    }
}
