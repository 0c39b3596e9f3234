//! The filters of a trigger: Lambda's patterns over `{"data": RECORD}`, and a condition of SQL. Pure.
//!
//! Holds: a pattern that is accepted has only operators that work. A record that is not JSON matches no pattern.

use serde_json::{Map, Value};
use thalweg_sql_filter::Filter;
use thalweg_types::{RecordView, visible};

const PATTERNS_MAX: usize = 10;
const PATTERN_BYTES_MAX: usize = 4_096;

/// Why a text is no filter.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum FilterError {
    #[error("a trigger has at most {PATTERNS_MAX} filters of {PATTERN_BYTES_MAX} bytes each")]
    Size,
    #[error(r#"filter {0} is no pattern such as {{"data":{{"type":["paid"]}}}}: {1}"#)]
    Pattern(usize, String),
    #[error(transparent)]
    Sql(#[from] thalweg_sql_filter::FilterError),
}

/// A record passes if it meets the condition, and matches one of the patterns if there are any.
#[derive(Debug)]
pub(crate) struct Filters {
    patterns: Vec<Pattern>,
    condition: Option<Filter>,
}

#[derive(Debug)]
enum Pattern {
    All(Vec<Pattern>),
    Any(Vec<Pattern>),
    Member(String, Box<Pattern>),
    /// One of these must hold for the value.
    Tests(Vec<Test>),
}

#[derive(Debug)]
enum Test {
    Equals(Value),
    EqualsIgnoreCase(String),
    Prefix(String),
    Suffix(String),
    AnythingBut(Vec<Test>),
    Numeric(Vec<(Comparison, f64)>),
    Exists(bool),
}

type Comparison = fn(&f64, &f64) -> bool;

impl Filters {
    pub(crate) fn parse(texts: &[String], condition: &str) -> Result<Filters, FilterError> {
        if texts.len() > PATTERNS_MAX || texts.iter().any(|text| text.len() > PATTERN_BYTES_MAX) {
            return Err(FilterError::Size);
        }
        let parse = |text: &str| {
            let members: Map<String, Value> = serde_json::from_str(text).map_err(|error| error.to_string())?;
            Pattern::of_members(&members, true)
        };
        let patterns = (1..).zip(texts).map(|(nth, text)| parse(text).map_err(|why| FilterError::Pattern(nth, why)));
        Ok(Filters { patterns: patterns.collect::<Result<_, _>>()?, condition: Filter::optional(condition)? })
    }

    pub(crate) fn passes(&self, record: RecordView<'_>) -> bool {
        self.condition.as_ref().is_none_or(|condition| condition.passes(record)) && self.matches(record.data)
    }

    fn matches(&self, data: &[u8]) -> bool {
        if self.patterns.is_empty() {
            return true;
        }
        let Ok(data) = serde_json::from_slice(data) else { return false };
        let event = Value::Object(Map::from_iter([("data".to_owned(), data)]));
        self.patterns.iter().any(|pattern| pattern.matches(Some(&event)))
    }
}

impl Pattern {
    fn of_members(members: &Map<String, Value>, is_top: bool) -> Result<Pattern, String> {
        if members.is_empty() {
            return Err("it has an empty object".to_owned());
        }
        let member = |(name, value): (&String, &Value)| {
            let pattern = match (name.as_str(), value) {
                (_, Value::Array(values)) if values.is_empty() => Err(format!("`{}` has an empty list", visible(name))),
                ("$or", Value::Array(choices)) => return Pattern::of_choices(choices, is_top),
                ("$or", _) => Err("`$or` needs a list of objects".to_owned()),
                _ if is_top && name != "data" => Err(format!("put `{}` inside `data`", visible(name))),
                (_, Value::Object(members)) => Pattern::of_members(members, false),
                (_, Value::Array(tests)) => tests.iter().map(Test::of).collect::<Result<_, _>>().map(Pattern::Tests),
                _ => Err(format!("put the value of `{}` in a list", visible(name))),
            };
            Ok(Pattern::Member(name.clone(), Box::new(pattern?)))
        };
        members.iter().map(member).collect::<Result<_, _>>().map(Pattern::All)
    }

