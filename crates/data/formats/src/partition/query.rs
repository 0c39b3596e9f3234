//! Queries: the part of jq that partition keys need.

use jiff::fmt::strtime;
use jiff::{SignedDuration, Timestamp};

use super::FolderRules;
use crate::value::{EPOCH, Json, Name, Number, Time, TimeMisfit, TimeUnit};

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

const NO_TIME: Reason = "strftime needs a time, such as 2026-12-28T10:30:00Z or the seconds or milliseconds since 1970";
const NO_UNIT: Reason = "the unit of the number for strftime is ambiguous or does not match its value; set --time-unit";

/// What a query takes and gives.
#[derive(Clone)]
pub(super) enum Value<'v> {
    /// Those members of a record that the queries read.
    Record(&'v [(Name<'v>, Json<'v>)]),
    Json(Json<'v>),
    Text(String),
    /// The result of `strftime`. Its slashes come from the settings, and are meant as folders.
    Time(String),
}

impl Query {
    /// The result for a value. As in jq, what is missing is null.
    pub(super) fn run<'v>(
        &self,
        value: Value<'v>,
        rules: FolderRules,
        unit: Option<TimeUnit>,
    ) -> Result<Value<'v>, Reason> {
        let found = |part: Option<Json<'v>>| Ok(Value::Json(part.unwrap_or(Json::NULL)));
        match (self, value) {
            (Query::Itself, value) => Ok(value),
            (Query::Text(literal), _) => Ok(Value::Text(literal.clone())),
            (Query::Member(_) | Query::Element(_), Value::Json(json)) if json.is_null() => found(None),
            (Query::Member(name), Value::Record(members)) => {
                found(members.iter().rfind(|(known, _)| known.0 == *name).map(|(_, value)| *value))
            }
            (Query::Member(name), Value::Json(json)) if json.is_object() => found(json.get(name)),
            (Query::Member(_), _) => Err("the query reads a field of a value that is not an object"),
            (Query::Element(place), Value::Json(json)) if json.is_array() => found(element(json, *place)),
            (Query::Element(_), _) => Err("the query indexes a value that is not an array"),
            (Query::Pipe(first, then), value) => then.run(first.run(value, rules, unit)?, rules, unit),
            (Query::Or(first, other), value) => match first.run(value.clone(), rules, unit) {
                Ok(Value::Json(Json("null" | "false"))) | Err(_) => other.run(value, rules, unit),
                found => found,
            },
            (Query::ToText, Value::Json(json)) => to_text(json, rules).map(Value::Text),
            (Query::ToText, value) => Ok(value),
            (Query::LowerCase, value) => value.with_text(str::to_ascii_lowercase),
            (Query::UpperCase, value) => value.with_text(str::to_ascii_uppercase),
            (Query::Time(pattern), value) => {
                format_seconds(pattern, value.time(rules, unit)?).map(Value::Time).map_err(|_| NO_TIME)
            }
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

fn format_seconds(pattern: &str, seconds: i64) -> Result<String, jiff::Error> {
    match Timestamp::from_second(seconds) {
        Ok(time) => format_time(pattern, time),
        // `Timestamp` ends a day before 9999-12-31, which databases use for "never".
        Err(_) => strtime::format(pattern, EPOCH.checked_add(SignedDuration::from_secs(seconds))?),
    }
}

/// Any value as a text. A number has one spelling where that keeps its value, so that `1.5` and `1.50` share a folder.
pub(super) fn to_text(value: Json<'_>, rules: FolderRules) -> Result<String, Reason> {
    if let Some(text) = value.text() {
        return Ok(text.into_owned());
    }
    let usual = serde_json::from_str::<serde_json::Value>(value.as_written()).ok();
    let text = match usual {
        Some(usual) if rules == FolderRules::Former || has_same_numbers(value, &usual) => Some(usual.to_string()),
        _ => value.to_text().map(String::from),
    };
    text.ok_or("it contains an unpaired Unicode surrogate")
}

fn has_same_numbers(value: Json<'_>, parsed: &serde_json::Value) -> bool {
    if let Some(members) = value.members() {
        return members.iter().all(|(name, value)| has_same_numbers(*value, &parsed[&**name]));
    }
    if let Some(elements) = value.elements() {
        return elements.iter().enumerate().all(|(place, value)| has_same_numbers(*value, &parsed[place]));
    }
    let is_same = |number: Number<'_>| {
        !number.is_written_as_integer()
            && Number::parse(&parsed.to_string()).is_some_and(|parsed| number.compare(&parsed).is_eq())
    };
    !parsed.is_f64() || value.number().and_then(Number::parse).is_some_and(is_same)
}

fn element(value: Json<'_>, place: i64) -> Option<Json<'_>> {
    let elements = value.elements()?;
    let place = if place < 0 { elements.len() as i64 + place } else { place };
    elements.get(usize::try_from(place).ok()?).copied()
}

impl Value<'_> {
    fn with_text(self, change: fn(&str) -> String) -> Result<Self, Reason> {
        let changed = match self {
            Value::Record(_) => None,
            Value::Json(json) => json.text().map(|text| Value::Text(change(&text))),
            Value::Text(text) => Some(Value::Text(change(&text))),
            Value::Time(text) => Some(Value::Time(change(&text))),
        };
        changed.ok_or("ascii_downcase and ascii_upcase require a string")
    }

    /// Seconds since 1970.
    fn time(&self, rules: FolderRules, unit: Option<TimeUnit>) -> Result<i64, Reason> {
        let reason = |misfit| if misfit == TimeMisfit::Unit { NO_UNIT } else { NO_TIME };
        Ok(match (self, rules) {
            (Value::Json(json), FolderRules::Former) => {
                json.number().and_then(|number| number.parse::<f64>().ok()).ok_or(NO_TIME)?.floor() as i64
            }
            (Value::Record(_), _) | (_, FolderRules::Former) => return Err(NO_TIME),
            (Value::Json(json), _) => Time::of(*json, unit).map_err(reason)?.seconds(),
            (Value::Text(text) | Value::Time(text), _) => Time::of_text(text, unit).map_err(reason)?.seconds(),
        })
    }
}
