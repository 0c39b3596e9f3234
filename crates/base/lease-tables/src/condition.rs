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
    /// In a write, it needs feature level 4.
    Contains,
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
    pub(crate) fn uses(&self, wanted: Comparison) -> bool {
        match self {
            Condition::Exists(_) | Condition::Absent(_) => false,
            Condition::Compare(_, comparison, _) => *comparison == wanted,
            Condition::Not(condition) => condition.uses(wanted),
            Condition::All(parts) | Condition::Any(parts) => parts.iter().any(|part| part.uses(wanted)),
        }
    }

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
            Comparison::Contains => match (left, right) {
                (Value::S(text), Value::S(part)) => text.contains(part.as_str()),
                (Value::B(bytes), Value::B(part)) => memchr::memmem::find(&bytes.0, &part.0).is_some(),
                (Value::Strings(set), Value::S(element)) => set.contains(element),
                (Value::Numbers(set), Value::N(element)) => set.contains(element),
                (Value::Binaries(set), Value::B(element)) => set.contains(element),
                (Value::L(list), element) => list.contains(element),
                _ => false,
            },
        }
    }
}
