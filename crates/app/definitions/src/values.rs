//! The settings of one definition by name. Times are milliseconds, and sizes bytes.
//!
//! Holds: an empty value means the same as none, so two definitions are equal if their [`normal`] forms are.

use serde_json::Value;
use thalweg_types::secrets::MASK;

/// A JSON object.
pub(crate) type Values = Value;

/// Without nulls, `false`, and empty texts, lists and objects. Tags may be empty, so inner texts stay.
pub(crate) fn normal(mut values: Values) -> Values {
    prune(&mut values);
    if let Some(members) = values.as_object_mut() {
        members.retain(|_, value| *value != "");
    }
    values
}

fn prune(value: &mut Value) {
    let Value::Object(members) = value else { return };
    members.values_mut().for_each(prune);
    members.retain(|_, value| match value {
        Value::Null | Value::Bool(false) => false,
        Value::Array(items) => !items.is_empty(),
        Value::Object(members) => !members.is_empty(),
        _ => true,
    });
}

/// Takes from `other` what `value` lacks, at any depth.
pub(crate) fn fill(value: &mut Value, other: &Value) {
    match (value, other) {
        (value @ Value::Null, _) => *value = other.clone(),
        (value @ Value::Object(_), Value::Object(members)) => {
            members.iter().for_each(|(name, member)| fill(&mut value[name], member));
        }
        _ => {}
    }
}

/// Reads a value whose form is checked. One that is absent is empty.
pub(crate) trait Typed {
    fn text(&self) -> String;
    fn count(&self) -> Option<u32>;
    fn texts(&self) -> Vec<String>;
    fn pairs<Map: FromIterator<(String, String)>>(&self) -> Map;
    /// Empty if the cluster keeps the secret that it has.
    fn secret(&self) -> String;
}

impl Typed for Value {
    fn text(&self) -> String {
        self.as_str().unwrap_or_default().to_owned()
    }

    fn count(&self) -> Option<u32> {
        self.as_u64().map(|count| u32::try_from(count).unwrap_or(u32::MAX))
    }

    fn texts(&self) -> Vec<String> {
        self.as_array().into_iter().flatten().map(Typed::text).collect()
    }

    fn pairs<Map: FromIterator<(String, String)>>(&self) -> Map {
        members(self).map(|(name, value)| (name.clone(), value.text())).collect()
    }

    fn secret(&self) -> String {
        if *self == MASK { String::new() } else { self.text() }
    }
}

/// The members of an object; none of any other value.
pub(crate) fn members(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

/// The names that only `before` has.
pub(crate) fn removed<Names: FromIterator<String>>(before: &Value, after: &Value) -> Names {
    members(before).map(|(name, _)| name).filter(|name| after[name].is_null()).cloned().collect()
}
