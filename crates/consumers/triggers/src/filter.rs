//! The filters of a trigger: Lambda's patterns over `{"data": RECORD}`, and a condition of SQL. Pure.
//!
//! Holds: a pattern that is accepted has only operators that work. A record that is not JSON matches no pattern.
//! Numbers are compared by their digits.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::collections::BTreeMap;

use thalweg_formats::{Json, Number};
use thalweg_sql_filter::Filter;
use thalweg_types::{RecordView, visible};

const PATTERNS_MAX: usize = 10;
const PATTERN_BYTES_MAX: usize = 4_096;
/// The search in a record ends within so many lists.
const LISTS_MAX: usize = 64;

type Members<'t> = BTreeMap<Cow<'t, str>, Json<'t>>;

/// Why a text is no filter.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum FilterError {
    #[error("a trigger can have at most {PATTERNS_MAX} filters of {PATTERN_BYTES_MAX} bytes each")]
    Size,
    #[error(r#"filter {0} must be a pattern such as {{"data":{{"type":["paid"]}}}}: {1}"#)]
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
    Text(String),
    /// A number, a boolean or null, as it is written.
    Literal(String),
    EqualsIgnoreCase(String),
    Prefix(String),
    Suffix(String),
    AnythingBut(Vec<Test>),
    Numeric(Vec<(Comparison, String)>),
    Exists(bool),
}

type Comparison = fn(Ordering) -> bool;

impl Filters {
    pub(crate) fn parse(texts: &[String], condition: &str) -> Result<Filters, FilterError> {
        if texts.len() > PATTERNS_MAX || texts.iter().any(|text| text.len() > PATTERN_BYTES_MAX) {
            return Err(FilterError::Size);
        }
        let parse = |text: &str| {
            // This also bounds the depth of the pattern.
            serde_json::from_str::<serde_json::Map<_, _>>(text).map_err(|error| error.to_string())?;
            Pattern::of_members(Json::parse(text).ok().and_then(Json::members).unwrap_or_default(), true)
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
        let event = Members::from([("data".into(), data)]);
        self.patterns.iter().any(|pattern| pattern.matches_one(None, &event, 0))
    }
}

impl Pattern {
    fn of_members(members: Members<'_>, is_top: bool) -> Result<Pattern, String> {
        if members.is_empty() {
            return Err("it contains an empty object".to_owned());
        }
        let member = |(name, value): (Cow<'_, str>, Json<'_>)| {
            let pattern = match (&*name, value.elements(), value.members()) {
                (name, Some(values), _) if values.is_empty() => Err(format!("`{}` has an empty list", visible(name))),
                ("$or", Some(choices), _) => return Pattern::of_choices(&choices, is_top),
                ("$or", ..) => Err("`$or` needs a list of objects".to_owned()),
                (name, ..) if is_top && name != "data" => Err(format!("put `{}` inside `data`", visible(name))),
                (_, _, Some(members)) => Pattern::of_members(members, false),
                (_, Some(tests), _) => Test::of_each(tests).map(Pattern::Tests),
                (name, ..) => Err(format!("put the value of `{}` in a list", visible(name))),
            };
            Ok(Pattern::Member(name.into_owned(), Box::new(pattern?)))
        };
        members.into_iter().map(member).collect::<Result<_, _>>().map(Pattern::All)
    }

    fn of_choices(choices: &[Json<'_>], is_top: bool) -> Result<Pattern, String> {
        let choice = |choice: &Json<'_>| Pattern::of_members(choice.members().ok_or("`$or` needs objects")?, is_top);
        choices.iter().map(choice).collect::<Result<_, _>>().map(Pattern::Any)
    }

    /// `value` is `None` if the record has no such member. A list matches if one of its elements does.
    fn matches(&self, value: Option<Json<'_>>, lists: usize) -> bool {
        match value.and_then(Json::elements) {
            Some(values) if values.is_empty() => self.matches(None, lists),
            Some(values) => lists < LISTS_MAX && values.into_iter().any(|value| self.matches(Some(value), lists + 1)),
            None => {
                let members = value.and_then(Json::members).unwrap_or_default();
                self.matches_one(value.filter(|value| !value.is_object()), &members, lists)
            }
        }
    }

    /// The same for a value that is no list: a `leaf`, or an object with `members`.
    fn matches_one(&self, leaf: Option<Json<'_>>, members: &Members<'_>, lists: usize) -> bool {
        match self {
            Pattern::All(patterns) => patterns.iter().all(|pattern| pattern.matches_one(leaf, members, lists)),
            Pattern::Any(patterns) => patterns.iter().any(|pattern| pattern.matches_one(leaf, members, lists)),
            Pattern::Member(name, pattern) => pattern.matches(members.get(name.as_str()).copied(), lists),
            Pattern::Tests(tests) => tests.iter().any(|test| test.holds(leaf)),
        }
    }
}

impl Test {
    fn of_each(values: Vec<Json<'_>>) -> Result<Vec<Test>, String> {
        values.into_iter().map(Test::of).collect()
    }

