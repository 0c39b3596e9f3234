//! What the processors of a destination amount to.

use std::collections::BTreeMap;

use thalweg_aws_protocol::{ApiError, ErrorKind, Struct};

use super::unsupported;
use crate::lambda::function_name;

/// What a line break is called in the parameter of a processor, with a backslash or as it is.
const LINE_BREAKS: [&str; 2] = ["\\n", "\n"];

/// The effect of all processors.
#[derive(Default)]
pub(super) struct Processing {
    pub(super) breaks_lines: bool,
    pub(super) partition_by: BTreeMap<String, String>,
    pub(super) function: String,
    pub(super) function_retries: Option<u32>,
    pub(super) decompress: String,
    pub(super) extract: String,
    pub(super) split: String,
}

impl Processing {
    pub(super) fn of(given: &Struct) -> Result<Processing, ApiError> {
        let mut processing = Processing::default();
        let Some(processors) = given.structure("ProcessingConfiguration").filter(|given| given.flag("Enabled")) else {
            return Ok(processing);
        };
        for processor in processors.structures("Processors") {
            let value = |name: &str| {
                let mut parameters = processor.structures("Parameters");
                parameters.find(|parameter| parameter.text("ParameterName") == Some(name))?.text("ParameterValue")
            };
            match processor.text("Type").unwrap_or_default() {
                "AppendDelimiterToRecord" if value("Delimiter").is_none_or(|given| LINE_BREAKS.contains(&given)) => {
                    processing.breaks_lines = true;
                }
                "AppendDelimiterToRecord" => {
                    return Err(unsupported("a delimiter other than \\n", "append it to the records that you send"));
                }
                "MetadataExtraction" => processing.partition_by = keys(value("MetadataExtractionQuery").unwrap_or(""))?,
                "Lambda" => {
                    processing.function = function_name(value("LambdaArn").unwrap_or_default()).0.to_owned();
                    let unclear = |_| may_be("NumberOfRetries", "0 to 300");
                    processing.function_retries =
                        value("NumberOfRetries").map(str::parse).transpose().map_err(unclear)?;
                }
                "Decompression" => match value("CompressionFormat") {
                    None | Some("GZIP") => processing.decompress = "gzip".to_owned(),
                    Some(_) => return Err(may_be("CompressionFormat", "GZIP")),
                },
                "CloudWatchLogProcessing" => match value("DataMessageExtraction").map(str::to_lowercase).as_deref() {
                    Some("true") => processing.extract = "cloudwatch_logs".to_owned(),
                    None | Some("false") => {}
                    Some(_) => return Err(may_be("DataMessageExtraction", "true or false")),
                },
                "RecordDeAggregation" if !processing.split.is_empty() => {
                    return Err(unsupported("a second RecordDeAggregation processor", "remove one of them"));
                }
                "RecordDeAggregation" => match (value("SubRecordType"), value("Delimiter")) {
                    (Some("JSON"), _) => processing.split = "json".to_owned(),
                    (Some("DELIMITED"), Some(delimiter)) => processing.split = format!("base64:{delimiter}"),
                    _ => return Err(may_be("SubRecordType", "JSON, or DELIMITED with a Delimiter in base64")),
                },
                other => {
                    let instead = "transform the records with a Lambda processor, or before you send them";
                    return Err(unsupported(&format!("the processor {other}"), instead));
                }
            }
        }
        Ok(processing)
    }
}

fn may_be(parameter: &str, values: &str) -> ApiError {
    ApiError::new(ErrorKind::InvalidArgument, format!("{parameter} must be {values}."))
}

