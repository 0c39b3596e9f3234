//! Reads some members of a JSON object, and skips the others.

use std::fmt;

use serde::de::{DeserializeSeed, Deserializer, IgnoredAny, MapAccess, Visitor};

use crate::value::{Json, Name};

/// Reads the members with these names.
#[derive(Clone, Copy)]
pub(super) struct Members<'n>(pub(super) &'n [String]);

impl<'de> DeserializeSeed<'de> for Members<'_> {
    type Value = Vec<(Name<'de>, Json<'de>)>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        deserializer.deserialize_map(self)
    }
}

impl<'de> Visitor<'de> for Members<'_> {
    type Value = Vec<(Name<'de>, Json<'de>)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<Self::Value, A::Error> {
        let mut found = Vec::new();
        while let Some(name) = members.next_key::<Name<'de>>()? {
            match self.0.iter().any(|wanted| *wanted == name.0) {
                true => found.push((name, members.next_value()?)),
                false => drop(members.next_value::<IgnoredAny>()?),
            }
        }
        Ok(found)
    }
}
