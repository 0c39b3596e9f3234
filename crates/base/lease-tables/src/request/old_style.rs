//! Reads the conditions and updates that are older than expressions. The KCL uses them for leases.

use std::collections::BTreeMap;

use crate::condition::{Comparison, Condition, Operand};
use crate::members::Members;
use crate::refusal::excerpt;
use crate::update::{Update, Updates};
use crate::{Refusal, Value};

/// `IN` and `BETWEEN` become one comparison for each value. Most bytes of the names that a condition repeats for that.
const REPEATED_BYTES_MAX: usize = 16 * 1024;

#[derive(Clone, Copy)]
enum Operator {
    Compare(Comparison),
    NotContains,
    Null,
    NotNull,
    In,
    Between,
}

const OPERATORS: [(&str, Operator); 13] = [
    ("EQ", Operator::Compare(Comparison::Eq)),
    ("NE", Operator::Compare(Comparison::Ne)),
    ("LT", Operator::Compare(Comparison::Lt)),
    ("LE", Operator::Compare(Comparison::Le)),
    ("GT", Operator::Compare(Comparison::Gt)),
    ("GE", Operator::Compare(Comparison::Ge)),
    ("BEGINS_WITH", Operator::Compare(Comparison::BeginsWith)),
    ("CONTAINS", Operator::Compare(Comparison::Contains)),
    ("NOT_CONTAINS", Operator::NotContains),
    ("NULL", Operator::Null),
    ("NOT_NULL", Operator::NotNull),
    ("IN", Operator::In),
    ("BETWEEN", Operator::Between),
];

impl Operator {
    fn takes(self, value: &Value) -> bool {
        match self {
            Operator::Compare(Comparison::Eq | Comparison::Ne) => true,
            Operator::Compare(Comparison::BeginsWith) => matches!(value, Value::S(_) | Value::B(_)),
            _ => matches!(value, Value::S(_) | Value::N(_) | Value::B(_)),
        }
    }

    fn condition(self, name: &str, values: &[Value]) -> Result<Condition, Refusal> {
        if !values.iter().all(|value| self.takes(value)) {
            return Err(invalid_for(name, "The ComparisonOperator is not valid for the type of a value"));
        }
        let compare = |comparison: Comparison, value: &Value| {
            Condition::Compare(Operand::Name(name.to_owned()), comparison, Operand::Value(value.clone()))
        };
        Ok(match (self, values) {
            (Operator::Compare(comparison), [value]) => compare(comparison, value),
            (Operator::NotContains, [value]) => Condition::Not(Box::new(compare(Comparison::Contains, value))),
            (Operator::Null, []) => Condition::Absent(name.to_owned()),
            (Operator::NotNull, []) => Condition::Exists(name.to_owned()),
            (Operator::In, [_, ..]) => {
                Condition::Any(values.iter().map(|value| compare(Comparison::Eq, value)).collect())
            }
            (Operator::Between, [low, high]) if low.order(high).is_some_and(|order| order.is_le()) => {
                Condition::All(vec![compare(Comparison::Ge, low), compare(Comparison::Le, high)])
            }
            (Operator::Between, [_, _]) => {
                return Err(invalid_for(name, "BETWEEN requires two values of the same type in ascending order"));
            }
            _ => return Err(invalid_for(name, "Invalid number of argument(s) for the ComparisonOperator")),
        })
    }
}

/// The one form in which a request has a condition or its updates.
pub(super) fn either<T>(expression: Option<T>, old_style: Option<T>) -> Result<Option<T>, Refusal> {
    if expression.is_some() && old_style.is_some() {
        return Err(Refusal::invalid("Can not use both expression and non-expression parameters in the same request"));
    }
    Ok(expression.or(old_style))
}

/// Reads `Expected`, `ScanFilter` or `QueryFilter`, with the operator that joins its parts.
pub(super) fn condition(from: &mut Members, member: &str) -> Result<Option<Condition>, Refusal> {
    let conditions = parts(from, member)?;
    let is_any = from.word("ConditionalOperator", &[("AND", false), ("OR", true)])? == Some(true);
    let join = if is_any { Condition::Any } else { Condition::All };
    Ok((!conditions.is_empty()).then(|| join(conditions)))
}

