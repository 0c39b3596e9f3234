//! Processors: what happens to records on their way.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use regex::Regex;

use crate::firehose::texts::invalid;
use crate::{ApiError, Struct};

/// The ARN of a function, with or without a version or an alias.
static FUNCTION_ARN: LazyLock<Regex> = LazyLock::new(|| {
    let arn = r"^arn:aws[a-zA-Z-]*:lambda:[a-z0-9-]+:[0-9]{12}:function:[a-zA-Z0-9_-]{1,64}(:([$]LATEST|[a-zA-Z0-9_-]{1,128}))?$";
    Regex::new(arn).expect("a constant that a test compiles")
});

/// Checks the processors of a destination, which `partitions` its records or not.
pub(super) fn check(given: &Struct, partitions: bool) -> Result<(), ApiError> {
    let Some(processing) = given.structure("ProcessingConfiguration") else { return Ok(()) };
    let processors = || processing.structures("Processors");
    if processors().any(repeats_a_parameter) {
        return Err(invalid("Duplicate ProcessorParameter passed to ProcessingConfiguration."));
    }
    let of_type = |name: &'static str| processors().filter(move |processor| processor.text("Type") == Some(name));
    for (name, class) in
        [("MetadataExtraction", "MetadataExtractionProcessor"), ("RecordDeAggregation", "RecordDeAggregationProcessor")]
    {
        if !partitions && of_type(name).next().is_some() {
            return Err(invalid(format!(
                "class com.amazonaws.services.firehose.internal.model.{class} can only be present when Dynamic \
                 Partitioning is enabled."
            )));
        }
    }
    if of_type("Lambda").count() > 1 {
        return Err(invalid("Cannot have more than 1 Lambda processor."));
    }
    of_type("Lambda").try_for_each(function)?;
    let is_open = |processor: &Struct| {
        parameter(processor, "SubRecordType") == Some("DELIMITED") && parameter(processor, "Delimiter").is_none()
    };
    if of_type("RecordDeAggregation").any(is_open) {
        return Err(invalid("Delimiter should be present for DELIMITED"));
    }
    if of_type("CloudWatchLogProcessing").next().is_some() && of_type("Decompression").next().is_none() {
        return Err(invalid("CloudWatchLogProcessingProcessor can only be enabled with DecompressionProcessor"));
    }
    Ok(())
}

fn repeats_a_parameter(processor: &Struct) -> bool {
    let mut seen = BTreeSet::new();
    processor.structures("Parameters").any(|parameter| !seen.insert(parameter.text("ParameterName")))
}

fn parameter<'p>(processor: &'p Struct, name: &str) -> Option<&'p str> {
    let mut parameters = processor.structures("Parameters");
    parameters.find(|parameter| parameter.text("ParameterName") == Some(name))?.text("ParameterValue")
}

fn function(processor: &Struct) -> Result<(), ApiError> {
    let Some(arn) = parameter(processor, "LambdaArn") else {
        return Err(invalid("LambdaArn is required when Lambda processor is used."));
    };
    if !FUNCTION_ARN.is_match(arn) {
        return Err(invalid("Invalid lambda ARN."));
    }
    let hints = ["BufferSizeInMBs", "BufferIntervalInSeconds"].map(|name| parameter(processor, name).is_some());
    if hints[0] != hints[1] {
        return Err(invalid(
            "Both BufferSizeInMBs and BufferIntervalInSeconds are required to configure buffering for lambda processor.",
        ));
    }
    Ok(())
}
