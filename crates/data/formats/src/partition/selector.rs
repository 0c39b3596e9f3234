//! Takes partition keys from records.

use std::collections::{BTreeMap, BTreeSet};

use serde::de::DeserializeSeed;

use super::pruned::Members;
use super::query::{Query, Reason, Value, to_text};
use super::{FolderRules, SelectError, SelectorError, syntax};
use crate::{Json, Prefix, TimeUnit};

/// As in the API of Amazon Data Firehose, like the next one.
const KEYS_MAX: usize = 50;
const CHARS_MAX: usize = 5120;
/// A name of an object has 1024 bytes at most, with all its keys.
const VALUE_BYTES_MAX: usize = 512;

/// Takes partition keys from records of JSON, by the part of jq that is common for it: paths such as `.customer.id`,
/// `.items[0]` and `.["a b"]`, another value for what is missing (`// "none"`), and the functions `tostring`,
/// `ascii_downcase`, `ascii_upcase` and `strftime`.
#[derive(Clone, Debug, PartialEq)]
pub struct Selector {
    keys: Vec<(String, Query)>,
    /// The members of a record that the queries read; none if they need the whole record.
    members: Option<Vec<String>>,
    time_unit: Option<TimeUnit>,
}

impl Selector {
    /// Reads the queries as Amazon Data Firehose has them: `{customer: .customer_id, year: .time | strftime("%Y")}`.
    pub fn parse(text: &str) -> Result<Selector, SelectorError> {
        check_length([text])?;
        Selector::new(syntax::keys(text)?)
    }

    /// Reads queries that are given one by one, each with the name of its key.
    pub fn from_queries<'a>(queries: &[(&'a str, &'a str)]) -> Result<Selector, SelectorError> {
        check_length(queries.iter().flat_map(|(name, query)| [*name, *query]))?;
        let keys = queries.iter().map(|(name, query)| Ok((name.to_string(), syntax::query(query)?)));
        Selector::new(keys.collect::<Result<_, _>>()?)
    }

    fn new(keys: Vec<(String, Query)>) -> Result<Selector, SelectorError> {
        if !(1..=KEYS_MAX).contains(&keys.len()) {
            return Err(SelectorError::Count { given: keys.len(), keys_max: KEYS_MAX });
        }
        let mut names = BTreeSet::new();
        if let Some((name, _)) = keys.iter().find(|(name, _)| !names.insert(name)) {
            return Err(SelectorError::Repeated { name: name.clone() });
        }
        let mut members = Vec::new();
        let are_enough = keys.iter().all(|(_, query)| query.members(&mut members));
        let members = are_enough.then(|| members.into_iter().map(str::to_owned).collect());
        Ok(Selector { keys, members, time_unit: None })
    }

    /// Sets the unit of the numbers that `strftime` formats. Without one, it is [inferred](TimeUnit::infer).
    #[must_use]
    pub fn with_time_unit(self, time_unit: Option<TimeUnit>) -> Selector {
        Selector { time_unit, ..self }
    }

    /// The names of the keys.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.keys.iter().map(|(name, _)| name.as_str())
    }

    /// The partition keys of a record, as they stand in this prefix. Numbers and booleans become their text.
    pub fn select(
        &self,
        data: &[u8],
        prefix: &Prefix,
        rules: FolderRules,
    ) -> Result<BTreeMap<String, String>, SelectError> {
        let not_json = |error: serde_json::Error| SelectError::NotJson { reason: error.to_string() };
        // Bytes in values that are skipped are not checked.
        let mut json = serde_json::Deserializer::from_slice(data);
        let members;
        let record = match &self.members {
            Some(names) if data.trim_ascii_start().starts_with(b"{") => {
                members = Members(names).deserialize(&mut json).map_err(not_json)?;
                Value::Record(&members)
            }
            _ => Value::Json(serde::Deserialize::deserialize(&mut json).map_err(not_json)?),
        };
        json.end().map_err(not_json)?;
        let value = |name: &str, query: &Query| match query.run(record.clone(), rules, self.time_unit)? {
            time @ Value::Time(_) => text(time, rules),
            other => text(other, rules).map(|text| rules.in_prefix(prefix, name, text)),
        };
        let key = |(name, query): &(String, Query)| match value(name, query) {
            Ok(value) => Ok((name.clone(), value)),
            Err(reason) => Err(SelectError::NoKey { name: name.clone(), reason }),
        };
        self.keys.iter().map(key).collect()
    }
}

