//! The conversion of JSON records to columns.

use super::{LARGE_BUFFER_MIB, buffer_mib, buffer_too_small, unsupported};
use crate::firehose::texts::invalid;
use crate::{ApiError, Struct, Value};

/// Whether an S3 destination converts its records: if it has a configuration for that, which is not switched off.
pub fn is_enabled(s3: &Struct) -> bool {
    let conversion = s3.structure("DataFormatConversionConfiguration");
    conversion.is_some_and(|conversion| conversion.get("Enabled") != Some(&Value::Bool(false)))
}

/// Checks the conversion of an S3 destination. One that is switched off may be incomplete.
pub(super) fn check(s3: &Struct) -> Result<(), ApiError> {
    let Some(conversion) = s3.structure("DataFormatConversionConfiguration") else { return Ok(()) };
    if is_enabled(s3) {
        check_enabled(s3, conversion)?;
    }
    let serializer =
        conversion.structure("OutputFormatConfiguration").and_then(|output| output.structure("Serializer"));
    match serializer.is_some_and(|serializer| serializer.get("OrcSerDe").is_some()) {
        true => Err(unsupported("OrcSerDe", "write Parquet with ParquetSerDe")),
        false => Ok(()),
    }
}

fn check_enabled(s3: &Struct, conversion: &Struct) -> Result<(), ApiError> {
    if s3.text("CompressionFormat").is_some_and(|format| format != "UNCOMPRESSED") {
        return Err(invalid(
            "The S3 destination's compression format must be set to UNCOMPRESSED when data format conversion is enabled. \
             To enable compression within the converted output format, set the appropriate serialization option in the \
             output format configuration.",
        ));
    }
    if buffer_mib(s3).is_some_and(|mib| mib < LARGE_BUFFER_MIB) {
        return Err(buffer_too_small("data format conversion"));
    }
    let part = |name: &str| conversion.structure(name).ok_or_else(|| invalid(format!("{name} must not be null")));
    let (input, output) = (part("InputFormatConfiguration")?, part("OutputFormatConfiguration")?);
    let schema = part("SchemaConfiguration")?;
    one_of(input, "Deserializer")?;
    one_of(output, "Serializer")?;
    for (member, shown) in [("RoleARN", "RoleArn"), ("DatabaseName", "DatabaseName"), ("TableName", "TableName")] {
        if schema.text(member).is_none_or(str::is_empty) {
            return Err(invalid(format!("SchemaConfiguration.{shown} must not be null or empty")));
        }
    }
    Ok(())
}

/// Checks that one serializer or deserializer is chosen. An empty structure counts as absent.
fn one_of(format: &Struct, name: &str) -> Result<(), ApiError> {
    match format.structure(name).map_or(0, |chosen| chosen.members().len()) {
        0 => Err(invalid(format!("{name} must not be null"))),
        1 => Ok(()),
        _ => Err(invalid(format!("More than one {} specified. Only one may be chosen.", name.to_ascii_lowercase()))),
    }
}
