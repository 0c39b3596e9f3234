//! One model for the schemas of Avro, Protobuf and Kafka Connect, and the column types that follow from it.

use std::ops::{Index, IndexMut};

use thalweg_formats::{Column, ColumnType};

use super::logical::Logical;

/// A type that is nested more deeply becomes a string with JSON, as does a type that contains itself.
const DEPTH_MAX: usize = 8;
/// A small schema that uses each named type several times can expand to any number of columns. Beyond this size of
/// their names and types, nested fields become strings too.
const COLUMNS_BYTES_MAX: usize = 1024 * 1024;

/// Identifies a type within its [`Types`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TypeId(usize);

#[derive(Debug)]
pub(crate) enum Type {
    Null,
    Boolean,
    Int,
    Long,
    UnsignedLong,
    Float,
    Double,
    String,
    Bytes,
    Fixed(usize),
    /// Avro's `big-decimal`.
    BigDecimal,
    Enum(Vec<String>),
    Array(TypeId),
    Map(TypeId, TypeId),
    Union(Vec<TypeId>),
    Record(Vec<(String, TypeId)>),
    /// A meaning, and the type in which it is encoded.
    Logical(Logical, TypeId),
}

/// What the decoded values are for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// Rows of a delivery, with all logical types.
    Delivery,
    /// SQL queries. Bytes are text and a time of day is a number. Decimals are in strings, so that any JSON parser keeps
    /// their digits.
    Query,
}

/// The types of one schema. They refer to each other by id, because they may be recursive.
#[derive(Debug)]
pub(crate) struct Types {
    all: Vec<Type>,
    pub(crate) purpose: Purpose,
}

impl Index<TypeId> for Types {
    type Output = Type;

    fn index(&self, id: TypeId) -> &Type {
        &self.all[id.0]
    }
}

impl IndexMut<TypeId> for Types {
    fn index_mut(&mut self, id: TypeId) -> &mut Type {
        &mut self.all[id.0]
    }
}

impl Types {
    pub(crate) fn new(purpose: Purpose) -> Types {
        Types { all: Vec::new(), purpose }
    }

    pub(crate) fn add(&mut self, kind: Type) -> TypeId {
        self.all.push(kind);
        TypeId(self.all.len() - 1)
    }

    /// The type of an optional value when it is not null.
    fn required(&self, id: TypeId) -> TypeId {
        let Type::Union(variants) = &self[id] else { return id };
        let mut others = variants.iter().copied().filter(|variant| !matches!(self[*variant], Type::Null));
        others.next().filter(|_| others.next().is_none()).unwrap_or(id)
    }

    /// The fields of a record. Other types have none.
    pub(crate) fn fields(&self, id: TypeId) -> &[(String, TypeId)] {
        if let Type::Record(fields) = &self[self.required(id)] { fields } else { &[] }
    }

    /// The type of a nested field. If no name matches exactly, case is ignored.
    pub(crate) fn at(&self, id: TypeId, path: &[String]) -> Option<TypeId> {
        path.iter().try_fold(id, |id, name| {
            let fields = self.fields(id);
            let similar = || fields.iter().find(|(known, _)| known.to_lowercase() == name.to_lowercase());
            fields.iter().find(|(known, _)| known == name).or_else(similar).map(|(_, id)| *id)
        })
    }

    pub(crate) fn column_type(&self, id: TypeId) -> ColumnType {
        self.expand(id, &mut Vec::new(), &mut 0)
    }

    /// One column for each of the [fields](Self::fields).
    pub(crate) fn columns(&self, id: TypeId) -> Vec<Column> {
        if let ColumnType::Struct(columns) = self.column_type(id) { columns } else { Vec::new() }
    }

    fn expand(&self, id: TypeId, parents: &mut Vec<TypeId>, bytes: &mut usize) -> ColumnType {
        let id = self.required(id);
        let may_nest = parents.len() < DEPTH_MAX && !parents.contains(&id) && *bytes < COLUMNS_BYTES_MAX;
        *bytes += self.fields(id).iter().take_while(|_| may_nest).map(|(name, _)| name.len()).sum::<usize>();
        *bytes += size_of::<Column>();
        parents.push(id);
        let mut inner = |id: &TypeId| self.expand(*id, parents, bytes);
        let kind = match &self[id] {
            Type::Boolean => ColumnType::Boolean,
            Type::Int => ColumnType::Int,
            Type::Long => ColumnType::BigInt,
            Type::UnsignedLong => ColumnType::Decimal { precision: 20, scale: 0 },
            Type::Float => ColumnType::Float,
            Type::Double => ColumnType::Double,
            Type::BigDecimal if self.purpose == Purpose::Query => ColumnType::Double,
            Type::Bytes | Type::Fixed(_) if self.purpose == Purpose::Delivery => ColumnType::Binary,
            Type::Logical(logical, _) => logical.column_type(),
            Type::Array(element) if may_nest => ColumnType::Array(inner(element).into()),
            Type::Map(key, value) if may_nest => ColumnType::Map(inner(key).into(), inner(value).into()),
            Type::Record(fields) if may_nest && !fields.is_empty() => ColumnType::Struct(
                fields.iter().map(|(name, id)| Column { name: name.clone(), kind: inner(id) }).collect(),
            ),
            _ => ColumnType::String,
        };
        parents.pop();
        kind
    }

    /// The type to suggest for a new PostgreSQL column.
    pub(crate) fn postgres_type(&self, id: TypeId) -> String {
        String::from(match &self[self.required(id)] {
            Type::Boolean => "boolean",
            Type::Int => "integer",
            Type::Long => "bigint",
            Type::UnsignedLong | Type::BigDecimal => "numeric",
            Type::Float => "real",
            Type::Double => "double precision",
            Type::Null | Type::String | Type::Enum(_) => "text",
            Type::Bytes | Type::Fixed(_) => "bytea",
            Type::Logical(logical, _) => return logical.postgres_type(),
            Type::Array(element) => match self[self.required(*element)] {
                Type::Array(_) | Type::Map(..) | Type::Union(_) | Type::Record(_) => "jsonb",
                _ => return self.postgres_type(*element) + "[]",
            },
            Type::Map(..) | Type::Union(_) | Type::Record(_) => "jsonb",
        })
    }
}