    fn of_choices(choices: &[Value], is_top: bool) -> Result<Pattern, String> {
        let choice = |choice: &Value| Pattern::of_members(choice.as_object().ok_or("`$or` needs objects")?, is_top);
        choices.iter().map(choice).collect::<Result<_, _>>().map(Pattern::Any)
    }

    /// `value` is `None` if the record has no such member. A list matches if one of its elements does.
    fn matches(&self, value: Option<&Value>) -> bool {
        match (self, value) {
            (_, Some(Value::Array(values))) if values.is_empty() => self.matches(None),
            (_, Some(Value::Array(values))) => values.iter().any(|value| self.matches(Some(value))),
            (Pattern::All(patterns), _) => patterns.iter().all(|pattern| pattern.matches(value)),
            (Pattern::Any(patterns), _) => patterns.iter().any(|pattern| pattern.matches(value)),
            (Pattern::Member(name, pattern), _) => pattern.matches(value.and_then(|value| value.get(name))),
            (Pattern::Tests(tests), _) => tests.iter().any(|test| test.holds(value.filter(|value| !value.is_object()))),
        }
    }
}

impl Test {
    fn of(value: &Value) -> Result<Test, String> {
        let (operator, argument) = match value {
            Value::Object(members) if members.len() == 1 => members.iter().next().expect("it has one member"),
            Value::Object(_) | Value::Array(_) => {
                return Err("a list may have values, and objects with one operator".into());
            }
            _ => return Ok(Test::Equals(value.clone())),
        };
        let text = || argument.as_str().map(str::to_owned).ok_or_else(|| format!("`{operator}` needs a text"));
        match (operator.as_str(), argument) {
            ("equals-ignore-case", _) => Ok(Test::EqualsIgnoreCase(text()?.to_lowercase())),
            ("prefix", _) => text().map(Test::Prefix),
            ("suffix", _) => text().map(Test::Suffix),
            ("anything-but", Value::Array(values)) => {
                values.iter().map(Test::of).collect::<Result<_, _>>().map(Test::AnythingBut)
            }
            ("anything-but", _) => Ok(Test::AnythingBut(vec![Test::of(argument)?])),
            ("numeric", _) => {
                comparisons(argument).ok_or_else(|| r#"`numeric` needs a list such as [">",0,"<=",5]"#.into())
            }
            ("exists", _) => argument.as_bool().map(Test::Exists).ok_or_else(|| "`exists` needs true or false".into()),
            _ => Err(format!(
                "`{}` is no operator: use prefix, suffix, equals-ignore-case, anything-but, numeric or exists",
                visible(operator)
            )),
        }
    }

    fn holds(&self, leaf: Option<&Value>) -> bool {
        let text = leaf.and_then(Value::as_str);
        match self {
            Test::Equals(value) => leaf == Some(value),
            Test::EqualsIgnoreCase(lower) => text.is_some_and(|text| text.to_lowercase() == *lower),
            Test::Prefix(prefix) => text.is_some_and(|text| text.starts_with(prefix)),
            Test::Suffix(suffix) => text.is_some_and(|text| text.ends_with(suffix)),
            Test::AnythingBut(tests) => leaf.is_some() && !tests.iter().any(|test| test.holds(leaf)),
            Test::Numeric(bounds) => {
                let number = leaf.and_then(Value::as_f64);
                number.is_some_and(|number| bounds.iter().all(|(compare, bound)| compare(&number, bound)))
            }
            Test::Exists(exists) => leaf.is_some() == *exists,
        }
    }
}

fn comparisons(argument: &Value) -> Option<Test> {
    let pair = |pair: &[Value]| {
        let compare: Comparison = match pair[0].as_str()? {
            "=" => f64::eq,
            "<" => f64::lt,
            "<=" => f64::le,
            ">" => f64::gt,
            ">=" => f64::ge,
            _ => return None,
        };
        Some((compare, pair[1].as_f64()?))
    };
    let list = argument.as_array().filter(|list| matches!(list.len(), 2 | 4))?;
    list.chunks(2).map(pair).collect::<Option<_>>().map(Test::Numeric)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_operator_passes_one_record_and_drops_another() {
        for (pattern, passed, dropped) in [
            (r#"{"a":["x","y"]}"#, r#"{"a":"y"}"#, r#"{"a":"z"}"#),
            (r#"{"a":["x"]}"#, r#"{"a":["w","x"]}"#, "a: x"),
            (r#"{"a":["x"],"b":{"c":[true]}}"#, r#"{"a":"x","b":[{"c":true}]}"#, r#"{"a":"x","b":{}}"#),
            (r#"{"$or":[{"a":["x"]},{"b":["y"]}]}"#, r#"{"b":"y"}"#, r#"{"a":"y"}"#),
            (r#"{"a":[300]}"#, r#"{"a":300}"#, r#"{"a":300.0}"#),
            (r#"{"a":[null]}"#, r#"{"a":null}"#, "{}"),
            (r#"{"a":[""]}"#, r#"{"a":""}"#, r#"{"a":null}"#),
            (r#"{"a":[{"prefix":"eu-"}]}"#, r#"{"a":"eu-1"}"#, r#"{"a":"us-eu-"}"#),
            (r#"{"a":[{"suffix":".png"}]}"#, r#"{"a":"a.png"}"#, r#"{"a":7}"#),
            (r#"{"a":[{"equals-ignore-case":"Ab"}]}"#, r#"{"a":"aB"}"#, r#"{"a":"abc"}"#),
            (r#"{"a":[{"anything-but":["x"]}]}"#, r#"{"a":"y"}"#, r#"{"a":"x"}"#),
            (r#"{"a":[{"anything-but":{"prefix":"x"}}]}"#, r#"{"a":"yx"}"#, "{}"),
            (r#"{"a":[{"numeric":[">",0,"<=",5]}]}"#, r#"{"a":5.0}"#, r#"{"a":0}"#),
            (r#"{"a":[{"exists":true}]}"#, r#"{"a":null}"#, r#"{"a":{"b":1}}"#),
            (r#"{"a":{"b":[{"exists":false}]}}"#, "{}", r#"{"a":{"b":1}}"#),
        ] {
            let filters = Filters::parse(&[format!(r#"{{"data":{pattern}}}"#)], "").unwrap();
            assert!(filters.matches(passed.as_bytes()) && !filters.matches(dropped.as_bytes()), "{pattern}");
        }
    }

    #[test]
    fn a_record_needs_to_match_only_one_filter() {
        let filters = Filters::parse(&[r#"{"data":{"a":[1]}}"#.into(), r#"{"data":{"a":[2]}}"#.into()], "").unwrap();
        assert!(filters.matches(br#"{"a":2}"#) && !filters.matches(br#"{"a":3}"#));
        assert!(Filters::parse(&[], "").unwrap().matches(&[255]));
    }

    #[test]
    fn a_wrong_pattern_is_refused_with_the_remedy() {
        for (pattern, said) in [
            ("paid", "expected"),
            ("{}", "empty object"),
            (r#"{"type":["paid"]}"#, "inside `data`"),
            (r#"{"data":{"type":"paid"}}"#, "in a list"),
            (r#"{"data":{"type":[]}}"#, "empty list"),
            (r#"{"data":{"type":[{"wildcard":"*"}]}}"#, "no operator"),
            (r#"{"data":{"type":[{"numeric":[">"]}]}}"#, "needs a list"),
        ] {
            let error = Filters::parse(&[pattern.to_owned()], "").unwrap_err().to_string();
            assert!(error.contains(said), "{error}");
        }
    }
}
