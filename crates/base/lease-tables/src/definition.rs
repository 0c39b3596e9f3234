//! What a table is apart from its items, and the keys that follow from it.

use serde::{Deserialize, Serialize};

use crate::limits::KEY_BYTES_MAX;
use crate::{Item, Refusal, RefusalKind, Value};

/// The key and the settings of a table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Definition {
    /// The attribute whose string identifies an item.
    pub key: String,
    /// Its only index.
    pub index: Option<Index>,
    /// Whether it refuses to be deleted.
    pub protected: bool,
}

/// Finds the keys of the items that have a certain string in an attribute, such as the leases of one owner.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Index {
    /// Its name.
    pub name: String,
    /// That attribute.
    pub attribute: String,
    /// The attribute by which the items are sorted. It must be the key of the table.
    pub sorted_by: String,
}

impl Definition {
    /// The key of a whole item.
    pub(crate) fn key_of<'i>(&self, item: &'i Item) -> Result<&'i str, Refusal> {
        let missing = || Refusal::invalid_parameter(format_args!("Missing the key {} in the item", self.key));
        key_text(&self.key, item.get(&self.key).ok_or_else(missing)?)
    }

    /// The key in the `Key` of a request.
    pub(crate) fn key_in<'i>(&self, key: &'i Item) -> Result<&'i str, Refusal> {
        match key.get(&self.key) {
            Some(value @ Value::S(_)) if key.len() == 1 => key_text(&self.key, value),
            _ => Err(Refusal::invalid("The provided key element does not match the schema")),
        }
    }

    /// Under which string the index has an item; `None` if it does not have the item.
    pub(crate) fn indexed<'i>(&self, item: &'i Item) -> Result<Option<&'i str>, Refusal> {
        let attribute = self.index.as_ref().and_then(|index| item.get_key_value(&index.attribute));
        attribute.map(|(name, value)| key_text(name, value)).transpose()
    }

    pub(crate) fn must_have_index(&self, name: &str) -> Result<(), Refusal> {
        if self.index.as_ref().is_some_and(|index| index.name == name) {
            return Ok(());
        }
        Err(Refusal::new(
            RefusalKind::ResourceNotFound,
            format!("Requested resource not found: Index: {name} not found"),
        ))
    }

    /// Refuses an index that does not fit the table.
    pub(crate) fn check(&self) -> Result<(), Refusal> {
        match &self.index {
            Some(index) if index.sorted_by != self.key || index.attribute == self.key => {
                Err(Refusal::unsupported("An index whose RANGE key is not the key of its table"))
            }
            _ => Ok(()),
        }
    }
}

fn key_text<'v>(name: &str, value: &'v Value) -> Result<&'v str, Refusal> {
    match value.as_text() {
        Some(text) if (1..=KEY_BYTES_MAX).contains(&text.len()) => Ok(text),
        Some(_) => {
            Err(Refusal::invalid_parameter(format_args!("The key {name} must be 1 to {KEY_BYTES_MAX} bytes long")))
        }
        None => Err(Refusal::invalid_parameter(format_args!("Type mismatch for key {name} expected: S"))),
    }
}
