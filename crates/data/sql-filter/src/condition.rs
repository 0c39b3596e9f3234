//! A parsed condition, and its value in the three-valued logic of SQL.

use std::borrow::Cow;
use std::cmp::Ordering;

use serde_json::Value;
use thalweg_formats::{ColumnType, Scalar, data_text, member};

use crate::like::Pattern;
use thalweg_types::RecordView;

#[derive(Clone, Debug)]
pub(crate) enum Condition {
    And(Vec<Condition>),
    Or(Vec<Condition>),
    Not(Box<Condition>),
    IsNull(Operand),
    /// True if the function accepts the order of the operand and the constant.
    Compare(Operand, fn(Ordering) -> bool, Constant),
    Like(Operand, Pattern),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Operand {
    Time,
    Key,
    Shard,
    Data,
    /// The place of a member of the record in the picker, and the way from there into nested objects.
    Member(usize, Vec<String>),
}

/// A literal. It says as which type the operand is read.
#[derive(Clone, Debug)]
pub(crate) enum Constant {
    Null,
    Boolean(bool),
    Number(Value),
    Text(String),
    /// Microseconds since 1970.
    Time(i64),
}

/// One JSON object of a record.
pub(crate) struct Row<'r, 'v> {
    pub(crate) record: RecordView<'v>,
    pub(crate) member: &'r dyn Fn(usize) -> Option<&'v Value>,
}

impl Condition {
    /// `None` stands for unknown.
    pub(crate) fn holds(&self, row: &Row<'_, '_>) -> Option<bool> {
        match self {
            Condition::And(parts) => decided_by(false, parts, row),
            Condition::Or(parts) => decided_by(true, parts, row),
            Condition::Not(inner) => inner.holds(row).map(|holds| !holds),
            Condition::IsNull(operand) => Some(operand.value(row).is_none()),
            Condition::Compare(operand, accepts, constant) => order(&*operand.value(row)?, constant).map(accepts),
            Condition::Like(operand, pattern) => match Scalar::convert(&*operand.value(row)?, &ColumnType::String)? {
                Scalar::Text(text) => Some(pattern.matches(&text)),
                _ => None,
            },
        }
    }
}

/// `decisive` if any part has that value, or else unknown if any part is.
fn decided_by(decisive: bool, parts: &[Condition], row: &Row<'_, '_>) -> Option<bool> {
    let mut result = Some(!decisive);
    for part in parts {
        match part.holds(row) {
            Some(holds) if holds == decisive => return Some(decisive),
            Some(_) => {}
            None => result = None,
        }
    }
    result
}

impl Operand {
    /// `None` stands for null.
    fn value<'v>(&self, row: &Row<'_, 'v>) -> Option<Cow<'v, Value>> {
        let record = &row.record;
        Some(Cow::Owned(match self {
            // In nanoseconds, because the unit of a time follows from its size.
            Operand::Time => record.arrived.0.saturating_mul(1_000_000).into(),
            Operand::Key => record.partition_key.into(),
            Operand::Shard => record.shard.to_string().into(),
            Operand::Data => data_text(record.data).into(),
            Operand::Member(place, path) => {
                let value =
                    path.iter().try_fold((row.member)(*place)?, |value, name| member(value.as_object()?, name))?;
                return (!value.is_null()).then_some(Cow::Borrowed(value));
            }
        }))
    }
}

fn order(value: &Value, constant: &Constant) -> Option<Ordering> {
    let compare = |other: &Value, kind| Scalar::convert(value, &kind)?.partial_cmp(&Scalar::convert(other, &kind)?);
    let as_numbers = |other: &Value| compare(other, ColumnType::BigInt).or_else(|| compare(other, ColumnType::Double));
    match constant {
        Constant::Null => None,
        Constant::Boolean(other) => compare(&Value::Bool(*other), ColumnType::Boolean),
        Constant::Number(other) => as_numbers(other),
        // A query converts the text to the type of the column.
        Constant::Text(other) if value.is_number() => as_numbers(&other.as_str().into()),
        Constant::Text(other) => Scalar::convert(value, &ColumnType::String)?.partial_cmp(&Scalar::Text(other.into())),
        Constant::Time(other) => Scalar::convert(value, &ColumnType::Timestamp)?.partial_cmp(&Scalar::Integer(*other)),
    }
}
