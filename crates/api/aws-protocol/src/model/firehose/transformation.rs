//! What happens to records before they are delivered: processors, and conversion to columns.

use super::refused::ORC_SER_DE;
use super::scalar::*;
use crate::model::shape::*;

shapes! {
    PROCESSING_CONFIGURATION = ProcessingConfiguration { Enabled?: BOOL, Processors?: list!(of PROCESSOR) }
    DATA_FORMAT_CONVERSION_CONFIGURATION = DataFormatConversionConfiguration {
        SchemaConfiguration?: of(&SCHEMA_CONFIGURATION), InputFormatConfiguration?: of(&INPUT_FORMAT_CONFIGURATION),
        OutputFormatConfiguration?: of(&OUTPUT_FORMAT_CONFIGURATION), Enabled?: BOOL,
    }
    PROCESSOR = Processor { Type!: PROCESSOR_TYPE, Parameters?: list!(of PROCESSOR_PARAMETER) }
    SCHEMA_CONFIGURATION = SchemaConfiguration {
        RoleARN?: NON_EMPTY_STRING_WITHOUT_WHITESPACE, CatalogId?: NON_EMPTY_STRING_WITHOUT_WHITESPACE,
        DatabaseName?: NON_EMPTY_STRING_WITHOUT_WHITESPACE, TableName?: NON_EMPTY_STRING_WITHOUT_WHITESPACE,
        Region?: NON_EMPTY_STRING_WITHOUT_WHITESPACE, VersionId?: NON_EMPTY_STRING_WITHOUT_WHITESPACE,
    }
    INPUT_FORMAT_CONFIGURATION = InputFormatConfiguration { Deserializer?: of(&DESERIALIZER) }
    OUTPUT_FORMAT_CONFIGURATION = OutputFormatConfiguration { Serializer?: of(&SERIALIZER) }
    PROCESSOR_PARAMETER = ProcessorParameter {
        ParameterName!: PROCESSOR_PARAMETER_NAME, ParameterValue!: PROCESSOR_PARAMETER_VALUE,
    }
    DESERIALIZER = Deserializer { OpenXJsonSerDe?: of(&OPENX_JSON_SER_DE), HiveJsonSerDe?: of(&HIVE_JSON_SER_DE) }
    SERIALIZER = Serializer { ParquetSerDe?: of(&PARQUET_SER_DE), OrcSerDe?: of(&ORC_SER_DE) }
    OPENX_JSON_SER_DE = OpenXJsonSerDe {
        ConvertDotsInJsonKeysToUnderscores?: BOOL, CaseInsensitive?: BOOL,
        ColumnToJsonKeyMappings?: COLUMN_TO_JSON_KEY_MAPPINGS,
    }
    HIVE_JSON_SER_DE = HiveJsonSerDe { TimestampFormats?: list!(NON_EMPTY_STRING) }
    PARQUET_SER_DE = ParquetSerDe {
        BlockSizeBytes?: int_from(67_108_864), PageSizeBytes?: int_from(65_536), Compression?: PARQUET_COMPRESSION,
        EnableDictionaryCompression?: BOOL, MaxPaddingBytes?: int_from(0), WriterVersion?: PARQUET_WRITER_VERSION,
    }
}
