//! Changes of the attributes of an item. `AttributeUpdates` and update expressions both become [`Updates`].
//!
//! Holds: every change reads the item as it was before all of them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::condition::Operand;
use crate::limits::ITEM_BYTES_MAX;
use crate::value::to_json;
use crate::{Item, Number, Refusal, Value};

/// The changes by the names of their attributes.
pub(crate) type Updates = BTreeMap<String, Update>;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Update {
    Set(Operand),
    Sum(Operand, Operand),
    Difference(Operand, Operand),
    /// An attribute that does not exist counts as zero.
    Add(Number),
    Remove,
}

impl Update {
    /// `ADD` with this value.
    pub(crate) fn add(value: Value) -> Result<Update, Refusal> {
        match value {
            Value::N(number) => Ok(Update::Add(number)),
            _ => Err(Refusal::unsupported("ADD with a value that is not a number")),
        }
    }

    /// The new value of the attribute.
    fn result(&self, name: &str, before: &Item) -> Result<Option<Value>, Refusal> {
        let missing =
            || Refusal::invalid("The provided expression refers to an attribute that does not exist in the item");
        let value = |operand: &Operand| operand.of(before).cloned().ok_or_else(missing);
        let number = |value: Value| match value {
            Value::N(number) => Ok(number),
            _ => Err(Refusal::invalid("An operand in the update expression has an incorrect data type")),
        };
        let sum = match self {
            Update::Remove => return Ok(None),
            Update::Set(operand) => return value(operand).map(Some),
            Update::Sum(a, b) => number(value(a)?)?.plus(&number(value(b)?)?),
            Update::Difference(a, b) => number(value(a)?)?.plus(&number(value(b)?)?.negated()),
            Update::Add(added) => before.get(name).cloned().map_or(Ok(Number::default()), number)?.plus(added),
        };
        Ok(Some(Value::N(sum?)))
    }
}

/// Changes `item`, which is a copy of `before`, or only a key if there was no item.
pub(crate) fn apply(updates: &Updates, before: &Item, mut item: Item) -> Result<Item, Refusal> {
    let mut copied_bytes = 0;
    for (name, update) in updates {
        let value = update.result(name, before)?;
        // A short expression can copy a large attribute hundreds of times.
        if matches!(update, Update::Set(Operand::Name(_))) {
            copied_bytes += to_json(&value).len();
        }
        if copied_bytes > ITEM_BYTES_MAX {
            return Err(too_large());
        }
        match value {
            Some(value) => item.insert(name.clone(), value),
            None => item.remove(name),
        };
    }
    Ok(item)
}

/// An item would exceed its limit.
pub(crate) fn too_large() -> Refusal {
    Refusal::invalid(format!("Item size has exceeded the maximum allowed size of {ITEM_BYTES_MAX} bytes of JSON"))
}
