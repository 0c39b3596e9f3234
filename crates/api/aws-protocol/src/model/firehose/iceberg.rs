//! Delivery to Iceberg tables.

use super::s3::{
    BUFFERING_HINTS, CLOUD_WATCH_LOGGING_OPTIONS, RETRY_OPTIONS, S3_DESTINATION_CONFIGURATION,
    S3_DESTINATION_DESCRIPTION,
};
use super::scalar::*;
use super::transformation::PROCESSING_CONFIGURATION;
use crate::model::shape::*;

shapes! {
    ICEBERG_DESTINATION_CONFIGURATION = IcebergDestinationConfiguration {
        DestinationTableConfigurationList?: list!(of DESTINATION_TABLE_CONFIGURATION),
        SchemaEvolutionConfiguration?: of(&SCHEMA_EVOLUTION_CONFIGURATION),
        TableCreationConfiguration?: of(&TABLE_CREATION_CONFIGURATION), BufferingHints?: of(&BUFFERING_HINTS),
        CloudWatchLoggingOptions?: of(&CLOUD_WATCH_LOGGING_OPTIONS),
        ProcessingConfiguration?: of(&PROCESSING_CONFIGURATION), S3BackupMode?: ICEBERG_S3_BACKUP_MODE,
        RetryOptions?: of(&RETRY_OPTIONS), RoleARN!: ROLE_ARN, AppendOnly?: BOOL,
        CatalogConfiguration!: of(&CATALOG_CONFIGURATION), S3Configuration!: of(&S3_DESTINATION_CONFIGURATION),
    }
    ICEBERG_DESTINATION_UPDATE = IcebergDestinationUpdate {
        DestinationTableConfigurationList?: list!(of DESTINATION_TABLE_CONFIGURATION),
        SchemaEvolutionConfiguration?: of(&SCHEMA_EVOLUTION_CONFIGURATION),
        TableCreationConfiguration?: of(&TABLE_CREATION_CONFIGURATION), BufferingHints?: of(&BUFFERING_HINTS),
        CloudWatchLoggingOptions?: of(&CLOUD_WATCH_LOGGING_OPTIONS),
        ProcessingConfiguration?: of(&PROCESSING_CONFIGURATION), S3BackupMode?: ICEBERG_S3_BACKUP_MODE,
        RetryOptions?: of(&RETRY_OPTIONS), RoleARN?: ROLE_ARN, AppendOnly?: BOOL,
        CatalogConfiguration?: of(&CATALOG_CONFIGURATION), S3Configuration?: of(&S3_DESTINATION_CONFIGURATION),
    }
    DESTINATION_TABLE_CONFIGURATION = DestinationTableConfiguration {
        DestinationTableName!: STRING_WITH_LETTERS_DIGITS_UNDERSCORES_DOTS,
        DestinationDatabaseName!: STRING_WITH_LETTERS_DIGITS_UNDERSCORES_DOTS,
        UniqueKeys?: list!(NON_EMPTY_STRING_WITHOUT_WHITESPACE), PartitionSpec?: of(&PARTITION_SPEC),
        S3ErrorOutputPrefix?: PREFIX,
    }
    SCHEMA_EVOLUTION_CONFIGURATION = SchemaEvolutionConfiguration { Enabled!: BOOL }
    TABLE_CREATION_CONFIGURATION = TableCreationConfiguration { Enabled!: BOOL }
    CATALOG_CONFIGURATION = CatalogConfiguration {
        CatalogARN?: GLUE_DATA_CATALOG_ARN, WarehouseLocation?: WAREHOUSE_LOCATION,
    }
    PARTITION_SPEC = PartitionSpec { Identity?: list!(of PARTITION_FIELD) }
    ICEBERG_DESTINATION_DESCRIPTION = IcebergDestinationDescription {
        DestinationTableConfigurationList?: list!(of DESTINATION_TABLE_CONFIGURATION),
        SchemaEvolutionConfiguration?: of(&SCHEMA_EVOLUTION_CONFIGURATION),
        TableCreationConfiguration?: of(&TABLE_CREATION_CONFIGURATION), BufferingHints?: of(&BUFFERING_HINTS),
        CloudWatchLoggingOptions?: of(&CLOUD_WATCH_LOGGING_OPTIONS),
        ProcessingConfiguration?: of(&PROCESSING_CONFIGURATION), S3BackupMode?: ICEBERG_S3_BACKUP_MODE,
        RetryOptions?: of(&RETRY_OPTIONS), RoleARN?: ROLE_ARN, AppendOnly?: BOOL,
        CatalogConfiguration?: of(&CATALOG_CONFIGURATION), S3DestinationDescription?: of(&S3_DESTINATION_DESCRIPTION),
    }
    PARTITION_FIELD = PartitionField { SourceName!: NON_EMPTY_STRING_WITHOUT_WHITESPACE }
}