/// Checks that the processors give each partition key that a prefix uses.
pub(super) fn check_keys(prefix: &str, is_given: impl Fn(&str) -> bool) -> Result<(), ApiError> {
    let used = |namespace| prefix.split(namespace).skip(1).filter_map(|rest: &str| Some(rest.split_once('}')?.0));
    if let Some(key) = used("!{partitionKeyFromLambda:").find(|key| is_given(key)) {
        let text =
            format!("The partition key `{key}` is defined by both the function and the query: rename one of them.");
        return Err(ApiError::new(ErrorKind::InvalidArgument, text));
    }
    let Some(key) = used("!{partitionKeyFromQuery:").find(|key| !is_given(key)) else { return Ok(()) };
    let text = format!(
        "The Prefix uses the partition key `{key}`, which no enabled processor provides: add `{key}: .PATH` to the \
         MetadataExtractionQuery."
    );
    Err(ApiError::new(ErrorKind::InvalidArgument, text))
}

/// The keys of a query such as `{customer: .customer_id, "year": .time | strftime("%Y"), region}`, each with the query for
/// its value. The nodes check those.
fn keys(query: &str) -> Result<BTreeMap<String, String>, ApiError> {
    let unclear = || {
        let text = format!(
            "The MetadataExtractionQuery `{query}` cannot be used: specify each partition key once, with the path of \
             its value, such as {{customer: .customer_id, year: .time | strftime(\"%Y\")}}."
        );
        ApiError::new(ErrorKind::InvalidArgument, text)
    };
    let inner = query.trim().strip_prefix('{').and_then(|rest| rest.strip_suffix('}')).ok_or_else(unclear)?;
    let mut keys = BTreeMap::new();
    for pair in inner.split(outside_texts(',')) {
        let (name, path) = pair.split_once(outside_texts(':')).unwrap_or((pair, ""));
        let name = serde_json::from_str(name).unwrap_or_else(|_| name.trim().to_owned());
        let path = if path.is_empty() { format!(".[{}]", serde_json::json!(name)) } else { path.trim().to_owned() };
        if name.is_empty() || keys.insert(name, path).is_some() {
            return Err(unclear());
        }
    }
    Ok(keys)
}

/// Finds a mark that is in no quotes, if it is called with the characters in their order.
fn outside_texts(mark: char) -> impl FnMut(char) -> bool {
    let (mut is_in_text, mut is_escaped) = (false, false);
    move |letter| {
        is_in_text ^= letter == '"' && !is_escaped;
        is_escaped = is_in_text && letter == '\\' && !is_escaped;
        letter == mark && !is_in_text
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_query_is_divided_into_its_keys() {
        let found = keys(r#"{hour:.ts| strftime("%H:%M,"), "a b" : .a.b, region}"#).unwrap();
        let expected = [("a b", ".a.b"), ("hour", r#".ts| strftime("%H:%M,")"#), ("region", r#".["region"]"#)];
        assert_eq!(found, expected.map(|(name, path)| (name.to_owned(), path.to_owned())).into());
        for unclear in ["customer", "{}", "{a: .a, a: .b}"] {
            assert!(keys(unclear).is_err(), "{unclear}");
        }
    }

    #[test]
    fn a_prefix_uses_only_keys_of_the_query() {
        let refusal = |prefix| check_keys(prefix, |key| key == "a").err().and_then(|error| error.message);
        assert_eq!(refusal("x/!{partitionKeyFromQuery:a}/"), None);
        assert!(refusal("!{partitionKeyFromQuery:a}/!{partitionKeyFromQuery:b}").unwrap().contains("`b: .PATH`"));
        assert!(refusal("!{partitionKeyFromLambda:a}").unwrap().contains("rename one"));
        assert_eq!(refusal("!{partitionKeyFromLambda:b}"), None);
    }

    proptest! {
        #[test]
        fn marks_in_quotes_divide_nothing(name in r#"[a,:"\\]{1,5}"#) {
            let quoted = serde_json::json!(name);
            let query = format!("{{{quoted}: .{quoted}, z: .z}}");
            prop_assert_eq!(&keys(&query).unwrap()[&name], &format!(".{quoted}"));
        }
    }
}
