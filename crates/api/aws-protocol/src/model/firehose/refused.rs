//! Parts that are known by name only, because Thalweg refuses them: their members are not read.

use crate::model::shape::*;

shapes! {
    SPLUNK_DESTINATION_CONFIGURATION = SplunkDestinationConfiguration {}
    SERVERLESS_DESTINATION_CONFIGURATION = AmazonOpenSearchServerlessDestinationConfiguration {}
    MSK_SOURCE_CONFIGURATION = MSKSourceConfiguration {}
    SNOWFLAKE_DESTINATION_CONFIGURATION = SnowflakeDestinationConfiguration {}
    DATABASE_SOURCE_CONFIGURATION = DatabaseSourceConfiguration {}
    SPLUNK_DESTINATION_UPDATE = SplunkDestinationUpdate {}
    SERVERLESS_DESTINATION_UPDATE = AmazonOpenSearchServerlessDestinationUpdate {}
    SNOWFLAKE_DESTINATION_UPDATE = SnowflakeDestinationUpdate {}
    VPC_CONFIGURATION = VpcConfiguration {}
    MSK_SOURCE_DESCRIPTION = MSKSourceDescription {}
    DATABASE_SOURCE_DESCRIPTION = DatabaseSourceDescription {}
    SPLUNK_DESTINATION_DESCRIPTION = SplunkDestinationDescription {}
    SNOWFLAKE_DESTINATION_DESCRIPTION = SnowflakeDestinationDescription {}
    SERVERLESS_DESTINATION_DESCRIPTION = AmazonOpenSearchServerlessDestinationDescription {}
    VPC_CONFIGURATION_DESCRIPTION = VpcConfigurationDescription {}
    ORC_SER_DE = OrcSerDe {}
}
