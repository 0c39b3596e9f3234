//! Conditions: operators that compare values of a request.
//!
//! All keys have a single value here, so `ForAnyValue:` and `ForAllValues:` matter only if the value is absent.

use std::cmp::Ordering;
use std::net::IpAddr;

use ipnet::IpNet;
use jiff::Timestamp;
use jiff::civil::{Date, Time};
use jiff::tz::Offset;
use serde::Deserialize;

use super::facts::{Fact, Key, PolicyContext};
use super::pattern::{any, matches};
use super::syntax::{OneOrMany, Scalar, Unique};
use super::truth::Truth;

/// The `Condition` of a statement: all its tests must pass.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(try_from = "Unique<Unique<OneOrMany<Scalar>>>")]
pub(super) struct Conditions(Vec<ConditionTest>);

impl TryFrom<Unique<Unique<OneOrMany<Scalar>>>> for Conditions {
    type Error = String;

    fn try_from(block: Unique<Unique<OneOrMany<Scalar>>>) -> Result<Conditions, String> {
        let of_operator = |(operator, keys): (String, Unique<OneOrMany<Scalar>>)| {
            keys.0.into_iter().map(move |(key, values)| ConditionTest::read(&operator, key, values))
        };
        block.0.into_iter().flat_map(of_operator).collect::<Result<_, _>>().map(Conditions)
    }
}

impl Conditions {
    /// Whether a request meets the conditions.
    pub(super) fn hold(&self, context: &PolicyContext<'_>) -> Truth {
        self.0.iter().map(|test| test.holds(context)).min().unwrap_or(Truth::Yes)
    }

    /// The keys that this cluster does not evaluate.
    pub(super) fn not_judged(&self) -> impl Iterator<Item = &str> {
        let unknown = |test: &&ConditionTest| test.key.is_none() || matches!(test.wanted, Operands::Bytes);
        self.0.iter().filter(unknown).map(|test| &*test.name)
    }
}

/// The test of one key with one operator.
#[derive(Clone, Debug)]
struct ConditionTest {
    /// The name of the key as written in the policy.
    name: String,
    key: Option<Key>,
    negated: bool,
    without_key: WithoutKey,
    wanted: Operands,
}

/// The result for a request that does not have the key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WithoutKey {
    /// It matches none of the values: an operator without prefix and suffix.
    NoneOfThem,
    /// The test passes: `...IfExists`, `ForAllValues:`.
    Passes,
    /// The test fails, negated or not: `ForAnyValue:`.
    Fails,
}

#[derive(Clone, Debug)]
enum Operands {
    Text(Sameness, Vec<String>),
    Number(Relation, Vec<f64>),
    Date(Relation, Vec<f64>),
    Bool(Vec<bool>),
    Address(Vec<IpNet>),
    Absence(bool),
    /// Binary values, which no key has here.
    Bytes,
}

#[derive(Clone, Copy, Debug)]
enum Sameness {
    Exact,
    AnyCase,
    Pattern,
}

/// The relation between the value of a request and the value in the policy.
#[derive(Clone, Copy, Debug)]
enum Relation {
    Equal,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

/// The type of value that an operator compares.
#[derive(Clone, Copy)]
enum OperandKind {
    Text(Sameness),
    Number(Relation),
    Date(Relation),
    Bool,
    Address,
    Absence,
    Bytes,
}

/// The operators without prefix and suffix: the type that each compares, and whether it is negated.
const OPERATORS: &[(&str, OperandKind, bool)] = &[
    ("StringEquals", OperandKind::Text(Sameness::Exact), false),
    ("StringNotEquals", OperandKind::Text(Sameness::Exact), true),
    ("StringEqualsIgnoreCase", OperandKind::Text(Sameness::AnyCase), false),
    ("StringNotEqualsIgnoreCase", OperandKind::Text(Sameness::AnyCase), true),
    ("StringLike", OperandKind::Text(Sameness::Pattern), false),
    ("StringNotLike", OperandKind::Text(Sameness::Pattern), true),
    ("ArnEquals", OperandKind::Text(Sameness::Pattern), false),
    ("ArnNotEquals", OperandKind::Text(Sameness::Pattern), true),
    ("ArnLike", OperandKind::Text(Sameness::Pattern), false),
    ("ArnNotLike", OperandKind::Text(Sameness::Pattern), true),
    ("NumericEquals", OperandKind::Number(Relation::Equal), false),
    ("NumericNotEquals", OperandKind::Number(Relation::Equal), true),
    ("NumericLessThan", OperandKind::Number(Relation::Less), false),
    ("NumericLessThanEquals", OperandKind::Number(Relation::LessOrEqual), false),
    ("NumericGreaterThan", OperandKind::Number(Relation::Greater), false),
    ("NumericGreaterThanEquals", OperandKind::Number(Relation::GreaterOrEqual), false),
    ("DateEquals", OperandKind::Date(Relation::Equal), false),
    ("DateNotEquals", OperandKind::Date(Relation::Equal), true),
    ("DateLessThan", OperandKind::Date(Relation::Less), false),
    ("DateLessThanEquals", OperandKind::Date(Relation::LessOrEqual), false),
    ("DateGreaterThan", OperandKind::Date(Relation::Greater), false),
    ("DateGreaterThanEquals", OperandKind::Date(Relation::GreaterOrEqual), false),
    ("Bool", OperandKind::Bool, false),
    ("IpAddress", OperandKind::Address, false),
    ("NotIpAddress", OperandKind::Address, true),
    ("BinaryEquals", OperandKind::Bytes, false),
    ("Null", OperandKind::Absence, false),
];

impl ConditionTest {
    fn read(operator: &str, name: String, values: OneOrMany<Scalar>) -> Result<ConditionTest, String> {
        let (rest, without_key) = match operator.split_once(':') {
            Some(("ForAnyValue", rest)) => (rest, WithoutKey::Fails),
            Some(("ForAllValues", rest)) => (rest, WithoutKey::Passes),
            _ => (operator, WithoutKey::NoneOfThem),
        };
        let (rest, without_key) = match rest.strip_suffix("IfExists") {
            Some(rest) => (rest, WithoutKey::Passes),
            None => (rest, without_key),
        };
        let known = OPERATORS.iter().find(|(known, ..)| *known == rest);
        let (_, kind, negated) = known.ok_or_else(|| format!("the condition operator `{operator}` does not exist"))?;
        let values: Vec<String> = values.0.into_iter().map(|Scalar(value)| value).collect();
        let wanted = kind
            .read(values)
            .map_err(|value| format!("invalid value `{value}` for {operator} on condition key `{name}`"))?;
        Ok(ConditionTest { key: Key::named(&name), name, negated: *negated, without_key, wanted })
    }

