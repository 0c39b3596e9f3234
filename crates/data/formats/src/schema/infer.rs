//! Finds columns that fit given records.
//!
//! Texts stay texts, also if they look like times: a later record may have another text.

use std::collections::BTreeMap;

use serde_json::{Deserializer, Value};

use super::{Column, ColumnType};

/// Values that are nested deeper become JSON in a text.
const DEPTH_MAX: usize = 8;

/// The columns of these records, in the order of their names. Where records differ, the type fits all of them: a column
/// with integers and other numbers is a double, one with numbers and texts a string. What is no JSON object is ignored.
pub fn infer<'r>(records: impl IntoIterator<Item = &'r [u8]>) -> Vec<Column> {
    let mut seen = Seen::Null;
    for record in records {
        let values = Deserializer::from_slice(record).into_iter::<Value>().map_while(Result::ok);
        seen = values.filter(Value::is_object).fold(seen, |seen, value| seen.and(Seen::of(&value, 0)));
    }
    match seen {
        Seen::Object(members) => columns(members),
        _ => Vec::new(),
    }
}

/// What the values of a column have in common.
enum Seen {
    Null,
    Boolean,
    Integer,
    Number,
    Array(Box<Seen>),
    /// By their names in lower case, with the first way in which they were written.
    Object(BTreeMap<String, (String, Seen)>),
    Text,
}

impl Seen {
    fn of(value: &Value, depth: usize) -> Seen {
        match value {
            Value::Null => Seen::Null,
            Value::Bool(_) => Seen::Boolean,
            Value::Number(number) if number.is_i64() => Seen::Integer,
            Value::Number(_) => Seen::Number,
            Value::Array(values) if depth < DEPTH_MAX => {
                let element = values.iter().fold(Seen::Null, |seen, value| seen.and(Seen::of(value, depth + 1)));
                Seen::Array(element.into())
            }
            Value::Object(members) if depth < DEPTH_MAX => {
                let mut columns = BTreeMap::new();
                for (name, value) in members.iter().filter(|(name, _)| !name.is_empty()) {
                    add(&mut columns, name.clone(), Seen::of(value, depth + 1));
                }
                Seen::Object(columns)
            }
            _ => Seen::Text,
        }
    }

    fn and(self, other: Seen) -> Seen {
        match (self, other) {
            (Seen::Null, seen) | (seen, Seen::Null) => seen,
            (Seen::Boolean, Seen::Boolean) => Seen::Boolean,
            (Seen::Integer, Seen::Integer) => Seen::Integer,
            (Seen::Integer | Seen::Number, Seen::Integer | Seen::Number) => Seen::Number,
            (Seen::Array(one), Seen::Array(other)) => Seen::Array(one.and(*other).into()),
            (Seen::Object(mut columns), Seen::Object(others)) => {
                others.into_values().for_each(|(name, seen)| add(&mut columns, name, seen));
                Seen::Object(columns)
            }
            _ => Seen::Text,
        }
    }

    fn into_type(self) -> ColumnType {
        match self {
            Seen::Boolean => ColumnType::Boolean,
            Seen::Integer => ColumnType::BigInt,
            Seen::Number => ColumnType::Double,
            Seen::Array(element) => ColumnType::Array(element.into_type().into()),
            Seen::Object(members) if !members.is_empty() => ColumnType::Struct(columns(members)),
            _ => ColumnType::String,
        }
    }
}

fn add(columns: &mut BTreeMap<String, (String, Seen)>, name: String, seen: Seen) {
    let (_, before) = columns.entry(name.to_lowercase()).or_insert((name, Seen::Null));
    *before = std::mem::replace(before, Seen::Null).and(seen);
}

fn columns(members: BTreeMap<String, (String, Seen)>) -> Vec<Column> {
    members.into_values().map(|(name, seen)| Column { name, kind: seen.into_type() }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_type_fits_all_records() {
        let records = [
            r#"{"id": 1, "total": 2, "tags": [], "paid": true, "at": "2026-01-01", "x": null, "items": [{"a": 1}]}"#,
            "no json",
            "[1]",
            r#"{"Id": 2, "total": 2.5, "tags": ["a"], "paid": "yes", "items": [{"b": {}}, null]} {"more": {"c": 1}}"#,
        ];
        let columns = infer(records.map(str::as_bytes));
        let text = ColumnType::Struct(columns).to_string();
        assert_eq!(
            text,
            "struct<at:string,id:bigint,items:array<struct<a:bigint,b:string>>,more:struct<c:bigint>,paid:string,\
             tags:array<string>,total:double,x:string>"
        );
        assert_eq!(infer([&b"1"[..]]), []);
    }
}
