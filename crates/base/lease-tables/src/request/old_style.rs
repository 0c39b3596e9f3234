//! Reads `Expected` and `AttributeUpdates`, which are older than expressions. The KCL uses them for leases.

use std::collections::BTreeMap;

use crate::condition::{Comparison, Condition, Operand};
use crate::members::Members;
use crate::refusal::excerpt;
use crate::update::{Update, Updates};
use crate::{Refusal, Value};

pub(super) fn expected(from: &mut Members) -> Result<Option<Condition>, Refusal> {
    let expected: BTreeMap<String, Members> = from.or_default("Expected")?;
    let is_any = from.word("ConditionalOperator", &[("AND", false), ("OR", true)])? == Some(true);
    let conditions = expected.into_iter().map(|(name, members)| expectation(name, members));
    let conditions: Vec<Condition> = conditions.collect::<Result<_, _>>()?;
    let join = if is_any { Condition::Any } else { Condition::All };
    Ok((!conditions.is_empty()).then(|| join(conditions)))
}

fn expectation(name: String, mut from: Members) -> Result<Condition, Refusal> {
    let (exists, value) = (from.optional("Exists")?, from.optional::<Value>("Value")?);
    let comparison = from.word("ComparisonOperator", &[("EQ", ())])?;
    from.finish()?;
    let problem = match (exists, value) {
        (Some(false), None) if comparison.is_none() => return Ok(Condition::Absent(name)),
        (None | Some(true), Some(value)) => {
            return Ok(Condition::Compare(Operand::Name(name), Comparison::Eq, Operand::Value(value)));
        }
        (Some(false), _) => "Value cannot be used when Exists is false",
        (_, None) => "Value must be provided when Exists is true",
    };
    Err(Refusal::invalid_parameter(format_args!("{problem} for Attribute: {}", excerpt(&name))))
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
