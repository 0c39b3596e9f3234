//! Conditions on an item. `Expected` and the expressions both become a [`Condition`].

use std::cmp::Ordering;

use serde::{Deserialize, Serialize};

use crate::{Item, Value};

/// An attribute of the item, or a value of the request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Operand {
    Name(String),
    Value(Value),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Comparison {
    Eq,
    Ne,
    Lt,
    Le,
    Gt,
    Ge,
    BeginsWith,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Condition {
    Exists(String),
    Absent(String),
    Compare(Operand, Comparison, Operand),
    Not(Box<Condition>),
    All(Vec<Condition>),
    Any(Vec<Condition>),
}

impl Operand {
    /// `None` if the item lacks the attribute.
    pub(crate) fn of<'a>(&'a self, item: &'a Item) -> Option<&'a Value> {
        match self {
            Operand::Name(name) => item.get(name),
            Operand::Value(value) => Some(value),
        }
    }
}

impl Condition {
    /// Whether the item meets the condition. An item that does not exist counts as one without attributes.
    pub(crate) fn holds(&self, item: &Item) -> bool {
        match self {
            Condition::Exists(name) => item.contains_key(name),
            Condition::Absent(name) => !item.contains_key(name),
            Condition::Compare(left, comparison, right) => match left.of(item).zip(right.of(item)) {
                Some((left, right)) => comparison.holds(left, right),
                None => *comparison == Comparison::Ne,
            },
            Condition::Not(condition) => !condition.holds(item),
            Condition::All(conditions) => conditions.iter().all(|condition| condition.holds(item)),
            Condition::Any(conditions) => conditions.iter().any(|condition| condition.holds(item)),
        }
    }
}

impl Comparison {
    fn holds(self, left: &Value, right: &Value) -> bool {
        match self {
            Comparison::Eq => left == right,
            Comparison::Ne => left != right,
            Comparison::Lt => left.order(right).is_some_and(Ordering::is_lt),
            Comparison::Le => left.order(right).is_some_and(Ordering::is_le),
            Comparison::Gt => left.order(right).is_some_and(Ordering::is_gt),
            Comparison::Ge => left.order(right).is_some_and(Ordering::is_ge),
            Comparison::BeginsWith => match (left, right) {
                (Value::S(text), Value::S(prefix)) => text.starts_with(prefix),
                (Value::B(bytes), Value::B(prefix)) => bytes.0.starts_with(&prefix.0),
                _ => false,
            },
        }
    }
}
