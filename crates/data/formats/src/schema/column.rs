//! Columns, and their types by the names of Hive.

use serde::{Deserialize, Serialize};

/// A column that records fill. In settings it is `{"name": "total", "type": "decimal(10,2)"}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Column {
    /// The name of the column, and of the member of a record. If no member has this name, case is ignored.
    #[serde(alias = "Name")]
    pub name: String,
    /// What it contains.
    #[serde(rename = "type", alias = "Type")]
    pub kind: ColumnType,
}

/// The type of a column. Its text is that of Hive, such as `array<struct<sku:string,price:decimal(10,2)>>`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum ColumnType {
    /// Any text. Other values come as their JSON.
    String,
    /// The bytes of a text.
    Binary,
    /// `true` or `false`.
    Boolean,
    /// An integer of 8 bits.
    TinyInt,
    /// An integer of 16 bits.
    SmallInt,
    /// An integer of 32 bits.
    Int,
    /// An integer of 64 bits.
    BigInt,
    /// A number of 32 bits.
    Float,
    /// A number of 64 bits.
    Double,
    /// A day.
    Date,
    /// An instant, to the microsecond.
    Timestamp,
    /// A number with a fixed count of decimals.
    Decimal {
        /// All digits, 1 to 38.
        precision: u8,
        /// The digits after the point.
        scale: u8,
    },
    /// Any number of values.
    Array(Box<ColumnType>),
    /// Values by keys, which are the names of the members of an object. A key is neither nested nor null.
    Map(Box<ColumnType>, Box<ColumnType>),
    /// Columns within a column.
    Struct(Vec<Column>),
    /// Only nulls: the elements of arrays that have had no other value. Readers unify it with any type.
    Void,
}

impl ColumnType {
    /// The columns within it, also those within the values of an array or a map.
    pub(crate) fn members(&self) -> Option<&[Column]> {
        match self {
            ColumnType::Struct(columns) => Some(columns),
            ColumnType::Array(element) | ColumnType::Map(_, element) => element.members(),
            _ => None,
        }
    }
}

impl Column {
    /// How many columns it is, with those within it.
    pub(super) fn count(&self) -> usize {
        1 + self.kind.members().map_or(0, |columns| columns.iter().map(Column::count).sum())
    }
}

/// A column with what the stream knows of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RecordColumn {
    /// `_time`: when the record reached the stream, as a timestamp.
    Time,
    /// `_key`: its partition key.
    Key,
    /// `_shard`: the shard that it was read from.
    Shard,
    /// `_seq`: its sequence number, as a text, because it has 56 digits.
    Seq,
}

impl RecordColumn {
    /// All of them, in the order of a file.
    pub const ALL: [RecordColumn; 4] = [RecordColumn::Time, RecordColumn::Key, RecordColumn::Shard, RecordColumn::Seq];

    /// The name of the column.
    pub fn name(self) -> &'static str {
        match self {
            RecordColumn::Time => "_time",
            RecordColumn::Key => "_key",
            RecordColumn::Shard => "_shard",
            RecordColumn::Seq => "_seq",
        }
    }

    /// The one of this name, in any case.
    pub fn named(name: &str) -> Option<RecordColumn> {
        RecordColumn::ALL.into_iter().find(|column| column.name().eq_ignore_ascii_case(name))
    }

    /// The type of the column.
    pub fn kind(self) -> ColumnType {
        if self == RecordColumn::Time { ColumnType::Timestamp } else { ColumnType::String }
    }
}