    fn of(value: Json<'_>) -> Result<Test, String> {
        let (operator, argument) = match (value.members(), value.text()) {
            (Some(mut members), _) if members.len() == 1 => members.pop_first().expect("it has one member"),
            _ if value.is_object() || value.is_array() => {
                return Err("a list can contain only values and objects with a single operator".into());
            }
            (_, Some(text)) => return Ok(Test::Text(text.into_owned())),
            _ => return Ok(Test::Literal(value.as_written().to_owned())),
        };
        let text = || argument.text().map(Cow::into_owned).ok_or_else(|| format!("`{operator}` needs a string"));
        match &*operator {
            "equals-ignore-case" => Ok(Test::EqualsIgnoreCase(text()?.to_lowercase())),
            "prefix" => text().map(Test::Prefix),
            "suffix" => text().map(Test::Suffix),
            "anything-but" => Test::of_each(argument.elements().unwrap_or(vec![argument])).map(Test::AnythingBut),
            "numeric" => comparisons(argument).ok_or_else(|| r#"`numeric` needs a list such as [">",0,"<=",5]"#.into()),
            "exists" => argument.boolean().map(Test::Exists).ok_or_else(|| "`exists` needs true or false".into()),
            other => Err(format!(
                "unknown operator `{}`: use prefix, suffix, equals-ignore-case, anything-but, numeric or exists",
                visible(other)
            )),
        }
    }

    fn holds(&self, leaf: Option<Json<'_>>) -> bool {
        let text = || leaf.and_then(Json::text);
        let number = || leaf.and_then(Json::number).and_then(Number::parse);
        match self {
            Test::Text(wanted) => text().is_some_and(|text| text == *wanted),
            Test::Literal(wanted) => match number().zip(Number::parse(wanted)) {
                // As on AWS, 300 is not 300.0.
                Some((number, wanted)) => {
                    number.compare(&wanted).is_eq() && number.is_written_as_integer() == wanted.is_written_as_integer()
                }
                None => leaf.is_some_and(|leaf| leaf.as_written() == wanted),
            },
            Test::EqualsIgnoreCase(lower) => text().is_some_and(|text| text.to_lowercase() == *lower),
            Test::Prefix(prefix) => text().is_some_and(|text| text.starts_with(prefix)),
            Test::Suffix(suffix) => text().is_some_and(|text| text.ends_with(suffix)),
            Test::AnythingBut(tests) => leaf.is_some() && !tests.iter().any(|test| test.holds(leaf)),
            Test::Numeric(bounds) => bounds.iter().all(|(accepts, bound)| {
                number().zip(Number::parse(bound)).is_some_and(|(number, bound)| accepts(number.compare(&bound)))
            }),
            Test::Exists(exists) => leaf.is_some() == *exists,
        }
    }
}

fn comparisons(argument: Json<'_>) -> Option<Test> {
    let pair = |pair: &[Json<'_>]| {
        let accepts: Comparison = match &*pair[0].text()? {
            "=" => Ordering::is_eq,
            "<" => Ordering::is_lt,
            "<=" => Ordering::is_le,
            ">" => Ordering::is_gt,
            ">=" => Ordering::is_ge,
            _ => return None,
        };
        Some((accepts, pair[1].number()?.to_owned()))
    };
    let list = argument.elements().filter(|list| matches!(list.len(), 2 | 4))?;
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
            (r#"{"data":{"type":[{"wildcard":"*"}]}}"#, "unknown operator"),
            (r#"{"data":{"type":[{"numeric":[">"]}]}}"#, "needs a list"),
        ] {
            let error = Filters::parse(&[pattern.to_owned()], "").unwrap_err().to_string();
            assert!(error.contains(said), "{error}");
        }
    }

    #[test]
    fn numbers_that_are_the_same_double_are_told_apart() {
        for (test, passed, dropped) in [
            ("18446744073709551617", "18446744073709551617", "18446744073709551616"),
            ("99999999999999.99", "99999999999999.990", "99999999999999.98"),
            (r#"{"numeric":[">",1234567890123456789]}"#, "1234567890123456790", "1234567890123456789"),
            (r#"{"numeric":[">",0]}"#, "1e400", "-1e-400"),
        ] {
            let filters = Filters::parse(&[format!(r#"{{"data":[{test}]}}"#)], "").unwrap();
            assert!(filters.matches(passed.as_bytes()) && !filters.matches(dropped.as_bytes()), "{test}");
        }
    }

    #[test]
    fn lists_within_lists_do_not_overflow_the_stack() {
        let record = format!("{}1{}", "[".repeat(10_000), "]".repeat(10_000));
        assert!(!Filters::parse(&[r#"{"data":[1]}"#.into()], "").unwrap().matches(record.as_bytes()));
    }
}
