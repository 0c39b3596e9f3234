//! Reads the members of a JSON object one by one, so that those which nothing has read can be refused by name.

use std::collections::BTreeMap;

use serde_json::{Map, Value as Json};

use crate::limits::REQUEST_VALUES_MAX;
use crate::refusal::excerpt;
use crate::{Refusal, RefusalKind};

/// A type that a member of a request may have.
pub(crate) trait FromJson: Sized {
    fn from_json(json: Json) -> Result<Self, Refusal>;
}

/// The number of values inside a JSON text, without parsing it. An empty list or object counts as if it had one element.
fn count_values(json: &[u8]) -> usize {
    let mut bytes = json.iter();
    let mut is_in_string = false;
    let mut values = 0;
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => _ = bytes.next(),
            b'"' => is_in_string = !is_in_string,
            b'{' | b'[' | b',' if !is_in_string => values += 1,
            _ => {}
        }
    }
    values
}

/// The members of an object that have not been read yet.
pub(crate) struct Members(Map<String, Json>);

impl Members {
    /// The members of a request.
    pub(crate) fn parse(body: &[u8]) -> Result<Members, Refusal> {
        let values = count_values(body);
        if values > REQUEST_VALUES_MAX {
            return Err(Refusal::invalid(format!(
                "The request contains {values} JSON values, which exceeds the maximum of {REQUEST_VALUES_MAX}; send fewer \
                 attributes, or shorter lists and sets"
            )));
        }
        Members::from_json(serde_json::from_slice(body).map_err(malformed)?)
    }

    pub(crate) fn optional<T: FromJson>(&mut self, name: &str) -> Result<Option<T>, Refusal> {
        let named = |refusal| in_member(name, refusal);
        self.0.remove(name).filter(|json| !json.is_null()).map(T::from_json).transpose().map_err(named)
    }

    pub(crate) fn required<T: FromJson>(&mut self, name: &str) -> Result<T, Refusal> {
        self.optional(name)?.ok_or_else(|| violation(name, "Member must not be null"))
    }

    pub(crate) fn or_default<T: FromJson + Default>(&mut self, name: &str) -> Result<T, Refusal> {
        Ok(self.optional(name)?.unwrap_or_default())
    }

    /// A member that is one of some words.
    pub(crate) fn word<T: Copy>(&mut self, name: &str, words: &[(&str, T)]) -> Result<Option<T>, Refusal> {
        let Some(given) = self.optional::<String>(name)? else { return Ok(None) };
        let found = words.iter().find(|(word, _)| *word == given).map(|(_, meaning)| Some(*meaning));
        found.ok_or_else(|| {
            let words: Vec<&str> = words.iter().map(|(word, _)| *word).collect();
            Refusal::invalid(format!("{name} {} is not supported here; use {}", excerpt(&given), words.join(", ")))
        })
    }

    /// A number within bounds.
    pub(crate) fn within(&mut self, name: &str, least: u32, most: u32) -> Result<Option<u32>, Refusal> {
        let checked = |given: i64| u32::try_from(given).ok().filter(|given| (least..=most).contains(given));
        let refused = || violation(name, &format!("Member must have a value from {least} to {most}"));
        self.optional(name)?.map(|given| checked(given).ok_or_else(refused)).transpose()
    }

    /// Accepts members that have no effect.
    pub(crate) fn ignore(&mut self, names: &[&str]) {
        names.iter().for_each(|name| drop(self.0.remove(*name)));
    }

    /// Refuses a member that was not read.
    pub(crate) fn finish(self) -> Result<(), Refusal> {
        let left = self.0.iter().find(|(_, json)| !json.is_null());
        left.map_or(Ok(()), |(name, _)| Err(Refusal::unsupported(format_args!("The parameter {}", excerpt(name)))))
    }
}

pub(crate) fn malformed(error: serde_json::Error) -> Refusal {
    Refusal::new(RefusalKind::Serialization, format!("the request is not JSON: {error}"))
}

/// Names the member whose type is wrong.
pub(crate) fn in_member(name: &str, refusal: Refusal) -> Refusal {
    match refusal.kind {
        RefusalKind::Serialization => Refusal { message: format!("{name}: {}", refusal.message), ..refusal },
        _ => refusal,
    }
}

/// A member breaks a constraint.
pub(crate) fn violation(member: &str, constraint: &str) -> Refusal {
    Refusal::invalid(format!(
        "1 validation error detected: Value at '{member}' failed to satisfy constraint: {constraint}"
    ))
}

fn expected(what: &str) -> Refusal {
    Refusal::new(RefusalKind::Serialization, format!("expected {what}"))
}

impl FromJson for Json {
    fn from_json(json: Json) -> Result<Json, Refusal> {
        Ok(json)
    }
}

impl FromJson for Members {
    fn from_json(json: Json) -> Result<Members, Refusal> {
        if let Json::Object(members) = json { Ok(Members(members)) } else { Err(expected("an object")) }
    }
}

impl FromJson for String {
    fn from_json(json: Json) -> Result<String, Refusal> {
        if let Json::String(text) = json { Ok(text) } else { Err(expected("a string")) }
    }
}

impl FromJson for bool {
    fn from_json(json: Json) -> Result<bool, Refusal> {
        json.as_bool().ok_or_else(|| expected("true or false"))
    }
}

impl FromJson for i64 {
    fn from_json(json: Json) -> Result<i64, Refusal> {
        json.as_i64().ok_or_else(|| expected("a whole number"))
    }
}

impl<T: FromJson> FromJson for Vec<T> {
    fn from_json(json: Json) -> Result<Vec<T>, Refusal> {
        let Json::Array(elements) = json else { return Err(expected("a list")) };
        elements.into_iter().map(T::from_json).collect()
    }
}

impl<T: FromJson> FromJson for BTreeMap<String, T> {
    fn from_json(json: Json) -> Result<BTreeMap<String, T>, Refusal> {
        Members::from_json(json)?.0.into_iter().map(|(name, json)| Ok((name, T::from_json(json)?))).collect()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_request_with_too_many_values_is_refused_and_punctuation_in_strings_is_not_counted() {
        let is_accepted = |request: Json| Members::parse(request.to_string().as_bytes()).is_ok();
        assert!(is_accepted(json!({ "a": vec![0; REQUEST_VALUES_MAX - 1] })));
        assert!(!is_accepted(json!({ "a": vec![0; REQUEST_VALUES_MAX] })));
        assert!(is_accepted(json!({ "a": "\"{[,".repeat(REQUEST_VALUES_MAX) })));
        assert!(!is_accepted(json!({ "a": "\\", "b": vec![0; REQUEST_VALUES_MAX] })));
    }
}
