//! Reads JSON into values: without a tree in between, and with one allocation for each string or blob.
//!
//! Serde calls [`Read`] with the next JSON value, and `Read` returns the value that its shape expects, or
//! a refusal. The text of a refusal is kept beside serde's own error, which cannot carry it unchanged.

use std::cell::Cell;
use std::fmt;

use serde::de::{self, DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};

use super::DecodeError;
use super::leaf::{self, Found, Number, Pairs, TimeUnit, hole, kept_max, mismatch};
use crate::model::{ListShape, MapShape, Member, Shape, StructShape};
use crate::{Struct, Value};

pub(super) fn decode(shape: &'static StructShape, body: &[u8]) -> Result<Struct, DecodeError> {
    let has_other = Cell::new(false);
    let decoded = decode_with(Blobs::Base64 { has_other: &has_other }, shape, body);
    if has_other.get() { decode_with(Blobs::Any, shape, body) } else { decoded }
}

/// What a pass accepts in the place of a blob.
#[derive(Clone, Copy)]
enum Blobs<'a> {
    /// Only a string of base64. Decoding it proves that it has no control character and is UTF-8, so the parser need not
    /// check that. Any other value ends the pass with an error that is not that of the service.
    Base64 { has_other: &'a Cell<bool> },
    /// Any value, which is converted or refused as the service does it.
    Any,
}

fn decode_with(blobs: Blobs<'_>, shape: &'static StructShape, body: &[u8]) -> Result<Struct, DecodeError> {
    let refusal = Cell::new(None);
    let mut json = serde_json::Deserializer::from_slice(body);
    let read = Read { shape: &Shape::Struct(shape), refusal: &refusal, blobs };
    let decoded = read.deserialize(&mut json).and_then(|value| json.end().map(|()| value));
    match (decoded, refusal.into_inner()) {
        (Ok(Some(Value::Struct(body))), _) => Ok(body),
        (Ok(_), _) => Ok(Struct::new()),
        (Err(_), Some(text)) => Err(DecodeError::Refused(text)),
        (Err(_), None) => Err(DecodeError::Malformed),
    }
}

pub(super) fn is_well_formed(body: &[u8]) -> bool {
    serde_json::from_slice::<IgnoredAny>(body).is_ok()
}

/// Reads one value of a shape; null is `None`.
#[derive(Clone, Copy)]
struct Read<'a> {
    shape: &'a Shape,
    refusal: &'a Cell<Option<String>>,
    blobs: Blobs<'a>,
}

impl<'a> Read<'a> {
    fn of<'b>(self, shape: &'b Shape) -> Read<'b>
    where
        'a: 'b,
    {
        Read { shape, refusal: self.refusal, blobs: self.blobs }
    }

    fn refuse<E: de::Error>(self, text: String) -> E {
        self.refusal.set(Some(text));
        E::custom("refused")
    }

    fn number<E: de::Error>(self, number: Number) -> Result<Option<Value>, E> {
        match leaf::number(self.shape, number, TimeUnit::Seconds) {
            Some(value) => Ok(Some(value)),
            None => Err(self.refuse(mismatch(self.shape, Found::Number))),
        }
    }

    fn list<'de, A: SeqAccess<'de>>(self, list: &ListShape, mut items: A) -> Result<Value, A::Error> {
        let mut kept = Vec::new();
        while let Some(item) = items.next_element_seed(self.of(list.member))? {
            if kept.len() < kept_max(list.size) {
                kept.push(item.unwrap_or_else(|| hole(list.member)));
            }
        }
        Ok(Value::List(kept))
    }

    fn map<'de, A: MapAccess<'de>>(self, map: &MapShape, mut pairs: A) -> Result<Value, A::Error> {
        let mut kept = Pairs::new(map);
        while let Some(key) = pairs.next_key::<String>()? {
            let value = match pairs.next_value_seed(self.of(&Shape::FREE_TEXT))? {
                Some(Value::Text(text)) => text,
                _ => String::new(),
            };
            kept.put(key, value);
        }
        Ok(kept.into_value())
    }

    fn structure<'de, A: MapAccess<'de>>(self, shape: &'static StructShape, mut pairs: A) -> Result<Value, A::Error> {
        let mut structure = Struct::new();
        while let Some(member) = pairs.next_key_seed(MemberName(shape))? {
            let Some(member) = member else {
                pairs.next_value::<IgnoredAny>()?;
                continue;
            };
            if let Some(value) = pairs.next_value_seed(self.of(&member.shape))? {
                structure.set(member.name, value);
            }
        }
        Ok(Value::Struct(structure))
    }
}

