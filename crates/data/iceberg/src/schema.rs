//! A schema as the catalog has it, and the same columns for the Parquet writer. Pure.
//!
//! Holds: a schema that is written back has lost nothing, such as comments or identifier fields.

pub(crate) mod growth;
pub(crate) mod promotion;
pub(crate) mod untyped;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use thalweg_formats::{ColumnType, Field, FieldType, RecordColumn};

use crate::{Result, failed};

/// The types without parameters that Hive has too.
const PLAIN: [(&str, ColumnType); 11] = [
    ("string", ColumnType::String),
    ("binary", ColumnType::Binary),
    ("boolean", ColumnType::Boolean),
    ("int", ColumnType::Int),
    ("int", ColumnType::SmallInt),
    ("int", ColumnType::TinyInt),
    ("long", ColumnType::BigInt),
    ("float", ColumnType::Float),
    ("double", ColumnType::Double),
    ("date", ColumnType::Date),
    ("timestamptz", ColumnType::Timestamp),
];

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(tag = "type", rename = "struct", rename_all = "kebab-case")]
pub(crate) struct Schema {
    pub(crate) schema_id: i32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    identifier_field_ids: Option<Vec<i32>>,
    pub(crate) fields: Vec<SchemaField>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct SchemaField {
    pub(crate) id: i32,
    pub(crate) name: String,
    required: bool,
    #[serde(rename = "type")]
    pub(crate) kind: Type,
    #[serde(flatten)]
    others: Map<String, Value>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "lowercase", rename_all_fields = "kebab-case")]
pub(crate) enum Type {
    Struct {
        fields: Vec<SchemaField>,
    },
    List {
        element_id: i32,
        element_required: bool,
        element: Box<Type>,
    },
    Map {
        key_id: i32,
        key: Box<Type>,
        value_id: i32,
        value_required: bool,
        value: Box<Type>,
    },
    #[serde(untagged)]
    Primitive(String),
}

impl Schema {
    pub(crate) fn has_identifier_fields(&self) -> bool {
        self.identifier_field_ids.as_ref().is_some_and(|ids| !ids.is_empty())
    }

    /// The name of an optional column, at any level, for which writers are expected to fill in a default.
    pub(crate) fn column_with_default(&self) -> Option<&str> {
        self.fields.iter().find_map(SchemaField::column_with_default)
    }

    /// Its columns, if all of them can be written.
    pub(crate) fn writable(&self) -> Result<Vec<Field>> {
        let fields = writable(&self.fields)?;
        for field in &fields {
            let kind = field.column().kind;
            let fits =
                |own: &RecordColumn| own.kind() == kind || (*own == RecordColumn::Key && kind == ColumnType::Binary);
            if let Some(own) = RecordColumn::named(&field.name).filter(|own| !fits(own)) {
                return Err(failed(format!(
                    "the delivery fills the column `{}` with values of type {}: change the column to that type, or \
                     rename it",
                    field.name,
                    own.kind()
                )));
            }
        }
        Ok(fields)
    }
}

fn writable(fields: &[SchemaField]) -> Result<Vec<Field>> {
    let one = |field: &SchemaField| {
        Ok(Field {
            id: field.id,
            name: field.name.clone(),
            is_required: field.required,
            kind: field.kind.writable(&field.name)?,
        })
    };
    fields.iter().map(one).collect()
}

impl SchemaField {
    fn column_with_default(&self) -> Option<&str> {
        if !self.required && self.others.get("write-default").is_some_and(|value| !value.is_null()) {
            return Some(&self.name);
        }
        self.kind.struct_fields().iter().find_map(SchemaField::column_with_default)
    }
}

impl Type {
    /// The fields of a struct, or of the structs in a list or a map.
    fn struct_fields(&self) -> &[SchemaField] {
        match self {
            Type::Struct { fields } => fields,
            Type::List { element: inner, .. } | Type::Map { value: inner, .. } => inner.struct_fields(),
            Type::Primitive(_) => &[],
        }
    }

    fn writable(&self, column: &str) -> Result<FieldType> {
        let unsupported = |kind: &str| {
            failed(format!(
                "the column `{column}` has the type `{kind}`, which is not supported: replace it with a string column"
            ))
        };
        let inner = |name: &str, id: i32, is_required: bool, kind: &Type| {
            kind.writable(column).map(|kind| Field { id, name: name.to_owned(), is_required, kind })
        };
        Ok(match self {
            Type::Primitive(name) if name == "timestamp" => FieldType::LocalTimestamp,
            Type::Primitive(name) => FieldType::Plain(plain(name).ok_or_else(|| unsupported(name))?),
            Type::Struct { fields } if fields.is_empty() => return Err(unsupported("struct<>")),
            Type::Struct { fields } => FieldType::Struct(writable(fields)?),
            Type::List { element_id, element_required, element } => {
                FieldType::List(inner("element", *element_id, *element_required, element)?.into())
            }
            Type::Map { key, .. } if !matches!(**key, Type::Primitive(_)) => {
                return Err(unsupported("map with nested keys"));
            }
            Type::Map { key_id, key, value_id, value_required, value } => FieldType::Map(
                [inner("key", *key_id, true, key)?, inner("value", *value_id, *value_required, value)?].into(),
            ),
        })
    }

    /// The reverse of [`Type::primitive`].
    pub(crate) fn plain(&self) -> Option<ColumnType> {
        if let Type::Primitive(name) = self { plain(name) } else { None }
    }

    /// The type for a column that is not nested. A string takes whatever comes after `void`.
    pub(crate) fn primitive(kind: &ColumnType) -> Type {
        Type::Primitive(match kind {
            ColumnType::Decimal { precision, scale } => format!("decimal({precision}, {scale})"),
            _ => PLAIN.into_iter().find(|(_, known)| known == kind).map_or("string", |(name, _)| name).to_owned(),
        })
    }
}

fn plain(name: &str) -> Option<ColumnType> {
    if name.starts_with("decimal(") {
        return ColumnType::try_from(name.replace(' ', "")).ok();
    }
    PLAIN.into_iter().find(|(known, _)| *known == name).map(|(_, kind)| kind)
}
