//! What `#name` and `:value` stand for in the expressions of a request.

use std::collections::{BTreeMap, BTreeSet};

use crate::limits::SUBSTITUTED_BYTES_MAX;
use crate::members::Members;
use crate::refusal::excerpt;
use crate::value::to_json;
use crate::{Item, Refusal, Value};

const NAMES: &str = "ExpressionAttributeNames";
const VALUES: &str = "ExpressionAttributeValues";

pub(crate) struct Placeholders {
    names: BTreeMap<String, String>,
    values: Item,
    used: BTreeSet<String>,
    substituted_bytes: usize,
}

impl Placeholders {
    pub(crate) fn read(from: &mut Members) -> Result<Placeholders, Refusal> {
        let (names, values) = (from.or_default(NAMES)?, from.or_default(VALUES)?);
        Ok(Placeholders { names, values, used: BTreeSet::new(), substituted_bytes: 0 })
    }

    pub(super) fn name(&mut self, token: &str) -> Result<String, Refusal> {
        let name = self.names.get(token).cloned().ok_or_else(|| undefined("name", token))?;
        self.note_use(token, name.len())?;
        Ok(name)
    }

    pub(super) fn value(&mut self, token: &str) -> Result<Value, Refusal> {
        let value = self.values.get(token).cloned().ok_or_else(|| undefined("value", token))?;
        self.note_use(token, to_json(&value).len())?;
        Ok(value)
    }

    fn note_use(&mut self, token: &str, bytes: usize) -> Result<(), Refusal> {
        self.used.insert(token.to_owned());
        self.substituted_bytes += bytes;
        match self.substituted_bytes {
            ..=SUBSTITUTED_BYTES_MAX => Ok(()),
            _ => Err(Refusal::invalid(format!(
                "The substituted names and values exceed the maximum of {SUBSTITUTED_BYTES_MAX} bytes"
            ))),
        }
    }

    /// Refuses a placeholder that no expression has used.
    pub(crate) fn finish(self) -> Result<(), Refusal> {
        let mut given = self.names.keys().map(|key| (NAMES, key)).chain(self.values.keys().map(|key| (VALUES, key)));
        given.find(|(_, key)| !self.used.contains(*key)).map_or(Ok(()), |(member, key)| {
            Err(Refusal::invalid(format!(
                "Value provided in {member} unused in expressions: keys: {{{}}}",
                excerpt(key)
            )))
        })
    }
}

fn undefined(what: &str, token: &str) -> Refusal {
    Refusal::invalid(format!(
        "An expression attribute {what} used in expression is not defined; attribute {what}: {}",
        excerpt(token)
    ))
}
