//! Prefixes with expressions, such as `orders/!{timestamp:yyyy/MM/dd}/`.
//!
//! Holds: no part of an evaluated prefix between slashes is `.` or `..`, whatever the partition keys are. Such a name
//! would lead out of its folder.

use std::collections::BTreeMap;
use std::fmt;

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use thalweg_types::UnixMillis;

use super::pattern::{Pattern, PatternError};
use super::{PrefixError, random};

/// As in the API of Amazon Data Firehose.
const CHARS_MAX: usize = 1024;

/// What a prefix is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PrefixKind {
    /// Objects with the records of the stream.
    Records,
    /// Objects with the records that could not be delivered.
    Errors,
}

impl fmt::Display for PrefixKind {
    /// The member of the API of Amazon Data Firehose.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            PrefixKind::Records => "Prefix",
            PrefixKind::Errors => "ErrorOutputPrefix",
        })
    }
}

/// What the name of an object is made of.
#[derive(Clone, Copy, Debug)]
pub struct NameFacts<'a> {
    /// The time that the name tells.
    pub time: UnixMillis,
    /// The time zone of the times in the name.
    pub zone: &'a TimeZone,
    /// The source of all random texts in the name.
    pub random: u64,
    /// The partition keys that the records of the object share.
    pub partition_keys: &'a BTreeMap<String, String>,
    /// What went wrong, such as `processing-failed`. Only the names of errors contain it.
    pub error_type: &'a str,
}

impl NameFacts<'_> {
    pub(super) fn local_time(&self) -> DateTime {
        let millis = i64::try_from(self.time.0).unwrap_or(i64::MAX);
        self.zone.to_datetime(Timestamp::from_millisecond(millis).unwrap_or(Timestamp::MAX))
    }
}

