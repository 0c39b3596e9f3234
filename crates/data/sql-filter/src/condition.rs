//! A parsed condition, and its value in the three-valued logic of SQL.

use std::borrow::Cow;
use std::cmp::Ordering;

use thalweg_formats::{ColumnType, Json, Number, Scalar, TimeUnit, data_text, key_text, producer_micros};

use crate::like::Pattern;
use thalweg_types::{RecordView, visible};

/// Characters of a value that a reason repeats.
const SHOWN_CHARS: usize = 64;
const SAME_TYPE: &str = "use a constant of the value's type in the condition";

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
    ProducerTime,
    /// Whether the record is a Kafka tombstone. A field of that name, at this place in the picker, takes precedence.
    Tombstone(usize),
    /// The last header with this name.
    Header(String),
    /// The place of a member of the record in the picker, and the way from there into nested objects.
    Member(usize, Vec<String>),
}

/// A literal. It says as which type the operand is read.
#[derive(Clone, Debug)]
pub(crate) enum Constant {
    Null,
    Boolean(bool),
    /// As it is written.
    Number(String),
    Text(String),
    /// Microseconds since 1970, and the unit that the condition states for the operand.
    Time(i64, Option<TimeUnit>),
}

/// One JSON object of a record.
pub(crate) struct Row<'r, 'v> {
    pub(crate) record: RecordView<'v>,
    pub(crate) member: &'r dyn Fn(usize) -> Json<'v>,
    pub(crate) time_unit: Option<TimeUnit>,
}