fn check_length<'a>(texts: impl IntoIterator<Item = &'a str>) -> Result<(), SelectorError> {
    let length: usize = texts.into_iter().map(|text| text.chars().count()).sum();
    if length > CHARS_MAX { Err(SelectorError::TooLong { chars_max: CHARS_MAX }) } else { Ok(()) }
}

/// A value as a partition key; `None` if it cannot be part of a name.
pub fn partition_value(value: Json<'_>) -> Option<String> {
    text(Value::Json(value), FolderRules::Plain).ok()
}

/// A value as part of a name.
fn text(value: Value<'_>, rules: FolderRules) -> Result<String, Reason> {
    let text = match value {
        Value::Text(text) | Value::Time(text) => text,
        Value::Json(json) if json.is_null() => return Err("it is missing or null"),
        Value::Json(json) if json.is_array() => return Err("it is an array, not a string"),
        Value::Json(json) if !json.is_object() => to_text(json, rules)?,
        Value::Json(_) | Value::Record(_) => return Err("it is an object, not a string"),
    };
    match text {
        text if text.is_empty() => Err("it is empty"),
        text if text.len() > VALUE_BYTES_MAX => Err("it is longer than 512 bytes"),
        text if text.chars().any(char::is_control) => Err("it has control characters, such as a line break"),
        text => Ok(text),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const RECORD: &[u8] = br#"{"customer": "c1", "n": 42, "f": 1.5, "paid": true, "none": null, "ts": 1565382027,
        "a": {"b": {"c d": "deep"}}, "items": [{"id": 7}, "last"], "a b": "space", "L": "\u00c4b"}"#;

    fn select(selector: &Selector, data: &[u8]) -> Result<BTreeMap<String, String>, SelectError> {
        selector.select(data, &Prefix::parse_whole("").unwrap(), FolderRules::Plain)
    }

    fn selected(query: &str) -> Result<String, String> {
        let selector = Selector::from_queries(&[("key", query)]).map_err(|error| error.to_string())?;
        let keys = select(&selector, RECORD).map_err(|error| error.to_string())?;
        Ok(keys["key"].clone())
    }

    #[test]
    fn queries_mean_what_they_do_in_jq() {
        for (query, expected) in [
            (".customer", "c1"),
            (" .n ", "42"),
            (".f", "1.5"),
            (".paid", "true"),
            (".a.b[\"c d\"]", "deep"),
            (".a | .b | .\"c d\"", "deep"),
            (".[\"a b\"]", "space"),
            (".\"a b\"", "space"),
            (".items[0].id", "7"),
            (".items.[-1]", "last"),
            (".ts|strftime(\"%Y\")", "2019"),
            ("(.ts | strftime(\"%Y-%m/%d\"))", "2019-08/09"),
            (".none // .nowhere.else // \"other\"", "other"),
            (".items[9] // .customer | ascii_upcase", "C1"),
            (".L|ascii_downcase", "Äb"),
            (".items[0] | tostring", "{\"id\":7}"),
            (". | .customer", "c1"),
        ] {
            assert_eq!(selected(query), Ok(expected.to_owned()), "{query}");
        }
    }

    #[test]
    fn a_record_without_a_key_is_an_error_with_a_reason() {
        for (query, expected) in [
            (".none", "the record has no partition key `key`: it is missing or null"),
            (".nowhere.else", "the record has no partition key `key`: it is missing or null"),
            (".items", "the record has no partition key `key`: it is an array, not a string"),
            (".a", "the record has no partition key `key`: it is an object, not a string"),
            (".n.b", "the record has no partition key `key`: the query reads a field of a value that is not an object"),
            (
                ".customer|strftime(\"%Y\")",
                "the record has no partition key `key`: strftime needs a time, such as 2026-12-28T10:30:00Z or the \
                 seconds or milliseconds since 1970",
            ),
        ] {
            assert_eq!(selected(query), Err(expected.to_owned()), "{query}");
        }
        let selector = Selector::parse("{a}").unwrap();
        for (record, reason) in [
            (&b"hello"[..], "the record is not JSON"),
            (b"{\"a\": 1} {}", "is not JSON: trailing characters"),
            (b"{\"a\": \"\"}", "it is empty"),
            (b"{\"a\": \"b\\n\"}", "control characters"),
            (b"[1]", "not an object"),
        ] {
            assert!(select(&selector, record).unwrap_err().to_string().contains(reason), "{reason}");
        }
    }

    #[test]
    fn the_form_of_amazon_data_firehose_has_a_name_for_each_query() {
        let text = "{customer_id: .customer, year : .ts|strftime(\"%Y\"), \"with space\":(.n), paid}";
        let selector = Selector::parse(text).unwrap();
        assert!(selector.names().eq(["customer_id", "year", "with space", "paid"]));
        let keys = select(&selector, RECORD).unwrap().into_iter().map(|(name, value)| format!("{name}={value}"));
        assert_eq!(keys.collect::<Vec<_>>(), ["customer_id=c1", "paid=true", "with space=42", "year=2019"]);
    }

    #[test]
    fn a_refusal_names_what_is_not_understood() {
        for (text, expected) in [
            ("{a: .b | map(.c)}", "`map(.c)}` is not supported"),
            ("{a: .b[]}", "`[]}` is not supported"),
            ("{a: .b[1:2]}", "`[1:2]}` is not supported"),
            ("{a: .b..c}", "`..c}` is not supported"),
            ("{a: .b + .c}", "`+ .c}` is not supported"),
            ("{a: .b", "ends too early"),
            ("{a: .b.", "ends too early"),
            ("{a: .[\"b", "ends too early"),
            (".b", "`.b` is not supported"),
            ("{a: .b, a: .c}", "`a` is selected twice"),
            ("{}", "1 to 50 partition keys, but 0 were"),
            ("{a: .b|strftime(\"%&\")}", "invalid strftime pattern `%&`"),
        ] {
            let error = Selector::parse(text).unwrap_err().to_string();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }

    #[test]
    fn a_value_stands_in_its_folder_as_the_rules_of_its_plan_say() {
        let day = r#".v | strftime("%Y/%m/%d")"#;
        for (before, query, value, former_plain_hive) in [
            ("k=", ".v", r#""a/b=5% ä""#, ["a/b=5% ä", "a/b=5% ä", "a%2Fb%3D5%25 ä"]),
            ("k=", ".v", r#""NULL""#, ["NULL", "NULL", "%4EULL"]),
            ("j=1/", ".v", r#""a/b""#, ["a/b"; 3]),
            ("k=", ".v", "1.50", ["1.5"; 3]),
            ("k=", ".v", "99999999999999.99", ["99999999999999.98", "99999999999999.99", "99999999999999.99"]),
            ("k=", day, "1798416000", ["2026/12/28"; 3]),
            ("k=", day, "1798416000000", ["refused", "2026/12/28", "2026/12/28"]),
            ("k=", day, r#""2026-12-28T10:00:00Z""#, ["refused", "2026/12/28", "2026/12/28"]),
        ] {
            let prefix = Prefix::parse_whole(&format!("{before}!{{partitionKeyFromQuery:k}}/")).unwrap();
            let selector = Selector::from_queries(&[("k", query)]).unwrap();
            let folder = |rules| match selector.select(format!(r#"{{"v": {value}}}"#).as_bytes(), &prefix, rules) {
                Ok(keys) => keys["k"].clone(),
                Err(_) => "refused".to_owned(),
            };
            assert_eq!([FolderRules::Former, FolderRules::Plain, FolderRules::Hive].map(folder), former_plain_hive);
        }
    }

    proptest! {
        #[test]
        fn every_text_is_refused_or_selects(
            text in r#"([.{}()\[\]|,: "a0-]|//|tostring|strftime|"%Y"){0,16}"#, data in any::<Vec<u8>>(),
        ) {
            for text in [format!("{{a: {text}}}"), text] {
                if let Ok(selector) = Selector::parse(&text) {
                    let _ = (select(&selector, &data), select(&selector, RECORD));
                }
            }
        }

        #[test]
        fn skipping_members_changes_no_result(name in "[a-c]", record in r#"\{"[a-c]": ?[1-3](, "[a-c]": [1-3]){0,3}\}"#) {
            let pruned = Selector::from_queries(&[("key", &format!(".{name}"))]).unwrap();
            let whole = Selector::from_queries(&[("key", &format!(". | .{name}"))]).unwrap();
            prop_assert!(pruned.members.is_some() && whole.members.is_none());
            prop_assert_eq!(select(&pruned, record.as_bytes()), select(&whole, record.as_bytes()));
        }
    }
}