/// A template for the beginning of names. These expressions have a meaning:
///
/// | expression | stands for |
/// |---|---|
/// | `!{timestamp:PATTERN}` | the time of the object, by a pattern of Java's `DateTimeFormatter` |
/// | `!{firehose:random-string}` | eleven letters and digits |
/// | `!{firehose:error-output-type}` | what went wrong; only for errors |
/// | `!{partitionKeyFromQuery:NAME}`, `!{partitionKeyFromLambda:NAME}` | a partition key; only for records |
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Prefix {
    parts: Vec<Part>,
    has_expressions: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Part {
    Text(String),
    Time(Pattern),
    Random,
    ErrorType,
    PartitionKey(String),
}

impl Prefix {
    /// Reads a template. If it has no expression, `yyyy/MM/dd/HH/` follows it in names, and for errors `ERROR-TYPE/`
    /// comes before that. Nothing is put between the template and what follows, so it should end with a slash.
    pub fn parse(text: &str, kind: PrefixKind) -> Result<Prefix, PrefixError> {
        if text.chars().count() > CHARS_MAX {
            return Err(PrefixError::TooLong { chars_max: CHARS_MAX });
        }
        let form = || PrefixError::Form { prefix: text.to_owned() };
        let (mut parts, mut rest) = (Vec::new(), text);
        while let Some((before, expression)) = rest.split_once("!{") {
            let (expression, after) = expression.split_once('}').ok_or_else(form)?;
            let (namespace, value) = expression.split_once(':').ok_or_else(form)?;
            if value.is_empty() {
                return Err(form());
            }
            parts.push(Part::Text(before.to_owned()));
            parts.push(Part::parse(namespace, value, kind)?);
            rest = after;
        }
        let has_expressions = !parts.is_empty();
        parts.push(Part::Text(rest.to_owned()));
        if !has_expressions {
            if kind == PrefixKind::Errors {
                parts.extend([Part::ErrorType, Part::Text("/".to_owned())]);
            }
            parts.push(Part::Time(Pattern::parse("yyyy/MM/dd/HH/").expect("the pattern is one")));
        }
        Ok(Prefix { parts, has_expressions })
    }

    /// Reads a template for records to which nothing is added, also if it has no expression.
    pub fn parse_whole(text: &str) -> Result<Prefix, PrefixError> {
        let parsed = Prefix::parse(text, PrefixKind::Records)?;
        Ok(if parsed.has_expressions { parsed } else { Prefix { parts: vec![Part::Text(text.to_owned())], ..parsed } })
    }

    /// Reads the two templates of a destination by the rules of Amazon Data Firehose: if that for records has an
    /// expression, there must be one for errors. Otherwise errors without a template go below that of the records.
    pub fn parse_pair(records: &str, errors: &str) -> Result<(Prefix, Prefix), PrefixError> {
        let parsed = Prefix::parse(records, PrefixKind::Records)?;
        if errors.is_empty() && parsed.has_expressions {
            return Err(PrefixError::ErrorsMissing);
        }
        let errors = if errors.is_empty() { records } else { errors };
        Ok((parsed, Prefix::parse(errors, PrefixKind::Errors)?))
    }

    /// The beginning of a name. The facts must have all [partition keys](Self::partition_keys) of the template; one
    /// that is missing counts as empty.
    pub fn evaluate(&self, facts: &NameFacts<'_>) -> String {
        let time = facts.local_time();
        let mut name = String::new();
        for (place, part) in self.parts.iter().enumerate() {
            match part {
                Part::Text(text) => name.push_str(text),
                Part::Time(pattern) => name.push_str(&pattern.format(time)),
                Part::Random => name.push_str(&random::text(facts.random, place as u64)),
                Part::ErrorType => name.push_str(facts.error_type),
                Part::PartitionKey(key) => name.push_str(facts.partition_keys.get(key).map_or("", String::as_str)),
            }
        }
        if name.split('/').any(is_dots) { without_dots(&name) } else { name }
    }

    /// The names of the partition keys that it needs.
    pub fn partition_keys(&self) -> impl Iterator<Item = &str> {
        self.parts.iter().filter_map(|part| match part {
            Part::PartitionKey(key) => Some(key.as_str()),
            _ => None,
        })
    }

    /// Whether a partition key follows a `name=` in its folder.
    pub(crate) fn has_in_hive_folder(&self, key: &str) -> bool {
        let mut is_after_name = false;
        for part in &self.parts {
            match part {
                Part::Text(text) => {
                    let mark = text.bytes().rfind(|byte| matches!(byte, b'=' | b'/'));
                    is_after_name = mark.map_or(is_after_name, |mark| mark == b'=');
                }
                Part::PartitionKey(name) if is_after_name && name == key => return true,
                _ => {}
            }
        }
        false
    }

    /// Whether the template has an expression.
    pub fn has_expressions(&self) -> bool {
        self.has_expressions
    }
}

impl Part {
    fn parse(namespace: &str, value: &str, kind: PrefixKind) -> Result<Part, PrefixError> {
        let unknown = || PrefixError::Value { kind, value: value.to_owned() };
        match (namespace, value) {
            ("timestamp", pattern) => Pattern::parse(pattern).map(Part::Time).map_err(|error| match error {
                PatternError::Invalid => unknown(),
                PatternError::Unsupported => PrefixError::Pattern { pattern: pattern.to_owned() },
            }),
            ("firehose", "random-string") => Ok(Part::Random),
            ("firehose", "error-output-type") if kind == PrefixKind::Errors => Ok(Part::ErrorType),
            ("firehose", _) => Err(unknown()),
            ("partitionKeyFromQuery" | "partitionKeyFromLambda", key) => match kind {
                PrefixKind::Records => Ok(Part::PartitionKey(key.to_owned())),
                PrefixKind::Errors => Err(PrefixError::KeyOfErrors { key: key.to_owned() }),
            },
            _ => Err(PrefixError::Namespace { namespace: namespace.to_owned() }),
        }
    }
}

fn is_dots(segment: &str) -> bool {
    matches!(segment, "." | "..")
}

/// Writes the dots as clients of object storage do where a folder cannot have such a name.
fn without_dots(name: &str) -> String {
    let segments = name.split('/').map(|part| if is_dots(part) { part.replace('.', "%2E") } else { part.to_owned() });
    segments.collect::<Vec<_>>().join("/")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::{object_name, time_zone};
    use super::*;

    /// 27 August 2018, 22:30:15 UTC.
    const TIME: UnixMillis = UnixMillis(1_535_409_015_000);

    fn evaluated(prefix: &Prefix, zone: &str, keys: &[(&str, &str)]) -> String {
        let partition_keys = keys.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect();
        let zone = &time_zone(zone).unwrap();
        let error_type = "processing-failed";
        prefix.evaluate(&NameFacts { time: TIME, zone, random: 7, partition_keys: &partition_keys, error_type })
    }

    fn records(text: &str) -> String {
        evaluated(&Prefix::parse(text, PrefixKind::Records).unwrap(), "", &[("customer", "42"), ("dots", "..")])
    }

    /// The names of objects are an interface: programs and tables look for them.
    #[test]
    fn names_are_those_of_amazon_data_firehose() {
        for (prefix, expected) in [
            ("", "2018/08/27/22/"),
            ("logs/", "logs/2018/08/27/22/"),
            ("legacy", "legacy2018/08/27/22/"),
            ("a/!{timestamp:yyyy}/", "a/2018/"),
            ("year=!{timestamp:yyyy}/day=!{timestamp:yyyy-MM-dd}/", "year=2018/day=2018-08-27/"),
            ("!{firehose:random-string}/!{firehose:random-string}/", "SZ3ifElX2WA/78knlVEmVyM/"),
            ("c=!{partitionKeyFromQuery:customer}/", "c=42/"),
            ("c=!{partitionKeyFromLambda:customer}", "c=42"),
            ("a/!{partitionKeyFromQuery:dots}/b!{partitionKeyFromQuery:dots}", "a/%2E%2E/b.."),
            ("!a{b}", "!a{b}2018/08/27/22/"),
        ] {
            assert_eq!(records(prefix), expected, "{prefix}");
        }
    }

    #[test]
    fn the_rest_of_a_name_has_delivery_version_time_and_a_random_id() {
        let (zone, partition_keys) = (&time_zone("Asia/Tokyo").unwrap(), &BTreeMap::new());
        let facts = NameFacts { time: TIME, zone, random: 7, partition_keys, error_type: "" };
        let name = object_name("a/", "orders", 3, &facts, ".gz");
        assert_eq!(name, "a/orders-3-2018-08-28-07-30-15-12ae3023-7b17-4f14-a371-d08fdb2bd8bf.gz");
    }

    #[test]
    fn times_are_those_of_the_zone() {
        let prefix = Prefix::parse("", PrefixKind::Records).unwrap();
        assert_eq!(evaluated(&prefix, "Asia/Tokyo", &[]), "2018/08/28/07/");
        assert_eq!(evaluated(&prefix, "america/new_york", &[]), "2018/08/27/18/");
        let error = time_zone("Mars/Base").unwrap_err().to_string();
        assert_eq!(error, "unknown time zone `Mars/Base`: use an IANA name, such as Europe/Berlin or UTC");
    }

    #[test]
    fn errors_go_where_their_template_says_or_below_the_records() {
        let errors = |records, errors| evaluated(&Prefix::parse_pair(records, errors).unwrap().1, "", &[]);
        assert_eq!(errors("a/", "failed/!{firehose:error-output-type}/"), "failed/processing-failed/");
        assert_eq!(errors("a/!{timestamp:yyyy}/", "failed/"), "failed/processing-failed/2018/08/27/22/");
        assert_eq!(errors("a/", ""), "a/processing-failed/2018/08/27/22/");
        assert_eq!(Prefix::parse_pair("!{timestamp:yyyy}/", ""), Err(PrefixError::ErrorsMissing));
    }

    #[test]
    fn refusals_have_the_texts_that_clients_know() {
        let refused = |text, kind| Prefix::parse(text, kind).unwrap_err().to_string();
        let start = "The supplied prefix(es) do not satisfy the following constraint: ";
        for (prefix, expected) in [
            ("!{bogus:x}", "Namespace to the left of colon (bogus) is an invalid keyword!"),
            ("!{timestamp:pH}", "Invalid input to timestamp evaluation: pH"),
            ("!{timestamp:ddd}", "Invalid conversion character used in the value of the expression in Prefix"),
            (
                "!{firehose:error-output-type}",
                "Invalid conversion character used in the value of the expression in Prefix",
            ),
            (
                "p/!{timestamp:}/",
                "Invalid expression usage: p/!{timestamp:}/.Must be of the form !{<namespace>:<value>}",
            ),
            ("!{timestamp", "Invalid expression usage: !{timestamp.Must be of the form !{<namespace>:<value>}"),
        ] {
            assert_eq!(refused(prefix, PrefixKind::Records), format!("{start}{expected}"), "{prefix}");
        }
        assert!(refused("!{partitionKeyFromQuery:a}", PrefixKind::Errors).contains("partition key `a`"));
        assert!(refused(&"a".repeat(1025), PrefixKind::Errors).contains("1024"));
    }

    proptest! {
        #[test]
        fn a_key_never_leads_out_of_the_folder(keys in prop::collection::vec("[./a]{0,4}", 3)) {
            let template = "x/!{partitionKeyFromQuery:0}/!{partitionKeyFromQuery:1}!{partitionKeyFromQuery:2}";
            let prefix = Prefix::parse(template, PrefixKind::Records).unwrap();
            prop_assert!(prefix.partition_keys().eq(["0", "1", "2"]));
            let name = evaluated(&prefix, "", &[("0", &keys[0]), ("1", &keys[1]), ("2", &keys[2])]);
            prop_assert!(!name.split('/').any(is_dots), "{}", name);
        }

        #[test]
        fn every_template_is_refused_or_gives_one_name(
            template in r"([a/]|!\{|\}|:|timestamp:|firehose:|yy|'|random-string){0,8}", random in any::<u64>(),
        ) {
            if let Ok(prefix) = Prefix::parse(&template, PrefixKind::Records) {
                let (zone, partition_keys) = (&TimeZone::UTC, &BTreeMap::new());
                let facts = NameFacts { time: UnixMillis(random), zone, random, partition_keys, error_type: "" };
                prop_assert_eq!(prefix.evaluate(&facts), prefix.evaluate(&facts));
            }
        }
    }
}