/// The value of an operand.
enum Value<'v> {
    Member(Json<'v>),
    Text(Cow<'v, str>),
    /// Microseconds since 1970.
    Time(i64),
}

impl Condition {
    /// `None` stands for unknown.
    pub(crate) fn holds(&self, row: &Row<'_, '_>) -> Option<bool> {
        match self {
            Condition::And(parts) => decided_by(false, parts, row),
            Condition::Or(parts) => decided_by(true, parts, row),
            Condition::Not(inner) => inner.holds(row).map(|holds| !holds),
            Condition::IsNull(operand) => Some(operand.value(row).is_none()),
            Condition::Compare(operand, accepts, constant) => {
                operand.value(row)?.order(constant, row.time_unit).map(accepts)
            }
            Condition::Like(operand, pattern) => Some(pattern.matches(&operand.value(row)?.text()?)),
        }
    }

    /// Whether its value is `wanted`. For each comparison with an unknown field or a value of the wrong type, the
    /// answer is `assumed`.
    pub(crate) fn has_value(
        &self,
        wanted: bool,
        row: &Row<'_, '_>,
        is_unknown: &dyn Fn(usize) -> bool,
        assumed: bool,
    ) -> bool {
        let has_value = |part: &Condition| part.has_value(wanted, row, is_unknown, assumed);
        match (self, wanted) {
            (Condition::And(parts), true) | (Condition::Or(parts), false) => parts.iter().all(has_value),
            (Condition::And(parts), false) | (Condition::Or(parts), true) => parts.iter().any(has_value),
            (Condition::Not(inner), _) => inner.has_value(!wanted, row, is_unknown, assumed),
            (Condition::IsNull(operand) | Condition::Compare(operand, ..) | Condition::Like(operand, _), _) => {
                match operand {
                    Operand::Member(place, _) if is_unknown(*place) => assumed,
                    _ => self.holds(row).map_or_else(|| assumed && self.needs_result(row), |holds| holds == wanted),
                }
            }
        }
    }

    /// Whether it compares a value with a constant of another type, or a time with a number of an unknown unit. `""`, `0`
    /// and `false` do not count, because producers write them for "not set".
    pub(crate) fn has_incomparable(&self, row: &Row<'_, '_>, only_times: bool) -> bool {
        match self {
            Condition::And(parts) | Condition::Or(parts) => {
                parts.iter().any(|part| part.has_incomparable(row, only_times))
            }
            Condition::Not(inner) => inner.has_incomparable(row, only_times),
            Condition::Compare(operand, _, constant) if only_times => {
                let is_comparable = |unit| operand.value(row).and_then(|value| value.order(constant, unit)).is_some();
                // A number that is a time in any unit is also one in the finest.
                row.time_unit.is_none() && !is_comparable(None) && is_comparable(Some(TimeUnit::Nanoseconds))
            }
            Condition::Compare(operand, ..) => {
                let text = operand.value(row).and_then(Value::text);
                self.holds(row).is_none()
                    && self.needs_result(row)
                    && !matches!(text.as_deref(), Some("" | "0" | "false"))
            }
            Condition::IsNull(_) | Condition::Like(..) => false,
        }
    }

    /// Describes the first comparison that leaves the condition without a result.
    pub(crate) fn why_incomparable(&self, row: &Row<'_, '_>, fields: &[String]) -> Option<String> {
        match self {
            _ if self.holds(row).is_some() => None,
            Condition::And(parts) | Condition::Or(parts) => {
                parts.iter().find_map(|part| part.why_incomparable(row, fields))
            }
            Condition::Not(inner) => inner.why_incomparable(row, fields),
            Condition::Compare(operand, _, constant) if self.needs_result(row) => {
                let name = match operand {
                    Operand::Member(place, path) => {
                        path.iter().fold(fields[*place].clone(), |name, step| name + "." + step)
                    }
                    Operand::Header(name) => format!("header('{name}')"),
                    Operand::Key => "_key".to_owned(),
                    _ => return None,
                };
                let value = operand.value(row)?.text()?;
                let is_number = Number::parse(value.trim()).is_some();
                let (kind, remedy) = match constant {
                    Constant::Time(..) if is_number => ("a time", "set --time-unit to the unit of the number"),
                    Constant::Time(..) => ("a time", "write times in ISO 8601"),
                    Constant::Boolean(_) => ("a boolean", SAME_TYPE),
                    Constant::Number(_) => ("a number", SAME_TYPE),
                    Constant::Text(_) | Constant::Null => ("a string", SAME_TYPE),
                };
                let shown: String = value.chars().take(SHOWN_CHARS).collect();
                Some(format!(
                    "cannot compare `{}`, which is `{}`, with {kind}: {remedy}",
                    visible(&name),
                    visible(&shown)
                ))
            }
            Condition::Compare(..) | Condition::IsNull(_) | Condition::Like(..) => None,
        }
    }

    /// Visits the two sides of each comparison.
    pub(crate) fn visit(&mut self, visitor: &mut dyn FnMut(&Operand, &mut Constant)) {
        match self {
            Condition::And(parts) | Condition::Or(parts) => parts.iter_mut().for_each(|part| part.visit(visitor)),
            Condition::Not(inner) => inner.visit(visitor),
            Condition::Compare(operand, _, constant) => visitor(operand, constant),
            Condition::IsNull(_) | Condition::Like(..) => {}
        }
    }

    /// Whether neither side is null. A number that is tested for equality with a word needs no result: the two differ.
    fn needs_result(&self, row: &Row<'_, '_>) -> bool {
        let Condition::Compare(operand, accepts, constant) = self else { return false };
        match constant {
            Constant::Null => false,
            Constant::Text(_) if accepts(Ordering::Less) == accepts(Ordering::Greater) => false,
            _ => operand.value(row).is_some(),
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
    fn value<'v>(&self, row: &Row<'_, 'v>) -> Option<Value<'v>> {
        let record = &row.record;
        Some(match self {
            Operand::Time => Value::Time(record.arrived.0.cast_signed().saturating_mul(1_000)),
            Operand::Key => Value::Text(key_text(record.partition_key, record.attributes)?),
            Operand::Shard => Value::Text(record.shard.to_string().into()),
            Operand::Tombstone(place) => match (row.member)(*place) {
                field if field.is_null() => Value::Text(record.attributes.marks().is_tombstone.to_string().into()),
                field => Value::Member(field),
            },
            Operand::Data if record.attributes.marks().is_tombstone => return None,
            Operand::Data => Value::Text(data_text(record.data)),
            Operand::ProducerTime => Value::Time(producer_micros(record.attributes)?),
            Operand::Header(name) => Value::Text(data_text(record.attributes.header(name)?)),
            Operand::Member(place, path) => {
                let value = path.iter().try_fold((row.member)(*place), |value, name| value.get_in_any_case(name));
                Value::Member(value.filter(|value| !value.is_null())?)
            }
        })
    }
}

impl<'v> Value<'v> {
    fn order(self, constant: &Constant, unit: Option<TimeUnit>) -> Option<Ordering> {
        let is_number = matches!(self, Value::Member(value) if value.number().is_some());
        match constant {
            Constant::Null => None,
            Constant::Boolean(other) => self.convert(&ColumnType::Boolean, None)?.partial_cmp(&Scalar::Boolean(*other)),
            Constant::Text(other) if !is_number => Some(str::cmp(&self.text()?, other)),
            // A query converts a text to the type of the column.
            Constant::Number(other) | Constant::Text(other) => order_of_numbers(self.text()?.trim(), other.trim()),
            Constant::Time(other, stated) => {
                self.convert(&ColumnType::Timestamp, stated.or(unit))?.partial_cmp(&Scalar::Integer(*other))
            }
        }
    }

    fn convert(self, kind: &ColumnType, unit: Option<TimeUnit>) -> Option<Scalar<'v>> {
        match self {
            Value::Member(value) => Scalar::convert_in(value, kind, unit),
            Value::Text(text) => Scalar::of_text(text, kind),
            Value::Time(micros) => Some(Scalar::Integer(micros)),
        }
    }

    fn text(self) -> Option<Cow<'v, str>> {
        if let Scalar::Text(text) = self.convert(&ColumnType::String, None)? { Some(text) } else { None }
    }
}

fn order_of_numbers(one: &str, other: &str) -> Option<Ordering> {
    match (Number::parse(one), Number::parse(other)) {
        (Some(one), Some(other)) => Some(one.compare(&other)),
        // One of them may be `Infinity`.
        _ => one.parse::<f64>().ok()?.partial_cmp(&other.parse().ok()?),
    }
}
