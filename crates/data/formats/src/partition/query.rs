//! Queries: the part of jq that partition keys need.

use std::borrow::Cow;

use jiff::Timestamp;
use jiff::fmt::strtime;
use serde_json::Value;

/// A query, which makes one value of another.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Query {
    /// `.a`, `.["a"]`
    Member(String),
    /// `.[0]`, and `.[-1]` for the last one.
    Element(i64),
    /// `.`
    Itself,
    /// `"text"`
    Text(String),
    /// `a | b`, and each step of a path.
    Pipe(Box<Query>, Box<Query>),
    /// `a // b`
    Or(Box<Query>, Box<Query>),
    /// `tostring`
    ToText,
    /// `ascii_downcase`
    LowerCase,
    /// `ascii_upcase`
    UpperCase,
    /// `strftime("%Y")`
    Time(String),
}

/// Why a query has no result for a value.
pub(super) type Reason = &'static str;

impl Query {
    /// The result for a value. As in jq, what is missing is null.
    pub(super) fn run<'v>(&self, value: Cow<'v, Value>) -> Result<Cow<'v, Value>, Reason> {
        let text = |text: String| Ok(Cow::Owned(Value::String(text)));
        match self {
            Query::Itself => Ok(value),
            Query::Text(literal) => text(literal.clone()),
            Query::Member(name) => match &*value {
                Value::Object(_) | Value::Null => Ok(part(value, |value| value.get(name))),
                _ => Err("a name is looked up in a value that is no object"),
            },
            Query::Element(place) => match &*value {
                Value::Array(_) | Value::Null => Ok(part(value, |value| element(value, *place))),
                _ => Err("a place is looked up in a value that is no array"),
            },
            Query::Pipe(first, then) => then.run(first.run(value)?),
            Query::Or(first, other) => match first.run(value.clone()) {
                Ok(found) if !matches!(*found, Value::Null | Value::Bool(false)) => Ok(found),
                _ => other.run(value),
            },
            Query::ToText => text(match &*value {
                Value::String(text) => text.clone(),
                other => other.to_string(),
            }),
            Query::LowerCase => text(as_text(&value)?.to_ascii_lowercase()),
            Query::UpperCase => text(as_text(&value)?.to_ascii_uppercase()),
            Query::Time(pattern) => text(format_time(pattern, time(&value)?).map_err(|_| "strftime failed")?),
        }
    }

    /// Adds the names of all members that the query reads from a record. False if it reads more than some members.
    pub(super) fn members<'q>(&'q self, names: &mut Vec<&'q str>) -> bool {
        match self {
            Query::Member(name) => {
                names.push(name);
                true
            }
            Query::Text(_) => true,
            Query::Pipe(first, _) => first.members(names),
            Query::Or(first, other) => first.members(names) && other.members(names),
            _ => false,
        }
    }
}

/// A time as a text by the pattern.
pub(super) fn format_time(pattern: &str, time: Timestamp) -> Result<String, jiff::Error> {
    strtime::format(pattern, time)
}

/// A part of a value, borrowed if the value is. Null if there is none.
fn part<'v>(value: Cow<'v, Value>, find: impl Fn(&Value) -> Option<&Value>) -> Cow<'v, Value> {
    match value {
        Cow::Borrowed(value) => find(value).map_or(Cow::Owned(Value::Null), Cow::Borrowed),
        Cow::Owned(value) => Cow::Owned(find(&value).cloned().unwrap_or_default()),
    }
}

fn element(value: &Value, place: i64) -> Option<&Value> {
    let elements = value.as_array()?;
    let place = if place < 0 { elements.len() as i64 + place } else { place };
    elements.get(usize::try_from(place).ok()?)
}

fn as_text(value: &Value) -> Result<&str, Reason> {
    value.as_str().ok_or("a function for texts got a value that is none")
}

/// Seconds since the epoch, as jq has times.
fn time(value: &Value) -> Result<Timestamp, Reason> {
    let seconds = value.as_f64().ok_or("strftime needs a number, the seconds since 1970")?;
    Timestamp::from_second(seconds.floor() as i64).map_err(|_| "strftime needs seconds, and the number is too large")
}