impl<'de> DeserializeSeed<'de> for Read<'_> {
    type Value = Option<Value>;

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<Option<Value>, D::Error> {
        match (self.shape, self.blobs) {
            (Shape::Blob(_), Blobs::Base64 { has_other }) => {
                json.deserialize_bytes(self).inspect_err(|_| has_other.set(true))
            }
            _ => json.deserialize_any(self),
        }
    }
}

impl<'de> Visitor<'de> for Read<'_> {
    type Value = Option<Value>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E: de::Error>(self) -> Result<Option<Value>, E> {
        Ok(None)
    }

    fn visit_bool<E: de::Error>(self, value: bool) -> Result<Option<Value>, E> {
        match self.shape {
            Shape::Bool => Ok(Some(Value::Bool(value))),
            _ => Err(self.refuse(mismatch(self.shape, Found::Bool))),
        }
    }

    fn visit_i64<E: de::Error>(self, number: i64) -> Result<Option<Value>, E> {
        self.number(Number::Whole(number))
    }

    fn visit_u64<E: de::Error>(self, number: u64) -> Result<Option<Value>, E> {
        self.number(Number::Whole(i64::try_from(number).unwrap_or(i64::MAX)))
    }

    fn visit_f64<E: de::Error>(self, number: f64) -> Result<Option<Value>, E> {
        self.number(Number::Fraction(number))
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Option<Value>, E> {
        leaf::text(self.shape, text).map(Some).map_err(|text| self.refuse(text))
    }

    fn visit_bytes<E: de::Error>(self, base64: &[u8]) -> Result<Option<Value>, E> {
        let bytes = base64_simd::STANDARD.decode_to_vec(base64).map_err(E::custom)?;
        Ok(Some(Value::Blob(bytes.into())))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<Option<Value>, A::Error> {
        match self.shape {
            Shape::List(list) => self.list(list, items).map(Some),
            _ => Err(self.refuse(mismatch(self.shape, Found::List))),
        }
    }

    fn visit_map<A: MapAccess<'de>>(self, pairs: A) -> Result<Option<Value>, A::Error> {
        match self.shape {
            Shape::Struct(shape) => self.structure(shape, pairs).map(Some),
            Shape::Map(map) => self.map(map, pairs).map(Some),
            _ => Err(self.refuse(mismatch(self.shape, Found::Map))),
        }
    }
}

/// Reads a key as the member that it names, without allocating its text.
struct MemberName(&'static StructShape);

impl<'de> DeserializeSeed<'de> for MemberName {
    type Value = Option<&'static Member>;

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<Self::Value, D::Error> {
        json.deserialize_str(self)
    }
}

impl Visitor<'_> for MemberName {
    type Value = Option<&'static Member>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a field name")
    }

    fn visit_str<E: de::Error>(self, name: &str) -> Result<Self::Value, E> {
        Ok(self.0.member(name))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::Operation;

    proptest! {
        #[test]
        fn the_quick_pass_changes_no_result(
            data in r#""(QUJD|QQ==|QU\\/D|\\u0051UJD|\\ud800|\n|\\n|é|=){0,3}"|null|7|true|\[1\]|\{\}"#,
        ) {
            let (shape, body) = (Operation::PutRecord.input(), format!(r#"{{"Data":{data},"PartitionKey":"k"}}"#));
            prop_assert_eq!(decode(shape, body.as_bytes()), decode_with(Blobs::Any, shape, body.as_bytes()));
        }
    }
}
