//! Takes some members out of records of JSON, and only skims the others.
//!
//! Holds: it finds the same rows and members as a [`ParquetWriter`](crate::ParquetWriter) with the default
//! [`Matching`](super::Matching).

use std::collections::BTreeMap;
use std::fmt;

use serde::de::{DeserializeSeed, Deserializer, IgnoredAny, MapAccess, Visitor};
use serde_json::Value;

use super::Unfit;

/// Finds the members for some columns.
#[derive(Clone, Debug)]
pub struct Picker {
    names: Vec<String>,
    /// The places in `names`, by the name in lower case.
    places: BTreeMap<String, usize>,
}

impl Picker {
    /// A picker for columns whose names differ in more than case.
    pub fn new(names: Vec<String>) -> Picker {
        Picker { places: names.iter().map(|name| name.to_lowercase()).zip(0..).collect(), names }
    }

    /// Appends a value for each column and each object of the record, and returns the number of objects. A member that is
    /// missing gives null. After an error, `values` is as before.
    pub fn pick(&self, record: &[u8], values: &mut Vec<Value>) -> Result<usize, Unfit> {
        let before = values.len();
        let mut reader = serde_json::Deserializer::from_slice(record);
        let mut rows = 0;
        loop {
            let start = values.len();
            values.resize(start + self.names.len(), Value::Null);
            if reader.deserialize_map(Row { picker: self, values: &mut values[start..] }).is_err() {
                values.truncate(before);
                return Err(Unfit::of_record(record));
            }
            rows += 1;
            if reader.end().is_ok() {
                return Ok(rows);
            }
        }
    }
}

/// Fills the values of one object.
struct Row<'r> {
    picker: &'r Picker,
    values: &'r mut [Value],
}

impl<'de> Visitor<'de> for Row<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<(), A::Error> {
        while let Some(found) = members.next_key_seed(Name(self.picker))? {
            match found {
                Some((place, is_exact)) if is_exact || self.values[place].is_null() => {
                    self.values[place] = members.next_value()?;
                }
                _ => drop(members.next_value::<IgnoredAny>()?),
            }
        }
        Ok(())
    }
}

/// Reads the name of a member as the place of its column, and whether the case is the same.
struct Name<'p>(&'p Picker);

impl<'de> DeserializeSeed<'de> for Name<'_> {
    type Value = Option<(usize, bool)>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        deserializer.deserialize_str(self)
    }
}

impl Visitor<'_> for Name<'_> {
    type Value = Option<(usize, bool)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a name")
    }

    fn visit_str<E>(self, name: &str) -> Result<Self::Value, E> {
        let is_lower = name.bytes().all(|byte| byte.is_ascii() && !byte.is_ascii_uppercase());
        let place = if is_lower { self.0.places.get(name) } else { self.0.places.get(&name.to_lowercase()) };
        Ok(place.map(|place| (*place, self.0.names[*place] == name)))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn picked(record: &str) -> Result<Vec<Value>, String> {
        let mut values = Vec::new();
        let picker = Picker::new(vec!["id".to_owned(), "userName".to_owned()]);
        let rows = picker.pick(record.as_bytes(), &mut values);
        assert_eq!(values.len(), 2 * rows.clone().unwrap_or(0));
        rows.map(|_| values).map_err(|unfit| unfit.to_string())
    }

    #[test]
    fn a_member_of_the_same_case_comes_first() {
        assert_eq!(picked(r#"{"ID": 1, "x": {"id": 3}, "id": 2, "username": "a"}"#).unwrap(), [json!(2), json!("a")]);
        assert_eq!(picked(r#"{"\u0069d": 2, "ID": 1}"#).unwrap(), [json!(2), json!(null)]);
    }

    #[test]
    fn each_object_of_a_record_is_a_row_unless_one_is_broken() {
        assert_eq!(picked("{\"id\": 1}\n{\"id\": 2}\n").unwrap(), [json!(1), json!(null), json!(2), json!(null)]);
        assert!(picked(r#"{"id": 1} {"id""#).unwrap_err().starts_with("the record is not JSON"));
        assert!(picked("[1]").unwrap_err().contains("is an array"));
        assert!(picked(" ").unwrap_err().contains("is empty"));
    }
}