pub(super) fn key_condition(from: &mut Members) -> Result<Option<Condition>, Refusal> {
    let mut conditions = parts(from, "KeyConditions")?;
    Ok(if conditions.len() > 1 { Some(Condition::All(conditions)) } else { conditions.pop() })
}

/// One condition for each attribute that the member names.
fn parts(from: &mut Members, member: &str) -> Result<Vec<Condition>, Refusal> {
    let (mut conditions, mut repeated_bytes) = (Vec::new(), 0);
    for (name, members) in from.or_default::<BTreeMap<String, Members>>(member)? {
        let (operator, values) = operator_and_values(&name, members)?;
        repeated_bytes += values.len().saturating_sub(1) * name.len().max(1);
        if repeated_bytes > REPEATED_BYTES_MAX {
            return Err(Refusal::invalid(format!("{member} is too large; use fewer values or shorter names")));
        }
        conditions.push(operator.condition(&name, &values)?);
    }
    Ok(conditions)
}

fn operator_and_values(name: &str, mut from: Members) -> Result<(Operator, Vec<Value>), Refusal> {
    let (exists, value) = (from.optional::<bool>("Exists")?, from.optional::<Value>("Value")?);
    let operator = from.word("ComparisonOperator", &OPERATORS)?;
    let list = from.optional::<Vec<Value>>("AttributeValueList")?;
    from.finish()?;
    let problem = match (operator, exists, value, list) {
        (_, _, Some(_), Some(_)) => "Value and AttributeValueList cannot be used together",
        (None, _, _, Some(_)) => "AttributeValueList can only be used with a ComparisonOperator",
        (None, Some(false), None, None) => return Ok((Operator::Null, Vec::new())),
        (None, Some(false), Some(_), None) => "Value cannot be used when Exists is false",
        (None, _, None, None) => "Value must be provided when Exists is true",
        (None, _, Some(value), None) | (Some(Operator::Compare(Comparison::Eq)), Some(true), Some(value), None) => {
            return Ok((Operator::Compare(Comparison::Eq), vec![value]));
        }
        (Some(_), Some(_), _, _) => "Exists and ComparisonOperator cannot be used together",
        // KCL 1 gives the operand of `NE` as `Value`.
        (Some(operator), None, value, list) => return Ok((operator, list.unwrap_or_else(|| Vec::from_iter(value)))),
    };
    Err(invalid_for(name, problem))
}

fn invalid_for(name: &str, problem: &str) -> Refusal {
    Refusal::invalid_parameter(format_args!("{problem} for Attribute: {}", excerpt(name)))
}

pub(super) fn attribute_updates(from: &mut Members) -> Result<Option<Updates>, Refusal> {
    let updates: Option<BTreeMap<String, Members>> = from.optional("AttributeUpdates")?;
    updates.map(|updates| updates.into_iter().map(|(name, members)| Ok((name, update(members)?))).collect()).transpose()
}

#[derive(Clone, Copy)]
enum Action {
    Put,
    Add,
    Delete,
}

fn update(mut from: Members) -> Result<Update, Refusal> {
    let action = from.word("Action", &[("PUT", Action::Put), ("ADD", Action::Add), ("DELETE", Action::Delete)])?;
    let value: Option<Value> = from.optional("Value")?;
    from.finish()?;
    match (action.unwrap_or(Action::Put), value) {
        (Action::Put, Some(value)) => Ok(Update::Set(Operand::Value(value))),
        (Action::Add, Some(value)) => Update::add(value),
        (Action::Delete, None) => Ok(Update::Remove),
        (Action::Delete, Some(_)) => Err(Refusal::unsupported("DELETE from a set")),
        (_, None) => {
            Err(Refusal::invalid_parameter("Only DELETE action is allowed when no attribute value is specified"))
        }
    }
}