    fn holds(&self, context: &PolicyContext<'_>) -> Truth {
        let has_one = match (self.key.map_or(Fact::Unknown, |key| key.of(context)), &self.wanted) {
            (Fact::Unknown, _) => return Truth::Unknown,
            (fact, Operands::Absence(absent)) => return ((fact == Fact::Absent) == *absent).into(),
            (Fact::Known(value), wanted) => wanted.has(&value, context),
            (Fact::Absent, _) => match self.without_key {
                WithoutKey::NoneOfThem => Truth::No,
                WithoutKey::Passes => return Truth::Yes,
                WithoutKey::Fails => return Truth::No,
            },
        };
        if self.negated { has_one.not() } else { has_one }
    }
}

impl OperandKind {
    /// Parses the values for an operator. The error is the first invalid value.
    fn read(self, values: Vec<String>) -> Result<Operands, String> {
        fn each<T>(values: Vec<String>, read: impl Fn(&str) -> Option<T>) -> Result<Vec<T>, String> {
            values.into_iter().map(|value| read(&value).ok_or(value)).collect()
        }
        Ok(match self {
            OperandKind::Text(sameness) => Operands::Text(sameness, values),
            OperandKind::Number(relation) => Operands::Number(relation, each(values, number)?),
            OperandKind::Date(relation) => Operands::Date(relation, each(values, date)?),
            OperandKind::Bool => Operands::Bool(each(values, flag)?),
            OperandKind::Address => Operands::Address(each(values, network)?),
            OperandKind::Absence => Operands::Absence(each(values, flag)?.contains(&true)),
            OperandKind::Bytes => Operands::Bytes,
        })
    }
}

impl Operands {
    /// Whether the value of a request matches one of the wanted values.
    fn has(&self, value: &str, context: &PolicyContext<'_>) -> Truth {
        let related = |relation: Relation, value: Option<f64>, wanted: &[f64]| {
            value.is_some_and(|value| wanted.iter().any(|wanted| relation.holds(value, *wanted))).into()
        };
        match self {
            Operands::Text(sameness, wanted) => any(wanted, context, |wanted| sameness.holds(wanted, value)),
            Operands::Number(relation, wanted) => related(*relation, number(value), wanted),
            Operands::Date(relation, wanted) => related(*relation, date(value), wanted),
            Operands::Bool(wanted) => flag(value).is_some_and(|value| wanted.contains(&value)).into(),
            Operands::Address(wanted) => {
                let address = value.parse::<IpAddr>();
                address.is_ok_and(|address| wanted.iter().any(|network| network.contains(&address))).into()
            }
            Operands::Absence(_) | Operands::Bytes => Truth::Unknown,
        }
    }
}

impl Sameness {
    fn holds(self, wanted: &str, value: &str) -> bool {
        match self {
            Sameness::Exact => wanted == value,
            Sameness::AnyCase => wanted.to_lowercase() == value.to_lowercase(),
            Sameness::Pattern => matches(wanted, value),
        }
    }
}

impl Relation {
    fn holds(self, value: f64, wanted: f64) -> bool {
        let Some(order) = value.partial_cmp(&wanted) else { return false };
        match self {
            Relation::Equal => order == Ordering::Equal,
            Relation::Less => order == Ordering::Less,
            Relation::LessOrEqual => order != Ordering::Greater,
            Relation::Greater => order == Ordering::Greater,
            Relation::GreaterOrEqual => order != Ordering::Less,
        }
    }
}

fn number(text: &str) -> Option<f64> {
    text.parse().ok().filter(|number: &f64| number.is_finite())
}

fn flag(text: &str) -> Option<bool> {
    text.to_ascii_lowercase().parse().ok()
}

/// Parses an address or a range: `10.0.0.0/8`.
fn network(text: &str) -> Option<IpNet> {
    text.parse().ok().or_else(|| text.parse::<IpAddr>().ok().map(IpNet::from))
}

/// Parses a time to seconds since 1970: from such a number, or from an ISO 8601 date: `2026`, `2026-12`,
/// `2026-12-24`, `2026-12-24T18:00Z`, `2026-12-24T18:00:00.5+01:00`.
fn date(text: &str) -> Option<f64> {
    if text.len() > 4
        && let Some(seconds) = number(text)
    {
        return Some(seconds);
    }
    let of_day = |day: &str| {
        let day: Date = day.parse().ok()?;
        Offset::UTC.to_timestamp(day.to_datetime(Time::midnight())).ok()
    };
    let time = match text.len() {
        4 => of_day(&format!("{text}-01-01")),
        7 => of_day(&format!("{text}-01")),
        10 => of_day(text),
        _ => text.parse::<Timestamp>().ok(),
    };
    time.map(|time| time.as_millisecond() as f64 / 1000.0)
}
