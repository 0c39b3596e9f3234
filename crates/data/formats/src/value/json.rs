//! A value of JSON as the text that a record has. Its parts are parsed when they are asked for.
//!
//! `serde_json::Value` would turn each number into 64 bits before its column is known.
//!
//! Holds: a number keeps its digits. Of several members with one name, the last one counts.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use super::Number;

/// The text of one well-formed value, without white space around it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Json<'t>(pub(crate) &'t str);

impl<'t> Json<'t> {
    /// `null`.
    pub const NULL: Json<'static> = Json("null");

    /// Checks that a text is one value.
    pub fn parse(text: &'t str) -> serde_json::Result<Json<'t>> {
        serde_json::from_str(text)
    }

    /// The value as it is written.
    pub fn as_written(self) -> &'t str {
        self.0
    }

    /// Whether it is `null`.
    pub fn is_null(self) -> bool {
        self.first() == b'n'
    }

    /// Whether it is an object.
    pub fn is_object(self) -> bool {
        self.first() == b'{'
    }

    /// Whether it is an array.
    pub fn is_array(self) -> bool {
        self.first() == b'['
    }

    /// The value of `true` and `false`.
    pub fn boolean(self) -> Option<bool> {
        matches!(self.first(), b't' | b'f').then(|| self.first() == b't')
    }

    /// A number as it is written.
    pub fn number(self) -> Option<&'t str> {
        matches!(self.first(), b'-' | b'0'..=b'9').then_some(self.0)
    }

    /// The content of a string. One with half of a surrogate pair has none.
    pub fn text(self) -> Option<Cow<'t, str>> {
        let inner = (self.first() == b'"').then(|| &self.0[1..self.0.len() - 1])?;
        match inner.as_bytes().contains(&b'\\') {
            true => serde_json::from_str(self.0).ok().map(Cow::Owned),
            false => Some(inner.into()),
        }
    }

    /// Whether it is a numeric string that is more likely a code: the postcode `01067`, the phone number `+49351`, `12E3`.
    pub fn is_code(self) -> bool {
        let Some(text) = self.text() else { return false };
        let text = text.trim();
        let has_prefix = matches!(text.trim_start_matches('-').as_bytes(), [b'+', ..] | [b'0', b'0'..=b'9', ..]);
        let has_letter = text.contains(['e', 'E']) && !text.contains(['.', '-', '+']);
        (has_prefix || has_letter) && Number::parse(text).is_some()
    }

    /// The elements of an array.
    pub fn elements(self) -> Option<Vec<Json<'t>>> {
        self.is_array().then(|| serde_json::from_str(self.0).ok())?
    }

    /// The members of an object.
    pub fn members(self) -> Option<BTreeMap<Cow<'t, str>, Json<'t>>> {
        Some(self.written_members()?.0.into_iter().collect())
    }

    /// The member of exactly this name.
    pub fn get(self, name: &str) -> Option<Json<'t>> {
        self.written_members()?.0.into_iter().rfind(|(known, _)| known == name).map(|(_, value)| value)
    }

    /// The member of exactly this name, or else one whose name differs in case.
    pub fn get_in_any_case(self, name: &str) -> Option<Json<'t>> {
        let Members(members) = self.written_members()?;
        let similar = || members.iter().find(|(known, _)| known.to_lowercase() == name.to_lowercase());
        members.iter().rfind(|(known, _)| known == name).or_else(similar).map(|(_, value)| *value)
    }

    /// The content of a string, and any other value as JSON without white space and needless escapes. `None` if a string
    /// in it has no [content](Self::text).
    pub fn to_text(self) -> Option<Cow<'t, str>> {
        match self.first() {
            b'"' => self.text(),
            b'{' | b'[' => compact(self.0).map(Cow::Owned),
            _ => Some(self.0.into()),
        }
    }

    pub(crate) fn written_members(self) -> Option<Members<'t>> {
        self.is_object().then(|| serde_json::from_str(self.0).ok())?
    }

    fn first(self) -> u8 {
        self.0.as_bytes()[0]
    }
}

fn compact(mut rest: &str) -> Option<String> {
    let mut compact = String::with_capacity(rest.len());
    while let Some(quote) = rest.find('"') {
        compact.extend(rest[..quote].split_ascii_whitespace());
        let string = Json::deserialize(&mut serde_json::Deserializer::from_str(&rest[quote..])).ok()?;
        match string.text()? {
            Cow::Borrowed(_) => compact.push_str(string.0),
            Cow::Owned(text) => compact.push_str(&serde_json::to_string(&text).ok()?),
        }
        rest = &rest[quote + string.0.len()..];
    }
    compact.extend(rest.split_ascii_whitespace());
    Some(compact)
}

impl<'de: 't, 't> Deserialize<'de> for Json<'t> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        <&RawValue>::deserialize(deserializer).map(|raw| Json(raw.get()))
    }
}

/// The name of a member, borrowed unless it has escapes.
#[derive(Deserialize)]
pub(crate) struct Name<'t>(#[serde(borrow)] pub(crate) Cow<'t, str>);

/// The members of an object in their order, also those that repeat a name.
pub(crate) struct Members<'t>(pub(crate) Vec<(Cow<'t, str>, Json<'t>)>);

impl<'t> Deserialize<'t> for Members<'t> {
    fn deserialize<D: Deserializer<'t>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Members(Vec::new()))
    }
}

impl<'t> Visitor<'t> for Members<'t> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'t>>(mut self, mut members: A) -> Result<Self, A::Error> {
        while let Some((Name(name), value)) = members.next_entry()? {
            self.0.push((name, value));
        }
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_nested_value_as_a_text_keeps_its_numbers() {
        let value = Json::parse(r#" {"b": [ 1.10, 1e400, 18446744073709551616 ], "a\"": "\u00e4 b"} "#).unwrap();
        assert_eq!(value.to_text().unwrap(), r#"{"b":[1.10,1e400,18446744073709551616],"a\"":"ä b"}"#);
        assert_eq!(Json::parse(r#"["\ud800"]"#).unwrap().to_text(), None);
    }

    #[test]
    fn the_last_member_of_a_name_counts() {
        let value = Json::parse(r#"{"A": 0, "a": 1, "\u0061": 2}"#).unwrap();
        let found = [value.get("a").unwrap(), value.get_in_any_case("a").unwrap(), value.members().unwrap()["a"]];
        assert_eq!(found, [Json("2"); 3]);
    }
}
